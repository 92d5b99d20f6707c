//! Pending commands, and activity in a cluster that should be idle.

use haulout::proto::Command;

use super::*;
use crate::invariants::testing::{Fixture, at, scope};

#[test]
fn a_call_may_die_with_its_node_but_not_be_forgotten() {
    let mut fixture = Fixture::new(2);
    fixture.ask_start(0, "x", 100, None);
    assert!(unanswered(&fixture.history).next().is_some());
    fixture.crash(0, 105);
    assert!(unanswered(&fixture.history).next().is_none());
    let id = crate::invariants::testing::spec("x").id().clone();
    fixture.call(1, 110, Command::WaitUntilRunning { scope: scope(), id }, None);
    assert!(unanswered(&fixture.history).next().is_none(), "a wait may last forever");
}

#[test]
fn a_run_that_begins_or_ends_in_an_idle_cluster_is_detected() {
    let changes = |from: u64, to: u64| {
        let mut fixture = Fixture::new(1);
        fixture.run("x", 0, from, to);
        nothing_changes(&fixture.journal, &[NodeIdx(0), NodeIdx(1)], &fixture.bounds, at(1_000))
            .map_err(|violation| violation.at)
    };
    assert_eq!(changes(10, 0).map(drop), Ok(()));
    assert_eq!(changes(10, 20).map(drop), Ok(()));
    assert_eq!(changes(999, 0), Err(at(999)));
    assert_eq!(changes(10, 998), Err(at(998)));
}
