//! A node that hosts an account, and a node and a client that call it.

use haulout::{Client, Config};

use super::Member;
use super::accounts::{Account, account};
use super::cluster::SCOPE;

/// Starts a node that runs no children and joins through `host`.
pub(crate) async fn caller_beside(host: &Member, config: Config) -> Member {
    let seeds = vec![host.node.addr().to_string()];
    let caller = Member::start(Config { name: Some("caller".into()), seeds, ..config }, |scope| scope).await;
    caller.supervisor.ready().await.unwrap();
    caller
}

pub(crate) async fn host(config: Config) -> Member {
    let host = Member::start(config, |scope| scope.kind::<Account>()).await;
    host.start_running(account("a")).await;
    host
}

pub(crate) async fn client_of(member: &Member, config: Config) -> Client {
    Client::connect(Config { seeds: vec![member.node.addr().to_string()], ..config }, SCOPE).await.unwrap()
}
