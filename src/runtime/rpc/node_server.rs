//! The task that takes the requests that are addressed to a node. It runs on the children's runtime, because some run user code.
//!
//! A request for a node's status, history or drain is an ordinary call, to a target that names the node instead of a child. The asking side
//! combines the answers. A connection that has carried nothing else is closed after a while without requests, so a cluster that nobody
//! watches sends nothing for it.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use tokio::task::{AbortHandle, JoinSet};

use super::dispatcher::{Dispatcher, NodeHandler};
use crate::proto::InstanceId;
use crate::proto::rpc::{self, Ended, RunMark, Taken, Target};
use crate::runtime::sync::erased;

/// How many requests are answered at once. Further ones wait in the inbox.
const CONCURRENT_MAX: usize = 32;
/// The largest request. That is the history of a leaving node.
const REQUEST_BYTES_MAX: usize = 2 << 20;

/// Ends the task when it is dropped.
pub(in crate::runtime) struct NodeServer(AbortHandle);

impl NodeServer {
    pub(in crate::runtime) fn spawn(dispatcher: &Arc<Dispatcher>, me: InstanceId, handler: NodeHandler) -> Self {
        dispatcher.handler.get_or_init(|| handler);
        let to = Target::of_node(me);
        dispatcher.with(|calls, now| calls.open_inbox(now, to.clone(), RunMark::NONE));
        let task = dispatcher.user.spawn(erased(serve(dispatcher.clone(), to)));
        NodeServer(task.abort_handle())
    }
}

impl Drop for NodeServer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn serve(dispatcher: Arc<Dispatcher>, to: Target) {
    let mut tasks = JoinSet::new();
    loop {
        while tasks.try_join_next().is_some() {}
        if tasks.len() >= CONCURRENT_MAX {
            tasks.join_next().await;
        }

        let next = poll_fn(|cx| {
            let taken = dispatcher.with(|calls, now| calls.take(now, &to, RunMark::NONE, || cx.waker().clone()));
            taken.map_or(Poll::Pending, Poll::Ready)
        });
        let Taken { back, request, .. } = next.await;
        let dispatcher = dispatcher.clone();
        tasks.spawn(erased(async move {
            let reply = answer(&dispatcher, request).await;
            dispatcher.with(|calls, now| calls.reply(now, back, reply));
        }));
    }
}

/// Answers one request, within the limits on sizes.
pub(super) async fn answer(dispatcher: &Arc<Dispatcher>, request: rpc::Request) -> Result<Bytes, Ended> {
    if request.body.len() > REQUEST_BYTES_MAX {
        return Err(Ended::Refused(format!("a request to a node is limited to {REQUEST_BYTES_MAX} bytes")));
    }
    let handler = dispatcher.handler.get().ok_or(Ended::Unknown)?;
    let reply = handler(dispatcher.clone(), request).await?;
    if reply.len() > rpc::BODY_BYTES_MAX {
        return Err(Ended::Refused("the answer is too large to send".into()));
    }
    Ok(reply.into())
}
