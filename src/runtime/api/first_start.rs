//! Records the version of a node with actors in the store as soon as the node has joined its scope.
//!
//! The first load of an actor would record the version too. But a release whose actors all stay idle would then be missing from the list,
//! and a later rollback to that release would look like the deploy of the newest one.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::node::Node;
use crate::base::backoff::Backoff;
use crate::base::store_gate::store_only;
use crate::runtime::store::OwnRelease;
use crate::runtime::sync::erased;
use crate::status::MemberInfo;

const RETRIES: Backoff = Backoff { min: Duration::from_secs(1), max: Duration::from_secs(10) };

/// Tries until the store answers or the node is gone. The node's other requests report a store that fails.
pub(super) fn record(node: &Node, release: Arc<OwnRelease>, members: watch::Receiver<Vec<MemberInfo>>) {
    store_only!();
    let dispatcher = node.dispatcher().clone();
    node.dispatcher().user.spawn(erased(async move {
        let mut pause = Duration::ZERO;
        while members.has_changed().is_ok() && release.look_up().await.is_err() {
            pause = RETRIES.after(pause);
            dispatcher.timers.sleep(pause).await;
        }
    }));
}
