//! The option that makes a child wait for its node to return.

use std::time::Duration;

use super::error::SpecError;
use super::options::{NODE_WAIT, option_in};
use super::{ChildSpec, Restart, Spec};

/// The maximum time that a child can wait for its node: one hour.
///
/// A node that is away for longer was removed rather than restarted, and members must remember it for as long as a child is waiting.
pub const NODE_WAIT_MAX: Duration = Duration::from_hours(1);

/// Parses a wait time. Only the canonical form is accepted, so that equal times give equal specs.
fn parse(text: &str) -> Option<Duration> {
    let millis: u64 = text.parse().ok()?;
    let wait = Duration::from_millis(millis);
    let is_valid = millis.to_string() == text && !wait.is_zero() && wait <= NODE_WAIT_MAX;
    is_valid.then_some(wait)
}

/// Returns the error if the option is invalid for this spec.
pub(super) fn node_wait_error(spec: &Spec) -> Option<SpecError> {
    let text = option_in(&spec.node_selector, NODE_WAIT)?;
    if parse(text).is_none() {
        return Some(SpecError::NodeWait { text: text.into() });
    }
    let group = spec.group()?;
    Some(SpecError::NodeWaitInGroup { group: group.into() })
}

impl Spec {
    /// Returns how long the child waits for its node to return, or `None` if it does not wait. See [`ChildSpec::wait_for_node`].
    pub fn waits_for_node(&self) -> Option<Duration> {
        option_in(&self.node_selector, NODE_WAIT).and_then(parse)
    }

    /// Returns the effective wait time. A Temporary child has no second run and a child in a group has no fixed node, so neither waits.
    pub(crate) fn node_wait(&self) -> Option<Duration> {
        let wait = self.waits_for_node()?;
        (self.restart != Restart::Temporary && self.group().is_none()).then_some(wait)
    }
}

impl ChildSpec {
    /// Makes the child wait up to `wait_max` for its node to return after that node leaves or crashes. Default: the child starts on another
    /// node immediately, and moves back when its node returns.
    ///
    /// Use this if node names survive restarts, as in a Kubernetes StatefulSet, and a short downtime costs less than moving twice. The wait
    /// begins when the other members learn that the node is gone. If a node with the same name joins in time, at any address, it starts the
    /// child. Otherwise the child starts elsewhere.
    ///
    /// - **The child does not run while it waits,** even after a crash. Choose a time only slightly longer than a restart of your service.
    /// - If node names are not reused, the child waits for the full time whenever its node leaves.
    /// - `Supervisor::why_not_running` and listings show which node a child is waiting for.
    /// - The wait ends when the child is updated, or when the node returns and can no longer run it.
    /// - The child waits only for a node to which placement would assign it again. A child that [stayed](Self::staying) on another node
    ///   starts immediately.
    /// - The child is tied to the node's name: in a rolling update, a new node that replaces an older one does not take it over.
    /// - A node that joins while the child's node is leaving may not know about the wait yet, and then starts the child.
    /// - A [`Temporary`](crate::Restart::Temporary) child never waits, because it is never restarted.
    ///
    /// The time is stored in the node selector as `haulout:node-wait`, in milliseconds, and counts as one of its 8 labels.
    ///
    /// ```
    /// use std::time::Duration;
    /// use haulout::ChildSpec;
    ///
    /// let shard = ChildSpec::raw("shard-7", "shard", Vec::new())?.wait_for_node(Duration::from_mins(1))?;
    /// assert_eq!(shard.spec().waits_for_node(), Some(Duration::from_mins(1)));
    /// # Ok::<(), haulout::SpecError>(())
    /// ```
    ///
    /// # Errors
    /// [`SpecError::NodeWait`] if `wait_max` is less than 1 ms or more than an hour, [`SpecError::NodeWaitInGroup`] if the child is in a
    /// [group](Self::in_group), and [`SpecError::NodeSelector`] if the node selector is full.
    pub fn wait_for_node(self, wait_max: Duration) -> Result<Self, SpecError> {
        self.with_option(NODE_WAIT, Some(&wait_max.as_millis().to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::spec;

    /// Goal: valid times are preserved, and invalid ones are refused with the reason. Method: both ends of the range, and their neighbours.
    #[test]
    fn times_are_kept_or_refused() {
        let millis = Duration::from_millis;
        for wait in [millis(1), millis(59_999), NODE_WAIT_MAX] {
            let child = spec("id").wait_for_node(millis(7)).unwrap().wait_for_node(wait).unwrap();
            assert_eq!(child.spec().waits_for_node(), Some(wait));
            assert_eq!(ChildSpec::from_parts("id", child.spec().clone()), Ok(child));
        }
        for (wait, text) in [(Duration::ZERO, "0"), (NODE_WAIT_MAX + millis(1), "3600001")] {
            assert_eq!(spec("id").wait_for_node(wait), Err(SpecError::NodeWait { text: text.into() }));
        }
        assert!(spec("id").wait_for_node(Duration::MAX).is_err());
        assert_eq!(spec("id").spec().waits_for_node(), None);
    }

    /// Goal: a group and a wait exclude each other in either order, and invalid values from another version are harmless.
    #[test]
    fn a_child_of_a_group_does_not_wait() {
        let refused = SpecError::NodeWaitInGroup { group: "a".into() };
        let wait = Duration::from_secs(5);
        assert_eq!(spec("id").in_group("a").unwrap().wait_for_node(wait), Err(refused.clone()));
        let waiting = spec("id").wait_for_node(wait).unwrap();
        assert_eq!(waiting.clone().in_group("a"), Err(refused));
        assert_eq!(waiting.spec().node_wait(), Some(wait));
        assert_eq!(waiting.restart(Restart::Temporary).spec().node_wait(), None);
        for text in ["", "0", "+1", "01", "1s", "3600001", "99999999999999999999"] {
            let forged = Spec { node_selector: Box::new([(NODE_WAIT.into(), text.into())]), ..spec("id").spec };
            assert_eq!(forged.waits_for_node(), None, "{text}");
            assert_eq!(ChildSpec::from_parts("id", forged), Err(SpecError::NodeWait { text: text.into() }));
        }
    }
}
