//! The gateway: the node to which a client is currently connected.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::{mpsc, watch};

use crate::runtime::rpc::LoopRequest;
use crate::runtime::rpc::dispatcher::Dispatcher;
use crate::runtime::sync::Watched;

/// What keeps a client from connecting.
#[derive(Debug, Default)]
pub(in crate::runtime) struct Outage {
    /// Why the last attempt failed, if it did.
    pub(in crate::runtime) why: Option<Arc<str>>,
    /// Whether the dialler is gone.
    pub(in crate::runtime) is_final: bool,
}

/// Who uses a client that has connected as an operator, and for which scope.
#[derive(Debug)]
pub(in crate::runtime) struct Operator {
    pub(in crate::runtime) name: Arc<str>,
    pub(in crate::runtime) scope: Arc<str>,
}

/// Sends a client's requests to its current node.
#[derive(Debug)]
pub(in crate::runtime) struct Gateway {
    pub(super) dispatcher: Arc<Dispatcher>,
    pub(super) outage: Arc<Watched<Outage>>,
    next_request: AtomicU64,
    pub(in crate::runtime::rpc) operator: OnceLock<Operator>,
    /// The addresses that the dialler of an operator tries after the seeds.
    members: watch::Sender<Vec<SocketAddr>>,
    /// The dialler task ends when this is dropped.
    _to_loop: mpsc::UnboundedSender<LoopRequest>,
}

impl Gateway {
    pub(in crate::runtime) fn new(
        dispatcher: Arc<Dispatcher>,
        outage: Arc<Watched<Outage>>,
        members: watch::Sender<Vec<SocketAddr>>,
        to_loop: mpsc::UnboundedSender<LoopRequest>,
    ) -> Arc<Self> {
        Arc::new(Gateway {
            dispatcher,
            outage,
            next_request: AtomicU64::new(0),
            operator: OnceLock::new(),
            members,
            _to_loop: to_loop,
        })
    }

    /// Has all changes through this client recorded from now on.
    pub(in crate::runtime) fn set_operator(&self, name: Arc<str>, scope: Arc<str>) {
        _ = self.operator.set(Operator { name, scope });
    }

    pub(super) fn next_number(&self) -> u64 {
        self.next_request.fetch_add(1, Ordering::Relaxed)
    }

    /// Notes the addresses of the members.
    pub(in crate::runtime) fn learn(&self, members: Vec<SocketAddr>) {
        self.members.send_replace(members);
    }

    pub(in crate::runtime::rpc) fn outage(&self) -> Option<Arc<str>> {
        self.outage.read(|outage| outage.why.clone())
    }
}
