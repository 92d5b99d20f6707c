//! Tests of the doctor over real sockets on loopback. Each creates a connectivity fault, which the doctor must name.

mod network;
#[path = "../sockets/ports.rs"]
mod ports;

use std::net::SocketAddr;
use std::time::Duration;

use haulout::doctor::{self, Check, Finding, Outcome};
use haulout::{Config, Key, Node, Profile, Security, Stats};
use tokio::sync::mpsc;
use tokio::time::timeout;

use network::{Tunnel, hinting_port};
use ports::free_addr;

/// The timeout of every wait, far longer than the doctor's own timeouts.
const DEADLINE: Duration = Duration::from_mins(1);

fn keyring(keys: &[u8]) -> Security {
    let keys = keys.iter().map(|&byte| Key::new([byte; 32])).collect();
    Security::Keyring { keys, file: None, env: None }
}

fn config(name: &str, seeds: &[SocketAddr]) -> Config {
    let seeds = seeds.iter().map(SocketAddr::to_string).collect();
    let settle_timeout = Some(Duration::from_millis(200));
    Config { name: Some(name.into()), seeds, profile: Profile::Local, settle_timeout, ..Config::default() }
}

async fn start(config: Config) -> Node {
    Node::builder(config).start().await.expect("it starts")
}

/// Returns the findings for this configuration, and asserts that the check returns the number of failures.
async fn findings_of(config: Config) -> Vec<Finding> {
    let mut findings = Vec::new();
    let check = doctor::check(config, |finding| findings.push(finding.clone()));
    let failed = timeout(DEADLINE, check).await.expect("it ends").expect("it can be used");
    assert_eq!(failed, findings.iter().filter(|finding| finding.outcome == Outcome::Failed).count());
    findings
}

/// Returns the finding of one check on one path.
#[track_caller]
fn found<'a>(findings: &'a [Finding], way: &str, check: Check) -> &'a Finding {
    let found = findings.iter().find(|finding| finding.way == way && finding.check == check);
    found.unwrap_or_else(|| panic!("no {check} {way} in {findings:#?}"))
}

#[track_caller]
fn expect(findings: &[Finding], way: &str, check: Check, outcome: Outcome, says: &str) {
    let found = found(findings, way, check);
    assert!(found.outcome == outcome && found.detail.contains(says), "{found}");
}

#[track_caller]
fn expect_all_well(findings: &[Finding], way: &str) {
    for check in [Check::Tcp, Check::Handshake, Check::Udp, Check::Size, Check::Clock] {
        expect(findings, way, check, Outcome::Passed, "");
    }
}

/// Waits until the metrics of a node satisfy a condition.
async fn until(node: &Node, holds: impl Fn(&Stats) -> bool) -> Stats {
    let look = async {
        loop {
            let stats = node.stats().await.expect("it runs");
            if holds(&stats) {
                return stats;
            }
            tokio::task::yield_now().await;
        }
    };
    timeout(DEADLINE, look).await.expect("the condition holds in time")
}

/// Goal: in a healthy cluster no check fails, members that are not seeds are checked too, and the doctor does not become a member. Method:
/// two nodes, in plaintext and with a keyring. The configuration of a third names one of them.
#[tokio::test]
async fn in_a_healthy_cluster_every_node_is_found_and_the_doctor_is_not_a_member() {
    for security in [Security::default(), keyring(&[1])] {
        let first = start(Config { security: security.clone(), ..config("first", &[]) }).await;
        let second = start(Config { security: security.clone(), ..config("second", &[first.addr()]) }).await;
        until(&first, |stats| stats.members_alive == 1).await;
        let findings = findings_of(Config { security, ..config("third", &[first.addr()]) }).await;
        for node in [&first, &second] {
            let way = format!("to {}", node.addr());
            expect_all_well(&findings, &way);
            expect(&findings, &way, Check::Handshake, Outcome::Passed, "2 live members");
            expect(
                &findings,
                &format!("from {}", node.addr()),
                Check::Return,
                Outcome::Skipped,
                "nodes make no checks",
            );
            let stats = node.stats().await.expect("it runs");
            assert!(stats.members_alive == 1 && stats.examinations >= 3, "{stats:?}");
        }
        expect(&findings, "here", Check::Address, Outcome::Passed, "free");
    }
}

/// Goal: the doctor can run on the host of a running node. Method: the configuration of one of two running nodes.
#[tokio::test]
async fn the_doctor_can_run_next_to_a_running_node() {
    let other = start(config("other", &[])).await;
    let mut mine = config("mine", &[other.addr()]);
    mine.bind = free_addr();
    let node = start(mine.clone()).await;
    let findings = findings_of(mine).await;
    expect(&findings, "here", Check::Address, Outcome::Skipped, "in use");
    expect_all_well(&findings, &format!("to {}", other.addr()));
    expect(&findings, &format!("from {}", other.addr()), Check::Return, Outcome::Skipped, "while it runs");
    drop(node);
}

/// Goal: a node that is down and a name that does not resolve are reported. Method: a port on which nothing listens.
#[tokio::test]
async fn a_port_that_refuses_and_a_seed_without_address_are_named() {
    let closed = free_addr();
    let mut config = config("here", &[closed]);
    // Longer than a label may be, so no DNS query is sent.
    config.seeds.push(format!("{}.invalid:7946", "a".repeat(64)));
    let findings = findings_of(config).await;
    expect(&findings, "here", Check::Seed, Outcome::Failed, "does not resolve");
    let way = format!("to {closed}");
    expect(&findings, &way, Check::Tcp, Outcome::Failed, "start the node");
    expect(&findings, &way, Check::Handshake, Outcome::Skipped, "");
    expect(&findings, &way, Check::Udp, Outcome::Failed, "for UDP");
}

/// Goal: a port that is open only for TCP is distinguished from one that does not answer at all. Method: a node behind a forwarder that
/// passes connections and drops datagrams.
#[tokio::test]
async fn a_port_that_passes_tcp_but_not_udp_is_named() {
    let node = start(config("node", &[])).await;
    let tunnel = Tunnel::open(node.addr(), 0).await;
    let findings = findings_of(config("here", &[tunnel.addr])).await;
    let way = format!("to {}", tunnel.addr);
    expect(&findings, &way, Check::Handshake, Outcome::Passed, "node");
    expect(&findings, &way, Check::Udp, Outcome::Failed, "for UDP");
    expect_all_well(&findings, &format!("to {}", node.addr()));
}

/// Goal: a path that drops large datagrams is reported with its size limit. Method: a forwarder that passes 1,200 bytes.
#[tokio::test]
async fn a_path_that_drops_large_datagrams_is_named_with_its_size() {
    let node = start(Config { security: keyring(&[1]), ..config("node", &[]) }).await;
    let tunnel = Tunnel::open(node.addr(), 1_200).await;
    let findings = findings_of(Config { security: keyring(&[1]), ..config("here", &[tunnel.addr]) }).await;
    let way = format!("to {}", tunnel.addr);
    expect(&findings, &way, Check::Udp, Outcome::Passed, "128 bytes");
    expect(&findings, &way, Check::Size, Outcome::Failed, "MTU");
    let detail = &found(&findings, &way, Check::Size).detail;
    let largest = detail.split_whitespace().filter_map(|word| word.parse::<usize>().ok()).next_back();
    assert!(largest.is_some_and(|largest| (1_184..=1_200).contains(&largest)), "{detail}");
}

/// Goal: every reason for a refusal is reported with its remedy. Method: nodes with another key, without a key, of another cluster and with
/// the same name, and a port that speaks another wire version.
#[tokio::test]
async fn what_keeps_a_node_out_is_named() {
    let plain = start(config("plain", &[])).await;
    let sealed = start(Config { security: keyring(&[1]), ..config("sealed", &[]) }).await;
    let rotated = start(Config { security: keyring(&[2, 1]), ..config("rotated", &[]) }).await;
    let foreign = start(Config { cluster: "prod".into(), ..config("foreign", &[]) }).await;
    let newer = hinting_port([b'h', 0, 1, 9, 9]).await;
    let cases = [
        (sealed.addr(), keyring(&[3]), "does not have the first key"),
        (rotated.addr(), keyring(&[1]), "this node's keyring lacks"),
        (sealed.addr(), Security::default(), "this node has none"),
        (plain.addr(), keyring(&[1]), "it has no keyring"),
        (foreign.addr(), Security::default(), "cluster \"prod\""),
        (newer, Security::default(), "versions 9 to 9"),
    ];
    // Each waits for a timeout, so they run at once.
    let checks = cases.map(async |(addr, security, says)| {
        let findings = findings_of(Config { security, ..config("here", &[addr]) }).await;
        let way = format!("to {addr}");
        expect(&findings, &way, Check::Tcp, Outcome::Passed, "");
        expect(&findings, &way, Check::Handshake, Outcome::Failed, says);
        expect(&findings, &way, Check::Udp, Outcome::Skipped, "fix that first");
    });
    tokio::task::JoinSet::from_iter(checks).join_all().await;
    let findings = findings_of(config("plain", &[plain.addr()])).await;
    expect(&findings, &format!("to {}", plain.addr()), Check::Handshake, Outcome::Failed, "the name \"plain\"");
}

/// Runs the doctor in place of a node until the test ends. Returns its address and its findings.
async fn served(config: Config) -> (SocketAddr, mpsc::UnboundedReceiver<Finding>) {
    let (reported, mut findings) = mpsc::unbounded_channel();
    let bind = free_addr();
    let config = Config { bind, ..config };
    tokio::spawn(async move {
        doctor::serve(config, |finding| reported.send(finding.clone()).unwrap_or_default())
            .await
            .expect("it can be used")
    });
    let first = timeout(DEADLINE, findings.recv()).await.expect("in time").expect("it serves");
    assert_eq!((first.check, first.outcome), (Check::Address, Outcome::Passed));
    (bind, findings)
}

/// Goal: two doctors check both directions, at the advertised addresses, and both print the result. Method: one serves and one checks, in
/// plaintext and with a keyring. Then one advertises an unreachable address.
#[tokio::test]
async fn two_doctors_check_both_directions() {
    for security in [Security::default(), keyring(&[1])] {
        let (addr, mut printed) = served(Config { security: security.clone(), ..config("there", &[]) }).await;
        let mine = Config { security, ..config("here", &[addr]) };
        let findings = findings_of(mine.clone()).await;
        let to = format!("to {addr}");
        let from = format!("from {addr}");
        expect_all_well(&findings, &to);
        expect_all_well(&findings, &from);
        let there = timeout(DEADLINE, printed.recv()).await.expect("in time").expect("it prints");
        assert_eq!(there.detail, found(&findings, &from, Check::Tcp).detail);

        let nowhere = free_addr();
        let findings = findings_of(Config { advertise: Some(nowhere), ..mine }).await;
        expect_all_well(&findings, &to);
        expect(&findings, &from, Check::Tcp, Outcome::Failed, "its port refuses");
        expect(&findings, &from, Check::Udp, Outcome::Failed, "for UDP");
    }
}

/// Goal: a node does not mistake a serving doctor for a member. Method: a node whose only seed is a doctor keeps dialling it.
#[tokio::test]
async fn a_node_does_not_join_through_a_doctor() {
    let (addr, _findings) = served(config("there", &[])).await;
    let node = start(config("node", &[addr])).await;
    let stats = until(&node, |stats| stats.streams_opened >= 3).await;
    assert_eq!(stats.members_up, 0);
}
