//! Rules for members of a release before the previous one.
//!
//! A node without `Rule::ProtocolIsPublished` stands for such a member: only its record differs. `tests/released` has a real one.

use std::assert_matches;

use haulout::Unavailable;
use haulout::proto::{Reply, Rule, Rules};
use haulout_sim::{Cluster, NodeIdx};

use crate::support::*;

const OUTDATED: Rules = Rules::without(Rule::ProtocolIsPublished);

fn ids() -> Vec<String> {
    (0..20).map(|number| format!("child-{number}")).collect()
}

/// Returns a cluster in which the node a runs all children, and the node b has joined with other rules.
fn joined(rules_of_a: Rules, rules_of_b: Rules) -> Cluster {
    let mut cluster = cluster(rules_of_a, &["a"]);
    for id in ids() {
        run_child(&mut cluster, A, spec(&id, ""));
    }
    cluster.deploy(rules_of_b);
    cluster.add_node("b");
    cluster.run_for(secs(30));
    cluster
}

fn count_on(cluster: &Cluster, node: NodeIdx) -> usize {
    ids().iter().filter(|id| runs_on(cluster, id, node)).count()
}

#[test]
fn a_node_settles_beside_a_member_of_its_own_release() {
    needs(Rule::ProtocolIsPublished, |rules| match count_on(&joined(rules, rules), B) {
        0 => Err("the second node runs nothing".into()),
        _ => Ok(()),
    });
}

/// Goal: the node runs nothing and refuses commands, and takes all children over once the outdated member has gone.
#[test]
fn a_node_runs_nothing_beside_an_outdated_member() {
    needs(Rule::OutdatedMembersAreRefused, |rules| {
        let mut cluster = joined(OUTDATED, rules);
        if count_on(&cluster, B) > 0 {
            return Err("children have moved to the new node".into());
        }
        let start = cluster.start(B, spec("other", ""));
        assert_matches!(cluster.wait(start), Reply::Unavailable(Unavailable::OutdatedMember));

        cluster.crash(A);
        cluster.run_for(RECOVERY);
        assert_eq!(count_on(&cluster, B), ids().len());
        no_overlap(&cluster)
    });
}

/// Goal: an outdated node that joins later shares the children like any member, so none runs twice or is lost.
#[test]
fn no_child_runs_twice_beside_an_outdated_node_that_joins_later() {
    let mut cluster = joined(Rules::default(), OUTDATED);
    assert!(count_on(&cluster, B) > 0);
    assert_eq!(count_on(&cluster, A) + count_on(&cluster, B), ids().len());

    cluster.crash(B);
    cluster.run_for(RECOVERY);
    assert_eq!(count_on(&cluster, A), ids().len());
    no_overlap(&cluster).unwrap();
}
