//! Rules that keep commands in order.

use std::assert_matches;

use haulout::Config;
use haulout::proto::wire::{Message, ScopeMessage};
use haulout::proto::{Command, Reply, Rule, Rules};
use haulout_sim::{NodeIdx, Options, Treatment};

use crate::support::*;

/// Goal: a command that begins after a terminate has returned finds the child gone, on any node. Method: b terminates a child, and its
/// first message to c is lost. Then c starts the child again.
#[test]
fn a_terminate_returns_when_all_members_know_of_it() {
    needs(Rule::CallsKeepOrder, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        run_child(&mut cluster, A, spec("child", ""));
        let is_first = Switch::on();
        cluster.on_packet(move |packet| {
            let is_lost =
                packet.to == C && is_first.is_on() && has_message(packet, |message| removes(message, "child"));
            if is_lost {
                is_first.set(false);
            }
            if is_lost { Treatment::Drop } else { Treatment::Pass }
        });
        let terminate = cluster.terminate(B, "child");
        accepted(&mut cluster, terminate);
        let start = cluster.start(C, spec("child", ""));
        cluster.wait(start);
        runs_once(&mut cluster, "child", "")
    });
}

/// Goal: likewise, a command that follows an update finds the new spec. Method: b replaces a spec, and c requests the new one.
#[test]
fn an_update_returns_when_all_members_have_it() {
    needs(Rule::CallsKeepOrder, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        run_child(&mut cluster, A, spec("child", "old"));
        let scope = cluster.scope();
        let update = Command::Update { scope, spec: spec("child", "new"), replicated: 0 };
        let updated = cluster.call(B, update);
        assert_matches!(updated, Reply::Updated(Ok(true)));
        let found = cluster.call(C, Command::Start { scope, spec: spec("child", "new"), replicated: 0 });
        if matches!(found, Reply::Started(Ok(false))) { Ok(()) } else { Err(format!("c answers {found:?}")) }
    });
}

/// No node learns of c's starts before b, which knows a's child, terminates it. Checks that no version of the child remains.
fn is_ended_by_b(rules: Rules, starts: &[(NodeIdx, &str)]) -> Guarantee {
    let mut cluster = cluster(rules, &["a", "b", "c"]);
    let is_quiet = Switch::on();
    let quiet = is_quiet.clone();
    cluster.drop_if(move |packet| {
        let is_about = |id| has_message(packet, |message| carries_record(message, id) || asks(message, id));
        quiet.is_on() && (packet.from == C || packet.to == C) && (is_about("child") || is_about("other"))
    });
    for &(node, id) in starts {
        let start = cluster.start(node, spec(id, ""));
        accepted(&mut cluster, start);
    }
    cluster.expect(millis(50), "b knows of it", |cluster| lists(cluster, B, "child"));
    let terminate = cluster.terminate(B, "child");
    accepted(&mut cluster, terminate);
    is_quiet.set(false);
    is_gone(&mut cluster, "child")
}

/// Goal: a terminate ends all versions that were started before it, including those that its node has not seen. Method: a and c start a
/// child concurrently.
#[test]
fn a_terminate_ends_concurrent_versions() {
    needs(Rule::TerminateFollows, |rules| is_ended_by_b(rules, &[(A, "child"), (C, "child")]));
}

/// Goal: the same holds if that version's logical clock is higher than any that the terminate knows. Method: c has started another child
/// before.
#[test]
fn a_terminate_ends_concurrent_versions_with_a_higher_clock() {
    needs(Rule::TerminateFollows, |rules| is_ended_by_b(rules, &[(A, "child"), (C, "other"), (C, "child")]));
}

/// Goal: a start by a node that knows of a terminate survives, even while other nodes do not know of the terminate yet. Method: b
/// terminates a child and gets no answer from c, which starts the child again meanwhile.
#[test]
fn a_terminate_spares_a_later_start() {
    let mut cluster = cluster(Rules::default(), &["a", "b", "c"]);
    run_child(&mut cluster, C, spec("child", ""));
    let is_deaf = Switch::on();
    let deaf = is_deaf.clone();
    cluster.drop_if(move |packet| deaf.is_on() && packet.from == C && packet.to == B);
    let terminate = cluster.terminate(B, "child");
    cluster.expect(millis(50), "c knows of it", |cluster| !lists(cluster, C, "child"));
    let start = cluster.start(C, spec("child", ""));
    accepted(&mut cluster, start);
    cluster.run_for(millis(50));
    is_deaf.set(false);
    accepted(&mut cluster, terminate);
    runs_once(&mut cluster, "child", "").unwrap();
}

/// Goal: a start that follows a removal survives, however its node learnt of the removal. Method: b terminates a child, and its message to
/// c is lost. c learns of the removal in an exchange and starts the child again. Then the terminate arrives.
#[test]
fn a_terminate_spares_a_start_that_knew_of_it_from_a_pull() {
    needs(Rule::IndirectRemovalsCount, |rules| {
        let config = Config { confirm_timeout: None, ..Config::default() };
        let mut cluster = cluster_with(Options { sabotage: rules, config, ..Options::default() }, &["a", "b", "c"]);
        run_child(&mut cluster, A, spec("child", ""));
        cluster.converge(RECOVERY);
        let is_lost = Switch::on();
        let lost = is_lost.clone();
        cluster.drop_if(move |packet| {
            let is_relayed = messages(packet).iter().any(|message| matches!(message, Message::Relay(..)));
            lost.is_on() && (is_relayed || packet.to == C && has_message(packet, |message| removes(message, "child")))
        });
        let terminate = cluster.terminate(B, "child");
        cluster.expect(secs(4), "c knows of it", |cluster| !lists(cluster, C, "child"));
        let start = cluster.start(C, spec("child", ""));
        accepted(&mut cluster, start);
        is_lost.set(false);
        accepted(&mut cluster, terminate);
        runs_once(&mut cluster, "child", "")
    });
}

/// Goal: a command with `replicated` waits for no joining member if enough others have joined. Method: c is cut off just before a
/// terminate. In one of the two cases its pulls have been lost, so it is still joining.
#[test]
fn a_replicated_terminate_does_not_wait_for_a_member_that_is_still_joining() {
    let is_answered = |has_joined: bool| {
        let mut cluster = cluster(Rules::default(), &["a", "b"]);
        let id = id_owned(&["a", "b", "c"], &[(3, "b")]);
        run_child(&mut cluster, A, spec(&id, ""));
        cluster.drop_if(move |packet| {
            let is_pull = has_message(packet, |message| matches!(message, ScopeMessage::Exchange(_)));
            packet.to == C && is_pull && !has_joined
        });
        cluster.add_node("c");
        cluster.run_for(millis(500));
        let newcomer = cluster.members(A).iter().find(|member| &*member.name == "c");
        assert_eq!(newcomer.map(|member| member.settled), Some(has_joined));

        cluster.cut(A, C);
        cluster.cut(B, C);
        let scope = cluster.scope();
        let terminate = cluster.send(A, Command::Terminate { scope, id: child(&id), replicated: 1 });
        cluster.run_for(millis(500));
        cluster.reply(terminate).is_some()
    };
    assert!(is_answered(false));
    assert!(!is_answered(true));
}

/// Goal: a change with `replicated(1)` is not undone by a member that was joining. Method: the only node terminates or updates a child
/// when the second has its record but has not settled. Nothing reaches that one any more, and the first crashes.
#[test]
fn a_joining_member_counts_as_a_copy() {
    for is_update in [false, true] {
        needs(Rule::JoinersHoldCopies, |rules| {
            let mut cluster = cluster(rules, &["a"]);
            run_child(&mut cluster, A, spec("child", "old"));
            cluster.add_node("b");
            let scope = cluster.scope();
            cluster.expect(secs(10), "b has the record", |cluster| {
                cluster.node(B).is_some_and(|node| node.spec(scope, &child("child")).is_some())
            });
            cluster.cut(A, B);
            let command = match is_update {
                true => Command::Update { scope, spec: spec("child", "new"), replicated: 1 },
                false => Command::Terminate { scope, id: child("child"), replicated: 1 },
            };
            let request = cluster.send(A, command);
            cluster.run_for(millis(500));
            match cluster.reply(request) {
                None => Ok(()),
                Some(reply) => Err(format!("b has the old record, and the command returns {reply:?}")),
            }
        });
    }
}
