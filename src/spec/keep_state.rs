//! The option to keep a child's handed-over state when its spec is replaced.

use super::{ChildSpec, Spec};
use crate::error::SpecError;

/// Its name among the options that share one pair of the node selector.
pub(crate) const KEEP_STATE: &str = "keep-state";

impl Spec {
    /// Whether the child keeps its state across updates: see [`ChildSpec::keep_state`].
    pub fn keeps_state(&self) -> bool {
        self.shared_options().any(|option| option == KEEP_STATE)
    }
}

impl ChildSpec {
    /// Keeps the state that the child hands over when its spec is replaced, by `update_child`, `or_update` or `apply`. Default: the first
    /// run of the new spec begins without state.
    ///
    /// - The state is kept if the old or the new spec has this option, so a rollback keeps it too. To begin anew, terminate the child and
    ///   start it again.
    /// - Start-up children need no option: they keep their state when their list changes.
    /// - Nodes of versions 0.1.0 and 0.1.1 do not run such children.
    ///
    /// It takes one of the 8 labels of the node selector, `haulout:options`.
    ///
    /// ```
    /// use haulout::ChildSpec;
    ///
    /// let room = ChildSpec::raw("room-7", "room", Vec::new())?.keep_state()?;
    /// assert!(room.spec().keeps_state());
    /// # Ok::<(), haulout::SpecError>(())
    /// ```
    ///
    /// # Errors
    /// [`SpecError::NodeSelector`] if the labels of the node selector leave no room for it.
    pub fn keep_state(self) -> Result<Self, SpecError> {
        self.with_shared_option(KEEP_STATE)
    }
}
