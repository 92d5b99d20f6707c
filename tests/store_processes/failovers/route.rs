//! An address that leads to a server, as a name in DNS or a load balancer does.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::network::pass;
use crate::ports::free_addr;

/// It forwards until it is dropped.
pub(super) struct Route {
    pub(super) addr: SocketAddr,
    /// `None` while it is silent.
    target: watch::Sender<Option<SocketAddr>>,
    is_stalled: watch::Sender<bool>,
    /// Each change closes the connections that are open.
    closings: watch::Sender<()>,
    spacing: watch::Sender<Duration>,
    _task: JoinSet<()>,
}

impl Route {
    pub(super) async fn to(server: SocketAddr) -> Route {
        let addr = free_addr();
        let listener = TcpListener::bind(addr).await.expect("the port is free");
        let (target, targets) = watch::channel(Some(server));
        let is_stalled = watch::Sender::new(false);
        let closings = watch::Sender::new(());
        let spacing = watch::Sender::new(Duration::ZERO);
        let task = forward(listener, targets, is_stalled.subscribe(), closings.clone(), spacing.subscribe());
        Route { addr, target, is_stalled, closings, spacing, _task: JoinSet::from_iter([task]) }
    }

    /// Only new connections go there.
    pub(super) fn point_to(&self, server: SocketAddr) {
        self.target.send_replace(Some(server));
    }

    /// From now on no connection carries anything, and none is closed, as when a machine loses power.
    pub(super) fn fall_silent(&self) {
        self.target.send_replace(None);
    }

    /// No connection carries anything until [`Route::resume`], and nothing is lost.
    pub(super) fn stall(&self) {
        self.is_stalled.send_replace(true);
    }

    pub(super) fn resume(&self) {
        self.is_stalled.send_replace(false);
    }

    /// Pauses for this long after each connection that it accepts.
    pub(super) fn space_connections(&self, pause: Duration) {
        self.spacing.send_replace(pause);
    }

    pub(super) fn close_connections(&self) {
        self.closings.send_replace(());
    }
}

async fn forward(
    listener: TcpListener,
    targets: watch::Receiver<Option<SocketAddr>>,
    stalls: watch::Receiver<bool>,
    closings: watch::Sender<()>,
    spacing: watch::Receiver<Duration>,
) {
    let mut connections = JoinSet::new();
    while let Ok((near, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        let mut targets = targets.clone();
        let stalls = stalls.clone();
        let mut closed = closings.subscribe();
        connections.spawn(async move {
            let Some(server) = *targets.borrow() else { return std::future::pending().await };
            let mut passing = std::pin::pin!(unless_stalled(stalls, pass(near, server)));
            tokio::select! {
                biased;
                _ = targets.wait_for(Option::is_none) => {}
                _ = closed.changed() => return,
                () = &mut passing => return,
            }
            std::future::pending().await
        });
        let pause = *spacing.borrow();
        sleep(pause).await;
    }
}

/// Runs a future to its end, but does not poll it during a stall.
async fn unless_stalled(mut stalls: watch::Receiver<bool>, future: impl Future) {
    let mut future = std::pin::pin!(future);
    loop {
        let is_stalled = *stalls.borrow_and_update();
        tokio::select! {
            biased;
            changed = stalls.changed() => {
                if changed.is_err() {
                    return;
                }
            }
            _ = &mut future, if !is_stalled => return,
        }
    }
}
