//! The quarantine, reserves, and the readiness check for rolling updates.
//!
//! How many crashes each protection takes is a default, and may change. So the tests repeat a fault until the protection shows.

use std::sync::Arc;

use haulout::admin::Verdict;
use haulout::testing::{Cluster, Host, TestNode, seeds};
use haulout::{BoxError, Child, ChildContext, ChildSpec, Kind, RolloutError, Supervisor};
use serde::{Deserialize, Serialize};

use super::secs;

const SCOPE: &str = "sensors";
/// The version of the service that can't start its children.
const BROKEN: &str = "2";
/// More crashes than any protection may take.
const CRASHES_MAX: usize = 10;

#[derive(Default, Serialize, Deserialize)]
struct Sensor {
    #[serde(skip)]
    is_broken: bool,
}

impl Child for Sensor {
    const KIND: &'static str = "sensor";

    async fn init(&mut self, _: &ChildContext) -> Result<(), BoxError> {
        if self.is_broken { Err("no driver".into()) } else { Ok(()) }
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

fn service(version: &'static str, has_quarantine: bool) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> {
    async move |host| {
        let scope = host.scope(SCOPE).await?.version(version).quarantine(has_quarantine);
        let equip = move |sensor: &mut Sensor| sensor.is_broken = version == BROKEN;
        Ok(scope.kind_with(equip).join().await?)
    }
}

/// Starts nodes of the first version, and the children `sensor-0`, `sensor-1` and so on.
async fn start(cluster: &Cluster, nodes: usize, children: usize, has_quarantine: bool) -> Result<(), BoxError> {
    let supervisor = cluster.start(nodes, service("1", has_quarantine)).await?[0].supervisor();
    for number in 0..children {
        let spec = ChildSpec::new(format!("sensor-{number}"), &Sensor::default())?;
        supervisor.start_child(spec).running(secs(30)).await?;
    }
    cluster.advance(secs(5)).await;
    Ok(())
}

async fn crash_and_restart(cluster: &Cluster, node: &TestNode) -> Result<(), BoxError> {
    node.crash();
    cluster.advance(secs(3)).await;
    node.restart().await?;
    cluster.advance(secs(3)).await;
    Ok(())
}

/// Crashes each node that runs `sensor-0`, as that child would if it ended its process. Returns whether it gets quarantined.
async fn is_quarantined_after_crashes(cluster: &Cluster) -> Result<bool, BoxError> {
    let mut crashes = 0;
    for _ in 0..120 {
        let supervisor = cluster.nodes()[0].supervisor();
        if supervisor.stats().await?.children_quarantined == 1 {
            return Ok(true);
        }
        if crashes == CRASHES_MAX {
            return Ok(false);
        }
        if supervisor.whereis("sensor-0").await?.is_some() {
            crash_and_restart(cluster, &cluster.node_of(SCOPE, "sensor-0")).await?;
            crashes += 1;
        }
        cluster.advance(secs(1)).await;
    }
    Err("the child neither runs nor is quarantined".into())
}

#[test]
fn a_child_whose_nodes_keep_crashing_is_quarantined_and_named() {
    seeds(1, async |cluster| {
        start(&cluster, 4, 1, true).await?;
        assert!(is_quarantined_after_crashes(&cluster).await?);
        let metrics = cluster.nodes()[0].supervisor().node().prometheus_text().await?;
        let gauge = metrics.lines().find(|line| line.starts_with("haulout_child_quarantined{"));
        assert!(gauge.is_some_and(|line| line.contains(r#"child="sensor-0""#)), "{metrics}");
        Ok(())
    });
}

#[test]
fn the_quarantine_can_be_turned_off() {
    seeds(1, async |cluster| {
        start(&cluster, 4, 1, false).await?;
        assert!(!is_quarantined_after_crashes(&cluster).await?);
        Ok(())
    });
}

#[test]
fn a_node_that_keeps_crashing_is_a_reserve() {
    seeds(1, async |cluster| {
        start(&cluster, 3, 6, true).await?;
        let supervisor = cluster.nodes()[0].supervisor();
        let unsteady = &cluster.nodes()[2];
        let is_flapping = || supervisor.members().borrow().iter().any(|member| member.flapping);
        for _ in 0..CRASHES_MAX {
            crash_and_restart(&cluster, unsteady).await?;
            if is_flapping() {
                break;
            }
        }

        assert!(is_flapping());
        assert_eq!(supervisor.stats().await?.members_flapping, 1);
        let candidates = supervisor.explain("sensor-0").await?.candidates;
        assert!(candidates.iter().any(|candidate| candidate.verdict == Verdict::Flapping), "{candidates:?}");
        Ok(())
    });
}

#[test]
fn a_version_that_cannot_start_the_children_is_not_ready_for_a_rollout() {
    seeds(1, async |cluster| {
        start(&cluster, 3, 12, true).await?;
        let new = cluster.start(1, service(BROKEN, true)).await?.remove(0);
        cluster.nodes()[0].leave().await?;
        cluster.advance(secs(60)).await;

        cluster.nodes()[1].supervisor().ready_for_rollout().await?;
        new.supervisor().ready().await?;
        let refused: Result<(), RolloutError> = new.supervisor().ready_for_rollout().await;
        let Err(RolloutError::CannotStart { kind, node, error, .. }) = refused else { panic!("{refused:?}") };
        let kind: Kind = kind;
        let node: Arc<str> = node;
        let error: Option<Arc<str>> = error;
        assert_eq!(kind.as_str(), "sensor");
        assert_eq!(&*node, new.name());
        assert!(error.as_ref().is_some_and(|error| error.contains("no driver")), "{error:?}");
        Ok(())
    });
}
