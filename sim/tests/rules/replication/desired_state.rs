//! The rules of desired state: deletes without tombstones.

use haulout::Config;
use haulout::proto::crdt::ChildKey;
use haulout::proto::packet::{Codec, seal_plaintext};
use haulout::proto::wire::{Exchange, Message, ScopeMessage};
use haulout::proto::{ChildSet, Command, Dot, Identity, InstanceId, Rule, Rules};
use haulout_sim::{Cluster, Options, Treatment};

use crate::support::*;

/// Goal: each process generates a new instance id. Otherwise its first start is mistaken for that of the previous process. Method: a starts
/// a child, crashes, restarts with the same or a new id, and starts another child.
#[test]
fn a_new_instance_id_per_process_start() {
    let script = |instance: Option<InstanceId>| -> Guarantee {
        let mut cluster = Cluster::new(Options::default());
        let mut options = cluster.node_options();
        options.instance = instance;
        cluster.add_node_with("a", options);
        cluster.add_node("b");
        cluster.converge(RECOVERY);
        run_child(&mut cluster, A, spec("first", ""));
        cluster.converge(RECOVERY);
        cluster.crash(A);
        cluster.restart(A);
        let start = cluster.start(A, spec("second", ""));
        accepted(&mut cluster, start);
        runs_once(&mut cluster, "second", "")
    };
    script(None).expect("a new id at every start");
    assert!(script(Some(InstanceId::new(7))).is_err(), "the start survives under an old id too");
}

/// Goal: seen writes are stored as ranges. With only a maximum, a start that is overtaken counts as deleted. Method: of two starts on a,
/// the second reaches b first.
#[test]
fn seen_serials_as_ranges_not_as_a_maximum() {
    needs(Rule::SeenAsRanges, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        let id = id_owned(&["a", "b"], &[(2, "b")]);
        let slow = id.clone();
        cluster.on_packet(move |packet| {
            let is_slow =
                packet.from == A && !packet.is_stream && has_message(packet, |message| carries_record(message, &slow));
            if is_slow { Treatment::Hold } else { Treatment::Pass }
        });
        for spec in [spec(&id, ""), spec("overtakes", "")] {
            let start = cluster.start(A, spec);
            accepted(&mut cluster, start);
        }
        cluster.expect(SOON, "the second start arrives", |cluster| lists(cluster, B, "overtakes"));
        cluster.no_hook();
        cluster.release();
        runs_once(&mut cluster, &id, "")
    });
}

/// Goal: a start has a higher logical clock than any that its node has seen. Otherwise the removed version wins on other nodes and is then
/// removed itself. Method: b, which has written less than a, removes a's child and starts it again. The start reaches a first.
#[test]
fn a_logical_clock_above_every_clock_seen() {
    needs(Rule::LogicalClockAdvances, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        for id in ["one", "two", "three", "child"] {
            run_child(&mut cluster, A, spec(id, "old"));
        }
        cluster.converge(RECOVERY);
        cluster.on_packet(|packet| {
            let is_slow = !packet.is_stream && has_message(packet, |message| removes(message, "child"));
            if is_slow { Treatment::Hold } else { Treatment::Pass }
        });
        // Another user of b does not wait for the answer.
        let _ = cluster.terminate(B, "child");
        let start = cluster.start(B, spec("child", "new"));
        accepted(&mut cluster, start);
        cluster.run_for(millis(20));
        assert!(cluster.held() > 0, "the removal is on its way");
        cluster.no_hook();
        cluster.release();
        runs_once(&mut cluster, "child", "new")
    });
}

/// Goal: an update names the version that it replaces, so that a node that sees only the update knows that the old version has ended.
/// Method: a starts a child and is partitioned. b updates it. c receives only the update and terminates the child, and b crashes. Then a,
/// which still holds the old version, rejoins. A terminate that queries a would also find that version.
#[test]
fn an_update_names_the_version_that_it_replaces() {
    needs_one_of(Rule::RecordsNamePredecessor, Rule::TerminateFollows, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        let id = id_owned(&["a", "b", "c"], &[(3, "a")]);
        cluster.cut(A, C);
        // c must not learn from an exchange what b has seen, and b must not forward a's Asks.
        let quiet = Switch::on();
        let about = id.clone();
        let is_quiet = quiet.clone();
        cluster.drop_if(move |packet| {
            let is_asked = packet.to == C && has_message(packet, |message| asks(message, &about));
            is_quiet.is_on() && (packet.is_stream || is_asked)
        });
        let start = cluster.start(A, spec(&id, "old"));
        accepted(&mut cluster, start);
        let listed = id.clone();
        cluster.expect(millis(20), "b knows of it", move |cluster| lists(cluster, B, &listed));
        cluster.cut(A, B);
        let update = Command::Update { scope: cluster.scope(), spec: spec(&id, "new"), replicated: 2 };
        let _ = cluster.send(B, update);
        let listed = id.clone();
        cluster.expect(millis(20), "c has the update", move |cluster| lists(cluster, C, &listed));
        let _ = cluster.terminate(C, &id);
        cluster.crash(B);
        quiet.set(false);
        cluster.heal();
        is_gone(&mut cluster, &id)
    });
}

/// Goal: a node remembers the removal of a child that it never held. Otherwise an overtaken start runs forever. Method: a starts a child
/// that b owns and terminates it. The removal reaches b first, and then a is gone.
#[test]
fn a_removal_is_remembered_even_for_an_unknown_child() {
    needs(Rule::RememberUnheld, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        let id = id_owned(&["a", "b", "c"], &[(3, "b")]);
        let slow = id.clone();
        cluster.on_packet(move |packet| {
            let is_slow = packet.from == A && has_message(packet, |message| carries_record(message, &slow));
            if is_slow { Treatment::Hold } else { Treatment::Pass }
        });
        let start = cluster.start(A, spec(&id, ""));
        accepted(&mut cluster, start);
        let terminate = cluster.terminate(A, &id);
        accepted(&mut cluster, terminate);
        cluster.run_for(millis(10));
        assert!(cluster.held() > 0, "the start is on its way");
        cluster.crash(A);
        cluster.no_hook();
        cluster.release();
        is_gone(&mut cluster, &id)
    });
}

/// Goal: a node adopts a peer's set of seen writes only after it has received all of the peer's records. Otherwise the missing records
/// count as deleted, and the loss spreads. Method: b joins a, which holds ten children, and the connection of its pull breaks before the
/// records arrive.
#[test]
fn what_a_peer_has_seen_is_adopted_only_at_the_end_of_a_pull() {
    needs(Rule::AdoptAtEnd, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        let ids: Vec<String> = (0..10).map(|number| format!("child-{number}")).collect();
        for id in &ids {
            run_child(&mut cluster, A, spec(id, ""));
        }
        let broke = Switch::default();
        let breaks = broke.clone();
        cluster.drop_if(move |packet| {
            let is_reported =
                |message: &ScopeMessage| matches!(message, ScopeMessage::Exchange(Exchange::Spans { .. }));
            let drops = packet.from == A && packet.is_stream && !breaks.is_on() && has_message(packet, is_reported);
            breaks.set(breaks.is_on() || drops);
            drops
        });
        cluster.add_node("b");
        cluster.expect(secs(10), "the pull breaks", move |_| broke.is_on());
        ids.iter().try_for_each(|id| runs_once(&mut cluster, id, ""))
    });
}

/// Goal: a large table is not compared with that of a newcomer before the newcomer has settled, and afterwards it is. Method: at first
/// the newcomer gets no records. Later, only a pull can bring the member record in which it says that it has settled.
#[test]
fn the_pull_from_a_newcomer_waits_until_it_has_settled() {
    let mut cluster = cluster(Rules::default(), &["a"]);
    let children = (0..5_000).map(|number| spec(&format!("set/{number}"), ""));
    let set = ChildSet::new("set", 1, children).expect("a set");
    let scope = cluster.scope();
    let request = cluster.send(A, Command::Apply { scope, set });
    cluster.wait(request);

    cluster.drop_if(|packet| {
        let is_listing = |message: &ScopeMessage| matches!(message, ScopeMessage::Exchange(Exchange::Spans { .. }));
        packet.to == B && has_message(packet, is_listing)
    });
    cluster.add_node("b");
    cluster.run_for(secs(1));
    let served_before = cluster.stats(B).pulls_served;
    cluster.run_for(secs(5));
    assert_eq!(cluster.members(A).len(), 2);
    assert_eq!(cluster.stats(B).pulls_served, served_before);
    assert_eq!(cluster.stats(A).pulls_aborted, 0);

    cluster.drop_if(|packet| {
        let is_own_record =
            |message: &ScopeMessage| matches!(message, ScopeMessage::PutOwned(..) | ScopeMessage::Lead { .. });
        packet.from == B && has_message(packet, is_own_record)
    });
    cluster.expect(secs(10), "a learns that b has settled", |cluster| {
        cluster.members(A).iter().all(|member| member.settled)
    });
    assert!(cluster.stats(B).pulls_served > served_before);
}

/// Goal: while a pull is open, writes that the peer has seen are accepted only through the pull. Otherwise a copy that arrives after its
/// key was compared is kept although it was deleted. Method: a late copy arrives before the end of the pull.
#[test]
fn direct_records_are_ignored_while_a_pull_that_has_seen_them_is_open() {
    needs(Rule::IgnoreWhilePulling, |rules| {
        late_copy_during_pull(rules, 1, |step| matches!(step, Exchange::Spans { last: true, .. }))
    });
}

/// Goal: the same holds while it is unknown whether the peer has seen the write. Method: there are so many writers that the seen set
/// arrives only at the end of the pull, and a late copy arrives before that.
#[test]
fn direct_records_are_ignored_while_it_is_unclear_whether_the_peer_has_seen_them() {
    needs(Rule::IgnoreUnclear, |rules| {
        late_copy_during_pull(rules, 600, |step| matches!(step, Exchange::Spans { last: true, .. }))
    });
}

/// Goal: a record that arrives before the peer takes its snapshot is compared with it, although the first checksums were sent earlier.
/// Method: a late copy arrives between the request and the answer.
#[test]
fn what_has_changed_since_a_pull_began_is_compared_again() {
    needs(Rule::CompareAgain, |rules| late_copy_during_pull(rules, 1, |step| matches!(step, Exchange::Snap { .. })));
}

/// a starts and terminates a child without b's knowledge. b pulls from a, and an old copy of the start arrives before the step of the pull
/// that `holds` selects. After the pull, a is gone. Both have seen `writers` other writers before.
fn late_copy_during_pull(rules: Rules, writers: u64, holds: fn(&Exchange) -> bool) -> Guarantee {
    let mut cluster = cluster(rules, &["a", "b"]);
    let id = id_owned(&["a", "b"], &[(2, "a")]);
    add_writers(&mut cluster, writers);
    let copy = Kept::default();
    let is_held = Switch::on();
    let about = id.clone();
    let kept = copy.clone();
    let is_on = is_held.clone();
    cluster.on_packet(move |packet| {
        if packet.from != A {
            return Treatment::Pass;
        }
        if packet.is_stream {
            let is_step = |message: &ScopeMessage| matches!(message, ScopeMessage::Exchange(step) if holds(step));
            return if is_on.is_on() && has_message(packet, is_step) { Treatment::Hold } else { Treatment::Pass };
        }
        if has_message(packet, |message| carries_record(message, &about)) {
            kept.keep(packet);
            return Treatment::Drop;
        }
        if has_message(packet, |message| removes(message, &about)) { Treatment::Drop } else { Treatment::Pass }
    });
    let start = cluster.start(A, spec(&id, ""));
    accepted(&mut cluster, start);
    let terminate = cluster.terminate(A, &id);
    accepted(&mut cluster, terminate);
    let pulls = cluster.stats(B).pulls_completed;
    cluster.expect(secs(20), "b pulls", |cluster| cluster.held() > 0);
    copy.deliver(&mut cluster, A, B);
    is_held.set(false);
    cluster.release();
    cluster.expect(SOON, "the pull ends", |cluster| cluster.stats(B).pulls_completed > pulls);
    cluster.crash(A);
    is_gone(&mut cluster, &id)
}

/// Makes a and b see `writers` writers whose children are gone.
fn add_writers(cluster: &mut Cluster, writers: u64) {
    for (to, from) in [(A, B), (B, A)] {
        let instance = cluster.instance(from).expect("it is up");
        let sender = Identity { addr: cluster.addr(from), bump: 0, instance };
        for writer in 1..=writers {
            let key = ChildKey::new(child("gone"));
            let dot = Dot { writer: InstanceId::new(writer), n: 1 };
            let del = ScopeMessage::Del { key, dot, birth: 1, direct: false };
            let mut packet = Vec::new();
            Codec::plaintext(&Config::default().cluster).begin(&mut packet, &[]);
            postcard::to_extend(&sender, &mut packet).expect("it can be encoded");
            for message in [Message::Scope(cluster.scope()), Message::Scoped(del)] {
                postcard::to_extend(&message, &mut packet).expect("it can be encoded");
            }
            seal_plaintext(&mut packet, 0);
            cluster.inject(from, to, &packet);
        }
    }
    cluster.converge(RECOVERY);
}

/// Goal: the writes of a dead node stay in the seen set. Otherwise its deleted children return from a node that was away. Method: c is
/// partitioned while b terminates a child of a, and a dies. Then c rejoins.
#[test]
fn what_was_seen_of_a_dead_writer_is_not_forgotten() {
    needs(Rule::NeverPrune, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        run_child(&mut cluster, A, spec("child", ""));
        cluster.converge(RECOVERY);
        cluster.split(&[C]);
        let terminate = cluster.terminate(B, "child");
        accepted(&mut cluster, terminate);
        cluster.expect(SOON, "a learns of it", |cluster| !lists(cluster, A, "child"));
        cluster.crash(A);
        cluster.expect(RECOVERY, "b is alone", |cluster| cluster.members(B).len() == 1);
        cluster.heal();
        is_gone(&mut cluster, "child")
    });
}

/// Goal: epochs rise when a concurrent start with the same logical clock replaces a version that has run.
#[test]
#[ignore = "slow"]
fn the_winner_of_two_starts_continues_the_run_numbers() {
    scenario_needs(Rule::WinnerContinuesRunNumbers, "concurrent-starts-with-one-birth");
}

/// Goal: epochs also rise if the node that has run the loser is asked for the winner before it can merge it.
#[test]
fn an_answer_waits_until_it_can_carry_the_run_number() {
    scenario_needs(Rule::AnswersAwaitRunNumbers, "concurrent-version-is-too-large-for-its-ask");
}
