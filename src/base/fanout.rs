//! The threshold between small and large clusters.
//!
//! In a small cluster every node sends changes and Asks directly to all others. In a large cluster the cost of that would be quadratic, so
//! these things differ:
//!
//! | | small | large | reason |
//! |---|---|---|---|
//! | changes | sent directly to every member | spread by gossip | |
//! | the claim of a new run | sent to all | gossip, and directly to the previous runner and to the members that wait for the child or watch it | Gossip takes up to a second |
//! | Asks | to all at once | paced | Simultaneous answers would fill the socket buffer |
//! | rounds that begin together | each asks immediately | several ask together | Each child of a batch would cost every member a datagram |
//! | an unknown child | every member is queried | the most likely owners are queried | |
//! | a member joins | every member pulls from it | it pulls, and the others compare roots first | One restart would make every node pull from the same one |
//! | a new node settles | it queries the members | each member reports to it whether it has settled | This halves the number of messages when all nodes start together |
//! | a member leaves | all members are notified directly | it also notifies the new owners of its children | The notification would be queued behind claims in gossip |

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
