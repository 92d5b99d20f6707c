//! Sets of children that are applied as a whole.

use haulout::{Applied, ApplyError, ChildSpec, Started};

use crate::support::cluster::ids;
use crate::support::{Act, Cluster, soon};

fn in_set(cluster: &Cluster, names: &[&str], note: &str) -> Vec<ChildSpec> {
    names.iter().map(|name| cluster.journal.noted(&format!("mail/{name}"), Act::Live, note)).collect()
}

/// Goal: every node of a service may apply its list when it starts, and a new version replaces it. Method: all nodes at once, twice; then a
/// node of the old version starts again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_may_apply_its_list() {
    let mut cluster = Cluster::of(3).await;
    let beside = ids(1).remove(0);
    assert_eq!(cluster[0].supervisor.start_child(cluster.journal.spec(&beside, Act::Live)).await, Ok(Started::New));
    let versions = [(1, in_set(&cluster, &["a", "b", "c"], "")), (2, in_set(&cluster, &["b", "c", "d"], ""))];
    for (revision, list) in &versions {
        let calls = cluster.members.iter().map(|member| member.supervisor.apply("mail", *revision, list.clone()));
        let calls: tokio::task::JoinSet<_> = calls.map(IntoFuture::into_future).collect();
        for applied in soon("all are answered", calls.join_all()).await {
            applied.expect("one list for each revision");
        }
        let mut running: Vec<_> = list.iter().map(|child| child.id().to_string()).collect();
        running.push(beside.clone());
        cluster.quiet(&running).await;
    }
    let outdated = cluster[1].supervisor.apply("mail", 1, versions[0].1.clone()).await;
    assert_eq!(outdated, Err(ApplyError::Outdated { revision: 2 }));
    let changed = in_set(&cluster, &["b", "c", "d"], "changed");
    let refused = cluster[2].supervisor.apply("mail", 2, changed.clone()).await;
    assert_eq!(refused, Err(ApplyError::SameRevision { revision: 2 }));
    let applied: Applied = cluster[2].supervisor.apply("mail", 3, changed).await.expect("a higher revision");
    assert_eq!(applied.to_string(), "0 started, 3 updated, 0 terminated, 0 unchanged");
    cluster.quiet(&["mail/b", "mail/c", "mail/d", &beside]).await;
    assert_eq!(cluster.journal.runs_of(&beside).len(), 1);
    // It is in both revisions, and restarted only when its arguments changed.
    assert_eq!(cluster.journal.runs_of("mail/b").len(), 2);
    cluster.journal.assert_no_overlap();
    cluster.end().await;
}
