//! The rules by which calls keep their order.

use haulout::Config;
use haulout::proto::wire::Message;
use haulout::proto::{Command, Reply, Rule, Rules};
use haulout_sim::{NodeIdx, Options, Treatment};

use crate::support::*;

/// Goal: a call that begins after a terminate was answered finds the child gone, wherever it is made. Method: b terminates a child,
/// and what it first tells c is lost; then c starts the child again.
#[test]
fn a_terminate_is_answered_when_everybody_knows_of_it() {
    needs(Rule::CallsKeepOrder, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        run_child(&mut cluster, A, spec("child", ""));
        let is_first = Switch::on();
        cluster.on_packet(move |packet| {
            let is_lost = packet.to == C && is_first.is_on() && says(packet, |message| removes(message, "child"));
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

/// Goal: the same of an update: whoever calls next finds the new spec. Method: b replaces a spec, and c asks for the new one.
#[test]
fn an_update_is_answered_when_everybody_has_it() {
    needs(Rule::CallsKeepOrder, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        run_child(&mut cluster, A, spec("child", "old"));
        let scope = cluster.scope();
        let update = Command::Update { scope, spec: spec("child", "new"), replicated: 0 };
        let updated = cluster.call(B, update);
        assert!(matches!(updated, Reply::Updated(Ok(true))), "{updated:?}");
        let found = cluster.call(C, Command::Start { scope, spec: spec("child", "new"), replicated: 0 });
        if matches!(found, Reply::Started(Ok(false))) { Ok(()) } else { Err(format!("c answers {found:?}")) }
    });
}

/// Nobody hears of what c starts before b, which has heard of a's child, terminates it. Of that child nothing must be left.
fn is_ended_by_b(rules: Rules, starts: &[(NodeIdx, &str)]) -> Promise {
    let mut cluster = cluster(rules, &["a", "b", "c"]);
    let is_quiet = Switch::on();
    let quiet = is_quiet.clone();
    cluster.drop_if(move |packet| {
        let is_about = |id| says(packet, |message| brings(message, id) || asks(message, id));
        quiet.is_on() && (packet.from == C || packet.to == C) && (is_about("child") || is_about("other"))
    });
    for &(node, id) in starts {
        let start = cluster.start(node, spec(id, ""));
        accepted(&mut cluster, start);
    }
    cluster.expect(millis(50), "b has heard of it", |cluster| lists(cluster, B, "child"));
    let terminate = cluster.terminate(B, "child");
    accepted(&mut cluster, terminate);
    is_quiet.set(false);
    is_gone(&mut cluster, "child")
}

/// Goal: a terminate ends all that was started before it, also by somebody of whom its node has not heard. Method: a and c start a
/// child at once.
#[test]
fn a_terminate_ends_the_lives_that_it_crosses() {
    needs(Rule::TerminateFollows, |rules| is_ended_by_b(rules, &[(A, "child"), (C, "child")]));
}

/// Goal: the same if the births of that life are higher than all that the terminate knows of. Method: c has started another child
/// before.
#[test]
fn a_terminate_ends_the_lives_that_it_crosses_whatever_their_births() {
    needs(Rule::TerminateFollows, |rules| is_ended_by_b(rules, &[(A, "child"), (C, "other"), (C, "child")]));
}

/// Goal: what is started by somebody who knows of a terminate stays, also while others do not know of it yet. Method: b terminates a
/// child and hears no answer of c, which starts the child again meanwhile.
#[test]
fn a_terminate_spares_what_follows_it() {
    let mut cluster = cluster(Rules::default(), &["a", "b", "c"]);
    run_child(&mut cluster, C, spec("child", ""));
    let is_deaf = Switch::on();
    let deaf = is_deaf.clone();
    cluster.drop_if(move |packet| deaf.is_on() && packet.from == C && packet.to == B);
    let terminate = cluster.terminate(B, "child");
    cluster.expect(millis(50), "c has heard of it", |cluster| !lists(cluster, C, "child"));
    let start = cluster.start(C, spec("child", ""));
    accepted(&mut cluster, start);
    cluster.run_for(millis(50));
    is_deaf.set(false);
    accepted(&mut cluster, terminate);
    runs_once(&mut cluster, "child", "").unwrap();
}

/// Goal: a start that follows a removal stays, however its node learnt of the removal. Method: b terminates a child, and what it tells
/// c of that is lost. c finds out when it compares states, and starts the child again. Then the terminate gets through.
#[test]
fn a_terminate_spares_a_start_that_knew_of_it_from_a_pull() {
    needs(Rule::IndirectRemovalsCount, |rules| {
        let config = Config { confirm_timeout: None, ..Config::default() };
        let mut cluster = cluster_with(Options { sabotage: rules, config, ..Options::default() }, &["a", "b", "c"]);
        run_child(&mut cluster, A, spec("child", ""));
        cluster.converge(REST);
        let is_lost = Switch::on();
        let lost = is_lost.clone();
        cluster.drop_if(move |packet| {
            let is_relayed = messages(packet).iter().any(|message| matches!(message, Message::Relay(..)));
            lost.is_on() && (is_relayed || packet.to == C && says(packet, |message| removes(message, "child")))
        });
        let terminate = cluster.terminate(B, "child");
        cluster.expect(secs(4), "c has heard of it", |cluster| !lists(cluster, C, "child"));
        let start = cluster.start(C, spec("child", ""));
        accepted(&mut cluster, start);
        is_lost.set(false);
        accepted(&mut cluster, terminate);
        runs_once(&mut cluster, "child", "")
    });
}
