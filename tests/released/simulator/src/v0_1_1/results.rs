//! The results of runs.
//!
//! `Ran`, `Tally`, `Total` and `Ended` have only public fields. Users can write struct literals and patterns without `..`, so these
//! structs can't gain a field.

use std::convert::Infallible;

use haulout_sim::crew::{Ended, run_all};
use haulout_sim::scenario::Act;
use haulout_sim::tally::{Coverage, Tally, Total};
use haulout_sim::{Ran, Scenario, Verdict};

use crate::secs;

fn scenario(seed: u64) -> Scenario {
    Scenario::new(seed).at(secs(3), Act::start_many("mailer", 4, "mailer", "node-0")).lasting(secs(5))
}

/// Takes a struct apart and puts it together again, naming every field both times.
macro_rules! rebuilt {
    ($value:expr => $type:ident { $($field:ident)* }) => {{
        let $type { $($field),* } = $value;
        $type { $($field),* }
    }};
}

#[test]
fn a_run_has_exactly_these_fields() {
    let ran = rebuilt!(scenario(1).run() => Ran { scenario verdict violations tally healed cluster });
    assert_eq!((&ran.scenario, &ran.verdict, ran.violations.len()), (&scenario(1), &Verdict::Passed, 0));
    assert!(ran.healed.is_some_and(|healed| healed <= ran.cluster.now()));
    let tally = rebuilt!(ran.tally => Tally {
        digest simulated wall node_time events messages bytes runs children converged_in duplicates orphans coverage
    });
    assert_eq!((tally.children, tally.runs), (4_usize, 4_usize));
    assert!(tally.simulated >= secs(5) && tally.node_time > tally.simulated && !tally.wall.is_zero());
    assert!(tally.events > 0_u64 && tally.messages > 0_u64 && tally.bytes > tally.messages);
    assert!(tally.converged_in.is_some_and(|time| time < tally.simulated));
    assert_eq!(tally.digest, scenario(1).run().tally.digest);
}

#[test]
fn a_batch_of_runs_is_summed_up() {
    let (mut total, mut messages) = (Total::default(), 0);
    let take = |seed, ended| {
        let ended = rebuilt!(ended => Ended { scenario verdict headline tally });
        assert_eq!((ended.scenario.seed, &ended.verdict), (seed, &Verdict::Passed), "{}", ended.headline);
        messages += ended.tally.messages;
        total.add(&ended.tally);
        true
    };
    run_all(1, 1..3, |seed| Ok::<_, Infallible>(scenario(seed)), take).unwrap();
    let total = rebuilt!(total => Total { runs node_time simulated messages converged_in duplicates orphans coverage });
    assert_eq!((total.runs, total.messages, total.converged_in.len()), (2_u64, messages, 2));
    assert!(total.duplicates.iter().chain(&total.orphans).all(|time| *time < total.simulated));
    let Coverage(counts) = total.coverage;
    assert!(total.node_time > total.simulated && !counts.is_empty());
}
