//! What a configuration must hold to: one check that returns every reason at once.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use thiserror::Error;

use super::{Config, Security};
use crate::config::host_port::HostPort;
use crate::config::key::{HOW_TO_MAKE, KEYS_MAX};
use crate::config::redact::{is_key, is_secret};

/// What to do with a key that stood where others may have read it.
const MAKE_ANEW: &str = "make a new key if others can have read this one";

/// Everything that is wrong with a [`Config`], so that it can be put right in one go.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub struct ConfigError {
    /// One sentence per field: what is wrong and what to change.
    pub reasons: Vec<String>,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "configuration can't be used: {}", self.reasons.join("; "))
    }
}

impl Config {
    /// Checks everything that can be checked without a network.
    ///
    /// # Errors
    /// [`ConfigError`] with *every* reason, each naming the field and what to change.
    pub fn check(&self) -> Result<(), ConfigError> {
        let mut reasons = Vec::new();
        let mut require = |holds: bool, reason: String| {
            if !holds {
                reasons.push(reason);
            }
        };
        let cluster_len = self.cluster.len();
        require((1..=255).contains(&cluster_len), format!("cluster has {cluster_len} bytes, give it 1 to 255"));
        if let Some(name) = &self.name {
            require((1..=255).contains(&name.len()), format!("name has {} bytes, give it 1 to 255", name.len()));
        }
        for (field, text) in [("cluster", Some(&self.cluster)), ("name", self.name.as_ref())] {
            let is_key = text.is_some_and(|text| is_key(text));
            require(!is_key, format!("{field} holds a key: write a name, which everybody may see, and {MAKE_ANEW}"));
        }
        self.check_addresses(&mut require);
        self.check_security(&mut require);
        self.check_durations(&mut require);
        let limits = &self.limits;
        for (field, value, max) in [
            ("scopes_max", limits.scopes_max, 1_024),
            ("members_max", limits.members_max, 1 << 20),
            ("children_max", limits.children_max, 1 << 28),
            ("streams_max", limits.streams_max, 1 << 16),
            ("stream_backlog_bytes_max", limits.stream_backlog_bytes_max, 1 << 34),
            ("waiting_calls_max", limits.waiting_calls_max, 1 << 28),
            ("starting_max", limits.starting_max, 1 << 20),
        ] {
            require((1..=max).contains(&value), format!("limits.{field} is {value}, set it to 1 to {max}"));
        }
        let (bytes, min, max) = (limits.datagram_buffer_bytes, 64 << 10, 1 << 30);
        require(
            (min..=max).contains(&bytes),
            format!("limits.datagram_buffer_bytes is {bytes}, set it to {min} to {max} bytes"),
        );
        if reasons.is_empty() { Ok(()) } else { Err(ConfigError { reasons }) }
    }

    fn check_addresses(&self, require: &mut impl FnMut(bool, String)) {
        if let Some(advertise) = self.advertise {
            require(
                !advertise.ip().is_unspecified(),
                format!("advertise is {advertise}, set it to the address at which others reach this node"),
            );
            require(
                advertise.is_ipv4() == self.bind.is_ipv4(),
                format!("advertise {advertise} and bind {} are of different IP versions, use one", self.bind),
            );
        }
        for seed in &self.seeds {
            match seed.parse::<HostPort>() {
                Err(error) => require(false, format!("seed {error}")),
                // Names of hosts are asked for on the network.
                Ok(_) => require(!is_secret(seed), format!("seeds holds a key: write host:port, and {MAKE_ANEW}")),
            }
        }
        require(self.seeds.len() <= 64, format!("seeds has {} entries, list at most 64", self.seeds.len()));
        let reachable = self.advertise.unwrap_or(self.bind);
        let is_link_local = matches!(reachable, SocketAddr::V6(addr) if addr.ip().is_unicast_link_local());
        require(
            !is_link_local,
            format!(
                "{reachable} is a link-local address, which means another interface on each host: advertise a wider one"
            ),
        );
    }

    fn check_security(&self, require: &mut impl FnMut(bool, String)) {
        let reachable = self.advertise.unwrap_or(self.bind);
        let is_local = reachable.ip().is_loopback() && self.bind.ip().is_loopback();
        match &self.security {
            Security::Plaintext { allow_beyond_loopback } => require(
                *allow_beyond_loopback || is_local,
                format!(
                    "security is plaintext and {reachable} is not loopback: whoever can send a packet to it would \
                     control the cluster; make a key with `{HOW_TO_MAKE}` (or haulout::Key::generate()) and give it to \
                     every node under [security] with mode = \"keyring\" and file or env; or, if every host on the \
                     network is trusted, say so with mode = \"plaintext\" and allow_beyond_loopback = true"
                ),
            ),
            Security::Keyring { keys, file, env } => {
                require(
                    !keys.is_empty() || file.is_some() || env.is_some(),
                    format!("security is a keyring and names no keys, file or env: make a key with `{HOW_TO_MAKE}`"),
                );
                let len = keys.len();
                require(len <= KEYS_MAX, format!("security.keys has {len} keys, keep at most {KEYS_MAX}"));
                let path = file.as_ref().map(|file| file.to_string_lossy()).unwrap_or_default();
                require(
                    !is_key(&path),
                    format!(
                        "security.file holds a key: write the path of a file with keys, or keys = [\"...\"]; {MAKE_ANEW}"
                    ),
                );
                let name = env.as_deref().unwrap_or_default();
                require(
                    !is_secret(name) || name.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_'),
                    format!(
                        "security.env holds a key: write the name of an environment variable with keys, or \
                         keys = [\"...\"]; {MAKE_ANEW}"
                    ),
                );
            }
            Security::Unusable { reasons } => reasons.iter().for_each(|reason| require(false, reason.clone())),
        }
    }

    fn check_durations(&self, require: &mut impl FnMut(bool, String)) {
        const HOUR: Duration = Duration::from_secs(3600);
        for (field, value, min, max) in [
            ("sync_interval", Some(self.sync_interval), Duration::from_millis(50), HOUR),
            ("settle_timeout", self.settle_timeout, Duration::ZERO, HOUR),
            ("start_timeout", Some(self.start_timeout), Duration::from_millis(1), 24 * HOUR),
            ("leave_timeout", Some(self.leave_timeout), Duration::ZERO, 24 * HOUR),
            ("backoff_min", Some(self.backoff_min), Duration::from_millis(1), HOUR),
            ("backoff_max", Some(self.backoff_max), self.backoff_min, 24 * HOUR),
            ("confirm_timeout", self.confirm_timeout, Duration::from_millis(10), self.profile.ask_ttl()),
        ] {
            let Some(value) = value else { continue };
            let bound =
                if field == "confirm_timeout" { format!(" (profile {:?})", self.profile) } else { String::new() };
            require(
                (min..=max).contains(&value),
                format!("{field} is {}, set it to {} to {}{bound}", text(value), text(min), text(max)),
            );
        }
    }
}

fn text(duration: Duration) -> String {
    humantime::format_duration(duration).to_string()
}
