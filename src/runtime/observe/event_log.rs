//! Logs events, and chooses their levels: ERROR for a bug or lost work, WARN for something to investigate, INFO for the life cycle, DEBUG
//! for decisions. The node's name is in the enclosing span; see the operator's guide.

use std::time::Duration;

use tracing::Level;

use super::jobs::moment;
use crate::logging::{self, Escaped, line};
use crate::proto::Time;
use crate::spec::ChildId;
use crate::status::{Event, MemberInfo, NotRunning, Outcome, SilentMember, StoreStatus};

/// The rate limit for event lines: more than anyone reads. Without it, a failing batch could fill a disk. Errors have a limit of their
/// own, so that other lines can't crowd them out. Warnings need none, because the log writer folds them.
const LINES_PER_SECOND_MAX: u32 = 50;

/// The rate-limited event log of one node.
#[derive(Debug, Default)]
pub(crate) struct EventLog {
    since: Time,
    /// The lines below and at the level ERROR.
    lines: [u32; 2],
    left_out: u64,
}

impl EventLog {
    /// Logs an event of a scope.
    pub(crate) fn event(&mut self, now: Time, scope: &str, event: &Event) {
        self.advance(now);
        let (level, warning) = level_of(event);
        if !logging::is_on(level) {
            return;
        }
        let is_admitted = match warning {
            Some(_) => true,
            None => self.try_acquire(level),
        };
        if is_admitted {
            let scope = scope.to_owned();
            let event = event.clone();
            logging::write(warning, move || write(&scope, &event));
        }
    }

    /// Logs why a wait for a child timed out, because the error can't carry the reason.
    pub(crate) fn wait_timed_out(&mut self, now: Time, scope: &str, id: &ChildId, reason: &NotRunning) {
        self.advance(now);
        if !logging::is_on(Level::INFO) {
            return;
        }
        if self.try_acquire(Level::INFO) {
            line!(
                SCOPE,
                [scope, id, reason],
                info!(scope, child = %id, %reason, "timed out waiting for a child to run; see the reason")
            );
        }
    }

    /// Starts a new rate-limit window if a second has passed.
    fn advance(&mut self, now: Time) {
        if now.since(self.since) >= Duration::from_secs(1) {
            if self.left_out > 0 {
                line!(
                    SCOPE,
                    [left_out = self.left_out],
                    warn!(left_out, "events were left out of the log; see the metrics of this node")
                );
            }
            *self = EventLog { since: now, ..EventLog::default() };
        }
    }

    /// Counts a line against the rate limit, and returns whether it may be written.
    fn try_acquire(&mut self, level: Level) -> bool {
        let lines = &mut self.lines[usize::from(level == Level::ERROR)];
        let has_room = *lines < LINES_PER_SECOND_MAX;
        if has_room {
            *lines += 1;
        } else {
            self.left_out += 1;
        }
        has_room
    }
}

/// Defines the line of each event. The loop needs only its level and the message of a warning, and a worker thread writes it.
macro_rules! event_lines {
    (in $scope:ident: $($event:pat => $level:ident!($($line:tt)*),)*) => {
        #[allow(unused_variables, reason = "the patterns bind the values of the line")]
        fn level_of(event: &Event) -> (Level, Option<&'static str>) {
            match event { $($event => (line!(@level $level), line!(@warning $level $($line)*)),)* }
        }

        fn write($scope: &str, event: &Event) {
            match event { $($event => line!(@fields SCOPE $level [] $($line)*),)* }
        }
    };
}

event_lines! { in scope:
    Event::Store(status @ (StoreStatus::Starting | StoreStatus::Backfilling | StoreStatus::Durable)) =>
        info!(scope, %status, "the store works"),
    Event::Store(StoreStatus::Partial { without }) =>
        warn!(scope, %without, "a member has no store, so changes are not durable yet; deploy the store there"),
    Event::Store(StoreStatus::Failing(error)) => warn!(scope, %error, "the store is failing; see its error"),
    Event::Store(StoreStatus::ClusterUnreachable { node, addr }) =>
        warn!(scope, member = %node, %addr, "a node in the store can't be reached, so this one runs nothing; check that address"),
    Event::Store(StoreStatus::OtherStore { node }) =>
        error!(scope, member = %node, "a member uses a different store; give all nodes the same one, and restart this node"),
    Event::Store(StoreStatus::OtherServer { node }) =>
        error!(scope, member = %node, "a member writes to another database server; stop one server, and restart the nodes that used it"),
    Event::CommitsLost { affected, maybe_affected } => error!(
        scope, affected = ?texts(affected), maybe_affected = ?texts(maybe_affected),
        "the database has lost committed transactions, so saves may be lost; use synchronous replication"
    ),
    Event::Settled => info!(scope, "settled"),
    Event::MembersMissing { missing } =>
        warn!(scope, missing, "no child runs before more nodes have joined; start them, or lower members_min"),
    Event::StartsUnderWay { left, running, waited } => info!(scope, left, running, ?waited, "children are starting"),
    Event::DuplicateResolved { id, lasted } =>
        warn!(scope, child = %Escaped(id), ?lasted, "child ran on two nodes, or may have; check the network"),
    Event::StartLost { id, .. } =>
        warn!(scope, child = %Escaped(id), "a start lost to a concurrent start with another spec; use one spec for each id"),
    Event::StartupDiffers { id } =>
        info!(scope, child = %Escaped(id), "start-up child runs with another spec until all members list the same one"),
    Event::ChildStarted { id, epoch } => debug!(scope, child = %Escaped(id), %epoch, "child runs"),
    Event::StartedUnconfirmed { id, epoch, silent } => warn!(
        scope, child = %Escaped(id), %epoch, silent = ?names(silent),
        "child starts although members are silent, so it may run twice"
    ),
    Event::ChildExited { id, epoch, outcome: Outcome::Error(error) | Outcome::Panic(error) } =>
        warn!(scope, child = %Escaped(id), %epoch, error = %Escaped(error), "child failed; see its error"),
    Event::ChildExited { id, epoch, outcome } => debug!(scope, child = %Escaped(id), %epoch, ?outcome, "child ended"),
    Event::ChildStartFailed { id, epoch, error } =>
        warn!(scope, child = %Escaped(id), %epoch, error = %Escaped(error), "child could not be started; see its error"),
    Event::ChildBlocks { id, lasted } =>
        warn!(scope, child = %Escaped(id), ?lasted, "child blocks its thread; let it await, or use spawn_blocking"),
    Event::TickGivenUp { id, tick, error } => warn!(
        scope, job = %Escaped(id), tick = moment(*tick), error = %Escaped(error),
        "a tick of a periodic job was given up; fix the cause, and repeat or dismiss the tick"
    ),
    Event::ChildBackoff { id, delay } =>
        warn!(scope, child = %Escaped(id), ?delay, "child restarts after a backoff delay; see why its last runs ended"),
    Event::PermanentReturned { id } => info!(
        scope, child = %Escaped(id),
        "a Permanent child keeps returning Ok and being restarted; if Ok means done, use Restart::Transient"
    ),
    // The history has the lines for operators.
    Event::ChildSuspended { id, .. } => debug!(scope, child = %Escaped(id), "child is suspended"),
    Event::ChildResumed { id, .. } => debug!(scope, child = %Escaped(id), "child is resumed"),
    Event::MoveRequested { id, .. } => debug!(scope, child = %Escaped(id), "child prefers another place"),
    Event::ChildCompleted { id, outcome } => debug!(scope, child = %Escaped(id), ?outcome, "child is done"),
    Event::ChildDeclined { id, error } =>
        warn!(scope, child = %Escaped(id), error = %Escaped(error), "child can't run here, so another node is tried; see its error"),
    Event::MemberUp(MemberInfo { name, addr, .. }) => info!(scope, member = %name, %addr, "member is up"),
    Event::MemberCrashed(MemberInfo { name, addr, .. }) =>
        info!(scope, member = %name, %addr, "the process of a member has ended"),
    Event::MemberDown(MemberInfo { name, addr, .. }) => info!(scope, member = %name, %addr, "member is down"),
    // The warning is logged once for the node, not for each scope.
    Event::MemberUnreached { member: MemberInfo { name, .. }, blocked } =>
        debug!(scope, member = %name, ?blocked, "a member is only partly reachable"),
    Event::NameConflict { name, loser } =>
        warn!(scope, member = %name, addr = %loser, "two live members have one name; rename the one at addr"),
    Event::AddressConflict => warn!(scope, "another process speaks from this node's address; stop it, or give each its own"),
    Event::Rejoined =>
        warn!(scope, "other members had declared this node down, and it has joined again; check the network and the load"),
    Event::JoinRefused { seed, reason } => warn!(scope, %seed, %reason, "a node refused this one; see the reason"),
    // The warning is logged once for the node, not for each scope.
    Event::Standing(standing) => debug!(scope, ?standing, "the join status of this node has changed"),
    // The warning is logged where the input is refused, not for each scope.
    Event::InputRefused { reason, count, from } => debug!(scope, ?reason, count, %from, "input was refused"),
    Event::LeaveUnderWay { left, of, waits_for: None } => info!(scope, left, of, "leaving: children are handed over"),
    Event::LeaveUnderWay { left, of, waits_for: Some(id) } =>
        info!(scope, left, of, child = %Escaped(id), "leaving: a child was told to stop and has not ended"),
    Event::SerialConflict => error!(scope, "another process uses this node's instance id; stop one of them"),
}

/// `Debug` of a text quotes and escapes it, which that of an id does not.
fn texts(ids: &[ChildId]) -> Vec<String> {
    ids.iter().map(ChildId::to_string).collect()
}

fn names(members: &[SilentMember]) -> Vec<&str> {
    members.iter().map(|member| &*member.name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a failing batch does not fill the log, and dropped lines are counted. Method: more lines than the limit in one second, then
    /// one in the next.
    #[test]
    fn lines_are_rate_limited() {
        let mut log = EventLog::default();
        let now = Time::from_nanos(5_000_000_000);
        log.advance(now);
        let taken = (0..LINES_PER_SECOND_MAX + 7).filter(|_| log.try_acquire(Level::INFO)).count();
        assert_eq!((taken, log.left_out, log.try_acquire(Level::ERROR)), (LINES_PER_SECOND_MAX as usize, 7, true));
        log.advance(now + Duration::from_secs(1));
        assert!(log.try_acquire(Level::INFO));
        assert_eq!(log.left_out, 0);
    }

    /// Goal: disabled lines do not count against the rate limit. Method: no test here has a subscriber.
    #[test]
    fn disabled_lines_do_not_count_against_the_limit() {
        let mut log = EventLog::default();
        log.event(Time::ZERO, "jobs", &Event::Settled);
        assert_eq!((log.lines, log.left_out), ([0; 2], 0));
    }
}
