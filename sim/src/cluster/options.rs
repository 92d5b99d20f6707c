//! The options of a simulated cluster and of its nodes.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use haulout::proto::{Fanout, FaultSites, InstanceId, Rules};
use haulout::{ChildSpec, Config, Security};

use serde::{Deserialize, Serialize};

use super::{Firewall, NameService};
use crate::NodeIdx;
use crate::base::random::Range;
use crate::base::trace::TraceText;
use crate::network::Link;
use crate::streams::StreamOptions;

/// The options of a simulated cluster. Every field has a default.
#[derive(Clone, Debug)]
pub struct Options {
    /// The source of all randomness.
    pub seed: u64,
    /// The configuration of every node. The simulator fills in name, addresses and seeds, and allows plaintext.
    pub config: Config,
    /// The main scope, which every node joins.
    pub scope: String,
    /// Additional scopes that nodes join. Default: none.
    pub scopes: Vec<String>,
    /// The kinds that every node can run.
    pub kinds: Vec<String>,
    /// How many of the first nodes are the seeds of all nodes. Default: 2.
    pub seed_nodes: usize,
    /// How links behave.
    pub link: Link,
    /// How connections behave.
    pub streams: StreamOptions,
    /// How long it takes to resolve the seeds.
    pub resolve_delay: Range,
    /// How late timers fire. Default: not at all.
    pub timer_lateness: Range,
    /// The largest offset of a node's clock from simulation time. Offsets ensure that nodes do not compare clocks.
    pub clock_ahead_max: Duration,
    /// The size of the buffer in which datagrams wait for a paused process. As in Linux, each costs 768 bytes of overhead.
    pub socket_buffer_bytes: usize,
    /// How many connections the kernel accepts for a paused process. Further attempts get no response.
    pub listen_backlog: usize,
    /// What a resumed process handles first.
    pub resume: Resume,
    /// A node that takes more inputs than this within a virtual millisecond is in a livelock.
    pub inputs_per_ms_max: u32,
    /// Whether every datagram is kept, for replay.
    pub capture: bool,
    /// Whether to record when packets arrive between nodes, for [`Cluster::contacts`](super::Cluster::contacts).
    pub contacts: bool,
    /// What to do with the text of the trace.
    pub trace: TraceText,
    /// The protocol rules that are disabled.
    pub sabotage: Rules,
    /// Fault sites inside the nodes that fire now and then. Default: none.
    pub fault_sites: FaultSites,
    /// The size from which nodes treat the cluster as large. Default: that of the library.
    pub fanout: Fanout,
}

/// What a process handles first when it is resumed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Resume {
    /// The packets that have arrived, as the real runtime does. This is the default.
    #[default]
    PacketsFirst,
    /// Its overdue timers, after it finishes the loop iteration in which it was stopped.
    TimersFirst,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            seed: 0,
            config: Config::default(),
            scope: "scope".into(),
            scopes: Vec::new(),
            kinds: vec!["kind".into()],
            seed_nodes: 2,
            link: Link::default(),
            streams: StreamOptions::default(),
            resolve_delay: Range::new(Duration::from_micros(100), Duration::from_millis(1)),
            timer_lateness: Range::ZERO,
            clock_ahead_max: Duration::from_secs(1_000),
            socket_buffer_bytes: 212_992,
            listen_backlog: 1_024,
            resume: Resume::default(),
            inputs_per_ms_max: 100_000,
            capture: false,
            contacts: false,
            trace: TraceText::Off,
            sabotage: Rules::default(),
            fault_sites: FaultSites::default(),
            fanout: Fanout::default(),
        }
    }
}

impl Options {
    /// Returns the default options with this seed.
    pub fn seeded(seed: u64) -> Self {
        Options { seed, ..Options::default() }
    }

    /// Returns the configured security, with plaintext allowed beyond loopback.
    pub(super) fn security(&self) -> Security {
        match &self.config.security {
            Security::Plaintext { .. } => Security::Plaintext { allow_beyond_loopback: true },
            keyed => keyed.clone(),
        }
    }
}

/// The options of one node. They persist across restarts.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// The kinds that it can run.
    pub kinds: Vec<String>,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Its weight.
    pub weight: u16,
    /// Its start-up children.
    pub children: Vec<ChildSpec>,
    /// Whether it joins its scopes automatically when it starts.
    pub joins: bool,
    /// The additional scopes that it joins, with its weight in each. Kinds, labels and start-up children are the same as in the main
    /// scope.
    pub scopes: BTreeMap<String, u16>,
    /// Its configuration.
    pub config: Config,
    /// A fixed instance id for every start, to show why that is wrong. Default (`None`): a new one each time.
    pub instance: Option<InstanceId>,
    /// How far its monotonic clock is ahead of the simulation when it starts. Default (`None`): random at every start, up to
    /// [`Options::clock_ahead_max`].
    pub clock_ahead: Option<Duration>,
    /// The drift of its monotonic clock, in parts per million. Positive is fast.
    pub drift_ppm: i32,
    /// The offset of its wall clock when it starts, from seconds to years.
    pub wall_offset_ms: i64,
}

/// The network environment of a host. It persists across restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HostNetwork {
    /// How the names of its seeds resolve.
    pub(crate) names: NameService,
    /// Which of its datagrams are dropped. Default: none.
    pub(crate) firewall: Firewall,
}

/// Returns the simulated address of a node.
pub(crate) fn address(node: NodeIdx) -> SocketAddr {
    let number = node.0 as u32 + 1;
    SocketAddr::from((Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 0, 0, 0)) + number), 7946))
}
