//! A set of children that a user wants to run under one name, and nothing else beside them.

use std::fmt;

use twox_hash::XxHash3_64;

use super::sort::order_by_id;
use super::{ChildId, ChildSpec, NAME_BYTES_MAX, misfit};
use crate::error::ApplyError;

/// What ends the name of a set in the ids of its children.
const END_OF_NAME: u8 = b'/';

/// Which list of a set is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revision {
    /// As the user counts. The highest one counts.
    pub number: u64,
    /// A hash over the list.
    pub digest: u64,
}

/// The children of a set, checked.
#[derive(Clone, Debug)]
pub struct ChildSet {
    mark: ChildId,
    revision: Revision,
    children: Vec<ChildSpec>,
    /// Their places in the order of their ids.
    order: Vec<u32>,
}

impl ChildSet {
    /// Checks the children of a set. Costs a sort, and a hash over each spec.
    ///
    /// # Errors
    /// [`ApplyError`] for a name that can't be one, a child outside of the set, an id that is there twice, and a group that
    /// can't be spread.
    pub fn new(name: &str, revision: u64, children: impl IntoIterator<Item = ChildSpec>) -> Result<Self, ApplyError> {
        let bytes = [name.as_bytes(), &[END_OF_NAME]].concat();
        let is_name = !name.is_empty() && !name.as_bytes().contains(&END_OF_NAME) && bytes.len() < NAME_BYTES_MAX;
        let mark = ChildId::new(bytes).ok().filter(|_| is_name);
        let mark = mark.ok_or_else(|| ApplyError::SetName { name: name.into() })?;
        let children: Vec<ChildSpec> = children.into_iter().collect();
        let (order, repeated) = order_by_id(&children, ChildSpec::id);
        if let Some(twice) = repeated.first() {
            return Err(ApplyError::DuplicateChild { id: children[*twice as usize].id.clone() });
        }
        if let Some(other) = children.iter().find(|child| !is_under(&mark, &child.id)) {
            return Err(ApplyError::OutsideOfSet { id: other.id.clone(), set: name.into() });
        }
        if let Some((id, reason)) = misfit(&children) {
            return Err(ApplyError::Group { id: id.clone(), reason });
        }
        let mut scratch = Vec::new();
        let digest = children.iter().map(|child| digest(child, &mut scratch)).fold(0, u64::wrapping_add);
        Ok(ChildSet { mark, revision: Revision { number: revision, digest }, children, order })
    }

    /// The id under which the revision of the set is kept. No child of it can have this one.
    pub fn mark(&self) -> &ChildId {
        &self.mark
    }

    /// Which list this is.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The children, as they were given.
    pub fn children(&self) -> &[ChildSpec] {
        &self.children
    }

    /// Whether a child runs under the name of the set, and is not listed.
    pub fn lacks(&self, id: &ChildId) -> bool {
        is_under(&self.mark, id)
            && self.order.binary_search_by(|place| self.children[*place as usize].id.cmp(id)).is_err()
    }
}

/// Its name, its revision and how many children it has.
impl fmt::Display for ChildSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {} of {} with {} children", self.revision.number, self.mark, self.children.len())
    }
}

fn is_under(mark: &ChildId, id: &ChildId) -> bool {
    id.as_bytes().len() > mark.as_bytes().len() && id.as_bytes().starts_with(mark.as_bytes())
}

/// A hash over a child, with the form of its arguments that is the same in each process.
fn digest(child: &ChildSpec, scratch: &mut Vec<u8>) -> u64 {
    let spec = &child.spec;
    let policies = (&spec.kind, spec.restart, spec.shutdown, spec.max_restarts, spec.max_restart_window);
    let forms = child.forms();
    let args = forms.identifying().or(forms.plain).unwrap_or_default();
    scratch.clear();
    let encoded = postcard::to_io(&(&child.id, policies, &spec.node_selector, args), &mut *scratch);
    debug_assert!(encoded.is_ok(), "a spec can't fail to be encoded");
    XxHash3_64::oneshot(scratch)
}

/// What `Supervisor::apply` did, as numbers of children.
///
/// ```
/// let applied = haulout::Applied::default();
/// assert_eq!(applied.to_string(), "0 started, 0 updated, 0 terminated, 0 unchanged");
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applied {
    /// Those that are new.
    pub started: usize,
    /// Those that were live with another spec, which was replaced.
    pub updated: usize,
    /// Those that were live and not listed.
    pub terminated: usize,
    /// Those that were live with an equal spec.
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

    /// Goal: what can't be meant is refused by name. Method: names, ids outside of the set, and one twice.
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

    /// Goal: a set knows what it lacks, and nothing outside of it.
    #[test]
    fn what_is_not_listed_is_lacking() {
        let set = ChildSet::new("a", 1, ["a/1", "a/3"].map(child)).unwrap();
        let lacks = |id| set.lacks(&ChildId::new(id).unwrap());
        assert!(lacks("a/2") && lacks("a/1/2") && !lacks("a/1") && !lacks("a/") && !lacks("ab/2") && !lacks("b"));
    }

    /// Goal: one list has one digest, in whichever order it is given and each process writes a map; another list has another one.
    #[test]
    fn equal_lists_have_equal_digests() {
        let digest = |children: Vec<ChildSpec>| ChildSet::new("a", 1, children).unwrap().revision().digest;
        let with_map = |order: &[u8]| {
            let names = both(order, b"in order")[order.len()..].into();
            ChildSpec { names, ..ChildSpec::raw("a/1", "kind", order.to_vec()).unwrap() }
        };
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
