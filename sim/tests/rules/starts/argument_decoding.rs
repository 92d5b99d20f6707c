//! The rule that an owner decodes the arguments before it asks for a child.

use crate::support::*;

/// Goal: no child is stopped for a node that can't run it. Method: the child's new owner joins, but can't decode its arguments.
#[test]
fn arguments_are_read_before_a_child_is_stopped() {
    assert_holds(|rules| {
        let mut cluster = cluster(rules, &["a"]);
        let id = id_owned(&["a", "b"], &[(1, "a"), (2, "b")]);
        run_child(&mut cluster, A, spec(&id, "new"));
        cluster.children().misread(B, b"new");
        cluster.add_node("b");
        runs_once(&mut cluster, &id, "new")?;
        match runs(&cluster, &id).len() {
            1 => Ok(()),
            runs => Err(format!("{runs} runs of {id}, which did not need to stop")),
        }
    });
}
