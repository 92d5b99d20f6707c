//! Exclusive children: their tokens, their moves, and the end of their lease.

use std::assert_matches;
use std::time::Duration;

use haulout::{
    ApplyError, CallError, ChildSpec, InDoubt, JoinScopeError, Node, NotRunning, SpecError, StartError, StopReason,
    WaitError,
};

use crate::support::{Database, Member, SCOPE, config, soon, spec, until};

fn exclusive(id: &str) -> ChildSpec {
    spec(id).exclusive().unwrap()
}

/// Goal: a planned move waits for no lease, and takes the state along. Method: the lease is an hour.
#[tokio::test]
async fn a_move_passes_the_lock_on_at_once() {
    let mut database = Database::new().await;
    database.store = database.store.clone().lease(Duration::from_hours(1));
    let mut first = database.member().await;
    let old = first.run(exclusive("job").staying().unwrap()).await;
    let token = old.token().unwrap();
    old.load::<u64>().await.unwrap();
    old.save(&7_u64).await.unwrap();
    assert_eq!((old.token(), old.is_authorised()), (Some(token), true));
    let mut second = database.member().await;
    first.leave().await;
    let new = second.next_run().await;
    assert!(new.token().unwrap() > token && new.is_authorised() && !old.is_authorised());
    assert_eq!(new.load().await, Ok(Some(7_u64)));
}

/// Goal: a run ends with its lease, its replies are not sent afterwards, and the child returns with the store. Method: another connection
/// holds the write lock while a request is unanswered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_ends_with_its_lease() {
    let mut database = Database::new().await;
    database.store = database.store.clone().lease(Duration::from_secs(3));
    let mut member = database.member().await;
    let old = member.run(exclusive("job")).await;
    let child = member.supervisor.child("job");
    let call = tokio::spawn(async move { child.call_raw("ask", "", Duration::from_secs(30)).await });
    let (_, reply) = soon(old.inbox().next()).await.unwrap().into_raw().unwrap();

    let lock = database.block_writes();
    soon(old.stopping()).await;
    assert_eq!(old.stop_reason(), Some(StopReason::LeaseEnding));
    let why = async || -> Result<_, WaitError> { member.supervisor.why_not_running("job").await };
    until("it has no lease", async || why().await == Ok(Some(NotRunning::NoLease))).await;
    reply.send_raw("late");
    assert_matches!(call.await.unwrap(), Err(CallError::InDoubt(InDoubt::Unsent(_))));

    drop(lock);
    let new = member.next_run().await;
    assert!(new.token() > old.token() && new.is_authorised() && !old.is_authorised());
}

#[tokio::test]
async fn an_exclusive_child_needs_a_store() {
    let member = Member::start(config(), |scope| scope).await;
    let reason = SpecError::ExclusiveWithoutStore;
    assert_eq!(member.supervisor.start_child(exclusive("job")).await, Err(StartError::Spec(reason.clone())));
    let applied = member.supervisor.apply("set", 1, [exclusive("set/job")]).await;
    assert_matches!(applied, Err(ApplyError::Spec { .. }));
    let node = Node::builder(config()).start().await.unwrap();
    assert_eq!(node.scope(SCOPE).children([exclusive("job")]).join().await.err(), Some(JoinScopeError::Spec(reason)));
}

#[test]
fn an_exclusive_child_cannot_have_init_first() {
    assert_eq!(exclusive("job").init_first(), Err(SpecError::ExclusiveInitFirst));
    assert_eq!(spec("job").init_first().unwrap().exclusive(), Err(SpecError::ExclusiveInitFirst));
}
