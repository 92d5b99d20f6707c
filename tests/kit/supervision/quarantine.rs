//! A child that ends its process is found and quarantined, and ordinary crashes hold no child up.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::testing::{Cluster, Host, TestNode};
use haulout::{BoxError, Child, ChildContext, ChildSpec, Request, Which};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::fleet::{Fleet, any, link, links, problems, with_fleet};
use crate::{millis, secs};

const KILLER: &str = "p/0";
const TICK: Duration = millis(250);

/// Crashes the nodes whose children ask for that, starts them again, and watches the harmless children.
struct Orchestrator<'a> {
    cluster: &'a Cluster,
    fleet: &'a Fleet,
    children: usize,
    restart_after: Duration,
    /// The stopped nodes, each with the time of its restart.
    down: Vec<(Duration, TestNode)>,
    crashes: usize,
    /// For how long each harmless child has been down now, and the longest and the total of such times.
    outages: BTreeMap<String, Duration>,
    outage_max: Duration,
    outage_sum: Duration,
}

impl<'a> Orchestrator<'a> {
    fn new(cluster: &'a Cluster, fleet: &'a Fleet, children: usize) -> Self {
        Orchestrator {
            cluster,
            fleet,
            children,
            restart_after: secs(10),
            down: Vec::new(),
            crashes: 0,
            outages: BTreeMap::new(),
            outage_max: Duration::ZERO,
            outage_sum: Duration::ZERO,
        }
    }

    /// Starts nodes and children, of which `KILLER` then begins to end its process this long after each start.
    async fn with_killer(
        cluster: &'a Cluster,
        fleet: &'a Fleet,
        nodes: usize,
        after: Duration,
    ) -> Result<Self, BoxError> {
        fleet.start(cluster, nodes, links(51).split_off(1)).await?;
        fleet.world().killers.insert(KILLER.into(), after);
        any(cluster).start_child(link(KILLER, 0)).await?;
        Ok(Orchestrator::new(cluster, fleet, 51))
    }

    fn crash(&mut self, node: TestNode) {
        node.crash();
        self.crashes += 1;
        self.down.push((self.cluster.elapsed() + self.restart_after, node));
    }

    async fn run_for(&mut self, duration: Duration) {
        let end = self.cluster.elapsed() + duration;
        while self.cluster.elapsed() < end {
            let began = self.cluster.elapsed();
            if let Ok(node) = timeout(TICK, self.fleet.next_doomed(self.cluster)).await {
                self.crash(node);
            }
            let now = self.cluster.elapsed();
            for (_, node) in self.down.extract_if(.., |(due, _)| *due <= now) {
                // The new process may be crashed before it is ready, so that is not awaited.
                _ = timeout(Duration::ZERO, node.restart()).await;
            }
            self.note_outages(now - began);
        }
    }

    fn note_outages(&mut self, elapsed: Duration) {
        let world = self.fleet.world();
        for id in (0..self.children).map(|number| format!("p/{number}")) {
            if world.connected.contains_key(&id) || world.killers.contains_key(&id) {
                self.outages.remove(&id);
                continue;
            }
            let outage = self.outages.entry(id).or_default();
            *outage += elapsed;
            self.outage_max = self.outage_max.max(*outage);
            self.outage_sum += elapsed;
        }
    }

    async fn listed(&self) -> Result<usize, BoxError> {
        Ok(any(self.cluster).which_children(Which::Global).await?.len())
    }
}

fn assert_contained(nodes: usize, after: Duration, seeds: u64) {
    with_fleet(seeds, async |cluster, fleet| {
        let mut orchestrator = Orchestrator::with_killer(&cluster, &fleet, nodes, after).await?;
        orchestrator.run_for(secs(300)).await;
        let Orchestrator { crashes, outage_max, outage_sum, .. } = orchestrator;
        println!(
            "{nodes} nodes, after {after:?}: {crashes} crashes, down for {outage_max:?} at most and {outage_sum:?} in all"
        );
        assert!((3..=10).contains(&crashes), "{crashes} crashes");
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
        assert!(
            matches!(&problems[..], [only] if only.starts_with("p/0 is failing: it is quarantined")),
            "{problems:?}"
        );
        let summary = any(&cluster).explain(KILLER).await?.summary;
        assert!(summary.contains("quarantined") && summary.contains("next trial"), "{summary}");
        let metrics = any(&cluster).node().prometheus_text().await?;
        let named: Vec<_> = metrics.lines().filter(|line| line.starts_with("haulout_child_quarantined")).collect();
        assert!(matches!(named[..], [only] if only.ends_with(r#"child="p/0"} 1"#)), "{named:?}");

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

#[test]
#[ignore = "slow"]
fn crashes_that_are_simultaneous_or_far_apart_make_no_suspect() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 4, links(50)).await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 50);
        orchestrator.restart_after = secs(65);
        let nodes = cluster.nodes();
        for crashed in [&nodes[..1], &nodes[1..3]] {
            orchestrator.run_for(secs(70)).await;
            for node in crashed {
                orchestrator.crash(node.clone());
            }
            // Two crashes at once take longer to confirm, because each lacks a witness.
            orchestrator.run_for(secs(5)).await;
            assert_eq!((fleet.connected(), any(&cluster).stats().await?.children_suspected), (50, 0));
        }
        Ok(())
    });
}

fn assert_deploy_waits_briefly(nodes: usize, keeps_names: bool, interval: Duration, seeds: u64) {
    with_fleet(seeds, async |cluster, fleet| {
        fleet.start(&cluster, nodes, links(50)).await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 50);
        orchestrator.restart_after = interval.min(secs(10));
        for node in cluster.nodes() {
            if keeps_names {
                orchestrator.crash(node);
            } else {
                node.crash();
                cluster.start(1, fleet.service("2")).await?;
            }
            orchestrator.run_for(interval).await;
        }
        orchestrator.run_for(secs(20)).await;
        assert!(orchestrator.outage_max <= secs(15), "a child was down for {:?}", orchestrator.outage_max);
        assert_eq!((orchestrator.listed().await?, any(&cluster).stats().await?.children_quarantined), (50, 0));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_deploy_that_kills_its_processes_holds_no_child_for_15_s() {
    assert_deploy_waits_briefly(3, false, secs(2), 1);
    assert_deploy_waits_briefly(4, true, secs(10), 1);
}

#[test]
fn neither_does_a_rollback_that_kills_the_new_processes() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 3, links(50)).await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 50);
        for version in ["2", "1"] {
            for node in cluster.nodes().into_iter().filter(TestNode::is_running).collect::<Vec<_>>() {
                node.crash();
                cluster.start(1, fleet.service(version)).await?;
                orchestrator.run_for(secs(8)).await;
            }
        }
        orchestrator.run_for(secs(20)).await;
        assert!(orchestrator.outage_max <= secs(15), "a child was down for {:?}", orchestrator.outage_max);
        assert_eq!((orchestrator.listed().await?, any(&cluster).stats().await?.children_quarantined), (50, 0));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn two_hosts_that_crash_in_turn_keep_no_child_in_quarantine() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 5, links(50)).await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 50);
        for node in cluster.nodes()[..2].iter().cycle().take(8) {
            orchestrator.crash(node.clone());
            orchestrator.run_for(secs(20)).await;
        }
        assert!(orchestrator.outage_max <= secs(15), "a child was down for {:?}", orchestrator.outage_max);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn killing_deploys_hold_no_child_at_any_pace_and_size() {
    for nodes in [3, 4, 5, 10] {
        for interval in [1, 3, 10, 25] {
            assert_deploy_waits_briefly(nodes, false, secs(interval), 1);
            assert_deploy_waits_briefly(nodes, true, secs(interval), 1);
        }
    }
}
