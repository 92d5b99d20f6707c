//! The scenario files of the simulator.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use haulout::proto::{Rule, Time};
use haulout_sim::scenario::{Act, RunPlan, SpecPlan, Wrong};
use haulout_sim::{Range, Scenario, Settings, run_with_cases};
use released_stored::FILES;

struct File {
    version: &'static str,
    name: &'static str,
    events: usize,
    /// The invariants that must judge at least one case in a run of the file. Otherwise the run could pass because nothing has happened.
    judged: &'static [&'static str],
}

const fn file(version: &'static str, name: &'static str, events: usize, judged: &'static [&'static str]) -> File {
    File { version, name, events, judged }
}

/// The files that describe a run which must pass.
const PASSING: &[File] = &[
    file("0.1.0", "deploy", 2, &[]),
    file("0.1.1", "calls", 5, &[]),
    file("0.1.2", "store", 4, &["saves-are-kept"]),
    file("0.1.3", "every-key", 16, &[]),
    file("0.1.3", "messages", 3, &["messages-count-once"]),
    file("0.1.4", "every-key", 4, &[]),
    file("0.1.4", "jobs", 1, &["stops-await-work"]),
    file("0.1.4", "rows", 3, &["rows-match-state"]),
    file("0.1.5", "dormant", 4, &["idle-actors-stay-dormant"]),
    file("0.1.5", "every-key", 2, &[]),
    file("0.1.5", "failover", 5, &["losses-are-reported"]),
    file("0.1.6", "connects-late", 2, &["failing-runs-move-on"]),
    file("0.1.6", "ends-process", 2, &["killers-are-contained"]),
    file("0.1.7", "overrides", 7, &["suspended-stays-down", "suspensions-end", "moves-are-followed"]),
    file("0.1.8", "older-node", 1, &[]),
    file("0.1.8", "scaled-loads", 4, &[]),
    file("0.1.8", "skips", 1, &[]),
    file("0.1.9", "store-outdated-run-checks-its-token", 2, &["outdated-runs-pass-no-check"]),
    file("0.1.9", "two-roles-are-deployed", 5, &["singletons-are-followed"]),
    file("0.2.0", "utf-16", 2, &[]),
];

/// The files with every key of a release whose runs can't pass: they take a rule out, or give one node another store.
const FAILING: &[File] =
    &[file("0.1.0", "every-key", 27, &[]), file("0.1.1", "every-key", 46, &[]), file("0.1.2", "every-key", 11, &[])];

fn path(version: &str, name: &str) -> String {
    format!("{FILES}/{version}/scenarios/{name}.toml")
}

fn read(version: &str, name: &str) -> Scenario {
    Scenario::read(path(version, name)).unwrap_or_else(|error| panic!("{version} {name}: {error}"))
}

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

#[test]
fn every_file_is_listed_here() {
    let mut found = BTreeSet::new();
    for release in fs::read_dir(FILES).unwrap() {
        let folder = release.unwrap().path().join("scenarios");
        if folder.exists() {
            found.extend(fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()));
        }
    }
    let listed = PASSING.iter().chain(FAILING).map(|file| path(file.version, file.name).into());
    assert_eq!(found, listed.collect());
}

#[test]
fn every_file_has_its_events_and_can_be_written_again() {
    for File { version, name, events, .. } in PASSING.iter().chain(FAILING) {
        let scenario = read(version, name);
        assert_eq!(scenario.events.len(), *events, "{version} {name}");
        assert_eq!(scenario.to_string().parse::<Scenario>().unwrap(), scenario, "{version} {name}");
    }
}

#[test]
fn every_scenario_passes() {
    for File { version, name, judged, .. } in PASSING {
        println!("{version} {name}");
        let (ran, counts) = run_with_cases(&read(version, name), Settings::default());
        ran.assert_passed();
        for invariant in *judged {
            assert!(counts.of(invariant).judged > 0, "{invariant} in {version} {name}");
        }
    }
}

#[test]
fn the_other_scenarios_run_to_their_end() {
    for File { version, name, .. } in FAILING {
        let scenario = read(version, name);
        let ran = scenario.run();
        assert!(ran.cluster.now().since(Time::ZERO) >= scenario.duration, "{version} {name}: {:?}", ran.verdict);
    }
}

/// Goal: a file that disables a rule of 0.1.9 still loads, whether the rule has been kept, renamed or removed. Method: one file names all.
#[test]
fn every_rule_of_0_1_9_can_be_named() {
    let scenario = Scenario::read(format!("{FILES}/0.1.9/rules.toml")).unwrap();
    let is_disabled = |name: &str| scenario.cluster.without.iter().any(|rule| rule == name);
    assert!(is_disabled("Ask") && is_disabled("PauseAsks"));
    assert!(!is_disabled("PlacesAreTaken") && !is_disabled("TroubleStays"));
    for name in &scenario.cluster.without {
        assert!(name.parse::<Rule>().is_ok(), "{name}");
    }
}

/// Goal: the same for the rules of 0.2.0.
#[test]
fn every_rule_of_0_2_0_can_be_named() {
    let scenario = Scenario::read(format!("{FILES}/0.2.0/rules.toml")).unwrap();
    assert!(scenario.cluster.without.iter().any(|rule| rule == "ProtocolIsPublished"));
    for name in &scenario.cluster.without {
        assert!(name.parse::<Rule>().is_ok(), "{name}");
    }
}

#[test]
fn the_files_of_0_1_0_have_their_values() {
    let deploy = read("0.1.0", "deploy");
    let session = RunPlan { stop_delay: Range::millis(50, 800), ..RunPlan::default() };
    let built = Scenario::new(7).with_kind("session", session).lasting(secs(40));
    assert_eq!((deploy.seed, deploy.duration, &deploy.kinds), (built.seed, built.duration, &built.kinds));
    assert_eq!(deploy.events[0].act, Act::start_many("session", 20, "session", "node-0"));
    assert_eq!(read("0.1.0", "every-key").nodes().len(), 3);
}

#[test]
fn the_events_that_0_1_1_added_have_their_values() {
    let scenario = read("0.1.1", "every-key");
    let node = || String::from("node-1");
    let lasting = Some(secs(5));
    let spec = SpecPlan { kind: "session".into(), ..SpecPlan::default() };
    let strangers = [
        Wrong::Cluster,
        Wrong::Key,
        Wrong::Name,
        Wrong::Datagrams,
        Wrong::OutgoingDatagrams,
        Wrong::IncomingDatagrams,
        Wrong::TranslatedDatagrams,
    ];
    let acts = [
        Act::Apply { id: "set".into(), on: "node-0".into(), revision: 2, count: 5 },
        Act::Ask { id: "a".into(), on: node(), count: 3, every: secs(1) / 10, within: secs(5) },
        Act::Errands { id: "e".into(), on: vec!["node-0".into(), node()], users: 2, count: 6, spec },
        Act::Scarce { part: 0.5, lasting },
        Act::Lack { node: node(), lasting },
        Act::Names { node: node(), late: secs(2), missing: vec!["node-0".into()], lasting },
        Act::List { version: 1 },
        Act::Deploy {},
        Act::HandOver {},
    ];
    for act in acts.into_iter().chain(strangers.map(|wrong| Act::Stranger { node: node(), wrong, lasting })) {
        assert!(scenario.events.iter().any(|event| event.act == act), "{act:?}");
    }
}

#[test]
fn the_calls_of_0_1_1_are_answered_and_its_states_are_handed_over() {
    let ran = read("0.1.1", "calls").run();
    let replies = ran.cluster.asks().iter().filter(|ask| matches!(ask.ended, Some((_, Ok(_)))));
    assert_eq!(replies.count(), 10);
    let journal = ran.cluster.journal();
    assert!((0..journal.runs().len()).any(|run| journal.inherited(run).is_some()));
}
