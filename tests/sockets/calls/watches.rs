//! Watching children, through nodes and through a client.

use haulout::{
    ChildContext, ChildRef, ChildSpec, ChildStatus, ChildWatch, Client, Location, Outcome, Restart, Security,
    Unavailable,
};

use crate::support::accounts::*;
use crate::support::cluster::SCOPE;
use crate::support::{Cluster, Member, soon};

/// The next run that is told of.
pub(crate) async fn next_run(watch: &mut ChildWatch) -> Location {
    loop {
        match soon("the child changes", watch.next()).await {
            Ok(ChildStatus::Running(location)) => return location,
            Ok(ChildStatus::NotRunning(_)) => {}
            other => panic!("it should run, and {other:?} is told"),
        }
    }
}

/// Of a client, then of each node.
async fn handles(cluster: &Cluster, id: &str) -> Vec<ChildRef> {
    let client = Client::connect(cluster.config.clone(), SCOPE).await.unwrap();
    [client.child(id)].into_iter().chain(cluster.members.iter().map(|member| member.supervisor.child(id))).collect()
}

/// Where all of them are told next that the child runs.
async fn agreed(watches: &mut [ChildWatch]) -> Location {
    let mut told = Vec::new();
    for watch in watches {
        told.push(next_run(watch).await);
    }
    told.dedup();
    assert_eq!(told.len(), 1, "{told:?}");
    told.remove(0)
}

/// Goal: every watcher follows a child through its life. Method: it is started, crashes, loses its node and is terminated.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watchers_follow_a_child() {
    let mut cluster = accounts(3, Security::default()).await;
    let children = handles(&cluster, "a").await;
    let mut watches: Vec<_> = children.iter().map(ChildRef::watch).collect();
    for watch in &mut watches {
        assert_eq!(soon("it is told", watch.next()).await, Ok(ChildStatus::Gone));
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

/// Goal: the outcome of a job is told everywhere, however short it was. Method: jobs that fail at once are started on one node after the
/// other, under one id, and awaited through all.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everybody_hears_how_a_job_has_ended() {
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
