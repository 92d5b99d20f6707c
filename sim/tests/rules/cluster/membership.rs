//! The corrections that keep SWIM from giving up healthy members.

use std::time::Duration;

use haulout::proto::{Rule, Rules};
use haulout::{Key, Security};
use haulout_sim::{Cluster, Link, NodeIdx, Options, PacketClass, Range, Resume};

use crate::support::*;

/// How often the members of a cluster took a new identity because others believed them dead.
fn rejoins(cluster: &Cluster) -> u64 {
    cluster.nodes().map(|node| cluster.stats(node).rejoins).sum()
}

const FIVE: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Goal: a suspicion that was refuted in time ends in nothing.
/// Method: one of five nodes stands still for 1.6 seconds, which is too short for a Down. Some seeds are enough.
#[test]
fn a_refuted_suspicion_ends_in_nothing() {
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

/// Goal: a suspect is told, so that it does not learn of it by chance.
/// Method: one of three nodes hears little, and so answers few probes; all are healthy. (Where all links are equally
/// bad, the long life of SWIM's updates is enough.)
#[test]
fn suspects_are_told() {
    needs(Rule::BuddyMessages, |rules| {
        let deaf = |seed| -> u64 {
            let mut cluster = cluster_with(Options { seed, sabotage: rules, ..Options::default() }, &["a", "b", "c"]);
            let bad = Link { loss: 0.85, ..Link::default() };
            [A, B].into_iter().for_each(|other| cluster.set_link_between(other, C, Some(bad)));
            cluster.run_for(secs(60));
            rejoins(&cluster)
        };
        match (0..6).map(deaf).sum() {
            0..=2 => Ok(()),
            rejoins => Err(format!("{rejoins} identity changes of healthy nodes")),
        }
    });
}

/// Goal: a node that finds nobody goes on looking.
/// Method: it starts while the only seed can't be reached.
#[test]
fn a_node_without_members_goes_on_looking() {
    needs(Rule::KeepSeeking, |rules| {
        let mut cluster = Cluster::new(Options { sabotage: rules, seed_nodes: 1, ..Options::default() });
        cluster.add_node("a");
        cluster.add_node("b");
        cluster.cut(A, B);
        cluster.run_for(secs(20));
        cluster.heal();
        cluster.try_converge(REST).map(|_| ())
    });
}

/// Goal: an exchange carries the table of members, so that a Down that somebody missed is learnt with the next one and
/// not by a probe and a suspicion of its own.
/// Method: one of eight nodes dies, and whatever SWIM tells the third one about it is lost. How much later than the
/// first it notices, over some seeds.
#[test]
fn an_exchange_tells_of_a_death_that_somebody_missed() {
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let lag = |rules, seed| -> Duration {
        let mut cluster = cluster_with(Options { seed, sabotage: rules, ..Options::default() }, &names);
        let dead = cluster.named("h").expect("there");
        let instance = cluster.instance(dead).expect("it lives").get().to_be_bytes();
        cluster.drop_if(move |packet| packet.to == C && swim(packet).windows(8).any(|bytes| bytes == instance));
        cluster.crash(dead);
        cluster.expect(REST, "somebody notices", |cluster| {
            cluster.up().iter().any(|&node| cluster.members(node).len() < 8)
        });
        let first = cluster.now();
        cluster.expect(REST, "the third one notices", |cluster| cluster.members(C).len() < 8);
        cluster.now().since(first)
    };
    let total = |rules| -> Duration { (0..8).map(|seed| lag(rules, seed)).sum() };
    let (with, without) = (total(Rules::default()), total(Rules::without(Rule::ExchangeTable)));
    println!("{with:?} with the rule, {without:?} without");
    assert!(with * 3 < without * 2, "{with:?} with the rule, {without:?} without");
}

/// Whether one of five nodes that is deaf for so long gave anybody up meanwhile.
fn deaf_for(duration: Duration, rules: Rules) -> Promise {
    let mut cluster = cluster_with(Options { sabotage: rules, ..Options::default() }, &FIVE);
    cluster.run_for(secs(5));
    let others: Vec<_> = cluster.nodes().filter(|&node| node != A).collect();
    others.iter().for_each(|&other| cluster.cut_class(other, A, PacketClass::Datagrams));
    cluster.run_for(duration);
    match cluster.stats(A).members_down {
        0 => Ok(()),
        downs => Err(format!("{downs} healthy members were given up by a deaf one")),
    }
}

/// Goal: a node that hears nothing takes nobody for dead as long as it may be its own fault.
/// Method: one of five nodes is deaf for 15 seconds, three times as long as it otherwise takes.
#[test]
fn whoever_hears_nobody_gives_nobody_up() {
    needs(Rule::DeafAccusesNobody, |rules| deaf_for(secs(15), rules));
}

/// Goal: a process that stood still takes nobody for dead before it has heard somebody.
/// Method: one of five nodes stands still for 30 seconds, like a machine that is suspended, so that nothing waits in its
/// sockets; when it goes on, with packets or with timers first, nothing reaches it for ten seconds more. That it was late, and gives
/// others more time, would hide what the rule does.
#[test]
fn whoever_stood_still_gives_nobody_up_before_it_hears_somebody() {
    needs(Rule::DeafAccusesNobody, |rules| {
        for resume in [Resume::PacketsFirst, Resume::TimersFirst] {
            let sabotage = rules.and(Rule::LatenessStretches);
            let mut cluster = cluster_with(Options { sabotage, resume, ..Options::default() }, &FIVE);
            let others: Vec<_> = cluster.nodes().filter(|&node| node != A).collect();
            others.iter().for_each(|&other| cluster.cut_class(other, A, PacketClass::All));
            cluster.pause(A);
            cluster.run_for(secs(30));
            cluster.resume(A);
            cluster.run_for(secs(10));
            match cluster.stats(A).members_down {
                0 => {}
                downs => return Err(format!("{downs} healthy members were given up after a pause, {resume:?}")),
            }
        }
        Ok(())
    });
}

/// Goal: a suspicion that nobody confirms lasts longer.
/// Method: one of five nodes is deaf for three seconds, and judges all the same.
#[test]
fn whoever_hears_nothing_alone_gives_nobody_up_soon() {
    needs(Rule::SilenceIsConfirmed, |rules| deaf_for(secs(3), rules.and(Rule::DeafAccusesNobody)));
}

/// Goal: whoever can talk to a member does not give it up because others do.
/// Method: two of five nodes are cut off from the three others until each side has given up the other; then they meet, and
/// each tells that the members of the other side are dead. Counted is who gives up anybody from then on.
#[test]
fn the_dead_of_the_other_side_of_a_split_live_on_this_side() {
    needs(Rule::ObituariesAreChecked, |rules| {
        let mut downs = 0;
        for seed in 0..5 {
            let mut cluster = cluster_with(Options { seed, sabotage: rules, ..Options::default() }, &FIVE);
            cluster.split(&[A, B]);
            cluster.run_for(secs(10));
            let given_up =
                |cluster: &Cluster| -> u64 { cluster.nodes().map(|node| cluster.stats(node).members_down).sum() };
            let before = given_up(&cluster);
            cluster.heal();
            cluster.converge(REST);
            downs += given_up(&cluster) - before;
        }
        match downs {
            0 => Ok(()),
            downs => Err(format!("{downs} times a member was given up by one that could talk to it")),
        }
    });
}

/// One node is paused four times, for `pause` or until the first node has declared it down, and runs for `between` in between. No
/// later pause may take a quarter longer to be noticed than the slowest first one.
fn pauses_are_noticed_alike(rules: Rules, names: &[&str], pause: Duration, between: Duration) -> Promise {
    let mut times = Vec::new();
    for seed in 0..4 {
        let mut cluster = cluster_with(Options { seed, sabotage: rules, ..Options::default() }, names);
        cluster.run_for(secs(6) + millis(370 * seed));
        times.push([(); 4].map(|()| {
            let (from, downs) = (cluster.now(), cluster.stats(A).members_down);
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

/// Goal: the answers that a paused node gives late do not make the others slow. Method: pauses of 7 s, 4 s apart.
#[test]
fn a_second_pause_is_noticed_as_fast_as_the_first() {
    needs(Rule::OneLateMemberIsNoOverload, |rules| {
        [3, 5, 2].into_iter().try_for_each(|nodes| pauses_are_noticed_alike(rules, &FIVE[..nodes], secs(7), secs(4)))
    });
}

/// Goal: nor do its heartbeats, which it slows down after pauses in quick succession. Method: pauses of 4 s, 3 s apart.
#[test]
fn a_member_that_announces_few_heartbeats_is_probed() {
    needs(Rule::HeartbeatsAreExpectedSoon, |rules| pauses_are_noticed_alike(rules, &FIVE, secs(4), secs(3)));
}

/// All nodes are restarted in turn on their addresses, one or two at once. Members may contact a new process before it has joined, and
/// only some of them remember the earlier one.
fn restarts_quietly(rules: Rules, seed: u64) -> Promise {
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
        cluster.try_converge(REST)?;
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

/// Goal: a process that follows another at its address never reports that it was declared down. Method: rolling restarts.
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
