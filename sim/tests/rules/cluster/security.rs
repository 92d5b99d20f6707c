//! Replay protection. Encryption proves that a key holder created a packet, but neither when nor that it is not a copy.

use haulout::proto::{Rule, Rules};
use haulout::{Config, Key, Security};
use haulout_sim::{Cluster, Datagram, Options};

use crate::support::*;

/// Returns three idle nodes with a keyring, with their traffic recorded.
fn keyed(rules: Rules) -> Cluster {
    let security = Security::Keyring { keys: vec![Key::new([7; 32])], file: None, env: None };
    let config = Config { security, ..Config::default() };
    let mut cluster =
        cluster_with(Options { sabotage: rules, config, capture: true, ..Options::default() }, &["a", "b", "c"]);
    cluster.run_for(secs(10));
    cluster
}

/// Returns the datagrams that one node sent to another.
fn sent(cluster: &Cluster) -> Vec<Datagram> {
    cluster.captured().iter().filter(|sent| (sent.from, sent.to) == (C, A)).cloned().collect()
}

/// Goal: a replayed datagram is not answered again. Method: all datagrams from one node to another are replayed twice at once. The receiver
/// sends no more than without the replay.
#[test]
fn a_replayed_datagram_is_not_answered() {
    needs(Rule::ReplayWindow, |rules| {
        let mut cluster = keyed(rules);
        let recorded = sent(&cluster);
        let before = cluster.captured().len();
        for datagram in recorded.iter().chain(&recorded) {
            cluster.inject(C, A, &datagram.bytes);
        }
        match cluster.captured().len() - before {
            0..5 => Ok(()),
            answers => Err(format!("{answers} answers to {} datagrams", 2 * recorded.len())),
        }
    });
}

/// Goal: replayed packets do not make a dead node a member. Method: all nodes are killed. Two restart and receive the recorded packets of
/// the third.
#[test]
fn a_replayed_instance_is_not_a_member() {
    needs(Rule::UnknownSendersAreChallenged, |rules| {
        let mut cluster = keyed(rules);
        let recorded = sent(&cluster);
        for node in [A, B, C] {
            cluster.crash(node);
        }
        for node in [A, B] {
            cluster.restart(node);
        }
        cluster.converge(RECOVERY);
        let ups = cluster.stats(A).members_up;
        for datagram in recorded.iter() {
            cluster.inject(C, A, &datagram.bytes);
        }
        cluster.run_for(SOON);
        match cluster.stats(A).members_up - ups {
            0 => Ok(()),
            ghosts => Err(format!("{ghosts} members that are long gone")),
        }
    });
}
