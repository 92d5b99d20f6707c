//! Runs that begin with 0.1.0 nodes are checked like any other once those nodes are gone.

use haulout_sim::{Scenario, Settings, run_with_cases};

/// Returns a scenario with three old nodes, of which these are replaced. Much later, children of each sort start and a node leaves.
fn upgrade(replaced: &[usize]) -> Scenario {
    let replace = |node: &usize| {
        format!(r#"{{ at = "{}s", do = "down", node = "node-{node}", how = "leave", for = "2s" }},"#, 5 + 10 * node)
    };
    let replacements: String = replaced.iter().map(replace).collect();
    let text = format!(
        r#"
        duration = "150s"
        cluster = {{ count = 3, startup = 2 }}
        events = [
          {{ at = "0s", do = "deploy" }},
          {{ at = "0s", do = "hand-over" }},
          {replacements}
          {{ at = "90s", do = "apply", id = "set", on = "node-0", revision = 1, count = 5 }},
          {{ at = "90s", do = "start-many", id = "grouped", on = "node-0", count = 6, spec = {{ node_selector = {{ "haulout:group" = "group" }} }} }},
          {{ at = "130s", do = "down", node = "node-1", how = "leave", for = "2s" }},
        ]"#
    );
    text.parse().expect("a scenario")
}

/// Goal: an old node relaxes the invariants only while it is present. Method: all three are replaced, or only two.
#[test]
fn a_mixed_run_is_checked_after_its_last_old_node_has_gone() {
    let judged = |replaced: &[usize]| {
        let (ran, cases) = run_with_cases(&upgrade(replaced), Settings::default());
        ran.assert_passed();
        ["states-go-along", "lists-are-followed", "groups-are-even", "sets-are-exact"]
            .map(|name| cases.of(name).judged > 0)
    };
    assert_eq!(judged(&[0, 1, 2]), [true; 4]);
    assert_eq!(judged(&[0, 1]), [true, false, false, false], "states still go from one new node to the other");
}
