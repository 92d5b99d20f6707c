//! Watching children, through nodes and through a client.

use haulout::{
    ChildContext, ChildRef, ChildSpec, ChildStatus, ChildWatch, Client, Location, Outcome, Restart, Security,
    Unavailable,
};

use crate::support::accounts::*;
use crate::support::cluster::SCOPE;
use crate::support::{Cluster, Member, soon};

/// Returns the next run that the watch reports.
pub(crate) async fn next_run(watch: &mut ChildWatch) -> Location {
    loop {
        match soon("the child changes", watch.next()).await {
            Ok(ChildStatus::Running(location)) => return location,
            Ok(ChildStatus::NotRunning(_)) => {}
            other => panic!("expected a run, but the watch reported {other:?}"),
        }
    }
}

/// Returns a handle from a client, followed by one from each node.
async fn handles(cluster: &Cluster, id: &str) -> Vec<ChildRef> {
    let client = Client::connect(cluster.config.clone(), SCOPE).await.unwrap();
    [client.child(id)].into_iter().chain(cluster.members.iter().map(|member| member.supervisor.child(id))).collect()
}

/// Returns the location that all watches report next.
async fn agreed(watches: &mut [ChildWatch]) -> Location {
    let mut reported = Vec::new();
    for watch in watches {
        reported.push(next_run(watch).await);
    }
    reported.dedup();
    assert_eq!(reported.len(), 1, "{reported:?}");
    reported.remove(0)
}

/// Goal: every watcher follows a child through its life. Method: it is started, crashes, loses its node and is terminated.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watchers_follow_a_child() {
    let mut cluster = accounts(3, Security::default()).await;
    let children = handles(&cluster, "a").await;
    let mut watches: Vec<_> = children.iter().map(ChildRef::watch).collect();
    for watch in &mut watches {
        assert_eq!(soon("the watch reports it", watch.next()).await, Ok(ChildStatus::Gone));
    }
    cluster[0].start_running(account("a")).await;
    let first = agreed(&mut watches).await;
    children[0].call(Odd::Panic).await.unwrap_err();
    let second = agreed(&mut watches).await;
    assert!(second.node == first.node && second.epoch > first.epoch, "{first:?}, then {second:?}");

    let mut of_runner = watches.remove(1 + cluster.names().iter().position(|name| **name == *first.node).unwrap());
    cluster.take(&first.node).node.leave().await.unwrap();
    assert_eq!(of_runner.next().await, Err(Unavailable::NodeGone.into()));
    assert_ne!(agreed(&mut watches).await.node, first.node);
    cluster[0].supervisor.terminate_child("a").await.unwrap();
    assert_eq!(soon("it ends", children[0].ended()).await, Ok(None));
}

/// Goal: the outcome of a job is reported on every node, however short the job was. Method: jobs with the same id that fail at once are
/// started on each node in turn, and awaited on all.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_watcher_learns_the_outcome_of_a_job() {
    let job = |_: ChildContext, args: bytes::Bytes| async move { Err(String::from_utf8_lossy(&args).into()) };
    let mut cluster = Cluster::empty();
    for number in 0..3 {
        let config = cluster.config_of(number);
        cluster.members.push(Member::start(config, |scope| scope.kind_fn("job", job)).await);
    }
    cluster.know_each_other().await;
    let jobs = handles(&cluster, "job").await;
    for number in 0..30 {
        let spec = ChildSpec::raw("job", "job", number.to_string()).unwrap().restart(Restart::Temporary);
        cluster[number % 3].supervisor.start_child(spec).await.unwrap();
        for job in &jobs {
            assert_eq!(soon("it ends", job.ended()).await, Ok(Some(Outcome::Error(number.to_string().into()))));
        }
    }
}
