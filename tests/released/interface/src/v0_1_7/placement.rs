//! Children that are suspended, moved and balanced.

use std::sync::Arc;

use haulout::admin::{HeavyChild, MemberLoad, Preference};
use haulout::testing::{Cluster, Host, seeds};
use haulout::{
    BoxError, CallError, Child, ChildContext, ChildSpec, ChildState, Event, NotRunning, StartReason, StopReason,
    Supervisor, Undelivered, Which, impl_request,
};
use serde::{Deserialize, Serialize};

use super::secs;

const SCOPE: &str = "pumps";
const LOAD: f64 = 10.0;

const _: fn(&ChildContext, f64) = ChildContext::add_load;

#[derive(Serialize, Deserialize)]
struct Pump {}

#[derive(Serialize, Deserialize)]
struct Prime {}

impl_request!(Prime as "prime" => ());

impl Child for Pump {
    const KIND: &'static str = "pump";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let was_suspended: bool = ctx.inherited()?.unwrap_or_default();
        if was_suspended && *ctx.start_reason() == StartReason::Resumed {
            ctx.supervisor().start_child(ChildSpec::new("after-resume", &Pump {})?).await?;
        }
        ctx.set_load(LOAD);
        ctx.stopping().await;
        ctx.hand_over(&matches!(ctx.stop_reason(), Some(StopReason::Suspended)))?;
        Ok(())
    }
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope(SCOPE).await?.kind::<Pump>().balance(1.0).reserves(false).join().await?)
}

/// Starts two nodes and the child `pump`.
async fn start(cluster: &Cluster) -> Result<Supervisor, BoxError> {
    let supervisor = cluster.start(2, service).await?[0].supervisor();
    supervisor.start_child(ChildSpec::new("pump", &Pump {})?).running(secs(30)).await?;
    Ok(supervisor)
}

#[test]
fn a_suspended_child_refuses_calls_and_is_resumed_with_its_state() {
    seeds(1, async |cluster| {
        let supervisor = start(&cluster).await?;
        let client = cluster.client(SCOPE).await?;
        assert!(client.suspend_child("pump").await?);
        cluster.advance(secs(5)).await;
        assert!(!supervisor.suspend_child("pump").await?);

        let listed = supervisor.which_children(Which::Global).await?;
        let ChildState::Suspended(by) = listed[0].state.clone() else { panic!("{listed:?}") };
        let refusal = CallError::Undelivered(Undelivered::NotRunning(NotRunning::Suspended { by }));
        assert_eq!(supervisor.child("pump").call(Prime {}).await, Err(refusal));

        assert!(client.resume_child("pump").await?);
        cluster.advance(secs(5)).await;
        assert!(supervisor.whereis("after-resume").await?.is_some());
        Ok(())
    });
}

#[test]
fn a_moved_child_prefers_its_node_until_it_is_moved_back() {
    seeds(1, async |cluster| {
        let supervisor = start(&cluster).await?;
        let client = cluster.client(SCOPE).await?;
        let home = cluster.node_of(SCOPE, "pump");
        let other = cluster.nodes().into_iter().find(|node| node.name() != home.name()).unwrap();

        assert!(client.move_child("pump", other.name()).await?);
        cluster.advance(secs(5)).await;
        assert_eq!(cluster.node_of(SCOPE, "pump").name(), other.name());
        let Preference { place, by, is_followed, .. } = supervisor.explain("pump").await?.preference.unwrap();
        assert_eq!(&*place, other.name());
        assert!(by.is_some() && is_followed);

        assert!(client.move_child_back("pump").await?);
        cluster.advance(secs(5)).await;
        assert_eq!(cluster.node_of(SCOPE, "pump").name(), home.name());
        Ok(())
    });
}

#[test]
fn each_change_is_an_event() {
    seeds(1, async |cluster| {
        let supervisor = start(&cluster).await?;
        let node = cluster.nodes()[1].name().to_owned();
        let mut events = supervisor.events();
        supervisor.move_child("pump", &node).await?;
        supervisor.move_child_back("pump").await?;
        supervisor.suspend_child("pump").await?;
        supervisor.resume_child("pump").await?;

        let mut changes: Vec<Arc<str>> = Vec::new();
        while changes.len() < 4 {
            let (change, id, by) = match events.recv().await? {
                Event::MoveRequested { id, to, by } => (to.unwrap_or("back".into()), id, by),
                Event::ChildSuspended { id, by } => ("suspended".into(), id, by),
                Event::ChildResumed { id, by } => ("resumed".into(), id, by),
                _ => continue,
            };
            assert_eq!(id.to_string(), "pump");
            assert!(!by.is_empty());
            changes.push(change);
        }
        assert_eq!(changes, [&*node, "back", "suspended", "resumed"].map(Arc::from));
        Ok(())
    });
}

#[test]
fn a_load_is_listed_and_is_a_metric() {
    seeds(1, async |cluster| {
        let supervisor = start(&cluster).await?;
        cluster.advance(secs(180)).await;
        let home = cluster.node_of(SCOPE, "pump");

        let busiest = supervisor.busiest_children(5).await?;
        let [HeavyChild { id, node, load, .. }] = &busiest.by_load[..] else { panic!("{busiest:?}") };
        assert_eq!(id.to_string(), "pump");
        assert_eq!(&**node, home.name());
        assert_eq!(load.round(), LOAD);
        let member: &MemberLoad = busiest.members.iter().find(|member| member.node == *node).unwrap();
        assert_eq!(member.load.round(), LOAD);

        let metrics = home.supervisor().node().prometheus_text().await?;
        for (name, labels) in [
            ("haulout_child_load{", r#"scope="pumps",child="pump""#),
            ("haulout_scope_load{", r#"scope="pumps""#),
            ("haulout_kind_children{", r#"scope="pumps",kind="pump",condition="running""#),
            ("haulout_kind_failures_total{", r#"scope="pumps",kind="pump""#),
        ] {
            assert!(metrics.lines().any(|line| line.starts_with(name) && line.contains(labels)), "{name}");
        }
        Ok(())
    });
}
