//! The rule that spreads the children of a group.

use haulout::proto::Rule;

use crate::support::*;

/// Goal: three children of a group run on three nodes, whatever their ids. Method: ids that plain placement would put on one node.
#[test]
fn the_children_of_a_group_are_spread() {
    needs(Rule::GroupsAreSpread, |rules| {
        let names = ["a", "b", "c"];
        let mut cluster = cluster(rules, &names);
        let ids = ids_owned(&names, "a", 3);
        for id in &ids {
            run_child(&mut cluster, B, spec(id, "").in_group("consumers").expect("a short name"));
        }
        for id in &ids {
            runs_once(&mut cluster, id, "")?;
        }
        match [A, B, C].iter().find(|node| !ids.iter().any(|id| runs_on(&cluster, id, **node))) {
            Some(node) => Err(format!("node {} has none of three children", names[node.0])),
            None => Ok(()),
        }
    });
}
