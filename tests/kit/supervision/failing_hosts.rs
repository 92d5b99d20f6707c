//! Failures count against the child, the host or neither, and that blame ends.

use haulout::testing::Cluster;
use haulout::{BoxError, Restart};

use super::fleet::{Fleet, any, group, link, links, problems, with_fleet};
use crate::secs;

async fn kinds_declined(cluster: &Cluster) -> Result<u64, BoxError> {
    let mut sum = 0;
    for node in cluster.nodes() {
        sum += node.supervisor().stats().await?.kinds_declined;
    }
    Ok(sum)
}

fn set_refused(fleet: &Fleet, names: &[&str]) {
    fleet.world().refused = names.iter().map(|name| (*name).to_owned()).collect();
}

#[test]
#[ignore = "slow"]
fn a_child_that_fails_everywhere_is_tried_on_two_nodes_and_moves_no_sibling() {
    for connects_in_run in [false, true] {
        with_fleet(1, async |cluster, fleet| {
            fleet.world().connects_in_run = connects_in_run;
            fleet.start(&cluster, 4, group(4)).await?;
            let before = fleet.world().connected.clone();
            let connects = fleet.all_connects();
            set_refused(&fleet, &["p/2"]);
            for _ in 0..12 {
                cluster.advance(secs(10)).await;
                assert_eq!(kinds_declined(&cluster).await?, 0);
            }
            set_refused(&fleet, &[]);
            cluster.advance(secs(80)).await;
            assert_eq!(fleet.world().tried_on["p/2"].len(), 2);
            assert_eq!(fleet.world().connected, before);
            assert_eq!(fleet.all_connects(), connects + 1);
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_child_that_fails_from_its_first_start_leaves_its_group_even() {
    with_fleet(1, async |cluster, fleet| {
        set_refused(&fleet, &["p/3", "p/7"]);
        fleet.start(&cluster, 4, group(12)).await?;
        cluster.advance(secs(10)).await;
        set_refused(&fleet, &[]);
        cluster.advance(secs(30)).await;
        assert_eq!((fleet.loads(&cluster), fleet.all_connects()), (vec![3; 4], 12));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_host_that_loses_its_route_gives_its_children_away_and_takes_them_back() {
    with_fleet(1, async |cluster, fleet| {
        fleet.world().connects_in_run = true;
        fleet.start(&cluster, 3, group(12)).await?;
        set_refused(&fleet, &["node-2"]);
        cluster.advance(secs(90)).await;
        assert_eq!(fleet.loads(&cluster), [6, 0, 6]);
        assert!(problems(&cluster).await?.iter().any(|problem| problem.starts_with("node-2 can't start")));
        set_refused(&fleet, &[]);
        cluster.advance(secs(120)).await;
        assert_eq!((fleet.loads(&cluster), problems(&cluster).await?), (vec![4; 3], vec![]));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn two_broken_hosts_interrupt_one_child_every_five_minutes_and_recover() {
    with_fleet(1, async |cluster, fleet| {
        fleet.world().connects_in_run = cluster.random(0..2) == 0;
        fleet.start(&cluster, 5, group(20)).await?;
        set_refused(&fleet, &["node-2", "node-4"]);
        cluster.advance(secs(900)).await;
        let connects = fleet.all_connects();
        cluster.advance(secs(1_800)).await;
        assert!((10..=14).contains(&(fleet.all_connects() - connects)), "{}", fleet.all_connects() - connects);
        set_refused(&fleet, &[]);
        cluster.advance(secs(340)).await;
        assert_eq!((fleet.loads(&cluster), kinds_declined(&cluster).await?), (vec![4; 5], 0));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn staying_children_leave_a_broken_host_and_are_never_stopped_for_its_tests() {
    with_fleet(1, async |cluster, fleet| {
        let staying = group(6).into_iter().map(|spec| spec.staying().unwrap());
        fleet.start(&cluster, 3, staying.collect()).await?;
        any(&cluster).start_child(link("job", 0).restart(Restart::Temporary)).running(secs(5)).await?;
        let of_job = cluster.node_of("fleet", "job");
        let broken = cluster.nodes().into_iter().find(|node| node.name() != of_job.name()).unwrap();
        set_refused(&fleet, &[broken.name()]);
        cluster.advance(secs(90)).await;
        assert_eq!((fleet.connected(), fleet.load(&broken)), (7, 0));
        let connects = fleet.all_connects();
        cluster.advance(secs(150)).await;
        assert_eq!((fleet.connected(), fleet.all_connects()), (7, connects));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn nothing_moves_if_runs_fail_on_all_nodes() {
    with_fleet(1, async |cluster, fleet| {
        fleet.world().connects_in_run = true;
        fleet.start(&cluster, 3, links(30)).await?;
        set_refused(&fleet, &["1"]);
        cluster.advance(secs(100)).await;
        set_refused(&fleet, &[]);
        cluster.advance(secs(80)).await;
        assert_eq!(fleet.connected(), 30);
        assert!(fleet.world().tried_on.values().all(|nodes| nodes.len() == 1));
        Ok(())
    });
}
