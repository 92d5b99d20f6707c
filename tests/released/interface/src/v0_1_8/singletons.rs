//! Singletons, their stop signal as a token, and the node that a moved one prefers.

use haulout::admin::Preference;
use haulout::singletons::ChildOptions;
use haulout::testing::{Host, seeds};
use haulout::{BoxError, ChildContext, JoinScopeError, Shutdown, Supervisor, Which};
use tokio_util::sync::CancellationToken;

use super::secs;

const SCOPE: &str = "app";

/// Counts its runs in its saved state, once its token is cancelled.
async fn clean(ctx: ChildContext) -> Result<(), BoxError> {
    let runs: u32 = ctx.load().await?.unwrap_or_default();
    let token: CancellationToken = ctx.cancellation_token();
    token.cancelled().await;
    ctx.save(&(runs + 1)).await?;
    Ok(())
}

async fn report(ctx: ChildContext) -> Result<(), BoxError> {
    ctx.stopping().await;
    Ok(())
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let options = ChildOptions::default().shutdown(Shutdown::Timeout(secs(15))).exclusive(false);
    let scope = host.scope(SCOPE).await?.store(host.store());
    Ok(scope.singleton("cleaner", clean).singleton_with("reporter", options, report).join().await?)
}

#[test]
fn a_singleton_has_its_id_and_its_kind_and_moves_when_its_node_leaves() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(2, service).await?[0].supervisor();
        cluster.advance(secs(15)).await;
        let children = supervisor.which_children(Which::Global).await?;
        let listed: Vec<String> = children.iter().map(|child| format!("{} {}", child.id, child.kind)).collect();
        assert_eq!(listed, ["cleaner haulout:singleton:cleaner", "reporter haulout:singleton:reporter"]);

        let home = cluster.node_of(SCOPE, "cleaner");
        let runs: u32 = cluster.store().saved("cleaner")?.unwrap_or_default();
        home.leave().await?;
        cluster.advance(secs(5)).await;
        assert_ne!(cluster.node_of(SCOPE, "cleaner").name(), home.name());
        assert_eq!(cluster.store().saved("cleaner")?, Some(runs + 1));
        Ok(())
    });
}

#[test]
fn only_an_exclusive_singleton_stops_without_its_store() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        cluster.advance(secs(5)).await;
        assert!(supervisor.whereis("cleaner").await?.is_some());
        cluster.store().down();
        cluster.advance(secs(20)).await;
        assert!(supervisor.whereis("cleaner").await?.is_none());
        assert!(supervisor.whereis("reporter").await?.is_some());
        cluster.store().up();
        Ok(())
    });
}

#[test]
fn a_restart_brings_a_terminated_singleton_back() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        cluster.advance(secs(5)).await;
        supervisor.terminate_child("reporter").await?;
        cluster.advance(secs(5)).await;
        assert!(supervisor.whereis("reporter").await?.is_none());
        supervisor.restart_child("reporter").await?;
        cluster.advance(secs(5)).await;
        assert!(supervisor.whereis("reporter").await?.is_some());
        Ok(())
    });
}

#[test]
fn a_preference_names_its_node() {
    seeds(1, async |cluster| {
        let nodes = cluster.start(2, service).await?;
        let supervisor = nodes[0].supervisor();
        cluster.advance(secs(5)).await;
        supervisor.move_child("reporter", nodes[1].name()).await?;
        cluster.advance(secs(5)).await;
        let Preference { node, .. } = supervisor.explain("reporter").await?.preference.unwrap();
        assert_eq!(node.as_deref(), Some(nodes[1].name()));
        Ok(())
    });
}

#[test]
fn a_name_with_a_slash_is_refused() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        let refused = supervisor.node().scope("other").singleton("daily/report", report).join().await;
        let Err(JoinScopeError::InvalidName { name, reason, .. }) = refused else { panic!("{refused:?}") };
        assert_eq!(&*name, "daily/report");
        assert!(!reason.is_empty());
        Ok(())
    });
}
