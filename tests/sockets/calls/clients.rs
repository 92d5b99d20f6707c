//! Clients, which use a cluster from outside. `delivery.rs` tests the results of their calls, and `watches.rs` their watches.

use std::assert_matches;

use haulout::{CallError, ChildSpec, Client, ClientError, Config, Limits, NotRunning, Security, Started, Undelivered};

use crate::calls::watches::next_run;
use crate::cluster::processes::Processes;
use crate::support::accounts::*;
use crate::support::cluster::SCOPE;
use crate::support::{Act, Cluster, DEADLINE, Member, config, free_addr, require, until};

async fn connect(config: &Config) -> Client {
    Client::connect(config.clone(), SCOPE).await.expect("the client is admitted")
}

async fn refusal(config: Config, scope: &str) -> String {
    Client::connect(config, scope).await.expect_err("it is refused").to_string()
}

/// Goal: a client offers the commands of a supervisor without being a member. Method: each command, with more children than fit in one part
/// of a listing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_starts_updates_lists_and_terminates() {
    let cluster = accounts(2, keyring(1)).await;
    let client = connect(&cluster.config).await;
    assert_eq!(client.start_child(account("a")).await, Ok(Started::New));
    assert_eq!(client.start_child(account("a")).await, Ok(Started::Existing));
    assert_eq!(cluster[1].supervisor.start_child(account("a")).await, Ok(Started::Existing));
    let rich = ChildSpec::new("a", &Account { balance: 100 }).unwrap();
    let existing = Box::new(account("a").spec().clone());
    assert_eq!(client.start_child(rich.clone()).await, Err(ClientError::AlreadyStarted { existing }));
    assert_eq!(client.update_child(rich.clone()).await, Ok(()));
    assert_eq!(client.child("a").call(Deposit(1)).await, Ok(Ok(101)));
    assert_eq!(client.terminate_child("a").await, Ok(()));
    assert_eq!(client.terminate_child("a").await, Err(ClientError::NotFound));
    assert_eq!(client.update_child(rich).await, Err(ClientError::NotFound));

    client.start_child(ChildSpec::raw("nowhere", "unknown", "").unwrap().in_group("g").unwrap()).await.unwrap();
    let ended = client.child("nowhere").call(Place).await;
    assert_matches!(ended, Err(CallError::Undelivered(Undelivered::NotRunning(NotRunning::Unplaced(_)))));
    let misfit = client.start_child(account("misfit").in_group("g").unwrap()).await;
    assert_matches!(&misfit, Err(ClientError::Refused(why)) if why.contains("group g"));

    cluster[0].supervisor.apply("set", 1, (0..600).map(|number| account(&format!("set/{number}")))).await.unwrap();
    until("the client lists what a node does", async || {
        let listed = client.which_children().await.unwrap();
        require(cluster[0].list().await.values().eq(&listed), || format!("it lists {}", listed.len()))
    })
    .await;
    let mut replies = client.call_each(Deposit(1)).with_prefix("set/").within(DEADLINE).await.unwrap();
    let mut sum = 0;
    while let Some((_, balance)) = replies.next().await {
        sum += balance.unwrap().unwrap();
    }
    assert_eq!(sum, 600);
    cluster.know_each_other().await;
}

/// Goal: a client that is refused gets the reason. Method: each mistake in turn.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_client_gets_the_reason() {
    let cluster = accounts(1, keyring(1)).await;
    let good = || Config { seeds: vec![cluster[0].node.addr().to_string()], ..cluster.config.clone() };
    for (config, scope, expected) in [
        (good(), "another", "check the name of the scope"),
        (Config { cluster: "another".into(), ..good() }, SCOPE, "cluster"),
        (Config { security: keyring(2), ..good() }, SCOPE, "key"),
        (Config { security: Security::default(), ..good() }, SCOPE, "it has a keyring"),
        (Config { seeds: vec![free_addr().to_string()], ..good() }, SCOPE, "refused"),
        (Config { seeds: Vec::new(), ..good() }, SCOPE, "seeds is empty"),
    ] {
        let refusal = refusal(config, scope).await;
        assert!(refusal.contains(expected), "{refusal}");
    }
}

/// Goal: clients do not lock members out, and dropping a client frees its slot. Method: as many clients as a node accepts, then a second
/// node that makes a call.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_have_their_own_connection_limit() {
    let mut cluster = Cluster::empty();
    cluster.config.limits = Limits { streams_max: 8, ..Limits::default() };
    let first = Member::start(cluster.config_of(0), |scope| scope.kind::<Account>()).await;
    first.start_running(account("a")).await;
    let config = Config { seeds: vec![first.node.addr().to_string()], ..config() };
    let mut handles = Vec::new();
    for balance in 1..=4 {
        let child = connect(&config).await.child("a");
        assert_eq!(child.call(Deposit(1)).await, Ok(Ok(balance)));
        handles.push(child);
    }
    assert!(refusal(config.clone(), SCOPE).await.contains("has reached its limit"));
    let second = cluster.start(1).await;
    second.lists("a", |_| true).await;
    assert_eq!(second.supervisor.child("a").call(Deposit(1)).await, Ok(Ok(5)));
    handles.pop();
    until("there is room", async || Client::connect(config.clone(), SCOPE).await.map_err(|error| error.to_string()))
        .await;
}

/// Goal: handles survive a restart of the whole cluster, and do no harm in the new one. Method: a start-up child and a dynamic child reply
/// from their second runs. The new cluster starts them in another order, and numbers its runs from the beginning.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handles_of_a_client_outlive_the_cluster() {
    let mut cluster = Cluster::empty();
    let config = cluster.config_of(0);
    let start = async |ids: [&str; 2]| {
        let member = Member::start(config.clone(), |scope| scope.kind::<Account>().children([account("listed")])).await;
        for id in ids {
            member.start_running(account(id)).await;
        }
        member
    };
    let first = start(["started", "another"]).await;
    let client = connect(&cluster.config).await;
    let handles = ["listed", "started", "another"].map(|id| client.child(id));
    for handle in &handles {
        handle.call(Poison).await.unwrap_err();
        handle.call(Place).await.unwrap();
    }
    first.node.leave().await.unwrap();
    let second = start(["another", "started"]).await;
    for handle in &handles {
        let bystander = second.supervisor.child(handle.id().unwrap());
        assert_eq!(bystander.call(Deposit(1)).await, Ok(Ok(1)));
        for balance in [2, 4] {
            assert_eq!(handle.call(Deposit(1)).await, Ok(Ok(balance)), "{handle:?}");
            assert_eq!(bystander.call(Deposit(1)).await, Ok(Ok(balance + 1)), "{handle:?}");
        }
    }
}

/// Goal: a client's watch survives a node that goes silent. Method: its only node is paused after a second one has joined.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_client_leaves_a_paused_node() {
    let mut processes = Processes::of(2, config()).await;
    processes.take("p1").leave().await;
    let client =
        connect(&Config { seeds: processes.addrs.iter().map(ToString::to_string).collect(), ..config() }).await;
    client.start_child(processes.journal.spec("a", Act::Live).staying().unwrap()).await.unwrap();
    let mut watch = client.child("a").watch();
    assert_eq!(&*next_run(&mut watch).await.node, "p0");
    processes.start(1).await;
    processes.know_each_other().await;
    let first = processes.take("p0");
    first.pause();
    assert_eq!(&*next_run(&mut watch).await.node, "p1");
    first.kill(&processes.journal).await;
    processes.take("p1").leave().await;
}
