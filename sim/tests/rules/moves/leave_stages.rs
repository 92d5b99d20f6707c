//! The rule that a leaving node drains its children in stages.

use haulout::proto::{Reply, Rule};

use crate::support::*;

/// Goal: a database writer runs until the consumers that need it have ended. Method: the node of both leaves, and the consumers take a
/// second for their last writes.
#[test]
fn a_leaving_node_drains_its_children_in_stages() {
    needs(Rule::LeaveInStages, |rules| {
        let names = ["a", "b"];
        let mut cluster = cluster(rules, &names);
        let ids = ids_owned(&names, "a", 4);
        cluster.children().plan_args(b"consumer", stopping_in(secs(1)));
        for id in &ids[1..] {
            run_child(&mut cluster, A, spec(id, "consumer").leave_stage(-1).expect("room for a stage"));
        }
        run_child(&mut cluster, A, spec(&ids[0], "writer"));
        let leave = cluster.leave(A);
        match cluster.wait(leave) {
            Reply::Left(Ok(())) => {}
            other => return Err(format!("it did not leave: {other:?}")),
        }
        let ended = |id: &String| runs(&cluster, id).iter().find(|run| run.node == A).and_then(|run| run.ended);
        let writer = ended(&ids[0]);
        let last = ids[1..].iter().map(ended).max().flatten();
        if writer < last {
            Err(format!("the writer ended at {writer:?}, the last consumer at {last:?}"))
        } else {
            Ok(())
        }
    });
}
