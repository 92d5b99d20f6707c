//! The gateway: the node to which a client is currently connected.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{mpsc, watch};

use super::client_requests::{self, Watch};
use crate::error::ClientError;
use crate::proto::ScopeId;
use crate::proto::previous;
use crate::runtime::rpc::LoopRequest;
use crate::runtime::rpc::caller::child_ref::{Access, CALL_TIMEOUT};
use crate::runtime::rpc::dispatcher::Dispatcher;
use crate::runtime::rpc::request::Request;
use crate::runtime::sync::Watched;
use crate::spec::ChildId;
use crate::status::ChildStatus;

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
    dispatcher: Arc<Dispatcher>,
    outage: Arc<Watched<Outage>>,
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

    pub(in crate::runtime) fn access(self: &Arc<Self>, scope: ScopeId) -> Access {
        Access { dispatcher: self.dispatcher.clone(), scope, gateway: Some(self.clone()), run: None }
    }

    pub(in crate::runtime::rpc) fn outage(&self) -> Option<Arc<str>> {
        self.outage.read(|outage| outage.why.clone())
    }

    /// Sends the node a client request. Each is addressed to a different child id, so that none waits behind another.
    pub(in crate::runtime) async fn ask<R: Request>(
        self: &Arc<Self>,
        request: R,
        within: Duration,
    ) -> Result<R::Reply, ClientError> {
        let id = self.next_number().to_be_bytes();
        self.access(client_requests::scope()).child(&id[..]).call(request).within(within).await.map_err(ClientError::of)
    }

    /// Waits until the status of a child differs from `known`, and continues on the next node if the connection is lost.
    pub(in crate::runtime::rpc) async fn watch(
        self: &Arc<Self>,
        id: &ChildId,
        known: Option<ChildStatus>,
    ) -> Result<ChildStatus, ClientError> {
        loop {
            let watch = Watch { id: id.clone(), known: known.clone(), reads_suspended: previous::True };
            let result = tokio::select! {
                biased;
                result = self.ask(watch, Duration::MAX) => result,
                why = self.long_outage() => Err(ClientError::NoNode(why)),
            };
            if result != Err(ClientError::Unanswered) {
                return result;
            }
        }
    }

    async fn long_outage(&self) -> Arc<str> {
        while !self.outage.read(|outage| outage.is_final) {
            self.outage.wait_for(|outage| outage.is_final || outage.why.is_some()).await;
            let ended = self.outage.wait_for(|outage| outage.is_final || outage.why.is_none());
            let lasts = self.dispatcher.timers.timeout(CALL_TIMEOUT, ended).await.is_err();
            if lasts && let Some(why) = self.outage() {
                return why;
            }
        }
        "the tokio runtime on which the client connected was shut down".into()
    }
}
