//! The corrections that keep SWIM from declaring healthy members down.

use std::time::Duration;

use haulout::proto::{Rule, Rules};
use haulout::{Key, Security};
use haulout_sim::{Cluster, Link, NodeIdx, Options, PacketClass, Range, Resume, Scenario};

use crate::support::*;

/// Returns how often members took a new identity because they were declared down.
fn rejoins(cluster: &Cluster) -> u64 {
    cluster.nodes().map(|node| cluster.stats(node).rejoins).sum()
}

const FIVE: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Goal: a suspicion that is refuted in time has no effect. Method: one of five nodes is paused for 1.6 seconds, which is too short to be
/// declared down. A few seeds are enough.
#[test]
#[ignore = "slow"]
fn a_refuted_suspicion_has_no_effect() {
    needs(Rule::SuspectTimerFilter, |rules| {
        let stalls = |seed| -> u64 {
            let mut cluster = cluster_with(Options { seed, sabotage: rules, ..Options::default() }, &FIVE);
            cluster.run_for(Duration::from_millis(90 * seed));
            cluster.pause(C);
            cluster.run_for(Duration::from_millis(1_600));
            cluster.resume(C);
            cluster.run_for(secs(15));
            rejoins(&cluster)
        };
        match (0..12).map(stalls).sum() {
            0 => Ok(()),
            rejoins => Err(format!("{rejoins} identity changes of a node that nobody declared down")),
        }
    });
}

/// Goal: a suspect is notified directly instead of learning of the suspicion by chance. Method: one of three healthy nodes loses most
/// incoming packets, and so answers few probes. (If all links are equally bad, SWIM's retransmissions are enough.)
#[test]
fn suspects_are_notified() {
    needs(Rule::BuddyMessages, |rules| {
        let deaf = |seed| -> u64 {
            let mut cluster = cluster_with(Options { seed, sabotage: rules, ..Options::default() }, &["a", "b", "c"]);
            let bad = Link { loss: 0.85, ..Link::default() };
            for other in [A, B] {
                cluster.set_link_between(other, C, Some(bad));
            }
            cluster.run_for(secs(60));
            rejoins(&cluster)
        };
        match (0..18).map(deaf).sum() {
            0..=6 => Ok(()),
            rejoins => Err(format!("{rejoins} identity changes of healthy nodes")),
        }
    });
}

/// Goal: a node that finds no member keeps trying. Method: it starts while the only seed is unreachable.
#[test]
fn a_node_without_members_keeps_announcing() {
    needs(Rule::KeepSeeking, |rules| {
        let mut cluster = Cluster::new(Options { sabotage: rules, seed_nodes: 1, ..Options::default() });
        cluster.add_node("a");
        cluster.add_node("b");
        cluster.cut(A, B);
        cluster.run_for(secs(20));
        cluster.heal();
        cluster.try_converge(RECOVERY).map(|_| ())
    });
}

/// Goal: an exchange carries the member table, so a node that missed a death learns of it there and needs no probe and suspicion of its
/// own. Method: one of eight nodes dies, and the third node loses all SWIM messages about it. The test measures, over several seeds, how
/// much later it notices than the first.
#[test]
#[ignore = "slow"]
fn an_exchange_reports_a_missed_death() {
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let lag = |rules, seed| -> Duration {
        let mut cluster = cluster_with(Options { seed, sabotage: rules, ..Options::default() }, &names);
        let dead = cluster.named("h").expect("there");
        let instance = cluster.instance(dead).expect("it is running").get().to_be_bytes();
        cluster.drop_if(move |packet| packet.to == C && swim(packet).windows(8).any(|bytes| bytes == instance));
        cluster.crash(dead);
        cluster.expect(RECOVERY, "a member notices", |cluster| {
            cluster.up().iter().any(|&node| cluster.members(node).len() < 8)
        });
        let first = cluster.now();
        cluster.expect(RECOVERY, "the third one notices", |cluster| cluster.members(C).len() < 8);
        cluster.now().since(first)
    };
    let total: Duration = (0..8).map(|seed| lag(Rules::default(), seed)).sum();
    // By its own probes alone, the node would need about 17 s in all.
    assert!(total < secs(11), "it takes {total:?}");
}

/// Checks that one of five nodes declares no member down while it receives nothing for `duration`.
fn deaf_for(duration: Duration, rules: Rules) -> Guarantee {
    let mut cluster = cluster_with(Options { sabotage: rules, ..Options::default() }, &FIVE);
    cluster.run_for(secs(5));
    let others: Vec<_> = cluster.nodes().filter(|&node| node != A).collect();
    for &other in others.iter() {
        cluster.cut_class(other, A, PacketClass::Datagrams);
    }
    cluster.run_for(duration);
    match cluster.stats(A).members_down {
        0 => Ok(()),
        downs => Err(format!("a node that received nothing declared {downs} healthy members down")),
    }
}

/// Goal: a node that receives nothing declares no member down while the fault may be its own. Method: one of five nodes receives nothing
/// for 15 seconds, three times the usual detection time.
#[test]
fn a_deaf_node_declares_nobody_down() {
    needs(Rule::DeafAccusesNobody, |rules| deaf_for(secs(15), rules));
}

/// Goal: after a pause, a node declares no member down until it has received a packet. Method: one of five nodes is suspended for 30
/// seconds, so its sockets are empty. It resumes with either packets or timers first, and receives nothing for another ten seconds. The
/// timeouts that lag stretches would mask the rule.
#[test]
fn a_resumed_node_declares_nobody_down_before_it_receives_a_packet() {
    needs(Rule::DeafAccusesNobody, |rules| {
        for resume in [Resume::PacketsFirst, Resume::TimersFirst] {
            let sabotage = rules.and(Rule::OverloadExtendsProbeTimeouts);
            let mut cluster = cluster_with(Options { sabotage, resume, ..Options::default() }, &FIVE);
            let others: Vec<_> = cluster.nodes().filter(|&node| node != A).collect();
            for &other in others.iter() {
                cluster.cut_class(other, A, PacketClass::All);
            }
            cluster.pause(A);
            cluster.run_for(secs(30));
            cluster.resume(A);
            cluster.run_for(secs(10));
            match cluster.stats(A).members_down {
                0 => {}
                downs => return Err(format!("{downs} healthy members were declared down after a pause, {resume:?}")),
            }
        }
        Ok(())
    });
}

/// Goal: an unconfirmed suspicion lasts longer. Method: one of five nodes receives nothing for three seconds, and is allowed to declare
/// members down nevertheless.
#[test]
fn an_unconfirmed_suspicion_lasts_longer() {
    needs(Rule::SilenceIsConfirmed, |rules| deaf_for(secs(3), rules.and(Rule::DeafAccusesNobody)));
}

/// Goal: a node that can reach a member does not accept a report of its death. Method: two of five nodes are partitioned from the others
/// until each side has declared the other down. After healing, each side reports the other as dead. The test counts the members that are
/// declared down from then on.
#[test]
fn death_reports_from_the_other_side_of_a_partition_are_checked() {
    needs(Rule::DeathReportsAreVerified, |rules| {
        let mut downs = 0;
        for seed in 0..5 {
            let mut cluster = cluster_with(Options { seed, sabotage: rules, ..Options::default() }, &FIVE);
            cluster.split(&[A, B]);
            cluster.run_for(secs(10));
            let given_up =
                |cluster: &Cluster| -> u64 { cluster.nodes().map(|node| cluster.stats(node).members_down).sum() };
            let before = given_up(&cluster);
            cluster.heal();
            cluster.converge(RECOVERY);
            downs += given_up(&cluster) - before;
        }
        match downs {
            0 => Ok(()),
            downs => Err(format!("a reachable member was declared down {downs} times")),
        }
    });
}

/// One node is paused four times, for `pause` or until the first node has declared it down, and runs for `between` in between. No
/// later pause may take a quarter longer to be noticed than the slowest first one.
fn pauses_are_noticed_alike(rules: Rules, names: &[&str], pause: Duration, between: Duration) -> Guarantee {
    let mut times = Vec::new();
    for seed in 0..4 {
        let mut cluster = cluster_with(Options { seed, sabotage: rules, ..Options::default() }, names);
        cluster.run_for(secs(6) + millis(370 * seed));
        times.push([(); 4].map(|()| {
            let from = cluster.now();
            let downs = cluster.stats(A).members_down;
            cluster.pause(B);
            let _ = cluster.run_until(secs(20), |cluster| cluster.stats(A).members_down > downs);
            let took = cluster.now().since(from);
            cluster.run_for(pause.saturating_sub(took));
            cluster.resume(B);
            cluster.run_for(between);
            took
        }));
    }
    let first = times.iter().map(|times| times[0]).max().unwrap_or_default();
    match times.iter().flatten().all(|took| *took <= first.mul_f64(1.25)) {
        true => Ok(()),
        false => Err(format!("pauses among {names:?} were noticed after {times:.1?}")),
    }
}

/// Goal: late answers from a paused node do not slow down the failure detection of the others. Method: pauses of 7 s, 4 s apart.
#[test]
#[ignore = "slow"]
fn a_second_pause_is_noticed_as_fast_as_the_first() {
    assert_holds(|rules| {
        [3, 5, 2].into_iter().try_for_each(|nodes| pauses_are_noticed_alike(rules, &FIVE[..nodes], secs(7), secs(4)))
    });
}

/// Goal: the same holds for its heartbeats, which it slows down after pauses in quick succession. Method: pauses of 4 s, 3 s apart.
#[test]
fn a_member_that_announces_few_heartbeats_is_probed() {
    assert_holds(|rules| pauses_are_noticed_alike(rules, &FIVE, secs(4), secs(3)));
}

/// All nodes are restarted in turn on their addresses, one or two at once. Members may contact a new process before it has joined, and
/// only some of them remember the earlier one.
fn restarts_quietly(rules: Rules, seed: u64) -> Guarantee {
    let names = &FIVE[..3 + seed as usize % 3];
    let mut options = Options { seed, seed_nodes: names.len(), sabotage: rules, ..Options::default() };
    options.link.delay = Range::new(Duration::from_micros(100), millis(1 + seed % 4 * 5));
    options.resolve_delay = Range::millis(0, [1, 50, 400][seed as usize / 3 % 3]);
    if seed.is_multiple_of(2) {
        options.config.security = Security::Keyring { keys: vec![Key::new([7; 32])], file: None, env: None };
    }
    let mut cluster = cluster_with(options, names);
    for turn in 0..12 {
        let at_once = 1 + usize::from(names.len() > 3 && (seed / 2).is_multiple_of(2));
        let nodes: Vec<_> = (0..at_once).map(|next| NodeIdx((turn + turn / 5 + next) % names.len())).collect();
        for &node in &nodes {
            let leave = cluster.leave(node);
            let _ = cluster.wait(leave);
        }
        for &node in &nodes {
            cluster.run_for(millis([0, 30, 300, 1_000][(seed as usize / 4 + turn) % 4]));
            cluster.restart(node);
        }
        cluster.try_converge(RECOVERY)?;
        let stats = cluster.total_stats();
        if stats.rejoins + stats.address_conflicts > 0 {
            return Err(format!(
                "seed {seed}: {} false alarms, {} conflicts in turn {turn}",
                stats.rejoins, stats.address_conflicts
            ));
        }
    }
    Ok(())
}

/// Goal: a node that is declared down many times does not mute itself. Method: it is paused every two seconds.
#[test]
fn repeated_downs_are_no_address_conflict() {
    scenario_needs(Rule::FalseDownsAreNoConflict, "node-is-declared-down-again-and-again");
}

/// Goal: two processes at one address are found although each renewal could be a false suspicion. Method: round trips of a second.
#[test]
fn an_address_conflict_is_found_on_slow_links() {
    let text = "duration = '35s'
        events = [{ at = '20s', do = 'twin', node = 'node-1', for = '15s' }]
        cluster = { count = 3 }
        config = { profile = 'lan' }
        network = { delay = '400ms..600ms' }
        end = { heal = false }";
    let mut scenario: Scenario = text.parse().expect("a scenario");
    for seed in 0..6 {
        scenario.seed = seed;
        assert!(scenario.run().tally.coverage.0["address_conflicts"] > 0, "seed {seed}");
    }
}

/// Goal: a process that replaces another at the same address never reports that it was declared down. Method: rolling restarts.
#[test]
fn a_restart_on_the_same_address_raises_no_alarm() {
    needs(Rule::RestartsRaiseNoAlarm, |rules| (0..4).try_for_each(|seed| restarts_quietly(rules, seed)));
}

/// Goal and method: the same over more seeds.
#[test]
#[ignore = "slow"]
fn many_restarts_raise_no_alarm() {
    let alarms: Vec<String> = (4..24).filter_map(|seed| restarts_quietly(Rules::default(), seed).err()).collect();
    assert_eq!(alarms, [""; 0]);
}
