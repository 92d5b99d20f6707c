//! Keepalives: telling a dead connection from a busy peer.
//!
//! Connections are served by the runtime of the children, so a missing `Pong` may only mean that a child blocks its thread. The caller
//! therefore also asks the peer's protocol loop, by datagram, whether the connection's task is running. Only a connection that stays
//! silent while its task runs is dead. `TCP_USER_TIMEOUT` can't make that distinction: it also fires when a busy peer's window is full.
//!
//! Ticks are counted rather than time, so a caller that was paused itself blames nobody.

use std::time::Duration;

use super::{Answer, CallOutput, Calls, Question, unsure};
use crate::proto::crdt::Ability;
use crate::proto::{ConnId, Time};

/// How often a member checks a connection that it has dialled.
const TICK: Duration = Duration::from_secs(1);
/// The same while it makes no calls.
const IDLE_TICK: Duration = Duration::from_secs(3);
/// From this many silent ticks on, the peer's protocol loop is asked.
const CHECK_AFTER: u32 = 2;
/// A member of 0.1.1 can't be asked. From this many silent ticks on it is assumed not to be busy.
const ASSUME_AFTER: u32 = 9;
/// A connection is dead when it has been silent in this many ticks in which its task ran. One would not do: a task may run between two
/// long blocks without having read anything.
const CONFIRMATIONS: u32 = 3;
/// A `Ping` waits behind whatever is being uploaded, which takes long on a slow link. So the receiver of this many bytes sends a `Pong`
/// unasked,
const PROGRESS_BYTES: usize = 4_096;
/// at most this often.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The keepalive state of one end of a connection.
#[derive(Debug, Default)]
pub(super) struct Keepalive {
    silent_ticks: u32,
    confirmations: u32,
    /// Whether the peer has confirmed since the last tick that its task runs.
    is_confirmed: bool,
    /// How many calls the node had made at the last tick.
    calls_made: u64,
    /// Bytes received since progress was last reported, and when that was.
    progress: (usize, Time),
}

impl<C, W> Calls<C, W> {
    /// Sends a keepalive.
    pub fn ping(&mut self, now: Time, conn: ConnId) {
        self.lines.ask(conn, Question::Ping);
        self.settle(now, &unsure);
    }

    /// Checks a connection that this node has dialled to a member. `has_heard` says whether any byte has come since the last tick.
    /// Returns the time until the next tick, or `None` if the connection is dead; it is then replaced.
    pub fn tick(&mut self, now: Time, conn: ConnId, has_heard: bool) -> Option<Duration> {
        let Some(line) = self.lines.open.get_mut(&conn) else { return Some(TICK) };
        let (host, keepalive, made) = (line.peer, &mut line.keepalive, self.lanes.made);
        if has_heard {
            let is_idle = keepalive.calls_made == made && self.lanes.len() == 0;
            *keepalive = Keepalive { calls_made: made, ..Keepalive::default() };
            return Some(if is_idle { IDLE_TICK } else { TICK });
        }
        keepalive.silent_ticks += 1;
        keepalive.confirmations += u32::from(std::mem::take(&mut keepalive.is_confirmed));
        if keepalive.confirmations >= CONFIRMATIONS {
            self.closed(now, conn);
            // Dialled even if no call waits: the new connection tells the peer that the old one is over.
            self.lanes.conn_to(host, &mut self.outputs);
            return None;
        }
        if !line.abilities.has(Ability::CallChecks) {
            keepalive.is_confirmed = keepalive.silent_ticks >= ASSUME_AFTER;
        } else if keepalive.silent_ticks >= CHECK_AFTER {
            self.outputs.push_back(CallOutput::Check { host, conn });
        }
        self.ping(now, conn);
        Some(TICK)
    }

    /// The answer to [`CallOutput::Check`]: the task at the other end of this connection is running, or there is none.
    pub fn peer_is_running(&mut self, conn: ConnId) {
        if let Some(Keepalive { silent_ticks, is_confirmed, .. }) =
            self.lines.open.get_mut(&conn).map(|line| &mut line.keepalive)
        {
            *is_confirmed = *silent_ticks >= CHECK_AFTER;
        }
    }

    /// So many bytes were read from an accepted connection, whether or not they complete a message.
    pub fn note_progress(&mut self, now: Time, conn: ConnId, read: usize) {
        let Some((bytes, reported)) = self.lines.open.get_mut(&conn).map(|line| &mut line.keepalive.progress) else {
            return;
        };
        *bytes += read;
        if *bytes >= PROGRESS_BYTES && now.since(*reported) >= PROGRESS_INTERVAL {
            (*bytes, *reported) = (0, now);
            self.answer(now, conn, Answer::Pong);
        }
    }
}
