//! Resources: every table and queue stays within its limit, and those that hold work in progress are empty when the cluster is idle.
//!
//! A leak changes no behaviour in a short run, so no other invariant would find it. These checks read the sizes that each node reports for
//! its own tables at the end of the run.

use haulout::proto::Size;

use crate::NodeIdx;
use crate::checker::verdict::Violation;
use crate::invariants::{Cases, Checked, Evidence};

/// Checks that no table or queue of a live node exceeds the limit that the node states for it.
pub(in crate::invariants) fn limits_hold(evidence: &Evidence<'_>) -> Checked {
    sizes_are_within(evidence, |size| size.max)
}

/// Checks the tables against these limits. A node enforces its own, so only lower ones can show that the check works.
pub(in crate::invariants) fn sizes_are_within(evidence: &Evidence<'_>, max: fn(&Size) -> Option<usize>) -> Checked {
    let wrong = |size: &Size| max(size).is_some_and(|max| size.len > max);
    let nodes = evidence.view.cluster.up();
    let Some((node, size)) = first_wrong(evidence, &nodes, wrong) else { return Ok(Cases::judged(nodes.len())) };
    let detail = format!("{} has {} of at most {:?}", size.name, size.len, max(&size).unwrap_or_default());
    Err(Violation::safety("limits-hold", evidence.view.cluster.now(), detail).on(node))
}

/// Checks that the tables for work in progress are empty on every node of the converged core.
pub(in crate::invariants) fn nothing_left_over(evidence: &Evidence<'_>) -> Checked {
    if evidence.converged.is_none() {
        return Ok(Cases::default());
    }
    let wrong = |size: &Size| size.is_empty_when_idle && size.len > 0;
    let Some((node, size)) = first_wrong(evidence, evidence.core, wrong) else {
        return Ok(Cases::judged(evidence.core.len()));
    };
    let detail = format!("{} still has {} in an idle cluster", size.name, size.len);
    Err(Violation::liveness("nothing-left-over", evidence.view.cluster.now(), detail).on(node))
}

fn first_wrong(evidence: &Evidence<'_>, nodes: &[NodeIdx], wrong: impl Fn(&Size) -> bool) -> Option<(NodeIdx, Size)> {
    for &node in nodes {
        let Some(state) = evidence.view.cluster.node(node) else { continue };
        if let Some(size) = state.sizes().into_iter().find(&wrong) {
            return Some((node, size));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use haulout::ChildSpec;

    use super::*;
    use crate::checker::scope_view::View;
    use crate::checker::time_bounds::Bounds;
    use crate::{Cluster, Options};

    /// Goal: full and non-empty tables are detected. Method: an idle cluster, then one with commands in progress, checked against an
    /// artificially low limit.
    #[test]
    fn work_in_progress_is_detected_and_an_idle_cluster_has_none() {
        let mut cluster = Cluster::new(Options::seeded(1));
        let [a, b] = ["a", "b"].map(|name| cluster.add_node(name));
        let children = cluster.converge(Duration::from_secs(30));
        let bounds = Bounds::new(&cluster.options().config, 2, cluster.options().link);
        let core = [a, b];
        fn evidence<'a>(
            view: &'a View<'a>,
            bounds: &'a Bounds,
            core: &'a [NodeIdx],
            children: &'a [haulout::ChildInfo],
        ) -> Evidence<'a> {
            Evidence { view, bounds, startup: &[], core, converged: Some(children) }
        }
        let bounds = &bounds;
        let children = &children[..];
        let core = &core;
        let check = |evidence: &Evidence<'_>| nothing_left_over(evidence).is_ok() && limits_hold(evidence).is_ok();
        assert!(check(&evidence(&View::of(&cluster, cluster.scope()), bounds, core, children)));
        for number in 0..10 {
            let _ = cluster.start(a, ChildSpec::raw(format!("x{number}"), "kind", Vec::new()).expect("a spec"));
        }
        let view = View::of(&cluster, cluster.scope());
        let evidence = evidence(&view, bounds, core, children);
        let violation = nothing_left_over(&evidence).expect_err("rounds are under way");
        assert!(violation.detail.contains("still has"), "{}", violation.detail);
        let full = first_wrong(&evidence, core, |size| size.name == "desired children" && size.len > 9);
        assert_eq!(full.map(|(node, size)| (node, size.len)), Some((a, 10)));
    }
}
