//! What the tests of a service could do with the simulator of the released revision, they can do with every later one: what its
//! README and examples show.
#![cfg(test)]

#[cfg(feature = "v0_1_1")]
mod v0_1_1;
#[cfg(feature = "v0_1_2")]
mod v0_1_2;
#[cfg(feature = "v0_1_3")]
mod v0_1_3;
#[cfg(feature = "v0_1_4")]
mod v0_1_4;
#[cfg(feature = "v0_1_5")]
mod v0_1_5;
#[cfg(feature = "v0_1_6")]
mod v0_1_6;
#[cfg(feature = "v0_1_7")]
mod v0_1_7;
#[cfg(feature = "v0_1_8")]
mod v0_1_8;

use std::time::Duration;

use haulout::{ChildSpec, Config, Profile, Restart, Which};
use haulout_sim::figures::Spread;
use haulout_sim::scenario::{Act, Expect, KindPlan, OutcomePlan, RunPlan, StartPlan};
use haulout_sim::{Cluster, Link, Options, Plan, Range, Scenario, ScenarioError, for_each_seed};

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

fn file(name: &str) -> String {
    format!("{}/files/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// A day on which everything happens that a scenario in code can say in a word.
fn bad_day(seed: u64) -> Scenario {
    let session =
        RunPlan { start_delay: Range::millis(20, 200), stop_delay: Range::millis(50, 800), ..RunPlan::default() };
    Scenario::new(seed)
        .with_nodes(5)
        .with_scope("second")
        .with_config(&Config { profile: Profile::Local, ..Config::default() })
        .with_network(Link { loss: 0.02, delay: Range::millis(1, 20), ..Link::default() })
        .with_kind("session", session)
        .at(secs(3), Act::start_many("session", 20, "session", "node-0"))
        .at(secs(3), Act::start("single", "session", "node-1"))
        .at_in("second", secs(4), Act::start("single", "session", "node-2"))
        .at(secs(8), Act::terminate("single", "node-3"))
        .at(secs(10), Act::power_loss("node-4", secs(10)))
        .at(secs(25), Act::crash("node-1", secs(5)))
        .at(secs(35), Act::leave("node-2", secs(5)))
        .at(secs(45), Act::pause("node-3", secs(1)))
        .at(secs(50), Act::weather(Link { loss: 0.2, ..Link::default() }, secs(5)))
        .at(secs(60), Act::split(&[&["node-0", "node-1"], &["node-2", "node-3", "node-4"]], secs(10)))
        .lasting(secs(80))
}

#[test]
fn a_scenario_in_code_is_run_over_seeds_and_judged() {
    for_each_seed(1..=3, |seed| {
        let ran = bad_day(seed).expecting(Expect { count: Some(20), ..Expect::default() }).run();
        ran.assert_passed();
        let Spread { count, max, .. } = Spread::of(ran.tally.orphans.iter().copied());
        assert!(count > 0 && max < secs(60), "{count} ran nowhere, for up to {max:?}");
        assert!(ran.tally.duplicates.iter().all(|&twice| twice < secs(60)));
    });
}

#[test]
fn children_can_be_told_to_fail() {
    let flaky = KindPlan {
        for_ever: false,
        runs: vec![
            RunPlan { start: StartPlan::Fails, ..RunPlan::default() },
            RunPlan { ends_after: Some(Range::millis(0, 500)), outcome: OutcomePlan::Panic, ..RunPlan::default() },
            RunPlan { odds: 2, ..RunPlan::default() },
        ],
    };
    let start = Act::start_many("mailer", 10, "mailer", "node-0");
    let ran = Scenario::new(1).with_kind("mailer", flaky).at(secs(2), start).lasting(secs(20)).run();
    ran.assert_passed();
    assert_eq!(ran.tally.children, 10);
}

#[test]
fn a_scenario_file_reads_and_runs_as_before() {
    let session = RunPlan { stop_delay: Range::millis(50, 800), ..RunPlan::default() };
    let read = Scenario::read(file("deploy.toml")).unwrap();
    let built = Scenario::new(7).with_kind("session", session).lasting(secs(40));
    assert_eq!((read.seed, read.duration, &read.kinds), (built.seed, built.duration, &built.kinds));
    assert_eq!(read.events[0].act, Act::start_many("session", 20, "session", "node-0"));
    read.run().assert_passed();
}

#[test]
fn every_key_of_a_scenario_file_is_still_taken() -> Result<(), ScenarioError> {
    let read = Scenario::read(file("every-key.toml"))?;
    assert_eq!((read.nodes().len(), read.events.len()), (3, 27));
    assert_eq!(read.to_string().parse::<Scenario>()?, read);
    Ok(())
}

#[test]
fn a_cluster_can_be_driven_step_by_step() {
    let options = Options { kinds: vec!["mailer".into()], ..Options::seeded(7) };
    let mut cluster = Cluster::new(options);
    cluster.children().plan_kind("mailer", Plan { stop_delay: Range::millis(500, 500), ..Plan::default() });
    let [a, b, c] = ["a", "b", "c"].map(|name| cluster.add_node(name));
    cluster.converge(secs(10));
    for number in 0..9 {
        let spec = ChildSpec::raw(format!("mailer-{number}"), "mailer", "").unwrap().restart(Restart::Permanent);
        let start = cluster.start(a, spec);
        cluster.wait(start);
    }
    let before = cluster.converge(secs(10));
    assert_eq!(cluster.which(b, Which::Global), before);
    let _ = cluster.leave(c);
    cluster.run_for(secs(5));
    let after = cluster.converge(secs(10));
    assert_eq!((before.len(), after.len()), (9, 9));
    assert!(after.iter().all(|child| child.node.as_deref() != Some("c")));
    assert!(cluster.journal().overlaps().is_empty());
}
