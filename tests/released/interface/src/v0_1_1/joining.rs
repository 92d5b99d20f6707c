//! Joining a cluster: the join status, readiness and liveness.

use haulout::{Config, Node, Standing, Unavailable};

use super::fixture::{SCOPE, bank, config, node, soon};
use crate::service::LONG;

#[tokio::test(flavor = "multi_thread")]
async fn a_scope_is_ready_when_enough_members_have_joined() {
    let first = node("quorum-1", None).await;
    let waiting = first.scope(SCOPE).members_min(2).join().await.unwrap();
    assert!(soon(first.standing().wait_for(|standing| *standing == Standing::Alone)).await.unwrap().is_let_in());
    assert_eq!(waiting.stats().await.unwrap().members_settled, 0);

    let second = node("quorum-2", Some(&first)).await;
    let joined = second.scope(SCOPE).members_min(2).join().await.unwrap();
    assert_eq!((soon(waiting.ready()).await, soon(joined.ready()).await), (Ok(()), Ok(())));
    assert_eq!(*second.standing().borrow(), Standing::Member);
    let members = soon(joined.members().wait_for(|members| members.len() == 2)).await.unwrap().clone();
    assert!(members.iter().all(|member| member.place == member.name && !member.waits_for_place), "{members:?}");

    assert!(second.lateness().unwrap() < LONG);
    second.leave().await.unwrap();
    assert_eq!(joined.ready().await, Err(Unavailable::NodeGone));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_another_cluster_is_refused() {
    let host = bank("refusing").await;
    let config = Config { cluster: "other".into(), ..config("refused", Some(host.node())) };
    let node = Node::builder(config).start().await.unwrap();
    let refused = soon(node.standing().wait_for(|standing| *standing != Standing::Looking)).await.unwrap().clone();
    assert!(matches!(refused, Standing::Refused { by, .. } if by == host.node().addr()), "{refused:?}");
    assert!(!refused.is_let_in());
}
