//! How a node leaves: it drains, hands over stage by stage, stops the rest, says farewell.

mod progress;
mod stages;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use progress::Progress;
use stages::Stages;

use super::Node;
use crate::error::LeaveError;
use crate::logging::line;
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::scope::Scope;
use crate::proto::wire::{Message, Roots};
use crate::proto::{Epoch, Identity, InstanceId, Output, Reply, RequestId, Rule, ScopeId, Time, Wakeup};
use crate::spec::ChildId;

/// How often a leaving node looks how far it is, at most.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// How long it waits for each child that it hands over until it looks again: some ten times what it takes to look.
const LOOK_INTERVAL_PER_CHILD: Duration = Duration::from_micros(4);
/// The same for each state that it holds.
const LOOK_INTERVAL_PER_STATE: Duration = Duration::from_micros(200);
/// How long after the last stop was ordered a child that has not ended counts as stuck.
const STUCK_AFTER: Duration = Duration::from_secs(1);

/// How long after those to whom its children go were told that this node leaves they are told again, as long as their claims
/// are not heard of: a datagram may be lost. Each time twice as long.
const HEIR_PATIENCE: Duration = Duration::from_millis(500);
/// Heirs that are told in one look: each asks for its children at once, and a socket buffer holds some 277 datagrams.
const HEIRS_TOLD_MAX: usize = 64;

/// How long a node that runs nothing any more waits until every member has what it wrote last. Some round trips and
/// repetitions; whoever lacks something after that would not get it in ten times as long.
const TELLING_MAX: Duration = Duration::from_secs(1);

/// How long the last node of a scope stays for somebody who may be joining at this moment, as when a deploy starts the new process and
/// then stops the old one. Only where children would be gone otherwise.
const NEWCOMER_GRACE: Duration = Duration::from_millis(250);

/// A child that ran here when the leave began.
#[derive(Clone, Copy, Debug)]
struct Ran {
    epoch: Epoch,
    stage: i8,
}

/// How far a leave is.
#[derive(Debug)]
pub(super) struct Leaving {
    began: Time,
    /// Who is to be told: every call to leave takes part in the same leave.
    requests: Vec<RequestId>,
    deadline: Time,
    /// The children that ran here when the leave began, and were not yet seen to run elsewhere.
    handing_over: BTreeMap<(ScopeId, ChildKey), Ran>,
    stages: Stages,
    progress: Progress,
    /// Those to whom these go and who are to be told so, when the next ones are, and how long it is waited after the last.
    heirs: BTreeSet<(InstanceId, ScopeId)>,
    next_heirs: Time,
    patience: Duration,
    /// When the rest was told to stop, and how long the longest may take.
    stopped: Option<(Time, Duration)>,
    /// When nothing ran here any more, and which members have everything since.
    done: Option<(Time, BTreeSet<InstanceId>)>,
    /// When it is looked at again.
    next_look: Option<Time>,
}

impl Node {
    pub(super) fn leave(&mut self, request: RequestId, timeout: Duration) {
        let deadline = self.cx.now + timeout;
        if let Some(leaving) = &mut self.leaving {
            leaving.deadline = leaving.deadline.min(deadline);
            if !leaving.requests.contains(&request) {
                leaving.requests.push(request);
            }
            self.look_whether_left();
            return;
        }
        line!(NODE, [], info!("leaving"));
        self.leaving = Some(Leaving {
            began: self.cx.now,
            requests: vec![request],
            deadline,
            handing_over: BTreeMap::new(),
            stages: Stages::default(),
            progress: Progress::default(),
            heirs: BTreeSet::new(),
            next_heirs: self.cx.now,
            patience: HEIR_PATIENCE,
            stopped: None,
            done: None,
            next_look: None,
        });
        self.look_whether_left();
    }

    /// Begins to hand the children over as soon as nobody is left who may take the place of this node. Says whether it has.
    fn drains(&mut self) -> bool {
        let cx = &mut self.cx;
        let Some(leaving) = self.leaving.as_mut().filter(|_| !cx.draining) else { return true };
        let has_time = cx.now < leaving.deadline;
        // Each scope asks, also after one has found that it has to wait.
        let seeking = self.scopes.values_mut().map(|scope| usize::from(has_time && scope.seeks_successor(cx)));
        if seeking.sum::<usize>() > 0 {
            self.look_again();
            return false;
        }
        cx.draining = true;
        let scopes = self.scopes.values();
        leaving.handing_over =
            scopes.flat_map(|scope| scope.running_here().map(|(key, ran)| ((scope.id, key), ran))).collect();
        self.begin_stages();
        true
    }

    fn look_again(&mut self) {
        let now = self.cx.now;
        let Some(leaving) = &mut self.leaving else { return };
        if leaving.next_look.is_none_or(|next| next <= now) {
            let left = u32::try_from(leaving.handing_over.len()).unwrap_or(u32::MAX);
            let states = u32::try_from(self.scopes.values().map(Scope::states_held).sum::<usize>()).unwrap_or(u32::MAX);
            let for_states = LOOK_INTERVAL_PER_STATE.saturating_mul(states).min(TELLING_MAX / 4);
            let pause = LOOK_INTERVAL_PER_CHILD
                .saturating_mul(left)
                .max(for_states)
                .min(leaving.deadline.since(now))
                .max(LOOK_INTERVAL);
            leaving.next_look = Some(now + pause);
            self.cx.set_timer(pause, Wakeup::Call, Alarm::Leave);
        }
    }

    /// A child has ended. Only the last one is looked at at once: a look takes as long as there are children.
    pub(super) fn look_whether_last(&mut self) {
        if self.leaving.is_some() && !self.runs_anything() {
            self.look_whether_left();
        }
    }

    fn runs_anything(&self) -> bool {
        self.scopes.values().any(|scope| scope.children.active() > 0)
    }

    /// Nobody waits for this leave any more; it goes on all the same.
    pub(super) fn cancel_leave(&mut self, request: RequestId) {
        if let Some(leaving) = &mut self.leaving {
            leaving.requests.retain(|waiting| *waiting != request);
        }
    }

    /// Looks how far the leave is, and takes the next step.
    pub(super) fn look_whether_left(&mut self) {
        if !self.drains() {
            return;
        }
        self.tell_leave();
        let holds_states = self.in_any_scope(Scope::pass_states_on);
        let now = self.cx.now;
        let Some(leaving) = &mut self.leaving else { return };
        let (scopes, are_awaited) = (&self.scopes, leaving.stages.are_left());
        leaving.handing_over.retain(|(scope, key), ran| {
            scopes.get(scope).is_some_and(|scope| !scope.is_handed_over(now, key, ran.epoch, are_awaited))
        });
        let (is_late, is_handed_over) = (now >= leaving.deadline, leaving.handing_over.is_empty() && !holds_states);
        let awaits_heir = !is_late && leaving.stopped.is_none() && self.awaits_heir();
        if ((is_late || is_handed_over) && !awaits_heir && !self.runs_anything())
            || self.cx.rules.lacks(Rule::LeaveWaitsForChildren)
        {
            return if self.drains_calls(is_late) { self.look_again() } else { self.finish() };
        }
        if !is_late {
            self.follow_stages(awaits_heir);
        }
        let runs_anything = self.runs_anything();
        let Some(leaving) = &mut self.leaving else { return };
        leaving.done = None;
        let is_over = is_late
            || !awaits_heir
                && !leaving.stages.are_left()
                && self.scopes.values().all(|scope| scope.children.active() == 0 || !scope.has_heir());
        match leaving.stopped {
            None if is_over => {
                let mut longest = Duration::ZERO;
                for scope in self.scopes.values_mut() {
                    longest = longest.max(scope.stop_everything(&mut self.cx));
                }
                leaving.stopped = Some((now, longest));
                leaving.handing_over.clear();
                self.end_stages();
            }
            Some((since, longest)) if runs_anything && now.since(since) >= longest.saturating_add(STUCK_AFTER) => {
                let running: Vec<ChildId> = self.scopes.values().flat_map(|scope| scope.holding_here()).collect();
                line!(
                    NODE,
                    [running],
                    error!(children = ?running, "children have not ended although they were aborted; mend their code")
                );
                for request in std::mem::take(&mut leaving.requests) {
                    let children = running.clone();
                    self.cx.reply(request, Reply::Left(Err(LeaveError::StillRunning { children })));
                }
                self.leaving = None;
                return;
            }
            _ => {}
        }
        self.tell_heirs();
        self.look_again();
    }

    /// Takes a step in every scope. Returns whether it is true of any.
    fn in_any_scope(&mut self, step: impl Fn(&mut Scope, &mut Context) -> bool) -> bool {
        self.scopes.values_mut().map(|scope| usize::from(step(scope, &mut self.cx))).sum::<usize>() > 0
    }

    /// Nothing runs here any more: the node goes when the others have what it wrote last and the last states, or after [`TELLING_MAX`].
    fn finish(&mut self) {
        let are_told = self.have_all_been_told();
        let done = self.leaving.as_ref().and_then(|leaving| leaving.done.as_ref());
        let waited = done.map_or(TELLING_MAX, |(since, _)| self.cx.now.since(*since));
        if self.in_any_scope(|scope, cx| scope.finish_transfers(cx, waited < TELLING_MAX / 2)) && waited < TELLING_MAX {
            self.look_again();
        } else if are_told {
            self.farewell();
        }
    }

    /// Whether children that only this node knows may still find another one: somebody is taking over the state of their scope, or may be
    /// about to ask for it.
    fn awaits_heir(&self) -> bool {
        let Some(leaving) = &self.leaving else { return false };
        let may_come = self.cx.now.since(leaving.began) < NEWCOMER_GRACE;
        self.scopes.values().any(|scope| (may_come || scope.is_anybody_settling()) && scope.last_copies() > 0)
    }

    /// Tells those to whom children of this node go that it leaves, a few at a time.
    fn tell_heirs(&mut self) {
        let now = self.cx.now;
        let Some(leaving) = self.leaving.as_mut().filter(|leaving| leaving.next_heirs <= now) else { return };
        if leaving.heirs.is_empty() {
            for (scope, key) in leaving.handing_over.keys() {
                let heir = self.scopes.get(scope).and_then(|scope| scope.owner(key));
                leaving.heirs.extend(heir.map(|heir| (heir, *scope)));
            }
        }
        for _ in 0..HEIRS_TOLD_MAX {
            let Some((heir, scope)) = leaving.heirs.pop_first() else { break };
            if let (Some(heir), Some(scope)) = (self.cx.membership.identity_of(heir), self.scopes.get(&scope)) {
                scope.tell_of_me(&mut self.cx, heir);
            }
        }
        let is_round_over = leaving.heirs.is_empty();
        leaving.next_heirs = now + if is_round_over { leaving.patience } else { LOOK_INTERVAL };
        leaving.patience *= 1 + u32::from(is_round_over);
    }

    /// Whether every member has what this node wrote last; asks those that have not said so, for a bounded time.
    fn have_all_been_told(&mut self) -> bool {
        let now = self.cx.now;
        let Some(leaving) = &mut self.leaving else { return false };
        let (since, agreed) = leaving.done.get_or_insert_with(|| (now, BTreeSet::new()));
        let active = self.cx.membership.active();
        let missing: Vec<Identity> =
            active.values().filter(|member| !agreed.contains(&member.instance)).copied().collect();
        if missing.is_empty() || now.since(*since) >= TELLING_MAX || self.scopes.is_empty() {
            return true;
        }
        let roots = self.roots();
        for member in missing {
            self.cx.send(member, &Message::LastRoots(roots.clone()));
        }
        self.look_again();
        false
    }

    /// A member told its roots: once they are equal, it has everything that this node has.
    pub(super) fn note_agreement(&mut self, from: Identity, roots: &Roots) {
        // Roots that ride on other packets may name a few scopes only: every scope that both are in has to be equal.
        let shared = self.scopes.values().filter(|scope| scope.members.contains_key(&from.instance));
        let is_equal = shared.map(|scope| (scope.id, scope.root())).all(|mine| roots.iter().any(|root| root == mine));
        if let Some((_, agreed)) = self.leaving.as_mut().and_then(|leaving| leaving.done.as_mut())
            && is_equal
        {
            agreed.insert(from.instance);
        }
    }

    fn farewell(&mut self) {
        let Some(leaving) = self.leaving.take() else { return };
        let mut interrupted = Vec::new();
        for scope in self.scopes.values_mut() {
            interrupted.extend(scope.abandon_states(&mut self.cx));
            let children = scope.last_copies();
            if children > 0 {
                line!(
                    NODE,
                    [scope = scope.id, children],
                    warn!(
                        ?scope,
                        children,
                        "children are gone with the last node of their scope; start them again when it is back"
                    )
                );
            }
            scope.change_member(&mut self.cx, |record| record.left = true);
            scope.reconcile_dirty(&mut self.cx);
            scope.refuse_calls(&mut self.cx);
        }
        let now = self.cx.now;
        // foca tells three members and is mute from then on: the others hear it from this node too.
        let gone = crate::proto::wire::TableEntry {
            identity: self.cx.me(),
            incarnation: 0,
            state: crate::proto::wire::TableState::Down,
        };
        let all: Vec<_> = self.cx.membership.active().values().copied().collect();
        for member in all {
            self.cx.send(member, &Message::Table(vec![gone]));
        }
        self.unwatch_all();
        self.flush();
        self.cx.membership.leave(now, &mut self.cx.stats);
        self.has_left = true;
        let result =
            if interrupted.is_empty() { Ok(()) } else { Err(LeaveError::StatesLost { children: interrupted }) };
        for request in leaving.requests {
            self.cx.reply(request, Reply::Left(result.clone()));
        }
        self.cx.outputs.push_back(Output::Left);
        line!(NODE, [], info!("left"));
    }
}

impl Scope {
    /// Whether another member has not settled yet, and is there to stay.
    pub(crate) fn is_anybody_settling(&self) -> bool {
        self.members.values().map(|member| &member.record).any(|it| !it.settled && !it.draining && !it.left)
    }

    fn running_here(&self) -> impl Iterator<Item = (ChildKey, Ran)> {
        self.unfinished().map(|(key, run)| (key.clone(), Ran { epoch: run.epoch, stage: run.spec.leave_stage() }))
    }

    fn holding_here(&self) -> Vec<ChildId> {
        self.unfinished().map(|(key, _)| key.id().clone()).collect()
    }

    /// Whether a child that ran here need not be waited for: nobody wants it, nobody can run it, it waits for this node to come back, or
    /// somebody else has claimed a later run. Where children of later stages wait for it, that must have started.
    fn is_handed_over(&self, now: Time, key: &ChildKey, epoch: Epoch, is_awaited: bool) -> bool {
        let is_up = |state| !is_awaited || state != ClaimState::Starting;
        let has_successor = || self.foreign_claims(key).any(|(_, claim)| claim.epoch > epoch && is_up(claim.state));
        let has_heir = self.children.record(key).is_some() && self.owner(key).is_some();
        !has_heir || has_successor() || self.is_left_waiting(now, key)
    }
}
