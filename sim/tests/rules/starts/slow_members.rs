//! Rules for actors that skip slow members.
//!
//! The invariant: such an actor does not run twice if waiting would have prevented it, unless a member has started it in a partition. A
//! stale read needs a second run. The slow members here answer well within `confirm_timeout`, so no overlap has an excuse.

use std::time::Duration;

use haulout::proto::wire::Message;
use haulout::proto::{Command, Override, Rule, Rules};
use haulout::{ChildSpec, Profile};
use haulout_sim::{Cluster, NodeIdx, NodeOptions, Options, Packet, Treatment};

use crate::support::*;

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
const SLOW: Duration = millis(150);
/// After this time without a change of members, they may be skipped.
const STEADY: Duration = secs(11);

/// Returns steady nodes whose actors skip slow members. Each has its name as the label `name`.
fn steady_with(rules: Rules, size: usize, change: impl Fn(NodeIdx, &mut NodeOptions)) -> Cluster {
    let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
    cluster.let_children_reply();
    cluster.set_idle_timeout(Some(secs(600)));
    for (index, name) in NAMES[..size].iter().enumerate() {
        let mut options = cluster.node_options();
        for (label, value) in [("@actors", "600s"), ("@skips", "yes"), ("name", name)] {
            options.labels.insert(label.into(), value.into());
        }
        change(NodeIdx(index), &mut options);
        cluster.add_node_with(name, options);
    }
    cluster.run_for(secs(3) + STEADY);
    cluster
}

fn steady(rules: Rules) -> Cluster {
    steady_with(rules, 3, |_, _| {})
}

/// Returns an id for which a precedes all others.
fn id_of_a() -> String {
    id_owned(&NAMES, &[(5, "a")])
}

fn only_on_c(id: &str) -> ChildSpec {
    spec(id, "").node_selector([("name", "c")]).unwrap()
}

fn is_relayed(packet: Packet<'_>) -> bool {
    messages(packet).iter().any(|message| matches!(message, Message::Relay(..)))
}

/// Delays the packets between two groups of nodes, and all that are relayed.
fn slow_between(cluster: &mut Cluster, some: &'static [NodeIdx], others: &'static [NodeIdx]) {
    cluster.on_packet(move |packet| {
        let crosses = |from, to| some.contains(from) && others.contains(to);
        let is_slow = crosses(&packet.from, &packet.to) || crosses(&packet.to, &packet.from) || is_relayed(packet);
        if is_slow { Treatment::Delay(SLOW) } else { Treatment::Pass }
    });
}

fn call(cluster: &mut Cluster, node: NodeIdx, actor: ChildSpec) {
    cluster.ask_on_demand(node, actor, secs(5));
}

/// Calls an actor of a, and returns whether it runs in that time.
fn starts_within(cluster: &mut Cluster, time: Duration) -> bool {
    let id = id_of_a();
    call(cluster, A, spec(&id, ""));
    cluster.run_for(time);
    runs_on(cluster, &id, A)
}

fn never_runs_twice(cluster: &mut Cluster, id: &str) -> Guarantee {
    cluster.run_for(secs(3));
    assert!(!runs(cluster, id).is_empty());
    no_overlap(cluster)
}

fn move_to(cluster: &mut Cluster, id: &str, name: &str) {
    let change = Override::Move(Some(name.into()));
    let _ = cluster.send(A, Command::Override { scope: cluster.scope(), id: child(id), change, by: "ann".into() });
}

#[test]
fn a_slow_member_does_not_delay_an_actor() {
    assert_holds(|rules| {
        let mut cluster = steady(rules);
        cluster.pause(C);
        if !starts_within(&mut cluster, millis(30)) {
            return Err("it waits".into());
        }
        assert_eq!(cluster.stats(A).starts_with_skips, 1);
        assert_eq!(cluster.stats(A).starts_without_answer, 0);
        Ok(())
    });
}

/// Cuts a and b off until the `others` have declared them down and started an actor. The link then returns, slowly, and a is called. With
/// their longer timeouts, a and b have noticed nothing.
fn after_unnoticed_partition(rules: Rules, others: &'static [NodeIdx], has_option: bool) -> Guarantee {
    let mut cluster = steady_with(rules, 2 + others.len(), |node, options| {
        if !others.contains(&node) {
            options.config.profile = Profile::Wan;
        }
        if !has_option {
            options.labels.remove("@skips");
        }
    });
    let id = id_of_a();
    cluster.split(others);
    call(&mut cluster, C, only_on_c(&id));
    cluster.expect(secs(5), "it runs on c", |cluster| runs_on(cluster, &id, C));
    slow_between(&mut cluster, &[A, B], others);
    cluster.heal();
    call(&mut cluster, A, spec(&id, ""));
    never_runs_twice(&mut cluster, &id)
}

/// Goal: shows the price of the option, and that other actors do not pay it. For a and b, c looks like a member that has only stalled.
#[test]
fn only_an_answer_shows_what_a_member_has_started_in_a_partition() {
    needs(Rule::SkipsAreOptional, |rules| after_unnoticed_partition(rules, &[C], false));
}

#[test]
#[ignore = "slow"]
fn a_minority_skips_nobody() {
    needs(Rule::SkipsNeedMajority, |rules| after_unnoticed_partition(rules, &[C, NodeIdx(3), NodeIdx(4)], true));
}

/// Method: c joins the scope and becomes the owner. Both it and the former owner are called before a hears of that.
#[test]
fn a_node_that_is_joining_the_scope_is_skipped_and_skips_nobody() {
    needs(Rule::SkipsNeedSteadyMembers, |rules| {
        let mut cluster = steady_with(rules, 3, |node, options| options.joins = node != C);
        let id = id_owned(&NAMES, &[(2, "a"), (3, "c")]);
        slow_between(&mut cluster, &[A], &[C]);
        cluster.join_own_scopes(C);
        let has_settled =
            |cluster: &mut Cluster| cluster.members(C).iter().filter(|member| member.settled).count() == 3;
        cluster.expect(SLOW / 2, "c settles", has_settled);
        call(&mut cluster, A, spec(&id, ""));
        cluster.run_for(millis(30));
        assert!(runs_on(&cluster, &id, A));
        call(&mut cluster, C, spec(&id, ""));
        never_runs_twice(&mut cluster, &id)
    });
}

/// Method: two calls have specs with different owners. Both orders are tried, because either version may win.
#[test]
#[ignore = "slow"]
fn two_owners_do_not_skip_each_other() {
    needs(Rule::OnlyLaterMembersAreSkipped, |rules| {
        let id = id_of_a();
        for callers in [[A, C], [C, A]] {
            let mut cluster = steady(rules);
            slow_between(&mut cluster, &[A], &[C]);
            for node in callers {
                call(&mut cluster, node, if node == A { spec(&id, "") } else { only_on_c(&id) });
                cluster.run_for(millis(30));
            }
            never_runs_twice(&mut cluster, &id)?;
        }
        Ok(())
    });
}

/// Starts an actor on a, and moves it to c. It is slow to stop. Unless `is_claimed`, a gets none of the claims.
fn moved_to_c(rules: Rules, id: &str, is_claimed: bool) -> Cluster {
    let mut cluster = steady(rules);
    cluster.children().plan(stopping_in(millis(100)));
    assert!(starts_within(&mut cluster, SOON));
    let about = id.to_owned();
    cluster.drop_if(move |packet| {
        let tells = packet.is_stream || has_message(packet, |message| claims(message, &about));
        packet.to == A && tells && !is_claimed
    });
    move_to(&mut cluster, id, "c");
    cluster.expect(SOON, "it runs on c", |cluster| runs_on(cluster, id, C));
    cluster.run_for(millis(10));
    cluster
}

/// Moves the actor back to a and calls it, while c stalls for this long.
fn moves_back(mut cluster: Cluster, id: &str, stall: Duration) -> Guarantee {
    cluster.pause(C);
    move_to(&mut cluster, id, "a");
    call(&mut cluster, A, spec(id, ""));
    cluster.run_for(stall);
    cluster.resume(C);
    never_runs_twice(&mut cluster, id)
}

#[test]
fn a_member_that_was_permitted_to_start_is_not_skipped() {
    let id = id_of_a();
    needs(Rule::AsksPreventSkips, |rules| moves_back(moved_to_c(rules, &id, false), &id, SLOW));
}

#[test]
#[ignore = "slow"]
fn a_member_that_claims_the_actor_is_not_skipped() {
    needs(Rule::ClaimsPreventSkips, |rules| {
        let id = id_of_a();
        let mut cluster = moved_to_c(rules, &id, true);
        cluster.run_for(2 * STEADY);
        // Only an actor in use moves.
        call(&mut cluster, C, spec(&id, ""));
        slow_between(&mut cluster, &[A, B], &[C]);
        move_to(&mut cluster, &id, "a");
        never_runs_twice(&mut cluster, &id)
    });
}

#[test]
#[ignore = "slow"]
fn a_member_that_answers_busy_is_not_skipped() {
    needs(Rule::ObjectionsPreventSkips, |rules| {
        let id = id_of_a();
        let mut cluster = moved_to_c(rules, &id, false);
        cluster.run_for(2 * STEADY);
        moves_back(cluster, &id, Duration::ZERO)
    });
}

/// Method: c is cut off from its start, and runs the actor. Afterwards a learns that c is up before c's record arrives.
#[test]
fn a_member_that_returns_from_a_partition_is_not_skipped() {
    needs(Rule::UnknownMembersAreNotSkipped, |rules| {
        let mut cluster = steady_with(rules, 2, |_, _| {});
        let id = id_of_a();
        let mut options = cluster.node_options_mut(B).clone();
        options.config.begin_alone = true;
        cluster.add_node_with("c", options);
        cluster.split(&[C]);
        cluster.run_for(secs(5));
        call(&mut cluster, C, spec(&id, ""));
        cluster.expect(SOON, "it runs on c", |cluster| runs_on(cluster, &id, C));
        slow_between(&mut cluster, &[A], &[C]);
        let ups = cluster.stats(A).members_up;
        cluster.mend(B, C);
        cluster.expect(RECOVERY, "c is up", |cluster| cluster.stats(A).members_up > ups);
        cluster.heal();
        assert_eq!(cluster.members(A).len(), 2);
        call(&mut cluster, A, spec(&id, ""));
        never_runs_twice(&mut cluster, &id)
    });
}

#[test]
fn a_node_outside_the_scope_is_skipped() {
    let mut cluster = steady_with(Rules::default(), 3, |node, options| options.joins = node != C);
    cluster.pause(C);
    assert!(starts_within(&mut cluster, SLOW));
}

/// Goal: an outdated member is asked before each start, because it may compute other owners. Method: a third node joins and is paused.
#[test]
fn an_outdated_member_is_not_skipped() {
    let is_skipped = |rules_of_c| {
        let mut cluster = steady_with(Rules::default(), 2, |_, _| {});
        let options = cluster.node_options_mut(B).clone();
        cluster.deploy(rules_of_c);
        cluster.add_node_with("c", options);
        cluster.run_for(secs(3) + STEADY);
        cluster.pause(C);
        starts_within(&mut cluster, SLOW)
    };
    assert!(is_skipped(Rules::default()));
    assert!(!is_skipped(Rules::without(Rule::ProtocolIsPublished)));
}

#[test]
fn a_member_that_is_little_slower_than_the_rest_is_awaited() {
    needs(Rule::SkipsFollowRoundTrips, |rules| {
        let mut cluster = steady(rules);
        cluster.on_packet(|packet| Treatment::Delay(if packet.from == C { millis(90) } else { millis(30) }));
        assert!(starts_within(&mut cluster, SOON));
        if cluster.stats(A).starts_with_skips == 0 { Ok(()) } else { Err("c was skipped".into()) }
    });
}

/// Method: the asks for an actor are lost. Seconds later, a child that is not on demand starts while that member stalls.
#[test]
fn a_plain_child_waits_for_a_member_that_was_skipped() {
    needs(Rule::SkipsBeginNoSilence, |rules| {
        let mut cluster = steady(rules);
        cluster.drop_if(|packet| packet.to == C && !packet.is_stream);
        assert!(starts_within(&mut cluster, millis(50)));
        cluster.no_hook();
        cluster.run_for(secs(3));
        cluster.pause(C);
        let plain = &ids_owned(&NAMES, "a", 2)[1];
        let _ = cluster.start(A, spec(plain, ""));
        cluster.run_for(millis(500));
        if runs_on(&cluster, plain, A) { Err("it has not waited".into()) } else { Ok(()) }
    });
}
