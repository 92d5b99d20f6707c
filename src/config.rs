//! The configuration of a node, as plain data: one struct that serde can deserialize, and one check that reports all problems at once.
//!
//! This module uses no clock, and only `text_file` does I/O. The runtime resolves addresses.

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
pub mod text_file;
mod validation;
mod value;

pub use limits::Limits;
pub use profile::Profile;
pub use security::Security;
pub use validation::ConfigError;
#[cfg(feature = "runtime")]
pub(crate) use value::words;

use security::Redacted;

/// The configuration of a node: its addresses, its keys, its timeouts and its limits.
///
/// You can build a `Config` in code, read it from a file, or read it from the environment with [`from_env`](Self::from_env). Every field
/// has a default, so set only the fields that differ. Starting a node validates the configuration and reports all problems at once. To
/// validate it earlier, call [`check`](Self::check). [The manual](crate::manual::configuration) has advice on choosing the values.
///
/// # In code
///
/// ```
/// // with the `toml` crate: toml::from_str::<haulout::Config>(text)
/// let config = haulout::Config { seeds: vec!["10.0.0.5:7946".into()], ..haulout::Config::default() };
/// assert_eq!(config.sync_interval, std::time::Duration::from_secs(5));
/// ```
///
/// # From a file
///
/// `Config` implements `Deserialize`, so the file can be in a format such as TOML, JSON or YAML. Write durations as strings with a unit,
/// such as `"250ms"` or `"1m 30s"`. An unknown field is an error. This is a small `node.toml`:
///
/// ```toml
/// cluster = "checkout"
/// bind = "0.0.0.0:7946"
/// seeds = ["10.0.0.11:7946", "10.0.0.12:7946"]
/// start_timeout = "1m"
///
/// [security]
/// file = "/etc/checkout/haulout.keys"
/// ```
///
/// Add the `toml` crate to your dependencies to load it. That crate's errors quote the line that is wrong, and the line may contain a key.
/// So pass the error through [`Key::hide_in`](crate::Key::hide_in) before you log it:
///
/// ```no_run
/// use haulout::{Config, Key};
///
/// let text = std::fs::read_to_string("node.toml")?;
/// let config: Config = toml::from_str(&text).map_err(|error| Key::hide_in(&error.to_string()))?;
/// config.check()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # From the environment
///
/// Every field has an environment variable, which is convenient in a container. These variables give the same configuration as the file
/// above:
///
/// ```sh
/// export HAULOUT_CLUSTER=checkout
/// export HAULOUT_BIND=0.0.0.0:7946
/// export HAULOUT_SEEDS=10.0.0.11:7946,10.0.0.12:7946
/// export HAULOUT_START_TIMEOUT=1m
/// export HAULOUT_SECURITY_FILE=/etc/checkout/haulout.keys
/// ```
///
/// [`from_env`](Self::from_env) reads the variables. It does not read a configuration file, so a field without a variable has its default.
///
/// ```
/// let config = haulout::Config::from_env()?;
/// # Ok::<(), haulout::ConfigError>(())
/// ```
///
/// # Every field
///
/// The documentation of each field has its meaning and its range. [`Security`] has the fields of the table `security`, and [`Limits`] has
/// those of the table `limits`. In a file, `"never"` stands for a timeout of `None`, and so does `null` in JSON and YAML.
///
/// | field | variable | default |
/// |---|---|---|
/// | `cluster` | `HAULOUT_CLUSTER` | `"haulout"` |
/// | `name` | `HAULOUT_NAME` | the advertised `host:port` |
/// | `bind` | `HAULOUT_BIND` | `"127.0.0.1:0"` |
/// | `advertise` | `HAULOUT_ADVERTISE` | the bound address |
/// | `seeds` | `HAULOUT_SEEDS` | `[]` |
/// | `begin_alone` | `HAULOUT_BEGIN_ALONE` | `false` |
/// | `profile` | `HAULOUT_PROFILE` | `"lan"` |
/// | `sync_interval` | `HAULOUT_SYNC_INTERVAL` | `"5s"` |
/// | `settle_timeout` | `HAULOUT_SETTLE_TIMEOUT` | `"2s"` |
/// | `confirm_timeout` | `HAULOUT_CONFIRM_TIMEOUT` | `"1s"` |
/// | `start_timeout` | `HAULOUT_START_TIMEOUT` | `"30s"` |
/// | `leave_timeout` | `HAULOUT_LEAVE_TIMEOUT` | `"10s"` |
/// | `backoff_min` | `HAULOUT_BACKOFF_MIN` | `"500ms"` |
/// | `backoff_max` | `HAULOUT_BACKOFF_MAX` | `"1m"` |
/// | `check_source` | `HAULOUT_CHECK_SOURCE` | `false` |
/// | `mode` | `HAULOUT_SECURITY_MODE` | `"plaintext"` |
/// | `allow_beyond_loopback` | `HAULOUT_SECURITY_ALLOW_BEYOND_LOOPBACK` | `false` |
/// | `keys` | `HAULOUT_SECURITY_KEYS` | `[]` |
/// | `file` | `HAULOUT_SECURITY_FILE` | none |
/// | `env` | `HAULOUT_SECURITY_ENV` | none |
/// | `scopes_max` | `HAULOUT_LIMITS_SCOPES_MAX` | `64` |
/// | `members_max` | `HAULOUT_LIMITS_MEMBERS_MAX` | `16_384` |
/// | `children_max` | `HAULOUT_LIMITS_CHILDREN_MAX` | `4_000_000` |
/// | `streams_max` | `HAULOUT_LIMITS_STREAMS_MAX` | `1_024` |
/// | `stream_backlog_bytes_max` | `HAULOUT_LIMITS_STREAM_BACKLOG_BYTES_MAX` | `268_435_456` (256 MiB) |
/// | `datagram_buffer_bytes` | `HAULOUT_LIMITS_DATAGRAM_BUFFER_BYTES` | `4_194_304` (4 MiB) |
/// | `waiting_calls_max` | `HAULOUT_LIMITS_WAITING_CALLS_MAX` | `1_000_000` |
/// | `starting_max` | `HAULOUT_LIMITS_STARTING_MAX` | `256` |
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct Config {
    /// The name of the cluster, 1 to 255 bytes. A node ignores and counts packets that carry another cluster name. Default: `haulout`.
    pub cluster: String,
    /// The stable name of this node: 1 to 255 bytes, unique in the cluster. Default (`None`): the advertised `host:port`.
    ///
    /// Children are assigned to nodes by name, so a node that restarts under the same name gets the same children.
    pub name: Option<String>,
    /// The address to listen on, for both UDP and TCP. Port 0 picks a free port. Default: `127.0.0.1:0`.
    pub bind: SocketAddr,
    /// The address at which other nodes reach this node. Set it behind NAT and on hosts with several addresses.
    ///
    /// The address must have the same IP version as `bind`. Port 0 means the bound port. The address must lead to the process itself, and
    /// not to a proxy that can restart independently, because other nodes treat a refused connection as evidence of a crash.
    ///
    /// Default (`None`): the bound address. If the bound address is unspecified (`0.0.0.0`), the node advertises the address that this host
    /// uses for outgoing traffic, and logs that address.
    pub advertise: Option<SocketAddr>,
    /// The nodes that this node contacts to join the cluster: up to 64 addresses of the form `host:port`.
    ///
    /// Host names are resolved again on each attempt to join. You can use the same list on every node, because a node ignores its own
    /// address. Default: empty, so this node waits for other nodes to contact it.
    ///
    /// A node ignores addresses whose IP version differs from that of `bind`.
    pub seeds: Vec<String>,
    /// Whether this node may begin a cluster when no seed answers, although it has no store and is not among its own seeds. Default: `false`,
    /// so such a node runs no children until it meets another node.
    ///
    /// Set it on the first node if each node lists only the others, or if a node can't reach its own address. If the seeds are running and
    /// out of reach, the node then runs a second copy of each start-up child. The setting also lets a node without seeds join a scope
    /// without a store before its scope with a store, which is safe only for a single process.
    pub begin_alone: bool,
    /// The timings of failure detection, which decide how soon an unresponsive node is declared down. Default: [`Profile::Lan`].
    pub profile: Profile,
    /// The interval of reconciliation and anti-entropy, 50 ms to 1 h. Default: 5 s.
    ///
    /// Once in each interval, the node checks all children that are not in a stable state, and a sample of the other children. The node
    /// also compares its state with that of a random member. The interval therefore bounds the time to recover from a lost message.
    /// Everything else is handled immediately, and does not wait for the interval.
    #[serde(serialize_with = "durations::text")]
    pub sync_interval: Duration,
    /// How long a new node looks for a member that has the state of a scope, before the node continues without one. 0 to 1 h. Default: 2 s.
    ///
    /// A node has *settled* in a scope when it has finished synchronising with that scope. Until then, the node runs no children there, and
    /// commands wait. With `None` (`"never"` in a file), the node waits forever for a member that has settled. So the first node of a
    /// cluster must have a timeout.
    ///
    /// The node waits 10 s longer if a seed answered and then went silent.
    #[serde(serialize_with = "durations::or_never")]
    pub settle_timeout: Option<Duration>,
    /// How long an unresponsive member may delay the start of a child. 10 ms to the profile's [`ask_ttl`](Profile::ask_ttl). Default: 1 s.
    ///
    /// Before a node starts a child, it asks the other members to confirm that they do not run that child. A lower timeout gives faster
    /// starts while a member is silent, and a higher timeout gives fewer duplicate runs. With `None` (`"never"` in a file), the start waits
    /// until the member answers or is declared down.
    ///
    /// The timeout runs separately for each member, from the last answer that the member gave in time. So several members that stall one
    /// after another can delay a start for longer than this.
    #[serde(serialize_with = "durations::or_never")]
    pub confirm_timeout: Option<Duration>,
    /// How long a child's `init` may take before the start counts as failed. 1 ms to 24 h. Default: 30 s.
    #[serde(serialize_with = "durations::text")]
    pub start_timeout: Duration,
    /// How long `Node::leave` waits for other nodes to take over this node's children. After that time, the node stops the children that
    /// remain. 0 to 24 h. Default: 10 s.
    ///
    /// The grace period of the node's tasks is added to this time. See
    /// [how long a shutdown takes](crate::manual::deployments#how-long-a-shutdown-takes).
    #[serde(serialize_with = "durations::text")]
    pub leave_timeout: Duration,
    /// The first restart delay of a child that fails too often. The delay doubles with each further failure, up to `backoff_max`. 1 ms to
    /// 1 h. Default: 500 ms.
    ///
    /// The delay applies once a child has exceeded `ChildSpec::max_restarts`. A child whose `init` fails gets the delay from its first
    /// failure. Delays have a jitter of 25 %, so that children that failed together don't restart together.
    #[serde(serialize_with = "durations::text")]
    pub backoff_min: Duration,
    /// The longest restart delay of a child that fails too often, before jitter is applied. `backoff_min` to 24 h. Default: 1 min.
    #[serde(serialize_with = "durations::text")]
    pub backoff_max: Duration,
    /// Whether the node checks where packets come from. If `true`, the node refuses a datagram that does not come from its sender's
    /// advertised address, and a connection that does not come from the host of that address.
    ///
    /// Enable this if the network prevents address spoofing. An attacker who has a key must then be at a member's address to impersonate
    /// that member or to replay its messages.
    ///
    /// Default: `false`, because legitimate packets come from other addresses behind NAT and on hosts with several addresses.
    pub check_source: bool,
    /// How packets are encrypted and authenticated. Default: plaintext, which is accepted only if the node's addresses are loopback
    /// addresses.
    pub security: Security,
    /// Size limits for the node's tables and queues. [`Limits`] has the defaults.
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
            begin_alone: false,
            profile: Profile::Lan,
            sync_interval: Duration::from_secs(5),
            settle_timeout: Some(Duration::from_secs(2)),
            confirm_timeout: Some(Duration::from_secs(1)),
            start_timeout: Duration::from_secs(30),
            leave_timeout: LEAVE_TIMEOUT_DEFAULT,
            backoff_min: Duration::from_millis(500),
            backoff_max: Duration::from_mins(1),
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
            .field("begin_alone", &self.begin_alone)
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
