//! The resource limits of a node.

use serde::Serialize;

/// Size limits for a node's tables and queues. The node counts everything that it refuses because of a limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Limits {
    /// The maximum number of scopes that one node may join. 1 to 1,024. Default: 64.
    pub scopes_max: usize,
    /// The maximum number of live members that a node tracks, excluding itself. 1 to 1,048,576. Default: 16,384.
    ///
    /// At the limit, the node admits no further members, and logs that. Capacity that live members do not need is used to remember members
    /// that are down, each for one day.
    pub members_max: usize,
    /// The maximum number of children per scope. Use the same value on every node. 1 to 268,435,456. Default: 4 million.
    pub children_max: usize,
    /// The maximum number of open TCP connections per node. 1 to 65,536. Default: 1,024.
    ///
    /// Some of the connections are kept open for failure detection. A node typically has about six such connections. They may use a quarter
    /// of the limit, and never more than 64. Clients are counted separately: the node also accepts half this number of clients.
    ///
    /// Each connection counts against the process's limit of open files. So do about 15 files for the port, timers and threads, up to 512
    /// connections that have not authenticated yet, and 8 connections to PostgreSQL.
    #[doc(alias = "connections_max")]
    pub streams_max: usize,
    /// The maximum number of bytes queued on one connection. 1 byte to 16 GiB. Default: 256 MiB, which is enough for the records of a
    /// million children.
    ///
    /// If the queue exceeds this limit, the node closes the connection. Anti-entropy later delivers the records that were not sent.
    pub stream_backlog_bytes_max: usize,
    /// The size in bytes of the kernel's UDP receive buffer, and also of its send buffer. 64 KiB to 1 GiB.
    ///
    /// The kernel may grant less. The log and `datagram_buffer_bytes` in `Node::stats` report the actual size of the receive buffer.
    /// Datagrams that do not fit are dropped, and the protocol repairs the loss later.
    ///
    /// Default: 4 MiB, or a few thousand packets. That many accumulate when a node stalls for a second in a cluster of a thousand nodes.
    pub datagram_buffer_bytes: usize,
    /// The maximum number of commands, such as starts, that may wait for the node to settle. 1 to 268,435,456. Default: 1 million.
    pub waiting_calls_max: usize,
    /// The maximum number of children that this node starts concurrently. 1 to 1,048,576. Default: 256.
    ///
    /// The limit counts children whose `init` is running, and children that another node is stopping so that they can move here. A child
    /// counts for at most 5 s. Further children are queued, and the scopes take turns. The default does not delay children with a fast
    /// `init`, and keeps children with a slow `init` from overloading a shared dependency. To limit the starts per second, use
    /// `ScopeBuilder::shared_rate` instead.
    ///
    /// Children that are retried after a backoff may use at most three quarters of the limit, or a quarter while other starts are queued.
    ///
    /// A child that a call is waiting for may start beyond the limit, so `init` functions that call each other can't use up the start
    /// slots. The allowance for such children is a quarter of the limit, and at least 8. Chains of calls from `init` may use up to eight
    /// times that allowance.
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
