//! Singletons and listers that fail on one replica, on a new release, or everywhere.

use std::time::Duration;

use haulout::singletons::ChildOptions;
use haulout::testing::{Cluster, TestNode};
use haulout::{BoxError, RolloutError};

use super::app::{App, Listing, Release, any, long_seeds, problems};
use crate::{secs, seeds};

const HANGS: Listing = Listing::Takes(Duration::from_hours(1));

async fn run_number(cluster: &Cluster, id: &str) -> Result<u32, BoxError> {
    Ok(any(cluster).explain(id).await?.child.info.epoch.run)
}

#[test]
fn a_singleton_leaves_a_replica_on_which_it_fails() {
    for has_store in [true, false] {
        seeds(10, async |cluster| {
            let app = App::default();
            cluster.start(1, app.service(Release { cleaner_fails: true, ..Release::new(has_store) })).await?;
            cluster.advance(secs(5)).await;
            let healthy = cluster.start(1, app.service(Release::new(has_store))).await?;
            cluster.advance(secs(20)).await;
            assert_eq!((app.cleaners(), cluster.node_of("s", "cleaner").name()), (1, healthy[0].name()));
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_singleton_that_fails_everywhere_settles_on_one_replica() {
    seeds(5, async |cluster| {
        let app = App::default();
        cluster.start(4, app.service(Release { cleaner_fails: true, ..Release::new(true) })).await?;
        cluster.advance(secs(30)).await;
        let node = || async { Ok::<_, BoxError>(any(&cluster).explain("cleaner").await?.child.info.node) };
        let first = node().await?;
        for _ in 0..30 {
            cluster.advance(secs(10)).await;
            assert_eq!(node().await?, first);
        }
        Ok(())
    });
}

/// Goal: the lister finds the only replica whose listing works, no row restarts meanwhile, and no host is blamed.
#[test]
#[ignore = "slow"]
fn a_lister_goes_on_until_a_replica_can_list() {
    for (listing, within) in [(Listing::Fails, 40), (Listing::Panics, 40), (HANGS, 320)] {
        seeds(4, async |cluster| {
            let app = App::with_rows("1=idle");
            let nodes = cluster.start(4, app.service(Release::new(true))).await?;
            cluster.advance(secs(5)).await;
            let starts = app.starts_of("feeds/1");
            app.state().listing_works_on = vec![nodes[cluster.random(0..4) as usize].name().into()];
            app.state().listing = listing;
            app.set_rows("1=idle 2=idle");
            cluster.advance(secs(within)).await;
            assert_eq!((&*app.feeds(), app.starts_of("feeds/1")), ("1=idle 2=idle", starts));
            cluster.advance(secs(35)).await;
            any(&cluster).refresh_rows("feeds").await?;
            assert_eq!(problems(&cluster).await?, "");
            Ok(())
        });
    }
}

/// Goal: in an outage of all listings, the lister rests on the last replica and refuses at once. It finds a replica that has recovered.
#[test]
#[ignore = "slow"]
fn a_lister_that_fails_everywhere_stays_up_and_tries_again_later() {
    long_seeds(6, async |cluster| {
        let app = App::with_rows("1=idle");
        let options = ChildOptions::default().staying(cluster.random(0..2) == 0);
        let nodes = cluster.start(3, app.service(Release { options, ..Release::new(true) })).await?;
        cluster.advance(secs(5)).await;
        app.state().listing = Listing::Fails;
        cluster.advance(secs(30)).await;
        let run = run_number(&cluster, "feeds").await?;
        for _ in 0..30 {
            let asked = cluster.elapsed();
            assert!(any(&cluster).refresh_rows("feeds").await.unwrap_err().to_string().contains("no such table"));
            assert!(cluster.elapsed() - asked < secs(2));
            cluster.advance(secs(10)).await;
        }
        assert_eq!(run_number(&cluster, "feeds").await?, run);
        assert_eq!(problems(&cluster).await?.lines().count(), 1);

        let last = cluster.node_of("s", "feeds");
        let recovered = nodes.iter().find(|node| node.name() != last.name()).unwrap();
        app.state().listing_works_on = vec![recovered.name().into()];
        app.set_rows("2=idle");
        cluster.advance(secs(600)).await;
        assert_eq!(app.feeds(), "2=idle");
        Ok(())
    });
}

/// Replaces the old node that runs a child by one of this release, and starts a second one. Returns that node.
async fn begin_rollout(cluster: &Cluster, app: &App, id: &str, release: Release) -> Result<TestNode, BoxError> {
    let old = Release { version: "1", listing: None, cleaner_fails: false, ..release.clone() };
    cluster.start(3, app.service(old)).await?;
    cluster.advance(secs(20)).await;
    let replaced = cluster.node_of("s", id);
    cluster.start(1, app.service(release.clone())).await?[0].supervisor().ready_for_rollout().await?;
    replaced.leave().await?;
    Ok(cluster.start(1, app.service(release)).await?.remove(0))
}

/// Goal: the update stays halted for longer than any blame lasts, while the old nodes do the work.
#[test]
#[ignore = "slow"]
fn a_release_that_cannot_list_or_run_its_singleton_halts_the_rollout_for_good() {
    let new = Release { version: "2", ..Release::new(true) };
    let staying = Release { options: ChildOptions::default().staying(true), ..new.clone() };
    for (id, release, text) in [
        ("feeds", Release { listing: Some(Listing::Fails), ..new.clone() }, "no such table"),
        ("feeds", Release { listing: Some(Listing::Fails), ..staying }, "no such table"),
        ("feeds", Release { listing: Some(HANGS), ..new.clone() }, "listing"),
        ("cleaner", Release { cleaner_fails: true, ..new }, "wrong password"),
    ] {
        long_seeds(2, async |cluster| {
            let app = App::with_rows("1=idle");
            let next = begin_rollout(&cluster, &app, id, release.clone()).await?.supervisor();
            for _ in 0..30 {
                match next.ready_for_rollout().await {
                    Err(RolloutError::CannotStart { error, .. }) => assert!(error.unwrap().contains(text)),
                    other => panic!("{other:?} after {:?}", cluster.elapsed()),
                }
                cluster.advance(secs(30)).await;
            }
            assert_eq!(app.feeds(), "1=idle");
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_listing_that_is_slow_or_fails_on_both_releases_does_not_halt_the_rollout() {
    for listing in [Listing::Fails, Listing::Takes(secs(20))] {
        seeds(3, async |cluster| {
            let app = App::with_rows("1=idle");
            app.state().listing = listing;
            let next = begin_rollout(&cluster, &app, "feeds", Release { version: "2", ..Release::new(true) }).await?;
            Ok(next.supervisor().ready_for_rollout().await?)
        });
    }
}
