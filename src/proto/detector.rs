//! Failure detection beyond SWIM's own probes. Each part uses only those before it:
//!
//! - [`watchers`] keeps TCP connections to a few members and sends them heartbeats.
//! - [`crashes`] checks a member whose connection has closed.
//! - [`silence`] probes and suspects a member whose heartbeat is missing.
//! - [`death_reports`] verifies deaths that other members report.
//!
//! The parts return their verdicts to the node, which applies them to the scopes. They send every message in a datagram of its own:
//! in a batch it could be delayed, or be sent over the very connection that is in doubt.

pub(crate) mod crashes;
pub(crate) mod death_reports;
pub(crate) mod silence;
pub(crate) mod watchers;
