//! Singletons and rows beside members that declare other children, or none.

use haulout::singletons::ChildOptions;
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, ChildContext, ChildSpec, Node, Supervisor, Which};

use super::app::{App, Release, any, exclusivity, long_seeds, problems};
use crate::{secs, seeds};

async fn idle(ctx: ChildContext) -> Result<(), BoxError> {
    ctx.stopping().await;
    Ok(())
}

/// Returns a service with these singletons.
fn role(names: &'static [&str], has_store: bool) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + use<> {
    async move |host: Host| {
        let mut scope = Node::builder(host.config()).start().await?.scope("s");
        for name in names {
            scope = scope.singleton(name, idle);
        }
        if has_store {
            scope = scope.store(host.store());
        }
        Ok(scope.join().await?)
    }
}

/// Starts a node of each role without a store, and replaces them by nodes with one.
async fn add_store(cluster: &Cluster, roles: [&'static [&str]; 2]) -> Result<(), BoxError> {
    for names in roles {
        cluster.start(1, role(names, false)).await?;
    }
    cluster.advance(secs(5)).await;
    for (old, names) in cluster.nodes().into_iter().zip(roles) {
        cluster.start(1, role(names, true)).await?;
        old.leave().await?;
    }
    cluster.advance(secs(10)).await;
    Ok(())
}

#[test]
fn the_singletons_of_two_roles_become_exclusive_when_a_store_is_added() {
    seeds(5, async |cluster| {
        add_store(&cluster, [&["sitemap"], &["billing"]]).await?;
        assert_eq!(exclusivity(&cluster).await?, [true, true]);
        Ok(())
    });
}

/// Goal: the advice of the status works.
#[test]
fn a_singleton_that_two_roles_share_is_reported_until_it_is_restarted() {
    seeds(3, async |cluster| {
        add_store(&cluster, [&["cleaner", "sitemap"], &["cleaner"]]).await?;
        assert_eq!(problems(&cluster).await?, "");
        cluster.advance(secs(60)).await;
        let text = problems(&cluster).await?;
        assert!(text.starts_with("cleaner does not have its declared options") && text.lines().count() == 1, "{text}");

        any(&cluster).terminate_child("cleaner").await?;
        any(&cluster).restart_child("cleaner").await?;
        cluster.advance(secs(2)).await;
        assert_eq!((exclusivity(&cluster).await?, problems(&cluster).await?), (vec![true, true], String::new()));
        Ok(())
    });
}

/// Goal: suspensions outlast any absence of the children's list, until a resume. A suspended lister keeps its rows.
#[test]
#[ignore = "slow"]
fn suspensions_outlast_the_only_worker() {
    for (suspended, running) in [(["cleaner", "feeds/1"], "2=idle"), (["cleaner", "feeds"], "1=idle 2=idle")] {
        long_seeds(2, async |cluster| {
            let app = App::with_rows("1=idle 2=idle");
            let worker = cluster.start(1, app.service(Release::new(true))).await?.remove(0);
            let web = cluster.start(1, role(&[], true)).await?[0].supervisor();
            cluster.client("s").await?.refresh_rows("feeds").await?;
            for id in suspended {
                web.suspend_child(id).await?;
            }
            worker.leave().await?;
            cluster.advance(secs(900)).await;
            worker.restart().await?;
            cluster.advance(secs(30)).await;
            assert_eq!((app.cleaners(), &*app.feeds()), (0, running));

            worker.leave().await?;
            for id in suspended {
                web.resume_child(id).await?;
            }
            cluster.advance(secs(10)).await;
            assert_eq!(web.which_children(Which::Global).await?, []);
            Ok(())
        });
    }
}

async fn started_by_hand(host: Host) -> Result<Supervisor, BoxError> {
    let supervisor = host.scope("s").await?.kind_fn("old", |ctx, _| idle(ctx)).join().await?;
    supervisor.start_child(ChildSpec::raw("cleaner", "old", "")?).or_update().await?;
    Ok(supervisor)
}

#[test]
fn a_singleton_replaces_a_started_child_and_keeps_its_suspension() {
    seeds(5, async |cluster| {
        let app = App::default();
        cluster.start(2, started_by_hand).await?;
        any(&cluster).suspend_child("cleaner").await?;
        cluster.deploy(app.service(Release::new(true))).await?;
        cluster.advance(secs(15)).await;
        assert_eq!(app.cleaners(), 0);
        any(&cluster).resume_child("cleaner").await?;
        cluster.advance(secs(2)).await;
        assert_eq!(app.cleaners(), 1);

        // The child follows the lists from now on.
        cluster.deploy(role(&[], true)).await?;
        cluster.advance(secs(15)).await;
        assert_eq!(any(&cluster).which_children(Which::Global).await?, []);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_started_child_of_a_lost_member_is_replaced_only_after_ten_minutes() {
    seeds(2, async |cluster| {
        let app = App::default();
        let old = cluster.start(1, started_by_hand).await?;
        cluster.start(1, app.service(Release::new(true))).await?;
        old[0].crash();
        cluster.advance(secs(590)).await;
        assert_eq!(app.cleaners(), 0);
        assert!(problems(&cluster).await?.contains("a child of the kind old has its id"));
        cluster.advance(secs(20)).await;
        assert_eq!(app.cleaners(), 1);
        Ok(())
    });
}

#[test]
fn staying_children_are_not_interrupted_by_replicas_that_start() {
    seeds(3, async |cluster| {
        let app = App::with_rows("1=idle 2=idle 3=idle");
        let release = Release { options: ChildOptions::default().staying(true), ..Release::new(true) };
        let first = cluster.start(1, app.service(release.clone())).await?;
        cluster.advance(secs(2)).await;
        cluster.start(4, app.service(release)).await?;
        cluster.advance(secs(15)).await;
        assert_eq!(app.state().starts.len(), 4);
        first[0].leave().await?;
        cluster.advance(secs(2)).await;
        assert_eq!((app.cleaners(), &*app.feeds()), (1, "1=idle 2=idle 3=idle"));
        Ok(())
    });
}
