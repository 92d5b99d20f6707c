//! The status names what nobody runs or lists any more, and rows survive a release that can't run them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use haulout::testing::{Cluster, Host, TestNode};
use haulout::{BoxError, ChildContext, ChildSpec, Config, Node, Supervisor};

use crate::{secs, seeds};

async fn idle(ctx: ChildContext) -> Result<(), BoxError> {
    ctx.stopping().await;
    Ok(())
}

async fn problems(node: &TestNode) -> Result<Vec<String>, BoxError> {
    Ok(node.supervisor().status().await?.problems().into_iter().map(|problem| problem.text).collect())
}

/// Method: without seeds, the two roles share the store and never meet.
#[test]
fn a_scope_with_children_and_no_member_is_reported_by_the_other_scopes() {
    for (has_seeds, crashes) in [(true, true), (true, false), (false, true)] {
        seeds(3, async |cluster| {
            let role = move |name: &'static str| {
                async move |host: Host| {
                    let seeds = if has_seeds { host.config().seeds } else { Vec::new() };
                    let node = Node::builder(Config { seeds, ..host.config() }).start().await?;
                    let scope = node.scope(name).store(host.store());
                    Ok(if name == "workers" { scope.singleton("billing", idle) } else { scope }.join().await?)
                }
            };
            let web = cluster.start(1, role("web")).await?.remove(0);
            cluster.start(1, role("empty")).await?[0].leave().await?;
            let worker = cluster.start(1, role("workers")).await?.remove(0);
            assert_eq!(problems(&web).await?, [""; 0]);

            if crashes {
                worker.crash();
            } else {
                worker.leave().await?;
            }
            cluster.advance(secs(10)).await;
            let found = problems(&web).await?;
            assert!(
                found.iter().any(|text| text.starts_with("the scope workers has 1 child and no member")),
                "{found:?}"
            );
            worker.restart().await?;
            assert_eq!(problems(&web).await?, [""; 0]);
            Ok(())
        });
    }
}

#[test]
fn many_scopes_without_members_are_reported_from_a_slow_store() {
    seeds(1, async |cluster| {
        let web = async |host: Host| Ok(host.scope("web").await?.join().await?);
        let web = cluster.start(1, web).await?.remove(0);
        let tenants = async |host: Host| {
            let node = haulout::Node::builder(host.config()).start().await?;
            let mut scopes = Vec::new();
            for number in 0..30 {
                scopes.push(node.scope(format!("t{number}")).store(host.store()).singleton("one", idle).join().await?);
            }
            Ok(scopes.remove(0))
        };
        cluster.start(1, tenants).await?[0].crash();
        cluster.advance(secs(20)).await;
        cluster.store().slow(std::time::Duration::from_millis(20));
        let found = problems(&web).await?;
        assert!(found.iter().any(|text| text.starts_with("the scope t0 has 1 child and no member")), "{found:?}");
        Ok(())
    });
}

async fn worker(host: Host, ids: &[&str]) -> Result<Supervisor, BoxError> {
    let children = ids.iter().map(|id| ChildSpec::raw(*id, "mailbox", "").unwrap());
    Ok(host.scope("s").await?.kind_fn("mailbox", |ctx, _| idle(ctx)).children(children).join().await?)
}

#[test]
fn a_start_up_child_that_no_role_lists_is_reported() {
    seeds(3, async |cluster| {
        let web = async |host: Host| Ok(host.scope("s").await?.singleton("sitemap", idle).join().await?);
        let web = cluster.start(2, web).await?.remove(0);
        let old = cluster.start(2, |host| worker(host, &["sales", "former"])).await?;
        cluster.advance(secs(120)).await;
        assert_eq!(problems(&web).await?, [""; 0], "the lists of two roles may differ");

        for node in old {
            cluster.start(1, |host| worker(host, &["sales"])).await?;
            assert_eq!(problems(&web).await?, [""; 0], "and so may those of a deploy");
            node.leave().await?;
        }
        cluster.advance(secs(70)).await;
        let found = problems(&web).await?;
        assert!(
            found.len() == 1 && found[0].starts_with("former is a start-up child that no member lists"),
            "{found:?}"
        );
        web.supervisor().terminate_child("former").stopped(secs(10)).await?;
        assert_eq!(problems(&web).await?, [""; 0]);
        Ok(())
    });
}

#[test]
fn lists_that_stay_different_within_one_role_are_reported() {
    seeds(1, async |cluster| {
        let first = cluster.start(1, |host| worker(host, &["sales"])).await?.remove(0);
        cluster.start(1, |host| worker(host, &["sales", "support"])).await?;
        cluster.advance(secs(70)).await;
        let found = problems(&first).await?;
        assert!(found.len() == 1 && found[0].contains("have different start-up children"), "{found:?}");
        Ok(())
    });
}

struct Working(Arc<AtomicUsize>);

impl Drop for Working {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Returns a release with 30 rows of the type `A`.
fn release<A>(
    version: &'static str,
    works: bool,
    working: &Arc<AtomicUsize>,
) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + use<A>
where
    A: Default + serde::Serialize + serde::de::DeserializeOwned + Send + 'static,
{
    let working = working.clone();
    async move |host: Host| {
        let working = working.clone();
        let list = || async { Ok(Vec::from_iter((0..30).map(|id| (id, A::default())))) };
        let run = move |_, ctx| {
            let working = working.clone();
            async move {
                if !works {
                    return Err("no such column".into());
                }
                working.fetch_add(1, Ordering::SeqCst);
                let _working = Working(working);
                idle(ctx).await
            }
        };
        Ok(host.scope("s").await?.version(version).child_per_row("feeds", secs(600), list, run).join().await?)
    }
}

/// Replaces the old nodes while the new ones pass their check, beginning with that of the lister. Returns how many it has replaced.
async fn roll<F>(cluster: &Cluster, new: impl Fn() -> F) -> Result<usize, BoxError>
where
    F: AsyncFn(Host) -> Result<Supervisor, BoxError> + 'static,
{
    let mut old = cluster.nodes();
    old.sort_by_key(|node| node.name() != cluster.node_of("s", "feeds").name());
    for (replaced, node) in old.iter().enumerate() {
        if cluster.start(1, new()).await?[0].supervisor().ready_for_rollout().await.is_err() {
            return Ok(replaced);
        }
        node.leave().await?;
    }
    Ok(old.len())
}

#[test]
#[ignore = "slow"]
fn rows_of_a_new_type_return_to_the_old_nodes_only_if_the_release_is_broken() {
    for works in [false, true] {
        seeds(10, async |cluster| {
            let working = Arc::new(AtomicUsize::new(0));
            cluster.start(4, release::<()>("1", true, &working)).await?;
            cluster.advance(secs(60)).await;
            let replaced = roll(&cluster, || release::<i32>("2", works, &working)).await?;
            assert_eq!(replaced == 4, works);
            cluster.advance(secs(90)).await;
            // The new nodes try the lister again meanwhile, which must not stop the rows.
            for second in 0..if works { 1 } else { 400 } {
                assert_eq!(working.load(Ordering::SeqCst), 30, "after {second} s");
                cluster.advance(secs(1)).await;
            }
            let newest = cluster.nodes().pop().unwrap();
            assert_eq!(newest.supervisor().ready_for_rollout().await.is_ok(), works);
            Ok(())
        });
    }
}
