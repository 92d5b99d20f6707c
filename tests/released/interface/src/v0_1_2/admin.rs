//! The commands of operators, which `Supervisor` and `Client` both have.

use haulout::admin::{ChildFilter, Condition, HistoryEvent, Plan, Report, Verdict};
use haulout::{AdminError, ChildSpec, Client, MemberInfo, NotRunning, StopReason, Supervisor};

use super::fixture::{Add, SCOPE, cart, join, memory, puppet, scope, start_puppet, until, with_puppets};
use crate::service::LONG;
use crate::v0_1_1::fixture::{config, soon};

/// Defines the same checks for both types, which share no trait.
macro_rules! operate {
    ($module:ident, $handle:ty) => {
        mod $module {
            use super::*;

            /// The node `host` runs `a`, which has saved its state, and nobody can run `north`.
            pub(super) async fn inspect(handle: &$handle, host: &str) {
                let status = handle.status().await.unwrap();
                assert_eq!((&*status.scope, &*status.node, status.children[&Condition::Unplaced]), (SCOPE, host, 1));
                assert!(matches!(status.members[0].report, Report::Answered(_)));
                assert_eq!(status.members[0].state(), "up");
                assert_eq!(status.problems()[0].child.as_ref().unwrap().as_bytes(), b"north");

                let mut filter = ChildFilter::default();
                (filter.text, filter.kind, filter.node) = (Some("a".into()), Some("cart".into()), Some(host.into()));
                (filter.conditions, filter.limit) = (vec![Condition::Running], Some(1));
                let found = handle.find_children(filter.clone()).await.unwrap();
                assert!(found.matched == 1 && filter.matches(&found.children[0]));

                let verdict = Verdict::MissingLabel { name: "zone".into(), value: "north".into() };
                assert_eq!(handle.explain("north").await.unwrap().candidates[0].verdict, verdict);
                assert_eq!(handle.explain("nobody").await, Err(AdminError::NotFound));
                let description = handle.describe("a").await.unwrap();
                assert_eq!(description.saved_bytes, Some(1));
                let arguments: serde_json::Value = description.arguments().unwrap();
                let spec: ChildSpec = handle.spec_from("b", "cart", &arguments).await.unwrap();
                assert_eq!(spec.spec(), cart("b").spec());

                let mut history = handle.history();
                let entries = history.read().await.unwrap();
                let started = entries.iter().find(|entry| entry.event == HistoryEvent::Started).unwrap();
                assert!(started.is_about_children() && !started.predicate().is_empty() && history.missing().is_empty());
                assert!(handle.metrics_of(host).await.unwrap().contains("haulout_states_saved_total"));
            }

            pub(super) async fn change(handle: &$handle, host: &str) {
                let moves = handle.plan(Plan::default().without(host).with("new").like(host)).await.unwrap();
                assert!(moves.iter().any(|it| (it.from.as_deref(), it.to.as_deref()) == (Some(host), Some("new"))));
                assert!(handle.drain(host).await.unwrap().is_drained);
                until(async || handle.drain_progress(host).await.unwrap().stuck_count == 1).await;
                assert_eq!(handle.undrain(host).await, Ok(()));
                assert!(matches!(handle.drain("nobody").await, Err(AdminError::UnknownNode { .. })));
                assert_eq!(handle.restart_child("a").await, Ok(()));
            }
        }
    };
}

operate!(on_node, Supervisor);
operate!(on_client, Client);

async fn host(name: &str) -> Supervisor {
    let supervisor = join(scope(name, None, &memory().await).await).await;
    supervisor.start_child(cart("north").node_selector([("zone", "north")]).unwrap()).await.unwrap();
    supervisor.start_child(cart("a")).running(LONG).await.unwrap();
    supervisor.child("a").call(Add(1)).within(LONG).await.unwrap();
    supervisor
}

#[tokio::test(flavor = "multi_thread")]
async fn a_supervisor_inspects_and_changes_its_scope() {
    let supervisor = host("operated").await;
    on_node::inspect(&supervisor, "operated").await;
    on_node::change(&supervisor, "operated").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_inspects_and_changes_a_scope() {
    let supervisor = host("remote").await;
    let config = config("client", Some(supervisor.node()));
    assert_eq!(Client::scopes(config.clone()).await.unwrap(), [SCOPE]);
    let client = Client::connect_as_operator(config, SCOPE, "alice").await.unwrap();
    let MemberInfo { name, drained, left, .. } = client.members().await.unwrap().remove(0);
    assert_eq!((client.scope(), &*name, drained, left), (SCOPE, "remote", false, false));
    assert!(matches!(client.why_not_running("north").await, Ok(Some(NotRunning::Unplaced(_)))));
    on_client::inspect(&client, "remote").await;
    on_client::change(&client, "remote").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_run_learns_why_it_stops() {
    let (supervisor, mut contexts) = with_puppets("restarted", &memory().await).await;
    let ctx = start_puppet(&supervisor, &mut contexts, puppet("a")).await;
    supervisor.restart_child("a").await.unwrap();
    soon(contexts.recv()).await.unwrap();
    assert_eq!(ctx.stop_reason(), Some(StopReason::Restart));
}
