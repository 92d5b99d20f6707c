//! How children follow their rows.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use haulout::testing::{Cluster, Host};
use haulout::{ApplyError, BoxError, ChildContext, Node, Which};
use tokio::task::JoinSet;

use super::app::{App, Listing, Release, any, exclusivity, problems};
use crate::{millis, secs, seeds};

fn with_rows(rows: &str, test: impl AsyncFn(&Cluster, &App) -> Result<(), BoxError>) {
    seeds(5, async |cluster| {
        let app = App::with_rows(rows);
        cluster.start(2, app.service(Release::new(true))).await?;
        cluster.advance(secs(1)).await;
        assert_eq!(app.feeds(), rows);
        test(&cluster, &app).await
    });
}

async fn change(cluster: &Cluster, app: &App, rows: &str) -> Result<(), BoxError> {
    app.set_rows(rows);
    any(cluster).refresh_rows("feeds").await?;
    cluster.advance(millis(500)).await;
    Ok(())
}

async fn revision(cluster: &Cluster) -> u64 {
    match any(cluster).apply("feeds", 0, []).await {
        Err(ApplyError::Outdated { revision }) => revision,
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_what_has_changed_is_applied() {
    with_rows("1=a 2=a 3=a", async |cluster, app| {
        let starts = app.starts_of("feeds/1");
        app.set_rows("1=a 2=b 4=a");
        cluster.advance(secs(10)).await;
        assert_eq!((&*app.feeds(), app.starts_of("feeds/1")), ("1=a 2=b 4=a", starts));
        let before = revision(cluster).await;
        change(cluster, app, "4=a 2=b 1=a").await?;
        assert_eq!(revision(cluster).await, before);

        any(cluster).terminate_child("feeds/4").await?;
        change(cluster, app, "1=a 2=b 4=a").await?;
        assert_eq!(app.feeds(), "1=a 2=b 4=a");
        change(cluster, app, "").await?;
        assert_eq!(app.feeds(), "");
        Ok(())
    });
}

#[test]
fn a_failed_listing_stops_no_child_and_shows_in_the_status() {
    let hangs = Listing::Takes(secs(3_600));
    let failures =
        [(Listing::Fails, "no such table"), (Listing::Panics, "a null column"), (hangs, "timed out after 30s")];
    with_rows("1=a", async |cluster, app| {
        // With a second node, the lister would move there.
        cluster.nodes()[1].leave().await?;
        for (listing, text) in failures {
            app.state().listing = listing;
            let error = change(cluster, app, "").await.unwrap_err();
            assert!(error.to_string().contains(text), "{error}");
            assert!(problems(cluster).await?.contains(text));
            assert_eq!(cluster.node_of("s", "feeds").supervisor().stats().await?.lists_failing, 1);
            assert_eq!(app.feeds(), "1=a");
        }
        app.state().listing = Listing::Works;
        change(cluster, app, "2=a").await?;
        assert_eq!((&*app.feeds(), &*problems(cluster).await?), ("2=a", ""));
        Ok(())
    });
}

#[test]
fn a_bad_row_keeps_its_child_and_holds_up_no_other() {
    with_rows("1=a 2=a 3=a", async |cluster, app| {
        let rows = format!("1=b 1=c 2={} =a {}=a 4=a", "x".repeat(70_000), "y".repeat(250));
        change(cluster, app, &rows).await?;
        assert_eq!(app.feeds(), "1=a 2=a 4=a");
        let reported = problems(cluster).await?;
        assert!(
            reported.ends_with("4 rows are bad; the row \"1\" is ignored: it is listed more than once"),
            "{reported}"
        );
        let before = revision(cluster).await;
        change(cluster, app, &rows).await?;
        assert_eq!(revision(cluster).await, before);
        Ok(())
    });
}

#[test]
fn a_suspension_lasts_while_its_row_is_listed() {
    with_rows("1=a 2=a", async |cluster, app| {
        any(cluster).suspend_child("feeds/1").await?;
        change(cluster, app, "1=b 2=a").await?;
        let before = revision(cluster).await;
        change(cluster, app, "1=b 2=a").await?;
        assert_eq!((&*app.feeds(), revision(cluster).await), ("2=a", before));
        change(cluster, app, "2=a").await?;
        change(cluster, app, "1=c 2=a").await?;
        assert_eq!(app.feeds(), "1=c 2=a");

        any(cluster).suspend_child("feeds").await?;
        app.set_rows("3=a");
        cluster.advance(secs(15)).await;
        assert_eq!(app.feeds(), "1=c 2=a");
        any(cluster).resume_child("feeds").await?;
        cluster.advance(secs(1)).await;
        assert_eq!(app.feeds(), "3=a");
        Ok(())
    });
}

/// Goal: requests share a listing, but not one that began before them. Method: the rows change during a slow listing.
#[test]
fn a_refresh_waits_for_a_later_listing() {
    with_rows("1=a", async |cluster, app| {
        app.state().listing = Listing::Takes(secs(1));
        let listings = app.state().listings;
        let mut requests = JoinSet::new();
        for _ in 0..50 {
            let supervisor = any(cluster);
            requests.spawn(async move { supervisor.refresh_rows("feeds").await });
        }
        cluster.advance(millis(100)).await;
        change(cluster, app, "2=a").await?;
        assert_eq!(app.feeds(), "2=a");
        assert!(requests.join_all().await.iter().all(Result::is_ok));
        assert_eq!(app.state().listings, listings + 2);
        Ok(())
    });
}

/// Goal: rows that were read before another lister's revision never start. Method: the test applies one during a slow listing.
#[test]
fn an_overtaken_listing_is_repeated() {
    with_rows("1=a", async |cluster, app| {
        app.state().listing = Listing::Takes(secs(2));
        let overtake = async {
            cluster.advance(millis(100)).await;
            app.set_rows("3=a");
            any(cluster).apply("feeds", revision(cluster).await + 1, []).await
        };
        let (changed, applied) = tokio::join!(change(cluster, app, "2=a"), overtake);
        changed?;
        applied?;
        assert_eq!((&*app.feeds(), app.starts_of("feeds/2")), ("3=a", 0));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_long_list_is_applied_once_and_ends_with_its_release() {
    seeds(1, async |cluster| {
        let app = App::default();
        app.state().rows = (0..100_000).map(|id| (id.to_string(), "idle".into())).collect();
        cluster.start(1, app.service(Release::new(true))).await?;
        any(&cluster).refresh_rows("feeds").await?;
        cluster.advance(secs(30)).await;
        assert_eq!(app.state().starts.len(), 100_001);
        assert_eq!(revision(&cluster).await, 1);
        cluster.deploy(app.service(Release { has_children: false, ..Release::new(true) })).await?;
        cluster.advance(secs(20)).await;
        assert_eq!(exclusivity(&cluster).await?.len(), 0);
        Ok(())
    });
}

#[test]
fn refreshes_do_not_flood_a_failing_database() {
    with_rows("1=a", async |cluster, app| {
        cluster.nodes()[1].leave().await?;
        cluster.advance(secs(1)).await;
        app.state().listing = Listing::Fails;
        let listings = app.state().listings;
        let flood = async {
            for _ in 0..100 {
                any(cluster).refresh_rows("feeds").await.unwrap_err();
            }
        };
        assert!(tokio::time::timeout(millis(2_500), flood).await.is_err());
        assert_eq!(app.state().listings, listings + 3);
        Ok(())
    });
}

/// Goal: a row that was deleted or changed during a stop of all nodes does not run again, and a listing that hangs keeps no row down.
#[test]
fn stored_rows_wait_briefly_for_the_first_listing() {
    for (listing, starts) in [(Listing::Takes(millis(500)), 1), (Listing::Takes(secs(20)), 2)] {
        seeds(5, async |cluster| {
            let app = App::with_rows("1=a 2=a 3=a");
            cluster.start(1, app.service(Release::new(true))).await?;
            cluster.advance(secs(1)).await;
            cluster.leave_all().await?;
            app.set_rows("1=a 2=b");
            app.state().listing = listing;
            cluster.restart_stopped().await?;
            cluster.advance(millis(2_200)).await;
            let old_args = app.state().starts.iter().filter(|(id, args)| id == "feeds/2" && args == "a").count();
            assert_eq!((app.starts_of("feeds/1"), old_args, app.starts_of("feeds/3")), (2, starts, starts));
            Ok(())
        });
    }
}

#[test]
fn rows_do_not_wait_for_a_listing_in_a_deploy() {
    seeds(5, async |cluster| {
        let app = App::with_rows("1=a 2=a");
        cluster.start(1, app.service(Release::new(true))).await?;
        cluster.advance(secs(1)).await;
        app.state().listing = Listing::Takes(secs(20));
        cluster.deploy(app.service(Release::new(true))).await?;
        cluster.advance(millis(100)).await;
        assert_eq!(app.feeds(), "1=a 2=a");
        Ok(())
    });
}

#[test]
fn a_list_beyond_children_max_changes_no_child_and_does_not_move_the_lister() {
    seeds(2, async |cluster| {
        let count = Arc::new(AtomicU64::new(3));
        let shared = count.clone();
        let service = async move |host: Host| {
            let mut config = host.config();
            config.limits.children_max = 20;
            let count = shared.clone();
            let list =
                move || std::future::ready(Ok(Vec::from_iter((0..count.load(Ordering::Relaxed)).map(|id| (id, ())))));
            let follow = |_, ctx: ChildContext| async move {
                ctx.stopping().await;
                Ok(())
            };
            Ok(Node::builder(config)
                .start()
                .await?
                .scope("s")
                .child_per_row("feeds", secs(1), list, follow)
                .join()
                .await?)
        };
        cluster.start(2, service).await?;
        cluster.advance(secs(2)).await;
        let before = any(&cluster).which_children(Which::Global).await?;
        count.store(21, Ordering::Relaxed);
        cluster.advance(secs(20)).await;
        assert!(problems(&cluster).await?.contains("the list has 21 rows"));
        assert_eq!((before.len(), any(&cluster).which_children(Which::Global).await?), (4, before));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn rows_that_keep_restarting_and_a_terminated_lister_show_in_the_status() {
    with_rows("1=idle 2=idle", async |cluster, app| {
        for other in ["1=idle 2=b", "1=idle"] {
            for rows in [other, "1=idle 2=idle"].repeat(6) {
                app.set_rows(rows);
                cluster.advance(secs(10)).await;
            }
            assert!(problems(cluster).await?.starts_with("feeds keeps restarting the same children, such as feeds/2"));
            assert_eq!(cluster.node_of("s", "feeds").supervisor().stats().await?.lists_failing, 1);
            cluster.advance(secs(140)).await;
            assert_eq!(problems(cluster).await?, "");
        }

        any(cluster).terminate_child("feeds").await?;
        let text = problems(cluster).await?;
        assert!(text.starts_with("feeds was terminated") && text.lines().count() == 1, "{text}");
        Ok(())
    });
}

#[test]
fn stored_rows_wait_for_the_first_listing_beside_a_web_replica_too() {
    seeds(5, async |cluster| {
        let app = App::with_rows("1=a 2=a");
        let worker = cluster.start(1, app.service(Release::new(true))).await?.remove(0);
        cluster.start(1, app.service(Release { has_children: false, ..Release::new(true) })).await?;
        cluster.advance(secs(1)).await;
        worker.crash();
        app.set_rows("1=a");
        app.state().listing = Listing::Takes(millis(50));
        cluster.advance(secs(1)).await;
        worker.restart().await?;
        cluster.advance(secs(15)).await;
        assert_eq!((app.starts_of("feeds/1"), app.starts_of("feeds/2")), (2, 1));
        Ok(())
    });
}
