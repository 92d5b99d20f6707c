//! The configuration of a container without a file: every field has a variable.

use std::ffi::OsString;

use super::fields::{LIMITS, NODE};
use super::value::Value;
use super::{Config, ConfigError, security};
use crate::config::key::bare;
use crate::config::suggest::nearest;
use crate::logging::line;

/// What every variable begins with.
const PREFIX: &str = "HAULOUT_";

/// How many unknown variables a line of the log names.
const NAMED_MAX: usize = 16;

impl Config {
    /// The configuration that the environment variables `HAULOUT_...` hold, for a service in a container without a file.
    ///
    /// The name of a variable is that of the field in capitals, with that of its table before it: `HAULOUT_SEEDS`,
    /// `HAULOUT_SECURITY_FILE`, `HAULOUT_LIMITS_CHILDREN_MAX`. Values are written as in a file, without quotes; several seeds or keys
    /// have commas or white space between them. What has no variable, or an empty one, keeps its default.
    ///
    /// A variable that is no field is passed over, and a warning in the log names the nearest one: Kubernetes sets such variables
    /// itself for a service that is called `haulout-...`. Set up the log first to see it.
    ///
    /// # Errors
    /// [`ConfigError`] with every variable whose value can't be read. [`Config::check`] and the start of a node look at the rest.
    ///
    /// # Example
    /// ```
    /// // HAULOUT_BIND=0.0.0.0:7946 HAULOUT_SEEDS=checkout:7946 HAULOUT_SECURITY_FILE=/run/secrets/haulout.keys
    /// let config = haulout::Config::from_env()?;
    /// # Ok::<(), haulout::ConfigError>(())
    /// ```
    pub fn from_env() -> Result<Config, ConfigError> {
        let (config, unknown) = from_variables(std::env::vars_os());
        if !unknown.is_empty() {
            let names = unknown.join(", ");
            line!(
                NODE,
                [names],
                warn!(%names, "environment variables with our prefix are no settings; correct their names")
            );
        }
        config
    }
}

/// What variables say, and which of those with our prefix say nothing to us, each with the one that may be meant.
fn from_variables(all: impl Iterator<Item = (OsString, OsString)>) -> (Result<Config, ConfigError>, Vec<String>) {
    let (mut config, mut secured, mut reasons, mut unknown) = (Config::default(), Vec::new(), Vec::new(), Vec::new());
    // The order of the environment is that in which somebody set it.
    let ours = all.filter_map(|(name, value)| Some((name.to_str()?.strip_prefix(PREFIX)?.to_owned(), value)));
    let mut ours: Vec<(String, OsString)> = ours.collect();
    ours.sort();
    for (name, value) in ours {
        let text = value.to_string_lossy();
        let value = match bare(&text) {
            "" => continue,
            text => Value::Text(text.to_owned()),
        };
        let is = |table: &str, field: &str| name == variable(table, field);
        let set = if let Some(field) = NODE.iter().find(|field| is("", field.name)) {
            (field.set)(&mut config, value)
        } else if let Some(field) = LIMITS.iter().find(|field| is("limits", field.name)) {
            (field.set)(&mut config.limits, value)
        } else if let Some(field) = security::NAMES.into_iter().find(|field| is("security", field)) {
            secured.push((field.to_owned(), value));
            Ok(())
        } else {
            unknown.push(name);
            continue;
        };
        reasons.extend(set.err().map(|reason| format!("{PREFIX}{name} {reason}")));
    }
    // This variable has keys, and any name.
    let holds_keys = secured.iter().find_map(|(field, value)| match value {
        Value::Text(name) if field == "env" => Some(name.clone()),
        _ => None,
    });
    unknown.retain(|name| holds_keys.as_deref().and_then(|all| all.strip_prefix(PREFIX)) != Some(name));
    if !secured.is_empty() {
        match security::read(Value::Table(secured), |field| format!("{PREFIX}{}", variable("security", field))) {
            Ok(security) => config.security = security,
            Err(wrong) => reasons.extend(wrong),
        }
    }
    let config = if reasons.is_empty() { Ok(config) } else { Err(ConfigError { reasons }) };
    (config, unknown.iter().take(NAMED_MAX).map(|name| with_nearest(name)).collect())
}

/// The name of a field's variable, without our prefix.
fn variable(table: &str, field: &str) -> String {
    let dot = if table.is_empty() { "" } else { "_" };
    format!("{table}{dot}{field}").to_uppercase()
}

fn with_nearest(name: &str) -> String {
    let node = NODE.iter().map(|field| variable("", field.name));
    let limits = LIMITS.iter().map(|field| variable("limits", field.name));
    let all: Vec<String> = node.chain(limits).chain(security::NAMES.map(|field| variable("security", field))).collect();
    // `HAULOUT_KEYS` lacks its table, as `HAULOUT_CHILDREN_MAX` does.
    let below = all.iter().find(|field| field.split_once('_').is_some_and(|(_, field)| field == name));
    match below.map(String::as_str).or_else(|| nearest(name, all.iter().map(String::as_str))) {
        Some(meant) => format!("{PREFIX}{name} (did you mean {PREFIX}{meant}?)"),
        None => format!("{PREFIX}{name}"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{Key, Security};

    fn read(variables: &[(&str, &str)]) -> (Result<Config, ConfigError>, Vec<String>) {
        from_variables(variables.iter().map(|(name, value)| (OsString::from(name), OsString::from(value))))
    }

    /// Goal: a container is configured without a file. Method: one field of each type and table, as a list of variables and as
    /// `--env-file` leaves it, with quotes.
    #[test]
    fn variables_are_read_like_a_file() {
        let (config, unknown) = read(&[
            ("PATH", "/bin"),
            ("HAULOUT_CLUSTER", "7"),
            ("HAULOUT_NAME", ""),
            ("HAULOUT_SEEDS", "\"a:1, b:2\""),
            ("HAULOUT_PROFILE", "WAN"),
            ("HAULOUT_SYNC_INTERVAL", "5S"),
            ("HAULOUT_SETTLE_TIMEOUT", "Never"),
            ("HAULOUT_CHECK_SOURCE", "True"),
            ("HAULOUT_LIMITS_CHILDREN_MAX", "1000"),
            ("HAULOUT_SECURITY_ENV", "HAULOUT_RING"),
            ("HAULOUT_RING", "AAEC"),
        ]);
        let expected = Config {
            cluster: "7".into(),
            seeds: vec!["a:1".into(), "b:2".into()],
            profile: crate::Profile::Wan,
            sync_interval: Duration::from_secs(5),
            settle_timeout: None,
            check_source: true,
            limits: crate::Limits { children_max: 1_000, ..crate::Limits::default() },
            security: Security::Keyring { keys: Vec::new(), file: None, env: Some("HAULOUT_RING".into()) },
            ..Config::default()
        };
        assert_eq!((config, unknown), (Ok(expected), Vec::new()));
        assert_eq!(read(&[]), (Ok(Config::default()), Vec::new()));
    }

    /// Goal: a name that means nothing stops no node, and the one that was meant is named. Method: slips, a table that is missing,
    /// and what Kubernetes sets for a Service.
    #[test]
    fn unknown_variables_are_told_with_the_nearest() {
        let (config, unknown) = read(&[
            ("HAULOUT_SEED", "a:1"),
            ("HAULOUT_KEYS", "AAEC"),
            ("HAULOUT_SECURITY_FIEL", "/keys"),
            ("HAULOUT_CHECKOUT_PORT_7946_TCP_ADDR", "10.0.0.1"),
        ]);
        assert_eq!(config, Ok(Config::default()));
        let expected = [
            "HAULOUT_CHECKOUT_PORT_7946_TCP_ADDR",
            "HAULOUT_KEYS (did you mean HAULOUT_SECURITY_KEYS?)",
            "HAULOUT_SECURITY_FIEL (did you mean HAULOUT_SECURITY_FILE?)",
            "HAULOUT_SEED (did you mean HAULOUT_SEEDS?)",
        ];
        assert_eq!(unknown, expected);
    }

    /// Goal: every wrong value is named by its variable, and no key is shown. Method: one of each table.
    #[test]
    fn wrong_values_are_told_at_once_and_by_variable() {
        let key = Key::new([9; 32]).to_base64();
        let (config, _) = read(&[
            ("HAULOUT_SYNC_INTERVAL", "5"),
            ("HAULOUT_LIMITS_STREAMS_MAX", &key),
            ("HAULOUT_SECURITY_MODE", "plaintext"),
            ("HAULOUT_SECURITY_KEYS", &key),
        ]);
        let reasons = config.expect_err("they are wrong").reasons;
        let beginnings = [
            "HAULOUT_LIMITS_STREAMS_MAX is (hidden",
            "HAULOUT_SYNC_INTERVAL is \"5\": write a duration with its unit",
            "HAULOUT_SECURITY_MODE is \"plaintext\", which has no keys",
        ];
        assert_eq!(reasons.len(), beginnings.len(), "{reasons:?}");
        for (reason, beginning) in reasons.iter().zip(beginnings) {
            assert!(reason.starts_with(beginning) && !reason.contains(&key[..8]), "{reason}");
        }
    }
}
