//! What is meant to run once does so: through firewalls, stops of all nodes, racing starts and crashes.

use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::rates::RateLimit;
use haulout::testing::Host;
use haulout::{
    BoxError, ChildContext, ChildSpec, Config, JoinScopeError, Node, Restart, StartError, Supervisor, Unavailable,
    Which,
};

use crate::{secs, seeds};

async fn idle(ctx: ChildContext) -> Result<(), BoxError> {
    ctx.stopping().await;
    Ok(())
}

/// Starts a node whose only seed is an address at which nothing listens, and returns whether it becomes ready.
fn readiness_alone(change: fn(&mut Config), has_kinds: bool, has_store: bool) -> Result<(), Unavailable> {
    let result = Arc::new(Mutex::new(None));
    seeds(1, async |cluster| {
        let result = result.clone();
        let service = async move |host: Host| {
            let mut nobody = host.config().bind;
            nobody.set_port(9);
            let mut config = Config { seeds: vec![nobody.to_string()], ..host.config() };
            change(&mut config);
            let mut scope =
                Node::builder(config).start().await?.scope("s").shared_rate("api", RateLimit::new(5, secs(1)));
            if has_kinds {
                scope = scope.singleton("billing", idle);
            }
            if has_store {
                scope = scope.store(host.store());
            }
            let supervisor = scope.join().await?;
            let ready = supervisor.ready().await;
            *result.lock().unwrap() = Some(ready);
            Ok(supervisor)
        };
        _ = cluster.start(1, service).await;
        Ok(())
    });
    result.lock().unwrap().take().unwrap()
}

#[test]
fn only_a_node_that_may_be_the_first_begins_a_cluster() {
    assert_eq!(readiness_alone(|_| {}, true, false), Err(Unavailable::Unanswered));
    assert_eq!(readiness_alone(|_| {}, false, false), Ok(()));
    assert_eq!(readiness_alone(|_| {}, true, true), Ok(()));
    assert_eq!(readiness_alone(|config| config.begin_alone = true, true, false), Ok(()));
    assert_eq!(readiness_alone(|config| config.seeds.push(config.bind.to_string()), true, false), Ok(()));
    assert_eq!(readiness_alone(|config| config.seeds.clear(), true, false), Ok(()));
}

#[test]
fn two_nodes_that_list_only_each_other_form_a_cluster() {
    seeds(5, async |cluster| {
        let addrs = Arc::new(Mutex::new(Vec::new()));
        let service = async move |host: Host| {
            let own = host.config().bind.to_string();
            addrs.lock().unwrap().push(own.clone());
            tokio::time::sleep(secs(1)).await;
            let seeds = addrs.lock().unwrap().iter().filter(|addr| **addr != own).cloned().collect();
            let node = Node::builder(Config { seeds, ..host.config() }).start().await?;
            Ok(node.scope("s").singleton("billing", idle).join().await?)
        };
        let nodes = cluster.start(2, service).await?;
        assert_eq!(nodes[0].supervisor().members().borrow().len(), 2);
        Ok(())
    });
}

#[test]
fn a_node_without_seeds_has_to_join_its_scope_with_a_store_first() {
    seeds(1, async |cluster| {
        let service = async |host: Host| {
            let node = Node::builder(Config { seeds: Vec::new(), ..host.config() }).start().await?;
            node.scope("calls-only").join().await?;
            let bank =
                node.scope("bank").store(host.store()).shared_rate("api", RateLimit::new(5, secs(1))).join().await?;
            node.scope("mail").singleton("mailer", idle).join().await?;
            node.scope("ledger").store(host.store()).join().await?;
            Ok(bank)
        };
        cluster.start(1, service).await?;

        let refused = async |host: Host| {
            let node = Node::builder(Config { seeds: Vec::new(), ..host.config() }).start().await?;
            let mail = node.scope("mail").singleton("mailer", idle).join().await?;
            let error = node.scope("bank").store(host.store()).join().await.unwrap_err();
            assert_matches!(error, JoinScopeError::StoreComesFirst { .. });
            assert!(error.to_string().contains(r#"join the scope "bank", which has the store, before "mail""#));
            Ok(mail)
        };
        cluster.start(1, refused).await?;
        Ok(())
    });
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("s").await?.kind_fn("idle", |ctx, _| idle(ctx)).join().await?)
}

#[test]
fn of_several_starts_of_one_id_the_acknowledged_one_stays() {
    seeds(10, async |cluster| {
        let nodes = cluster.start(3, service).await?;
        let mut starts = tokio::task::JoinSet::new();
        for number in 0..30 {
            for (args, node) in nodes.iter().chain(&nodes[..1]).enumerate() {
                let spec = ChildSpec::raw(format!("export-{number}"), "idle", vec![args as u8])?;
                let start = node.supervisor().start_child(spec.clone());
                starts.spawn(async move { start.await.map(|_| spec) });
            }
            cluster.advance(Duration::from_micros(300)).await;
        }
        let mut acknowledged = Vec::new();
        for result in starts.join_all().await {
            match result {
                Ok(spec) => acknowledged.push(spec),
                Err(error) => assert_matches!(error, StartError::AlreadyStarted { .. }),
            }
        }
        cluster.advance(secs(30)).await;
        acknowledged.sort_by(|one, other| one.id().cmp(other.id()));
        assert_eq!(nodes[2].supervisor().specs(Which::Global).await?, acknowledged);
        Ok(())
    });
}

#[test]
fn an_old_handle_does_not_stop_a_run_after_a_stop_of_all_nodes() {
    seeds(3, async |cluster| {
        let runs = Arc::new(AtomicUsize::new(0));
        let counted = runs.clone();
        let service = async move |host: Host| {
            let runs = counted.clone();
            let echo = move |ctx: ChildContext, _| {
                runs.fetch_add(1, Ordering::SeqCst);
                async move {
                    let mut inbox = ctx.inbox();
                    while let Some(received) = inbox.next().await {
                        if let Some((body, reply)) = received.into_raw() {
                            reply.send_raw(body);
                        }
                    }
                    Ok(())
                }
            };
            Ok(host.scope("s").await?.kind_fn("echo", echo).join().await?)
        };
        cluster.start(3, service.clone()).await?[0].supervisor().start_child(ChildSpec::raw("x", "echo", "")?).await?;
        cluster.deploy(service.clone()).await?;
        cluster.deploy(service).await?;
        let old = cluster.client("s").await?.child("x");
        old.call_raw("echo", "", secs(5)).await?;
        cluster.leave_all().await?;
        cluster.restart_stopped().await?;
        cluster.advance(secs(120)).await;

        let before = runs.load(Ordering::SeqCst);
        old.call_raw("echo", "", secs(5)).await?;
        assert_eq!(runs.load(Ordering::SeqCst), before);
        Ok(())
    });
}

#[test]
fn each_acknowledged_temporary_child_begins_once_through_a_stop_of_all_nodes() {
    seeds(20, async |cluster| {
        let begun = Arc::new(Mutex::new(BTreeSet::new()));
        let shared = begun.clone();
        let service = async move |host: Host| {
            let begun = shared.clone();
            let job = move |ctx: ChildContext, _| {
                assert!(begun.lock().unwrap().insert(ctx.id().to_string()));
                async { Ok(()) }
            };
            Ok(host.scope("s").await?.kind_fn("job", job).join().await?)
        };
        cluster.start(3, service).await?;
        cluster.store().slow(Duration::from_millis(20));
        let client = cluster.client("s").await?;
        let mut starts = tokio::task::JoinSet::new();
        let starting = async {
            for id in (0..300).map(|number| format!("job-{number}")) {
                let client = client.clone();
                let spec = ChildSpec::raw(&*id, "job", "").unwrap().restart(Restart::Temporary);
                starts.spawn(async move { client.start_child(spec).await.ok().map(|_| id) });
                tokio::time::sleep(Duration::from_millis(4)).await;
            }
        };
        let stop = async {
            cluster.advance(secs(1)).await;
            cluster.leave_all().await?;
            cluster.restart_stopped().await
        };
        tokio::join!(stop, starting).0?;
        let acknowledged = BTreeSet::from_iter(starts.join_all().await.into_iter().flatten());
        cluster.advance(secs(60)).await;
        assert!(acknowledged.len() > 200);
        assert_eq!(Vec::from_iter(acknowledged.difference(&begun.lock().unwrap())), [""; 0]);
        Ok(())
    });
}

/// Method: only the first node asks for permits, and only after the crashes, so the other nodes have to remember the hold while idle.
#[test]
fn a_hold_lasts_while_a_node_lives_that_has_heard_of_it() {
    for holder in 0..3 {
        seeds(3, async |cluster| {
            let service = async |host: Host| {
                Ok(host.scope("s").await?.shared_rate("api", RateLimit::new(5, secs(1))).join().await?)
            };
            let mut nodes = cluster.start(3, service).await?;
            let rate = |node: &haulout::testing::TestNode| node.supervisor().node().shared_rate("api").unwrap();
            let holder = nodes.remove(holder);
            rate(&holder).hold(secs(120)).await?;
            let end = cluster.elapsed() + secs(120);
            for node in &nodes {
                assert!(tokio::time::timeout(secs(7), rate(node).permit()).await.is_err());
            }
            cluster.advance(secs(10)).await;
            for crashing in [&holder, &nodes[1]] {
                crashing.crash();
                cluster.advance(secs(20)).await;
            }
            rate(&nodes[0]).permit().await?;
            assert!((end - secs(1)..end + secs(5)).contains(&cluster.elapsed()), "{:?}", cluster.elapsed());
            Ok(())
        });
    }
}
