//! A child that ends its process is found and quarantined.

use std::assert_matches;
use std::time::Duration;

use haulout::testing::Host;
use haulout::{BoxError, Child, ChildContext, ChildSpec, Request};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::fleet::{Fleet, any, link, links, problems, with_fleet};
use super::orchestrator::{KILLER, Orchestrator};
use crate::{millis, secs};

fn assert_contained(nodes: usize, after: Duration, seeds: u64) {
    with_fleet(seeds, async |cluster, fleet| {
        let mut orchestrator = Orchestrator::with_killer(&cluster, &fleet, nodes, after).await?;
        orchestrator.run_for(secs(300)).await;
        let Orchestrator { crashes, outage_max, outage_sum, .. } = orchestrator;
        println!(
            "{nodes} nodes, after {after:?}: {crashes} crashes, down for {outage_max:?} at most and {outage_sum:?} in all"
        );
        assert!((3..=11).contains(&crashes), "{crashes} crashes");
        assert!(outage_sum <= secs(300) * 50 / 10, "the others were down for {outage_sum:?} in all");
        assert!(nodes < 5 || outage_max <= secs(30), "one was down for {outage_max:?}");
        assert_eq!(orchestrator.listed().await?, 51);
        Ok(())
    });
}

/// Goal: a test can use every child after `chaos`, even one that was blamed for crashes. Method: a child is quarantined, and then becomes
/// harmless while its next trial is more than a minute away.
#[test]
fn chaos_ends_with_no_child_in_quarantine() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 3, Vec::new()).await?;
        fleet.world().killers.insert(KILLER.into(), Duration::ZERO);
        any(&cluster).start_child(link(KILLER, 0)).await?;
        Orchestrator::new(&cluster, &fleet, 1).run_for(secs(60)).await;
        fleet.world().killers.clear();
        assert_eq!(any(&cluster).stats().await?.children_quarantined, 1);

        cluster.chaos(Duration::ZERO).await;
        assert!(fleet.world().connected.contains_key(KILLER));
        for node in cluster.nodes() {
            assert_eq!(node.supervisor().stats().await?.children_suspected, 0, "on {}", node.name());
        }
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_child_that_ends_its_process_in_init_takes_no_other_with_it() {
    assert_contained(3, Duration::ZERO, 1);
}

#[test]
#[ignore = "slow"]
fn a_child_that_ends_its_process_after_20_s_takes_no_other_with_it() {
    assert_contained(3, secs(20), 1);
}

#[test]
#[ignore = "slow"]
fn such_a_child_is_contained_for_any_delay_and_size() {
    for nodes in [5, 3, 4, 8] {
        for after in [0, 1, 5, 12, 20] {
            assert_contained(nodes, secs(after), 2);
        }
    }
}

#[test]
#[ignore = "slow"]
fn two_such_children_are_contained_and_crash_rarely_after_an_hour() {
    with_fleet(1, async |cluster, fleet| {
        let mut orchestrator = Orchestrator::with_killer(&cluster, &fleet, 5, secs(1)).await?;
        fleet.world().killers.insert("p/1".into(), secs(3));
        orchestrator.run_for(secs(3_600)).await;
        let before = orchestrator.crashes;
        orchestrator.run_for(secs(3_600)).await;
        assert!(before <= 25 && orchestrator.crashes - before <= 6, "{before}, then {}", orchestrator.crashes);
        assert_eq!(orchestrator.listed().await?, 51);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn the_culprit_is_found_among_thousands_and_with_slow_restarts() {
    for (nodes, children, restart_after) in [(5, 5_000, 10), (3, 50, 60)] {
        with_fleet(3, async |cluster, fleet| {
            fleet.start(&cluster, nodes, links(children)).await?;
            fleet.world().killers.insert(KILLER.into(), secs(1));
            let mut orchestrator = Orchestrator::new(&cluster, &fleet, children);
            orchestrator.restart_after = secs(restart_after);
            orchestrator.run_for(secs(900)).await;
            assert!(orchestrator.crashes <= 16, "{} crashes", orchestrator.crashes);
            assert_eq!((orchestrator.listed().await?, orchestrator.outages.len()), (children, 0));
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_quarantined_child_is_named_and_each_remedy_grants_it_one_trial() {
    with_fleet(1, async |cluster, fleet| {
        let mut orchestrator = Orchestrator::with_killer(&cluster, &fleet, 4, secs(1)).await?;
        // By then it is in its first long pause, and all nodes are back.
        orchestrator.run_for(secs(120)).await;
        let problems = problems(&cluster).await?;
        assert_matches!(&problems[..], [only] if only.starts_with("p/0 is failing: it is quarantined"));
        let summary = any(&cluster).explain(KILLER).await?.summary;
        assert!(summary.contains("quarantined") && summary.contains("next trial"), "{summary}");
        let metrics = any(&cluster).node().prometheus_text().await?;
        let named: Vec<_> = metrics.lines().filter(|line| line.starts_with("haulout_child_quarantined")).collect();
        assert_matches!(named[..], [only] if only.ends_with(r#"child="p/0"} 1"#));

        let before = orchestrator.crashes;
        for remedy in 0..3 {
            match remedy {
                0 => any(&cluster).restart_child(KILLER).await?,
                1 => any(&cluster).update_child(link(KILLER, 1)).await?,
                _ => _ = cluster.start(1, fleet.service("2")).await?,
            }
            orchestrator.run_for(secs(3)).await;
            assert_eq!(orchestrator.crashes, before + remedy + 1, "a trial at once");
            orchestrator.run_for(secs(20)).await;
            assert_eq!(orchestrator.crashes, before + remedy + 1, "only one trial");
        }

        fleet.world().killers.clear();
        cluster.start(1, fleet.service("3")).await?;
        orchestrator.run_for(secs(40)).await;
        assert_eq!((fleet.connected(), any(&cluster).stats().await?.children_suspected), (51, 0));
        Ok(())
    });
}

#[test]
fn without_the_quarantine_such_a_child_ends_every_process() {
    with_fleet(1, async |cluster, fleet| {
        let shared = fleet.clone();
        let opted_out = async move |host: Host| Ok(shared.scope(&host, "1").await?.quarantine(false).join().await?);
        cluster.start(3, opted_out).await?;
        cluster.advance(secs(3)).await;
        fleet.world().killers.insert(KILLER.into(), secs(1));
        any(&cluster).start_child(link(KILLER, 0)).await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 0);
        orchestrator.run_for(secs(6)).await;
        assert_eq!(orchestrator.down.len(), 3);
        Ok(())
    });
}

#[derive(Serialize, Deserialize)]
struct Fatal {}

impl Request for Fatal {
    const NAME: &'static str = "fatal";
    type Reply = ();
}

/// Ends its process when it is called.
#[derive(Serialize, Deserialize)]
struct Renderer {
    #[serde(skip)]
    fleet: Fleet,
}

impl Child for Renderer {
    const KIND: &'static str = "renderer";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox().idle_timeout(secs(10));
        if inbox.next().await.is_some() {
            self.fleet.end_process(&ctx).await;
        }
        Ok(())
    }
}

#[test]
#[ignore = "slow"]
fn an_on_demand_child_is_found_although_it_is_removed_between_calls() {
    with_fleet(1, async |cluster, fleet| {
        let shared = fleet.clone();
        let service = async move |host: Host| {
            let fleet = shared.clone();
            let scope = shared.scope(&host, "1").await?;
            Ok(scope.kind_with(move |renderer: &mut Renderer| renderer.fleet = fleet.clone()).join().await?)
        };
        cluster.start(3, service).await?;
        let client = cluster.client("fleet").await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 0);
        let caller = async {
            loop {
                let spec = ChildSpec::new("page", &Renderer { fleet: Fleet::default() }).unwrap();
                assert!(client.on_demand(spec).call(Fatal {}).within(secs(1)).await.is_err());
                sleep(secs(29)).await;
            }
        };
        tokio::select! {
            biased;
            () = orchestrator.run_for(secs(400)) => {}
            () = caller => {}
        }
        assert!(orchestrator.crashes <= 7, "{} of 14 calls have ended a process", orchestrator.crashes);
        assert!(any(&cluster).explain("page").await?.summary.contains("quarantined"));
        Ok(())
    });
}

/// Goal: the wait for a second node is long enough for a process that comes back. Method: ever slower restarts, without a store.
#[test]
#[ignore = "slow"]
fn no_child_is_lost_if_processes_are_back_within_two_minutes() {
    for restart_after in [30, 60, 100] {
        for (nodes, after) in [(3, 0), (3, 1), (3, 20), (5, 1)] {
            with_fleet(2, async |cluster, fleet| {
                let mut orchestrator = Orchestrator::with_killer(&cluster, &fleet, nodes, secs(after)).await?;
                orchestrator.restart_after = secs(restart_after);
                orchestrator.run_for(secs(1_200)).await;
                let crashes = orchestrator.crashes;
                println!("{nodes} nodes, after {after} s, back after {restart_after} s: {crashes} crashes");
                assert!(crashes <= 16, "{crashes} crashes");
                assert_eq!((orchestrator.listed().await?, orchestrator.outages.len()), (51, 0));
                assert_eq!(any(&cluster).stats().await?.children_quarantined, 1);
                Ok(())
            });
        }
    }
}

/// Goal: with a store too, the last node waits for restarts that have become slow. Method: they take 10 s at first, and then 100 s.
#[test]
#[ignore = "slow"]
fn a_stored_child_never_ends_the_last_process_when_restarts_slow_down() {
    with_fleet(2, async |cluster, fleet| {
        let shared = fleet.clone();
        let service = async move |host: Host| {
            let scope = host.scope("fleet").await?.quarantine(true);
            Ok(shared.register(scope, "1").join().await?)
        };
        cluster.start(3, service).await?;
        any(&cluster).apply("p", 1, links(51)).await?;
        cluster.advance(secs(5)).await;
        fleet.world().killers.insert(KILLER.into(), secs(1));

        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 51);
        for _ in 0..600 {
            orchestrator.restart_after = secs(if orchestrator.crashes < 2 { 10 } else { 100 });
            orchestrator.run_for(secs(1)).await;
            assert!(orchestrator.down.len() < 3, "crash {} has ended the last process", orchestrator.crashes);
        }
        assert_eq!(any(&cluster).stats().await?.children_quarantined, 1);
        Ok(())
    });
}

/// Goal: the restarts of another version do not look like a rollback. Method: two nodes of each version, as beside a canary.
#[test]
#[ignore = "slow"]
fn such_a_child_is_contained_beside_two_versions() {
    with_fleet(4, async |cluster, fleet| {
        fleet.start(&cluster, 2, links(31).split_off(1)).await?;
        cluster.start(2, fleet.service("2")).await?;
        cluster.advance(secs(40)).await;
        fleet.world().killers.insert(KILLER.into(), secs(1));
        any(&cluster).start_child(link(KILLER, 0)).await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 31);
        orchestrator.run_for(secs(400)).await;
        println!("two versions: {} crashes", orchestrator.crashes);
        assert!(orchestrator.crashes <= 13, "{} crashes", orchestrator.crashes);
        assert_eq!((orchestrator.listed().await?, orchestrator.outages.len()), (31, 0));
        Ok(())
    });
}

/// Goal: the children that have shared the crashes of the culprit are not convicted in its place. Method: two of three hosts are lost just
/// after it has been found.
#[test]
#[ignore = "slow"]
fn its_bystanders_are_not_quarantined_when_hosts_are_lost() {
    with_fleet(8, async |cluster, fleet| {
        let mut orchestrator = Orchestrator::with_killer(&cluster, &fleet, 3, secs(1)).await?;
        while any(&cluster).stats().await?.children_quarantined == 0 {
            orchestrator.run_for(secs(1)).await;
            // A process that has just been started has no supervisor yet.
            cluster.advance(millis(100)).await;
        }
        any(&cluster).terminate_child(KILLER).await?;
        orchestrator.run_for(secs(12)).await;
        for node in &cluster.nodes()[..2] {
            node.crash();
            orchestrator.run_for(secs(5)).await;
        }
        orchestrator.run_for(secs(130)).await;
        assert_eq!(fleet.connected(), 50);
        Ok(())
    });
}

/// Goal: each other crash costs at most one more trial. Method: a random node crashes once a minute, after the child has been found.
#[test]
#[ignore = "slow"]
fn such_a_child_stays_contained_beside_other_crashes() {
    const OTHER_CRASHES: usize = 10;
    for nodes in [3, 5] {
        with_fleet(3, async |cluster, fleet| {
            let mut orchestrator = Orchestrator::with_killer(&cluster, &fleet, nodes, secs(1)).await?;
            orchestrator.run_for(secs(300)).await;
            let before = orchestrator.crashes;
            for _ in 0..OTHER_CRASHES {
                orchestrator.crash_any();
                orchestrator.run_for(secs(60)).await;
            }
            let trials = orchestrator.crashes - before - OTHER_CRASHES;
            println!("{nodes} nodes: {trials} trials beside {OTHER_CRASHES} other crashes");
            assert!(trials <= OTHER_CRASHES + 2, "{trials} trials");
            assert_eq!((orchestrator.listed().await?, orchestrator.outages.len()), (51, 0));
            Ok(())
        });
    }
}

/// Goal: the crashes of one culprit do not acquit another. Method: each is in a scope of its own, on the same processes.
#[test]
#[ignore = "slow"]
fn such_children_in_two_scopes_both_stay_quarantined() {
    with_fleet(1, async |cluster, fleet| {
        let shared = fleet.clone();
        let service = async move |host: Host| {
            let supervisor = shared.scope(&host, "1").await?.join().await?;
            let second = supervisor.node().scope("second").quarantine(true).children([link("q/0", 0)]);
            shared.register(second, "1").join().await?;
            Ok(supervisor)
        };
        cluster.start(5, service).await?;
        cluster.advance(secs(3)).await;
        any(&cluster).start_child(link(KILLER, 0)).await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 0);
        for killer in [KILLER, "q/0"] {
            fleet.world().killers.insert(killer.into(), secs(1));
            orchestrator.run_for(secs(900)).await;
        }
        let before = orchestrator.crashes;
        orchestrator.run_for(secs(1_800)).await;
        assert!(orchestrator.crashes - before <= 3, "{before} crashes, and then {}", orchestrator.crashes);
        Ok(())
    });
}
