//! Two versions of a service apply the same revision of a list, and the type of the arguments differs between them.

use haulout::testing::{Cluster, seeds};
use haulout::{ApplyError, BoxError, Child, ChildContext, ChildSpec, Epoch, Supervisor, Which};
use serde::{Deserialize, Serialize};

use crate::secs;

#[derive(Serialize, Deserialize)]
struct OldLink {
    port: u16,
    #[serde(default)]
    legacy: bool,
}

#[derive(Serialize, Deserialize)]
struct NewLink {
    #[serde(default)]
    batch: u32,
    port: u16,
}

impl Child for OldLink {
    const KIND: &'static str = "link";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

impl Child for NewLink {
    const KIND: &'static str = "link";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

/// A node, and how its version writes a child.
struct Version {
    supervisor: Supervisor,
    spec: fn(&str, u16) -> ChildSpec,
}

type Row = (&'static str, u16);

const ROWS: [Row; 3] = [("links/a", 1), ("links/b", 2), ("links/c", 3)];

impl Version {
    /// Returns how many children were started, updated, terminated and left unchanged.
    async fn apply(&self, revision: u64, rows: &[Row]) -> Result<[usize; 4], ApplyError> {
        let children = rows.iter().map(|(id, port)| (self.spec)(id, *port));
        let applied = self.supervisor.apply("links", revision, children).await?;
        Ok([applied.started, applied.updated, applied.terminated, applied.unchanged])
    }

    async fn epochs(&self, cluster: &Cluster) -> Result<Vec<Epoch>, BoxError> {
        cluster.advance(secs(2)).await;
        let children = self.supervisor.which_children(Which::Global).await?;
        Ok(children.iter().map(|child| child.epoch).collect())
    }
}

/// Runs a test in which one version has applied revision 1: with each version as the first, and without and with a store.
fn with_two_versions(test: impl AsyncFn(&Cluster, &Version, &Version) -> Result<(), BoxError>) {
    for (is_old_first, has_store) in [(true, false), (false, false), (true, true), (false, true)] {
        seeds(1, async |cluster| {
            let scope = async move |host: haulout::testing::Host| {
                let scope = haulout::Node::builder(host.config()).start().await?.scope("s");
                Ok::<_, BoxError>(if has_store { scope.store(host.store()) } else { scope })
            };
            let old =
                cluster.start(1, async move |host| Ok(scope(host).await?.kind::<OldLink>().join().await?)).await?;
            let new =
                cluster.start(1, async move |host| Ok(scope(host).await?.kind::<NewLink>().join().await?)).await?;
            let old = Version {
                supervisor: old[0].supervisor(),
                spec: |id, port| ChildSpec::new(id, &OldLink { port, legacy: true }).unwrap(),
            };
            let new = Version {
                supervisor: new[0].supervisor(),
                spec: |id, port| ChildSpec::new(id, &NewLink { batch: 8, port }).unwrap(),
            };
            let (first, second) = if is_old_first { (&old, &new) } else { (&new, &old) };
            assert_eq!(first.apply(1, &ROWS).await, Ok([3, 0, 0, 0]));
            cluster.advance(secs(2)).await;
            test(&cluster, first, second).await
        });
    }
}

/// Goal: both versions can apply the same revision in turn, and no child restarts.
#[test]
fn a_list_that_is_equal_in_shared_fields_restarts_nothing() {
    with_two_versions(async |cluster, first, second| {
        let before = first.epochs(cluster).await?;
        for version in [second, first, second] {
            assert_eq!(version.apply(1, &ROWS).await, Ok([0, 0, 0, 3]));
        }
        assert_eq!(first.epochs(cluster).await?, before);
        Ok(())
    });
}

/// Goal: a list with other rows is still refused, also while a listed child is missing.
#[test]
fn a_list_that_differs_in_more_is_refused() {
    with_two_versions(async |cluster, first, second| {
        let [a, b, c] = ROWS;
        let d = ("links/d", 3);
        let others: [&[Row]; 5] = [&[a, b], &[a, b, c, d], &[a, b, d], &[a, b, ("links/c", 4)], &[]];
        for is_missing in [false, true] {
            if is_missing {
                second.supervisor.terminate_child("links/c").await?;
            }
            let before = first.epochs(cluster).await?;
            for rows in others {
                assert_eq!(second.apply(1, rows).await, Err(ApplyError::SameRevision { revision: 1 }), "{rows:?}");
            }
            assert_eq!(first.epochs(cluster).await?, before);
        }
        Ok(())
    });
}

/// Goal: the other version undoes manual changes as the first would, and the first then finds nothing to do.
#[test]
fn the_other_version_repairs_the_set() {
    with_two_versions(async |cluster, first, second| {
        second.supervisor.terminate_child("links/a").await?;
        second.supervisor.update_child((second.spec)("links/b", 99)).await?;
        second.supervisor.start_child((second.spec)("links/by-hand", 99)).await?;
        assert_eq!(second.apply(1, &ROWS).await, Ok([1, 1, 1, 1]));
        let repaired = first.epochs(cluster).await?;
        for (id, _) in ROWS {
            first.supervisor.wait_until_running(id, secs(1)).await?;
        }
        assert_eq!(first.apply(1, &ROWS).await, Ok([0, 0, 0, 3]));
        assert_eq!(first.epochs(cluster).await?, repaired);
        Ok(())
    });
}

/// Goal: one version finishes a revision that the other has only begun. Method: one child has the second version's arguments, as if the
/// first had not got to it.
#[test]
fn a_partly_applied_revision_is_finished() {
    with_two_versions(async |cluster, first, second| {
        second.supervisor.update_child((second.spec)("links/b", 2)).await?;
        assert_eq!(second.apply(1, &ROWS).await, Ok([0, 1, 0, 2]));
        cluster.advance(secs(2)).await;
        assert_eq!(first.apply(1, &ROWS).await, Ok([0, 0, 0, 3]));
        Ok(())
    });
}

/// Goal: the next revision gives the children the fields of the version that applies it.
#[test]
fn a_higher_revision_updates_the_arguments() {
    with_two_versions(async |cluster, first, second| {
        assert_eq!(second.apply(2, &ROWS).await, Ok([0, 3, 0, 0]));
        cluster.advance(secs(2)).await;
        assert_eq!(first.apply(2, &ROWS).await, Ok([0, 0, 0, 3]));
        Ok(())
    });
}
