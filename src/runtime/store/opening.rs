//! Whether a connection to a database may create the store. The builder chooses that, and both back ends obey it.

/// What a back end does about tables that are missing when it connects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Opening {
    /// It creates the store and the additions to its schema. A snapshot creates nothing, and shows a missing store as empty.
    Any,
    /// It creates nothing, and fails if there is no store.
    Existing,
}
