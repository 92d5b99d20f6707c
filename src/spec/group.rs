//! Groups of children that are spread evenly: how a spec names its group.

use std::collections::BTreeMap;

use super::options::{GROUP, INIT_FIRST, LEAVE_STAGE, option_in};
use super::{ChildId, ChildSpec, NAME_BYTES_MAX, Spec};
use crate::error::SpecError;

/// The most children that are spread as one group. Further ones are placed as if they had none.
pub const GROUP_CHILDREN_MAX: usize = 256;

/// The first child of a list that can't be in its group beside those before it, and why.
pub(crate) fn misfit(children: &[ChildSpec]) -> Option<(&ChildId, SpecError)> {
    let mut groups: BTreeMap<&str, (&Spec, usize)> = BTreeMap::new();
    children.iter().find_map(|child| {
        let (first, count) = groups.entry(child.spec.group()?).or_insert((&child.spec, 0));
        *count += 1;
        Some((&child.id, child.spec.misfit(first, *count - 1)?))
    })
}

impl Spec {
    /// Whether the same nodes may run both, so that they can be spread together.
    pub(crate) fn fits(&self, other: &Spec) -> bool {
        let matters = |pair: &&(Box<str>, Box<str>)| ![LEAVE_STAGE, INIT_FIRST].contains(&&*pair.0);
        let [one, other_one] = [self, other].map(|spec| spec.node_selector.iter().filter(matters));
        self.kind == other.kind && one.eq(other_one)
    }

    /// Why a child can't be in its group, which has this first child and so many in all.
    pub(crate) fn misfit(&self, first: &Spec, count: usize) -> Option<SpecError> {
        let group = self.group()?.into();
        if !self.fits(first) {
            return Some(SpecError::GroupDiffers { group, kind: first.kind.clone() });
        }
        (count >= GROUP_CHILDREN_MAX).then_some(SpecError::GroupFull { group })
    }

    /// The group with which the child is spread evenly, if it has one: see [`ChildSpec::in_group`].
    pub fn group(&self) -> Option<&str> {
        option_in(&self.node_selector, GROUP)
    }

    /// What is wrong with the name of its group.
    pub(super) fn group_error(&self) -> Option<SpecError> {
        let len = self.group()?.len();
        (len == 0 || len > NAME_BYTES_MAX).then_some(SpecError::GroupLength { len })
    }
}

impl ChildSpec {
    /// Puts the child into a group of this name, whose children are spread evenly over the nodes of the scope. Default: none.
    ///
    /// Without a group each child is placed by itself. That is fair to thousands of children, while three of them may well meet on one
    /// node. At rest the numbers of children that two nodes have of a group differ by at most one, and nodes of other weights have more
    /// or less of them accordingly. Meant for few and heavy children.
    ///
    /// - All children of a group must have the same kind and the same [`node_selector`](Self::node_selector), all or none of them
    ///   [stay](Self::staying) where they run, and there may be 256 of them. A start or an update that would break this is refused
    ///   ([`SpecError::GroupDiffers`], [`SpecError::GroupFull`]). To change kind or selector, update one child after the other: those
    ///   that differ from the oldest one are placed without the group until the others have followed.
    /// - A child that starts or ends may move others of its group, mostly one or two. So start those that belong together at
    ///   once. `docs/placement.md` has the figures.
    /// - A [`Temporary`](crate::Restart::Temporary) child is never moved, so the group is even only as long as none ends.
    /// - Nodes of version 0.1.0 do not run children of groups.
    ///
    /// What it costs: whenever a child of the group or a member comes or goes, the group is placed again, which takes microseconds. The
    /// name counts as one of the 8 labels of the node selector, and is found there under `haulout:group`.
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
    /// [`SpecError::GroupLength`] unless the name has 1 to 255 bytes, and [`SpecError::NodeSelector`] if the labels of the node selector
    /// leave no room for it.
    pub fn in_group(self, name: impl AsRef<str>) -> Result<Self, SpecError> {
        self.with_option(GROUP, Some(name.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec() -> ChildSpec {
        ChildSpec::raw("id", "kind", "").unwrap()
    }

    /// Goal: a group and a node selector do not get in each other's way. Method: both, in either order, and each given twice.
    #[test]
    fn a_group_and_labels_are_independent() {
        let one = spec().in_group("a").unwrap().node_selector([("zone", "b")]).unwrap();
        let other = spec().node_selector([("zone", "b")]).unwrap().in_group("b").unwrap().in_group("a").unwrap();
        assert_eq!(one, other);
        assert_eq!(one.spec().group(), Some("a"));
        let labels = |zone: &str| vec![("zone".to_string(), zone.to_string())];
        assert!(one.spec().selects(&labels("b")) && !one.spec().selects(&labels("c")) && !one.spec().selects(&[]));
        assert_eq!(one.clone().node_selector([("zone", "c")]).unwrap().spec().group(), Some("a"));
        assert_eq!(spec().spec().group(), None);
    }

    /// Goal: what was saved comes back with its group, and is checked as if it were new. Method: there and back, and a forged name.
    #[test]
    fn a_saved_spec_keeps_its_group() {
        let one = spec().in_group("a").unwrap();
        assert_eq!(ChildSpec::from_parts("id", one.spec().clone()), Ok(one));
        let forged = Spec { node_selector: Box::new([(GROUP.into(), "".into())]), ..spec().spec };
        assert_eq!(ChildSpec::from_parts("id", forged), Err(SpecError::GroupLength { len: 0 }));
    }

    /// Goal: a list with children that can't be spread together is refused. Method: one child too many, one of another kind, and neither.
    #[test]
    fn lists_are_checked() {
        let named = |n: usize| ChildSpec::raw(n.to_string(), "kind", "").unwrap().in_group("a").unwrap();
        let mut list: Vec<_> = (0..=GROUP_CHILDREN_MAX).map(named).collect();
        assert_eq!(misfit(&list), Some((&list[256].id, SpecError::GroupFull { group: "a".into() })));
        list[256] = list[256].clone().in_group("b").unwrap();
        assert_eq!(misfit(&list), None);
        list[1] = ChildSpec::raw("1", "other", "").unwrap().in_group("a").unwrap();
        let differs = SpecError::GroupDiffers { group: "a".into(), kind: list[0].spec.kind.clone() };
        assert_eq!(misfit(&list), Some((&list[1].id, differs)));
    }

    /// Goal: names are checked like other names, and so is the room for them.
    #[test]
    fn names_are_checked() {
        for len in [0, NAME_BYTES_MAX + 1] {
            assert_eq!(spec().in_group("x".repeat(len)), Err(SpecError::GroupLength { len }));
        }
        assert!(spec().in_group("x".repeat(NAME_BYTES_MAX)).is_ok());
        let labels = |count: usize| spec().node_selector((0..count).map(|n| (n.to_string(), "")));
        assert!(labels(7).unwrap().in_group("a").is_ok());
        assert!(matches!(labels(8).unwrap().in_group("a"), Err(SpecError::NodeSelector { labels: 9, .. })));
    }
}
