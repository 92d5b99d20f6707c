//! Reads the configuration from environment variables. Every field has one.

use std::ffi::OsString;

use super::fields::{LIMITS, NODE, SECURITY};
use super::value::Value;
use super::{Config, ConfigError, security};
use crate::base::sort::sort_by;
use crate::config::key::bare;
use crate::config::suggest::nearest;
use crate::logging::line;

/// The prefix of every variable.
const PREFIX: &str = "HAULOUT_";

/// The maximum number of unknown variables in one log line.
const NAMED_MAX: usize = 16;

impl Config {
    /// Reads the configuration from the `HAULOUT_...` environment variables, for example in a container without a configuration file.
    ///
    /// The name of a variable is `HAULOUT_` and the field's name in upper case, as in `HAULOUT_SEEDS`. The fields of `security` and
    /// `limits` also have the name of their table, as in `HAULOUT_SECURITY_FILE` and `HAULOUT_LIMITS_CHILDREN_MAX`.
    ///
    /// Write values as in a file, but without quotes. Separate several seeds or keys with commas or whitespace. A field keeps its default
    /// if its variable is unset or empty.
    ///
    /// Unknown variables with the prefix are ignored, because Kubernetes sets such variables for a Service named `haulout-...`. This
    /// function logs a warning that suggests the closest valid name, so set up logging before you call it.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] that lists every variable whose value cannot be parsed. The remaining validation, such as that of ranges,
    /// happens in [`Config::check`] and when the node starts.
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
                warn!(%names, "some environment variables match no setting and are ignored; check their spelling")
            );
        }
        config
    }
}

/// Returns the configuration, and the unknown variables that have the prefix, each with a suggested name.
fn from_variables(all: impl Iterator<Item = (OsString, OsString)>) -> (Result<Config, ConfigError>, Vec<String>) {
    let mut config = Config::default();
    let mut secured = Vec::new();
    let mut reasons = Vec::new();
    let mut unknown = Vec::new();

    // Sorted, because the order of the environment is arbitrary.
    let ours = all.filter_map(|(name, value)| Some((name.to_str()?.strip_prefix(PREFIX)?.to_owned(), value)));
    let mut ours: Vec<(String, OsString)> = ours.collect();
    sort_by(&mut ours, Ord::cmp);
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
        } else if let Some(field) = SECURITY.into_iter().find(|field| is("security", field)) {
            secured.push((field.to_owned(), value));
            Ok(())
        } else if name == "STORE" {
            // `Store::from_env` reads this variable.
            continue;
        } else {
            unknown.push(name);
            continue;
        };
        if let Err(reason) = set {
            reasons.push(format!("{PREFIX}{name} {reason}"));
        }
    }

    // The variable that `security.env` names can have any name, so it is not unknown.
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
    (config, unknown.iter().take(NAMED_MAX).map(|name| with_suggestion(name)).collect())
}

/// Returns the name of a field's variable, without the prefix.
fn variable(table: &str, field: &str) -> String {
    let dot = if table.is_empty() { "" } else { "_" };
    format!("{table}{dot}{field}").to_uppercase()
}

fn with_suggestion(name: &str) -> String {
    let node = NODE.iter().map(|field| variable("", field.name));
    let limits = LIMITS.iter().map(|field| variable("limits", field.name));
    let all: Vec<String> = node.chain(limits).chain(SECURITY.map(|field| variable("security", field))).collect();
    // First look for a name that only lacks its table, such as `HAULOUT_KEYS` or `HAULOUT_CHILDREN_MAX`.
    let below = all.iter().find(|field| field.split_once('_').is_some_and(|(_, field)| field == name));
    match below.map(String::as_str).or_else(|| nearest(name, all.iter().map(String::as_str))) {
        Some(meant) => format!("{PREFIX}{name} (did you mean {PREFIX}{meant}?)"),
        None => format!("{PREFIX}{name}"),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::time::Duration;

    use super::*;
    use crate::{Key, Security};

    fn read(variables: &[(&str, &str)]) -> (Result<Config, ConfigError>, Vec<String>) {
        from_variables(variables.iter().map(|(name, value)| (OsString::from(name), OsString::from(value))))
    }

    /// Goal: a container can be configured without a file. Method: one field of each type and table, both unquoted and with the quotes that
    /// `--env-file` keeps.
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
            ("HAULOUT_STORE", "sqlite:haulout.db"),
        ]);
        let expected = Config {
            cluster: "7".into(),
            seeds: vec!["a:1".into(), "b:2".into()],
            profile: crate::Profile::Wan,
            sync_interval: Duration::from_secs(5),
            settle_timeout: None,
            check_source: true,
            begin_alone: false,
            limits: crate::Limits { children_max: 1_000, ..crate::Limits::default() },
            security: Security::Keyring { keys: Vec::new(), file: None, env: Some("HAULOUT_RING".into()) },
            ..Config::default()
        };
        assert_eq!((config, unknown), (Ok(expected), Vec::new()));
        assert_eq!(read(&[]), (Ok(Config::default()), Vec::new()));
    }

    /// Goal: an unknown variable is not an error, and the intended name is suggested. Method: typos, a missing table, and a variable that
    /// Kubernetes sets for a Service.
    #[test]
    fn unknown_variables_are_reported_with_a_suggestion() {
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

    #[test]
    fn a_key_with_a_mistake_is_not_also_reported_as_a_missing_mode() {
        let (config, _) = read(&[("HAULOUT_SECURITY_KEYS", &"ab".repeat(32))]);
        let reasons = config.expect_err("the key is hexadecimal").reasons;
        assert_matches!(&reasons[..], [reason] if reason.starts_with("HAULOUT_SECURITY_KEYS has an invalid key"));
    }

    /// Goal: every invalid value is reported with its variable, and no key is shown. Method: one value of each table.
    #[test]
    fn all_invalid_values_are_reported_by_variable() {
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
