//! What the history of a scope records.

use haulout::admin::HistoryEvent::{self, Failed, Removed, StateLost, StoreFailed};
use haulout::testing::{Cluster, Host, seeds};
use haulout::{BoxError, ChildContext, ChildSpec, Restart, Supervisor};

use crate::{millis, secs};

/// Its arguments say what it does.
async fn job(ctx: ChildContext, args: Vec<u8>) -> Result<(), BoxError> {
    match &args[..] {
        b"fails" => return Err("boom".into()),
        b"unreadable" | b"hangs" => drop(ctx.inherited::<u8>()?),
        b"saves" | b"busy" => drop(ctx.load::<u8>().await?),
        _ => {}
    }
    while args == b"busy" && tokio::time::timeout(millis(100), ctx.stopping()).await.is_err() {
        ctx.save(&1).await?;
    }
    ctx.stopping().await;
    match &args[..] {
        b"unreadable" | b"hands over" => ctx.hand_over("text")?,
        b"hangs" => std::future::pending().await,
        b"saves" => ctx.save(&1).await?,
        _ => {}
    }
    Ok(())
}

fn spec(id: &str, args: &'static str) -> ChildSpec {
    ChildSpec::raw(id, "job", args).unwrap()
}

async fn listing(host: Host, ids: &[&str]) -> Result<Supervisor, BoxError> {
    let scope = host.scope("s").await?.kind_fn("job", |ctx, args| job(ctx, args.to_vec()));
    Ok(scope.on_demand_max("job", 1).children(ids.iter().map(|id| spec(id, ""))).join().await?)
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    listing(host, &[]).await
}

async fn bystander(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("s").await?.join().await?)
}

fn supervisor(cluster: &Cluster) -> Supervisor {
    cluster.nodes().into_iter().find(|it| it.is_running()).unwrap().supervisor()
}

async fn run(cluster: &Cluster, spec: ChildSpec) {
    supervisor(cluster).start_child(spec).await.unwrap();
    cluster.advance(secs(1)).await;
}

/// Returns the entries of one event in the whole cluster, once it is quiet.
async fn recorded(cluster: &Cluster, event: HistoryEvent) -> Vec<String> {
    cluster.advance(secs(15)).await;
    let entries = supervisor(cluster).history().read().await.unwrap();
    entries.iter().filter(|it| it.event == event).map(ToString::to_string).collect()
}

#[test]
fn the_end_of_a_temporary_child_is_recorded_once() {
    for end in ["deploy", "crash"] {
        seeds(1, async |cluster| {
            cluster.start(3, service).await?;
            run(&cluster, spec("a", "").restart(Restart::Temporary)).await;
            let node = cluster.node_of("s", "a");
            let reason = if end == "crash" {
                node.crash();
                "crashed"
            } else {
                cluster.deploy(service).await?;
                "stopped it, as in a deploy"
            };
            assert_eq!(
                recorded(&cluster, Removed).await,
                [format!("a was removed: temporary, and {} {reason}", node.name())]
            );
            Ok(())
        });
    }
}

#[test]
fn a_drain_removes_no_temporary_child() {
    seeds(1, async |cluster| {
        cluster.start(2, service).await?;
        run(&cluster, spec("a", "").restart(Restart::Temporary)).await;
        supervisor(&cluster).drain(cluster.node_of("s", "a").name()).await?;
        assert_eq!(recorded(&cluster, Removed).await, [""; 0]);
        Ok(())
    });
}

#[test]
fn sets_and_lists_name_the_children_that_they_remove() {
    seeds(1, async |cluster| {
        cluster.start(3, |host| listing(host, &["kept", "old"])).await?;
        supervisor(&cluster).apply("set", 1, [spec("set/a", "")]).await?;
        supervisor(&cluster).apply("set", 2, []).await?;
        cluster.deploy(|host| listing(host, &["kept"])).await?;
        let expected = [
            "set/a was removed: not in revision 2 of the set",
            "old was removed: no longer listed as a start-up child",
        ];
        assert_eq!(recorded(&cluster, Removed).await, expected);
        Ok(())
    });
}

#[test]
fn on_demand_children_that_fail_or_find_no_room_are_recorded() {
    seeds(1, async |cluster| {
        cluster.start(1, service).await?;
        let call = async |id, args| {
            supervisor(&cluster).on_demand(spec(id, args)).call(crate::bank::Fee { key: 1 }).within(secs(1)).await
        };
        assert!(call("a", "fails").await.is_err());
        cluster.advance(secs(40)).await;
        let slow = spec("b", "hangs").shutdown(haulout::Shutdown::Timeout(secs(10)));
        assert!(supervisor(&cluster).on_demand(slow).call(crate::bank::Fee { key: 1 }).within(secs(1)).await.is_err());
        assert!(call("c", "").await.is_err());
        let expected =
            ["a was removed: started on demand, and kept failing", "c was removed: no room within on_demand_max"];
        assert_eq!(recorded(&cluster, Removed).await, expected);
        Ok(())
    });
}

#[test]
fn a_lost_concurrent_start_is_recorded_once() {
    seeds(1, async |cluster| {
        let without_store =
            async |host: Host| Ok(haulout::Node::builder(host.config()).start().await?.scope("s").join().await?);
        let nodes = cluster.start(2, without_store).await?;
        cluster.partition([&nodes[0]]);
        cluster.advance(secs(15)).await;
        nodes[0].supervisor().start_child(spec("a", "one")).await?;
        nodes[1].supervisor().start_child(spec("a", "other")).await?;
        cluster.heal();
        assert_eq!(
            recorded(&cluster, Removed).await,
            ["a was removed: replaced by a concurrent start with another spec"]
        );
        Ok(())
    });
}

/// The second loss is recorded by the node that leaves, after it has first passed its history on.
#[test]
fn a_state_that_a_leave_loses_is_recorded_once() {
    for (args, has_successor, reason) in [
        ("unreadable", true, "the next run could not decode it"),
        ("hangs", true, "the run failed or was aborted before handing it over"),
        ("hands over", false, "its node has left, and no other node can run the child"),
    ] {
        seeds(1, async |cluster| {
            cluster.start(1 + usize::from(has_successor), service).await?;
            cluster.start(1, bystander).await?;
            run(&cluster, spec("a", args)).await;
            cluster.node_of("s", "a").leave().await?;
            assert_eq!(recorded(&cluster, StateLost).await, [format!("a lost state: {reason}")]);
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_leave_that_times_out_passes_on_which_saves_it_lost() {
    seeds(2, async |cluster| {
        cluster.start(2, service).await?;
        run(&cluster, spec("a", "saves")).await;
        cluster.store().down();
        assert!(cluster.node_of("s", "a").leave().await.is_err());
        cluster.store().up();
        assert_eq!(
            recorded(&cluster, StateLost).await,
            ["a lost state: stopped before the store confirmed the last save"]
        );
        Ok(())
    });
}

#[test]
fn failures_are_counted_once_from_the_first_to_the_last() {
    seeds(1, async |cluster| {
        cluster.start(1, service).await?;
        run(&cluster, spec("a", "fails").max_restarts(8, secs(5))).await;
        cluster.advance(secs(20)).await;
        let history = supervisor(&cluster).describe("a").await?.history;
        let failed = history.iter().find(|it| it.event == Failed).unwrap();
        assert_eq!(failed.count, cluster.failures().len() as u64);
        assert!(failed.at < history[0].at + secs(1) && failed.last_at > Some(failed.at + secs(5)), "{history:?}");
        Ok(())
    });
}

#[test]
fn a_summary_counts_children_and_not_their_failures() {
    seeds(1, async |cluster| {
        cluster.start(1, service).await?;
        supervisor(&cluster)
            .apply("set", 1, ["set/a", "set/b"].map(|id| spec(id, "fails").max_restarts(20, secs(5))))
            .await?;
        assert_eq!(recorded(&cluster, Failed).await[5], "2 more children failed: boom");
        Ok(())
    });
}

#[test]
fn the_store_is_not_reported_as_failing_after_a_short_outage() {
    seeds(1, async |cluster| {
        cluster.start(1, service).await?;
        for id in ["a", "b", "c", "d"] {
            run(&cluster, spec(id, "busy")).await;
        }
        cluster.store().down();
        cluster.advance(millis(500)).await;
        cluster.store().up();
        cluster.advance(secs(3)).await;
        // Saves overlap now, and so use the connections that have been idle since the outage.
        cluster.store().slow(millis(300));
        assert_eq!(recorded(&cluster, StoreFailed).await, [""; 0]);
        Ok(())
    });
}
