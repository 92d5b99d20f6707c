//! Decides who may read and change: the tokens, and the checks of `Host` and `Origin`.

use std::fmt;
use std::net::IpAddr;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use subtle::ConstantTimeEq;

const TOKEN_CHARS_MIN: usize = 16;
/// The page sends its token here, which leaves `Authorization` to a proxy.
pub(crate) const TOKEN_HEADER: &str = "x-haulout-token";

/// A secret that a browser must present. `Debug` does not show it.
#[derive(Clone)]
pub struct Token(String);

/// The error returned when there is no usable token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenError {
    /// It is shorter than 16 characters, or has one that is not visible ASCII.
    Invalid,
    /// The operating system has no random numbers.
    NoRandomness,
}

impl fmt::Display for TokenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            TokenError::Invalid => "a token must have at least 16 characters, all of them visible ASCII",
            TokenError::NoRandomness => "the operating system provides no random numbers for a token",
        })
    }
}

impl std::error::Error for TokenError {}

impl Token {
    /// Uses a secret as a token. White space around it is ignored, as when it was read from a file.
    ///
    /// # Errors
    /// [`TokenError::Invalid`].
    pub fn new(secret: &str) -> Result<Token, TokenError> {
        let secret = secret.trim();
        let is_valid = secret.len() >= TOKEN_CHARS_MIN && secret.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_valid {
            return Err(TokenError::Invalid);
        }
        Ok(Token(secret.into()))
    }

    /// Returns a new token of 128 random bits.
    ///
    /// # Errors
    /// [`TokenError::NoRandomness`].
    pub fn random() -> Result<Token, TokenError> {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).map_err(|_| TokenError::NoRandomness)?;
        Ok(Token(format!("{:032x}", u128::from_be_bytes(bytes))))
    }

    /// Returns the secret.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Takes as long wherever the first difference is.
    fn matches(&self, given: &[u8]) -> bool {
        self.0.as_bytes().ct_eq(given).into()
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

/// What a request may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Right {
    /// Load the page, which contains no data.
    Page,
    Read,
    Change,
}

#[derive(Debug)]
pub(crate) struct Guard {
    pub(crate) read: Token,
    pub(crate) change: Option<Token>,
    pub(crate) hosts: Vec<String>,
}

impl Guard {
    /// Returns what a request may do, or why it is refused.
    pub(crate) fn check(&self, request: &Parts) -> Result<Right, &'static str> {
        let host = header(request, "host").or(request.uri.authority().map(Authority::as_str)).unwrap_or_default();
        let is_own_host = host.parse::<Authority>().is_ok_and(|authority| self.is_own(authority.host()));
        if !is_own_host || host.contains('@') {
            return Err(
                "this console does not serve that host name: allow it with --allow-host or Console::allow_host",
            );
        }

        let bearer = header(request, "authorization").and_then(|value| value.strip_prefix("Bearer "));
        let given = [header(request, TOKEN_HEADER), bearer];
        let is_given = |token: &Token| given.iter().flatten().any(|secret| token.matches(secret.as_bytes()));
        let right = if self.change.as_ref().is_some_and(is_given) {
            Right::Change
        } else if is_given(&self.read) {
            Right::Read
        } else {
            Right::Page
        };

        if let Some(origin) = header(request, "origin")
            && !self.is_own_origin(request, authority(origin), host)
        {
            return Err("this console does not answer pages of other sites");
        }
        Ok(right)
    }

    /// A proxy may drop the port from `Host`, or replace all of it. That can be tolerated, because all data needs a token.
    fn is_own_origin(&self, request: &Parts, origin: &str, host: &str) -> bool {
        if origin.eq_ignore_ascii_case(host) {
            return true;
        }

        let is_named = |origin: Authority| {
            self.hosts.iter().map(String::as_str).chain([host]).any(|name| name.eq_ignore_ascii_case(origin.host()))
        };
        // Browsers send this header only over TLS and to loopback.
        match header(request, "sec-fetch-site") {
            Some(site) => site == "same-origin",
            None => origin.parse().is_ok_and(is_named),
        }
    }

    fn is_own(&self, host: &str) -> bool {
        host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().is_ok()
            || self.hosts.iter().map(String::as_str).chain(["localhost"]).any(|name| name.eq_ignore_ascii_case(host))
    }
}

fn header<'a>(request: &'a Parts, name: &str) -> Option<&'a str> {
    request.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Returns the host and port of a URL.
fn authority(url: &str) -> &str {
    url.split('/').nth(2).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: &str = "read-0123456789abcdef";
    const CHANGE: &str = "change-0123456789abcdef";

    fn check(headers: &[(&str, &str)]) -> Option<Right> {
        let guard = Guard {
            read: Token::new(READ).unwrap(),
            change: Token::new(CHANGE).ok(),
            hosts: vec!["ops.example".into()],
        };
        let request = headers.iter().fold(axum::http::Request::builder(), |it, (name, value)| it.header(*name, *value));
        guard.check(&request.body(()).unwrap().into_parts().0).ok()
    }

    #[test]
    fn a_token_gives_its_right_and_a_part_of_one_gives_none() {
        let with = |token: &str| check(&[("host", "localhost"), ("authorization", &format!("Bearer {token}"))]);
        assert_eq!([READ, CHANGE].map(with), [Some(Right::Read), Some(Right::Change)]);
        assert_eq!(["", &READ[..16], &format!("{READ}0")].map(with), [Some(Right::Page); 3]);
        assert!(Token::new("short").is_err() && !format!("{:?}", Token::new(READ)).contains(READ));
    }

    #[test]
    fn a_proxy_may_rewrite_the_host_and_use_basic_authentication() {
        for host in ["ops.example", "127.0.0.1:8080"] {
            let from = |origin, other| check(&[("host", host), ("origin", origin), (TOKEN_HEADER, CHANGE), other]);
            let basic = ("authorization", "Basic YTpi");
            assert_eq!(from("http://ops.example:81", basic), Some(Right::Change));
            assert_eq!(from("http://other.example:81", basic), None);
            assert_eq!(from("https://ops.example:82", ("sec-fetch-site", "same-site")), None);
        }
    }

    #[test]
    fn other_hosts_and_origins_are_refused() {
        for host in ["localhost:80", "127.0.0.1:8080", "[::1]:8080", "OPS.example"] {
            assert!(check(&[("host", host), ("origin", &format!("https://{host}"))]).is_some(), "{host}");
        }
        for host in
            ["", "other.example", "localhost.other.example", "other.example@localhost", "127.0.0.1.other.example"]
        {
            assert_eq!(check(&[("host", host)]), None, "{host}");
        }
        for origin in ["null", "http://other.example", "http://localhost:81"] {
            assert_eq!(check(&[("host", "localhost:80"), ("origin", origin)]), None, "{origin}");
        }
    }
}
