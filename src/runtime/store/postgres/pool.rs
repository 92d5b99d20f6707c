//! The pool: one task that owns the queues and the connections, and starts a task for each transaction.
//!
//! A lock, a wait for a standby and a dead link all look the same from here: the connection is silent. Closing it would not end a
//! waiting backend, and a new login may be impossible. So a silent connection is kept, and later requests go to a spare. When the spares
//! run out, the pool asks the server which of the silent connections are dead.
//!
//! | module | decides |
//! |---|---|
//! | [`queues`] | which requests go next |
//! | [`waiter`] | when a request reports progress or times out |
//! | [`connections`] | whether there is room for them, and on which connection |
//! | [`logins`] | when a login may begin |
//! | [`stall`], [`silence`], [`failover`] | why nothing is committed, and when to move to another server |
//! | [`inspection`] | which backends are waiting, unused or gone |
//! | [`execution`] | when the tables are checked, and a request is sent again |
//! | [`message_checks`] | when a check for messages is sent or skipped |
//! | [`renewals`] | how several renewals share a statement |

mod connections;
mod execution;
mod failover;
mod inspection;
mod logins;
mod message_checks;
mod queues;
mod renewals;
mod silence;
mod stall;
mod waiter;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep};

use super::acknowledged::Acknowledged;
use super::connect::{Connection, Connector};
use super::install::Schema;
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Operation, PROGRESS_INTERVAL};
use crate::runtime::store::worker::Requests;
use crate::runtime::store::{Queued, thread_ended};
use crate::runtime::sync::lock;
use connections::{Connections, Purpose, close_soon};
use execution::Executed;
use inspection::{Checked, DoubtedConnection};
use logins::{Login, Logins, Reason};
use queues::{Group, Lane, Queues};
use silence::Silence;
use stall::Stall;
use waiter::Waiter;

/// The server is asked about silent connections at most this often.
const INSPECTION_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Pool {
    /// `None` until the first login has created or checked the tables.
    schema: Option<Arc<Schema>>,
    queues: Queues,
    connections: Connections,
    logins: Logins,
    stall: Stall,
    silence: Silence,
    acknowledged: Arc<Mutex<Acknowledged>>,
    tasks: JoinSet<Outcome>,
    inspect_at: Instant,
}

/// How a task of the pool has ended.
enum Outcome {
    LoggedIn(Result<(Arc<Connection>, Arc<Schema>)>),
    Executed(Result<Executed>),
    Checked(Result<Checked>),
}

/// What keeps the first requests of a lane waiting.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    Nothing,
    Connection,
    /// The lane or the store has as many backends as it may.
    Room,
}

impl Pool {
    pub(super) fn new(connector: Connector) -> Pool {
        let now = Instant::now();
        Pool {
            schema: None,
            queues: Queues::new(now),
            connections: Connections::new(now),
            acknowledged: connector.acknowledged(),
            logins: Logins::new(connector, now),
            stall: Stall::new(now),
            silence: Silence::new(now),
            tasks: JoinSet::new(),
            inspect_at: now,
        }
    }

    /// Makes one attempt to log in and to install the schema. Returns the id of the store.
    pub(super) async fn open(&mut self) -> Result<u64> {
        let (connection, schema) = self.logins.once().await?;
        self.connections.move_to(connection.server);
        self.connections.put_back(connection);
        let id = schema.id.cast_unsigned();
        self.schema = Some(schema);
        Ok(id)
    }

    /// Returns when the queue is closed, and each request has its result.
    pub(super) async fn serve(mut self, mut requests: Requests) {
        // One timer serves all requests, and is set again only when it fires. So a fast request costs no timer.
        let mut timer = std::pin::pin!(sleep(Duration::ZERO));
        let mut is_open = true;
        let mut is_timing = false;
        let mut tick_at = Instant::now();
        while is_open || self.has_requests() {
            tokio::select! {
                Some(ended) = self.tasks.join_next_with_id() => self.handle_end(ended),
                request = requests.recv(), if is_open => {
                    match request {
                        Some(request) => self.accept(request),
                        None => is_open = false,
                    }
                    // Take all that have arrived before any is sent, so that renewals can share a statement.
                    while let Ok(request) = requests.try_recv() {
                        self.accept(request);
                    }
                }
                () = &mut timer, if is_timing => is_timing = false,
            }

            let now = Instant::now();
            if now >= tick_at {
                self.watch_requests(now);
                tick_at = now + PROGRESS_INTERVAL;
            }
            self.dispatch(now);

            let wake_at = self.queues.lingers_until(now).map_or(tick_at, |until| until.min(tick_at));
            // A running timer is changed only to fire earlier. An idle pool sets none, so that it costs no wake-ups.
            let sets_timer = if is_timing {
                wake_at < timer.deadline()
            } else {
                self.has_requests() || self.connections.has_suspects()
            };
            if sets_timer {
                timer.as_mut().reset(wake_at);
                is_timing = true;
            }
        }

        self.tasks.shutdown().await;
        self.connections.close().await;
    }

    fn has_requests(&self) -> bool {
        !self.queues.is_empty() || self.connections.busy().iter().any(|busy| busy.is_awaited())
    }

    fn accept(&mut self, request: Queued) {
        let mut waiter = Waiter::new(request);
        match (&self.schema, &waiter.payload.operation) {
            (Some(schema), Operation::Identify) => waiter.finish(Ok(Answer::Identity(schema.id.cast_unsigned()))),
            _ => self.queues.push(waiter),
        }
    }

    /// Reports progress, and ends the requests that have timed out.
    fn watch_requests(&mut self, now: Instant) {
        self.connections.watch_requests(now);
        let progress = self.queue_progress(now);
        self.queues.retain(|waiter, class| waiter.watch(progress[class as usize], now));
        // If the cause of the wait is known, requests fail with that just before their timeout, which would tell the user nothing.
        if self.stall.lacks_standby(now) {
            self.connections.fail_due_requests(&StoreError::NoStandby, now);
            self.queues.retain(|waiter, _| waiter.fail_if_due(&StoreError::NoStandby, now));
        } else if let Some(obstacle) = self.logins.obstacle(now) {
            self.queues.retain(|waiter, _| waiter.fail_if_due(&obstacle, now));
        }
    }

    /// When the requests that wait in each class last had progress ahead of them.
    fn queue_progress(&self, now: Instant) -> [Instant; queues::CLASSES.len()] {
        queues::CLASSES.map(|class| {
            let is_logging_in = self.logins.is_answered(self.login_lane(class.lane()));
            if is_logging_in { now } else { self.connections.moved_at(class) }
        })
    }

    /// Returns whose logins a lane waits for. Until the schema is installed, all lanes share one login, and this returns `None`.
    fn login_lane(&self, lane: Lane) -> Option<Lane> {
        if self.schema.is_some() { Some(lane) } else { None }
    }

    /// Starts whatever can start now: checks, requests and logins.
    fn dispatch(&mut self, now: Instant) {
        self.connections.retire(now);
        self.connections.set_saving_room(self.stall.lacks_standby(now));
        if !self.queues.is_empty() {
            for connection in self.connections.take_unproven(now) {
                self.check(connection, Vec::new(), now);
            }
        }
        if self.has_requests() {
            self.silence.note_waiting(now);
        }
        let is_stalled = self.is_stalled(now);
        if is_stalled {
            self.ping_in_stall(now);
        }

        // Sessions get the idle connections first, because leases depend on them. An inspection comes before data, because it may be the
        // only way to make room, and data would take the connection that it needs.
        let sessions = self.dispatch_lane(Lane::Sessions, now);
        let is_starved = sessions == Need::Room || self.next_need(Lane::Data, now) == Need::Room;
        let wants_inspector = self.inspect(is_starved, sessions == Need::Room, now);
        let data = self.dispatch_lane(Lane::Data, now);
        for (lane, need) in [(Lane::Sessions, sessions), (Lane::Data, data)] {
            if need == Need::Connection {
                self.log_in(lane, now);
            }
        }

        // A login for a search or an inspection is needed only if no other login or check is about to bring a connection.
        let may_log_in = self.logins.count() == 0 && self.logins.is_due(now) && !self.connections.expects_one(now);
        if may_log_in && is_stalled && self.wants_search(now) {
            self.search(now);
        } else if may_log_in && wants_inspector {
            let has_room = self.connections.make_room_for_inspector(now);
            if has_room {
                self.start_login(Reason::Inspection, None, now);
            }
        }
        self.dispatch_message_checks(now);
    }

    fn start_login(&mut self, reason: Reason, replaces: Option<Connection>, now: Instant) {
        let login = Login { reason, current: self.current(now), schema: self.schema.clone(), replaces };
        self.logins.start(&mut self.tasks, login, now);
    }

    fn next_need(&self, lane: Lane, now: Instant) -> Need {
        let groups = self.queues.ready(lane, self.connections.busy(), now);
        if groups.is_empty() {
            Need::Nothing
        } else if groups.iter().any(|group| self.connections.has_room(*group, now)) {
            Need::Connection
        } else {
            Need::Room
        }
    }

    /// Sends a lane's requests for as long as there are connections. Returns what keeps the rest waiting.
    fn dispatch_lane(&mut self, lane: Lane, now: Instant) -> Need {
        loop {
            let groups = self.queues.ready(lane, self.connections.busy(), now);
            let Some(&group) = groups.iter().find(|group| self.connections.has_room(**group, now)) else {
                return if groups.is_empty() { Need::Nothing } else { Need::Room };
            };
            let keeps_one = lane == Lane::Data && self.sessions_need_one(now);
            let Some(schema) = self.schema.clone() else { return Need::Connection };
            let Some(connection) = self.connections.take_idle(keeps_one) else { return Need::Connection };
            self.send(group, connection, schema, now);
        }
    }

    /// Sends the next transaction of a group.
    fn send(&mut self, group: Group, connection: Arc<Connection>, schema: Arc<Schema>, now: Instant) {
        let progress = self.queue_progress(now)[group.class() as usize];
        let mut waiters = self.queues.take(group, self.connections.busy());
        // Timeouts are checked only at intervals. A request that its node has given up on is not worth a connection.
        waiters.retain_mut(|waiter| waiter.is_in_time(progress, now));
        if waiters.is_empty() {
            self.connections.put_back(connection);
            return;
        }

        let payloads = waiters.iter().map(|waiter| waiter.payload.clone()).collect();
        let task = self.tasks.spawn(execution::run(connection.clone(), schema, payloads));
        self.connections.note_busy(connection, task, Purpose::Requests(group), waiters, now);
    }

    /// Whether the last idle connection is kept for sessions, whose lease must not depend on a login.
    fn sessions_need_one(&self, now: Instant) -> bool {
        self.queues.lingers_until(now).is_some()
            || !self.connections.busy().iter().any(|busy| busy.is_in(Lane::Sessions))
    }

    fn log_in(&mut self, lane: Lane, now: Instant) {
        let is_under_way = self.logins.is_under_way(self.login_lane(lane));
        if is_under_way || self.connections.expects_one(now) || !self.connections.may_log_in(self.logins.count()) {
            return;
        }
        match self.logins.pause(now) {
            None => self.start_login(Reason::Requests(lane), None, now),
            // Logins pause after a failure. Requests that would use up most of their time in that pause fail now, with its cause.
            Some((until, error)) => self.fail_queued(lane, &error, now, |waiter| !waiter.can_wait(until, now)),
        }
    }

    /// Fails requests that need a new connection, unless one of the lane's open ones may still serve them.
    fn fail_queued(&mut self, lane: Lane, error: &StoreError, now: Instant, is_due: impl Fn(&Waiter) -> bool) {
        if !self.connections.may_serve(lane, now) {
            self.queues.finish_where(&Err(error.clone()), |waiter, class| class.lane() == lane && is_due(waiter));
        }
    }

    /// Asks the server about lost and silent connections. Returns true if that needs a login first, and requests wait for the room that
    /// it may free.
    fn inspect(&mut self, is_starved: bool, is_for_sessions: bool, now: Instant) -> bool {
        if now < self.inspect_at || self.connections.is_inspecting(now) {
            return false;
        }
        let suspects = self.connections.suspects(is_starved, now);
        if suspects.is_empty() {
            return false;
        }

        // On a slow link, an inspection on the last idle connection would delay a renewal, so that one is kept if a login is possible.
        let keeps_one = !is_for_sessions
            && self.sessions_need_one(now)
            && self.connections.is_far()
            && self.connections.may_log_in(self.logins.count());
        for connection in self.connections.take_unproven(now) {
            self.check(connection, Vec::new(), now);
        }
        let Some(connection) = self.connections.take_idle(keeps_one) else { return is_starved };
        self.inspect_at = now + INSPECTION_INTERVAL;
        self.check(connection, suspects, now);
        false
    }

    /// Inspects the suspects over a connection, or pings it if there are none.
    fn check(&mut self, connection: Arc<Connection>, suspects: Vec<DoubtedConnection>, now: Instant) {
        let purpose = if suspects.is_empty() { Purpose::Ping } else { Purpose::Inspection };
        let own = connection.clone();
        let schema = self.schema.clone();
        let task = self.tasks.spawn(async move {
            let schema = schema.as_ref().map_or("", |schema| &schema.name);
            Outcome::Checked(inspection::check(&own.client, schema, &suspects).await)
        });
        self.connections.note_busy(connection, task, purpose, Vec::new(), now);
    }

    fn handle_end(&mut self, ended: std::result::Result<(Id, Outcome), JoinError>) {
        let now = Instant::now();
        match ended {
            Ok((task, Outcome::LoggedIn(result))) => self.handle_login(task, result, now),
            Ok((task, Outcome::Executed(result))) => self.handle_answers(task, result, now),
            Ok((task, Outcome::Checked(result))) => self.handle_check(task, result, now),
            // The task has panicked, or the pool has aborted and forgotten it.
            Err(error) => {
                self.handle_login(error.id(), Err(thread_ended()), now);
                self.handle_answers(error.id(), Err(thread_ended()), now);
            }
        }
    }

    fn handle_check(&mut self, task: Id, result: Result<Checked>, now: Instant) {
        let Some(busy) = self.connections.note_end(task, result.as_ref().err(), now) else { return };
        self.note_answer(&busy, result.as_ref().err(), now);
        let Ok(Checked { findings, lacks_standby }) = result else { return };
        // A former server knows nothing of the backends of the current one, and would report them all as gone.
        if !self.is_on_current_server(&busy) {
            return;
        }
        let is_backend_ending = self.connections.apply(&findings, busy.began);
        if is_backend_ending {
            self.inspect_at = now + PROGRESS_INTERVAL / 2;
        }
        self.stall.note_check(lacks_standby, now);
    }

    fn handle_login(&mut self, task: Id, result: Result<(Arc<Connection>, Arc<Schema>)>, now: Instant) {
        let result = result.and_then(|(connection, schema)| Ok((self.admit(connection, now)?, schema)));
        let Some(reason) = self.logins.note_end(task, result.as_ref().err(), now) else { return };
        match result {
            Ok((connection, schema)) => {
                self.silence = Silence::new(now);
                let has_moved = self.connections.move_to(connection.server);
                if has_moved {
                    self.leave_server(&schema, &connection, now);
                }
                // This search has found no other server. Searches repeat every second, and their connections must not pile up.
                if reason == Reason::Search && self.connections.has_idle() {
                    close_soon(connection);
                    return;
                }
                if reason == Reason::Requests(Lane::Checks) {
                    self.connections.set_aside(&connection);
                }
                self.connections.put_back(connection);
                // A search repeats for as long as a stall lasts, so it must not count as progress.
                match reason {
                    Reason::Requests(lane) if self.schema.is_some() => self.connections.note_login(Some(lane), now),
                    Reason::Requests(_) | Reason::Inspection => self.connections.note_login(None, now),
                    Reason::Search => {}
                }

                // A store that connects lazily has queued these, because only a login tells it the id.
                let asks_for_id = |waiter: &Waiter, _| matches!(waiter.payload.operation, Operation::Identify);
                self.queues.finish_where(&Ok(Answer::Identity(schema.id.cast_unsigned())), asks_for_id);
                self.schema = Some(schema);
            }
            // No request waits for this login.
            Err(_) if reason == Reason::Requests(Lane::Checks) => {}
            Err(error) => {
                for lane in [Lane::Sessions, Lane::Data] {
                    if !self.logins.is_under_way(Some(lane)) && self.next_need(lane, now) != Need::Nothing {
                        self.fail_queued(lane, &error, now, |_| true);
                    }
                }
            }
        }
    }

    fn handle_answers(&mut self, task: Id, result: Result<Executed>, now: Instant) {
        let Some(mut busy) = self.connections.note_end(task, result.as_ref().err(), now) else { return };
        self.note_answer(&busy, result.as_ref().err(), now);
        if let Ok(executed) = &result
            && self.is_on_current_server(&busy)
        {
            lock(&self.acknowledged).note(executed.receipt, executed.answers.last());
        }
        let result = result.map(|executed| executed.answers);
        if busy.is_in(Lane::Sessions) {
            self.queues.linger_after(now - busy.began, now);
        }

        // Only a new session or a renewal ends a stall. Other answers prove nothing: a read, or a save of a locked row, succeeds on a
        // server that can't commit.
        let is_commit = |answer: &Answer| matches!(answer, Answer::Opened { .. } | Answer::Renewed(_));
        if self.is_on_current_server(&busy) && result.iter().flatten().any(is_commit) {
            self.stall = Stall::new(now);
        } else if busy.is_in(Lane::Sessions)
            && let Err(error) = &result
        {
            self.stall.note_failure(error, now);
        }

        match result {
            Ok(answers) => {
                for (waiter, answer) in busy.waiters.iter_mut().zip(answers) {
                    waiter.finish(Ok(answer));
                }
            }
            Err(error) => {
                // Backwards, so that those which go to the front of the queue keep their order.
                for mut waiter in busy.waiters.into_iter().rev() {
                    // The server was demoted and has done nothing. Another host may be the primary now.
                    if matches!(error, StoreError::ReadOnly(_)) && waiter.take_retry() {
                        self.queues.push_front(waiter);
                    } else {
                        waiter.finish(Err(error.clone()));
                    }
                }
            }
        }
    }
}
