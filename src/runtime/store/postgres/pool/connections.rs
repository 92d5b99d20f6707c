//! The connections of a store, and the budget of backends that they share.
//!
//! If every request that hangs were replaced by a new connection, a lock or a missing standby would use up the server's backends. So a
//! store has a budget, of which sessions and data each have a part that the other can't take.
//!
//! A connection is idle, busy or lost. A lost one is closed, but its backend may still exist, and so it counts until the server shows
//! that the backend is gone. After a failover, the connections to the former server are closed and do not count.
//!
//! One connection is *set aside* for the checks for messages. The other requests use it only if they need it, and then keep it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::task::{AbortHandle, Id};
use tokio::time::Instant;

use super::inspection::{BackendState, DoubtedConnection, Finding};
use super::queues::{CLASSES, Class, Group, Lane};
use super::waiter::Waiter;
use crate::error::StoreError;
use crate::runtime::store::postgres::connect::{Backend, Connection, Server};

/// The most backends of one store. Requests leave the last one free, so that it can ask the server about the others.
const BACKENDS_MAX: usize = 8;

/// The most backends of one lane. So each lane has three that the other can't take.
const LANE_MAX: usize = 4;

/// The most data connections that are not silent. One each for a save, a load and a command keeps them from waiting for each other.
const DATA_ACTIVE_MAX: usize = 3;

/// The most backends that may wait for the counter. So plain renewals have one, and a spare.
const COUNTER_MAX: usize = 2;

/// Spares beyond this many connections are closed when they have been idle for [`SPARE_IDLE_MAX`].
const KEPT_MAX: usize = 4;
const SPARE_IDLE_MAX: Duration = Duration::from_secs(30);

/// A busy connection is silent after two round trips without a byte, within these limits.
const SILENCE_MIN: Duration = Duration::from_secs(1);
const SILENCE_MAX: Duration = Duration::from_secs(6);

/// A connection that has been silent for this long is inspected even if no request needs its place, because its backend may hold locks.
const SUSPECT_AFTER: Duration = Duration::from_secs(15);

/// A ping or an inspection usually ends within this time, which is not worth a login.
const CHECK_TIME: Duration = Duration::from_millis(250);

/// The most lost connections that are remembered, in case every inspection breaks too.
const LOST_MAX: usize = 4 * BACKENDS_MAX;

const STOPPED: &str = "a connection has stopped carrying data";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Requests(Group),
    Ping,
    Inspection,
}

/// A connection that waits for an answer. It stays busy after its requests have timed out.
pub(super) struct Busy {
    serial: u64,
    connection: Arc<Connection>,
    task: AbortHandle,
    purpose: Purpose,
    pub(super) began: Instant,
    pub(super) waiters: Vec<Waiter>,
}

impl Busy {
    pub(super) fn group(&self) -> Option<Group> {
        match self.purpose {
            Purpose::Requests(group) => Some(group),
            Purpose::Ping | Purpose::Inspection => None,
        }
    }

    pub(super) fn server(&self) -> &Server {
        &self.connection.server
    }

    fn class(&self) -> Option<Class> {
        self.group().map(Group::class)
    }

    pub(super) fn is_in(&self, lane: Lane) -> bool {
        self.class().map(Class::lane) == Some(lane)
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.waiters.iter().any(Waiter::is_waiting)
    }

    pub(super) fn renews(&self, session: u64) -> bool {
        self.waiters.iter().any(|waiter| waiter.payload.renewal().is_some_and(|renewal| renewal.session == session))
    }

    fn moved_at(&self) -> Instant {
        self.connection.traffic.moved_at().map_or(self.began, |at| at.max(self.began))
    }

    /// Returns what remains known of the connection if it is lost now.
    fn to_lost(&self, is_unused: bool) -> Lost {
        Lost {
            serial: self.serial,
            backend: self.connection.backend,
            group: self.group(),
            began: self.began,
            moved_at: self.moved_at(),
            is_unused,
            was_terminated: false,
        }
    }
}

/// A connection that is closed, and whose backend may still exist.
struct Lost {
    serial: u64,
    backend: Option<Backend>,
    /// The group of the requests that it carried, or `None` if it was idle or ran a check.
    group: Option<Group>,
    began: Instant,
    moved_at: Instant,
    /// Whether the server has shown that the backend only waits for this client.
    is_unused: bool,
    /// Whether an inspection has already told the server to end the backend.
    was_terminated: bool,
}

pub(super) struct Connections {
    /// The server of the last login.
    server: Option<Server>,
    /// The one that was used last is at the end.
    idle: Vec<Arc<Connection>>,
    busy: Vec<Busy>,
    lost: Vec<Lost>,
    /// The connection for the checks for messages, if it is still idle or busy.
    set_aside: Weak<Connection>,
    /// How many backends requests leave free.
    free_min: usize,
    serial: u64,
    /// When a connection last broke.
    broke_at: Option<Instant>,
    /// When each class last had an answer or a new connection.
    served_at: [Instant; CLASSES.len()],
    /// The time of the last check, or of a faster request since.
    round_trip: Duration,
}

impl Connections {
    pub(super) fn new(now: Instant) -> Connections {
        Connections {
            server: None,
            idle: Vec::new(),
            busy: Vec::new(),
            lost: Vec::new(),
            set_aside: Weak::new(),
            free_min: 1,
            serial: 0,
            broke_at: None,
            served_at: [now; CLASSES.len()],
            round_trip: Duration::ZERO,
        }
    }

    pub(super) fn server(&self) -> Option<Server> {
        self.server
    }

    /// Makes this the store's server. Returns whether it had another one.
    pub(super) fn move_to(&mut self, server: Server) -> bool {
        let has_moved = self.server.is_some_and(|former| !former.is(&server));
        self.server = Some(server);
        if has_moved {
            self.lost.clear();
            self.close_all_idle();
        }
        has_moved
    }

    fn close_all_idle(&mut self) {
        for connection in self.idle.drain(..) {
            close_soon(connection);
        }
    }

    /// Sets whether requests leave two backends free: one to ask the server, and one to search for another. More commits would only wait
    /// too.
    pub(super) fn set_saving_room(&mut self, is_saving_room: bool) {
        self.free_min = if is_saving_room { 2 } else { 1 };
    }

    fn is_former(&self, connection: &Connection) -> bool {
        self.server.is_some_and(|server| !server.is(&connection.server))
    }

    /// When the server last sent anything on a connection that is open. Those to a pooler do not count: it may lead elsewhere by now.
    pub(super) fn heard_at(&self) -> Option<Instant> {
        let mut last = None;
        for connection in self.idle.iter().chain(self.busy.iter().map(|busy| &busy.connection)) {
            if connection.backend.is_some() && !connection.client.is_closed() && !self.is_former(connection) {
                last = last.max(connection.traffic.heard_at());
            }
        }
        last
    }

    /// Whether a request has gone silent, or may still wait on the server although its connection is lost.
    pub(super) fn has_stuck_request(&self, now: Instant) -> bool {
        self.busy.iter().any(|busy| busy.group().is_some() && self.is_silent(busy, now))
            || self.lost.iter().any(|lost| lost.group.is_some())
    }

    pub(super) fn has_idle(&self) -> bool {
        !self.idle.is_empty()
    }

    pub(super) fn busy(&self) -> &[Busy] {
        &self.busy
    }

    fn is_silent(&self, busy: &Busy, now: Instant) -> bool {
        now >= busy.moved_at() + (self.round_trip * 2).clamp(SILENCE_MIN, SILENCE_MAX)
    }

    /// Whether even a check takes long enough to delay a renewal.
    pub(super) fn is_far(&self) -> bool {
        self.round_trip > CHECK_TIME
    }

    /// Whether a transaction of this group may begin.
    pub(super) fn has_room(&self, group: Group, now: Instant) -> bool {
        if self.busy.len() + self.lost.len() >= BACKENDS_MAX - self.free_min {
            return false;
        }
        let lane = group.class().lane();
        let is_in_lane = |other: Group| other.class().lane() == lane;
        // A check for messages that hangs takes a place from the data, or the sessions would no longer be sure of three.
        let hanging_checks = if lane == Lane::Data && self.is_message_check_stuck(now) { 1 } else { 0 };
        if self.count_backends(is_in_lane) + hanging_checks >= LANE_MAX {
            return false;
        }
        if group.is_routine() {
            return true;
        }

        match group.class() {
            Class::Data => {
                let is_active = |busy: &&Busy| busy.is_in(Lane::Data) && !self.is_silent(busy, now);
                self.busy.iter().filter(is_active).count() < DATA_ACTIVE_MAX
            }
            // A check for messages does not take the last place in the budget.
            Class::Checks => {
                self.count_backends(is_in_lane) == 0
                    && self.busy.len() + self.lost.len() + 1 < BACKENDS_MAX - self.free_min
            }
            Class::Counter if self.count_backends(|other| other.class() == Class::Counter) >= COUNTER_MAX => false,
            // Requests of these classes may wait for a lock. They leave one backend of the lane to the routine renewals, or all leases
            // would wait with them.
            Class::Plain | Class::Counter => {
                self.count_backends(|other| is_in_lane(other) && !other.is_routine()) < LANE_MAX - 1
            }
        }
    }

    /// Whether a check for messages is under way, and can be expected to end soon.
    pub(super) fn is_checking_messages(&self, now: Instant) -> bool {
        self.busy.iter().any(|busy| busy.is_in(Lane::Checks) && !self.is_silent(busy, now))
    }

    fn is_message_check_stuck(&self, now: Instant) -> bool {
        self.count_backends(|group| group == Group::Checks) > 0 && !self.is_checking_messages(now)
    }

    /// Counts the busy and the lost connections whose requests belong to certain groups.
    fn count_backends(&self, counts: impl Fn(Group) -> bool) -> usize {
        let busy = self.busy.iter().filter(|busy| busy.group().is_some_and(&counts));
        let lost = self.lost.iter().filter(|lost| lost.group.is_some_and(&counts));
        busy.count() + lost.count()
    }

    pub(super) fn may_log_in(&self, logins: usize) -> bool {
        self.idle.len() + self.busy.len() + self.lost.len() + logins < BACKENDS_MAX
    }

    /// Whether a connection is about to return from a check.
    pub(super) fn expects_one(&self, now: Instant) -> bool {
        self.busy.iter().any(|busy| busy.group().is_none() && now < busy.began + CHECK_TIME)
    }

    /// Whether the lane has a connection that has not been given up on.
    pub(super) fn may_serve(&self, lane: Lane, now: Instant) -> bool {
        let may_return = |busy: &Busy| busy.is_in(lane) && (busy.is_awaited() || !self.is_silent(busy, now));
        self.expects_one(now) || self.busy.iter().any(may_return)
    }

    /// When the requests of a class last had an answer, or moved a byte.
    pub(super) fn moved_at(&self, class: Class) -> Instant {
        let own = self.busy.iter().filter(|busy| busy.class() == Some(class));
        own.map(Busy::moved_at).fold(self.served_at[class as usize], Instant::max)
    }

    pub(super) fn watch_requests(&mut self, now: Instant) {
        for busy in &mut self.busy {
            let moved_at = busy.moved_at();
            for waiter in &mut busy.waiters {
                waiter.watch(moved_at, now);
            }
        }
    }

    /// Fails the requests in flight that are about to time out, with the reason why they wait.
    pub(super) fn fail_due_requests(&mut self, cause: &StoreError, now: Instant) {
        for waiter in self.busy.iter_mut().flat_map(|busy| &mut busy.waiters) {
            waiter.fail_if_due(cause, now);
        }
    }

    pub(super) fn take_idle(&mut self, keeps_one: bool) -> Option<Arc<Connection>> {
        let kept = if keeps_one { 1 } else { 0 };
        if self.idle.len() <= kept {
            return None;
        }
        // The request and the one that is kept need all idle connections, so the checks for messages have to find another.
        if self.idle.len() == kept + 1 && self.idle_set_aside().is_some() {
            self.set_aside = Weak::new();
        }
        let at = self.idle.iter().rposition(|connection| !self.is_set_aside(connection))?;
        Some(self.idle.remove(at))
    }

    fn is_set_aside(&self, connection: &Arc<Connection>) -> bool {
        std::ptr::eq(self.set_aside.as_ptr(), Arc::as_ptr(connection))
    }

    /// Returns the position of the connection for the checks for messages, if it is idle.
    fn idle_set_aside(&self) -> Option<usize> {
        self.idle.iter().position(|connection| self.is_set_aside(connection))
    }

    pub(super) fn has_one_set_aside(&self) -> bool {
        self.idle_set_aside().is_some() || self.busy.iter().any(|busy| self.is_set_aside(&busy.connection))
    }

    pub(super) fn set_aside(&mut self, connection: &Arc<Connection>) {
        self.set_aside = Arc::downgrade(connection);
    }

    /// Takes the connection for the checks for messages, if it is idle. If there is none, a spare that would be closed becomes that.
    pub(super) fn take_set_aside(&mut self) -> Option<Arc<Connection>> {
        if !self.has_one_set_aside() && self.idle.len() > KEPT_MAX {
            self.set_aside = Arc::downgrade(&self.idle[0]);
        }
        let at = self.idle_set_aside()?;
        Some(self.idle.remove(at))
    }

    pub(super) fn put_back(&mut self, connection: Arc<Connection>) {
        self.idle.push(connection);
    }

    /// Removes the idle connections that have not been heard since another one broke or fell silent. The same cause may have killed
    /// them, and to find that out one request at a time would outlast a lease.
    pub(super) fn take_unproven(&mut self, now: Instant) -> Vec<Arc<Connection>> {
        let mut trouble_at = self.broke_at;
        for busy in &self.busy {
            if self.is_silent(busy, now) {
                trouble_at = trouble_at.max(Some(busy.moved_at()));
            }
        }
        let Some(since) = trouble_at else { return Vec::new() };
        self.idle.extract_if(.., |connection| connection.traffic.heard_at() < Some(since)).collect()
    }

    /// Gives up the silent connections to a former server, the idle ones that are closed, and a spare that is no longer needed.
    pub(super) fn retire(&mut self, now: Instant) {
        while let Some(at) =
            self.busy.iter().position(|busy| self.is_former(&busy.connection) && self.is_silent(busy, now))
        {
            self.abort(at, "the server has restarted or failed over");
        }
        while let Some(at) = self.idle.iter().position(|connection| connection.client.is_closed()) {
            self.close_idle(at, now);
        }
        let is_stale =
            |connection: &Arc<Connection>| connection.traffic.heard_at().is_some_and(|at| now >= at + SPARE_IDLE_MAX);
        let kept_max = KEPT_MAX + usize::from(self.idle_set_aside().is_some());
        if self.idle.len() > kept_max && is_stale(&self.idle[0]) {
            self.close_idle(0, now);
        }
    }

    fn close_idle(&mut self, at: usize, now: Instant) {
        let connection = self.give_up_idle(at, now);
        close_soon(connection);
    }

    /// Removes the idle connection that was used least recently, for a login that takes its place.
    pub(super) fn give_up_spare(&mut self, now: Instant) -> Option<Connection> {
        if self.idle.is_empty() { None } else { Arc::into_inner(self.give_up_idle(0, now)) }
    }

    /// Removes an idle connection, which counts as lost from now on.
    fn give_up_idle(&mut self, at: usize, now: Instant) -> Arc<Connection> {
        let connection = self.idle.remove(at);
        self.serial += 1;
        self.remember(Lost {
            serial: self.serial,
            backend: connection.backend,
            group: None,
            began: now,
            moved_at: now,
            is_unused: false,
            was_terminated: false,
        });
        connection
    }

    fn remember(&mut self, lost: Lost) {
        // Behind a pooler, only a request can have left a backend behind.
        if (lost.backend.is_some() && self.lost.len() < LOST_MAX) || lost.group.is_some() {
            self.lost.push(lost);
        }
    }

    pub(super) fn note_busy(
        &mut self,
        connection: Arc<Connection>,
        task: AbortHandle,
        purpose: Purpose,
        waiters: Vec<Waiter>,
        now: Instant,
    ) {
        self.serial += 1;
        self.busy.push(Busy { serial: self.serial, connection, task, purpose, began: now, waiters });
    }

    /// Notes a new connection for this lane, or for all.
    pub(super) fn note_login(&mut self, lane: Option<Lane>, now: Instant) {
        for class in CLASSES.into_iter().filter(|class| lane.is_none_or(|lane| class.lane() == lane)) {
            self.served_at[class as usize] = now;
        }
    }

    /// Makes the connection of a task that has ended idle or lost.
    pub(super) fn note_end(&mut self, task: Id, error: Option<&StoreError>, now: Instant) -> Option<Busy> {
        let at = self.busy.iter().position(|busy| busy.task.id() == task)?;
        let busy = self.busy.remove(at);
        if self.is_former(&busy.connection) {
            return Some(busy);
        }
        // The idle connections lead to the new server too. Only a login finds out whether the store may use it.
        if busy.connection.is_rerouted() {
            self.close_all_idle();
            return Some(busy);
        }

        match error {
            Some(StoreError::Unreachable(_)) => self.broke_at = Some(now),
            // The server was demoted. The idle connections lead to it too, and only a new login can find the primary.
            Some(StoreError::ReadOnly(_)) => {
                while !self.idle.is_empty() {
                    self.close_idle(0, now);
                }
            }
            _ if busy.connection.client.is_closed() => self.broke_at = Some(now),
            _ => {
                let duration = now - busy.began;
                // A request may have waited for a lock or a commit, so it only shows that the link is no slower than this.
                self.round_trip = if busy.group().is_some() { self.round_trip.min(duration) } else { duration };
                if let Some(class) = busy.class() {
                    self.served_at[class as usize] = now;
                }
                self.idle.push(busy.connection.clone());
                return Some(busy);
            }
        }
        self.remember(busy.to_lost(false));
        Some(busy)
    }

    /// Whether an inspection is or may become necessary.
    pub(super) fn has_suspects(&self) -> bool {
        !self.busy.is_empty() || (!self.lost.is_empty() && !self.idle.is_empty())
    }

    pub(super) fn is_inspecting(&self, now: Instant) -> bool {
        self.busy.iter().any(|busy| busy.purpose == Purpose::Inspection && !self.is_silent(busy, now))
    }

    /// Returns the connections to ask the server about. A silent one may yet recover, so it is left alone until requests need its place.
    pub(super) fn suspects(&self, is_starved: bool, now: Instant) -> Vec<DoubtedConnection> {
        let suspect = |lost: &Lost| DoubtedConnection {
            serial: lost.serial,
            backend: lost.backend,
            has_requests: lost.group.is_some(),
            age: now - lost.began,
            silence: now - lost.moved_at,
            ends: lost.is_unused,
        };

        let mut suspects = Vec::new();
        for busy in &self.busy {
            // A data request that still waits may be a large one in a proxy's buffer. A renewal is small, and has been sent again.
            if busy.is_in(Lane::Data) && busy.is_awaited() {
                continue;
            }
            if self.is_silent(busy, now) && (is_starved || now >= busy.moved_at() + SUSPECT_AFTER) {
                suspects.push(suspect(&busy.to_lost(false)));
            }
        }
        suspects.extend(self.lost.iter().map(suspect));
        suspects
    }

    /// Returns whether a login for an inspection may begin. If the budget is used up, it takes the place of a check that is silent or lost.
    pub(super) fn make_room_for_inspector(&mut self, now: Instant) -> bool {
        let is_check = |busy: &Busy| busy.group().is_none();
        if self.may_log_in(0) || !self.busy.iter().any(is_check) {
            return true;
        }
        let Some(at) = self.busy.iter().rposition(|busy| is_check(busy) && self.is_silent(busy, now)) else {
            return false;
        };
        let busy = self.abort(at, STOPPED);
        self.remember(busy.to_lost(false));
        true
    }

    fn abort(&mut self, at: usize, reason: &str) -> Busy {
        let mut busy = self.busy.remove(at);
        busy.task.abort();
        let error = StoreError::Unreachable(reason.into());
        for waiter in &mut busy.waiters {
            waiter.finish(Err(error.clone()));
        }
        busy
    }

    /// Acts on an inspection that began at `began`. Returns whether another one should follow soon, to see a backend end.
    pub(super) fn apply(&mut self, findings: &[Finding], began: Instant) -> bool {
        let mut is_ending = false;
        for &Finding { serial, verdict } in findings.iter().filter(|finding| finding.verdict != BackendState::Waiting) {
            // A connection that has moved a byte since the inspection began has recovered, so the verdict is out of date.
            if let Some(at) = self.busy.iter().position(|busy| busy.serial == serial && busy.moved_at() < began) {
                let busy = self.abort(at, STOPPED);
                if verdict == BackendState::Unused {
                    self.remember(busy.to_lost(true));
                    is_ending = true;
                }
            } else if verdict == BackendState::Gone {
                self.lost.retain(|lost| lost.serial != serial);
            } else if let Some(lost) = self.lost.iter_mut().find(|lost| lost.serial == serial) {
                // One inspection finds the backend unused, and the next terminates it. If it is still there after that, inspections go back
                // to their usual interval.
                is_ending |= !lost.was_terminated;
                lost.was_terminated = lost.is_unused;
                lost.is_unused = true;
            }
        }
        is_ending
    }

    pub(super) async fn close(self) {
        for connection in self.idle.into_iter().filter_map(Arc::into_inner) {
            connection.close().await;
        }
    }
}

/// Closes a connection in the background.
pub(super) fn close_soon(connection: Arc<Connection>) {
    if let Some(connection) = Arc::into_inner(connection) {
        tokio::spawn(connection.close());
    }
}
