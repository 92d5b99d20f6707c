//! Configuration files, key files and addresses.

use std::net::SocketAddr;

use haulout::{Config, HostPort, HostPortError, Key, Node, Security};

use crate::configuration::{KEY, configured};

#[test]
fn a_file_with_every_key_in_its_lenient_spelling_is_read() {
    assert_eq!(toml::from_str::<Config>(include_str!("../../files/0.1.1/node.toml")).unwrap(), configured());
}

#[test]
fn null_means_never_and_keys_imply_a_keyring() {
    let read: Config = serde_json::from_str(r#"{"confirm_timeout": null, "security": {"env": "KEYS"}}"#).unwrap();
    let security = Security::Keyring { keys: Vec::new(), file: None, env: Some("KEYS".into()) };
    assert_eq!(read, Config { confirm_timeout: None, security, ..Config::default() });
}

#[tokio::test]
async fn a_key_file_may_have_a_byte_order_mark_and_quotes() {
    let file = Some(concat!(env!("CARGO_MANIFEST_DIR"), "/files/0.1.1/haulout.keys").into());
    let security = Security::Keyring { keys: Vec::new(), file, env: None };
    let node = Node::builder(Config { security, ..Config::default() }).start().await.unwrap();
    assert_eq!(node.set_keyring(vec![KEY.parse().unwrap()]).await, Ok(()));
}

#[test]
fn a_key_in_the_wrong_place_is_not_shown() {
    let read: Config = toml::from_str(&format!("[security]\nkey = {KEY:?}")).unwrap();
    assert!(matches!(&read.security, Security::Unusable { reasons } if !reasons.is_empty()));
    assert!(!format!("{read:?} {}", read.check().unwrap_err()).contains(KEY));
    assert_eq!(Key::hide_in(&format!("keys = {KEY}")), "keys = (hidden)");
}

#[test]
fn a_host_and_port_are_parsed_strictly() -> Result<(), HostPortError> {
    let seed: HostPort = "[::1]:7946".parse()?;
    assert_eq!((seed.host(), seed.port(), seed.is_ambiguous()), ("::1", 7946_u16, false));
    assert_eq!(seed, HostPort::from("[::1]:7946".parse::<SocketAddr>().unwrap()));
    assert_eq!(" db:5432 ".parse::<HostPort>()?.to_string(), "db:5432");
    assert!("fd00::1:7946".parse::<HostPort>()?.is_ambiguous());
    for wrong in ["http://db:5432", "a:1,b:2", "::1", "db"] {
        assert!(wrong.parse::<HostPort>().is_err(), "{wrong}");
    }
    Ok(())
}
