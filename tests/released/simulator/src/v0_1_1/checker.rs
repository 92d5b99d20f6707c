//! Checking invariants from a test of one's own.
//!
//! `Invariant`, `Evidence` and `Ending` have only public fields. Users can write struct literals and patterns without `..`, so these
//! structs can't gain a field.

use std::time::Duration;

use haulout::{ChildId, ChildInfo};
use haulout_sim::invariants::{ALL, Ending, Excuses, broken, check_safety, judge};
use haulout_sim::view::View;
use haulout_sim::{Bounds, Class, Cluster, Evidence, Invariant, NodeIdx, Violation};

use super::cluster::running;

const NO_CHILDREN: Invariant = Invariant {
    name: "no-children",
    family: "own",
    class: Class::Safety,
    statement: "nothing runs in the end",
    of_nodes: false,
    check: no_children,
};

fn no_children(evidence: &Evidence<'_>) -> Result<(), Violation> {
    let Evidence { view, bounds, startup, core, converged } = *evidence;
    let _: (&Bounds, &[ChildId], &[NodeIdx], Option<&[ChildInfo]>) = (bounds, startup, core, converged);
    match converged.and_then(<[_]>::first) {
        Some(child) => Err(Violation::safety("no-children", view.cluster.now(), "it runs").of(&child.id)),
        None => Ok(()),
    }
}

fn bounds(cluster: &Cluster) -> Bounds {
    Bounds::new(&cluster.options().config, cluster.nodes().count(), cluster.options().link)
}

/// Scenario files name invariants in `expect.broken`.
#[test]
fn every_invariant_is_listed_under_its_name() {
    let all: &'static [Invariant] = ALL;
    for wanted in include_str!("../../files/0.1.1/invariants.txt").split_whitespace() {
        assert!(all.iter().any(|invariant| invariant.name == wanted), "{wanted}");
    }
    let Invariant { name: _, family, class, statement, of_nodes, check: _ } =
        *all.iter().find(|invariant| invariant.name == "no-overlap").unwrap();
    assert_eq!((class, of_nodes, family.is_empty(), statement.is_empty()), (Class::Safety, false, false, false));
}

#[test]
fn a_healthy_cluster_passes_every_check() {
    let (mut cluster, core) = running();
    let bounds = bounds(&cluster);
    assert_eq!(check_safety(&cluster), Ok(()));
    let Ending { children, converged_in, excuses } = judge(&mut cluster, &bounds, &[], &core).unwrap();
    let ending = Ending { children, converged_in, excuses };
    assert_eq!(ending.children[&cluster.scope()].len(), 1);
    assert!(ending.converged_in < Duration::from_secs(60));
    assert_eq!(ending.excuses, Excuses { declared_down: 0, unconfirmed: 0, strangers: 0 });
    assert_eq!(broken(&cluster, &bounds, &[], &core, Some(&ending.children)), Vec::<Violation>::new());
}

#[test]
fn built_in_and_own_invariants_take_the_same_evidence() {
    let (mut cluster, core) = running();
    let bounds = bounds(&cluster);
    let children = judge(&mut cluster, &bounds, &[], &core).unwrap().children;
    let view = View::of(&cluster, cluster.scope());
    let converged = Some(&children[&cluster.scope()][..]);
    let evidence = Evidence { view: &view, bounds: &bounds, startup: &[], core: &core, converged };
    let violations: Vec<_> =
        ALL.iter().chain([&NO_CHILDREN]).filter_map(|invariant| (invariant.check)(&evidence).err()).collect();
    let [Violation { invariant, class, at, node, child, scope, detail: _ }] = &violations[..] else {
        panic!("{violations:?}");
    };
    assert_eq!((*invariant, *class, *at), (NO_CHILDREN.name, Class::Safety, cluster.now()));
    assert_eq!((node, child, scope), (&None, &ChildId::new("a").ok(), &None));
}
