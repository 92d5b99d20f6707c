//! The pool: one task that owns the queues and the connections, and starts a task for each transaction.
//!
//! A lock, a wait for a standby and a dead link all look the same from here: the connection is silent. Closing it would not end a
//! waiting backend, and a new login may be impossible. So a silent connection is kept, and later jobs go to a spare. When the spares run
//! out, the pool asks the server which of the silent connections are dead.
//!
//! | module | decides |
//! |---|---|
//! | [`queues`] | which jobs go next |
//! | [`waiter`] | when a job reports progress or times out |
//! | [`connections`] | whether there is room for them, and on which connection |
//! | [`logins`] | when a login may begin |
//! | [`stall`], [`failover`] | why nothing is committed, and when to move to another server |
//! | [`inspection`] | which backends are waiting, unused or gone |
//! | [`execution`] | when the tables are checked, and a job is sent again |
//! | [`renewals`] | how several renewals share a statement |

mod connections;
mod execution;
mod failover;
mod inspection;
mod logins;
mod queues;
mod renewals;
mod stall;
mod waiter;

use std::sync::Arc;
use std::time::Duration;

use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep};

use super::connect::{Connection, Connector};
use super::install::Schema;
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Operation, PROGRESS_INTERVAL};
use crate::runtime::store::worker::Jobs;
use crate::runtime::store::{Queued, thread_ended};
use connections::{Connections, Purpose, close_soon};
use inspection::{Checked, Suspect};
use logins::{Login, Logins, Reason};
use queues::{Lane, Queues};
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
    tasks: JoinSet<Outcome>,
    inspect_at: Instant,
}

/// How a task of the pool has ended.
enum Outcome {
    LoggedIn(Result<(Arc<Connection>, Arc<Schema>)>),
    /// One answer for each job.
    Executed(Result<Vec<Answer>>),
    Checked(Result<Checked>),
}

/// What keeps the first jobs of a lane waiting.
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
            logins: Logins::new(connector, now),
            stall: Stall::new(now),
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

    /// Returns when the queue is closed, and each job has its result.
    pub(super) async fn serve(mut self, mut jobs: Jobs) {
        // One timer serves all jobs, and is set again only when it fires. So a fast job costs no timer.
        let mut timer = std::pin::pin!(sleep(Duration::ZERO));
        let mut is_open = true;
        let mut is_timing = false;
        let mut tick_at = Instant::now();
        while is_open || self.has_jobs() {
            tokio::select! {
                Some(ended) = self.tasks.join_next_with_id() => self.handle_end(ended),
                job = jobs.recv(), if is_open => {
                    match job {
                        Some(job) => self.accept(job),
                        None => is_open = false,
                    }
                    while let Ok(job) = jobs.try_recv() {
                        self.accept(job);
                    }
                }
                () = &mut timer, if is_timing => is_timing = false,
            }

            let now = Instant::now();
            if now >= tick_at {
                self.watch_jobs(now);
                tick_at = now + PROGRESS_INTERVAL;
            }
            self.dispatch(now);

            let wake_at = self.queues.lingers_until(now).map_or(tick_at, |until| until.min(tick_at));
            let sets_timer =
                if is_timing { wake_at < timer.deadline() } else { self.has_jobs() || self.connections.has_suspects() };
            if sets_timer {
                timer.as_mut().reset(wake_at);
                is_timing = true;
            }
        }

        self.tasks.shutdown().await;
        self.connections.close().await;
    }

    fn has_jobs(&self) -> bool {
        !self.queues.is_empty() || self.connections.busy().iter().any(|busy| busy.is_awaited())
    }

    fn accept(&mut self, job: Queued) {
        let mut waiter = Waiter::new(job);
        match (&self.schema, &waiter.request.operation) {
            (Some(schema), Operation::Identify) => waiter.finish(Ok(Answer::Identity(schema.id.cast_unsigned()))),
            _ => self.queues.push(waiter),
        }
    }

    /// Reports progress, and ends the jobs that have timed out.
    fn watch_jobs(&mut self, now: Instant) {
        self.connections.watch_jobs(now);
        let progress = self.queue_progress(now);
        self.queues.retain(|waiter, class| waiter.watch(progress[class as usize], now));
        if self.stall.lacks_standby(now) {
            self.connections.fail_due_jobs(&StoreError::NoStandby, now);
            self.queues.retain(|waiter, _| waiter.fail_if_due(&StoreError::NoStandby, now));
        } else if let Some(obstacle) = self.logins.obstacle(now) {
            self.queues.retain(|waiter, _| waiter.fail_if_due(&obstacle, now));
        }
    }

    /// When the jobs that wait in each class last had progress ahead of them.
    fn queue_progress(&self, now: Instant) -> [Instant; 3] {
        queues::CLASSES.map(|class| {
            let is_logging_in = self.logins.is_answered(self.login_lane(class.lane()));
            if is_logging_in { now } else { self.connections.moved_at(class) }
        })
    }

    /// Returns whose logins a lane waits for. Until the schema is installed, all lanes share one login, and this returns `None`.
    fn login_lane(&self, lane: Lane) -> Option<Lane> {
        if self.schema.is_some() { Some(lane) } else { None }
    }

    fn dispatch(&mut self, now: Instant) {
        self.connections.retire(now);
        self.connections.set_saving_room(self.stall.lacks_standby(now));
        if !self.queues.is_empty() {
            for connection in self.connections.take_unproven(now) {
                self.check(connection, Vec::new(), now);
            }
        }
        let is_stalled = self.is_stalled(now);
        if is_stalled {
            self.ping_in_stall(now);
        }

        let sessions = self.dispatch_lane(Lane::Sessions, now);
        let is_starved = sessions == Need::Room || self.next_need(Lane::Data, now) == Need::Room;
        let wants_inspector = self.inspect(is_starved, sessions == Need::Room, now);
        let data = self.dispatch_lane(Lane::Data, now);
        for (lane, need) in [(Lane::Sessions, sessions), (Lane::Data, data)] {
            if need == Need::Connection {
                self.log_in(lane, now);
            }
        }

        let may_log_in = self.logins.count() == 0 && self.logins.is_due(now) && !self.connections.expects_one(now);
        if may_log_in && is_stalled && self.wants_search(now) {
            self.search(now);
        } else if may_log_in && wants_inspector {
            let has_room = self.connections.make_room_for_inspector(now);
            if has_room {
                self.start_login(Reason::Inspection, None, now);
            }
        }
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

    fn dispatch_lane(&mut self, lane: Lane, now: Instant) -> Need {
        loop {
            let groups = self.queues.ready(lane, self.connections.busy(), now);
            let Some(&group) = groups.iter().find(|group| self.connections.has_room(**group, now)) else {
                return if groups.is_empty() { Need::Nothing } else { Need::Room };
            };
            let keeps_one = lane == Lane::Data && self.sessions_need_one(now);
            let Some(schema) = self.schema.clone() else { return Need::Connection };
            let Some(connection) = self.connections.take_idle(keeps_one) else { return Need::Connection };

            let progress = self.queue_progress(now)[group.class() as usize];
            let mut waiters = self.queues.take(group, self.connections.busy());
            waiters.retain_mut(|waiter| waiter.is_in_time(progress, now));
            if waiters.is_empty() {
                self.connections.put_back(connection);
                continue;
            }

            let requests = waiters.iter().map(|waiter| waiter.request.clone()).collect();
            let task = self.tasks.spawn(execution::run(connection.clone(), schema, requests));
            self.connections.note_busy(connection, task, Purpose::Jobs(group), waiters, now);
        }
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
            None => self.start_login(Reason::Jobs(lane), None, now),
            // The cause is more useful than a timeout.
            Some((until, error)) => self.fail_queued(lane, &error, now, |waiter| !waiter.can_wait(until, now)),
        }
    }

    /// Fails jobs that need a new connection, unless one of the lane's open ones may still serve them.
    fn fail_queued(&mut self, lane: Lane, error: &StoreError, now: Instant, is_due: impl Fn(&Waiter) -> bool) {
        if !self.connections.may_serve(lane, now) {
            self.queues.finish_where(&Err(error.clone()), |waiter, class| class.lane() == lane && is_due(waiter));
        }
    }

    /// Asks the server about lost and silent connections. Returns whether that is urgent, and needs a login.
    fn inspect(&mut self, is_starved: bool, is_for_sessions: bool, now: Instant) -> bool {
        if now < self.inspect_at || self.connections.is_inspecting(now) {
            return false;
        }
        let suspects = self.connections.suspects(is_starved, now);
        if suspects.is_empty() {
            return false;
        }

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
    fn check(&mut self, connection: Arc<Connection>, suspects: Vec<Suspect>, now: Instant) {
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
        let Ok(Checked { findings, lacks_standby }) = result else { return };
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
                let has_moved = self.connections.move_to(connection.server);
                if has_moved {
                    self.leave_server(&schema, &connection, now);
                }
                if reason == Reason::Search && self.connections.has_idle() {
                    close_soon(connection);
                    return;
                }
                self.connections.put_back(connection);
                // A search repeats for as long as a stall lasts, so it must not count as progress.
                match reason {
                    Reason::Jobs(lane) if self.schema.is_some() => self.connections.note_login(Some(lane), now),
                    Reason::Jobs(_) | Reason::Inspection => self.connections.note_login(None, now),
                    Reason::Search => {}
                }

                let asks_for_id = |waiter: &Waiter, _| matches!(waiter.request.operation, Operation::Identify);
                self.queues.finish_where(&Ok(Answer::Identity(schema.id.cast_unsigned())), asks_for_id);
                self.schema = Some(schema);
            }
            Err(error) => {
                for lane in [Lane::Sessions, Lane::Data] {
                    if !self.logins.is_under_way(Some(lane)) && self.next_need(lane, now) != Need::Nothing {
                        self.fail_queued(lane, &error, now, |_| true);
                    }
                }
            }
        }
    }

    fn handle_answers(&mut self, task: Id, result: Result<Vec<Answer>>, now: Instant) {
        let Some(mut busy) = self.connections.note_end(task, result.as_ref().err(), now) else { return };
        if busy.is_in(Lane::Sessions) {
            self.queues.linger_after(now - busy.began, now);
        }

        // Other answers prove nothing: a read, or a save of a locked row, succeeds on a server that can't commit.
        let is_commit = |answer: &Answer| matches!(answer, Answer::Opened { .. } | Answer::Renewed(_));
        if self.is_on_current_server(&busy) && result.iter().flatten().any(is_commit) {
            self.stall = Stall::new(now);
        } else if busy.is_in(Lane::Sessions) && result.is_err() {
            self.stall.note_failure();
        }

        match result {
            Ok(answers) => {
                for (waiter, answer) in busy.waiters.iter_mut().zip(answers) {
                    waiter.finish(Ok(answer));
                }
            }
            Err(error) => {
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
