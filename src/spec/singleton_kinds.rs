//! The kinds of singletons, listers and the children of rows. They follow from a name, and are replicated and stored.
//!
//! They have reserved prefixes, so that a node recognises the children of a list that its own release no longer has.

use super::Kind;

pub(crate) const SINGLETON_PREFIX: &str = "haulout:singleton:";
pub(crate) const LISTER_PREFIX: &str = "haulout:lister:";
pub(crate) const ROW_PREFIX: &str = "haulout:row:";
/// The kind of all periodic jobs of a node that has too many to give each a kind of its own.
pub(crate) const JOBS_KIND: &str = "haulout:jobs";

impl Kind {
    /// Whether this is the kind of a singleton, a lister or periodic jobs.
    pub(crate) fn is_of_singleton(&self) -> bool {
        self.singleton_name().is_some() || self.as_str() == JOBS_KIND
    }

    /// Returns the name of the singleton or lister that has this kind, which is also its id.
    pub(crate) fn singleton_name(&self) -> Option<&str> {
        self.as_str().strip_prefix(SINGLETON_PREFIX).or_else(|| self.lister_name())
    }

    /// Returns the name of the list, if this is the kind of its lister.
    pub(crate) fn lister_name(&self) -> Option<&str> {
        self.as_str().strip_prefix(LISTER_PREFIX)
    }

    /// Returns the name of the list, if this is the kind of the children of its rows.
    pub(crate) fn list_name(&self) -> Option<&str> {
        self.as_str().strip_prefix(ROW_PREFIX)
    }
}
