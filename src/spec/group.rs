//! The option that puts a child into a group whose children are spread evenly.

use super::error::SpecError;
use super::options::{GROUP, INIT_FIRST, LEAVE_STAGE, option_in};
use super::{ChildId, ChildSpec, NAME_BYTES_MAX, Spec};
use crate::base::ordered::OrdMap;

/// The maximum number of children in a group. Any further children are placed as if they had no group.
pub const GROUP_CHILDREN_MAX: usize = 256;

/// Returns the first child in a list that conflicts with the earlier children of its group, and the error.
pub(crate) fn group_conflict(children: &[ChildSpec]) -> Option<(&ChildId, SpecError)> {
    let mut groups: OrdMap<&str, (&Spec, usize)> = OrdMap::new();
    for child in children {
        let Some(group) = child.spec.group() else { continue };
        let (first, count) = groups.entry(group).or_insert((&child.spec, 0));
        if let Some(error) = child.spec.group_conflict(first, *count) {
            return Some((&child.id, error));
        }
        *count += 1;
    }
    None
}

impl Spec {
    /// Whether the same nodes may run both specs, so that they can share a group.
    pub(crate) fn fits(&self, other: &Spec) -> bool {
        let matters = |pair: &&(Box<str>, Box<str>)| {
            let (name, _) = pair;
            ![LEAVE_STAGE, INIT_FIRST].contains(&&**name)
        };
        let own = self.own_selector();
        let others = other.own_selector();
        self.kind == other.kind && own.iter().filter(matters).eq(others.iter().filter(matters))
    }

    /// Returns the error if this spec cannot join its group, which has `count` children beginning with `first`.
    pub(crate) fn group_conflict(&self, first: &Spec, count: usize) -> Option<SpecError> {
        let group = self.group()?.into();
        if !self.fits(first) {
            return Some(SpecError::GroupDiffers { group, kind: first.kind.clone() });
        }
        (count >= GROUP_CHILDREN_MAX).then_some(SpecError::GroupFull { group })
    }

    /// Returns the child's group, if it has one. See [`ChildSpec::in_group`].
    pub fn group(&self) -> Option<&str> {
        option_in(&self.node_selector, GROUP)
    }

    /// Returns the error if the group name is invalid.
    pub(super) fn group_error(&self) -> Option<SpecError> {
        let len = self.group()?.len();
        (len == 0 || len > NAME_BYTES_MAX).then_some(SpecError::GroupLength { len })
    }
}

impl ChildSpec {
    /// Adds the child to the named group, whose children are spread evenly over the nodes of the scope. Default: no group.
    ///
    /// Groups are meant for a small number of heavy children. Without a group, each child is placed independently. That balances thousands
    /// of children well, but three children can easily end up on the same node. In a stable cluster, the numbers of a group's children on
    /// any two nodes of equal weight differ by at most one. Nodes with other weights get proportionally more or fewer.
    ///
    /// - A group has at most 256 children. They must have the same kind and [`node_selector`](Self::node_selector), and either all or none
    ///   of them must [stay](Self::staying) on their node. A start or update that violates this is refused ([`SpecError::GroupDiffers`],
    ///   [`SpecError::GroupFull`]). To change the kind or selector, update the children one at a time: those that differ from the oldest
    ///   child are placed without the group until the rest are updated.
    /// - Starting or ending a child may move other children of its group, usually one or two, so start a group's children together.
    ///   When a node joins or leaves, a few more children move than that node's share.
    /// - A [suspended](crate::manual::placement#suspending-a-child) child still counts for its node.
    /// - A [`Temporary`](crate::Restart::Temporary) child is never moved, so such a group stays balanced only until a child ends.
    ///
    /// The group is placed again whenever one of its children or a member is added or removed, which takes microseconds. The name is stored
    /// in the node selector as `haulout:group` and counts as one of its 8 labels.
    ///
    /// ```
    /// use haulout::ChildSpec;
    ///
    /// let consumers = (0..3).map(|n| ChildSpec::raw(format!("consumer-{n}"), "consumer", Vec::new())?.in_group("consumers"));
    /// let consumers: Vec<ChildSpec> = consumers.collect::<Result<_, _>>()?;
    /// assert_eq!(consumers[0].spec().group(), Some("consumers"));
    /// # Ok::<(), haulout::SpecError>(())
    /// ```
    ///
    /// # Errors
    /// [`SpecError::GroupLength`] if the name is empty or longer than 255 bytes, and [`SpecError::NodeSelector`] if the node selector is
    /// full.
    #[doc(alias = "spread", alias = "anti_affinity")]
    pub fn in_group(self, name: impl AsRef<str>) -> Result<Self, SpecError> {
        self.with_option(GROUP, Some(name.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::proto::testing::spec;

    /// Goal: a group and a node selector do not interfere. Method: set both, in either order, and set each twice.
    #[test]
    fn a_group_and_labels_are_independent() {
        let one = spec("id").in_group("a").unwrap().node_selector([("zone", "b")]).unwrap();
        let other = spec("id").node_selector([("zone", "b")]).unwrap().in_group("b").unwrap().in_group("a").unwrap();
        assert_eq!(one, other);
        assert_eq!(one.spec().group(), Some("a"));
        let labels = |zone: &str| vec![("zone".to_string(), zone.to_string())];
        assert!(one.spec().selects(&labels("b")) && !one.spec().selects(&labels("c")) && !one.spec().selects(&[]));
        assert_eq!(one.clone().node_selector([("zone", "c")]).unwrap().spec().group(), Some("a"));
        assert_eq!(spec("id").spec().group(), None);
    }

    /// Goal: a saved spec keeps its group and is validated like a new one. Method: a round trip, and an invalid name.
    #[test]
    fn a_saved_spec_keeps_its_group() {
        let one = spec("id").in_group("a").unwrap();
        assert_eq!(ChildSpec::from_parts("id", one.spec().clone()), Ok(one));
        let forged = Spec { node_selector: Box::new([(GROUP.into(), "".into())]), ..spec("id").spec };
        assert_eq!(ChildSpec::from_parts("id", forged), Err(SpecError::GroupLength { len: 0 }));
    }

    /// Goal: a list whose children cannot share a group is refused. Method: one child too many, one of another kind, and a valid list.
    #[test]
    fn lists_are_checked() {
        let named = |n: usize| ChildSpec::raw(n.to_string(), "kind", "").unwrap().in_group("a").unwrap();
        let mut list: Vec<_> = (0..=GROUP_CHILDREN_MAX).map(named).collect();
        assert_eq!(group_conflict(&list), Some((&list[256].id, SpecError::GroupFull { group: "a".into() })));
        list[256] = list[256].clone().in_group("b").unwrap();
        assert_eq!(group_conflict(&list), None);
        list[1] = ChildSpec::raw("1", "other", "").unwrap().in_group("a").unwrap();
        let differs = SpecError::GroupDiffers { group: "a".into(), kind: list[0].spec.kind.clone() };
        assert_eq!(group_conflict(&list), Some((&list[1].id, differs)));
    }

    /// Goal: the length of a group name is validated, and the name counts as a label.
    #[test]
    fn names_are_checked() {
        for len in [0, NAME_BYTES_MAX + 1] {
            assert_eq!(spec("id").in_group("x".repeat(len)), Err(SpecError::GroupLength { len }));
        }
        assert!(spec("id").in_group("x".repeat(NAME_BYTES_MAX)).is_ok());
        let labels = |count: usize| spec("id").node_selector((0..count).map(|n| (n.to_string(), "")));
        assert!(labels(7).unwrap().in_group("a").is_ok());
        assert_matches!(labels(8).unwrap().in_group("a"), Err(SpecError::NodeSelector { labels: 9, .. }));
    }
}
