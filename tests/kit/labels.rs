//! Nodes whose labels leave little or no room in their member records.

use std::assert_matches;

use haulout::testing::Host;
use haulout::{ChildSpec, Config, JoinScopeError, Node, ScopeBuilder};

use crate::{secs, seeds};

fn scope_with_labels(node: &Node, count: usize) -> ScopeBuilder {
    let mut scope = node.scope("s").kind_fn("room", |ctx, _| async move {
        let mut inbox = ctx.inbox();
        while let Some((body, reply)) = inbox.next().await.and_then(|received| received.into_raw()) {
            reply.send_raw(body);
        }
        Ok(())
    });
    for number in 0..count {
        scope = scope.label(format!("label-{number}"), "yes");
    }
    scope
}

/// Goal: the refusal of too many labels hits no node whose labels fit.
#[test]
fn nodes_with_as_many_labels_as_fit_serve_on_demand_calls() {
    let service = async |host: Host| {
        let node = Node::builder(host.config()).start().await?;
        Ok(scope_with_labels(&node, 15).join().await?)
    };
    seeds(1, async |cluster| {
        let nodes = cluster.start(2, service).await?;
        let room = nodes[0].supervisor().on_demand(ChildSpec::raw("room/1", "room", "")?);
        assert_eq!(room.call_raw("echo", "hello", secs(5)).await?, "hello");
        Ok(())
    });
}

/// Goal: a node does not join without the labels that show its release, because other nodes would refuse to start beside it.
#[test]
fn join_refuses_labels_that_leave_no_room() {
    seeds(1, async |cluster| {
        let node = Node::builder(Config { seeds: Vec::new(), ..cluster.config() }).start().await?;
        let listed = ChildSpec::raw("room/1", "room", "")?;
        let too_full = [
            scope_with_labels(&node, 16),
            scope_with_labels(&node, 15).children([listed.clone()]),
            scope_with_labels(&node, 0).label("long", "x".repeat(8_150)),
        ];
        for scope in too_full {
            let error = scope.join().await.unwrap_err();
            assert_matches!(error, JoinScopeError::RecordTooLarge { .. });
            assert!(error.to_string().contains("at most 14 labels"), "{error}");
        }

        // The refusals have left nothing behind, and the limits that the error names do fit.
        let fullest = scope_with_labels(&node, 13).label("long", "x".repeat(7_830)).children([listed]);
        fullest.join().await?.ready().await?;
        Ok(())
    });
}

/// Goal: no fact about a member is left out for lack of room. Method: a rolling update and a drain, with the most labels or the most bytes.
#[test]
fn a_node_with_a_full_record_waits_for_a_place_and_is_drained() {
    for (count, filler) in [(14, 0), (0, 8_120)] {
        let service = |version: &'static str| {
            async move |host: Host| {
                let node = Node::builder(host.config()).start().await?;
                Ok(scope_with_labels(&node, count).label("long", "x".repeat(filler)).version(version).join().await?)
            }
        };
        seeds(1, async |cluster| {
            let old = cluster.start(1, service("1")).await?.remove(0);
            let new = cluster.start(1, service("2")).await?.remove(0);
            cluster.advance(secs(1)).await;
            let seen = || {
                old.supervisor()
                    .members()
                    .borrow()
                    .clone()
                    .into_iter()
                    .find(|member| *member.name == *new.name())
                    .unwrap()
            };
            assert!(seen().waits_for_place);

            old.supervisor().drain(new.name()).await?;
            cluster.advance(secs(1)).await;
            assert!(seen().drained);
            Ok(())
        });
    }
}
