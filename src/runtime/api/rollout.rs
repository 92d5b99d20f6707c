//! The readiness check that stops a rolling update if the new version can't start the children.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::coop::consume_budget;

use crate::error::{RolloutError, Unavailable};
use crate::proto::{Node, RolloutVerdict, ScopeId, Time};
use crate::runtime::rpc::{Dispatcher, PEEKED_MAX};
use crate::runtime::sync::lock;

/// How often the check looks again while the new version is being tried.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long it waits for that at most. A host is blamed within this time even if its runs fail slowly. What is still unclear then is a
/// single faulty child, which must not stop the update.
const UNDECIDED_MAX: Duration = Duration::from_secs(120);

/// How far the checks of one supervisor have come. A probe drops its check after a timeout, so this outlasts each of them.
#[derive(Default)]
pub(super) struct RolloutCheck(Mutex<Progress>);

#[derive(Clone, Copy, Default)]
enum Progress {
    #[default]
    Unchecked,
    UndecidedSince(Time),
    /// The node has been ready once. It does not wait again, or the first new node would drop out while it starts its children.
    Passed,
}

impl RolloutCheck {
    pub(super) async fn run(&self, dispatcher: &Arc<Dispatcher>, scope: ScopeId) -> Result<(), RolloutError> {
        loop {
            let is_undecided = match verdict(dispatcher, scope).await? {
                RolloutVerdict::Broken { kind, node, error } => {
                    return Err(RolloutError::CannotStart { kind, node, error });
                }
                RolloutVerdict::Undecided => true,
                RolloutVerdict::Proceed => false,
            };
            let now = dispatcher.with(|_, now| now);
            let has_passed = self.advance(now, is_undecided);
            if has_passed {
                return Ok(());
            }
            dispatcher.timers.sleep(POLL_INTERVAL).await;
        }
    }

    /// Records a verdict that is not a failure, and returns whether the node is ready.
    fn advance(&self, now: Time, is_undecided: bool) -> bool {
        let mut progress = lock(&self.0);
        *progress = match *progress {
            Progress::Unchecked if is_undecided => Progress::UndecidedSince(now),
            Progress::UndecidedSince(since) if is_undecided && now.since(since) < UNDECIDED_MAX => *progress,
            _ => Progress::Passed,
        };
        matches!(*progress, Progress::Passed)
    }
}

/// Reads the table page by page, so that the protocol loop is held up only briefly.
async fn verdict(dispatcher: &Dispatcher, scope: ScopeId) -> Result<RolloutVerdict, Unavailable> {
    let Some(mut rollout) = dispatcher.read(move |node| node.rollout(scope)).await? else {
        return Ok(RolloutVerdict::Proceed);
    };
    loop {
        let next_page = move |node: &Node| {
            let mut rollout = rollout.clone();
            let needs_more = node.continue_rollout(scope, &mut rollout, PEEKED_MAX);
            (rollout, needs_more)
        };
        let (continued, needs_more) = dispatcher.read(next_page).await?;
        if !needs_more {
            return Ok(continued.verdict());
        }
        rollout = continued;
        consume_budget().await;
    }
}
