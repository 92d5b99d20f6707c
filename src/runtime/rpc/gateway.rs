//! A client's node, whichever that is at the moment, as the handles of the client see it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, watch};

use super::child_ref::{Access, WITHIN};
use super::client_requests::{self, Watch};
use super::exchange::Exchange;
use super::request::Request;
use crate::error::ClientError;
use crate::proto::ScopeId;
use crate::runtime::api::node::Call;
use crate::spec::ChildId;
use crate::status::ChildStatus;

/// See the module.
#[derive(Debug)]
pub(in crate::runtime) struct Gateway {
    exchange: Arc<Exchange>,
    /// Why no node has let the client in when it tried last.
    outage: watch::Receiver<Option<Arc<str>>>,
    errands: AtomicU64,
    /// Whoever dials for the client ends when this is dropped.
    _orders: mpsc::UnboundedSender<Call>,
}

impl Gateway {
    pub(in crate::runtime) fn new(
        exchange: Arc<Exchange>,
        outage: watch::Receiver<Option<Arc<str>>>,
        orders: mpsc::UnboundedSender<Call>,
    ) -> Arc<Self> {
        Arc::new(Gateway { exchange, outage, errands: AtomicU64::new(0), _orders: orders })
    }

    pub(in crate::runtime) fn access(self: &Arc<Self>, scope: ScopeId) -> Access {
        Access { exchange: self.exchange.clone(), scope, gateway: Some(self.clone()) }
    }

    pub(super) fn outage(&self) -> Option<Arc<str>> {
        self.outage.borrow().clone()
    }

    /// Has the node run an errand. Each has an id of its own, so that none waits behind another.
    pub(in crate::runtime) async fn ask<R: Request>(
        self: &Arc<Self>,
        errand: R,
        within: Duration,
    ) -> Result<R::Reply, ClientError> {
        let id = self.errands.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        self.access(client_requests::scope()).child(&id[..]).call(errand).within(within).await.map_err(ClientError::of)
    }

    /// Waits until a child stands otherwise than is known, through one node after the other.
    pub(super) async fn watch(
        self: &Arc<Self>,
        id: &ChildId,
        known: Option<ChildStatus>,
    ) -> Result<ChildStatus, ClientError> {
        loop {
            let told = tokio::select! {
                told = self.ask(Watch { id: id.clone(), known: known.clone() }, Duration::MAX) => told,
                why = self.long_outage() => Err(ClientError::NoNode(why)),
            };
            if told != Err(ClientError::Unanswered) {
                return told;
            }
        }
    }

    async fn long_outage(&self) -> Arc<str> {
        let mut outage = self.outage.clone();
        while outage.wait_for(Option::is_some).await.is_ok() && outage.has_changed().is_ok() {
            let lasts = self.exchange.timers.timeout(WITHIN, outage.wait_for(Option::is_none)).await.is_err();
            if let Some(why) = self.outage().filter(|_| lasts) {
                return why;
            }
        }
        "the tokio runtime on which it has connected was shut down".into()
    }
}
