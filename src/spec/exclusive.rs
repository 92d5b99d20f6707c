//! The option that a child never has two authorised runs.

use super::error::SpecError;
use super::{ChildSpec, Spec};

/// The name of this option in the shared `haulout:options` label.
pub(crate) const EXCLUSIVE: &str = "exclusive";

impl Spec {
    /// Whether the child runs only while its node holds its lock in the store. See [`ChildSpec::exclusive`].
    pub fn is_exclusive(&self) -> bool {
        self.shared_options().any(|option| option == EXCLUSIVE)
    }

    pub(super) fn exclusive_error(&self) -> Option<SpecError> {
        (self.is_exclusive() && self.inits_first()).then_some(SpecError::ExclusiveInitFirst)
    }
}

impl ChildSpec {
    /// Runs the child only while its node holds the child's lock in the scope's store, so that it never has two authorised runs, whatever
    /// happens to the network or to a process. Default: both sides of a partition run the child, and so may a paused node.
    ///
    /// Each run gets a fencing token that is higher than all earlier ones. The cost is availability:
    ///
    /// - After a crash, the child starts again only when the dead node's lease has expired, 10 s by default. A planned move does not wait.
    /// - If a node cannot renew its lease for seven tenths of its length, its exclusive children are stopped. At nine tenths they are
    ///   aborted, whatever their [`Shutdown`](crate::Shutdown) policy is.
    /// - Nodes without the store do not run the child.
    ///
    /// The option is stored in the node selector under `haulout:options`, which counts as one of its 8 labels.
    ///
    /// ```
    /// use haulout::ChildSpec;
    ///
    /// let billing = ChildSpec::raw("billing", "billing", Vec::new())?.exclusive()?;
    /// assert!(billing.spec().is_exclusive());
    /// # Ok::<(), haulout::SpecError>(())
    /// ```
    ///
    /// # Errors
    /// [`SpecError::NodeSelector`] if the node selector is full, and [`SpecError::ExclusiveInitFirst`] if the spec has
    /// [`init_first`](Self::init_first). A node without a store refuses to start the child, with [`SpecError::ExclusiveWithoutStore`].
    #[doc(alias = "lock")]
    pub fn exclusive(self) -> Result<Self, SpecError> {
        self.with_shared_option(EXCLUSIVE)
    }
}
