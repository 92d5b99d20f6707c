//! Commands and saved state survive a stop of all nodes.

use std::assert_matches;

use haulout::proto::store::Operation;
use haulout::proto::{ChildSet, Command, Reply};
use haulout::{ChildSpec, DurabilityError, StartError};
use haulout_sim::store_log::{Access, AccessKind, AccessResult};
use haulout_sim::{Passage, SAVES, Treatment};

use super::support::{cluster, restart_all, set_all_paths};
use crate::support::{A, B, C, RECOVERY, SOON, alive, assert_invariants, secs, spec, start, terminate};

/// Goal: every kind of acknowledged command survives. Method: all nodes lose power right after the last reply.
#[test]
fn acknowledged_commands_survive_a_full_stop() {
    let mut cluster = cluster(1, 3);
    for id in ["kept", "updated", "terminated"] {
        start(&mut cluster, A, spec(id));
    }
    let update = cluster.update(B, ChildSpec::raw("updated", "kind", b"new".to_vec()).expect("a spec"));
    assert_matches!(cluster.wait(update), Reply::Updated(Ok(true)));
    terminate(&mut cluster, C, "terminated");
    let set = ChildSet::new("set", 1, [spec("set/one")]).expect("a set");
    assert_matches!(cluster.call(B, Command::Apply { scope: cluster.scope(), set }), Reply::Applied(Ok(_)));
    restart_all(&mut cluster);
    cluster.converge_to(RECOVERY, &["kept", "updated", "set/one"]);
    assert_eq!(&alive(&cluster, "updated").spec.args[..], b"new");
    assert_invariants(&cluster);
}

/// Goal: an error says whether its command took effect. Method: first the store is down, and then only its writes are lost.
#[test]
fn a_failed_command_says_whether_it_took_effect() {
    let mut cluster = cluster(1, 2);
    set_all_paths(&mut cluster, Passage::Refused);
    let refused = cluster.start(A, spec("refused"));
    assert_matches!(cluster.wait(refused), Reply::Started(Err(StartError::Store(DurabilityError::NotApplied(_)))));
    set_all_paths(&mut cluster, Passage::Open);
    cluster.on_store_message(|it| {
        if matches!(it.operation, Operation::Write { .. }) { Treatment::Drop } else { Treatment::Pass }
    });
    let late = cluster.start(A, spec("late"));
    assert_matches!(cluster.wait(late), Reply::Started(Err(StartError::Store(DurabilityError::NotDurable(_)))));
    cluster.on_store_message(|_| Treatment::Pass);
    cluster.run_for(secs(10));
    restart_all(&mut cluster);
    cluster.converge_to(RECOVERY, &["late"]);
}

/// Goal: a run loads what the last one saved. Method: a child saves until all nodes lose power, several times.
#[test]
fn saved_state_survives_a_full_stop() {
    let mut cluster = cluster(1, 3);
    start(&mut cluster, A, ChildSpec::raw("x", "kind", SAVES).expect("a spec"));
    for _ in 0..3 {
        cluster.run_for(secs(5));
        restart_all(&mut cluster);
        cluster.converge_to(RECOVERY, &["x"]);
    }
    let accesses = &cluster.store_log().accesses;
    let loads_another = |run, result| matches!(result, AccessResult::Loaded(Some(save)) if accesses[save].run != run);
    assert!(accesses.iter().any(|access| loads_another(access.run, access.result)));
    assert_invariants(&cluster);
}

/// Goal: no slot without a state stays behind. Method: a child is terminated while the request that deletes its state is on its way.
#[test]
fn a_late_delete_leaves_no_slot() {
    let mut cluster = cluster(1, 1);
    start(&mut cluster, A, ChildSpec::raw("x", "kind", SAVES).expect("a spec"));
    cluster.expect(secs(10), "a save", |it| it.store_log().accesses.iter().any(|it| it.result == AccessResult::Saved));
    cluster.on_store_message(|message| match message.operation {
        Operation::Save(saves) if saves[0].state.is_none() && message.answer.is_none() => Treatment::Hold,
        _ => Treatment::Pass,
    });
    let is_deleting = |access: &Access| access.kind == AccessKind::Delete && access.answered.is_none();
    cluster.expect(secs(600), "a delete", |cluster| cluster.store_log().accesses.iter().any(is_deleting));
    // The run then ends without a last save.
    cluster.set_save_interval(None);
    terminate(&mut cluster, A, "x");
    cluster.run_for(SOON / 2);
    cluster.release_store_messages();
    cluster.run_for(SOON);
    assert_eq!(cluster.stored(cluster.scope()).slots.len(), 0);
}
