//! Files overridden by environment variables, through the two crates that services use for that. Each has its own value types: strings, or
//! numbers for anything that looks like one.

use std::time::Duration;

use config::{Environment, File, FileFormat};
use figment::Figment;
use figment::providers::{Format, Serialized, Toml};
use haulout::{Config, Key, Profile, Security};
use serde::{Deserialize, Serialize};

/// The configuration of a service, with ours inside.
#[derive(Debug, Default, Deserialize, Serialize, PartialEq)]
struct Service {
    port: u16,
    haulout: Config,
}

/// The environment variables, by field.
const VARIABLES: [(&str, &str); 9] = [
    ("seeds", "a:1,b:2"),
    ("name", "7"),
    ("profile", "WAN"),
    ("sync_interval", "5S"),
    ("settle_timeout", "Never"),
    ("check_source", "true"),
    ("begin_alone", "true"),
    ("limits__children_max", "1000"),
    ("security__mode", "Keyring"),
    ("security__env", "CHECKOUT_KEYS"),
];

fn expected() -> Config {
    Config {
        bind: "10.0.0.5:7946".parse().unwrap(),
        seeds: vec!["a:1".into(), "b:2".into()],
        name: Some("7".into()),
        profile: Profile::Wan,
        sync_interval: Duration::from_secs(5),
        settle_timeout: None,
        check_source: true,
        begin_alone: true,
        limits: haulout::Limits { children_max: 1_000, ..haulout::Limits::default() },
        security: Security::Keyring { keys: Vec::new(), file: None, env: Some("CHECKOUT_KEYS".into()) },
        ..Config::default()
    }
}

const FILE: &str = "port = 80\n[haulout]\nbind = \"10.0.0.5:7946\"\nseeds = [\"c:3\"]\n";

/// Goal: the environment overrides a file. Method: a value of each type, through the `config` crate.
#[test]
fn variables_override_a_file_through_config() {
    let variables = VARIABLES.map(|(name, value)| (format!("APP__HAULOUT__{}", name.to_uppercase()), value.to_owned()));
    let environment = Environment::with_prefix("APP").separator("__").source(Some(variables.into_iter().collect()));
    let file = File::from_str(FILE, FileFormat::Toml);
    let read = config::Config::builder().add_source(file).add_source(environment).build().unwrap();
    assert_eq!(read.try_deserialize::<Service>().unwrap(), Service { port: 80, haulout: expected() });
}

/// As above, through `figment`, which converts anything that looks like a number.
#[test]
fn variables_override_a_file_through_figment() {
    let mut read = Figment::new().merge(Toml::string(FILE));
    for (name, value) in VARIABLES {
        let value: figment::value::Value = value.parse().unwrap();
        read = read.merge(Serialized::default(&format!("haulout.{}", name.replace("__", ".")), value));
    }
    assert_eq!(read.extract::<Service>().unwrap(), Service { port: 80, haulout: expected() });
}

/// Goal: the defaults can be the bottom layer, whatever security mode the next layer has. Method: a file with a keyring on top of them.
#[test]
fn the_default_can_lie_below_a_file_with_a_keyring() {
    let key = Key::new([3; 32]);
    let text = format!("[haulout.security]\nmode = \"keyring\"\nkeys = [\"{}\"]", key.to_base64());
    let security = Security::Keyring { keys: vec![key], file: None, env: None };
    let expected = Service { port: 0, haulout: Config { security, ..Config::default() } };

    let read = Figment::from(Serialized::defaults(Service::default())).merge(Toml::string(&text));
    assert_eq!(read.extract::<Service>().unwrap(), expected);
    let default = config::Config::try_from(&Service::default()).unwrap();
    let read = config::Config::builder().add_source(default).add_source(File::from_str(&text, FileFormat::Toml));
    assert_eq!(read.build().unwrap().try_deserialize::<Service>().unwrap(), expected);
}

/// Goal: `null` and empty values have their usual meaning. Method: JSON.
#[test]
fn null_is_never_or_nothing() {
    let text = r#"{ "settle_timeout": null, "name": null, "advertise": null, "seeds": null, "security": null }"#;
    let read: Config = serde_json::from_str(text).unwrap();
    assert_eq!(read, Config { settle_timeout: None, ..Config::default() });
}
