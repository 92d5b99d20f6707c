//! Compares a request with the outline of the first one that had its key. They may differ only as a change of their type explains.

use std::cell::{Cell, OnceCell};

use super::hasher::{Field, Step, children_of};
use super::reader::Reader;
use crate::base::ordered::OrdSet;

/// Whether a request whose whole hash differs from that of the first one is a repeat all the same.
///
/// `has_same_digest` says that both were sent with the same names and values, in any order. `has_details` is false for an outline that
/// 0.1.5 has stored, which is compared without details.
pub(super) fn is_explained(first: &[Field], second: &Reader<'_>, has_same_digest: bool, has_details: bool) -> bool {
    if first.first().is_none_or(|request| request.step != second.field(0).step) {
        return false;
    }
    let comparison = Comparison {
        first,
        first_children: children_of(first),
        second,
        has_same_digest,
        has_details,
        has_changed: Cell::new(false),
        unstable_paths: OnceCell::new(),
    };
    // Without any change, equal fields mean that their values belong to other items of a set.
    comparison.agree(0, 0) && comparison.has_changed.get() && !second.is_exhausted()
}

struct Comparison<'a> {
    first: &'a [Field],
    first_children: Vec<Vec<usize>>,
    second: &'a Reader<'a>,
    has_same_digest: bool,
    has_details: bool,
    /// Whether a change of the type has explained any difference.
    has_changed: Cell<bool>,
    unstable_paths: OnceCell<OrdSet<u64>>,
}

/// The fields inside a field that only one of the requests has, by their indexes.
#[derive(Default)]
struct Unmatched {
    lost: Vec<usize>,
    added: Vec<usize>,
}

impl Unmatched {
    fn is_empty(&self) -> bool {
        self.lost.is_empty() && self.added.is_empty()
    }

    /// Removes and returns the first added field that passes a test.
    fn take_added(&mut self, test: impl Fn(usize) -> bool) -> Option<usize> {
        let at = self.added.iter().position(|added| test(*added))?;
        Some(self.added.remove(at))
    }
}

impl Comparison<'_> {
    /// Notes that a change of the type has explained a difference.
    fn note_change(&self) {
        self.has_changed.set(true);
    }

    /// Whether a field of the first request and one of the second agree, with all that they contain.
    fn agree(&self, old: usize, new: usize) -> bool {
        let first = &self.first[old];
        let second = self.second.field(new);
        if first.is_defaulted || second.is_defaulted {
            self.note_change();
            return true;
        }
        let is_skipped_as_empty = first.is_empty && second.is_empty && first.has_skips != second.has_skips;
        if is_skipped_as_empty {
            self.note_change();
            return !(self.has_details && self.second.tells_default_from_empty(new));
        }
        if self.has_details && !self.details_agree(first, second) {
            return false;
        }

        let mut unmatched = Unmatched { lost: Vec::new(), added: self.second.children[new].clone() };
        for &child in &self.first_children[old] {
            match unmatched.take_added(|added| self.second.field(added).step == self.first[child].step) {
                Some(counterpart) if !self.agree(child, counterpart) => return false,
                Some(_) => {}
                None => unmatched.lost.push(child),
            }
        }

        let variants = self.extract(&mut unmatched, |step| matches!(step, Step::Variant(_)));
        let names = self.extract(&mut unmatched, |step| matches!(step, Step::Name(_)));
        let has_same_values = first.hash == second.hash || self.are_renamed(variants) || self.is_unstable(second);
        has_same_values && self.is_other_collection(&unmatched) && self.explain_names(new, names)
    }

    /// Whether two fields have the same numbers and the same tag, or differ in those only as a change of the type explains.
    fn details_agree(&self, first: &Field, second: &Field) -> bool {
        let old = &first.detail;
        let new = &second.detail;
        if old.floats != new.floats {
            // The hashes of the fields then decide, which are as precise as an `f32`.
            if !(old.has_f32 || new.has_f32 || self.is_unstable(second)) {
                return false;
            }
            self.note_change();
        }
        if let (Some(earlier), Some(own)) = (&old.tag, &new.tag)
            && earlier != own
        {
            if !self.has_same_digest && self.second.are_different_tags(second.parent, earlier, own) {
                return false;
            }
            self.note_change();
        }
        true
    }

    fn is_untagged(&self, parent: usize) -> bool {
        self.second.is_untagged(parent) || self.has_details && self.second.hides_errors(parent)
    }

    fn extract(&self, from: &mut Unmatched, test: fn(&Step) -> bool) -> Unmatched {
        let lost = from.lost.extract_if(.., |lost| test(&self.first[*lost].step)).collect();
        let added = from.added.extract_if(.., |added| test(&self.second.field(*added).step)).collect();
        Unmatched { lost, added }
    }

    /// Whether there are such variants, and each has a counterpart under another name.
    fn are_renamed(&self, mut variants: Unmatched) -> bool {
        if variants.is_empty() {
            return false;
        }
        for lost in std::mem::take(&mut variants.lost) {
            let Step::Variant(hash) = self.first[lost].step else { return false };
            // After a rollback, the type does not know the name under which the first request was recorded.
            let is_alias = |added| self.has_same_digest || self.second.has_variant_alias(added, hash);
            if variants.take_added(|added| is_alias(added) && self.agree(lost, added)).is_none() {
                return false;
            }
        }
        if !variants.added.is_empty() {
            return false;
        }
        self.note_change();
        true
    }

    fn is_unstable(&self, field: &Field) -> bool {
        if !self.has_same_digest {
            return false;
        }
        let paths = self.unstable_paths.get_or_init(|| self.second.unstable_paths());
        if !paths.contains(&field.path) {
            return false;
        }
        self.note_change();
        true
    }

    /// Whether nothing is unmatched, or a list has become a set or the reverse. Only the number of their items can be compared.
    fn is_other_collection(&self, unmatched: &Unmatched) -> bool {
        let is_items = |field: &Field| matches!(field.step, Step::ListItems | Step::SetItems);
        match (&unmatched.lost[..], &unmatched.added[..]) {
            ([], []) => true,
            ([lost], [added]) if is_items(&self.first[*lost]) && is_items(self.second.field(*added)) => {
                self.note_change();
                true
            }
            _ => false,
        }
    }

    /// Whether the fields that only one request has in the struct `parent` were renamed, removed or added.
    ///
    /// With `flatten` or `untagged`, the fields of one and the same type depend on its value.
    fn explain_names(&self, parent: usize, mut names: Unmatched) -> bool {
        if names.is_empty() {
            return true;
        }

        let mut removed = Vec::new();
        for lost in std::mem::take(&mut names.lost) {
            let field = &self.first[lost];
            let name = field.name().unwrap_or_default();
            match names.take_added(|added| self.second.has_alias(added, name)) {
                Some(renamed) if !self.agree(lost, renamed) => return false,
                Some(_) => {}
                None if field.is_defaulted || field.has_skips && field.is_empty || self.has_same_digest => {}
                None if self.second.knows(parent, name) || self.is_untagged(parent) => return false,
                None => removed.push(lost),
            }
        }

        // After a rollback, a renamed field looks like one that is removed and one that is added.
        let is_own_field = |added, lost: usize| {
            self.has_details && self.second.keeps_under(added, self.first[lost].name().unwrap_or_default())
        };
        let had_other_name = |added| removed.iter().any(|lost| self.agree(*lost, added) && !is_own_field(added, *lost));
        let is_explained = |added| self.has_same_digest || self.second.has_default(added) || had_other_name(added);
        if !names.added.into_iter().all(is_explained) {
            return false;
        }
        self.note_change();
        true
    }
}
