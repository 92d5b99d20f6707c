//! `haulout doctor`, and how the program reads a configuration.

use std::net::{SocketAddr, TcpListener};

use haulout::{Config, Node};
use serde_json::Value;

use crate::cluster::{Cluster, KEY, soon};

/// Returns an address on which nothing listens.
fn closed_addr() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap()
}

fn write(cluster: &Cluster, file: &str, contents: impl AsRef<[u8]>) {
    std::fs::write(cluster.folder.join(file), contents).unwrap();
}

/// Goal: the exit code gives scripts the result, and the output explains it to people. Method: a running node, a closed port, and an
/// invalid configuration.
#[tokio::test]
async fn the_exit_code_reports_the_result() {
    let cluster = Cluster::without_nodes();
    let node = Node::builder(Config::default()).start().await.unwrap();
    write(&cluster, "service.toml", format!("port = 80\n[haulout]\nseeds = [\"{}\"]\n", node.addr()));
    let passed = format!("ok udp to {}: 128 bytes there and back", node.addr());
    cluster.run("haulout doctor check --config service.toml").await.expect(0, &[&passed]);

    let closed = closed_addr();
    let failed = cluster.run(&format!("haulout doctor --config service.toml --seed {closed}")).await;
    failed.expect(1, &[&format!("FAILED tcp to {closed}"), "start the node or haulout doctor serve there"]);

    write(&cluster, "wrong.toml", "port = 7946\n");
    write(&cluster, "wide.toml", b"n\0");
    write(&cluster, "latin.toml", b"\n# caf\xe9\n");
    for (arguments, phrase) in [
        ("--config wrong.toml", "wrong.toml is not a valid configuration: line 1"),
        ("--config wide.toml", "is UTF-16 without a byte order mark"),
        ("--config latin.toml", "in line 2 that is not UTF-8"),
        ("--config missing.toml", "missing.toml cannot be read"),
        ("examine", "possible values: check, serve"),
    ] {
        cluster.run(&format!("haulout doctor {arguments}")).await.expect(2, &[phrase]);
    }
}

/// Goal: `serve` stands in for a node, so that both directions are checked. Method: one program serves, and another one checks it.
#[tokio::test]
async fn a_serving_doctor_checks_the_way_back() {
    let cluster = Cluster::without_nodes();
    let addr = closed_addr();
    write(&cluster, "there.toml", format!("name = \"there\"\nbind = \"{addr}\"\n"));
    write(&cluster, "here.toml", format!("name = \"here\"\nseeds = [\"{addr}\"]\n"));
    let (_server, mut lines) = cluster.spawn("haulout doctor serve --config there.toml --json");
    let first = soon("the doctor serves", lines.next_line()).await.unwrap().unwrap();
    let first: Value = serde_json::from_str(&first).unwrap();
    assert_eq!((first["check"].as_str(), first["outcome"].as_str()), (Some("Address"), Some("Passed")));

    let checked = cluster.run("haulout doctor --config here.toml").await;
    checked.expect(0, &[&format!("ok udp to {addr}"), &format!("ok udp from {addr}")]);
    cluster.run("haulout doctor serve --config there.toml").await.expect(2, &["in use"]);
}

/// Goal: no input makes the program print a key. Method: keys with wrong syntax or in wrong places, and invalid key files.
#[tokio::test]
async fn no_key_is_printed() {
    let cluster = Cluster::without_nodes();
    let ring = |line: &str| format!("[security]\nmode = \"keyring\"\n{line}\n");
    write(&cluster, "keys", format!("{KEY}x\n"));
    for (text, expected) in [
        (ring(&format!("keys = [{KEY}]")), "keys must be quoted and in a list"),
        (ring(&format!("keys = \"{KEY}")), "line 3: "),
        (ring("keys = [\"a-short-secret\"]"), "security.keys has an invalid key in entry 1"),
        (ring(&format!("env = \"{KEY}\"")), "security.env contains a key"),
        (ring(&format!("key = \"{KEY}\"")), "unknown field `key` in [security]: did you mean `keys`?"),
        (ring("file = \"keys\""), "line 1: a key is 32 bytes"),
        (format!("{KEY}\n"), "line 1: "),
        (format!("seeds = {{ a = 1 }} # {KEY}\n"), "line 1: seeds is a table"),
    ] {
        write(&cluster, "secret.toml", text);
        let printed = cluster.run("haulout doctor --config secret.toml").await;
        printed.expect(2, &[expected]);
        assert!(!printed.text.contains(&KEY[..12]) && !printed.text.contains("a-short-secret"), "{}", printed.text);
    }
}

/// Goal: the doctor reads the environment if it gets no file, and prints the library's warnings. Method: the environment names a closed
/// port as a seed.
#[tokio::test]
async fn the_environment_can_be_examined() {
    let cluster = Cluster::without_nodes();
    let doctor = format!("HAULOUT_SEEDS={} haulout doctor", closed_addr());
    cluster.run(&doctor).await.expect(1, &["FAILED tcp"]);
    let misspelt = cluster.run(&format!("HAULOUT_SEED=db:1 {doctor}")).await;
    misspelt.expect(1, &["warning: ", "HAULOUT_SEED (did you mean HAULOUT_SEEDS?)"]);
    let in_json = cluster.run(&format!("HAULOUT_SEED=db:1 {doctor} --json")).await;
    let lines: Vec<Value> = in_json.text.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    let mut notes = lines.iter().filter_map(|line| line["note"].as_str());
    assert!(notes.any(|note| note.starts_with("warning: ") && note.contains("HAULOUT_SEED ")), "{lines:?}");
    let wrong = cluster.run(&format!("HAULOUT_BIND=127.0.0.1 {doctor}")).await;
    wrong.expect(2, &["HAULOUT_BIND \"127.0.0.1\" has no port"]);
}
