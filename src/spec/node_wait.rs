//! Children that wait for their node when it is gone: how a spec says for how long.

use std::time::Duration;

use super::options::{NODE_WAIT, option_in};
use super::{ChildSpec, Restart, Spec};
use crate::error::SpecError;

/// The longest time for which a child can wait for its node. A node that stays away for longer was taken away rather than restarted, and
/// members have to remember it until nobody waits any more.
pub const NODE_WAIT_MAX: Duration = Duration::from_secs(3600);

/// The time that a text names, written as this node would write it: equal times have to be equal specs.
fn read(text: &str) -> Option<Duration> {
    let millis = text.parse().ok().filter(|millis: &u64| millis.to_string() == text)?;
    Some(Duration::from_millis(millis)).filter(|wait| !wait.is_zero() && *wait <= NODE_WAIT_MAX)
}

/// Why the value of the option can't be one, if so.
pub(super) fn node_wait_error(spec: &Spec) -> Option<SpecError> {
    let text = option_in(&spec.node_selector, NODE_WAIT)?;
    match spec.group() {
        _ if read(text).is_none() => Some(SpecError::NodeWait { text: text.into() }),
        Some(group) => Some(SpecError::NodeWaitInGroup { group: group.into() }),
        None => None,
    }
}

impl Spec {
    /// How long the child waits for its node when that is gone, if it does: see [`ChildSpec::wait_for_node`].
    pub fn waits_for_node(&self) -> Option<Duration> {
        option_in(&self.node_selector, NODE_WAIT).and_then(read)
    }

    /// The same for a child that this makes a difference to: what has no second run waits for none, and what is spread with a group has no
    /// node of its own.
    pub(crate) fn node_wait(&self) -> Option<Duration> {
        let wait = self.waits_for_node()?;
        (self.restart != Restart::Temporary && self.group().is_none()).then_some(wait)
    }
}

impl ChildSpec {
    /// Has the child wait for its node when that leaves or crashes, for so long at most. Default: it starts on another node at once, and
    /// moves back when the first one is there again.
    ///
    /// For nodes whose names come back, as those of a Kubernetes StatefulSet, and children that can be down for a while better than they can
    /// move twice. The time counts from when the other members know that the node is gone. If a node of the same name joins within it, with
    /// whichever address, it starts the child. Otherwise the child starts elsewhere.
    ///
    /// - **While it waits, the child runs nowhere,** also after a crash. So choose little more than a restart of your service takes.
    /// - Where names do not come back, it waits in vain whenever its node leaves.
    /// - `Supervisor::why_not_running` and listings name the node for which a child waits.
    /// - It waits no longer once it was updated, or when the node is back and can't run it any more.
    /// - It waits only for a node to which placement would assign it again. One that [stayed](Self::staying) elsewhere starts at once.
    /// - It belongs to nodes by their names: in a deployment no other one takes it over with the place of an older node.
    /// - A node that joins while the other one is leaving may not know that yet, and starts the child.
    /// - A [`Temporary`](crate::Restart::Temporary) child waits for nothing, since it never starts again.
    /// - Nodes of version 0.1.0 do not run such children.
    ///
    /// It counts as one of the 8 labels of the node selector, and is found there under `haulout:node-wait`, in milliseconds.
    ///
    /// ```
    /// use std::time::Duration;
    /// use haulout::ChildSpec;
    ///
    /// let shard = ChildSpec::raw("shard-7", "shard", Vec::new())?.wait_for_node(Duration::from_secs(60))?;
    /// assert_eq!(shard.spec().waits_for_node(), Some(Duration::from_secs(60)));
    /// # Ok::<(), haulout::SpecError>(())
    /// ```
    ///
    /// # Errors
    /// [`SpecError::NodeWait`] for less than a millisecond or more than an hour, [`SpecError::NodeWaitInGroup`] for a child of a
    /// [group](Self::in_group), and [`SpecError::NodeSelector`] if the labels of the node selector leave no room for it.
    pub fn wait_for_node(self, wait_max: Duration) -> Result<Self, SpecError> {
        self.with_option(NODE_WAIT, Some(&wait_max.as_millis().to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec() -> ChildSpec {
        ChildSpec::raw("id", "kind", "").unwrap()
    }

    /// Goal: times come back as they were given, and those that make no sense are refused with the reason. Method: the first and the last that
    /// can be, and their neighbours.
    #[test]
    fn times_are_kept_or_refused() {
        let millis = Duration::from_millis;
        for wait in [millis(1), millis(59_999), NODE_WAIT_MAX] {
            let child = spec().wait_for_node(millis(7)).unwrap().wait_for_node(wait).unwrap();
            assert_eq!(child.spec().waits_for_node(), Some(wait));
            assert_eq!(ChildSpec::from_parts("id", child.spec().clone()), Ok(child));
        }
        for (wait, text) in [(Duration::ZERO, "0"), (NODE_WAIT_MAX + millis(1), "3600001")] {
            assert_eq!(spec().wait_for_node(wait), Err(SpecError::NodeWait { text: text.into() }));
        }
        assert!(spec().wait_for_node(Duration::MAX).is_err());
        assert_eq!(spec().spec().waits_for_node(), None);
    }

    /// Goal: a child of a group can't wait, in whichever order the two are asked for, and what another version may send harms nobody.
    #[test]
    fn a_child_of_a_group_does_not_wait() {
        let refused = SpecError::NodeWaitInGroup { group: "a".into() };
        let wait = Duration::from_secs(5);
        assert_eq!(spec().in_group("a").unwrap().wait_for_node(wait), Err(refused.clone()));
        let waiting = spec().wait_for_node(wait).unwrap();
        assert_eq!(waiting.clone().in_group("a"), Err(refused));
        assert_eq!(waiting.spec().node_wait(), Some(wait));
        assert_eq!(waiting.restart(Restart::Temporary).spec().node_wait(), None);
        for text in ["", "0", "+1", "01", "1s", "3600001", "99999999999999999999"] {
            let forged = Spec { node_selector: Box::new([(NODE_WAIT.into(), text.into())]), ..spec().spec };
            assert_eq!(forged.waits_for_node(), None, "{text}");
            assert_eq!(ChildSpec::from_parts("id", forged), Err(SpecError::NodeWait { text: text.into() }));
        }
    }
}
