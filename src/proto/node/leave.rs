//! How a node leaves: it drains its children stage by stage, stops the rest, waits until the others have its last writes, and announces
//! that it is gone.
//!
//! Parked actors are not stopped. The node only closes their inboxes at the end, and the announcement releases them.
//!
//! While its runs have work to finish, the node *lingers*: it stops only the children that another member asks for, and owns the on-demand
//! ones that no other member may own. It lingers from the start of the drain or not at all, so new runs can't keep the leave from ending.
//!
//! In a single measurement, a node stopped about 15,000 idle actors a second if it could not park them. The advice for users in
//! `docs/deployments.md` assumes 10,000.

mod progress;
mod reasons;
mod stages;

use std::time::Duration;

use progress::Progress;
use reasons::Reasons;
use stages::Stages;

use super::scopes::{self, Scopes};
use crate::base::ordered::OrdSet;
use crate::error::LeaveError;
use crate::logging::line;
use crate::proto::context::{Context, Timer};
use crate::proto::crdt::ChildKey;
use crate::proto::rpc::LINGER;
use crate::proto::scope::{LeavePhase, Scope};
use crate::proto::wire::{Message, Roots, TableEntry, TableState};
use crate::proto::{Epoch, Identity, InstanceId, Output, Reply, RequestId, Rule, RunId, ScopeId, Time, Wakeup};
use crate::spec::ChildId;

/// The shortest interval between two checks of the progress.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The pause between two pages of the list of runs. A timer that is due at once would fire within the same input.
const PAGE_INTERVAL: Duration = Duration::from_micros(1);
/// The interval per child that is being drained: about ten times the cost of checking it.
const CHECK_INTERVAL_PER_CHILD: Duration = Duration::from_micros(4);
/// The interval per handed-over state that this node holds.
const CHECK_INTERVAL_PER_STATE: Duration = Duration::from_micros(200);
/// How long after its stop timeout a child that has not ended counts as stuck.
const STUCK_AFTER: Duration = Duration::from_secs(1);
/// How long until new owners are notified again while their claims are missing, since a datagram may be lost. Doubles each time.
const NOTIFY_AGAIN: Duration = Duration::from_millis(500);
/// New owners that are notified per check. Each asks for its children at once, and a socket buffer holds about 277 datagrams.
const NOTIFIED_MAX: usize = 64;
/// How long a drained node waits until every member has its last writes. It allows for a few round trips and retries; waiting ten times
/// as long would not help.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the last node of a scope waits for one that may be joining right now, as when a deploy starts the new process and then stops
/// the old one. Applies only if children would otherwise be lost.
const NEWCOMER_GRACE: Duration = Duration::from_millis(250);
/// A node lingers until a tenth of its timeout is left, or this time if that is less. Its children need that to stop in order.
const STOP_RESERVE_MAX: Duration = Duration::from_secs(10);

/// The leave of this node, if one is in progress.
#[derive(Debug, Default)]
pub(super) struct Leave {
    current: Option<Leaving>,
    calls: CallDrain,
}

/// The wait for calls in flight. The node must not announce that it is gone before it ends, or the others would close its connections.
#[derive(Debug, Default, PartialEq, Eq)]
enum CallDrain {
    #[default]
    NotBegun,
    /// New callers are refused. One that was welcomed may have sent requests behind the last frame of its handshake.
    AwaitingHandshakes,
    Begun,
    Done,
}

#[derive(Debug, Default)]
struct Leaving {
    began: Time,
    /// The commands that wait for this leave.
    requests: Vec<RequestId>,
    deadline: Time,
    /// Before the drain: the scopes whose runs are still being listed, each with the position before which its next page ends.
    unlisted: Option<Vec<(ScopeId, Option<usize>)>>,
    /// The children that ran here when the drain began, and have not been seen running elsewhere yet.
    draining: Vec<Drained>,
    stages: Stages,
    progress: Progress,
    reasons: Reasons,
    new_owners: NewOwners,
    phase: LeavePhase,
    /// Present once the phase is past draining.
    last_stops: Option<LastStops>,
    /// Present while nothing runs here. A run that starts after all ends it, and the leave continues in its phase.
    last_writes: Option<LastWrites>,
    next_check: Option<Time>,
}

/// The stops of all remaining children.
#[derive(Clone, Copy, Debug)]
struct LastStops {
    /// Since when none of them has had to wait.
    since: Time,
    /// The longest time that any of them may take from then on.
    longest: Duration,
}

/// The wait of a drained node until the others have its last writes.
#[derive(Debug)]
struct LastWrites {
    since: Time,
    confirmed: OrdSet<InstanceId>,
}

/// The run of a child that was here when the drain began.
#[derive(Debug)]
struct Drained {
    scope: ScopeId,
    key: ChildKey,
    run: RunId,
    epoch: Epoch,
    stage: i8,
}

impl Drained {
    /// Whether it is an actor that waits for its turn to become dormant. There may be so many that looking each up in the table would
    /// block the node for a second.
    fn is_queued(&self, scope: &Scope) -> bool {
        scope.stops_state().is_queued_actor(self.run)
    }

    fn is_awaited(&self, now: Time, scopes: &Scopes, must_be_up: bool) -> bool {
        let Some(scope) = scopes.get(&self.scope) else { return false };
        if scope.stops_state().is_parked(self.run) {
            return false;
        }
        self.is_queued(scope) || !scope.has_moved(now, &self.key, self.epoch, must_be_up)
    }

    /// Returns the member that is to start the child.
    fn successor(&self, scopes: &Scopes) -> Option<InstanceId> {
        let scope = scopes.get(&self.scope)?;
        if self.is_queued(scope) { None } else { scope.table().owner(&self.key) }
    }
}

/// The new owners of drained children, which must learn that this node is leaving.
#[derive(Debug, Default)]
struct NewOwners {
    to_notify: OrdSet<(InstanceId, ScopeId)>,
    next: Time,
    /// The wait after all of them have been notified.
    backoff: Duration,
}

/// A finished leave, for which the node still has to send its last packets.
#[must_use]
pub(super) struct Farewell {
    requests: Vec<RequestId>,
    lost_states: Vec<ChildId>,
    unsaved: Vec<ChildId>,
}

impl Leave {
    /// Begins to leave, or adds a command to the leave in progress. The caller then calls [`advance`](Self::advance).
    pub(super) fn request(&mut self, cx: &Context, request: RequestId, timeout: Duration) {
        let deadline = cx.now() + timeout;
        let leaving = self.current.get_or_insert_with(|| {
            line!(NODE, [], info!("leaving"));
            Leaving { began: cx.now(), deadline, new_owners: NewOwners::from(cx.now()), ..Leaving::default() }
        });
        leaving.deadline = leaving.deadline.min(deadline);
        if !leaving.requests.contains(&request) {
            leaving.requests.push(request);
        }
    }

    /// Forgets a command. The leave goes on.
    pub(super) fn cancel(&mut self, request: RequestId) {
        if let Some(leaving) = &mut self.current {
            leaving.requests.retain(|waiting| *waiting != request);
        }
    }

    pub(super) fn note_calls_drained(&mut self) {
        self.calls = CallDrain::Done;
    }

    /// Whether it is too late to accept a connection for calls.
    pub(super) fn refuses_callers(&self, cx: &Context) -> bool {
        self.calls != CallDrain::NotBegun && cx.obeys(Rule::LeaveAwaitsWelcomedCallers)
    }

    /// Whether the last child of a leaving node has ended, or the last work for which it lingers. Other events wait for the timer, because
    /// a check visits every child.
    pub(super) fn can_advance(&self, cx: &Context, scopes: &Scopes) -> bool {
        let has_work = || scopes.values().any(|scope| scope.stops_state().has_active_work());
        self.current.is_some() && (!runs_anything(scopes) || cx.is_lingering() && !has_work())
    }

    /// Notes the roots of a member. Once they equal those of this node, the member has all of its writes.
    pub(super) fn note_roots(&mut self, scopes: &Scopes, from: Identity, roots: &Roots) {
        let Some(leaving) = &mut self.current else { return };
        let Some(LastWrites { confirmed, .. }) = &mut leaving.last_writes else { return };

        // Piggybacked roots may cover only a few scopes, but every shared scope must be equal.
        let shared = scopes.values().filter(|scope| scope.roster().get(from.instance).is_some());
        let mut own_roots = shared.map(|scope| (scope.id(), scope.table().root()));
        if own_roots.all(|mine| roots.iter().any(|root| root == mine)) {
            confirmed.insert(from.instance);
        }
    }

    /// Checks the progress and takes the next step. Returns a [`Farewell`] when the leave is finished.
    pub(super) fn advance(&mut self, cx: &mut Context, scopes: &mut Scopes) -> Option<Farewell> {
        let Some(leaving) = &mut self.current else {
            in_any_scope(cx, scopes, |scope, cx| scope.transfers().pass_states_on(cx));
            return None;
        };
        if !cx.is_draining() {
            let has_begun = leaving.begin_drain(cx, scopes);
            if !has_begun {
                return None;
            }
        }
        if cx.is_lingering() && !leaving.may_linger(cx, scopes) {
            leaving.end_lingering(cx, scopes);
        }

        leaving.discount_pause(cx);
        leaving.progress.report(cx, scopes);
        leaving.reasons.log(cx, scopes, leaving.began, leaving.draining.len());
        // Until its backlog is done, a scope does not know the new owners of all its children.
        if cx.now() < leaving.deadline && scopes.values().any(Scope::has_backlog) {
            leaving.schedule_check(cx, scopes);
            return None;
        }
        let holds_states = in_any_scope(cx, scopes, |scope, cx| scope.transfers().pass_states_on(cx));
        let must_be_up = leaving.stages.has_more();
        leaving.draining.retain(|run| run.is_awaited(cx.now(), scopes, must_be_up));

        let is_late = cx.now() >= leaving.deadline;
        let has_all_moved = leaving.draining.is_empty() && !holds_states;
        let is_draining = leaving.phase == LeavePhase::Draining;
        let awaits_newcomer = !is_late && is_draining && leaving.awaits_newcomer(cx, scopes);
        // Parked actors take requests for as long as a child that has not moved may call them.
        let are_last = leaving.draining.is_empty() && !leaving.stages.has_more() && !cx.is_lingering();
        let awaits_parked = if are_last {
            in_any_scope(cx, scopes, |scope, cx| scope.stops().close_parked(cx))
        } else {
            scopes.values().any(|scope| scope.stops_state().parked_len() > 0)
        };
        let is_drained = (is_late || has_all_moved) && !awaits_newcomer && !awaits_parked && !runs_anything(scopes);
        if is_drained || cx.lacks(Rule::LeaveWaitsForChildren) {
            return self.finish(cx, scopes, is_late);
        }

        if !is_late {
            leaving.advance_stages(cx, scopes, awaits_newcomer);
        }
        leaving.last_writes = None;
        let has_nothing_to_move =
            |scope: &Scope| scope.table().runs_len() == 0 || !scope.roster().has_remaining_other();
        let expects_more = awaits_newcomer || cx.is_lingering() || leaving.stages.has_more();
        let can_drain_more = expects_more || !scopes.values().all(has_nothing_to_move);
        leaving.advance_phase(cx, scopes, is_late, can_drain_more);
        let is_stuck = |stops: LastStops| cx.now().since(stops.since) >= stops.longest.saturating_add(STUCK_AFTER);
        if leaving.last_stops.is_some_and(is_stuck) && runs_anything(scopes) {
            report_stuck(cx, scopes, &leaving.requests);
            self.current = None;
            return None;
        }

        leaving.notify_new_owners(cx, scopes);
        leaving.schedule_check(cx, scopes);
        None
    }

    /// Takes the last steps of a drained node: ends its calls and its sessions in the store, and waits until the others have its writes.
    fn finish(&mut self, cx: &mut Context, scopes: &mut Scopes, is_late: bool) -> Option<Farewell> {
        let leaving = self.current.as_mut()?;
        for scope in scopes.values_mut() {
            scope.publish_end_of_parked(cx);
        }
        if !is_late && self.calls.is_pending(cx, scopes) {
            leaving.schedule_check(cx, scopes);
            return None;
        }

        for scope in scopes.values_mut() {
            scope.write_last_placeholders(cx);
        }

        let deadline = leaving.deadline;
        let is_closing_session = in_any_scope(cx, scopes, |scope, cx| match scope.durability() {
            Some(mut durability) => durability.finish(cx, deadline),
            None => false,
        });
        if is_closing_session {
            leaving.schedule_check(cx, scopes);
            return None;
        }

        if !leaving.has_synced(cx, scopes) {
            return None;
        }
        let leaving = self.current.take()?;
        Some(Farewell::announce(cx, scopes, leaving.requests))
    }
}

impl Leaving {
    /// Begins to drain, unless a scope still waits for a node that may succeed this one, or is too large to list its runs in one step.
    /// Returns whether it has begun.
    fn begin_drain(&mut self, cx: &mut Context, scopes: &mut Scopes) -> bool {
        if self.unlisted.is_none() {
            self.enter(cx, scopes, LeavePhase::Draining);
            if cx.now() < self.deadline && in_any_scope(cx, scopes, Scope::find_successor) {
                self.schedule_check(cx, scopes);
                return false;
            }
        }
        let has_listed_all = self.list_more_runs(scopes);
        if !has_listed_all {
            cx.set_timer(PAGE_INTERVAL, Wakeup::Call, Timer::Leave);
            return false;
        }

        cx.begin_draining();
        cx.set_lingering(self.may_linger(cx, scopes));
        // A child of a later stage must keep running while those that depend on it are still shutting down.
        if cx.obeys(Rule::LeaveInStages) {
            self.stages = Stages::new(self.draining.iter().map(|run| run.stage));
        }
        self.begin_next_stage(cx, scopes);
        true
    }

    /// Adds the runs of the next page of each scope to those that are drained. Returns whether those were the last pages.
    fn list_more_runs(&mut self, scopes: &Scopes) -> bool {
        let first_pages = || scopes.values().map(|scope| (scope.id(), None)).collect();
        let pages = self.unlisted.take().unwrap_or_else(first_pages);
        let mut unlisted = Vec::new();
        for (id, end) in pages {
            let Some(scope) = scopes.get(&id) else { continue };
            let page = scope.page_of_runs(end);
            for (key, run) in page.children {
                let stage = run.spec().leave_stage();
                self.draining.push(Drained { scope: id, key: key.clone(), run: run.id(), epoch: run.epoch(), stage });
            }
            if page.next.is_some() {
                unlisted.push((id, page.next));
            }
        }

        let has_listed_all = unlisted.is_empty();
        self.unlisted = Some(unlisted);
        has_listed_all
    }

    /// Whether a run has work that the leave waits for. Work in one scope may call children in all.
    fn may_linger(&self, cx: &Context, scopes: &Scopes) -> bool {
        let reserve = (self.deadline.since(self.began) / 10).min(STOP_RESERVE_MAX);
        let has_work = scopes.values().any(|scope| scope.stops_state().has_work_in_grace(cx.now()));
        let goes_on = cx.is_lingering() && cx.lacks(Rule::LingeringEnds) && runs_anything(scopes);
        (has_work || goes_on) && cx.now() + reserve < self.deadline && cx.obeys(Rule::LeavingNodesLinger)
    }

    fn end_lingering(&mut self, cx: &mut Context, scopes: &mut Scopes) {
        cx.set_lingering(false);
        for scope in scopes.values_mut() {
            scope.end_lingering(cx);
        }
        // The children that no other member can take have not been stopped yet.
        self.stages.renew_share(cx.now(), self.deadline);
    }

    /// Begins every stage that no earlier one holds up.
    fn advance_stages(&mut self, cx: &mut Context, scopes: &mut Scopes, awaits_newcomer: bool) {
        while self.stages.has_more() {
            let draining = self.draining.iter().map(|run| run.stage);
            let is_finished = self.stages.finish_current(cx, scopes, draining, awaits_newcomer, self.deadline);
            if !is_finished {
                break;
            }
            self.begin_next_stage(cx, scopes);
        }
    }

    fn begin_next_stage(&mut self, cx: &mut Context, scopes: &mut Scopes) {
        // In a small cluster, the new stage is sent to all members at once.
        let delay = if cx.is_small() { NOTIFY_AGAIN } else { Duration::ZERO };
        self.new_owners = NewOwners::from(cx.now() + delay);
        self.stages.begin_next(cx, scopes, self.deadline);
    }

    /// Stops the children that are still here, whatever their stage.
    fn stop_all(&mut self, cx: &mut Context, scopes: &mut Scopes) {
        let mut longest = Duration::ZERO;
        for scope in scopes.values_mut() {
            let timeout = scope.stop_all(cx);
            longest = longest.max(timeout);
        }
        self.draining.clear();
        if self.stages.has_more() {
            self.stages.skip_rest();
            self.begin_next_stage(cx, scopes);
        }
        self.last_stops = Some(LastStops { since: cx.now(), longest });
    }

    /// Takes the transition that is due. The time after which children count as stuck begins when no stop waits any more.
    fn advance_phase(&mut self, cx: &mut Context, scopes: &mut Scopes, is_late: bool, can_drain_more: bool) {
        let has_waiting_stops = || scopes.values().any(|scope| scope.stops_state().has_waiting_stops());
        let has_queued_actors = || scopes.values().any(|scope| scope.stops_state().has_queued_actors());
        match self.phase {
            LeavePhase::Draining if is_late => {
                self.enter(cx, scopes, LeavePhase::Overdue);
                self.stop_all(cx, scopes);
            }
            LeavePhase::Draining if !can_drain_more => {
                self.enter(cx, scopes, LeavePhase::Stopping);
                self.stop_all(cx, scopes);
            }
            LeavePhase::Stopping if is_late => {
                // Stops that have waited have not had their signals.
                let was_waiting = has_waiting_stops();
                self.enter(cx, scopes, LeavePhase::Overdue);
                if was_waiting {
                    self.stop_all(cx, scopes);
                }
            }
            LeavePhase::Stopping if has_waiting_stops() => self.postpone_last_stops(cx.now()),
            LeavePhase::Overdue if has_queued_actors() => self.postpone_last_stops(cx.now()),
            LeavePhase::Draining | LeavePhase::Stopping | LeavePhase::Overdue => {}
        }
    }

    /// Enters a phase, and passes it down to the stops of every scope.
    fn enter(&mut self, cx: &mut Context, scopes: &mut Scopes, phase: LeavePhase) {
        self.phase = phase;
        for scope in scopes.values_mut() {
            scope.enter_leave_phase(cx, self.began, phase);
        }
    }

    fn postpone_last_stops(&mut self, now: Time) {
        if let Some(stops) = &mut self.last_stops {
            stops.since = now;
        }
    }

    /// Gives stopping children back the time by which this check is late. If the process was paused, they could not end meanwhile.
    fn discount_pause(&mut self, cx: &Context) {
        let Some(due) = self.next_check.take_if(|due| *due <= cx.now()) else { return };
        if let Some(LastStops { since, .. }) = &mut self.last_stops
            && cx.obeys(Rule::PausedChildrenAreNotStuck)
        {
            *since = *since + cx.now().since(due);
        }
    }

    fn schedule_check(&mut self, cx: &mut Context, scopes: &Scopes) {
        if self.next_check.is_some_and(|next| next > cx.now()) {
            return;
        }

        let runs = if cx.is_lingering() { scopes.values().map(Scope::awaited_runs_len).sum() } else { 0 };
        let children = u32::try_from(self.draining.len().max(runs)).unwrap_or(u32::MAX);
        let states: usize = scopes.values().map(|scope| scope.states().len()).sum();
        let states = u32::try_from(states).unwrap_or(u32::MAX);
        let for_states = CHECK_INTERVAL_PER_STATE.saturating_mul(states).min(SYNC_TIMEOUT / 4);
        let for_children = CHECK_INTERVAL_PER_CHILD.saturating_mul(children);
        let after = for_children.max(for_states).min(self.deadline.since(cx.now())).max(CHECK_INTERVAL);
        self.next_check = Some(cx.now() + after);
        cx.set_timer(after, Wakeup::Call, Timer::Leave);
    }

    /// Whether children that only this node knows may still find another node: one is settling in their scope, or may be about to.
    fn awaits_newcomer(&self, cx: &Context, scopes: &Scopes) -> bool {
        let may_come = cx.now().since(self.began) < NEWCOMER_GRACE;
        scopes.values().any(|scope| (may_come || scope.roster().is_any_settling()) && scope.last_copies() > 0)
    }

    /// Notifies the new owners of drained children that this node is leaving, a few at a time.
    fn notify_new_owners(&mut self, cx: &mut Context, scopes: &Scopes) {
        let owners = &mut self.new_owners;
        if owners.next > cx.now() {
            return;
        }

        if owners.to_notify.is_empty() {
            let all = self.draining.iter().filter_map(|run| Some((run.successor(scopes)?, run.scope)));
            owners.to_notify.extend(all);
        }
        for _ in 0..NOTIFIED_MAX {
            let Some((owner, scope)) = owners.to_notify.pop_first() else { break };
            if let Some(owner) = cx.membership().identity_of(owner)
                && let Some(scope) = scopes.get(&scope)
            {
                scope.send_member_record(cx, owner);
            }
        }

        if owners.to_notify.is_empty() {
            owners.next = cx.now() + owners.backoff;
            owners.backoff *= 2;
        } else {
            owners.next = cx.now() + CHECK_INTERVAL;
        }
    }

    /// Returns whether the others have the last writes and the last handed-over states, or [`SYNC_TIMEOUT`] has passed. If not, asks
    /// them again.
    fn has_synced(&mut self, cx: &mut Context, scopes: &mut Scopes) -> bool {
        let begin = || LastWrites { since: cx.now(), confirmed: OrdSet::new() };
        let LastWrites { since, confirmed } = self.last_writes.get_or_insert_with(begin);
        let waited = cx.now().since(*since);
        let missing: Vec<Identity> =
            cx.membership().active().values().filter(|member| !confirmed.contains(&member.instance)).copied().collect();
        let is_confirmed = missing.is_empty() || waited >= SYNC_TIMEOUT || scopes.is_empty();
        if !is_confirmed {
            let roots = Message::LastRoots(scopes::roots(scopes));
            for member in missing {
                cx.send(member, &roots);
            }
            self.schedule_check(cx, scopes);
        }

        let is_early = waited < SYNC_TIMEOUT / 2;
        let is_transferring = in_any_scope(cx, scopes, |scope, cx| scope.transfers().finish_transfers(cx, is_early));
        if is_transferring && waited < SYNC_TIMEOUT {
            self.schedule_check(cx, scopes);
            return false;
        }
        is_confirmed
    }
}

impl NewOwners {
    fn from(next: Time) -> Self {
        NewOwners { to_notify: OrdSet::new(), next, backoff: NOTIFY_AGAIN }
    }
}

impl CallDrain {
    /// Begins the drain if necessary, and returns whether it is still in progress.
    fn is_pending(&mut self, cx: &mut Context, scopes: &mut Scopes) -> bool {
        if !cx.serves_calls() || cx.lacks(Rule::LeaveDrainsCalls) {
            return false;
        }
        if *self == CallDrain::NotBegun {
            *self = CallDrain::AwaitingHandshakes;
        }
        // A caller that was welcomed sends requests right after its last handshake frame, and they would be lost.
        let awaits_caller = || cx.links().awaits_caller(cx.now(), LINGER) && cx.obeys(Rule::LeaveAwaitsWelcomedCallers);
        if *self == CallDrain::AwaitingHandshakes && !awaits_caller() {
            *self = CallDrain::Begun;
            cx.output(Output::DrainCalls);
        }
        for scope in scopes.values_mut() {
            scope.api().refuse_lookups_of_waiting(cx);
        }
        *self != CallDrain::Done
    }
}

impl Farewell {
    /// Leaves every scope, and queues the announcement for all members.
    fn announce(cx: &mut Context, scopes: &mut Scopes, requests: Vec<RequestId>) -> Self {
        let mut lost_states = Vec::new();
        let mut unsaved = Vec::new();
        for scope in scopes.values_mut() {
            lost_states.extend(scope.transfers().abandon_states(cx));
            unsaved.extend(scope.stops().take_unsaved());
            let children = scope.last_copies();
            if children > 0 {
                line!(
                    SCOPE,
                    [scope = scope.table().scope_name(), children],
                    warn!(
                        scope = &*scope,
                        children,
                        "children are gone with the last node of their scope; start them again when it is back"
                    )
                );
            }
            scope.close(cx);
        }

        // foca notifies three members and then goes silent, so this node notifies all of them itself.
        let gone = Message::Table(vec![TableEntry { identity: cx.me(), incarnation: 0, state: TableState::Down }]);
        for member in cx.membership().active().values().copied().collect::<Vec<_>>() {
            cx.send(member, &gone);
        }
        Farewell { requests, lost_states, unsaved }
    }

    /// Leaves the cluster and answers the commands. Call it after the last packets are flushed.
    pub(super) fn finish(self, cx: &mut Context) {
        cx.update_members(|members, now, stats| members.leave(now, stats));
        let result = if !self.unsaved.is_empty() {
            Err(LeaveError::SavesUnfinished { children: self.unsaved })
        } else if !self.lost_states.is_empty() {
            Err(LeaveError::StatesLost { children: self.lost_states })
        } else {
            Ok(())
        };
        for request in self.requests {
            cx.reply(request, Reply::Left(result.clone()));
        }
        cx.output(Output::Left);
        line!(NODE, [], debug!("left"));
    }
}

/// Runs `step` in every scope, without short-circuiting. Returns whether it returned `true` in any.
fn in_any_scope(cx: &mut Context, scopes: &mut Scopes, step: impl Fn(&mut Scope, &mut Context) -> bool) -> bool {
    let mut is_any = false;
    for scope in scopes.values_mut() {
        is_any |= step(scope, cx);
    }
    is_any
}

fn runs_anything(scopes: &Scopes) -> bool {
    scopes.values().any(|scope| scope.awaited_runs_len() > 0)
}

/// Fails the leave because children have not ended.
fn report_stuck(cx: &mut Context, scopes: &Scopes, requests: &[RequestId]) {
    let running: Vec<ChildId> =
        scopes.values().flat_map(Scope::awaited_runs).map(|(key, _)| key.id().clone()).collect();
    line!(
        NODE,
        [running],
        error!(children = ?running, "children have not ended although they were aborted; mend their code")
    );
    for &request in requests {
        cx.reply(request, Reply::Left(Err(LeaveError::StillRunning { children: running.clone() })));
    }
}
