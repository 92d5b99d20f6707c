//! Validates a configuration and reports all problems at once.

use std::net::SocketAddr;
use std::time::Duration;

use humantime::format_duration as text;
use thiserror::Error;

use super::{Config, Security};
use crate::config::host_port::HostPort;
use crate::config::key::{HOW_TO_MAKE, KEYS_MAX};
use crate::config::redact::{is_key, is_secret};
use crate::debug_with_message::debug_with_message;

/// The advice for a key that was written where others may have read it.
const REPLACE_KEY: &str = "replace the key if others may have read it";

/// The error returned for an invalid [`Config`]. It lists every problem, so that all can be fixed at once.
#[derive(Clone, Error, PartialEq, Eq)]
#[error("invalid configuration: {}", .reasons.join("; "))]
pub struct ConfigError {
    /// One message per problem, with the field and the correction.
    pub reasons: Vec<String>,
}

debug_with_message!(struct ConfigError);

impl Config {
    /// Validates everything that can be checked without network access. Starting a node performs this check too.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] that lists *every* problem. Each entry names the field, and says how to correct it.
    #[doc(alias = "validate")]
    pub fn check(&self) -> Result<(), ConfigError> {
        let mut reasons = Vec::new();
        let mut require = |holds: bool, reason: String| {
            if !holds {
                reasons.push(reason);
            }
        };

        let cluster_len = self.cluster.len();
        require((1..=255).contains(&cluster_len), format!("cluster has {cluster_len} bytes, it must have 1 to 255"));
        if let Some(name) = &self.name {
            require((1..=255).contains(&name.len()), format!("name has {} bytes, it must have 1 to 255", name.len()));
        }
        for (field, text) in [("cluster", Some(&self.cluster)), ("name", self.name.as_ref())] {
            let is_key = text.is_some_and(|text| is_key(text));
            require(!is_key, format!("{field} contains a key: write a name that is not secret, and {REPLACE_KEY}"));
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
            require((1..=max).contains(&value), format!("limits.{field} is {value}, it must be between 1 and {max}"));
        }
        let bytes = limits.datagram_buffer_bytes;
        let min = 64 << 10;
        let max = 1 << 30;
        require(
            (min..=max).contains(&bytes),
            format!("limits.datagram_buffer_bytes is {bytes}, it must be between {min} and {max} bytes"),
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
                format!(
                    "advertise {advertise} and bind {} have different IP versions, use the same for both",
                    self.bind
                ),
            );
        }

        for seed in &self.seeds {
            match seed.parse::<HostPort>() {
                Err(error) => require(false, format!("seed {error}")),
                // A key in a host name would be sent to the DNS server.
                Ok(_) => require(!is_secret(seed), format!("seeds contains a key: write host:port, and {REPLACE_KEY}")),
            }
        }
        require(self.seeds.len() <= 64, format!("seeds has {} entries, list at most 64", self.seeds.len()));

        let reachable = self.advertise.unwrap_or(self.bind);
        let is_link_local = matches!(reachable, SocketAddr::V6(addr) if addr.ip().is_unicast_link_local());
        require(
            !is_link_local,
            format!(
                "{reachable} is a link-local address, which is valid on only one link: advertise a routable address"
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
                    "security is plaintext and {reachable} is not loopback, so anyone who can send it a packet would \
                     control the cluster: generate a key with `{HOW_TO_MAKE}` (or haulout::Key::generate()) and give it \
                     to every node in HAULOUT_SECURITY_KEYS, or under [security] with mode = \"keyring\" and file or \
                     env; or, if every host on the network is trusted, set mode = \"plaintext\" and \
                     allow_beyond_loopback = true"
                ),
            ),
            Security::Keyring { keys, file, env } => {
                require(
                    !keys.is_empty() || file.is_some() || env.is_some(),
                    format!(
                        "security is a keyring but names no keys, file or env: generate a key with `{HOW_TO_MAKE}`"
                    ),
                );
                let len = keys.len();
                require(len <= KEYS_MAX, format!("security.keys has {len} keys, keep at most {KEYS_MAX}"));
                let path = file.as_ref().map(|file| file.to_string_lossy()).unwrap_or_default();
                require(
                    !is_key(&path),
                    format!(
                        "security.file contains a key: write the path of a key file, or keys = [\"...\"]; {REPLACE_KEY}"
                    ),
                );
                let name = env.as_deref().unwrap_or_default();
                require(
                    !is_secret(name) || name.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_'),
                    format!(
                        "security.env contains a key: write the name of an environment variable, or keys = [\"...\"]; \
                         {REPLACE_KEY}"
                    ),
                );
            }
            Security::Unusable { reasons } => {
                for reason in reasons {
                    require(false, reason.clone());
                }
            }
        }
    }

    fn check_durations(&self, require: &mut impl FnMut(bool, String)) {
        const HOUR: Duration = Duration::from_hours(1);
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
                format!("{field} is {}, it must be between {} and {}{bound}", text(value), text(min), text(max)),
            );
        }
    }
}
