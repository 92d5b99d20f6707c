//! A counterexample for every invariant, because a check that can't fail proves nothing.
//!
//! Most are a scenario in `regressions/` with a protocol rule disabled, in `mutants`. An invariant that no single rule upholds has a script
//! in `scripts`, which spoils a run that has passed.

mod mutants;
mod scripts;

use super::ALL;
use crate::Scenario;

/// Reads a scenario in `regressions/`. Another test checks that all of those pass.
fn scenario(name: &str) -> Scenario {
    let path = format!("{}/regressions/{name}.toml", env!("CARGO_MANIFEST_DIR"));
    Scenario::read(path).unwrap_or_else(|error| panic!("{error}"))
}

/// Goal: no invariant is added without a test that it can fail, and no such test outlives its invariant.
#[test]
fn every_invariant_has_a_counterexample() {
    let mutants = mutants::FAMILIES.iter().flat_map(|family| family.iter().map(|(invariant, ..)| *invariant));
    let shown: Vec<&str> = mutants.chain(scripts::SCRIPTS.iter().map(|(invariant, ..)| *invariant)).collect();
    let names: Vec<&str> = ALL.iter().map(|invariant| invariant.name).collect();
    let missing: Vec<_> = names.iter().filter(|name| !shown.contains(name)).collect();
    assert!(
        missing.is_empty(),
        "nothing shows that {missing:?} can fail; add a mutant or a script in counterexamples/"
    );
    let unknown: Vec<_> = shown.iter().filter(|name| !names.contains(name)).collect();
    assert!(unknown.is_empty(), "{unknown:?} are not invariants");
}
