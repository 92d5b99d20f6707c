//! Splits libpq's two forms of connection string into parameters.
//!
//! In a malformed string any part may be a piece of the password, so no error quotes one.

use crate::proto::store::transactions::Result;
use crate::runtime::store::invalid;

/// Names and values. A later one overrides an earlier one.
pub(super) type Parameters = Vec<(String, String)>;

const HOW_TO_ENCODE: &str = "in a user name or password, write @ as %40, / as %2F, ? as %3F, & as %26 and % as %25";

/// Returns the parameters that the parts of a URL imply, and those that are written with their names.
pub(super) fn parse(text: &str) -> Result<(Parameters, Parameters)> {
    match text.strip_prefix("postgres://").or_else(|| text.strip_prefix("postgresql://")) {
        Some(url) => parse_url(url),
        None => Ok((Vec::new(), parse_pairs(text)?)),
    }
}

fn parse_url(url: &str) -> Result<(Parameters, Parameters)> {
    // As in libpq, a password may contain a question mark.
    let before_path = url.split('/').next().unwrap_or_default();
    let is_query = |at: &usize| url[..*at].split_once('?').is_some_and(|(_, query)| query.contains('='));
    let user_ends = before_path.rfind('@').filter(|at| !is_query(at));
    let (login, rest) = user_ends.map_or(("", url), |at| (&url[..at], &url[at + 1..]));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (hosts, database) = rest.split_once('/').unwrap_or((rest, ""));
    if database.contains('@') {
        return Err(invalid(format!("the URL has an @ in the name of the database: {HOW_TO_ENCODE}")));
    }
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (hosts, ports): (Vec<_>, Vec<_>) = hosts.split(',').map(host_and_port).collect::<Result<_>>()?;
    let hosts = hosts.join(",");
    let ports = ports.join(",");
    let implied = [("user", user), ("password", password), ("host", &hosts), ("port", &ports), ("dbname", database)];
    let pair = |(name, value): (&str, &str)| Ok((decode(name)?, decode(value)?));
    let no_value = || invalid(format!("a parameter of the URL has no value: {HOW_TO_ENCODE}"));
    let named = query.split('&').filter(|it| !it.is_empty()).map(|it| pair(it.split_once('=').ok_or_else(no_value)?));
    Ok((implied.into_iter().map(pair).collect::<Result<_>>()?, named.collect::<Result<_>>()?))
}

fn host_and_port(text: &str) -> Result<(&str, &str)> {
    let Some(bracketed) = text.strip_prefix('[') else { return Ok(text.split_once(':').unwrap_or((text, ""))) };
    match bracketed.split_once(']') {
        Some((host, "")) => Some((host, "")),
        Some((host, port)) => port.strip_prefix(':').map(|port| (host, port)),
        None => None,
    }
    .ok_or_else(|| invalid("the URL has an invalid IPv6 address: write it like [::1]:5432"))
}

fn decode(text: &str) -> Result<String> {
    let malformed = || invalid(format!("the URL has an invalid percent-encoding: {HOW_TO_ENCODE}"));
    let mut bytes = text.bytes();
    let mut decoded = Vec::new();
    while let Some(byte) = bytes.next() {
        let mut digit = || bytes.next().and_then(|it| char::from(it).to_digit(16)).ok_or_else(malformed);
        decoded.push(if byte == b'%' { (digit()? * 16 + digit()?) as u8 } else { byte });
    }
    String::from_utf8(decoded).map_err(|_| malformed())
}

fn parse_pairs(mut text: &str) -> Result<Parameters> {
    let malformed =
        || invalid("the connection string is not a list of key=value: put a value with spaces in single quotes");
    let mut parameters = Vec::new();
    while !text.trim_start().is_empty() {
        let (name, rest) = text.split_once('=').ok_or_else(malformed)?;
        let rest = rest.trim_start();
        let mut chars = rest.strip_prefix('\'').unwrap_or(rest).chars();
        let mut value = String::new();
        loop {
            match (chars.next(), rest.starts_with('\'')) {
                (Some('\\'), _) => value.extend(chars.next()),
                (None, true) => return Err(malformed()),
                (None, false) | (Some('\''), true) => break,
                (Some(space), false) if space.is_whitespace() => break,
                (Some(other), _) => value.push(other),
            }
        }
        parameters.push((name.trim().to_owned(), value));
        text = chars.as_str();
    }
    Ok(parameters)
}
