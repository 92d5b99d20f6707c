//! Scenarios with a store, and the cases that their invariants have checked.

use std::convert::Infallible;

use haulout_sim::crew::run_all_with_cases;
use haulout_sim::invariants::ALL;
use haulout_sim::scenario::faults::OF_STORE;
use haulout_sim::scenario::{Act, Draw, STORE_HOST};
use haulout_sim::{CaseCounts, Cases, Scenario, ScenarioError, Settings, Verdict, run_with_cases};

use crate::{file, secs};

#[test]
fn every_event_of_a_store_is_accepted() -> Result<(), ScenarioError> {
    let read = Scenario::read(file("0.1.2/every-key.toml"))?;
    assert_eq!(read.to_string().parse::<Scenario>()?, read);
    assert_eq!(read.events.len(), 11);
    Ok(())
}

#[test]
fn every_new_invariant_is_listed_under_its_name() {
    for wanted in include_str!("../../files/0.1.2/invariants.txt").split_whitespace() {
        assert!(ALL.iter().any(|invariant| invariant.name == wanted), "{wanted}");
    }
}

#[test]
fn a_scenario_with_a_store_passes_and_counts_its_cases() {
    let (ran, counts) = run_with_cases(&Scenario::read(file("0.1.2/store.toml")).unwrap(), Settings::default());
    ran.assert_passed();
    let mut cases @ Cases { judged, excused, undecided, .. } = counts.of("saves-are-kept");
    assert!(judged > 0_u64 && (excused, undecided) == (0_u64, 0_u64));
    assert!(counts.iter().any(|entry| entry == ("saves-are-kept", cases)));
    assert!(!counts.never_judged().contains(&"saves-are-kept") && !counts.to_string().is_empty());
    cases += Cases::default();
    assert_eq!(cases.judged, judged);
}

#[test]
fn a_batch_with_a_store_sums_up_its_cases() {
    let scenario = |seed| {
        let scenario = Scenario::new(seed).with_store(secs(10)).at(secs(3), Act::start("a", "mailer", "node-0"));
        Ok::<_, Infallible>(scenario.at(secs(5), Act::crash(STORE_HOST, secs(1))).lasting(secs(8)))
    };
    let mut total = CaseCounts::default();
    run_all_with_cases(1, 1..3, scenario, |_, ended, counts| {
        assert_eq!(ended.verdict, Verdict::Passed, "{}", ended.headline);
        total.add(&counts);
        true
    })
    .unwrap();
    assert!(total.of("commands-are-durable").judged > 0);
}

#[test]
fn a_seed_generates_a_scenario_with_a_store() {
    let draw = Draw::seeded(7);
    assert!(draw.store_scenario().to_string().contains(STORE_HOST));
    let _: (std::collections::BTreeMap<String, f64>, Vec<(String, String)>) =
        (draw.store_faults(), draw.store_options());
    assert!(OF_STORE.iter().any(|fault| fault.name == "store-down"));
}
