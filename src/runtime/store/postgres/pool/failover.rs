//! Follows a failover.
//!
//! The connections to a former primary may stay open and even answer, so no error leads the store away from it. This part of the pool
//! notices that nothing is committed, logs in repeatedly to search for a promoted standby, and moves the pool there.

use std::sync::Arc;

use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::Pool;
use super::connections::{Busy, close_soon};
use super::logins::Reason;
use super::silence::Silence;
use super::stall::Stall;
use crate::error::StoreError;
use crate::logging::line;
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::connect::{Connection, Current};
use crate::runtime::store::postgres::install::Schema;
use crate::runtime::sync::lock;

impl Pool {
    /// Whether requests hang or fail, and nothing is committed. A primary whose standby has been promoted may stay like that for ever.
    pub(super) fn is_stalled(&self, now: Instant) -> bool {
        self.stall.has_lasted(now) && self.has_trouble(now) && self.has_requests()
    }

    /// A store without a node commits no renewals, so the time since the last one alone says nothing.
    fn has_trouble(&self, now: Instant) -> bool {
        self.stall.has_failed() || self.connections.has_stuck_request(now)
    }

    /// Whether to look for another server in a stall. One that works is not left.
    pub(super) fn wants_search(&self, now: Instant) -> bool {
        self.stall.is_search_due(now) && !self.current(now).is_some_and(|current| current.is_working())
    }

    /// Finds out whether the server still answers, and whether it waits for a standby.
    pub(super) fn ping_in_stall(&mut self, now: Instant) {
        if self.stall.is_ping_due(now)
            && let Some(connection) = self.connections.take_idle(self.connections.is_far())
        {
            self.stall.note_ping(now);
            self.check(connection, Vec::new(), now);
        }
    }

    /// Begins a login that looks for a promoted standby. If the budget is used up, it takes the place of a connection that has no request.
    pub(super) fn search(&mut self, now: Instant) {
        let mut replaces = None;
        if !self.connections.may_log_in(0) {
            replaces = self.connections.give_up_spare(now);
            if replaces.is_none() {
                let has_room = self.connections.make_room_for_inspector(now);
                if !has_room {
                    return;
                }
            }
        }
        self.stall.note_search(now);
        self.start_login(Reason::Search, replaces, now);
    }

    /// Describes the server in use, so that a login can judge whether another may replace it.
    pub(super) fn current(&self, now: Instant) -> Option<Current> {
        let server = self.connections.server()?;
        let heard_at = self.connections.heard_at().and_then(|heard_at| self.stall.last_answer(heard_at, now));
        let cannot_commit = self.stall.cannot_commit(now) && self.has_trouble(now);
        // A long answer is not silence, although its request has not ended.
        let began_at = self.silence.began_at(now);
        let silent_since = heard_at.map_or(began_at, |heard_at| heard_at.max(began_at));
        let answered_at = self.silence.answered_at();
        Some(Current {
            server,
            heard_at,
            cannot_commit,
            answered_at,
            silent_since,
            failing_for: self.stall.failing_for(),
        })
    }

    /// Ends the silence if a request or a check has had an answer from the server in use. An error of that server is an answer too.
    pub(super) fn note_answer(&mut self, busy: &Busy, error: Option<&StoreError>, now: Instant) {
        if self.is_on_current_server(busy) && !matches!(error, Some(StoreError::Unreachable(_))) {
            self.silence = Silence::new(now);
        }
    }

    pub(super) fn is_on_current_server(&self, busy: &Busy) -> bool {
        self.connections.server().is_some_and(|server| server.is(busy.server()))
    }

    /// Checks a login once more, because another one may have found a promoted standby since it began.
    pub(super) fn admit(&self, connection: Arc<Connection>, now: Instant) -> Result<Arc<Connection>> {
        // The other server was not asked for the commits that have been acknowledged since, and can't have them: it is no longer a standby.
        let mut comparison = connection.comparison;
        comparison.lacks_commits |= comparison.revision != lock(&self.acknowledged).revision();
        if let Some(current) = self.current(now)
            && let Err(error) = current.admit(&connection.server, &comparison)
        {
            close_soon(connection);
            return Err(error);
        }
        Ok(connection)
    }

    /// Forgets what was known of the server that the store has left.
    pub(super) fn leave_server(&mut self, schema: &Schema, connection: &Connection, now: Instant) {
        self.stall = Stall::new(now);
        lock(&self.acknowledged).clear();
        // The other logins still take the former server for the one in use. They would expect the new one to have replayed the commits
        // that it acknowledges from now on, and refuse it until they time out.
        self.logins.abort_all();
        // The new server may lack the last commits, so the schema is checked again, and the cursors of moves start anew.
        schema.forget_store_table();
        let timeline = connection.server.lineage.map(|lineage| lineage.timeline);
        // The user's log subscriber may block, and this thread renews the leases.
        spawn_blocking(move || {
            line!(NODE, [], info!(timeline, "the database has restarted or failed over, and the store follows it"));
        });
    }
}
