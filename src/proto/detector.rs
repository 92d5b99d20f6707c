//! Failure detection beyond SWIM's own probes. Each part uses only those before it:
//!
//! - [`watchers`] keeps TCP connections to a few members and sends them heartbeats.
//! - [`crashes`] checks a member whose connection has closed.
//! - [`silence`] probes and suspects a member whose heartbeat is missing.
//! - [`death_reports`] verifies deaths that other members report.
//!
//! The parts return their verdicts to the node, which applies them to the scopes. They send every message in a datagram of its own:
//! in a batch it could be delayed, or be sent over the very connection that is in doubt.
//!
//! The design relies on these facts:
//!
//! - The kernel accepts connections for a stopped process, so probes over TCP would prove less than datagrams. There are no such probes.
//! - A paused process finds the probes in its socket when it resumes, and answers all of them. Each member that probes it needs only one
//!   answer, so a suspicion can be short.
//! - A heartbeat is weak evidence, because its sender may be unable to receive. It never ends a suspicion that other members share.
//! - A firewall briefly refuses connections while it reloads. So a watch connection that closes triggers a crash check, and a connection
//!   that is refused later does not.
//! - A node that receives nothing eventually declares the others down, and announces that immediately. If it delayed the announcement until
//!   it was reachable again, healthy members would declare each other down. The price is that a node which can still send makes the other
//!   members rejoin: 14 times a minute in a single measurement with five nodes.

pub(crate) mod crashes;
pub(crate) mod death_reports;
pub(crate) mod silence;
pub(crate) mod watchers;
