//! Delays the stored rows after a stop of all nodes that run them, until the lister has compared them with the table.
//!
//! A row that ends its process as soon as it starts would otherwise always be quicker than the listing. Deleting that row from the table
//! would then never end the crashes.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use crate::proto::Time;
use crate::runtime::child::context::ChildContext;
use crate::spec::ChildId;

/// The longest delay, so that a slow or failing listing keeps no row down.
const DELAY_MAX: Duration = Duration::from_secs(2);

/// Whether the rows of one list may begin their work on this node.
pub(super) struct FirstListing {
    /// The name of the list, which is the id of its lister.
    name: String,
    is_over: AtomicBool,
    ended: Notify,
    /// It counts from the start of the first row.
    deadline: OnceLock<Time>,
}

impl FirstListing {
    pub(super) fn new(name: &str) -> Self {
        FirstListing {
            name: name.into(),
            is_over: AtomicBool::new(false),
            ended: Notify::new(),
            deadline: OnceLock::new(),
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }

    /// Lets all rows begin, now and in future.
    pub(super) fn end(&self) {
        if !self.is_over.swap(true, Ordering::AcqRel) {
            self.ended.notify_waiters();
        }
    }

    /// Waits until the row of this context may begin, or has its stop signal.
    pub(super) async fn wait(&self, ctx: &ChildContext) {
        // This future is notified from its creation on, so an end that follows the check below is not missed.
        let ended = self.ended.notified();
        if self.is_over() {
            return;
        }
        if is_lister_starting(ctx, &self.name).await {
            let now = ctx.monotonic_now();
            let deadline = *self.deadline.get_or_init(|| now + DELAY_MAX);
            tokio::select! {
                biased;
                () = ctx.stopping() => return,
                () = ended => return,
                () = ctx.dispatcher().timers.sleep(deadline.since(now)) => {}
            }
        }
        self.end();
    }
}

/// Whether this node is the first one after a stop of all nodes, and is to run the lister. In a deploy, no row should wait.
async fn is_lister_starting(ctx: &ChildContext, name: &str) -> bool {
    let Ok(lister) = ChildId::new(name) else { return false };
    let scope = ctx.scope_id();
    ctx.dispatcher().read(move |node| node.starts_after_full_stop(scope, &lister)).await.unwrap_or(false)
}
