//! Splits libpq's two forms of connection string into parameters.
//!
//! In a malformed string any part may be a piece of the password, so no error quotes one.

use percent_encoding::percent_decode_str;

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
    // As in libpq, a password may contain a question mark. So an @ ends the login unless it follows what looks like `?name=`.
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
    let parts = [("user", user), ("password", password), ("host", &hosts), ("port", &ports), ("dbname", database)];

    let mut implied = Parameters::new();
    for (name, value) in parts {
        implied.push((name.to_owned(), decode(value)?));
    }

    let no_value = || invalid(format!("a parameter of the URL has no value: {HOW_TO_ENCODE}"));
    let mut named = Parameters::new();
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        let (name, value) = parameter.split_once('=').ok_or_else(no_value)?;
        named.push((decode(name)?, decode(value)?));
    }
    Ok((implied, named))
}

fn host_and_port(text: &str) -> Result<(&str, &str)> {
    let Some(bracketed) = text.strip_prefix('[') else { return Ok(text.split_once(':').unwrap_or((text, ""))) };
    let malformed = || invalid("the URL has an invalid IPv6 address: write it like [::1]:5432");
    let (host, rest) = bracketed.split_once(']').ok_or_else(malformed)?;
    let port = if rest.is_empty() { "" } else { rest.strip_prefix(':').ok_or_else(malformed)? };
    Ok((host, port))
}

fn decode(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    let decoded = decoded.map_err(|_| invalid(format!("the URL has an invalid percent-encoding: {HOW_TO_ENCODE}")))?;
    Ok(decoded.into_owned())
}

fn parse_pairs(mut text: &str) -> Result<Parameters> {
    let malformed =
        || invalid("the connection string is not a list of key=value: put a value with spaces in single quotes");
    let mut parameters = Vec::new();
    while !text.trim_start().is_empty() {
        let (name, rest) = text.split_once('=').ok_or_else(malformed)?;
        let rest = rest.trim_start();
        let mut chars = rest.trim_prefix('\'').chars();
        let mut value = String::new();
        loop {
            match (chars.next(), rest.starts_with('\'')) {
                (Some('\\'), _) => {
                    if let Some(escaped) = chars.next() {
                        value.push(escaped);
                    }
                }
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
