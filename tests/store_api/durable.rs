//! Children outlive their nodes, nodes find each other, and commands say what a failing store means for them.

use std::assert_matches;
use std::time::Duration;

use haulout::{
    ApplyError, Client, ClientError, Config, DurabilityError, JoinScopeError, Node, NotRunning, Restart, StartError,
    Started, StoreError, StoreStatus, Which,
};

use crate::support::{Database, Member, SCOPE, config, soon, spec, until};

/// Goal: every kind of command outlives the last node. Method: each is given once, and a new node starts from the store alone.
#[tokio::test]
async fn children_return_after_a_full_stop() {
    let database = Database::new().await;
    let first = database.member().await;
    for id in ["kept", "updated", "terminated"] {
        first.supervisor.start_child(spec(id)).await.unwrap();
    }
    first.supervisor.update_child(spec("updated").restart(Restart::Transient)).await.unwrap();
    first.supervisor.terminate_child("terminated").await.unwrap();
    first.supervisor.apply("set", 1, [spec("set/a"), spec("set/b")]).await.unwrap();
    first.supervisor.apply("set", 2, [spec("set/b"), spec("set/c")]).await.unwrap();
    let specs = first.supervisor.specs(Which::Global).await.unwrap();
    first.leave().await;

    let second = database.member().await;
    assert_eq!(second.ids().await, ["kept", "set/b", "set/c", "updated"]);
    assert_eq!(second.supervisor.specs(Which::Global).await.unwrap(), specs);
    assert_eq!(second.supervisor.start_child(spec("kept")).await, Ok(Started::Existing));
    assert_eq!(second.supervisor.apply("set", 1, []).await, Err(ApplyError::Outdated { revision: 2 }));
}

/// Goal: a temporary child has one run, even across a full stop. Method: its node leaves while it runs.
#[tokio::test]
async fn a_temporary_child_does_not_run_again() {
    let database = Database::new().await;
    let mut first = database.member().await;
    first.run(spec("once").restart(Restart::Temporary)).await;
    first.leave().await;
    let mut second = database.member().await;
    until("it is removed", async || second.ids().await.is_empty()).await;
    assert_eq!(second.run(spec("next")).await.id().to_string(), "next");
}

#[tokio::test]
async fn nodes_without_seeds_form_one_cluster() {
    let database = Database::new().await;
    let members = tokio::join!(database.member(), database.member(), database.member());
    for member in [&members.0, &members.1, &members.2] {
        until("all are members", async || member.supervisor.members().borrow().len() == 3).await;
        assert_eq!(member.supervisor.store_status().await, Ok(Some(StoreStatus::Durable)));
    }
}

/// Goal: a store can be added to a running cluster. Method: a node with the store replaces one without, and then leaves too.
#[tokio::test]
async fn a_deploy_makes_existing_children_durable() {
    let database = Database::new().await;
    let mut old = Member::start(config(), |scope| scope).await.ready().await;
    old.run(spec("early")).await;
    assert_eq!(old.supervisor.store_status().await, Ok(None));
    let seeds = vec![old.supervisor.node().addr().to_string()];
    let new =
        Member::start(Config { seeds, ..config() }, |scope| scope.store(database.store.clone())).await.ready().await;
    let without = old.supervisor.node().name().into();
    assert_eq!(new.supervisor.store_status().await, Ok(Some(StoreStatus::Partial { without })));
    old.leave().await;
    until("it is durable", async || new.supervisor.store_status().await == Ok(Some(StoreStatus::Durable))).await;
    new.leave().await;
    assert_eq!(database.member().await.ids().await, ["early"]);
}

/// Goal: an orderly stop in the middle of that deploy loses no child. Method: both nodes leave without waiting for the status.
#[tokio::test]
async fn the_last_node_stores_existing_children_before_it_leaves() {
    const CHILDREN: usize = 300;
    let database = Database::new().await;
    let old = Member::start(config(), |scope| scope).await.ready().await;
    for number in 0..CHILDREN {
        old.supervisor.start_child(spec(&format!("early-{number}"))).await.unwrap();
    }
    let seeds = vec![old.supervisor.node().addr().to_string()];
    let new =
        Member::start(Config { seeds, ..config() }, |scope| scope.store(database.store.clone())).await.ready().await;
    tokio::join!(old.leave(), new.leave());
    assert_eq!(database.member().await.ids().await.len(), CHILDREN);
}

/// Goal: a node with the wrong database runs nothing and says why. Method: it is given a member as its seed.
#[tokio::test]
async fn a_node_with_another_store_does_not_settle() {
    let right = Database::new().await;
    let wrong = Database::new().await;
    let mut first = right.member().await;
    first.run(spec("a")).await;
    let seeds = vec![first.supervisor.node().addr().to_string()];
    let second = Member::start(Config { seeds, ..config() }, |scope| scope.store(wrong.store.clone())).await;
    let expected = StoreStatus::OtherStore { node: first.supervisor.node().name().into() };
    until("it notices", async || second.supervisor.store_status().await == Ok(Some(expected.clone()))).await;
    let reason = second.supervisor.why_not_running("a").await;
    assert_eq!(reason, Ok(Some(NotRunning::StoreBlocks(expected.to_string().into()))));
    assert_eq!(first.supervisor.store_status().await, Ok(Some(StoreStatus::Durable)));
    second.leave().await;
}

/// Goal: a change that the store has not committed is reported as such, to nodes and clients, and becomes durable later. Method: another
/// connection holds the write lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_is_not_committed_says_so() {
    let database = Database::new().await;
    let member = database.member().await;
    let seeds = vec![member.supervisor.node().addr().to_string()];
    let client = Client::connect(Config { seeds, ..config() }, SCOPE).await.unwrap();
    let lock = database.block_writes();
    let (by_node, by_client) = tokio::join!(member.supervisor.start_child(spec("a")), client.start_child(spec("b")));
    assert_matches!(by_node, Err(StartError::Store(DurabilityError::NotDurable(_))));
    assert_matches!(by_client, Err(ClientError::NotDurable(_)));
    assert_eq!(member.ids().await, ["a", "b"]);
    assert_matches!(member.supervisor.store_status().await, Ok(Some(StoreStatus::Failing(_))));
    drop(lock);
    assert_eq!(soon(member.supervisor.start_child(spec("a"))).await, Ok(Started::Existing));
    member.leave().await;
    assert_eq!(database.member().await.ids().await, ["a", "b"]);
}

#[tokio::test]
async fn a_lease_out_of_range_is_refused() {
    let store = Database::new().await.store.clone().lease(Duration::from_millis(10));
    let joined = Node::builder(config()).start().await.unwrap().scope(SCOPE).store(store).join().await;
    assert_matches!(joined, Err(JoinScopeError::Store(StoreError::Config(_))));
}

/// Goal: M6. Method: the second node gets a copy of the file, from before the first one had a session.
#[tokio::test]
#[ignore = "slow"]
async fn a_node_on_a_copy_of_the_database_does_not_settle_and_says_why() {
    let database = Database::new().await;
    let copy = database.path().with_file_name("copy.db");
    rusqlite::Connection::open(database.path()).unwrap().execute("VACUUM INTO ?", [copy.to_str()]).unwrap();
    let first = database.member().await;
    let of_copy = haulout::Store::connect(format!("sqlite:{}", copy.display())).await.unwrap();
    let seeds = vec![first.supervisor.node().addr().to_string()];
    let second = Member::start(haulout::Config { seeds, ..config() }, |scope| scope.store(of_copy)).await;

    assert_eq!(soon(second.supervisor.ready()).await, Err(haulout::Unavailable::OtherServer));
    let expected = Some(StoreStatus::OtherServer { node: first.supervisor.node().name().into() });
    until("it is reported", async || second.supervisor.store_status().await.unwrap() == expected).await;
    assert_eq!(second.supervisor.stats().await.unwrap().store_split, 1);
    let problems = first.supervisor.status().await.unwrap().problems();
    assert!(problems[0].text.contains("another database server"), "{problems:?}");
    assert_eq!(first.supervisor.store_status().await.unwrap(), Some(StoreStatus::Durable));

    second.leave().await;
    first.leave().await;
}
