//! Declaring children: sets with revisions, and starts that update.

use haulout::{Applied, ApplyError, ChildId, StartedOrUpdated, Supervisor, Which};

use super::fixture::{Account, account, bank};
use crate::service::LONG;

async fn balances(supervisor: &Supervisor) -> Vec<u64> {
    let specs = supervisor.specs(Which::Global).await.unwrap();
    let mut balances: Vec<_> = specs.iter().map(|spec| spec.child::<Account>().unwrap().balance).collect();
    balances.sort_unstable();
    balances
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_runs_exactly_the_children_of_its_highest_revision() {
    let supervisor = bank("sets").await;
    let apply = |revision, children: &[(&str, u64)]| {
        supervisor.apply("eu", revision, children.iter().map(|&(id, balance)| account(id, balance)))
    };
    assert_eq!(apply(1, &[("eu/a", 1), ("eu/b", 2), ("eu/c", 3)]).await.unwrap().started, 3);
    let applied = apply(2, &[("eu/a", 1), ("eu/b", 20), ("eu/d", 4)]).await.unwrap();
    let Applied { started, updated, terminated, unchanged, .. } = applied;
    assert_eq!([started, updated, terminated, unchanged], [1_usize; 4], "{applied}");
    assert_eq!(balances(&supervisor).await, [1, 4, 20]);

    assert_eq!(apply(1, &[]).await, Err(ApplyError::Outdated { revision: 2 }));
    assert_eq!(apply(2, &[]).await, Err(ApplyError::SameRevision { revision: 2 }));
    let id = |id| ChildId::new(id).unwrap();
    assert_eq!(apply(3, &[("us/a", 1)]).await, Err(ApplyError::OutsideOfSet { id: id("us/a"), set: "eu".into() }));
    assert_eq!(apply(3, &[("eu/a", 1), ("eu/a", 2)]).await, Err(ApplyError::DuplicateChild { id: id("eu/a") }));
    assert_eq!(supervisor.apply("", 1, []).await, Err(ApplyError::SetName { name: "".into() }));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_can_replace_the_spec_of_an_existing_child() {
    let supervisor = bank("or-update").await;
    for (balance, expected) in [(1, "new"), (1, "existing"), (2, "updated")] {
        let start = supervisor.start_child(account("a", balance)).or_update().replicated(1).running(LONG);
        let result = match start.await.unwrap() {
            StartedOrUpdated::New => "new",
            StartedOrUpdated::Updated => "updated",
            StartedOrUpdated::Existing => "existing",
        };
        assert_eq!(result, expected);
        assert_eq!(balances(&supervisor).await, [balance]);
    }
}
