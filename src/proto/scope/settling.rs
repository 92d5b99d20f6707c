//! When a node that joined a scope may own children: after it has the state of a settled member, or when nobody has
//! settled and it has waited long enough.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Scope;
use crate::logging::line;
use crate::proto::context::{Alarm, Context};
use crate::proto::wire::{ScopeMessage, Status};
use crate::proto::{Identity, InstanceId, Rule, Time, Wakeup};
use crate::status::Event;

/// How often a node that waits looks again. A lost question costs one more of these.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// How long after a pause what had waited in the sockets is read: the loop reads for 50 ms before anything else, and then in
/// batches of 5 ms.
const READ_WITHIN: Duration = Duration::from_millis(100);

/// How much longer a node waits for a seed that took its call: long enough for one lost packet of the handshake, and no
/// more, because something that takes calls and stays silent is no seed.
const JOIN_GRACE: Duration = Duration::from_secs(1);

/// How often it is told that members are missing.
const TOLD_EVERY: Duration = Duration::from_secs(60);

/// What a node knows while it waits.
#[derive(Debug)]
pub(crate) struct Settling {
    /// When the wait began; after a pause, when what others had said before has been read.
    since: Time,
    /// What each answered last, and when.
    answers: BTreeMap<InstanceId, (Status, Time)>,
    /// This node would settle alone if older answers than this were confirmed.
    confirming: Option<Time>,
    /// Nobody settles alone before so many members have joined the scope.
    members_min: usize,
    /// When it was told last how many are missing.
    told: Option<Time>,
}

impl Settling {
    pub(super) fn new(now: Time, members_min: usize) -> Self {
        Settling { since: now, answers: BTreeMap::new(), confirming: None, members_min, told: None }
    }

    /// How many members are missing, of those that have to be there before one settles alone.
    fn missing(&self) -> usize {
        let others = self.answers.values().filter(|(status, _)| *status != Status::Absent).count();
        self.members_min.saturating_sub(others + 1)
    }

    /// Whether it is time to tell what this node waits for.
    fn tells(&mut self, now: Time) -> bool {
        let is_due = self.told.is_none_or(|told| now.since(told) >= TOLD_EVERY);
        if is_due {
            self.told = Some(now);
        }
        is_due
    }

    /// Takes an answer; says whether it is the first to say that its sender has settled. That is not undone by a late copy
    /// of what it answered before.
    fn note(&mut self, now: Time, instance: InstanceId, status: Status) -> bool {
        let before = self.answers.get(&instance).map(|(status, _)| *status);
        let is_known = before == Some(Status::Settled);
        let status = if is_known && status == Status::Unsettled { Status::Settled } else { status };
        self.answers.insert(instance, (status, now));
        status == Status::Settled && !is_known
    }

    /// Whether this member has answered, and if it comes to settling alone, lately.
    fn has_answered(&self, instance: InstanceId) -> bool {
        self.answers.get(&instance).is_some_and(|(_, at)| self.confirming.is_none_or(|since| *at >= since))
    }
}

impl Scope {
    /// This process stood still: nobody had a chance to be heard, so the wait begins again. What comes in now may have been
    /// said at any time before, by somebody who has settled since.
    pub(crate) fn wait_anew(&mut self, now: Time) {
        if let Some(settling) = &mut self.settling {
            settling.since = now + READ_WITHIN;
            settling.confirming = None;
        }
    }

    /// Since when this node waits for the scope's state, or for all others to say that they have not got it either.
    pub(super) fn settling_since(&self) -> Option<Time> {
        self.settling.as_ref().map(|settling| settling.since)
    }

    pub(super) fn begin_settling(&mut self, cx: &mut Context) {
        self.ask_for_status(cx);
        // Whoever has nobody to wait for need not wait for the first look.
        let has_nobody = cx.entry.is_unknown() && cx.membership.active().is_empty();
        let after = if has_nobody { Duration::ZERO } else { LOOK_INTERVAL };
        cx.set_timer(after, Wakeup::Settle, Alarm::Settle(self.id));
    }

    fn ask_for_status(&self, cx: &mut Context) {
        /// Where members are many, those that have answered are heard of when they settle, and few are asked again.
        const ASKED_AGAIN_MAX: usize = 2;
        /// What is only to be confirmed is asked faster: everybody waits for it.
        const CONFIRMED_FACTOR: usize = 4;
        let mut asked_max = 2 * cx.fanout.max();
        let again = if cx.is_small() { asked_max } else { ASKED_AGAIN_MAX };
        let mut asked = cx.membership.sample(again);
        // Those that have not answered come first: without all answers nobody can settle alone.
        if let Some(settling) = &self.settling {
            let has_answered = |member: &Identity| settling.has_answered(member.instance);
            let unanswered: Vec<Identity> =
                cx.membership.active().values().filter(|member| !has_answered(member)).copied().collect();
            asked_max *= if settling.confirming.is_some() { CONFIRMED_FACTOR } else { 1 };
            let first = (cx.fraction() * unanswered.len() as f64) as usize;
            asked.retain(has_answered);
            asked.extend(unanswered.iter().cycle().skip(first).take(asked_max.min(unanswered.len())));
        }
        cx.outbox.push_to_all(asked.into_iter(), self.id, ScopeMessage::StatusRequest);
    }

    /// Whoever waits asks every newcomer at once. Where members are many and may all be new, each tells each instead:
    /// that is half of what asking and answering would be.
    pub(super) fn exchange_status(&self, cx: &mut Context, identity: Identity) {
        if !cx.is_small() {
            let status = ScopeMessage::Status(self.status());
            cx.send_scoped(identity, self.id, status);
        } else if !self.is_settled() {
            cx.send_scoped(identity, self.id, ScopeMessage::StatusRequest);
        }
    }

    /// A member says of itself to all that it has settled, which it will not take back.
    pub(super) fn note_settled(&mut self, cx: &mut Context, instance: InstanceId) {
        let Some(settling) = &mut self.settling else { return };
        if !cx.is_small() && settling.note(cx.now, instance, Status::Settled) {
            self.pull_soon(cx, instance);
        }
    }

    /// Instances are gone, and with them what they answered.
    pub(super) fn forget_answers(&mut self, gone: &BTreeSet<InstanceId>) {
        if let Some(settling) = &mut self.settling {
            settling.answers.retain(|instance, _| !gone.contains(instance));
        }
    }

    pub(super) fn handle_status(&mut self, cx: &mut Context, from: Identity, status: Status) {
        let Some(settling) = &mut self.settling else { return };
        // It may have gone down since, in the same packet.
        if cx.membership.identity_of(from.instance).is_none() {
            return;
        }
        settling.note(cx.now, from.instance, status);
        if status == Status::Settled {
            self.pull_soon(cx, from.instance);
            if cx.rules.lacks(Rule::SettleByExchange) {
                self.settle(cx);
            }
        }
    }

    /// Only who has not settled asks, so the question is an answer too.
    pub(super) fn handle_status_request(&mut self, cx: &mut Context, from: Identity) {
        cx.send_scoped(from, self.id, ScopeMessage::Status(self.status()));
        if let Some(settling) = &mut self.settling {
            settling.note(cx.now, from.instance, Status::Unsettled);
        }
    }

    /// Looks whether this node may settle by itself.
    pub(crate) fn look_whether_settled(&mut self, cx: &mut Context) {
        if let Some(unavailable) = cx.shut_out() {
            self.refuse_queued(cx, unavailable);
        }
        let Some(settling) = &mut self.settling else { return };
        let active = cx.membership.active();
        let standing = cx.entry.standing(cx.now, !active.is_empty());
        let settled = settling.answers.iter().find(|(_, answer)| answer.0 == Status::Settled);
        if let Some((&instance, _)) = settled {
            self.pull_soon(cx, instance);
        } else {
            // Names that come at once change nothing.
            let late = cx.entry.found_since().filter(|found| *found > settling.since + LOOK_INTERVAL);
            let since = late.unwrap_or(settling.since);
            let has_waited = cx.entry.is_unknown() && active.is_empty()
                || cx.config.settle_timeout.is_some_and(|timeout| cx.now >= since + timeout);
            let may_hear = cx.now < since + cx.config.settle_timeout.unwrap_or_default() + JOIN_GRACE;
            let is_joining = may_hear && cx.links.is_joining();
            let is_let_in = standing.is_let_in() || cx.rules.lacks(Rule::ShutOutWaits);
            let may_settle = is_let_in && has_waited && settling.answers.len() == active.len() && !is_joining;
            let missing = if cx.rules.lacks(Rule::MembersAreAwaited) { 0 } else { settling.missing() };
            if may_settle && missing > 0 {
                if settling.tells(cx.now) {
                    cx.event(self.id, Event::MembersMissing { missing });
                }
            } else if may_settle {
                // Whoever answered a while ago may have settled since. Where members are few, each was asked just now.
                let asked = if cx.is_small() { cx.now - LOOK_INTERVAL } else { cx.now };
                settling.confirming.get_or_insert(asked.max(settling.since));
                if active.keys().all(|&instance| settling.has_answered(instance)) {
                    cx.stats.settled_alone += 1;
                    self.settle(cx);
                    return;
                }
            }
        }
        self.ask_for_status(cx);
        cx.set_timer(LOOK_INTERVAL, Wakeup::Settle, Alarm::Settle(self.id));
    }

    /// This node has the scope's state: it may own children from now on.
    pub(crate) fn settle(&mut self, cx: &mut Context) {
        if self.settling.take().is_none() {
            return;
        }
        line!(SCOPE, [id = self.id], info!(scope = ?id, "settled"));
        self.drop_offers(cx);
        cx.entry.note_settled();
        let joined = self.owned.top() + 1;
        let place = self.first_place(cx);
        self.change_member(cx, |record| {
            record.settled = true;
            record.joined = joined;
            record.set_place(place.as_deref());
        });
        self.start_listed(cx);
        cx.event(self.id, Event::Settled);
        for (request, command) in std::mem::take(&mut self.queued) {
            self.call(cx, request, command);
        }
    }
}
