//! What a query needs to reach the primary through Pgpool, which otherwise sends reads to a standby.

/// Begins a query that Pgpool must not send to a standby.
pub(super) const ON_PRIMARY: &str = "/*NO LOAD BALANCE*/";
