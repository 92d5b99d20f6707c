//! Clients: managing and calling children from outside the cluster.

use haulout::{
    ChildSpec, Client, ClientError, Config, ConnectError, Key, Outcome, Restart, SetKeyringError, StartNodeError,
    Started,
};

use super::fixture::{Deposit, SCOPE, account, bank, config, soon};
use crate::service::LONG;

#[tokio::test(flavor = "multi_thread")]
async fn a_client_manages_calls_and_watches_children() {
    let host = bank("gateway").await;
    let client = Client::connect(config("client", Some(host.node())), SCOPE).await.unwrap();
    assert_eq!(client.start_child(account("a", 1)).await, Ok(Started::New));
    assert_eq!(client.start_child(account("a", 1)).await, Ok(Started::Existing));
    let existing = Box::new(account("a", 1).spec().clone());
    assert_eq!(client.start_child(account("a", 2)).await, Err(ClientError::AlreadyStarted { existing }));
    assert_eq!(client.child("a").call(Deposit(5)).within(LONG).await, Ok(6));
    let mut replies = client.call_each(Deposit(1)).within(LONG).await.unwrap();
    assert_eq!(replies.next().await.unwrap().1, Ok(7));
    let listed = client.which_children().await.unwrap();
    assert_eq!(listed.iter().map(|child| child.id.to_string()).collect::<Vec<_>>(), ["a"]);

    client.update_child(account("a", 100)).await.unwrap();
    host.wait_until_running("a", LONG).await.unwrap();
    assert_eq!(client.child("a").call(Deposit(0)).within(LONG).await, Ok(100));
    client.terminate_child("a").await.unwrap();
    assert_eq!(client.terminate_child("unknown").await, Err(ClientError::NotFound));

    client.start_child(ChildSpec::raw("export", "job", "").unwrap().restart(Restart::Temporary)).await.unwrap();
    assert_eq!(soon(client.child("export").ended()).await, Ok(Some(Outcome::Success)));
    assert_eq!(client.set_keyring(vec![Key::generate()]).await, Err(SetKeyringError::Plaintext));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_a_wrong_configuration_does_not_connect() {
    let host = bank("strict-gateway").await;
    let connect = |cluster: &str| {
        Client::connect(Config { cluster: cluster.into(), ..config("client", Some(host.node())) }, SCOPE)
    };
    assert!(matches!(soon(connect("other")).await, Err(ConnectError::NoNode(_))));
    assert!(matches!(soon(connect("")).await, Err(ConnectError::Setup(StartNodeError::Config(_)))));
}
