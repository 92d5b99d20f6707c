//! The option that suspends a child. It is part of the child's record, so it is replicated and stored with it, and ends with it.
//!
//! Users never see it in a spec, and comparisons of specs ignore it. A node that does not know the option runs no child that has it.

use super::error::SpecError;
use super::{NodeSelector, Spec, selector_error};

/// The beginning of this option in the shared `haulout:options` label. Its whole form is `suspended:<since>:<l or u>:<by>`.
pub(crate) const SUSPENDED: &str = "suspended:";
/// The most bytes that are kept of the name of who has suspended a child.
const BY_BYTES_MAX: usize = 100;

/// Who has suspended a child, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Suspension<'a> {
    /// In seconds since the Unix epoch.
    pub(crate) since: u64,
    /// Whether the child is a start-up child, which goes on following the lists of the members.
    pub(crate) is_listed: bool,
    pub(crate) by: &'a str,
}

impl<'a> Suspension<'a> {
    fn parse(text: &'a str) -> Self {
        let mut parts = text.splitn(3, ':');
        let since = parts.next().and_then(|since| since.parse().ok()).unwrap_or(0);
        let is_listed = parts.next() == Some("l");
        Suspension { since, is_listed, by: parts.next().unwrap_or_default() }
    }

    fn to_option(self) -> String {
        let origin = if self.is_listed { 'l' } else { 'u' };
        let end = self.by.floor_char_boundary(BY_BYTES_MAX);
        // Commas separate the options.
        let by = self.by[..end].replace(',', ";");
        format!("{SUSPENDED}{}:{origin}:{by}", self.since)
    }
}

impl Spec {
    pub(crate) fn suspension(&self) -> Option<Suspension<'_>> {
        self.shared_options().find_map(|option| option.strip_prefix(SUSPENDED)).map(Suspension::parse)
    }

    pub(crate) fn is_suspended(&self) -> bool {
        !self.node_selector.is_empty() && self.suspension().is_some()
    }

    /// Returns this spec with another suspension, or with none.
    ///
    /// # Errors
    /// [`SpecError::NodeSelector`] if the node selector has no room for it.
    pub(crate) fn with_suspension(&self, suspension: Option<Suspension<'_>>) -> Result<Spec, SpecError> {
        let node_selector = self.selector_with(suspension);
        match selector_error(&node_selector) {
            Some(error) => Err(error),
            None => Ok(Spec { node_selector, ..self.clone() }),
        }
    }

    /// Returns the node selector without the suspension.
    pub(super) fn unsuspended_selector(&self) -> NodeSelector {
        if self.is_suspended() { self.selector_with(None) } else { self.node_selector.clone() }
    }

    fn selector_with(&self, suspension: Option<Suspension<'_>>) -> NodeSelector {
        let added = suspension.map(Suspension::to_option);
        self.selector_without(&[SUSPENDED], added.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::proto::testing::spec;

    /// Goal: a suspension changes nothing that users compare or see, whatever the name in it is. Method: specs with and without options.
    #[test]
    fn a_suspension_is_no_part_of_the_spec() {
        let long = "ö".repeat(200);
        for child in [spec("id"), spec("id").keep_state().unwrap().in_group("a").unwrap()] {
            for (by, kept) in [("a,exclusive:b", "a;exclusive:b"), (&long[..], &long[..100])] {
                let suspension = Suspension { since: 7, is_listed: true, by };
                let suspended = child.spec().with_suspension(Some(suspension)).unwrap();
                assert_eq!(suspended.suspension(), Some(Suspension { by: kept, ..suspension }));
                assert!(suspended.is_same(child.spec()) && suspended.fits(child.spec()) && !suspended.is_exclusive());
                assert_eq!(&suspended.shown(), child.spec());
                assert_eq!(suspended.with_suspension(None).as_ref(), Ok(child.spec()));
            }
        }
    }

    /// Goal: a suspension is refused if the node selector is full.
    #[test]
    fn a_suspension_needs_room() {
        let full = spec("id").node_selector((0..8).map(|n| (n.to_string(), ""))).unwrap();
        let suspended = full.spec().with_suspension(Some(Suspension { since: 0, is_listed: false, by: "" }));
        assert_matches!(suspended, Err(SpecError::NodeSelector { labels: 9, .. }));
    }
}
