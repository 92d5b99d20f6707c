//! Bounds of what a node holds.

use serde::Serialize;

/// Bounds of tables and queues; each refusal is counted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Limits {
    /// Scopes that one node may join. Default: 64.
    pub scopes_max: usize,
    /// Living members that one node knows beside itself; more stay out, and the log says so. Those that are down are remembered
    /// for a day in the places that are left. Default: 16,384.
    pub members_max: usize,
    /// Children per scope. Default: 4 million.
    pub children_max: usize,
    /// Open streams per node. At most a quarter of them, and 64, are standing ones of members that this node watches; a
    /// node has about six. Half as many clients are let in beside them. Default: 1,024.
    pub streams_max: usize,
    /// Bytes queued for one stream; past that it is closed and the rest left to anti-entropy. Default: 256 MiB, the
    /// records of a million children.
    pub stream_backlog_bytes_max: usize,
    /// Bytes of datagrams that the kernel keeps until they are read, and as many that wait to be sent, 64 KiB to 1 GiB. It may
    /// grant less of both. The log and `datagram_buffer_bytes` of `Node::stats` say how much it grants for received ones.
    /// Default: 4 MiB, a few thousand packets, which a node finds that has stalled for a second in a cluster of a thousand;
    /// what finds no room is lost and repaired later.
    pub datagram_buffer_bytes: usize,
    /// Calls that wait for the node to settle. Default: 1 million.
    pub waiting_calls_max: usize,
    /// Children that this node starts at once, or has others stop for it: as many `init`s run, or gaps of moves are open,
    /// and the others wait their turn, scope by scope. Default: 256, so that children whose `init` returns at once are
    /// not held up, and slow ones do not pile up on what they all depend on.
    ///
    /// Retries after a backoff get at most three quarters of these slots, and a quarter while other starts wait. Children that a call
    /// waits for use a reserve beyond them: a quarter of this number (at least 8), and up to eight times that for chains of calls
    /// from `init`.
    pub starting_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            scopes_max: 64,
            members_max: 16_384,
            children_max: 4_000_000,
            streams_max: 1_024,
            stream_backlog_bytes_max: 256 << 20,
            datagram_buffer_bytes: 4 << 20,
            waiting_calls_max: 1_000_000,
            starting_max: 256,
        }
    }
}
