//! S1 to S5: no acknowledged save is lost, and tokens rise.

use haulout::proto::Rule;
use haulout_sim::{SAVES, Treatment};

use super::support::{cluster, exclusive, holds, of_a, split_with};
use crate::support::{A, B, SOON, needs, run_child, runs, scenario_needs, secs, spec, stopping_in};

/// Goal: one authorised run. Method: while the holder is slow to stop, the other side of a partition updates the child to an ordinary one
/// that loads, and then to an exclusive one.
#[test]
fn a_load_does_not_take_a_lock_away() {
    needs(Rule::LoadRespectsLock, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        cluster.children().plan_args(b"slow", stopping_in(secs(4)));
        split_with(&mut cluster, exclusive("slow"));
        for spec in [spec(&of_a(), SAVES), exclusive("")] {
            let _ = cluster.update(B, spec);
            cluster.run_for(SOON);
        }
        holds(&cluster, "one-authorised-run")
    });
}

/// Goal: a stale run does not overwrite a newer one. Method: both sides of a partition run a child that saves.
#[test]
fn only_the_newest_run_can_save() {
    needs(Rule::SavesAreFenced, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        split_with(&mut cluster, spec(&of_a(), SAVES));
        cluster.run_for(secs(120));
        holds(&cluster, "saves-are-kept")
    });
}

/// Goal: an acknowledged save is not lost. Method: every request arrives again a few saves later.
#[test]
fn a_late_save_does_not_overwrite_a_later_one() {
    needs(Rule::SavesAreOrdered, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        cluster.on_store_message(|_| Treatment::Again(secs(3)));
        run_child(&mut cluster, A, spec("x", SAVES));
        cluster.run_for(secs(120));
        holds(&cluster, "saves-are-kept")
    });
}

/// Goal: tokens rise after a restore. Method: the backup is from before the first grant, and the clock of the database is set back.
#[test]
fn a_token_is_higher_than_those_that_its_node_has_seen() {
    needs(Rule::TokensHaveFloor, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        let backup = cluster.back_up_store();
        cluster.run_for(SOON);
        run_child(&mut cluster, A, exclusive(""));
        cluster.step_store_clock(-3_600_000);
        cluster.restore_store(backup);
        cluster.expect(secs(20), "a second run", |cluster| runs(cluster, &of_a()).len() == 2);
        holds(&cluster, "tokens-rise")
    });
}

/// Goal: a completed job does not run again. Method: it returns `Ok` while its node is slow, and a save that it has not awaited is refused.
#[test]
fn a_job_that_has_finished_is_not_restarted_as_superseded() {
    scenario_needs(Rule::SupersededJobsComplete, "store-job-ends-as-it-is-superseded");
}
