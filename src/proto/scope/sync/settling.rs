//! When a node that has joined a scope may own children: after it has pulled the state of a settled member, or when no member has
//! settled and it has waited long enough.

use std::time::Duration;

use super::{SyncState, Syncer};
use crate::base::ordered::OrdMap;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::membership::Presence;
use crate::proto::wire::{ScopeMessage, Status};
use crate::proto::{Identity, InstanceId, Rule, Time, Wakeup};
use crate::status::{Event, unsettled};

/// How often a waiting node checks again. A lost request costs one more interval.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long it takes after a pause to read what has queued up in the sockets. The loop first reads for 50 ms, then in batches of 5 ms.
const READ_WITHIN: Duration = Duration::from_millis(100);
/// How much longer a node waits for a seed that has accepted its connection. This covers one lost packet of the handshake. Something
/// that accepts connections and stays silent for longer is not a seed.
const JOIN_GRACE: Duration = Duration::from_secs(1);
/// How often missing members are reported.
const REPORT_INTERVAL: Duration = Duration::from_mins(1);
/// How many members that have answered are asked again in a large cluster. The others announce it when they settle.
const ASKED_AGAIN_MAX: usize = 2;
/// How many times more members are asked at once for a confirmation, which every node is waiting for.
const CONFIRMATION_FACTOR: usize = 4;

/// What a node knows while it waits.
#[derive(Debug)]
pub(super) struct Settling {
    /// When the wait began. After a pause, when the messages from before it will have been read.
    since: Time,
    /// The last answer of each member, with its time.
    answers: OrdMap<InstanceId, (Status, Time)>,
    /// Set once this node is ready to settle alone. Answers from before this time have to be confirmed.
    confirming: Option<Time>,
    /// No node settles alone before this many members have joined the scope.
    members_min: usize,
    /// When missing members were last reported.
    reported: Option<Time>,
}

impl Settling {
    pub(super) fn new(now: Time, members_min: usize) -> Self {
        Settling { since: now, answers: OrdMap::new(), confirming: None, members_min, reported: None }
    }

    pub(super) fn forget(&mut self, instance: InstanceId) {
        self.answers.remove(&instance);
    }

    fn members_missing(&self) -> usize {
        let others = self.answers.values().filter(|(status, _)| *status != Status::Absent).count();
        self.members_min.saturating_sub(others + 1)
    }

    /// Records an answer. Returns whether it is the first to say that its sender has settled. A late earlier answer does not undo that.
    fn note(&mut self, now: Time, instance: InstanceId, status: Status) -> bool {
        let was_settled = self.answers.get(&instance).is_some_and(|(before, _)| *before == Status::Settled);
        let status = if was_settled && status == Status::Unsettled { Status::Settled } else { status };
        self.answers.insert(instance, (status, now));
        status == Status::Settled && !was_settled
    }

    /// Whether a member has answered, recently enough if a confirmation is needed.
    fn has_answered(&self, instance: InstanceId) -> bool {
        self.answers.get(&instance).is_some_and(|(_, at)| self.confirming.is_none_or(|since| *at >= since))
    }

    /// Whether this node has waited long enough, has been admitted, and has an answer from every member.
    fn has_waited(&self, cx: &Context, has_store: bool) -> bool {
        let active = cx.membership().active();
        // A name lookup that took long restarts the wait.
        let since = match cx.admission().found_since() {
            Some(found) if found > self.since + CHECK_INTERVAL => found,
            _ => self.since,
        };
        let has_waited = cx.admission().is_unknown() && active.is_empty()
            || cx.config().settle_timeout.is_some_and(|timeout| cx.now() >= since + timeout);
        let may_hear = cx.now() < since + cx.config().settle_timeout.unwrap_or_default() + JOIN_GRACE;
        // A node that is kept out of its cluster must not settle alone, or it would run a second copy of every child.
        let is_admitted = cx.admission().standing(cx.now(), !active.is_empty()).is_let_in()
            || cx.lacks(Rule::RefusedNodeFormsNoCluster);
        let awaits_seed = || may_hear && cx.links().is_joining() || misses_seed(cx, has_store);
        // A node that has resolved the names sooner may have joined this one, while others have joined the other seeds.
        let awaits_names = cx.admission().awaits_first_seed(cx.now()) && cx.obeys(Rule::MembersAwaitTheirSeeds);
        is_admitted && has_waited && !awaits_names && self.answers.len() == active.len() && !awaits_seed()
    }
}

/// Whether a seed has accepted this node and has never been a member. It may be starting a cluster with other nodes.
fn misses_seed(cx: &Context, has_store: bool) -> bool {
    let is_unknown = |seed: Identity| {
        cx.membership().identity_of(seed.instance).is_none() && cx.membership().presence(seed) == Presence::Unknown
    };
    // An address at which a member is known is not visited again, so nothing else shows that its earlier process has ended. But only a
    // store would show the other nodes that have joined that process.
    let is_replaced = |seed: Identity| {
        has_store
            && cx.membership().active().values().any(|member| member.addr == seed.addr)
            && cx.obeys(Rule::GoneSeedsAreNotAwaited)
    };
    let mut acceptors = cx.admission().recent_acceptors(cx.now());
    acceptors.any(|seed| is_unknown(seed) && !is_replaced(seed)) && cx.obeys(Rule::AcceptingSeedsAreAwaited)
}

impl SyncState {
    /// Since when this node has waited to settle.
    pub(crate) fn settling_since(&self) -> Option<Time> {
        self.settling.as_ref().map(|settling| settling.since)
    }

    /// Returns what this node waits for, in words. `None` if it has settled.
    pub(crate) fn why_unsettled(&self, cx: &Context) -> Option<String> {
        let settling = self.settling.as_ref()?;
        let active = cx.membership().active();
        let silent = active.values().find(|member| !settling.answers.contains_key(&member.instance));
        let settled = active.values().find(|member| {
            settling.answers.get(&member.instance).is_some_and(|(status, _)| *status == Status::Settled)
        });

        let reason = if !cx.standing().is_let_in() {
            unsettled(cx.standing())
        } else if let Some(member) = settled {
            format!("is fetching the state of the scope from the member at {}", member.addr)
        } else if settling.members_missing() > 0 {
            let joined = settling.members_min - settling.members_missing();
            format!("waits for more members: members_min is {}, and the scope has {joined}", settling.members_min)
        } else if let Some(member) = silent {
            format!("waits for an answer from the member at {}", member.addr)
        } else if cx.config().settle_timeout.is_none() {
            "waits for a member that has the state of the scope, because its settle_timeout is \"never\"".into()
        } else {
            "waits for a member that has the state of the scope, for its settle_timeout or as long as its store shows one".into()
        };
        Some(format!("it {reason}"))
    }

    fn status(&self) -> ScopeMessage {
        ScopeMessage::Status(if self.is_settled() { Status::Settled } else { Status::Unsettled })
    }
}

impl Syncer<'_> {
    pub(crate) fn begin_settling(&self, cx: &mut Context) {
        // A node without seeds and members need not wait for the first check.
        let is_alone = cx.admission().is_unknown() && cx.membership().active().is_empty();
        self.ask_for_status(cx, if is_alone { Duration::ZERO } else { CHECK_INTERVAL });
    }

    /// Restarts the wait after a pause of the process. What arrives now may be old, and its sender may have settled since.
    pub(crate) fn restart_settling(&mut self, now: Time) {
        if let Some(settling) = &mut self.state.settling {
            settling.since = now + READ_WITHIN;
            settling.confirming = None;
        }
    }

    /// Asks members whether they have settled, and sets the timer for the next check.
    fn ask_for_status(&self, cx: &mut Context, check_after: Duration) {
        let Some(settling) = &self.state.settling else { return };
        let asked_max = 2 * cx.fanout().max();
        let count = if cx.is_small() { asked_max } else { ASKED_AGAIN_MAX };
        let mut asked = cx.membership_mut().sample(count);
        // Members that have not answered come first, because no node can settle alone without all answers.
        let has_answered = |member: &Identity| settling.has_answered(member.instance);
        let unanswered: Vec<Identity> =
            cx.membership().active().values().filter(|member| !has_answered(member)).copied().collect();
        let asked_max = asked_max * if settling.confirming.is_some() { CONFIRMATION_FACTOR } else { 1 };
        let first = (cx.fraction() * unanswered.len() as f64) as usize;
        asked.retain(has_answered);
        asked.extend(unanswered.iter().cycle().skip(first).take(asked_max.min(unanswered.len())));

        cx.outbox().push_to_all(asked.into_iter(), self.table.scope(), ScopeMessage::StatusRequest);
        cx.set_scope_timer(self.table.scope(), check_after, Wakeup::Settle, ScopeTimer::Settle);
    }

    /// Asks a new member for its status. In a large cluster, where all members may be new, each sends its own instead, which halves
    /// the number of messages.
    pub(crate) fn exchange_status(&self, cx: &mut Context, member: Identity) {
        if !cx.is_small() {
            cx.send_scoped(member, self.table.scope(), self.state.status());
        } else if !self.state.is_settled() {
            cx.send_scoped(member, self.table.scope(), ScopeMessage::StatusRequest);
        }
    }

    /// Handles a member record that says that its member has settled.
    pub(crate) fn member_settled(&mut self, cx: &mut Context, instance: InstanceId) {
        let Some(settling) = &mut self.state.settling else { return };
        if cx.is_small() {
            return;
        }
        let is_new = settling.note(cx.now(), instance, Status::Settled);
        if is_new {
            self.pull_soon(cx, instance);
        }
    }

    /// Records a member's status, and pulls from it if it has settled. Returns whether this node settles now.
    pub(crate) fn handle_status(&mut self, cx: &mut Context, from: InstanceId, status: Status) -> bool {
        let Some(settling) = &mut self.state.settling else { return false };
        // The same packet may have declared it down.
        if cx.membership().identity_of(from).is_none() {
            return false;
        }

        settling.note(cx.now(), from, status);
        // This node settles only after the pull, or it could accept an id that is already in use.
        if status == Status::Settled {
            self.pull_soon(cx, from);
        }
        status == Status::Settled && cx.lacks(Rule::SettleByExchange)
    }

    /// Answers a request for this node's status. Only unsettled nodes ask, so the request is also an answer.
    pub(crate) fn handle_status_request(&mut self, cx: &mut Context, from: Identity) {
        cx.send_scoped(from, self.table.scope(), self.state.status());
        self.handle_status(cx, from.instance, Status::Unsettled);
    }

    /// Returns whether this node settles now, without the state of another member. Otherwise it asks again.
    pub(crate) fn check_settling(&mut self, cx: &mut Context) -> bool {
        let Some(settling) = &mut self.state.settling else { return false };
        if let Some((&settled, _)) = settling.answers.iter().find(|(_, (status, _))| *status == Status::Settled) {
            self.pull_soon(cx, settled);
        } else if settling.has_waited(cx, self.table.has_store()) {
            // The first node of a cold start would otherwise run all children, and most of them would move a moment later.
            let missing = if cx.lacks(Rule::MembersAreAwaited) { 0 } else { settling.members_missing() };
            if missing == 0 {
                // A member that answered a while ago may have settled since. In a small cluster each was asked at the last check.
                let asked = if cx.is_small() { cx.now() - CHECK_INTERVAL } else { cx.now() };
                settling.confirming.get_or_insert(asked.max(settling.since));
                if cx.membership().active().keys().all(|&instance| settling.has_answered(instance)) {
                    return true;
                }
            } else if settling.reported.is_none_or(|reported| cx.now().since(reported) >= REPORT_INTERVAL) {
                settling.reported = Some(cx.now());
                cx.event(self.table.scope(), Event::MembersMissing { missing });
            }
        }
        self.ask_for_status(cx, CHECK_INTERVAL);
        false
    }

    /// Checks again soon, because this node could settle but its store does not allow that yet.
    pub(crate) fn postpone_settling(&mut self, cx: &mut Context) {
        // A node that has no member to ask checks often, so that its start is not delayed.
        let is_alone = cx.membership().active().is_empty()
            && self.state.settling_since().is_some_and(|since| cx.now().since(since) < CHECK_INTERVAL);
        // The members are asked again, because one of them may settle meanwhile.
        if let Some(settling) = &mut self.state.settling {
            settling.confirming = None;
        }
        self.ask_for_status(cx, if is_alone { CHECK_INTERVAL / 50 } else { CHECK_INTERVAL });
    }

    /// Ends the wait. Returns `false` if this node had settled before.
    pub(crate) fn end_settling(&mut self, cx: &Context) -> bool {
        if self.state.is_settled() {
            return false;
        }
        self.state.settling = None;
        self.state.settled = cx.now();
        if !cx.is_small() {
            // The other settled members need not be pulled from any more.
            self.state.queue.clear();
            // A node that replaces a process at its address takes a new identity while it joins. It has no run that a member could have
            // taken over, so its starts must not wait for the pulls that were just dropped.
            self.state.resync.clear();
        }
        true
    }
}
