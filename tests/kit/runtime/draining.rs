//! Calls in flight while their connections are closed on purpose.

use std::assert_matches;
use std::time::Duration;

use haulout::{
    CallError, ChildRef, ChildStatus, Client, ClientError, Config, InDoubt, Key, Started, Undelivered, WatchError,
};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::in_virtual_time;
use crate::support::accounts::*;
use crate::support::cluster::SCOPE;
use crate::support::gateways::{caller_beside, client_of, host};
use crate::support::{DEADLINE, Member, config, soon};

/// Longer than a connection lingers when nothing is in flight.
const SLOW: Duration = Duration::from_millis(1_500);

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
#[test]
fn a_node_that_leaves_drains_its_calls() {
    in_virtual_time(async || {
        let host = host(config()).await;
        let gateway = caller_beside(&host, Config { leave_timeout: 10 * DEADLINE, ..config() }).await;
        let client = client_of(&gateway, config()).await;
        let mut watch = client.child("a").watch();
        while !matches!(watch.next().await.unwrap(), ChildStatus::Running(_)) {}
        let watching = tokio::spawn(async move { watch.next().await });
        let calls = [slow_call(&client.child("a"), SLOW).await, slow_call(&gateway.supervisor.child("a"), SLOW).await];
        soon("it leaves", gateway.node.leave()).await.unwrap();
        for call in calls {
            assert!(call.await.unwrap().is_ok());
        }
        watching.abort();
    });
}

/// Goal: `leave_timeout` bounds the drain. Method: a call that would take longer than the test.
#[test]
fn leave_timeout_ends_the_drain() {
    in_virtual_time(async || {
        let host = host(config()).await;
        let gateway = caller_beside(&host, Config { leave_timeout: Duration::from_millis(200), ..config() }).await;
        let call = slow_call(&client_of(&gateway, config()).await.child("a"), 10 * DEADLINE).await;
        soon("it leaves", gateway.node.leave()).await.unwrap();
        assert_eq!(soon("the call ends", call).await.unwrap(), Err(InDoubt::Lost.into()));
    });
}

/// Goal: removing a key aborts no call in flight, and a slow call does not delay later ones. Method: a member and a client each have a slow
/// call and an endless call on connections that use the old key.
#[test]
fn the_last_step_of_a_key_rotation_drains() {
    in_virtual_time(async || {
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
    });
}

/// Goal: a client is unaffected by a key rotation or a deployment, and reports an error when all nodes are gone. Method: it deposits
/// continuously while the key is rotated and each node is replaced.
#[test]
fn a_client_keeps_working_while_keys_and_nodes_are_replaced() {
    in_virtual_time(async || {
        let mut cluster = accounts(2, keyring(1)).await;
        let client = Client::connect(cluster.config.clone(), SCOPE).await.unwrap();
        client.start_child(account("a")).await.unwrap();
        let child = client.child("a");
        let (stop, mut stopped) = oneshot::channel();
        let caller = tokio::spawn(async move {
            for balance in (1..).take_while(|_| stopped.try_recv().is_err()) {
                assert_eq!(child.call(Deposit(1)).within(DEADLINE).await, Ok(Ok(balance)));
            }
        });
        for ring in [&[1, 2][..], &[2, 1], &[2]] {
            let ring: Vec<_> = ring.iter().map(|key| Key::new([*key; 32])).collect();
            for member in &cluster.members {
                member.node.set_keyring(ring.clone()).await.unwrap();
            }
            client.set_keyring(ring).await.unwrap();
        }
        cluster.config.security = keyring(2);
        for number in 0..2 {
            cluster.members.remove(0).node.leave().await.unwrap();
            assert_eq!(client.start_child(account(&format!("b{number}"))).await, Ok(Started::New));
            let config = cluster.config_of(number);
            cluster.members.push(Member::start(config, |scope| scope.kind::<Account>()).await);
            cluster.know_each_other().await;
        }
        stop.send(()).ok();
        caller.await.expect("each deposit is made once");

        cluster.end().await;
        let watched = soon("the watch ends", client.child("a").ended()).await;
        assert_matches!(watched, Err(WatchError::Client(ClientError::NoNode(_))));
        let called = client.child("a").call(Place).within(Duration::from_millis(100)).await;
        assert_matches!(called, Err(CallError::Undelivered(Undelivered::NoNode(_))));
    });
}
