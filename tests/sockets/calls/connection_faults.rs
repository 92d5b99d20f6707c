//! Connections for calls whose other end disappears.

use haulout::Config;

use crate::support::accounts::{Account, Place, account};
use crate::support::relay::Relay;
use crate::support::{Member, config, free_addr, until};

/// Goal: clients that vanish without closing their connections free their slots within seconds. Method: clients take all slots through a
/// relay, which then drops every packet of the node. As many new clients must get in.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn vanished_clients_free_their_slots() {
    use haulout::{Client, Limits};

    use crate::support::cluster::SCOPE;

    const SLOTS: usize = 4;
    let limits = Limits { streams_max: 2 * SLOTS, ..Limits::default() };
    let host = Member::start(Config { limits, ..config() }, |scope| scope.kind::<Account>()).await;
    host.start_running(account("a")).await;
    let relay = Relay::to(host.node.addr()).await;
    let connect =
        |addr: std::net::SocketAddr| Client::connect(Config { seeds: vec![addr.to_string()], ..config() }, SCOPE);
    let mut clients = Vec::new();
    for _ in 0..SLOTS {
        let client = connect(relay.addr).await.unwrap();
        client.child("a").call(Place).await.unwrap();
        clients.push(client);
    }
    relay.vanish();
    assert!(connect(host.node.addr()).await.is_err(), "all slots are taken");
    for _ in 0..SLOTS {
        let client =
            until("a slot is free", async || connect(host.node.addr()).await.map_err(|error| error.to_string())).await;
        client.child("a").call(Place).await.unwrap();
        clients.push(client);
    }
}

/// Goal: a connection that ends together with its handshake is replaced. Method: a relay closes a few connections right after the
/// node's Welcome, so that the caller reads the frame and the end at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_that_ends_with_its_handshake_is_replaced() {
    let bind = free_addr();
    let relay = Relay::to(bind).await;
    let host =
        Member::start(Config { bind, advertise: Some(relay.addr), ..config() }, |scope| scope.kind::<Account>()).await;
    host.start_running(account("a")).await;
    let caller = Member::start(Config { seeds: vec![relay.addr.to_string()], ..config() }, |scope| scope).await;
    caller.supervisor.ready().await.unwrap();
    relay.cut_handshakes(3);
    let child = caller.supervisor.child("a");
    until("a call succeeds", async || child.call(Place).await.map_err(|error| error.to_string())).await;
}
