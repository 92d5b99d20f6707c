//! The threshold between small and large clusters.

/// The most members that a node notifies of every change directly. In larger clusters, changes spread by gossip.
const FANOUT_MAX: usize = 16;

/// The cluster size above which changes spread by gossip.
///
/// All nodes use the same value. Tests can lower it, so that small clusters take the code paths of large ones. Without the `simulation`
/// feature it is a constant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fanout(usize);

impl Default for Fanout {
    fn default() -> Self {
        Fanout(FANOUT_MAX)
    }
}

impl Fanout {
    /// Creates a fanout that notifies up to `members` other members directly.
    pub fn at_most(members: usize) -> Self {
        Fanout(members)
    }

    /// Returns the most members that are notified of every change directly.
    #[inline]
    pub fn max(self) -> usize {
        if cfg!(any(test, feature = "simulation")) { self.0 } else { FANOUT_MAX }
    }
}
