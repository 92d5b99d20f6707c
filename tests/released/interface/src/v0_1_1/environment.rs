//! Configuration by environment variables.

use std::env;
use std::process::Command;

use haulout::{Config, Security};

use crate::configuration::{KEY, configured};

/// The variables that say the same as `files/node.toml`.
const VARIABLES: [(&str, &str); 26] = [
    ("HAULOUT_CLUSTER", "checkout"),
    ("HAULOUT_NAME", "checkout-2"),
    ("HAULOUT_BIND", "0.0.0.0:7946"),
    ("HAULOUT_ADVERTISE", "10.0.0.12:7946"),
    ("HAULOUT_SEEDS", "10.0.0.11:7946,checkout-3.internal:7946"),
    ("HAULOUT_PROFILE", "wan"),
    ("HAULOUT_SYNC_INTERVAL", "1m 30s"),
    ("HAULOUT_SETTLE_TIMEOUT", "never"),
    ("HAULOUT_CONFIRM_TIMEOUT", "250ms"),
    ("HAULOUT_START_TIMEOUT", "45s"),
    ("HAULOUT_LEAVE_TIMEOUT", "20s"),
    ("HAULOUT_BACKOFF_MIN", "100ms"),
    ("HAULOUT_BACKOFF_MAX", "5m"),
    ("HAULOUT_CHECK_SOURCE", "true"),
    ("HAULOUT_SECURITY_MODE", "keyring"),
    ("HAULOUT_SECURITY_KEYS", KEY),
    ("HAULOUT_SECURITY_FILE", "/etc/checkout/haulout.keys"),
    ("HAULOUT_SECURITY_ENV", "CHECKOUT_KEYS"),
    ("HAULOUT_LIMITS_SCOPES_MAX", "8"),
    ("HAULOUT_LIMITS_MEMBERS_MAX", "100"),
    ("HAULOUT_LIMITS_CHILDREN_MAX", "10000"),
    ("HAULOUT_LIMITS_STREAMS_MAX", "128"),
    ("HAULOUT_LIMITS_STREAM_BACKLOG_BYTES_MAX", "1048576"),
    ("HAULOUT_LIMITS_DATAGRAM_BUFFER_BYTES", "131072"),
    ("HAULOUT_LIMITS_WAITING_CALLS_MAX", "1000"),
    ("HAULOUT_LIMITS_STARTING_MAX", "16"),
];

/// Runs `check` with these variables. Setting them in a process with threads is unsound, so the calling test runs again in a
/// child process.
fn with_variables(variables: &[(&str, &str)], check: impl FnOnce()) {
    const IS_CHILD: &str = "RELEASED_TEST_IS_CHILD";
    if env::var_os(IS_CHILD).is_some() {
        return check();
    }
    let test = std::thread::current().name().expect("the thread has the name of its test").to_owned();
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", &test]).env_clear().env(IS_CHILD, "1").envs(variables.iter().copied());
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains(" 1 passed"), "{text}");
}

#[test]
fn every_field_has_a_variable() {
    with_variables(&VARIABLES, || assert_eq!(Config::from_env(), Ok(configured())));
}

#[test]
fn empty_and_unknown_variables_are_ignored() {
    let variables = [
        ("HAULOUT_SECURITY_MODE", "plaintext"),
        ("HAULOUT_SECURITY_ALLOW_BEYOND_LOOPBACK", "true"),
        ("HAULOUT_CLUSTER", ""),
        ("HAULOUT_SERVICE_PORT", "7946"),
    ];
    let security = Security::Plaintext { allow_beyond_loopback: true };
    with_variables(&variables, || assert_eq!(Config::from_env(), Ok(Config { security, ..Config::default() })));
}

#[test]
fn every_invalid_variable_is_reported() {
    let variables = [("HAULOUT_BIND", "nowhere"), ("HAULOUT_SYNC_INTERVAL", "often")];
    with_variables(&variables, || assert_eq!(Config::from_env().unwrap_err().reasons.len(), 2));
}
