//! The requests that a client sends to its current node.

use std::sync::Arc;
use std::time::Duration;

use super::client_requests::{self, Watch};
use super::gateway::Gateway;
use crate::error::ClientError;
use crate::proto::ScopeId;
use crate::runtime::rpc::caller::handle::{Access, CALL_TIMEOUT};
use crate::runtime::rpc::request::Request;
use crate::spec::ChildId;
use crate::status::ChildStatus;

impl Gateway {
    pub(in crate::runtime) fn access(self: &Arc<Self>, scope: ScopeId) -> Access {
        Access { dispatcher: self.dispatcher.clone(), scope, gateway: Some(self.clone()), run: None }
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
            let watch = Watch { id: id.clone(), known: known.clone() };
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
