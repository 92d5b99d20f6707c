//! Rules for the order in which revisions of a set are applied, and for the delivery of their starts.

use std::assert_matches;
use std::cell::Cell;
use std::rc::Rc;

use haulout::proto::wire::{Message, ScopeMessage};
use haulout::proto::{ChildSet, Command, Reply, Rule, Rules};
use haulout::{ApplyError, ChildSpec};
use haulout_sim::{Cluster, NodeIdx, Request};

use crate::support::*;

fn apply(cluster: &mut Cluster, node: NodeIdx, revision: u64, ids: &[&str]) -> Request {
    let set = ChildSet::new("set", revision, ids.iter().map(|id| spec(id, ""))).expect("a set");
    let scope = cluster.scope();
    cluster.send(node, Command::Apply { scope, set })
}

/// Goal: no child of a lower revision remains, however the two interleave. Method: two users apply revisions concurrently on different
/// nodes.
#[test]
fn a_higher_revision_waits_for_a_lower_one() {
    needs(Rule::AppliedInTurn, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        let lower = apply(&mut cluster, A, 1, &["set/old"]);
        let higher = apply(&mut cluster, B, 2, &["set/new"]);
        if !matches!(cluster.wait(higher), Reply::Applied(Ok(_))) {
            return Err("the higher revision was refused".into());
        }
        cluster.wait(lower);
        runs_once(&mut cluster, "set/new", "")?;
        is_gone(&mut cluster, "set/old")
    });
}

/// Goal: a node that has missed the starts of a large set terminates them all with the next revision, even if no pull works. Method: c
/// gets no message about the scope during the first revision, and applies the second one shortly before the starts count as spread.
#[test]
fn a_higher_revision_gets_the_starts_of_a_large_set_without_a_pull() {
    let mut cluster = cluster(Rules::default(), &["a", "b", "c"]);
    cluster.drop_if(|packet| packet.to == C && has_message(packet, |_| true));
    let set = unplaced_set(1, 5_000);
    let scope = cluster.scope();
    let lower = cluster.send(A, Command::Apply { scope, set });
    cluster.wait(lower);
    cluster.run_for(millis(4_900));
    assert_terminates_without_a_pull(&mut cluster, 5_000);
}

/// Goal: a node gets the starts that it has missed, even if they have been replicated to the others while it was silent. Method: c gets no
/// message about the scope while a and b apply a revision each. Afterwards no pull works.
#[test]
fn a_higher_revision_gets_the_starts_that_were_replicated_without_its_node() {
    let mut cluster = cluster(Rules::default(), &["a", "b", "c"]);
    cluster.drop_if(|packet| packet.to == C && has_message(packet, |_| true));
    let scope = cluster.scope();
    for (node, revision) in [(A, 1), (B, 2)] {
        let set = unplaced_set(revision, 10);
        let request = cluster.send(node, Command::Apply { scope, set });
        cluster.wait(request);
    }
    assert_terminates_without_a_pull(&mut cluster, 10);
}

/// Returns a set whose kind no node has, so that no request for a start carries its records.
fn unplaced_set(revision: u64, count: usize) -> ChildSet {
    let children = (0..count).map(|number| ChildSpec::raw(format!("set/{number}"), "unknown", "").expect("a spec"));
    ChildSet::new("set", revision, children).expect("a set")
}

/// Lets c apply the empty set, while all messages arrive except those of pulls.
fn assert_terminates_without_a_pull(cluster: &mut Cluster, count: usize) {
    cluster.drop_if(|packet| has_message(packet, |message| matches!(message, ScopeMessage::Exchange(_))));
    let request = apply(cluster, C, 9, &[]);
    let reply = cluster.wait(request);
    assert_matches!(&reply, Reply::Applied(Ok(applied)) if applied.terminated == count);
}

/// Goal: once a revision is applied, lower ones are refused everywhere, even if its record lost to that of a lower one. Method: two users
/// apply concurrently. The node whose records win can't reach the node that applies the higher revision.
#[test]
fn a_revision_counts_also_where_its_record_loses() {
    let mut cluster = cluster(Rules::default(), &["a", "b", "c"]);
    let mut nodes = [A, B, C];
    nodes.sort_by_key(|node| cluster.instance(*node));
    let [loser, _, winner] = nodes;
    let is_mark =
        |message: &ScopeMessage| matches!(message, ScopeMessage::PutDirect(key, _) if *key.id() == child("set/"));
    cluster.drop_if(move |packet| packet.from == winner && packet.to == loser && has_message(packet, is_mark));
    let _ = apply(&mut cluster, winner, 3, &["set/a"]);
    let higher = apply(&mut cluster, loser, 5, &[]);
    let applied = cluster.wait(higher);
    assert_matches!(applied, Reply::Applied(Ok(_)));
    let lower = apply(&mut cluster, winner, 4, &["set/b"]);
    cluster.run_for(millis(1));
    let refused = cluster.reply(lower);
    assert_matches!(refused, Some(Reply::Applied(Err(ApplyError::Outdated { revision: 5 }))));
}

/// Goal: the children of a set start promptly although the batch to their owner is lost. Method: every packet with a start that needs no
/// acknowledgement is dropped.
#[test]
fn a_lost_batch_of_starts_is_resent() {
    assert_holds(|rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        cluster.run_for(secs(5));
        cluster.drop_if(|packet| {
            has_message(packet, |message| matches!(message, ScopeMessage::Put(key, _) if *key.id() != child("set/")))
        });
        let ids: Vec<_> = (0..12).map(|number| format!("set/{number}")).collect();
        let call = apply(&mut cluster, A, 1, &ids.iter().map(String::as_str).collect::<Vec<_>>());
        assert_matches!(cluster.wait(call), Reply::Applied(Ok(_)));
        cluster.run_for(millis(100));
        ids.iter().find(|id| runs(&cluster, id).len() != 1).map_or(Ok(()), |id| Err(format!("{id} does not run")))
    });
}

/// Goal: a batch travels as deltas, and every node can decode them. Method: 300 children. The test counts the messages that each node
/// rejects.
#[test]
fn a_batch_is_sent_as_deltas() {
    let mut cluster = cluster(Rules::default(), &["a", "b", "c"]);
    let deltas = Rc::new(Cell::new(0));
    let counted = deltas.clone();
    cluster.drop_if(move |packet| {
        counted.update(|count| count + messages(packet).iter().filter(|it| matches!(it, Message::Delta(_))).count());
        false
    });
    let ids: Vec<_> = (0..300).map(|number| format!("set/{number}")).collect();
    let call = apply(&mut cluster, A, 1, &ids.iter().map(String::as_str).collect::<Vec<_>>());
    assert_matches!(cluster.wait(call), Reply::Applied(Ok(_)));
    cluster.run_for(millis(100));
    assert!(deltas.get() > 300, "{} deltas", deltas.get());
    let refused = [A, B, C].map(|node| cluster.stats(node).refused_malformed);
    let running = ids.iter().filter(|id| runs(&cluster, id).len() == 1).count();
    assert_eq!((refused, running), ([0; 3], 300));
}
