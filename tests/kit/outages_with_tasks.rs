//! Tasks through an outage of the store in which no process fails.

use std::assert_matches;

use haulout::CallError;

use crate::scripted_tasks::Step::Sleep;
use crate::scripted_tasks::{Exclusive, Order, Plain, saved, start, start_nodes};
use crate::{secs, seeds};

#[test]
#[ignore = "slow"]
fn tasks_run_once_whether_they_end_during_an_outage_or_after_it() {
    seeds(3, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 3).await?;
        for key in 0..6 {
            client.actor::<Plain>(key).call(start("short", [Sleep(5)])).await?;
            client.actor::<Plain>(key + 10).call(start("long", [Sleep(120)])).await?;
        }
        cluster.store().down();
        for key in 10..16 {
            let touched = client.actor::<Plain>(key).call(Order::Touch).await;
            assert_matches!(touched, Err(CallError::InDoubt(_)));
        }
        cluster.advance(secs(40)).await;
        cluster.store().up();
        cluster.advance(secs(10)).await;
        assert!((0..6).all(|key| saved(&cluster, &format!("plain/{key}")).results == ["short"]));
        cluster.advance(secs(50)).await;
        for key in 10..16 {
            let state = saved(&cluster, &format!("plain/{key}"));
            assert_eq!((state.results, state.touches), (vec!["long".to_owned()], 1));
        }
        assert_eq!((attempts.of("short"), attempts.of("long")), (6, 6));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn reads_of_rows_and_keys_and_fetches_of_alarms_wait_for_the_store_too() {
    seeds(2, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 2).await?;
        for key in ["row", "key", "alarm"] {
            client.actor::<Plain>(key).call(start("long", [Sleep(100)])).await?;
        }
        client.actor::<Plain>("result").call(start("reading", [Sleep(5)])).await?;
        client.actor::<Plain>("alarm").call(Order::TouchIn(1)).await?;
        cluster.store().down();
        assert!(client.actor::<Plain>("row").call(Order::ReadRow).await.is_err());
        assert!(client.actor::<Plain>("key").call(Order::Touch).key("once").await.is_err());
        cluster.advance(secs(70)).await;
        cluster.store().up();
        client.actor::<Plain>("key").call(Order::Touch).key("once").within(secs(15)).await?;
        cluster.advance(secs(30)).await;
        assert_eq!((attempts.of("long"), attempts.of("reading")), (3, 1));
        assert_eq!(saved(&cluster, "plain/result").results, ["reading"]);
        assert_eq!((saved(&cluster, "plain/key").touches, saved(&cluster, "plain/alarm").touches), (1, 1));
        Ok(())
    });
}

#[test]
fn a_task_whose_start_is_committed_only_after_the_outage_runs_once() {
    seeds(1, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 1).await?;
        let actor = client.actor::<Plain>("a");
        actor.call(Order::Touch).await?;
        cluster.store().down();
        assert!(actor.call(Order::Touch).await.is_err());
        assert!(actor.call(start("late", [Sleep(1)])).within(secs(1)).await.is_err());
        cluster.advance(secs(40)).await;
        assert_eq!(attempts.of("late"), 0);
        cluster.store().up();
        cluster.advance(secs(15)).await;
        assert_eq!((attempts.of("late"), saved(&cluster, "plain/a").results.len()), (1, 1));
        Ok(())
    });
}

#[test]
fn an_actor_whose_tasks_have_ended_still_gives_its_commit_up() {
    seeds(1, async |cluster| {
        let (client, _) = start_nodes(&cluster, 1).await?;
        let actor = client.actor::<Plain>("a");
        actor.call(start("short", [Sleep(1)])).await?;
        cluster.advance(secs(2)).await;
        cluster.store().down();
        let began = cluster.elapsed();
        assert!(actor.call(Order::Touch).within(secs(60)).await.is_err());
        assert!(cluster.elapsed() - began < secs(20));
        Ok(())
    });
}

#[test]
fn an_exclusive_actor_ends_with_its_lease() {
    seeds(1, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 1).await?;
        client.actor::<Exclusive>("a").call(start("long", [Sleep(60)])).await?;
        cluster.store().down();
        cluster.advance(secs(40)).await;
        cluster.store().up();
        cluster.advance(secs(90)).await;
        assert_eq!((attempts.of("long"), saved(&cluster, "exclusive/a").results.len()), (2, 1));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_leave_during_an_outage_waits_for_the_store_until_its_timeout() {
    for (outage, attempts_made) in [(40, 1), (200, 2)] {
        seeds(1, async move |cluster| {
            let (client, attempts) = start_nodes(&cluster, 1).await?;
            client.actor::<Plain>("a").call(start("short", [Sleep(5)])).await?;
            cluster.store().down();
            let began = cluster.elapsed();
            let leave = async {
                _ = cluster.leave_all().await;
                cluster.elapsed() - began
            };
            let restore = async {
                cluster.advance(secs(outage)).await;
                cluster.store().up();
            };
            let (lasted, ()) = tokio::join!(leave, restore);
            assert!(lasted < secs(outage.min(100) + 10), "{lasted:?}");
            cluster.restart_stopped().await?;
            cluster.advance(secs(20)).await;
            assert_eq!((attempts.of("short"), saved(&cluster, "plain/a").results.len()), (attempts_made, 1));
            Ok(())
        });
    }
}

#[test]
fn a_restart_during_an_outage_ends_the_run() {
    seeds(1, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 1).await?;
        client.actor::<Plain>("a").call(start("short", [Sleep(5)])).await?;
        cluster.store().down();
        cluster.advance(secs(20)).await;
        client.restart_child("plain/a").await?;
        cluster.advance(secs(20)).await;
        cluster.store().up();
        cluster.advance(secs(60)).await;
        assert_eq!((attempts.of("short"), saved(&cluster, "plain/a").results.len()), (2, 1));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_terminate_during_an_outage_neither_loses_a_task_nor_applies_its_result_twice() {
    seeds(2, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 2).await?;
        client.actor::<Plain>("a").call(start("short", [Sleep(5)])).await?;
        cluster.store().down();
        cluster.advance(secs(20)).await;
        assert!(client.terminate_child("plain/a").await.is_err());
        cluster.advance(secs(20)).await;
        cluster.store().up();
        cluster.advance(secs(90)).await;
        assert_eq!((attempts.of("short"), saved(&cluster, "plain/a").results.len()), (1, 1));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn the_actors_of_a_node_that_alone_is_cut_off_go_elsewhere() {
    for (cut_off_for, attempts_made) in [(14, 1), (60, 2)] {
        seeds(2, async move |cluster| {
            let (client, attempts) = start_nodes(&cluster, 3).await?;
            client.actor::<Plain>("a").call(start("short", [Sleep(1)])).await?;
            cluster.store().cut_off(&cluster.node_of("s", "plain/a"));
            cluster.advance(secs(cut_off_for)).await;
            if attempts_made == 1 {
                cluster.store().up();
                cluster.advance(secs(10)).await;
            }
            assert_eq!((attempts.of("short"), saved(&cluster, "plain/a").results.len()), (attempts_made, 1));
            Ok(())
        });
    }
}
