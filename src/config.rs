//! The configuration of a node, as plain data: one struct that serde can deserialize, and one check that reports all problems at once.
//!
//! This module uses no clock and no I/O. The runtime resolves addresses.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use serde::Serialize;

mod deserialize;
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

use security::Redacted;

/// The configuration of a node.
///
/// Every field has a default, so a file needs to contain only the fields that differ:
///
/// ```
/// // with the `toml` crate: toml::from_str::<haulout::Config>(text)
/// let config = haulout::Config { seeds: vec!["10.0.0.5:7946".into()], ..haulout::Config::default() };
/// assert_eq!(config.sync_interval, std::time::Duration::from_secs(5));
/// ```
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct Config {
    /// The name of the cluster, 1 to 255 bytes. Packets from other clusters are counted and ignored. Default: `haulout`.
    pub cluster: String,
    /// The stable name of this node: 1 to 255 bytes, unique in the cluster. Placement is based on it, so a node that restarts under the
    /// same name owns the same children. Default (`None`): the advertised `host:port`.
    pub name: Option<String>,
    /// The address to listen on, for both UDP and TCP. Port 0 picks a free port. Default: `127.0.0.1:0`.
    pub bind: SocketAddr,
    /// The address at which other nodes reach this one. Set it behind NAT and on hosts with several addresses. Port 0 means the bound port.
    ///
    /// It must lead to the process itself, not to a proxy that can restart independently, because a refused connection is evidence of a
    /// crash. Default (`None`): the bound address. If that is unspecified (`0.0.0.0`), the node uses and logs the address from which this
    /// host reaches others.
    pub advertise: Option<SocketAddr>,
    /// The nodes to join through, as `host:port`. They are resolved again on each attempt. Use the same list on every node: a node ignores
    /// its own address. Default: empty, so this node waits for others to join it.
    pub seeds: Vec<String>,
    /// The timing profile for failure detection. Default: [`Profile::Lan`].
    pub profile: Profile,
    /// The interval of reconciliation and anti-entropy, 50 ms to 1 h. Default: 5 s.
    ///
    /// In each interval, the node checks the children that are not in a stable state, audits a share of the others, and compares its state
    /// with a random member. This bounds the time to recover from lost messages. Everything else is handled immediately.
    #[serde(serialize_with = "durations::text")]
    pub sync_interval: Duration,
    /// How long a node waits for a settled member before it settles on its own. With `None` (`"never"` in a file) it waits forever, so the
    /// first node of a cluster must have a timeout. Default: 2 s.
    #[serde(serialize_with = "durations::or_never")]
    pub settle_timeout: Option<Duration>,
    /// How long a member that does not answer may delay the start of a child. With `None` (`"never"` in a file), the start waits until the
    /// member is declared down. At most the profile's [`ask_ttl`](Profile::ask_ttl). Default: 1 s.
    ///
    /// It counts for each member, from its last answer in time. Several members that stall by turns can delay a start for longer.
    #[serde(serialize_with = "durations::or_never")]
    pub confirm_timeout: Option<Duration>,
    /// How long a child's `init` may take. Default: 30 s.
    #[serde(serialize_with = "durations::text")]
    pub start_timeout: Duration,
    /// How long `Node::leave` waits for other nodes to take over children before it stops the remaining ones. Default: 10 s.
    ///
    /// Changing it also changes how long a leave waits for the tasks of actors, so first read
    /// [how long a shutdown takes](crate::manual::deployments#how-long-a-shutdown-takes).
    #[serde(serialize_with = "durations::text")]
    pub leave_timeout: Duration,
    /// The initial restart delay of a child that fails too often. It doubles with each further failure. Default: 500 ms.
    #[serde(serialize_with = "durations::text")]
    pub backoff_min: Duration,
    /// The maximum restart delay of a child that fails too often. Default: 1 min.
    #[serde(serialize_with = "durations::text")]
    pub backoff_max: Duration,
    /// Whether to refuse datagrams that do not come from the sender's advertised address, and connections that do not come from its host.
    ///
    /// Enable this if the network prevents address spoofing. An attacker who has a key must then be at a member's address to impersonate it
    /// or replay its messages. Default: `false`, because legitimate packets come from other addresses behind NAT and on hosts with several
    /// addresses.
    pub check_source: bool,
    /// How packets are encrypted and authenticated. Default: plaintext, which is accepted only on loopback.
    pub security: Security,
    /// Size limits for tables and queues.
    pub limits: Limits,
}

pub(crate) const LEAVE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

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
            leave_timeout: LEAVE_TIMEOUT_DEFAULT,
            backoff_min: Duration::from_millis(500),
            backoff_max: Duration::from_secs(60),
            check_source: false,
            security: Security::default(),
            limits: Limits::default(),
        }
    }
}

/// Hides keys, even one that was written in place of a name.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("cluster", &Redacted(self.cluster.clone()))
            .field("name", &self.name.clone().map(Redacted))
            .field("bind", &self.bind)
            .field("advertise", &self.advertise)
            .field("seeds", &self.seeds.iter().cloned().map(Redacted).collect::<Vec<_>>())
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
