//! Deploys and rollbacks that add, change or drop singletons, lists and the store.

use haulout::singletons::ChildOptions;
use haulout::testing::Host;
use haulout::{BoxError, ChildContext, Shutdown, Supervisor, Which};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::app::{App, Release, any, exclusivity, problems};
use crate::{secs, seeds};

#[test]
fn a_dropped_list_ends_its_children_and_keeps_their_states() {
    seeds(20, async |cluster| {
        let app = App::with_rows("1=saves 2=a");
        cluster.start(2, app.service(Release::new(true))).await?;
        any(&cluster).refresh_rows("feeds").await?;
        cluster.deploy(app.service(Release { has_children: false, ..Release::new(true) })).await?;
        cluster.advance(secs(5)).await;
        assert_eq!((exclusivity(&cluster).await?.len(), &*problems(&cluster).await?), (0, ""));
        assert_eq!(cluster.store().saved::<u32>("feeds/1")?, Some(7));

        cluster.deploy(app.service(Release::new(true))).await?;
        cluster.advance(secs(5)).await;
        assert_eq!((app.cleaners(), &*app.feeds()), (1, "1=saves 2=a"));
        Ok(())
    });
}

#[test]
fn a_list_can_be_dropped_in_a_full_stop() {
    seeds(10, async |cluster| {
        let app = App::with_rows("1=a 2=a");
        cluster.start(1, app.service(Release::new(true))).await?;
        any(&cluster).refresh_rows("feeds").await?;
        cluster.leave_all().await?;
        cluster.deploy(app.service(Release { has_children: false, ..Release::new(true) })).await?;
        cluster.advance(secs(5)).await;
        assert_eq!(exclusivity(&cluster).await?.len(), 0);
        Ok(())
    });
}

/// Goal: a dropped list ends although the last record of its last node never arrives. Method: that node is killed during its leave.
#[test]
fn a_dropped_list_ends_after_an_unfinished_leave() {
    let old = async |host: Host| {
        let list = async || Ok(vec![(1, ())]);
        let ignore_stop = |_, _| std::future::pending();
        Ok(host.scope("s").await?.child_per_row("feeds", secs(10), list, ignore_stop).join().await?)
    };
    let new = async |host: Host| Ok(host.scope("s").await?.join().await?);
    seeds(10, async |cluster| {
        let nodes = cluster.start(1, old).await?;
        any(&cluster).refresh_rows("feeds").await?;
        cluster.start(1, new).await?;
        assert!(tokio::time::timeout(secs(2), nodes[0].leave()).await.is_err());
        nodes[0].crash();
        cluster.advance(secs(25)).await;
        assert_eq!(exclusivity(&cluster).await?.len(), 0);
        Ok(())
    });
}

/// Goal: an operator's drain is not taken for a leave, so the children of a drained node outlast its crash.
#[test]
fn the_crash_of_a_drained_node_drops_nothing() {
    seeds(5, async |cluster| {
        let app = App::with_rows("1=a");
        let nodes = cluster.start(1, app.service(Release::new(true))).await?;
        any(&cluster).refresh_rows("feeds").await?;
        cluster.start(1, app.service(Release { has_children: false, ..Release::new(true) })).await?;
        any(&cluster).drain(nodes[0].name()).await?;
        cluster.advance(secs(2)).await;
        nodes[0].crash();
        cluster.advance(secs(25)).await;
        assert_eq!(exclusivity(&cluster).await?.len(), 3);
        Ok(())
    });
}

/// Goal: the children are exclusive exactly while the release has a store, and never run twice. Method: one row is bad throughout.
#[test]
#[ignore = "slow"]
fn a_store_is_added_and_rolled_back() {
    seeds(20, async |cluster| {
        let app = App::with_rows("1=a 2=a 3=a");
        cluster.start(3, app.service(Release::new(false))).await?;
        any(&cluster).refresh_rows("feeds").await?;
        for (args, has_store) in [("b", true), ("c", false), ("d", true)] {
            app.set_rows(&format!("1=a 2={args} 3=x 3=y"));
            cluster.deploy(app.service(Release::new(has_store))).await?;
            cluster.advance(secs(15)).await;
            assert_eq!(exclusivity(&cluster).await?, [has_store; 5]);
            assert_eq!((app.cleaners(), app.feeds()), (1, format!("1=a 2={args} 3=a")));
        }
        assert_eq!(app.state().overlaps, 0);
        Ok(())
    });
}

#[test]
fn new_options_apply_when_the_deploy_is_complete() {
    seeds(10, async |cluster| {
        let app = App::with_rows("1=a");
        let longer = Shutdown::Timeout(secs(9));
        let options = ChildOptions::default().shutdown(longer);
        let old = cluster.start(1, app.service(Release::new(false))).await?;
        let new = cluster.start(1, app.service(Release { options, ..Release::new(false) })).await?;
        let supervisor = new[0].supervisor();
        let policies = async || {
            cluster.advance(secs(5)).await;
            let specs = supervisor.specs(Which::Global).await.unwrap();
            Vec::from_iter(specs.iter().map(|child| child.spec().shutdown))
        };
        supervisor.move_child("feeds", new[0].name()).await?;
        assert_eq!(policies().await, [Shutdown::default(); 3]);
        old[0].leave().await?;
        assert_eq!(policies().await, [longer; 3]);
        Ok(())
    });
}

async fn idle(ctx: ChildContext) -> Result<(), BoxError> {
    ctx.stopping().await;
    Ok(())
}

/// Goal: a new type of the arguments is applied, even if it differs only in its names.
#[test]
fn the_type_of_the_arguments_can_change() {
    #[derive(Default, Serialize, Deserialize)]
    struct Named {
        version: u32,
    }
    async fn service<A: Default + Serialize + DeserializeOwned + Send + 'static>(
        host: Host,
    ) -> Result<Supervisor, BoxError> {
        let list = || async { Ok(vec![(1, A::default())]) };
        Ok(host.scope("s").await?.child_per_row("feeds", secs(10), list, |_, ctx| idle(ctx)).join().await?)
    }
    seeds(5, async |cluster| {
        cluster.start(1, service::<u32>).await?;
        any(&cluster).refresh_rows("feeds").await?;
        cluster.deploy(service::<Named>).await?;
        any(&cluster).wait_until_running("feeds/1", secs(2)).await?;
        cluster.deploy(service::<u32>).await?;
        any(&cluster).wait_until_running("feeds/1", secs(2)).await?;
        Ok(())
    });
}

/// Goal: a rollback brings a dropped singleton back, although the rows of the other release keep changing.
#[test]
fn changing_rows_do_not_hold_up_a_rollback() {
    let old = async |host: Host| Ok(host.scope("s").await?.singleton("old", idle).join().await?);
    seeds(3, async |cluster| {
        let app = App::default();
        cluster.start(1, old).await?;
        cluster.deploy(app.service(Release::new(true))).await?;
        cluster.advance(secs(5)).await;
        cluster.start(1, old).await?;
        for version in 0..8 {
            app.set_rows(&format!("1={version}"));
            any(&cluster).refresh_rows("feeds").await?;
            cluster.advance(secs(1)).await;
        }
        assert!(any(&cluster).whereis("old").await?.is_some());
        Ok(())
    });
}
