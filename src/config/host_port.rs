//! Parses `host:port`, for seeds and all other network addresses that users write.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use crate::config::redact::hide;
use crate::debug_with_message::debug_with_message;

/// The maximum length of a DNS name.
const HOST_BYTES_MAX: usize = 253;

/// A host name or IP address with a port, as in [`Config::seeds`](crate::Config::seeds).
///
/// Surrounding whitespace is ignored. Write an IPv6 address in brackets. Without brackets, it is still accepted if its last group is a
/// valid port, and [`is_ambiguous`](HostPort::is_ambiguous) then returns `true`.
///
/// # Errors
/// Parsing fails with a [`HostPortError`], for example for a URL, several addresses in one string, or a missing port.
///
/// # Example
/// ```
/// use haulout::HostPort;
///
/// let db: HostPort = " db.example:5432 ".parse()?;
/// assert_eq!((db.host(), db.port()), ("db.example", 5432));
/// let error = "http://db:5432/".parse::<HostPort>().unwrap_err();
/// assert_eq!(error.to_string(), r#""http://db:5432/" is a URL: write db:5432"#);
/// # Ok::<(), haulout::HostPortError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostPort {
    host: String,
    port: u16,
    is_ambiguous: bool,
}

/// The error returned when a string is not a valid [`HostPort`]. The message says what is wrong and how to correct it.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct HostPortError(String);

debug_with_message!(struct HostPortError);

impl HostPort {
    /// Returns the host name or IP address, without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the port, 1 to 65535.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Whether this was parsed from an IPv6 address without brackets, whose last group was taken as the port: `fd00::1:7946`.
    pub fn is_ambiguous(&self) -> bool {
        self.is_ambiguous
    }

    fn read(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("is empty: write host:port".into());
        }
        if let Some((_, rest)) = text.split_once("://") {
            let place = rest.split(['/', '?', '#']).next().unwrap_or_default();
            return Err(format!("is a URL: write {}", if place.contains(':') { place } else { "host:port" }));
        }
        if text.contains([',', ';']) || text.split_whitespace().count() > 1 {
            return Err("is more than one address: list each separately, as host:port".into());
        }

        if let Some(rest) = text.strip_prefix('[') {
            let (host, port) = rest.split_once(']').ok_or("has no closing bracket: write [address]:port")?;
            let addr: Ipv6Addr =
                host.parse().map_err(|_| format!("has no IPv6 address in brackets: found {host:?}"))?;
            let port = port.strip_prefix(':').ok_or_else(|| format!("has no port: write [{addr}]:port"))?;
            return Ok(HostPort { host: addr.to_string(), port: read_port(port)?, is_ambiguous: false });
        }

        if text.parse::<u16>().is_ok() {
            return Err(format!("is only a port: write host:{text}"));
        }
        let Some((host, port)) = text.rsplit_once(':') else {
            return Err(format!("has no port: write {text}:port"));
        };
        if host.contains(':') {
            return match (host.parse::<Ipv6Addr>(), read_port(port)) {
                (Ok(addr), Ok(port)) => Ok(HostPort { host: addr.to_string(), port, is_ambiguous: true }),
                _ if text.parse::<Ipv6Addr>().is_ok() => Err(format!("has no port: write [{text}]:port")),
                _ => Err("has more than one colon: write host:port, or [address]:port for IPv6".into()),
            };
        }

        if host.is_empty() {
            return Err("has no host: write host:port".into());
        }
        let is_known = |c: char| c.is_alphanumeric() || "-._".contains(c);
        if let Some(odd) = host.chars().find(|c| !is_known(*c)) {
            return Err(format!("has {odd:?} in the host name: write host:port"));
        }
        if host.len() > HOST_BYTES_MAX {
            return Err(format!("has a host name of {} bytes: at most {HOST_BYTES_MAX} are allowed", host.len()));
        }
        Ok(HostPort { host: host.into(), port: read_port(port)?, is_ambiguous: false })
    }
}

fn read_port(text: &str) -> Result<u16, String> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    match text.parse() {
        Ok(port @ 1..) if is_number => Ok(port),
        _ if text.is_empty() => Err("has no port after the colon: write host:port".into()),
        _ => Err(format!("has {text:?} for a port: write a number from 1 to 65535")),
    }
}

/// Parses a local IP address and a port, which may be 0. The error says what is wrong and how to correct it.
pub(crate) fn read_address(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim();
    if let Ok(addr) = text.parse() {
        return Ok(addr);
    }
    if let Ok(port) = text.trim_prefix(':').parse::<u16>() {
        return Err(format!(
            "{text:?} is only a port: write an IP address of this machine in front of it, like 10.0.0.5:{port}"
        ));
    }
    let wrong = match (text.parse::<IpAddr>(), text.parse::<HostPort>()) {
        (_, Ok(place)) if place.is_ambiguous() => format!("{text:?} has no brackets: write {place}"),
        (Ok(ip), _) => format!("{text:?} has no port: write {}", SocketAddr::new(ip, 7946)),
        (_, Ok(place)) => {
            format!("{text:?} has a host name: write an IP address of this machine, like 10.0.0.5:{}", place.port())
        }
        (_, Err(error)) => error.to_string(),
    };
    Err(hide(&wrong))
}

impl FromStr for HostPort {
    type Err = HostPortError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // Some editors begin a file with a byte-order mark.
        let trimmed = text.trim_start_matches('\u{feff}').trim();
        HostPort::read(trimmed).map_err(|wrong| HostPortError(hide(&format!("{trimmed:?} {wrong}"))))
    }
}

impl From<SocketAddr> for HostPort {
    fn from(addr: SocketAddr) -> Self {
        HostPort { host: addr.ip().to_string(), port: addr.port(), is_ambiguous: false }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: every accepted spelling parses to the intended address. Method: parse each one and format it again.
    #[test]
    fn accepted_spellings_are_normalised() {
        for (text, written) in [
            ("db:5432", "db:5432"),
            (" 127.0.0.1:7946\t", "127.0.0.1:7946"),
            ("\u{feff}checkout_2.shop.svc.cluster.local.:7946\r\n", "checkout_2.shop.svc.cluster.local.:7946"),
            ("[fd00::1]:7946", "[fd00::1]:7946"),
            ("[FD00:0:0::1]:7946", "[fd00::1]:7946"),
            ("fd00::1:7946", "[fd00::1]:7946"),
        ] {
            let read: HostPort = text.parse().unwrap_or_else(|error| panic!("{error}"));
            assert_eq!(read.to_string(), written);
            assert_eq!(read.is_ambiguous(), text.starts_with("fd00"), "{text}");
        }
    }

    /// Goal: the error for an invalid local address says how to correct it. Method: common mistakes.
    #[test]
    fn an_invalid_local_address_is_refused_with_a_correction() {
        for text in ["10.0.0.5:7946", " [::]:0 ", "0.0.0.0:7946"] {
            assert_eq!(read_address(text), Ok(text.trim().parse().unwrap()));
        }
        for (text, reason) in [
            ("10.0.0.5", "has no port: write 10.0.0.5:7946"),
            ("::1", "has no port: write [::1]:7946"),
            ("fd00::1:7946", "has no brackets: write [fd00::1]:7946"),
            ("localhost:7946", "has a host name"),
            ("localhost", "has no port: write localhost:port"),
            ("7946", "is only a port: write an IP address of this machine in front of it, like 10.0.0.5:7946"),
            (":7946", "is only a port"),
            ("", "is empty"),
        ] {
            let error = read_address(text).expect_err(text);
            assert!(error.starts_with(&format!("{text:?} {reason}")), "{error}");
        }
    }

    /// Goal: the error for an invalid `host:port` says what is wrong and how to correct it. Method: common mistakes.
    #[test]
    fn an_invalid_host_port_is_refused_with_a_correction() {
        for (text, reason) in [
            ("", "is empty"),
            ("db", "has no port: write db:port"),
            ("7946", "is only a port: write host:7946"),
            ("db:", "has no port after the colon"),
            (":5432", "has no host"),
            ("db:0", "has \"0\" for a port"),
            ("db:+80", "has \"+80\" for a port"),
            ("db:70000", "has \"70000\" for a port"),
            ("http://db:5432", "is a URL: write db:5432"),
            ("https://db", "is a URL: write host:port"),
            ("a:1,b:2", "is more than one address"),
            ("a:1 b:2", "is more than one address"),
            ("::1", "has no port: write [::1]:port"),
            ("fd00:0:0:0:0:0:0:1", "has no port: write [fd00:0:0:0:0:0:0:1]:port"),
            ("[::1]", "has no port: write [::1]:port"),
            ("[::1:80", "has no closing bracket"),
            ("[db]:80", "has no IPv6 address in brackets"),
            ("a:b:80", "has more than one colon"),
            ("\"db\":80", "has '\"' in the host name"),
            ("db/x:80", "has '/' in the host name"),
        ] {
            let error = text.parse::<HostPort>().expect_err(text).to_string();
            assert!(error.starts_with(&format!("{text:?} {reason}")), "{error}");
        }
    }
}
