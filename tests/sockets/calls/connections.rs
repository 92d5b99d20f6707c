//! Connections for calls under load, when they die, and when they are closed on purpose.

use std::time::Duration;

use haulout::{CallError, ChildRef, Client, Config, InDoubt, Key, Security};
use tokio::runtime::Builder;
use tokio::task::JoinHandle;

use crate::calls::watches::next_run;
use crate::support::accounts::*;
use crate::support::cluster::SCOPE;
use crate::support::relay::Relay;
use crate::support::{DEADLINE, Member, config, free_addr, soon};

/// Longer than a connection lingers when nothing is in flight.
const SLOW: Duration = Duration::from_millis(1_500);

/// Starts a node that runs no children and joins through `host`.
async fn caller_beside(host: &Member, config: Config) -> Member {
    let seeds = vec![host.node.addr().to_string()];
    let caller = Member::start(Config { name: Some("caller".into()), seeds, ..config }, |scope| scope).await;
    caller.supervisor.ready().await.unwrap();
    caller
}

async fn host(config: Config) -> Member {
    let host = Member::start(config, |scope| scope.kind::<Account>()).await;
    host.start_running(account("a")).await;
    host
}

async fn client_of(member: &Member, config: Config) -> Client {
    Client::connect(Config { seeds: vec![member.node.addr().to_string()], ..config }, SCOPE).await.unwrap()
}

/// Makes a call and waits until the child has taken it. The child replies after `time`.
async fn slow_call(child: &ChildRef, time: Duration) -> JoinHandle<Result<bytes::Bytes, CallError>> {
    let mut call = child.call(Odd::Later(time)).within(time + DEADLINE).into_future();
    tokio::select! {
        biased;
        ended = &mut call => panic!("{ended:?}"),
        later = child.call(Place).into_future() => drop(later.unwrap()),
    }
    tokio::spawn(call)
}

/// Goal: a leaving gateway completes its own and its clients' calls in flight, and does not wait for a watch. Method: each call takes
/// longer than a connection lingers, and `leave_timeout` is far longer than the test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_leaves_drains_its_calls() {
    let host = host(config()).await;
    let gateway = caller_beside(&host, Config { leave_timeout: 10 * DEADLINE, ..config() }).await;
    let client = client_of(&gateway, config()).await;
    let mut watch = client.child("a").watch();
    next_run(&mut watch).await;
    let watching = tokio::spawn(async move { watch.next().await });
    let calls = [slow_call(&client.child("a"), SLOW).await, slow_call(&gateway.supervisor.child("a"), SLOW).await];
    soon("it leaves", gateway.node.leave()).await.unwrap();
    for call in calls {
        assert!(call.await.unwrap().is_ok());
    }
    watching.abort();
}

/// Goal: `leave_timeout` bounds the drain. Method: a call that would take longer than the test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leave_timeout_ends_the_drain() {
    let host = host(config()).await;
    let gateway = caller_beside(&host, Config { leave_timeout: Duration::from_millis(200), ..config() }).await;
    let call = slow_call(&client_of(&gateway, config()).await.child("a"), 10 * DEADLINE).await;
    soon("it leaves", gateway.node.leave()).await.unwrap();
    assert_eq!(soon("the call ends", call).await.unwrap(), Err(InDoubt::Lost.into()));
}

/// Goal: removing a key aborts no call in flight, and a slow call does not delay later ones. Method: a member and a client each have a slow
/// call and an endless call on connections that use the old key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_step_of_a_key_rotation_drains() {
    let config = || Config { security: keyring(1), ..config() };
    let host = host(config()).await;
    let gateway = caller_beside(&host, config()).await;
    let client = client_of(&gateway, config()).await;
    let handles = [client.child("a"), gateway.supervisor.child("a")];
    let mut calls = Vec::new();
    for child in &handles {
        calls.push((slow_call(child, SLOW).await, slow_call(child, 10 * DEADLINE).await));
    }
    for ring in [&[1, 2][..], &[2, 1], &[2]] {
        let ring: Vec<_> = ring.iter().map(|key| Key::new([*key; 32])).collect();
        client.set_keyring(ring.clone()).await.unwrap();
        for member in [&host, &gateway] {
            member.node.set_keyring(ring.clone()).await.unwrap();
        }
    }
    for (child, (slow, endless)) in handles.iter().zip(calls) {
        assert!(slow.await.unwrap().is_ok());
        child.call(Place).await.unwrap();
        assert!(!endless.is_finished());
    }
}

/// Goal: large replies never close a connection, whether to a member or through a gateway. Method: 320 MiB are requested at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn many_large_replies_all_arrive() {
    const BYTES: usize = 8 << 20;
    let cluster = accounts(1, Security::default()).await;
    for n in 0..40 {
        cluster[0].start_running(account(&format!("a{n}"))).await;
    }
    let gateway = caller_beside(&cluster[0], config()).await;
    let client = client_of(&gateway, config()).await;
    let of_member = gateway.supervisor.call_each(Odd::Long(BYTES)).within(2 * DEADLINE).await.unwrap();
    let of_client = client.call_each(Odd::Long(BYTES)).within(2 * DEADLINE).await.unwrap();
    for mut replies in [of_member, of_client] {
        assert_eq!(replies.left(), 40);
        while let Some((id, reply)) = replies.next().await {
            assert_eq!(reply.map(|reply| reply.len()), Ok(BYTES), "{id}");
        }
    }
}

/// Goal: a dead connection is replaced long before TCP would notice. Method: a relay freezes it, while datagrams and new connections pass.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_dead_connection_is_replaced() {
    let bind = free_addr();
    let relay = Relay::to(bind).await;
    let host = host(Config { bind, advertise: Some(relay.addr), ..config() }).await;
    let caller = caller_beside(&host, config()).await;
    let child = caller.supervisor.child("a");
    child.call(Place).await.unwrap();
    relay.freeze();
    assert_eq!(child.call(Place).within(DEADLINE).await, Err(InDoubt::Lost.into()));
    child.call(Place).await.unwrap();
    assert_eq!(caller.node.stats().await.unwrap().call_connections_dead, 1);
}

/// Goal: a member whose runtime is blocked keeps its connections, also with its receive window full. Method: a child blocks the only
/// thread for longer than a dead connection lasts, while large requests follow.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_busy_member_keeps_its_connections() {
    let own = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let host = own.spawn(host(config())).await.unwrap();
    let caller = caller_beside(&host, config()).await;
    let child = caller.supervisor.child("a");
    let (blocked, large) = tokio::join!(
        child.call(Odd::Block(Duration::from_secs(9))).within(DEADLINE).into_future(),
        child.call_raw("unknown", vec![0; 16 << 20], DEADLINE),
    );
    own.shutdown_background();
    assert!(blocked.is_ok(), "{blocked:?}");
    assert_eq!(large, Err(haulout::Undelivered::UnknownRequest.into()));
}
