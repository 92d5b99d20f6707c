//! From which size on a cluster is large.

/// Up to so many other members hear of every change directly; in larger clusters it spreads by gossip.
const FANOUT_MAX: usize = 16;

/// From which size on a cluster is large, so that what has to get around goes from one to the next.
///
/// It is the same for every node. A test may lower it, so that small clusters take the paths of large ones; without the
/// feature `simulation` it is a constant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fanout(usize);

impl Default for Fanout {
    fn default() -> Self {
        Fanout(FANOUT_MAX)
    }
}

impl Fanout {
    /// Up to so many other members hear of every change directly.
    pub fn at_most(members: usize) -> Self {
        Fanout(members)
    }

    /// How many other members hear of every change directly at most.
    #[inline]
    pub fn max(self) -> usize {
        if cfg!(any(test, feature = "simulation")) { self.0 } else { FANOUT_MAX }
    }
}
