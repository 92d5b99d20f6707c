//! How long a leave takes while the store is down, what it says meanwhile, and what it returns.
//!
//! The actors have a type of task, so the timeout of each leave is 100 s.

use std::assert_matches;
use std::time::Duration;

use haulout::testing::{Cluster, Host, TestNode};
use haulout::{BoxError, ChildContext, ChildSpec, LeaveError};

use crate::actors::monitoring::warnings;
use crate::scripted_tasks::Step::Sleep;
use crate::scripted_tasks::{Exclusive, Late, Order, Plain, saved, start, start_nodes};
use crate::{secs, seeds};

/// Lets the node of a child leave, and brings the store back after `outage`. Returns the result, and how long the leave has taken.
async fn leave_during(cluster: &Cluster, id: &str, outage: Duration) -> (Result<(), LeaveError>, Duration) {
    let node = cluster.node_of("s", id);
    let began = cluster.elapsed();
    let leave = async {
        let result = node.leave().await;
        (result, cluster.elapsed() - began)
    };
    let restore = async {
        cluster.advance(outage).await;
        cluster.store().up();
    };
    tokio::join!(leave, restore).0
}

#[track_caller]
fn assert_unsaved(result: Result<(), LeaveError>, id: &str) {
    let Err(LeaveError::SavesUnfinished { children }) = &result else { panic!("{result:?}") };
    assert_eq!(Vec::from_iter(children.iter().map(ToString::to_string)), [id]);
}

#[test]
fn explain_says_what_the_stop_of_a_child_on_another_node_waits_for() {
    seeds(1, async |cluster| {
        let (client, _) = start_nodes(&cluster, 2).await?;
        client.actor::<Plain>("a").call(start("long", [Sleep(30)])).await?;
        let leaving = cluster.node_of("s", "plain/a");
        let staying = cluster.nodes().into_iter().find(|node| node.name() != leaving.name()).unwrap();
        let explain = async {
            cluster.advance(secs(10)).await;
            staying.supervisor().explain("plain/a").await
        };
        let (left, explanation) = tokio::join!(leaving.leave(), explain);
        left?;
        let summary = explanation?.summary;
        assert!(summary.contains("; its stop waits for its tasks to end (at most 8"), "{summary}");
        Ok(())
    });
}

#[test]
fn a_leave_that_waits_for_the_store_logs_that() {
    seeds(1, async |cluster| {
        warnings("");
        let (client, _) = start_nodes(&cluster, 1).await?;
        client.actor::<Plain>("a").call(Order::Touch).await?;
        // Right after a commit, a stop would take the store for working.
        cluster.advance(secs(1)).await;
        cluster.store().down();
        leave_during(&cluster, "plain/a", secs(8)).await.0?;
        let lines = warnings("the leave waits for the store");
        assert_matches!(&lines[..], [line] if line.contains("plain/a"));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn actors_with_nothing_to_save_hold_a_leave_up_for_ten_seconds() {
    for nodes in [1, 3] {
        seeds(2, async move |cluster| {
            let (client, _) = start_nodes(&cluster, nodes).await?;
            for key in 0..6 {
                client.actor::<Plain>(key).call(Order::Touch).await?;
                client.actor::<Plain>(key + 10).call(Order::TouchIn(20)).await?;
            }
            cluster.advance(secs(15)).await;
            for key in 20..26 {
                client.actor::<Plain>(key).call(Order::Touch).await?;
                client.actor::<Late>(key).call(Order::Touch).await?;
                client.actor::<Exclusive>(key).call(Order::Touch).await?;
            }
            cluster.store().down();
            let (result, lasted) = leave_during(&cluster, "plain/20", secs(120)).await;
            assert!(
                result.is_ok() && (secs(10)..secs(20)).contains(&lasted),
                "{nodes} nodes: {result:?} after {lasted:?}"
            );
            Ok(())
        });
    }
}

/// Starts a node with a plain child that saves 7 at its stop, or after `early`, and ends if that fails. Then the store goes down.
async fn saver_in_outage(cluster: &Cluster, spec: ChildSpec, early: Option<Duration>) -> Result<(), BoxError> {
    async fn saver(ctx: ChildContext, early: Option<Duration>) -> Result<(), BoxError> {
        ctx.load::<u8>().await?;
        match early {
            Some(after) => tokio::time::sleep(after).await,
            None => _ = ctx.stopping().await,
        }
        ctx.save(&7_u8).await?;
        ctx.stopping().await;
        Ok(())
    }
    let service = async move |host: Host| {
        let scope = host.scope("s").await?.actor::<Plain>();
        Ok(scope.kind_fn("saver", move |ctx, _| saver(ctx, early)).join().await?)
    };
    cluster.start(1, service).await?;
    cluster.client("s").await?.start_child(spec).await?;
    cluster.advance(secs(1)).await;
    cluster.store().down();
    Ok(())
}

#[test]
#[ignore = "slow"]
fn a_plain_child_that_saves_holds_a_leave_up_until_the_store_is_back() {
    for early in [None, Some(secs(2))] {
        seeds(1, async move |cluster| {
            saver_in_outage(&cluster, ChildSpec::raw("saver", "saver", "")?, early).await?;
            leave_during(&cluster, "saver", secs(60)).await.0?;
            assert_eq!(cluster.store().saved::<u8>("saver")?, Some(7), "{early:?}");
            Ok(())
        });
    }
}

#[test]
fn a_leave_reports_the_save_that_an_exclusive_child_has_lost_with_its_lease() {
    seeds(1, async |cluster| {
        saver_in_outage(&cluster, ChildSpec::raw("saver", "saver", "")?.exclusive()?, None).await?;
        assert_unsaved(leave_during(&cluster, "saver", secs(60)).await.0, "saver");
        Ok(())
    });
}

/// Lets the node of an actor leave while its commit waits for the store, which is back after `outage` seconds.
fn assert_commit_is_kept_or_reported(nodes: usize, outage: u64) {
    seeds(1, async move |cluster| {
        let (client, _) = start_nodes(&cluster, nodes).await?;
        let actor = client.actor::<Plain>("a");
        actor.call(Order::Touch).await?;
        cluster.store().down();
        assert!(actor.call(Order::Touch).within(secs(3)).await.is_err());
        let (result, lasted) = leave_during(&cluster, "plain/a", secs(outage)).await;
        if outage < 100 {
            assert_eq!((result, saved(&cluster, "plain/a").touches), (Ok(()), 2));
        } else {
            assert_unsaved(result, "plain/a");
            assert!((secs(100)..secs(115)).contains(&lasted), "{lasted:?}");
        }
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_leave_waits_for_the_commit_of_an_actor_or_reports_it() {
    assert_commit_is_kept_or_reported(1, 60);
    assert_commit_is_kept_or_reported(1, 120);
}

#[test]
#[ignore = "slow"]
fn a_leave_waits_for_a_commit_beside_other_nodes_too() {
    assert_commit_is_kept_or_reported(3, 60);
    assert_commit_is_kept_or_reported(3, 200);
}

#[test]
fn a_leave_reports_the_commit_that_an_exclusive_actor_has_lost_with_its_lease() {
    seeds(1, async |cluster| {
        let (client, _) = start_nodes(&cluster, 1).await?;
        let actor = client.actor::<Exclusive>("a");
        actor.call(Order::Touch).await?;
        cluster.store().down();
        assert!(actor.call(Order::Touch).within(secs(1)).await.is_err());
        let (result, _) = leave_during(&cluster, "exclusive/a", secs(60)).await;
        assert_unsaved(result, "exclusive/a");
        Ok(())
    });
}

/// Method: the store is slow when an alarm is due, so that at one of the offsets the commit waits behind the fetch of that alarm.
#[test]
fn a_leave_reports_a_commit_that_was_queued_behind_a_fetch() {
    for offset in [0, 300, 600, 900] {
        seeds(1, async move |cluster| {
            let (client, _) = start_nodes(&cluster, 1).await?;
            let actor = client.actor::<Exclusive>("a");
            actor.call(Order::TouchIn(3)).await?;
            cluster.advance(secs(2)).await;
            cluster.store().slow(Duration::from_millis(500));
            cluster.advance(Duration::from_millis(900 + offset)).await;
            cluster.store().down();
            cluster.advance(Duration::from_millis(500)).await;
            assert!(actor.call(Order::Touch).within(Duration::from_millis(500)).await.is_err());
            assert_unsaved(leave_during(&cluster, "exclusive/a", secs(40)).await.0, "exclusive/a");
            Ok(())
        });
    }
}

/// Method: a slow store goes down at several moments after a call has started an actor, so that at one of them its first fetch is open.
#[test]
fn a_fetch_of_messages_does_not_hold_a_leave_up_until_its_deadline() {
    for offset in [700, 1_200, 1_700, 2_500] {
        seeds(1, async move |cluster| {
            let (client, _) = start_nodes(&cluster, 1).await?;
            client.actor::<Plain>("a").call(Order::Touch).await?;
            cluster.leave_all().await?;
            cluster.restart_stopped().await?;
            cluster.advance(secs(3)).await;
            let actor = cluster.client("s").await?.actor::<Plain>("a");
            cluster.store().slow(Duration::from_millis(500));
            _ = actor.call(Order::Count).within(Duration::from_millis(offset)).await;
            cluster.store().down();

            let node = cluster.nodes().into_iter().find(TestNode::is_running).unwrap();
            let began = cluster.elapsed();
            node.leave().await?;
            let lasted = cluster.elapsed() - began;
            assert!(lasted < secs(25), "at {offset} ms: {lasted:?}");
            Ok(())
        });
    }
}

#[test]
fn an_actor_moves_on_if_only_its_leaving_node_is_cut_off_from_the_store() {
    seeds(1, async |cluster| {
        let (client, _) = start_nodes(&cluster, 3).await?;
        let actor = client.actor::<Plain>("a");
        actor.call(Order::Touch).await?;
        let node = cluster.node_of("s", "plain/a");
        cluster.advance(secs(1)).await;
        cluster.store().cut_off(&node);
        assert!(actor.call(Order::Touch).within(secs(1)).await.is_err());

        let began = cluster.elapsed();
        let write_again = async {
            while actor.call(Order::Touch).within(secs(1)).await.is_err() && cluster.elapsed() - began < secs(120) {
                cluster.advance(Duration::from_millis(100)).await;
            }
            cluster.elapsed() - began
        };
        let (left, down_for) = tokio::join!(node.leave(), write_again);
        assert_unsaved(left, "plain/a");
        assert!(down_for < secs(25), "{down_for:?}");
        Ok(())
    });
}
