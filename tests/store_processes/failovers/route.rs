//! An address that leads to a server, as a name in DNS or a load balancer does.

use std::net::SocketAddr;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::network::pass;
use crate::ports::free_addr;

/// It forwards until it is dropped.
pub(super) struct Route {
    pub(super) addr: SocketAddr,
    /// `None` while it is silent.
    target: watch::Sender<Option<SocketAddr>>,
    _task: JoinSet<()>,
}

impl Route {
    pub(super) async fn to(server: SocketAddr) -> Route {
        let addr = free_addr();
        let listener = TcpListener::bind(addr).await.expect("the port is free");
        let (target, targets) = watch::channel(Some(server));
        Route { addr, target, _task: JoinSet::from_iter([forward(listener, targets)]) }
    }

    /// Only new connections go there.
    pub(super) fn point_to(&self, server: SocketAddr) {
        self.target.send_replace(Some(server));
    }

    /// From now on no connection carries anything, and none is closed, as when a machine loses power.
    pub(super) fn fall_silent(&self) {
        self.target.send_replace(None);
    }
}

async fn forward(listener: TcpListener, targets: watch::Receiver<Option<SocketAddr>>) {
    let mut connections = JoinSet::new();
    while let Ok((near, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        let mut targets = targets.clone();
        connections.spawn(async move {
            let Some(server) = *targets.borrow() else { return std::future::pending().await };
            let mut passing = std::pin::pin!(pass(near, server));
            tokio::select! {
                biased;
                _ = targets.wait_for(Option::is_none) => {}
                _ = &mut passing => return,
            }
            std::future::pending().await
        });
    }
}
