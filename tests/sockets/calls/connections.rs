//! Connections for calls under load, and when they die.

use std::time::Duration;

use haulout::{Config, InDoubt, Security};
use tokio::runtime::Builder;

use crate::support::accounts::*;
use crate::support::gateways::{caller_beside, client_of, host};
use crate::support::relay::Relay;
use crate::support::{DEADLINE, config, free_addr};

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
