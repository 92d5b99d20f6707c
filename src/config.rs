//! What can be tuned, as plain data: one struct that serde reads, one check that returns every reason at once.
//!
//! No clock and no I/O: addresses are resolved by the runtime.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use serde::Serialize;

mod durations;
mod environment;
mod fields;
pub(crate) mod host_port;
pub(crate) mod key;
mod limits;
mod profile;
pub(crate) mod redact;
mod security;
pub(crate) mod suggest;
mod validation;
mod value;

pub use limits::Limits;
pub use profile::Profile;
pub use security::Security;
pub use validation::ConfigError;
#[cfg(feature = "runtime")]
pub(crate) use value::words;

use security::Shown;

/// How a node takes part in a cluster.
///
/// Every field has a default, so a file may hold only what differs:
///
/// ```
/// // with the `toml` crate: toml::from_str::<haulout::Config>(text)
/// let config = haulout::Config { seeds: vec!["10.0.0.5:7946".into()], ..haulout::Config::default() };
/// assert_eq!(config.sync_interval, std::time::Duration::from_secs(5));
/// ```
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct Config {
    /// The name of the cluster, 1 to 255 bytes. Packets of other clusters are counted and ignored. Default:
    /// `haulout`.
    pub cluster: String,
    /// The stable name of this node, by which children are placed; a restart under the same name moves nothing to
    /// other places. Unique in the cluster, 1 to 255 bytes. Default (`None`): the advertised `host:port`.
    pub name: Option<String>,
    /// The address for UDP and TCP. Port 0 takes a free one. Default: `127.0.0.1:0`.
    pub bind: SocketAddr,
    /// The address under which others reach this node. Needed behind NAT, and on hosts with
    /// several addresses. It must end at the process itself, not at a proxy that may restart without it: its port refusing is a
    /// sign of death. Port 0 means the bound port. Default (`None`): the bound address; if that is unspecified (`0.0.0.0`), the one
    /// from which this host reaches others, which the node logs.
    pub advertise: Option<SocketAddr>,
    /// Nodes to join through, `host:port`, resolved again at each try. Every node of a cluster lists the same ones;
    /// a node ignores its own address among them. Empty: this node waits to be joined.
    pub seeds: Vec<String>,
    /// Timings of failure detection. Default: [`Profile::Lan`].
    pub profile: Profile,
    /// How often the safety net runs: children that are not in a stable state are looked at, a slice of the others
    /// is audited, and the state is compared with a random member. It bounds the recovery from lost messages;
    /// everything else is acted on at once. 50 ms to 1 h. Default: 5 s.
    #[serde(serialize_with = "durations::text")]
    pub sync_interval: Duration,
    /// How long a node waits for a settled member before it settles by itself. `None` (in a file: `"never"`): for
    /// ever, so the first node of a cluster must set it. Default: 2 s.
    #[serde(serialize_with = "durations::or_never")]
    pub settle_timeout: Option<Duration>,
    /// How long a member that was asked and answers nothing holds up a start. `None` (`"never"`): until it is
    /// declared down. At most the profile's `ask_ttl`. Default: 1 s.
    #[serde(serialize_with = "durations::or_never")]
    pub confirm_timeout: Option<Duration>,
    /// How long a child's `init` may take. Default: 30 s.
    #[serde(serialize_with = "durations::text")]
    pub start_timeout: Duration,
    /// How long `leave` waits for others to take over before it stops the rest. Default: 10 s.
    #[serde(serialize_with = "durations::text")]
    pub leave_timeout: Duration,
    /// The first pause of a child that fails too often; doubled at each further failure. Default: 500 ms.
    #[serde(serialize_with = "durations::text")]
    pub backoff_min: Duration,
    /// The longest pause of a child that fails too often. Default: 1 min.
    #[serde(serialize_with = "durations::text")]
    pub backoff_max: Duration,
    /// Whether a datagram has to come from the address that its sender advertises, and a stream from its host; what does not
    /// is refused. Say yes where the network keeps hosts from sending in each other's names: who has a key and speaks for
    /// another member, or repeats what it said, then has to be where that one is. Default: false, because behind NAT, and on
    /// hosts with several addresses, honest packets come from others.
    pub check_source: bool,
    /// How packets are protected. Default: not at all, which is accepted on loopback only.
    pub security: Security,
    /// Bounds of tables and queues.
    pub limits: Limits,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            cluster: "haulout".into(),
            name: None,
            bind: SocketAddr::from(([127, 0, 0, 1], 0)),
            advertise: None,
            seeds: Vec::new(),
            profile: Profile::Lan,
            sync_interval: Duration::from_secs(5),
            settle_timeout: Some(Duration::from_secs(2)),
            confirm_timeout: Some(Duration::from_secs(1)),
            start_timeout: Duration::from_secs(30),
            leave_timeout: Duration::from_secs(10),
            backoff_min: Duration::from_millis(500),
            backoff_max: Duration::from_secs(60),
            check_source: false,
            security: Security::default(),
            limits: Limits::default(),
        }
    }
}

/// Shows no key, not even one that stands in the place of a name.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("cluster", &Shown(self.cluster.clone()))
            .field("name", &self.name.clone().map(Shown))
            .field("bind", &self.bind)
            .field("advertise", &self.advertise)
            .field("seeds", &self.seeds.iter().cloned().map(Shown).collect::<Vec<_>>())
            .field("profile", &self.profile)
            .field("sync_interval", &self.sync_interval)
            .field("settle_timeout", &self.settle_timeout)
            .field("confirm_timeout", &self.confirm_timeout)
            .field("start_timeout", &self.start_timeout)
            .field("leave_timeout", &self.leave_timeout)
            .field("backoff_min", &self.backoff_min)
            .field("backoff_max", &self.backoff_max)
            .field("check_source", &self.check_source)
            .field("security", &self.security)
            .field("limits", &self.limits)
            .finish()
    }
}
