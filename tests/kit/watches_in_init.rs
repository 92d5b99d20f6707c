//! Children whose `init` watches a sibling, while they hold all start slots.

use std::time::Duration;

use haulout::testing::{Cluster, Host, seeds};
use haulout::{BoxError, Child, ChildContext, ChildSpec, ChildState, ChildStatus, Node, Restart, Supervisor, Which};
use serde::{Deserialize, Serialize};

use crate::{millis, secs};

/// Well below the 5 s after which a start gives up its slot.
const SOON: Duration = secs(2);
const WATCHERS: usize = 60;

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Part {
    Session,
    Migration,
    WaitsForSession,
    WaitsInAnotherTask,
    WaitsForMigration,
}

impl Child for Part {
    const KIND: &'static str = "part";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        let until_running = |mut watch: haulout::ChildWatch| async move {
            while !matches!(watch.next().await?, ChildStatus::Running(_)) {}
            Ok::<_, BoxError>(())
        };
        match self {
            Part::Session | Part::Migration => {}
            Part::WaitsForSession => until_running(ctx.child("sibling").watch()).await?,
            Part::WaitsInAnotherTask => tokio::spawn(until_running(ctx.child("sibling").watch())).await??,
            Part::WaitsForMigration => {
                while ctx.child("sibling").ended().await?.is_none() {
                    tokio::time::sleep(millis(100)).await;
                }
            }
        }
        Ok(())
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        if !matches!(self, Part::Migration) {
            ctx.stopping().await;
        }
        Ok(())
    }
}

async fn node(host: Host) -> Result<Supervisor, BoxError> {
    let mut config = host.config();
    config.limits.starting_max = 4;
    Ok(Node::builder(config).start().await?.scope("s").kind::<Part>().join().await?)
}

/// Starts two nodes, and watchers that take all their slots.
async fn start_watchers(cluster: &Cluster, watcher: Part) -> Result<Supervisor, BoxError> {
    let supervisor = cluster.start(2, node).await?[0].supervisor();
    for number in 0..WATCHERS {
        supervisor.start_child(ChildSpec::new(format!("watcher-{number}"), &watcher)?).await?;
    }
    cluster.advance(millis(200)).await;
    assert_eq!(running(&supervisor).await?, 0);
    Ok(supervisor)
}

async fn running(supervisor: &Supervisor) -> Result<usize, BoxError> {
    let children = supervisor.which_children(Which::Global).await?;
    Ok(children.iter().filter(|child| child.state == ChildState::Running).count())
}

/// Goal: a sibling starts although its watchers hold all slots, whichever task awaits the watch.
#[test]
fn a_watched_sibling_starts_ahead_of_its_watchers() {
    for watcher in [Part::WaitsForSession, Part::WaitsInAnotherTask] {
        seeds(2, async |cluster| {
            let supervisor = start_watchers(&cluster, watcher).await?;
            supervisor.start_child(ChildSpec::new("sibling", &Part::Session)?).await?;
            cluster.advance(SOON).await;
            assert_eq!(running(&supervisor).await?, WATCHERS + 1);
            Ok(())
        });
    }
}

/// Goal: the same holds for an `init` that waits for a job to end.
#[test]
fn a_job_starts_ahead_of_those_who_wait_for_its_end() {
    seeds(2, async |cluster| {
        let supervisor = start_watchers(&cluster, Part::WaitsForMigration).await?;
        supervisor.start_child(ChildSpec::new("sibling", &Part::Migration)?.restart(Restart::Transient)).await?;
        cluster.advance(SOON).await;
        assert_eq!(running(&supervisor).await?, WATCHERS);
        Ok(())
    });
}

/// Goal: a watch outside an `init` holds no slot, so it gets no priority. Method: the slots are held by watchers of another id.
#[test]
fn other_watches_do_not_use_the_reserve() {
    seeds(1, async |cluster| {
        let supervisor = start_watchers(&cluster, Part::WaitsForSession).await?;
        supervisor.start_child(ChildSpec::new("other", &Part::Session)?).await?;
        assert!(tokio::time::timeout(SOON, supervisor.child("other").ended()).await.is_err());
        assert_eq!(running(&supervisor).await?, 0);
        Ok(())
    });
}
