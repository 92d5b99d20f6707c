//! The readiness check that stops a rolling update if the new version can't start the children.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::coop::consume_budget;

use crate::admin::HaltedRollout;
use crate::error::{RolloutError, Unavailable};
use crate::proto::Rollout;
use crate::proto::{Node, RolloutPatience, RolloutVerdict, ScopeId};
use crate::runtime::rpc::{Dispatcher, PEEKED_MAX};
use crate::runtime::sync::lock;
use crate::spec::Kind;

/// How often the check looks again while the new version is being tried.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How far the checks of one supervisor have come. A probe drops its check after a timeout, so this outlasts each of them.
#[derive(Default)]
pub(super) struct RolloutCheck(Mutex<Progress>);

#[derive(Clone, Default)]
struct Progress {
    /// Whether the node has been ready once. It serves traffic from then on, and the update is halted by refusing the next node instead.
    has_passed: bool,
    /// The kind for which a check has last failed.
    refused_for: Option<Kind>,
    /// For how long all verdicts have been undecided.
    patience: RolloutPatience,
}

impl RolloutCheck {
    pub(super) async fn run(&self, dispatcher: &Arc<Dispatcher>, scope: ScopeId) -> Result<(), RolloutError> {
        loop {
            let progress = lock(&self.0).clone();
            if progress.has_passed {
                return Ok(());
            }
            let verdict = verdict(dispatcher, scope, progress.refused_for).await?;
            if let Some(outcome) = self.advance(dispatcher, scope, verdict) {
                return outcome;
            }
            dispatcher.timers.sleep(POLL_INTERVAL).await;
        }
    }

    /// Records a verdict, also for the status. Returns the outcome of the check, unless that has to wait.
    fn advance(
        &self,
        dispatcher: &Arc<Dispatcher>,
        scope: ScopeId,
        verdict: RolloutVerdict,
    ) -> Option<Result<(), RolloutError>> {
        let now = dispatcher.with(|_, now| now);
        let mut progress = lock(&self.0);
        match verdict {
            // Another check has passed while this one read the table.
            _ if progress.has_passed => {}
            RolloutVerdict::Proceed => {}
            RolloutVerdict::Undecided { waiters } => {
                progress.patience.observe(now, waiters);
                if !progress.patience.is_exhausted() {
                    lock(&dispatcher.unready_rollouts).entry(scope).or_default();
                    return None;
                }
            }
            RolloutVerdict::Broken { kind, node, error } => {
                progress.refused_for = Some(kind.clone());
                progress.patience = RolloutPatience::default();
                let halted = HaltedRollout { kind: kind.clone(), node: node.clone(), error: error.clone() };
                lock(&dispatcher.unready_rollouts).insert(scope, Some(halted));
                return Some(Err(RolloutError::CannotStart { kind, node, error }));
            }
        }
        progress.has_passed = true;
        lock(&dispatcher.unready_rollouts).remove(&scope);
        Some(Ok(()))
    }
}

/// Reads the table page by page, so that the protocol loop is held up only briefly.
async fn verdict(
    dispatcher: &Dispatcher,
    scope: ScopeId,
    refused_for: Option<Kind>,
) -> Result<RolloutVerdict, Unavailable> {
    let rollout = survey(dispatcher, scope, refused_for).await?;
    Ok(rollout.map_or(RolloutVerdict::Proceed, |rollout| rollout.verdict()))
}

/// Collects the state of a rolling update. Returns `None` unless this node's version is on trial.
pub(super) async fn survey(
    dispatcher: &Dispatcher,
    scope: ScopeId,
    refused_for: Option<Kind>,
) -> Result<Option<Rollout>, Unavailable> {
    let Some(mut rollout) = dispatcher.read(move |node| node.rollout(scope, refused_for.clone())).await? else {
        return Ok(None);
    };
    loop {
        let next_page = move |node: &Node| {
            let mut rollout = rollout.clone();
            let needs_more = node.continue_rollout(scope, &mut rollout, PEEKED_MAX);
            (rollout, needs_more)
        };
        let (continued, needs_more) = dispatcher.read(next_page).await?;
        if !needs_more {
            return Ok(Some(continued));
        }
        rollout = continued;
        consume_budget().await;
    }
}
