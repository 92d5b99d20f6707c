//! Spawns the tasks of connections for calls, and drains, closes and checks them for the protocol loop.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::connection_registry::{Check, Connection, Signals};
use super::{Dispatcher, LoopRequest};
use crate::proto::rpc::LINGER;
use crate::proto::{ConnId, InstanceId};
use crate::runtime::sync::{Watched, erased, lock};

/// How long a task waits before it confirms a check. A timer fires only after the runtime has polled its sockets too.
const CONFIRM_AFTER: Duration = Duration::from_millis(50);

impl Dispatcher {
    /// Spawns the task of a connection, and registers it so that the protocol can end it.
    pub(super) fn spawn_connection<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        conn: ConnId,
        peer: InstanceId,
        serve: impl FnOnce(Signals) -> F,
    ) {
        let (checks, checked) = mpsc::channel(1);
        let drains = Arc::<Watched<bool>>::default();
        lock(&self.connections.open).insert(conn, Connection { task: None, peer, checks, drains: drains.clone() });
        let task = self.user.spawn(erased(serve(Signals { checks: checked, drains }))).abort_handle();
        // If the task has already ended, its entry is gone.
        if let Some(connection) = lock(&self.connections.open).get_mut(&conn) {
            connection.task = Some(task);
        }
        if !self.with(|calls, _| calls.is_open(conn)) {
            self.connections.abort(conn);
        }
    }

    /// Cleans up after the task of a connection has ended.
    pub(super) fn ended(self: &Arc<Self>, conn: ConnId) {
        let mut open = lock(&self.connections.open);
        let ended = open.remove(&conn);
        let is_last = open.is_empty();
        drop(open);
        drop(ended);

        self.with(|calls, now| calls.closed(now, conn));
        self.send_to_loop(LoopRequest::ConnectionEnded(conn));
        if is_last {
            self.connections.all_ended.notify_one();
        }
    }

    /// Closes a connection, without waiting for a task whose thread may be blocked.
    fn close(self: &Arc<Self>, conn: ConnId) {
        self.with(|calls, now| calls.closed(now, conn));
        self.connections.abort(conn);
    }

    /// Drains a connection, if it is one for calls. Must be called on the protocol loop, whose runtime runs the timer.
    pub(in crate::runtime) fn drain(self: &Arc<Self>, conn: ConnId) {
        let Some(drains) = lock(&self.connections.open).get(&conn).map(|open| open.drains.clone()) else { return };
        self.with(|calls, now| calls.part(now, conn));
        let was_draining = drains.update(|drains| std::mem::replace(drains, true));
        if was_draining || !conn.is_accepted() {
            return;
        }

        let dispatcher = self.clone();
        tokio::spawn(erased(async move {
            let is_idle = || dispatcher.with(|calls, _| calls.is_idle(conn));
            // The peer closes it, unless it has stalled.
            loop {
                let was_idle = is_idle();
                sleep(if was_idle { LINGER } else { LINGER / 10 }).await;
                if was_idle && is_idle() {
                    dispatcher.close(conn);
                    return;
                }
            }
        }));
    }

    /// Drains all calls before the node leaves.
    pub(in crate::runtime) fn drain_all(self: &Arc<Self>) {
        for conn in self.with(|calls, _| calls.drain()) {
            self.drain(conn);
        }
    }

    /// Ends the connections of a member that is down. Must be called on the protocol loop, whose runtime runs the timer.
    pub(in crate::runtime) fn member_down(self: &Arc<Self>, member: InstanceId, has_left: bool) {
        for conn in self.with(|calls, now| calls.member_down(now, member, has_left)) {
            let dispatcher = self.clone();
            tokio::spawn(erased(async move {
                sleep(LINGER).await;
                dispatcher.close(conn);
            }));
        }
    }

    /// Closes all connections after the node has left or the client was dropped. They get a short time to send their queues.
    pub(in crate::runtime) async fn finish(self: &Arc<Self>) {
        self.with(|calls, now| calls.leave(now));
        let wait = async {
            while !lock(&self.connections.open).is_empty() {
                self.connections.all_ended.notified().await;
            }
        };
        if timeout(LINGER, wait).await.is_err() {
            let open: Vec<_> = lock(&self.connections.open).keys().copied().collect();
            for conn in open {
                self.connections.abort(conn);
            }
        }
    }

    /// Confirms a member's check once the tasks of all its connections have run.
    pub(in crate::runtime) fn check(&self, caller: InstanceId, token: u64) {
        let check = Arc::new(Check { caller, token });
        let tasks: Vec<_> = {
            let open = lock(&self.connections.open);
            let of_caller = open.iter().filter(|(conn, open)| conn.is_accepted() && open.peer == caller);
            of_caller.map(|(_, open)| open.checks.clone()).collect()
        };

        // A task that has not even taken the previous check is not running.
        if let Ok(places) = tasks.iter().map(mpsc::Sender::try_reserve).collect::<Result<Vec<_>, _>>() {
            for place in places {
                place.send(check.clone());
            }
            self.confirm(check);
        }
    }

    /// Confirms each check, as a part of the task that serves a connection. Never ends.
    pub(super) async fn confirm_checks<T>(&self, mut checks: mpsc::Receiver<Arc<Check>>) -> T {
        while let Some(check) = checks.recv().await {
            sleep(CONFIRM_AFTER).await;
            self.confirm(check);
        }
        std::future::pending().await
    }

    fn confirm(&self, check: Arc<Check>) {
        if let Some(Check { caller, token }) = Arc::into_inner(check) {
            self.send_to_loop(LoopRequest::ConfirmCalls(caller, token));
        }
    }
}
