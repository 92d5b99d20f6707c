//! Notices that the rows which a new release has written can run nowhere.
//!
//! If a release changes the type of its rows, the old nodes can't decode what its lister writes. If the rows then keep failing on the new
//! nodes too, the lister has to go back to an old node, which writes them in the old form again.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::runtime::api::rollout::survey;
use crate::runtime::child::context::ChildContext;
use crate::runtime::sync::lock;
use crate::spec::Kind;

/// How often the rows are checked while their kind has not worked on a new version.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The error with which the rows of a list have failed on this node's version. It outlives the run of the lister, because each further try
/// would stop all rows again.
#[derive(Default)]
pub(super) struct BrokenRows(Mutex<Option<Arc<str>>>);

impl BrokenRows {
    /// Resolves when the rows turn out to be broken. That never happens outside a rolling update.
    pub(super) async fn detect(&self, ctx: &ChildContext, row_kind: &Kind) {
        while lock(&self.0).is_none()
            && let Ok(Some(rollout)) = survey(ctx.dispatcher(), ctx.scope_id(), None).await
            && rollout.is_unproven(row_kind)
        {
            if let Some(error) = rollout.error_without_fallback(row_kind) {
                *lock(&self.0) = Some(error);
                return;
            }
            ctx.dispatcher().timers.sleep(CHECK_INTERVAL).await;
        }
        std::future::pending().await
    }

    /// Returns why this node must not write the rows, for as long as a member with another version can.
    pub(super) async fn objection(&self, ctx: &ChildContext, row_kind: &Kind) -> Option<String> {
        let error = lock(&self.0).clone()?;
        let scope = ctx.scope_id();
        let members = ctx.dispatcher().read(move |node| (node.identity().instance, node.members(scope))).await;
        let (me, members) = members.ok()?;
        let own = members.iter().find(|member| member.instance == me)?;
        if !members.iter().any(|member| member.version != own.version && member.kinds.contains(row_kind)) {
            *lock(&self.0) = None;
            return None;
        }
        Some(format!("its rows keep failing on this version, and the earlier version can't read them: {error}"))
    }
}
