//! Configuring a node, in code and by files.

use std::net::SocketAddr;
use std::time::Duration;

use haulout::{Config, ConfigError, Key, KeyError, Limits, Node, Profile, Security};

pub(crate) const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// What `files/node.toml` says.
#[allow(clippy::needless_update, reason = "a later revision may have more fields")]
pub(crate) fn configured() -> Config {
    Config {
        cluster: "checkout".into(),
        name: Some("checkout-2".into()),
        bind: SocketAddr::from(([0, 0, 0, 0], 7946)),
        advertise: Some(SocketAddr::from(([10, 0, 0, 12], 7946))),
        seeds: vec!["10.0.0.11:7946".into(), "checkout-3.internal:7946".into()],
        profile: Profile::Wan,
        sync_interval: Duration::from_secs(90),
        settle_timeout: None,
        confirm_timeout: Some(Duration::from_millis(250)),
        start_timeout: Duration::from_secs(45),
        leave_timeout: Duration::from_secs(20),
        backoff_min: Duration::from_millis(100),
        backoff_max: Duration::from_secs(300),
        check_source: true,
        security: Security::Keyring {
            keys: vec![KEY.parse().unwrap()],
            file: Some("/etc/checkout/haulout.keys".into()),
            env: Some("CHECKOUT_KEYS".into()),
        },
        limits: Limits {
            scopes_max: 8,
            members_max: 100,
            children_max: 10_000,
            streams_max: 128,
            stream_backlog_bytes_max: 1 << 20,
            datagram_buffer_bytes: 1 << 17,
            waiting_calls_max: 1_000,
            starting_max: 16,
            ..Limits::default()
        },
        ..Config::default()
    }
}

#[test]
fn a_file_with_every_key_reads_as_before_and_can_be_used() {
    let read: Config = toml::from_str(include_str!("../files/node.toml")).unwrap();
    assert_eq!(read, configured());
    assert_eq!(read.check(), Ok(()));
    let written = toml::to_string(&read).unwrap();
    assert_eq!(toml::from_str::<Config>(&written).unwrap(), read, "{written}");
}

#[test]
fn what_a_file_leaves_out_has_its_default() {
    assert_eq!(toml::from_str::<Config>("").unwrap(), Config::default());
    let read: Config = toml::from_str("[security]\nmode = \"plaintext\"\nallow_beyond_loopback = true").unwrap();
    let security = Security::Plaintext { allow_beyond_loopback: true };
    assert_eq!(read, Config { security, ..Config::default() });
    assert_eq!(toml::from_str::<Config>("[security]\nmode = \"plaintext\"").unwrap(), Config::default());
    assert_eq!((Config::default().limits, Config::default().security), (Limits::default(), Security::default()));
}

#[test]
fn every_reason_is_named_at_once() {
    let wrong = Config { cluster: String::new(), seeds: vec!["nowhere".into()], ..Config::default() };
    let ConfigError { reasons } = wrong.check().unwrap_err();
    assert_eq!(reasons.len(), 2, "{reasons:?}");
}

#[test]
fn a_key_is_text_or_bytes() {
    let key: Key = KEY.parse().unwrap();
    assert_eq!(key, Key::new(std::array::from_fn(|n| n as u8)));
    assert_eq!(key.to_base64(), KEY);
    assert_ne!(Key::generate(), Key::generate());
    assert_eq!("password".parse::<Key>(), Err(KeyError { len: 8 }));
}

/// Goal: the file of keys that nodes have reads as before. Method: a node starts with it, and takes the second key as the
/// only one, which a node in plaintext refuses.
#[tokio::test]
async fn a_file_of_keys_reads_as_before() {
    let file = Some(concat!(env!("CARGO_MANIFEST_DIR"), "/files/haulout.keys").into());
    let security = Security::Keyring { keys: Vec::new(), file, env: None };
    let node = Node::builder(Config { security, ..Config::default() }).start().await.unwrap();
    node.set_keyring(vec!["ICEiIyQlJicoKSorLC0uLzAxMjM0NTY3ODk6Ozw9Pj8=".parse().unwrap()]).await.unwrap();
    node.leave().await.unwrap();
}

#[test]
fn a_profile_says_its_timings() {
    const PERIOD: Duration = Profile::Lan.probe_period();
    assert!(PERIOD > Profile::Lan.probe_rtt());
    for profile in [Profile::Local, Profile::default(), Profile::Wan] {
        let name = match profile {
            Profile::Local => "local",
            Profile::Lan => "lan",
            Profile::Wan => "wan",
        };
        assert_eq!(toml::from_str::<Config>(&format!("profile = {name:?}")).unwrap().profile, profile);
        assert!(profile.ask_ttl() < profile.suspicion_min());
        assert!(profile.suspicion_min() < profile.suspect_to_down_after());
        assert!(profile.question_period() < profile.pulse_period());
        assert!(profile.gossip_interval() < profile.probe_period());
    }
}
