//! A named set of children, which `Supervisor::apply` makes the only children under that name.

use std::fmt;
use std::sync::Arc;

use twox_hash::XxHash3_64;

use super::sort::order_by_id;
use super::{ChildId, ChildSpec, NAME_BYTES_MAX, group_conflict};
use crate::base::postcard_writer;
use crate::error::ApplyError;

/// Separates the set name from the rest of a child's id.
const END_OF_NAME: u8 = b'/';

/// Identifies one version of a set's list of children.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revision {
    /// The user's revision number. The highest one wins.
    pub number: u64,
    /// A hash of the list.
    pub digest: u64,
}

impl Revision {
    /// Whether the list is not empty. The digest is a sum over the children.
    pub(crate) fn has_children(self) -> bool {
        self.digest != 0
    }
}

/// The validated children of a set.
#[derive(Clone, Debug)]
pub struct ChildSet {
    mark: ChildId,
    revision: Revision,
    children: Arc<Vec<ChildSpec>>,
    /// The indices of `children`, sorted by id.
    order: Vec<u32>,
    /// Whether it takes the place of another list with the same revision number.
    pub(crate) replaces_list: bool,
}

impl ChildSet {
    /// Validates the children of a set. Costs a sort, and a hash of each spec.
    ///
    /// # Errors
    /// [`ApplyError`] for an invalid name, a child outside the set, a duplicate id, or a conflict within a group.
    pub fn new(name: &str, revision: u64, children: impl IntoIterator<Item = ChildSpec>) -> Result<Self, ApplyError> {
        let bytes = [name.as_bytes(), &[END_OF_NAME]].concat();
        let is_name = !name.is_empty() && !name.as_bytes().contains(&END_OF_NAME) && bytes.len() < NAME_BYTES_MAX;
        let mark = match ChildId::new(bytes) {
            Ok(mark) if is_name => mark,
            _ => return Err(ApplyError::SetName { name: name.into() }),
        };

        let children: Vec<ChildSpec> = children.into_iter().collect();
        let (order, repeated) = order_by_id(&children, ChildSpec::id);
        if let Some(twice) = repeated.first() {
            return Err(ApplyError::DuplicateChild { id: children[*twice as usize].id.clone() });
        }
        if let Some(other) = children.iter().find(|child| !is_under(&mark, &child.id)) {
            return Err(ApplyError::OutsideOfSet { id: other.id.clone(), set: name.into() });
        }
        if let Some((id, reason)) = group_conflict(&children) {
            return Err(ApplyError::Group { id: id.clone(), reason });
        }

        let mut scratch = Vec::new();
        let digest = children.iter().map(|child| digest(child, &mut scratch)).fold(0, u64::wrapping_add);
        let revision = Revision { number: revision, digest };
        Ok(ChildSet { mark, revision, children: Arc::new(children), order, replaces_list: false })
    }

    /// Returns the id under which the set's revision is stored. No child of the set can have this id.
    pub fn mark(&self) -> &ChildId {
        &self.mark
    }

    /// Returns the revision of this list.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the children in the order in which they were given.
    pub fn children(&self) -> &[ChildSpec] {
        &self.children
    }

    /// Returns the children for a caller that needs them after it has passed the set on.
    #[cfg(feature = "runtime")]
    pub(crate) fn shared_children(&self) -> Arc<Vec<ChildSpec>> {
        self.children.clone()
    }

    /// Lets this list take the place of another one with the same revision number.
    #[cfg(feature = "runtime")]
    pub(crate) fn replacing_list(self) -> Self {
        ChildSet { replaces_list: true, ..self }
    }

    /// Whether `id` has the set's prefix but is not in the list.
    pub fn lacks(&self, id: &ChildId) -> bool {
        is_under(&self.mark, id)
            && self.order.binary_search_by(|index| self.children[*index as usize].id.cmp(id)).is_err()
    }
}

/// Shows the name, the revision and the number of children.
impl fmt::Display for ChildSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {} of {} with {} children", self.revision.number, self.mark, self.children.len())
    }
}

fn is_under(mark: &ChildId, id: &ChildId) -> bool {
    id.as_bytes().len() > mark.as_bytes().len() && id.as_bytes().starts_with(mark.as_bytes())
}

/// Hashes a child, using the form of its arguments that is the same in every process.
fn digest(child: &ChildSpec, scratch: &mut Vec<u8>) -> u64 {
    let spec = child.spec.without_names_check();
    let policies = (&spec.kind, spec.restart, spec.shutdown, spec.max_restarts, spec.max_restart_window);
    let args = child.forms().digested();
    scratch.clear();
    postcard_writer::append(scratch, &(&child.id, policies, &spec.node_selector, args));
    XxHash3_64::oneshot(scratch)
}

/// The result of `Supervisor::apply`: how many children it started, updated, terminated and left unchanged.
///
/// ```
/// let applied = haulout::Applied::default();
/// assert_eq!(applied.to_string(), "0 started, 0 updated, 0 terminated, 0 unchanged");
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applied {
    /// The number of new children.
    pub started: usize,
    /// The number of existing children whose spec was replaced.
    pub updated: usize,
    /// The number of existing children that were not in the list.
    pub terminated: usize,
    /// The number of existing children that already had an equal spec.
    pub unchanged: usize,
}

impl fmt::Display for Applied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Applied { started, updated, terminated, unchanged } = self;
        write!(f, "{started} started, {updated} updated, {terminated} terminated, {unchanged} unchanged")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::argument_forms::both;

    fn child(id: &str) -> ChildSpec {
        ChildSpec::raw(id, "kind", "").unwrap()
    }

    /// Goal: an invalid set is refused with a specific error. Method: invalid names, ids outside the set, and a duplicate id.
    #[test]
    fn sets_are_checked() {
        for name in ["", "a/b", "/", &"x".repeat(254)] {
            let refused = ChildSet::new(name, 1, []).map(drop);
            assert_eq!(refused, Err(ApplyError::SetName { name: name.into() }));
        }
        for id in ["b/1", "a", "a/", "ab/1"] {
            let refused = ChildSet::new("a", 1, [child("a/1"), child(id)]).map(drop);
            let id = ChildId::new(id).unwrap();
            assert_eq!(refused, Err(ApplyError::OutsideOfSet { id, set: "a".into() }));
        }
        let twice = ChildSet::new("a", 1, ["a/1", "a/2", "a/1"].map(child)).map(drop);
        assert_eq!(twice, Err(ApplyError::DuplicateChild { id: ChildId::new("a/1").unwrap() }));
    }

    /// Goal: `lacks` is true only for unlisted ids inside the set.
    #[test]
    fn a_set_lacks_only_unlisted_ids_with_its_prefix() {
        let set = ChildSet::new("a", 1, ["a/1", "a/3"].map(child)).unwrap();
        let lacks = |id| set.lacks(&ChildId::new(id).unwrap());
        assert!(lacks("a/2") && lacks("a/1/2") && !lacks("a/1") && !lacks("a/") && !lacks("ab/2") && !lacks("b"));
    }

    /// Goal: the digest does not depend on the order of the children or of map entries, and different lists have different digests.
    #[test]
    fn equal_lists_have_equal_digests() {
        let digest = |children: Vec<ChildSpec>| ChildSet::new("a", 1, children).unwrap().revision().digest;
        let with_map = |order: &[u8]| ChildSpec::raw("a/1", "kind", both(order, b"in order")).unwrap();
        let first = digest(vec![with_map(b"xy"), child("a/2")]);
        assert_eq!(first, digest(vec![child("a/2"), with_map(b"yx")]));
        let others = [
            vec![child("a/2")],
            vec![child("a/1"), child("a/2")],
            vec![with_map(b"xy"), child("a/2").restart(crate::Restart::Transient)],
            vec![with_map(b"xy"), child("a/3")],
        ];
        for other in others {
            assert_ne!(first, digest(other));
        }
    }
}
