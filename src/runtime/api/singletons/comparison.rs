//! Compares listed rows with the children that the scope has for them, and builds the list to apply.

use std::sync::Arc;

use super::row::EncodedRow;
use crate::base::ordered::OrdMap;
use crate::spec::{ChildId, ChildSpec, Spec};

/// How many characters of a bad row's id are reported.
const SHOWN_CHARS_MAX: usize = 60;

/// What the listing says about one id.
#[derive(Default)]
enum Listed {
    #[default]
    Missing,
    Valid(ChildSpec),
    Bad,
}

#[derive(Default)]
struct Entry {
    existing: Option<Arc<Spec>>,
    listed: Listed,
}

/// How a listing differs from the set.
pub(super) struct Change {
    /// All children that the set should have.
    pub(super) children: Vec<ChildSpec>,
    /// The existing children that restart or end.
    pub(super) stopped: Vec<ChildId>,
}

/// The rows of one listing beside the children of their set.
pub(super) struct Comparison<'a> {
    /// The name of the list and a slash.
    prefix: &'a ChildId,
    /// The kind and the policies of every child.
    template: &'a Spec,
    entries: OrdMap<ChildId, Entry>,
    bad_count: usize,
    first_bad: Option<String>,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(prefix: &'a ChildId, template: &'a Spec) -> Self {
        Comparison { prefix, template, entries: OrdMap::new(), bad_count: 0, first_bad: None }
    }

    pub(super) fn add_existing(&mut self, id: ChildId, spec: Arc<Spec>) {
        self.entries.entry(id).or_default().existing = Some(spec);
    }

    pub(super) fn add_row(&mut self, row: EncodedRow) {
        let Err(reason) = self.try_add(&row.id, row.args) else { return };
        self.bad_count += 1;
        if self.first_bad.is_none() {
            let shown: String = row.id.chars().take(SHOWN_CHARS_MAX).collect();
            self.first_bad = Some(format!("the row {shown:?} is ignored: {reason}"));
        }
    }

    fn try_add(&mut self, row_id: &str, args: Result<ChildSpec, String>) -> Result<(), String> {
        if row_id.is_empty() {
            return Err("its id is empty".into());
        }
        let id =
            ChildId::new([self.prefix.as_bytes(), row_id.as_bytes()].concat()).map_err(|error| error.to_string())?;
        let entry = self.entries.entry(id.clone()).or_default();
        let earlier = std::mem::replace(&mut entry.listed, Listed::Bad);
        if !matches!(earlier, Listed::Missing) {
            return Err("it is listed more than once".into());
        }
        let child = ChildSpec::with_arguments_of(id, self.template, args?.spec()).map_err(|error| error.to_string())?;
        entry.listed = Listed::Valid(child);
        Ok(())
    }

    /// Describes the bad and repeated rows, if there are any.
    pub(super) fn bad_rows(&self) -> Option<String> {
        let first = self.first_bad.as_ref()?;
        Some(if self.bad_count == 1 { first.clone() } else { format!("{} rows are bad; {first}", self.bad_count) })
    }

    /// Returns what has to change, or `None` if the set has the listed children already.
    pub(super) fn into_change(self) -> Option<Change> {
        let mut stopped = Vec::new();
        let mut children = Vec::new();
        let mut new = Vec::new();
        let mut adds_names = false;
        for (id, entry) in self.entries {
            match (entry.listed, entry.existing) {
                (Listed::Valid(child), None) => new.push(child),
                (Listed::Valid(child), Some(existing)) => {
                    if !child.is_equivalent_to(&existing) {
                        stopped.push(id);
                    }
                    adds_names |= child.spec().adds_to(&existing);
                    children.push(child);
                }
                (Listed::Bad, Some(existing)) => {
                    // It gets the current policies: without a store, one exclusive child would have the whole list refused.
                    let template = Spec { kind: existing.kind.clone(), ..self.template.clone() };
                    let kept = ChildSpec::with_arguments_of(id.clone(), &template, &existing)
                        .unwrap_or_else(|_| ChildSpec::of_desired(id.clone(), &existing));
                    if !kept.is_equivalent_to(&existing) {
                        stopped.push(id);
                    }
                    children.push(kept);
                }
                (Listed::Missing, Some(_)) => stopped.push(id),
                (Listed::Missing | Listed::Bad, None) => {}
            }
        }
        if stopped.is_empty() && new.is_empty() && !adds_names {
            return None;
        }
        // An apply ends at the first start that exceeds `children_max`, so the updates go first.
        children.append(&mut new);
        Some(Change { children, stopped })
    }
}
