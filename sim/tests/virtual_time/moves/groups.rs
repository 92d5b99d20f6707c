//! Children of a group are spread evenly as nodes join and leave, and as children start and end.

use std::assert_matches;

use haulout::proto::Reply;
use haulout::{ChildSpec, ChildState, GROUP_CHILDREN_MAX, SpecError, StartError, Unplaced, UpdateError};
use haulout_sim::Cluster;

use crate::support::*;

fn consumer(id: &str) -> ChildSpec {
    spec(id).in_group("consumers").expect("a short name")
}

fn start_consumers(cluster: &mut Cluster, count: usize) -> Vec<String> {
    let ids = ids(count);
    for id in &ids {
        assert!(start(cluster, A, consumer(id)));
    }
    converge_to(cluster, RECOVERY, &ids);
    ids
}

/// Returns the number of children on each running node, in ascending order.
fn numbers(cluster: &Cluster) -> Vec<usize> {
    let mut numbers: Vec<usize> = cluster.up().into_iter().map(|node| running_on(cluster, node).len()).collect();
    numbers.sort_unstable();
    numbers
}

/// Goal: three consumers on three nodes run one on each, and a group stays balanced through planned and unplanned changes. Method: sizes
/// that do and do not divide evenly. A node joins, one leaves, one dies, and children end.
#[test]
fn a_group_is_balanced_when_idle() {
    for (seed, count, expected) in [
        (0, 3, [&[1, 1, 1][..], &[0, 1, 1, 1], &[1, 1, 1], &[1, 2], &[1, 1]]),
        (1, 8, [&[2, 3, 3], &[2, 2, 2, 2], &[2, 3, 3], &[4, 4], &[3, 4]]),
        (2, 21, [&[7, 7, 7], &[5, 5, 5, 6], &[7, 7, 7], &[10, 11], &[10, 10]]),
    ] {
        let mut cluster = cluster(seed, 3);
        let ids = start_consumers(&mut cluster, count);
        let mut seen = vec![numbers(&cluster)];
        cluster.add_node("d");
        cluster.converge(RECOVERY);
        seen.push(numbers(&cluster));
        let leave = cluster.leave(C);
        cluster.wait(leave);
        converge_to(&mut cluster, RECOVERY, &ids);
        seen.push(numbers(&cluster));
        cluster.crash(B);
        cluster.run_for(DETECTION_MAX);
        converge_to(&mut cluster, RECOVERY, &ids);
        seen.push(numbers(&cluster));
        terminate(&mut cluster, A, &ids[0]);
        converge_to(&mut cluster, RECOVERY, &ids[1..]);
        seen.push(numbers(&cluster));
        assert_eq!(seen, expected, "seed {seed}");
        assert_no_overlap(&cluster);
        assert_stays_idle(&mut cluster, secs(30));
    }
}

/// Goal: a child may change its group, or leave it. Method: both groups have children before and after, in either order of their names.
#[test]
fn a_child_may_change_its_group() {
    let mut cluster = cluster(6, 3);
    let of = |group: &str, id: &str| spec(id).in_group(group).expect("a short name");
    let ids = ids(12);
    for (number, id) in ids.iter().enumerate() {
        start(&mut cluster, A, of(if number < 6 { "a" } else { "b" }, id));
    }
    for (from, to) in [(0..3, Some("b")), (6..9, Some("a")), (3..4, None)] {
        for id in &ids[from] {
            let update = cluster.update(B, to.map_or_else(|| spec(id), |group| of(group, id)));
            assert_matches!(cluster.wait(update), Reply::Updated(Ok(true)));
        }
    }
    converge_to(&mut cluster, RECOVERY, &ids);
    let on = |node, group: &[usize]| {
        let running = running_on(&cluster, node);
        group.iter().filter(|number| running.contains(&ids[**number])).count()
    };
    for node in [A, B, C] {
        assert_eq!(on(node, &[0, 1, 2, 9, 10, 11]), 2);
        assert!((1..=2).contains(&on(node, &[4, 5, 6, 7, 8])));
    }
    cluster.run_for(secs(60));
    assert_invariants(&cluster);
}

/// Goal: a child that does not fit its group is refused with the reason, and nothing changes. Method: another kind, another selector, and
/// one child too many. A child that is already in the group may be updated.
#[test]
fn what_does_not_fit_into_a_group_is_refused() {
    let mut cluster = cluster(3, 2);
    start_consumers(&mut cluster, GROUP_CHILDREN_MAX - 1);
    let refused = |cluster: &mut Cluster, spec| {
        let start = cluster.start(B, spec);
        match cluster.wait(start) {
            Reply::Started(Err(StartError::Spec(error))) => error,
            other => panic!("start was answered with {other:?}"),
        }
    };
    let group = || "consumers".into();
    let differs = SpecError::GroupDiffers { group: group(), kind: spec("x").spec().kind.clone() };
    let of_other_kind = spec_of("other", "special").in_group("consumers").expect("a short name");
    assert_eq!(refused(&mut cluster, of_other_kind), differs);
    let elsewhere = |id| consumer(id).node_selector([("zone", "b")]).expect("one label");
    assert_eq!(refused(&mut cluster, elsewhere("other")), differs);
    assert!(start(&mut cluster, B, consumer("last")));
    assert_eq!(refused(&mut cluster, consumer("other")), SpecError::GroupFull { group: group() });
    assert!(start(&mut cluster, B, spec("other")));
    let update = cluster.update(B, consumer("other"));
    let answer = cluster.wait(update);
    assert_matches!(answer, Reply::Updated(Err(UpdateError::Spec(SpecError::GroupFull { .. }))));
    let update = cluster.update(B, elsewhere("last"));
    assert_matches!(cluster.wait(update), Reply::Updated(Ok(true)));
    cluster.converge(RECOVERY);
    assert_eq!(state(&mut cluster, A, "last"), Some(ChildState::Unplaced(Unplaced::NodeSelector)));
}

/// Goal: after conflicting concurrent starts, all nodes agree, every child runs, and the group is balanced except for the children that do
/// not fit. Method: both sides of a partition fill the same group.
#[test]
fn a_group_that_was_filled_twice_is_spread_as_far_as_it_may_be() {
    let mut cluster = cluster(4, 4);
    cluster.split(&[A, B]);
    cluster.run_for(secs(30));
    for number in 0..200 {
        for (side, node) in [("left", A), ("right", C)] {
            assert!(start(&mut cluster, node, consumer(&format!("{side}-{number}"))));
        }
    }
    cluster.heal();
    cluster.run_for(secs(30));
    assert_eq!(cluster.converge(RECOVERY).len(), 400);
    let numbers = numbers(&cluster);
    assert!(numbers.iter().all(|number| (64..=64 + 144).contains(number)), "{numbers:?}");
}
