//! The option to keep a child's handed-over state when its spec is replaced.

use super::error::SpecError;
use super::{ChildSpec, Spec};

/// The name of this option in the shared `haulout:options` label.
pub(crate) const KEEP_STATE: &str = "keep-state";

impl Spec {
    /// Whether the child keeps its state across updates. See [`ChildSpec::keep_state`].
    pub fn keeps_state(&self) -> bool {
        self.shared_options().any(|option| option == KEEP_STATE)
    }
}

impl ChildSpec {
    /// Keeps the child's handed-over state when `update_child`, `or_update` or `apply` replaces its spec. Default: the first run with the
    /// new spec starts without state.
    ///
    /// - The state is kept if either the old or the new spec has this option, so it also survives a rollback. To discard it, terminate the
    ///   child and start it again.
    /// - Start-up children do not need this option: they always keep their state when their list changes.
    ///
    /// The option is stored in the node selector under `haulout:options`, which counts as one of its 8 labels.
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
    /// [`SpecError::NodeSelector`] if the node selector is full.
    pub fn keep_state(self) -> Result<Self, SpecError> {
        self.with_shared_option(KEEP_STATE)
    }
}
