//! Reads the tasks of a scope from the store, so that their actors are started on time without a caller.
//!
//! An actor that is idle, or whose node has crashed, has its tasks only in the store. Two reads find them. In a *lookahead*, every node
//! reads the tasks that become due within the next minute, and the actor's owner starts it on time (K10). A *scan* reads all tasks that
//! should be running already. It is made by a node that has just become ready, by a few nodes when a member has gone, and about once a
//! minute in case a start was missed (K7).
//!
//! Both only add starts to the timetable of the kind, which `starts` follows. `holds` has idle actors check their limits again after a
//! deploy.
//!
//! - **K7** A run whose tasks are running or due is followed by another, unless its node is lost. A scan reads those tasks, and starts the
//!   actors that are dormant or have no record. Otherwise tasks would wait for a caller after a crash, a full stop or a terminate. Three
//!   nodes scan as soon as a member has gone or can run actors again.
//! - **K10** The head of a task that waits for a time is *deferred*: its id sorts after all others, by that time. Scans stop before it.
//!   Each node reads the next minute of deferred heads, again when the members change, and starts the actors that it would own among the
//!   members whose store works. A run that stops leaves its next time with its node if that is within two minutes, because the nodes may
//!   have read past it.

mod holds;
mod starts;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::warn;

use super::node::Node;
use crate::admin::{TaskInfo, TaskWait};
use crate::base::store_gate::CAN_HAVE_STORE;
use crate::error::BoxError;
use crate::logging::target;
use crate::proto::store::messages::{from_system_time, micros, second_of};
use crate::proto::{Command, InstanceId, Reply, ScopeId};
use crate::runtime::actor_tasks::{LOOKAHEAD, Start, TaskKind};
use crate::runtime::child::state::store_use::SharedStore;
use crate::runtime::driver::leave_timeout::LeaveTimeout;
use crate::runtime::rpc::Access;
use crate::runtime::store::PendingMessages;
use crate::runtime::store::task_rows::{ACTORS_PER_LISTING_MAX, HeadScan, StoredHead};
use crate::runtime::sync::erased;
use crate::status::MemberInfo;
use holds::Reviewer;
use starts::Starter;

/// The interval at which the members' stores and the store's clock are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The wait after a read that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The time between two scans of a whole cluster in which nothing happens.
const SCAN_INTERVAL: Duration = Duration::from_mins(1);
/// The interval at which a node looks ahead. It is far shorter than the distance, so that a slow read delays no task.
const LOOKAHEAD_INTERVAL: Duration = Duration::from_secs(30);
/// The interval at which the stored tasks that the status reports are read again.
const REPORTED_INTERVAL: Duration = Duration::from_secs(10);
/// How far back a node looks after the members have changed, for starts that a failed member has missed before that was noticed.
const LOOKBACK: Duration = Duration::from_mins(1);
/// How many members scan when another has gone. More than one, because some may not know the tasks.
const SCANNERS_MAX: usize = 3;
/// How long Kubernetes lets a pod terminate by default.
const POD_GRACE: Duration = Duration::from_secs(30);

/// Lets the node's leave wait for the tasks of these kinds, and scans for tasks until the node is gone.
pub(super) fn begin(node: &Node, scope: ScopeId, kinds: Vec<TaskKind>, members: watch::Receiver<Vec<MemberInfo>>) {
    if !CAN_HAVE_STORE || kinds.is_empty() {
        return;
    }
    let dispatcher = node.dispatcher();
    for kind in kinds {
        for &(task_type, grace) in &kind.types {
            dispatcher.tasks.add_grace(grace);
            warn_of_conflicts(task_type, grace, node.leave_timeout());
        }
        dispatcher.actor_tasks.register(scope, Arc::new(kind));
    }
    dispatcher.user.spawn(erased(run(Access::of_node(dispatcher, scope), node.instance(), members)));
}

/// Warns if a deploy would cut an attempt off within its grace period, because the leave or the pod ends sooner.
fn warn_of_conflicts(task_type: &str, grace: Duration, leave_timeout: LeaveTimeout) {
    let total = leave_timeout.total(grace);
    let grace_secs = grace.as_secs();
    let leave_secs = total.as_secs();
    if total <= grace {
        warn!(
            target: target::SCOPE, task_type, grace_secs, leave_secs,
            "leave_timeout ends before the grace period of a task, so a deploy may repeat it; raise leave_timeout"
        );
    } else if !leave_timeout.is_acknowledged()
        && total > POD_GRACE
        && std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
    {
        warn!(
            target: target::SCOPE, task_type, grace_secs,
            "a leave may wait for a task for longer than a pod gets by default; raise terminationGracePeriodSeconds"
        );
    }
}

/// Spawns the helpers of a scope, and makes its reads whenever they are due, until the node is gone.
async fn run(access: Access, me: InstanceId, mut members: watch::Receiver<Vec<MemberInfo>>) {
    let dispatcher = &access.dispatcher;
    let scope = access.scope;
    let lookup = dispatcher.in_loop(move |access| access.shared_store(scope).zip(access.messages(scope)));
    let Ok(Some((store, messages))) = lookup.await else { return };
    let kinds = dispatcher.actor_tasks.kinds(scope);

    // Dropping the set aborts the helpers, so they end with this function.
    let mut helpers = JoinSet::new();
    let with_tasks = Vec::from_iter(kinds.iter().filter(|kind| !kind.types.is_empty()).cloned());
    for kind in &with_tasks {
        let starter = Starter::new(access.clone(), kind.clone(), store.clone());
        helpers.spawn(erased(starter.run()));
    }
    if !with_tasks.is_empty() {
        let reviewer = Reviewer {
            access: access.clone(),
            me,
            messages: messages.clone(),
            store: store.clone(),
            kinds: with_tasks,
            members: members.clone(),
        };
        helpers.spawn(erased(reviewer.run()));
    }

    let mut is_ready = false;
    let mut scanner = Scanner { access: access.clone(), messages, store, kinds, plan: Plan::new(me) };
    while members.has_changed().is_ok() {
        if !is_ready {
            is_ready = matches!(dispatcher.command(Command::AwaitReady { scope }, None).await, Ok(Reply::Ready));
        }
        let with_kinds = scanner.with_own_kinds(&members.borrow_and_update());
        let Ok(able) = dispatcher.read(move |node| node.able_members(scope)).await else { return };
        scanner.plan.note_members(with_kinds, able);

        let mut has_failed = false;
        if is_ready {
            has_failed = scanner.read_what_is_due().await.is_err();
        }
        let pause = if has_failed { RETRY_PAUSE } else { CHECK_INTERVAL };
        // A change of the members ends the pause, because the tasks of a node that has crashed wait for the next scan.
        tokio::select! {
            biased;
            _ = members.changed(), if !has_failed => {}
            () = dispatcher.timers.sleep(pause) => scanner.plan.since_reported += pause,
        }
    }
}

/// When the next reads are due.
struct Plan {
    me: InstanceId,
    /// The members that have one of this node's kinds of actor. They take turns to scan.
    members: Vec<InstanceId>,
    /// The members that may own actors and whose store works. The start of an actor is left to one of them.
    able: Vec<InstanceId>,
    /// The number of the last interval in which the node has scanned, or `None` if a scan is due now.
    scanned: Option<u64>,
    /// The time since the tasks that the status reports were last compared with the store.
    since_reported: Duration,
    /// The last second that the node has looked ahead to, or `None` if it has to begin anew.
    looked_until: Option<u64>,
}

/// Returns the number of the interval of scans in which a time of the store's clock lies.
fn interval_of(time: u64) -> u64 {
    time / micros(SCAN_INTERVAL)
}

impl Plan {
    fn new(me: InstanceId) -> Self {
        Plan {
            me,
            members: Vec::new(),
            able: Vec::new(),
            scanned: None,
            since_reported: Duration::ZERO,
            looked_until: None,
        }
    }

    /// Makes a lookahead or a scan due at once if the members have changed in a way that can leave tasks without a start.
    fn note_members(&mut self, members: Vec<InstanceId>, able: Vec<InstanceId>) {
        let has_any_gone = self.members.iter().any(|known| !members.contains(known));
        // A member that can start actors again may be the only one that can run some dormant actors.
        let is_any_back = able.iter().any(|member| self.members.contains(member) && !self.able.contains(member));
        // Starts that were left to another member, or that only it knew of, are read again.
        if members != self.members || able != self.able {
            self.looked_until = None;
        }
        self.members = members;
        self.able = able;
        if (has_any_gone || is_any_back) && self.rank() < SCANNERS_MAX {
            self.scanned = None;
        }
    }

    /// Returns this node's position among the members. All nodes compute the same order, so they share the scans without messages.
    fn rank(&self) -> usize {
        self.members.iter().filter(|other| **other < self.me).count()
    }

    /// The members take turns by the store's clock, so the scans are evenly spread however they have started.
    fn is_scan_due(&self, now: u64) -> bool {
        let interval = interval_of(now);
        let is_own = interval % self.members.len().max(1) as u64 == self.rank() as u64;
        self.scanned.is_none_or(|last| is_own && last != interval)
    }

    /// Returns the first and the last second to look at, if that is due.
    fn lookahead(&self, now: u64) -> Option<(u64, u64)> {
        let last = second_of(now + micros(LOOKAHEAD));
        match self.looked_until {
            Some(until) if until > last + 1 => Some((second_of(now), last)), // The store's clock has gone back.
            Some(until) => (last >= until + LOOKAHEAD_INTERVAL.as_secs()).then_some((until + 1, last)),
            None => Some((second_of(now.saturating_sub(micros(LOOKBACK))), last)),
        }
    }
}

/// Makes the reads of one scope.
struct Scanner {
    access: Access,
    messages: PendingMessages,
    store: Arc<SharedStore>,
    kinds: Vec<Arc<TaskKind>>,
    plan: Plan,
}

impl Scanner {
    /// Returns the members that have one of this node's kinds of actor.
    fn with_own_kinds(&self, members: &[MemberInfo]) -> Vec<InstanceId> {
        let has_kind = |member: &&MemberInfo| self.kinds.iter().any(|own| member.kinds.contains(&own.kind));
        members.iter().filter(has_kind).map(|member| member.instance).collect()
    }

    /// Makes the reads that the plan has due. A lookahead or a scan that fails stays due.
    async fn read_what_is_due(&mut self) -> Result<(), BoxError> {
        let now = self.store.now().ok_or("the store's clock is not known yet")?;
        let has_types = self.kinds.iter().any(|kind| !kind.types.is_empty());
        if has_types && let Some((first, last)) = self.plan.lookahead(now) {
            self.look_ahead(HeadScan::deferred(first, last)).await?;
            self.plan.looked_until = Some(last);
        }
        if self.plan.is_scan_due(now) {
            self.scan(now).await?;
            self.plan.scanned = Some(interval_of(now));
        }
        if self.plan.since_reported >= REPORTED_INTERVAL {
            self.plan.since_reported = Duration::ZERO;
            self.check_reported(now).await?;
        }
        Ok(())
    }

    fn kind_of(&self, task: &StoredHead) -> Option<&TaskKind> {
        self.kinds.iter().find(|kind| kind.runs(&task.actor, &task.task_type)).map(|kind| &**kind)
    }

    /// Adds a start for each of these tasks. Every node does so, and only the actor's owner acts when the time has come.
    async fn look_ahead(&self, mut heads: HeadScan) -> Result<(), BoxError> {
        while let Some(page) = heads.next(&self.messages).await? {
            for task in page {
                if let Some(kind) = self.kind_of(&task) {
                    kind.timetable.add_start(task.actor, Start { at: task.head.due(), is_for_owner: true, misses: 0 });
                }
            }
        }
        Ok(())
    }

    /// Starts the actors that have a task to run, and that nothing else would start: they are dormant, or have no record.
    async fn scan(&self, now: u64) -> Result<(), BoxError> {
        let dispatcher = &self.access.dispatcher;
        let scope = self.access.scope;
        // The scan reports the tasks of unknown types again, as far as they still exist.
        dispatcher.tasks.forget_stored(scope, |task| task.wait == Some(TaskWait::UnknownType));
        let mut heads = HeadScan::all_until(second_of(now));
        while let Some(page) = heads.next(&self.messages).await? {
            let actors = Vec::from_iter(page.iter().map(|task| task.actor.clone()));
            let need_calls =
                dispatcher.read(move |node| Vec::from_iter(actors.iter().map(|id| node.needs_call(scope, id))));
            for (task, needs_call) in page.into_iter().zip(need_calls.await?) {
                match self.kind_of(&task) {
                    Some(_) if !needs_call => {}
                    // The actor also starts for a head that is not deferred although it waits, as 0.1.4 has stored it, and then defers it.
                    Some(kind) => {
                        kind.timetable.add_start(task.actor, Start { at: now, is_for_owner: false, misses: 1 })
                    }
                    None => {
                        let unknown = TaskInfo { wait: Some(TaskWait::UnknownType), until: None, ..task.describe(now) };
                        dispatcher.tasks.report_stored(dispatcher.clock.now(), scope, unknown, task.head.start_delay());
                    }
                }
            }
        }
        Ok(())
    }

    /// Removes stored tasks from the status that have ended or continued since. This node is not told if that happens on another node, or
    /// by an operator's delete.
    async fn check_reported(&self, now: u64) -> Result<(), BoxError> {
        let log = &self.access.dispatcher.tasks;
        let scope = self.access.scope;
        // If the time that a task was waiting for has passed, its actor has been started, and reports the task itself.
        log.forget_stored(scope, |task| task.until.is_some_and(|until| from_system_time(until) < now));
        for reported in log.stored(scope).chunks(ACTORS_PER_LISTING_MAX) {
            let actors = Vec::from_iter(reported.iter().map(|task| task.child.clone()));
            for (task, stored) in reported.iter().zip(self.messages.tasks_of_each(&actors).await?) {
                // An actor with many tasks is too costly to read this often.
                let Some(stored) = stored else { continue };
                let head = stored.get(&task.name).and_then(|stored| stored.head.as_ref());
                if head.is_none_or(|stored| stored.head.id != task.id) {
                    log.forget_stored(scope, |other| other.id == task.id);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_looks_at_each_second_once_unless_the_stores_clock_goes_back() {
        let at = |second| micros(Duration::from_secs(second));
        let mut plan = Plan::new(InstanceId::LOWEST);
        assert_eq!(plan.lookahead(at(10_000)), Some((9_940, 10_060)));
        plan.looked_until = Some(10_060);
        assert_eq!(plan.lookahead(at(10_029)), None);
        assert_eq!(plan.lookahead(at(10_030)), Some((10_061, 10_090)));
        assert_eq!(plan.lookahead(at(6_400)), Some((6_400, 6_460)));
    }
}
