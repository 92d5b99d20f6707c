//! Compares a list of children with the specs that another version of the service has written for the same list.
//!
//! The revision of a set stores only a digest of its list, and that changes when the type of the arguments gains or loses a field. So
//! [`as_written_before`] rebuilds the list as the other version wrote it. If that has the stored digest, the lists are equal in the fields
//! that both have. A wrong guess here changes the digest, so it can only cause a refusal.

mod tree;

use bytes::Bytes;

use self::tree::Tree;
use super::sorted::sorted;
use crate::base::ordered::OrdMap;
use crate::spec::{ARGS_BYTES_MAX, ChildSpec, Forms, Kind, Spec};

#[cfg(test)]
mod tests;

/// How a listed child relates to the spec that the scope holds for its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    Equal,
    /// Their types differ, and they are equal in the fields that both have.
    OtherVersion,
    /// They differ in more than that, or the scope holds no such child.
    Different,
}

/// A listed child, and what the scope holds for its id.
pub(crate) struct Compared<'a> {
    listed: &'a ChildSpec,
    held: Option<&'a ChildSpec>,
    relation: Relation,
}

impl<'a> Compared<'a> {
    /// Compares both. This decodes arguments, which is user code.
    pub(crate) fn new(listed: &'a ChildSpec, held: Option<&'a ChildSpec>) -> Self {
        let relation = held.map_or(Relation::Different, |held| relation(listed, held));
        Compared { listed, held, relation }
    }

    pub(crate) fn relation(&self) -> Relation {
        self.relation
    }
}

fn relation(listed: &ChildSpec, held: &ChildSpec) -> Relation {
    if !listed.spec.is_same_except_arguments(&held.spec) {
        return Relation::Different;
    }
    if listed.spec.has_same_arguments(&held.spec) {
        // The same arguments have other bytes after their fields were reordered, or if an earlier release of haulout has written them.
        let has_same_digest = listed.forms().digested() == held.forms().digested();
        return if has_same_digest { Relation::Equal } else { Relation::OtherVersion };
    }
    if agree_in_shared_fields(listed, held) == Some(true) { Relation::OtherVersion } else { Relation::Different }
}

/// Returns `None` if the arguments have no names by which to compare them.
fn agree_in_shared_fields(listed: &ChildSpec, held: &ChildSpec) -> Option<bool> {
    // The encoding does not tell the fields of a struct from the entries of a map, but the type does. When it reads and writes the held
    // arguments, it drops the fields that it lacks, adds its new ones with their defaults, and keeps all entries.
    let Some(converted) = listed.convert?(held) else {
        // The other version may have renamed a field, with an alias that this version lacks.
        let has_same_values = listed.forms().plain.is_some() && listed.forms().plain == held.forms().plain;
        return Some(has_same_values || tree_of(listed)?.agrees_in_shared_keys(&tree_of(held)?));
    };
    if listed.spec.has_same_arguments(&converted.spec) {
        return Some(true);
    }
    Some(tree_of(listed)?.equals_except_in_defaults(&tree_of(&converted)?, &tree_of(held)?))
}

fn tree_of(child: &ChildSpec) -> Option<Tree<'_>> {
    match child.forms() {
        Forms { named: Some(named), .. } => Tree::read(named),
        // A struct without fields is stored as no bytes at all.
        Forms { plain: Some([]), .. } => Some(Tree::empty_struct()),
        Forms { .. } => None,
    }
}

/// Returns the list as the other version would have written it, or `None` if the scope holds no child from another version.
///
/// A child that the scope no longer holds as it was listed, for example because it was terminated, is rebuilt after the example of a
/// sibling of its kind. With `rebuilds_equal`, so are the children that this version wrote: the other one may not have got to them.
///
/// Rebuilding fails if the child and its sibling differ in a field that only the other version has, or in the shape of the changed part. It
/// also fails if the arguments have an ordered map, or another value that needs special encoding. The list is then refused with
/// `SameRevision`.
pub(crate) fn as_written_before(children: &[Compared<'_>], rebuilds_equal: bool) -> Option<Vec<ChildSpec>> {
    let mut examples: OrdMap<(&Kind, bool), &Compared<'_>> = OrdMap::new();
    for child in children.iter().filter(|child| child.relation == Relation::OtherVersion) {
        examples.insert((&child.listed.spec.kind, is_sorted(child.listed)), child);
    }
    if examples.is_empty() {
        return None;
    }

    let mut list = Vec::with_capacity(children.len());
    for Compared { listed, held, relation } in children {
        let rebuilt = || {
            let kind = &listed.spec.kind;
            let is_sorted = is_sorted(listed);
            let example = examples.get(&(kind, is_sorted)).or(examples.get(&(kind, !is_sorted)))?;
            rebuild(listed, example)
        };
        let spec = match relation {
            Relation::OtherVersion => held.cloned(),
            Relation::Equal if !rebuilds_equal => None,
            Relation::Equal | Relation::Different => rebuilt(),
        };
        list.push(spec.unwrap_or_else(|| (*listed).clone()));
    }
    Some(list)
}

/// Whether all fields are sorted by name. They are in a value that has a map of several entries, and otherwise have the order of their
/// type. The digest depends on that order, so a sibling is a better example if it is alike in this.
fn is_sorted(child: &ChildSpec) -> bool {
    let Some(named) = child.forms().named else { return false };
    sorted(named).is_some_and(|sorted| sorted.bytes == named)
}

/// Gives a listed child the fields that its sibling has in the other version.
fn rebuild(listed: &ChildSpec, example: &Compared<'_>) -> Option<ChildSpec> {
    let forms = listed.forms();
    // The result has only a named form, so it would lose the order of a map, or the marks of an extended value.
    if forms.order.is_some() || forms.is_extended() {
        return None;
    }
    let mut tree = tree_of(listed)?;
    tree.change_like(&tree_of(example.listed)?, &tree_of(example.held?)?);
    let mut named = tree.to_bytes();
    if is_sorted(listed) && !is_sorted(example.listed) {
        named = sorted(&named)?.bytes;
    }
    if Some(&named[..]) == forms.named {
        return None;
    }

    let args = if tree == Tree::empty_struct() {
        Vec::new()
    } else {
        Forms { plain: None, named: Some(&named), order: None }.joined()
    };
    if args.len() > ARGS_BYTES_MAX {
        return None;
    }
    Some(ChildSpec::of_desired(
        listed.id.clone(),
        &Spec { args: args.into(), names: Bytes::new(), ..listed.spec.clone() },
    ))
}
