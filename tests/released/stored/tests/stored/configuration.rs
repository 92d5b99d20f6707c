//! Configuration files, key files, and listings that a service has saved as JSON.

use std::assert_matches;
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use haulout::{ChildInfo, ChildState, ChildStatus, Config, Limits, Node, Outcome, Profile, Security, Supervisor};
use released_stored::waiting::until;
use released_stored::{FILES, programs, v0_2_0};

const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const OLD_KEY: &str = "ICEiIyQlJicoKSorLC0uLzAxMjM0NTY3ODk6Ozw9Pj8=";

fn read(name: &str) -> String {
    fs::read_to_string(format!("{FILES}/{name}")).unwrap()
}

/// What the files of 0.1.0 and 0.1.1 say.
#[allow(clippy::needless_update, reason = "a later revision may have more fields")]
fn configured() -> Config {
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
        backoff_max: Duration::from_mins(5),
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
fn the_file_of_0_1_0_with_every_key_is_read_and_written_again() {
    let config: Config = toml::from_str(&read("0.1.0/node.toml")).unwrap();
    assert_eq!(config, configured());
    assert_eq!(config.check(), Ok(()));
    let written = toml::to_string(&config).unwrap();
    assert_eq!(toml::from_str::<Config>(&written).unwrap(), config, "{written}");
}

#[test]
fn the_file_of_0_1_1_with_every_lenient_spelling_is_read() {
    assert_eq!(toml::from_str::<Config>(&read("0.1.1/node.toml")).unwrap(), configured());
}

#[test]
fn what_the_file_of_0_1_2_leaves_out_has_its_default() {
    let limits = Limits { children_max: 10_000, ..Limits::default() };
    let name = Some("node-a".into());
    let expected = Config { cluster: "haulout".into(), name, profile: Profile::Local, limits, ..Config::default() };
    assert_eq!(toml::from_str::<Config>(&read("0.1.2/node.toml")).unwrap(), expected);
}

#[test]
fn the_file_of_0_1_3_has_the_configuration_in_a_table() {
    #[derive(serde::Deserialize)]
    struct Service {
        haulout: Config,
    }
    let service: Service = toml::from_str(&read("0.1.3/node.toml")).unwrap();
    assert_eq!(service.haulout, Config { cluster: "haulout".into(), profile: Profile::Local, ..Config::default() });
}

async fn join(name: &str, security: Security, seeds: Vec<String>) -> Supervisor {
    let config = Config { name: Some(name.into()), security, seeds, profile: Profile::Local, ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    node.scope("keys").join().await.unwrap()
}

/// Checks that a node with a key file forms a cluster with a node that has these keys. A node does not show its keys in any other way.
async fn assert_joins(key_file: &str, keys: &[&str]) {
    let file = Some(format!("{FILES}/{key_file}").into());
    let with_file = join("with-file", Security::Keyring { keys: Vec::new(), file, env: None }, Vec::new()).await;
    let keys = keys.iter().map(|key| key.parse().unwrap()).collect();
    let seeds = vec![with_file.node().addr().to_string()];
    let with_keys = join("with-keys", Security::Keyring { keys, file: None, env: None }, seeds).await;

    for supervisor in [&with_file, &with_keys] {
        until("both nodes are members", async || supervisor.members().borrow().len() == 2).await;
    }
    with_keys.node().leave().await.unwrap();
    with_file.node().leave().await.unwrap();
}

/// Method: the other node first has only the key that must encrypt. Then it encrypts with the second key of the file.
#[tokio::test(flavor = "multi_thread")]
async fn the_key_file_of_0_1_0_has_its_two_keys_in_their_order() {
    assert_joins("0.1.0/haulout.keys", &[KEY]).await;
    assert_joins("0.1.0/haulout.keys", &[OLD_KEY, KEY]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_file_of_0_1_1_has_its_key_in_quotes_after_a_byte_order_mark() {
    assert_joins("0.1.1/haulout.keys", &[KEY]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_file_of_0_2_0_is_utf_16_and_has_its_key_after_a_carriage_return() {
    assert_joins("0.2.0/haulout.keys", &[KEY]).await;
}

/// Method: the file names a cluster that the store lacks, and the error of the program `haulout` repeats that name.
#[tokio::test]
async fn the_program_reads_the_configuration_of_0_2_0_in_utf_16() {
    let sqlite = v0_2_0::RELEASE.restore_sqlite();
    let file = v0_2_0::RELEASE.file("node.toml");
    let output = programs::run("haulout", &["store", "export", "--config", &file, "--store", &sqlite.url], &[]).await;
    assert!(String::from_utf8_lossy(&output.stderr).contains("café"), "{output:?}");
}

#[test]
fn the_listing_that_0_1_1_has_saved_as_json_is_read() {
    let (child, statuses): (ChildInfo, [ChildStatus; 3]) = serde_json::from_str(&read("0.1.1/listing.json")).unwrap();
    assert_eq!((child.id.as_bytes(), child.state, child.stays), (&b"a"[..], ChildState::Running, false));
    assert_matches!(&statuses[0], ChildStatus::Running(location) if location.epoch == child.epoch);
    let completed = ChildStatus::Completed { epoch: child.epoch, outcome: Outcome::Error("why".into()) };
    assert_eq!(statuses[1..], [completed, ChildStatus::Gone]);
}
