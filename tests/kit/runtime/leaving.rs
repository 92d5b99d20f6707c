//! Leaves that wait for children which are slow to stop, and how other members report a leave.

use std::assert_matches;
use std::time::Duration;

use haulout::{Event, StartError, Unavailable};
use tokio::sync::broadcast::error::RecvError;

use super::in_virtual_time;
use crate::bank::{Deposit, account, accounts};
use crate::support::cluster::{event, ids};
use crate::support::journal::Run;
use crate::support::{Act, Cluster, require, soon, until};

/// Goal: a leaving node accepts no more starts, but the others do. Method: a child that is slow to stop prolongs a leave. Meanwhile a start
/// is refused there and accepted elsewhere, and a second leave returns the outcome of the first.
#[test]
fn a_leaving_node_refuses_new_starts_and_names_the_reason() {
    in_virtual_time(async || {
        let mut cluster = Cluster::of(2).await;
        let ids = ids(8);
        cluster.run_children(&ids, &Act::Linger(Duration::from_secs(1))).await;
        let leaver = cluster.take("n1");
        let node = leaver.node.clone();
        let leaving = tokio::spawn(async move { node.leave().await });
        cluster[0].lists("child-0", |_| true).await;
        until("it leaves", async || {
            let members = cluster[0].supervisor.members().borrow().clone();
            require(members.iter().any(|member| member.draining), || format!("{members:?}"))
        })
        .await;
        let refused = leaver.supervisor.start_child(cluster.journal.spec("late", Act::Live)).await;
        assert_eq!(refused, Err(StartError::Unavailable(Unavailable::Leaving)));
        assert_eq!(soon("it leaves", leaving).await.unwrap(), Ok(()));
        assert_eq!(leaver.node.leave().await, Ok(()));
        cluster.quiet(&ids).await;
        cluster.journal.assert_no_overlap();
        cluster.end().await;
    });
}

/// Goal: children stop after the children that depend on them, and the caller of `leave` can follow the progress. Method: consumers take
/// 0.3 s to stop and writers stop at once. One of two nodes leaves.
#[test]
fn children_of_lower_stages_go_first() {
    in_virtual_time(async || {
        let mut cluster = Cluster::of(2).await;
        let ids = ids(16);
        for (number, id) in ids.iter().enumerate() {
            let spec = match number % 2 {
                0 => cluster.journal.spec(id, Act::Linger(Duration::from_millis(300))).leave_stage(-1).unwrap(),
                _ => cluster.journal.spec(id, Act::Live),
            };
            cluster[0].supervisor.start_child(spec).await.unwrap();
        }
        let places = cluster.quiet(&ids).await;
        let of = places.values().filter(|node| *node == "n1").count() as u64;
        let leaver = cluster.take("n1");
        let mut events = leaver.supervisor.events();
        soon("it leaves", leaver.node.leave()).await.unwrap();
        let mut reported = Vec::new();
        loop {
            match soon("its events end with it", events.recv()).await {
                Ok(Event::LeaveUnderWay { left, of, waits_for }) => reported.push((left, of, waits_for)),
                Ok(_) => {}
                Err(RecvError::Closed) => break,
                Err(lagged) => panic!("{lagged}"),
            }
        }
        assert_eq!((reported.first(), reported.last()), (Some(&(of, of, None)), Some(&(0, of, None))), "{reported:?}");
        cluster.quiet(&ids).await;
        cluster.journal.assert_no_overlap();
        let ran_there = cluster.journal.runs().into_iter().filter(|run| run.node == "n1");
        let (consumers, writers): (Vec<_>, Vec<_>) =
            ran_there.partition(|run| ids.iter().step_by(2).any(|consumer| *consumer == run.id));
        let ends = |runs: &[Run]| runs.iter().map(|run| run.ended.expect("it has left")).collect::<Vec<_>>();
        let consumers = ends(&consumers);
        let writers = ends(&writers);
        assert!(!consumers.is_empty() && !writers.is_empty(), "the node had children of one stage only");
        assert!(consumers.iter().max() < writers.iter().min(), "{consumers:?}, {writers:?}");
        cluster.end().await;
    });
}

/// Goal: a leave is reported as one, and the crash of a drained node is not. Method: the kit's network reorders the last datagrams.
#[test]
fn only_a_member_that_has_left_is_reported_as_left() {
    haulout::testing::seeds(3, async |cluster| {
        let nodes = cluster.start(4, accounts).await?;
        let mut events = nodes[0].supervisor().events();
        nodes[1].leave().await?;
        nodes[2].leave().await?;
        nodes[0].supervisor().drain(nodes[3].name()).await?;
        cluster.advance(Duration::from_millis(100)).await;
        nodes[3].crash();
        for expected in [true, true, false] {
            let down = event(&mut events, "a member is down", |event| matches!(event, Event::MemberDown(_))).await;
            assert_matches!(&down, Event::MemberDown(member) if member.left == expected);
        }
        Ok(())
    });
}

#[test]
fn a_member_that_crashes_with_children_while_it_leaves_has_not_left() {
    haulout::testing::seeds(1, async |cluster| {
        let nodes = cluster.start(2, accounts).await?;
        cluster.client("bank").await?.on_demand(account("a")).call(Deposit { key: 1 }).await?;
        let leaver = cluster.node_of("bank", "a");
        let mut events = nodes.iter().find(|node| **node != leaver).unwrap().supervisor().events();
        // The account can't move while the store is down.
        cluster.store().down();
        cluster.advance(Duration::from_millis(100)).await;
        assert!(tokio::time::timeout(Duration::from_secs(1), leaver.leave()).await.is_err());
        leaver.crash();
        let down = event(&mut events, "it is down", |event| matches!(event, Event::MemberDown(_))).await;
        assert_matches!(&down, Event::MemberDown(member) if member.draining && !member.left);
        Ok(())
    });
}

/// Goal: a leave that is dropped after its first poll goes on, and later calls return its outcome.
#[test]
fn a_leave_begins_at_its_first_poll() {
    in_virtual_time(async || {
        let mut cluster = Cluster::of(2).await;
        let ids = ids(8);
        cluster.run_children(&ids, &Act::Linger(Duration::from_secs(1))).await;
        let leaver = cluster.take("n1");
        tokio::select! {
            biased;
            _ = leaver.node.leave() => unreachable!("its children take a second"),
            () = std::future::ready(()) => {}
        }
        until("it has left", async || require(leaver.node.lateness().is_err(), || "it is there".into())).await;
        assert_eq!(leaver.node.leave().await, Ok(()));
        assert_eq!(leaver.node.leave().await, Ok(()));
        cluster.quiet(&ids).await;
        cluster.end().await;
    });
}
