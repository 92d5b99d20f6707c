//! Children on demand.

use haulout::{ChildSpec, Client, Which};

use super::fixture::{Add, Cart, SCOPE, cart, join, memory, puppet, scope, start_puppet, until, with_puppets};
use crate::service::LONG;
use crate::v0_1_1::fixture::config;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_a_client_and_a_child_start_children_by_calling_them() {
    let (supervisor, mut contexts) = with_puppets("demand", &memory().await).await;
    let client = Client::connect(config("client", Some(supervisor.node())), SCOPE).await.unwrap();
    let ctx = start_puppet(&supervisor, &mut contexts, puppet("caller")).await;
    for child in [supervisor.on_demand(cart("a")), client.on_demand(cart("b")), ctx.on_demand(cart("c"))] {
        assert_eq!(child.call(Add(2)).within(LONG).await, Ok(2));
        assert!(supervisor.describe(child.id().unwrap()).await.unwrap().spec.unwrap().spec().is_on_demand());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_child_is_removed_and_keeps_its_state() {
    let supervisor = join(scope("idle", None, &memory().await).await).await;
    let child = supervisor.on_demand(ChildSpec::new("a", &Cart { idle_ms: 20 }).unwrap());
    assert_eq!(child.call(Add(1)).within(LONG).await, Ok(1));
    until(async || supervisor.which_children(Which::Global).await.unwrap().is_empty()).await;
    assert_eq!(child.call(Add(1)).within(LONG).await, Ok(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_child_makes_room_for_another() {
    let supervisor = join(scope("room", None, &memory().await).await.on_demand_max("cart", 1_usize)).await;
    for (id, total) in [("a", 1), ("b", 1), ("a", 2)] {
        assert_eq!(supervisor.on_demand(cart(id)).call(Add(1)).within(LONG).await, Ok(total));
    }
    until(async || supervisor.which_children(Which::Global).await.unwrap().len() == 1).await;
}
