//! Why arguments are read before a child is asked for.

use haulout::proto::Rule;

use crate::support::*;

/// Goal: in a deployment nobody stops a child for a node that can't run it. Method: one joins that does not know its arguments, and to
/// which it belongs.
#[test]
fn arguments_are_read_before_a_child_is_stopped() {
    needs(Rule::ReadBeforeAsked, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        let id = id_owned(&["a", "b"], &[(1, "a"), (2, "b")]);
        run_child(&mut cluster, A, spec(&id, "new"));
        cluster.children().misread(B, b"new");
        cluster.add_node("b");
        runs_once(&mut cluster, &id, "new")?;
        match runs(&cluster, &id).len() {
            1 => Ok(()),
            runs => Err(format!("{runs} runs of {id}, which could have gone on")),
        }
    });
}
