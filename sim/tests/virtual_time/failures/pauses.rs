//! Processes that are paused and resumed (SIGSTOP, SIGCONT).

use std::time::Duration;

use haulout::Event;
use haulout_sim::measures::duplicates;
use haulout_sim::{Cluster, NodeIdx, PacketClass, Resume};

use crate::support::*;

/// A cluster that is idle again after the node `paused` was paused and its children were taken over.
struct Paused {
    cluster: Cluster,
    ids: Vec<String>,
    node: NodeIdx,
    resumed: haulout::proto::Time,
}

#[track_caller]
fn pause(seed: u64, nodes: usize, resume: Resume, duration: Duration) -> Paused {
    let mut cluster = cluster(seed, nodes);
    cluster.set_resume(resume);
    let ids = start_many(&mut cluster, 40);
    let node = NodeIdx(seed as usize % nodes);
    cluster.pause(node);
    cluster.run_for(duration);
    let resumed = cluster.now();
    cluster.resume(node);
    cluster.run_for(millis(1));
    converge_to(&mut cluster, RECOVERY, &ids);
    Paused { cluster, ids, node, resumed }
}

fn cases() -> impl Iterator<Item = (u64, Resume, Duration)> {
    (0..8).map(|seed| {
        let resume = if seed % 2 == 0 { Resume::PacketsFirst } else { Resume::TimersFirst };
        (seed, resume, [secs(20), secs(45), secs(130)][seed as usize % 3])
    })
}

/// Goal: a node that was declared down finds out and rejoins with the same name and instance, and a new identity. Method: pauses far longer
/// than failure detection takes, resuming with packets first and with timers first.
#[test]
fn a_node_paused_longer_than_failure_detection_rejoins_under_its_name_as_the_same_instance() {
    for (seed, resume, duration) in cases() {
        let Paused { cluster, node, resumed, .. } = pause(seed, 3, resume, duration);
        let name = cluster.name(node);
        let instance = cluster.instance(node);
        for other in cluster.up() {
            let seen = cluster.members(other).iter().find(|member| &*member.name == name).expect("a member");
            assert_eq!(Some(seen.instance), instance, "seed {seed}");
        }
        assert!(cluster.node(node).expect("up").identity().bump > 0, "seed {seed}");
        let events = events_from(&cluster, node, resumed);
        assert!(events.iter().any(|(_, event)| *event == Event::Rejoined), "seed {seed}");
    }
}

/// Goal: a resumed node soon stops the children that were taken over, and no child is lost. Method: the test measures the overlap after the
/// pause, and checks that the cluster converges.
#[test]
fn a_paused_node_stops_what_others_took_over_and_no_child_is_lost() {
    for (seed, resume, duration) in cases() {
        let Paused { mut cluster, ids, resumed, .. } = pause(seed, 3, resume, duration);
        let resolved = cluster.journal().overlaps().iter().filter_map(|overlap| overlap.to).max();
        let lasted = resolved.expect("others took over").since(resumed);
        assert!(lasted <= secs(2), "seed {seed}: duplicates lived for {lasted:?} after the pause");
        let total = duplicates(cluster.journal(), cluster.history(), cluster.now()).iter().sum::<Duration>();
        assert!(total <= secs(2) * ids.len() as u32, "seed {seed}: {total:?}");
        assert_stays_idle(&mut cluster, secs(20));
        converge_to(&mut cluster, SOON, &ids);
    }
}

/// Goal: a node that was declared down starts nothing until its runs of the children that were taken over have ended. Method: after every
/// pause, the ends of its duplicates are compared with its first start.
#[test]
fn a_paused_node_starts_nothing_before_it_has_ended_what_others_took_over() {
    for (seed, resume, duration) in cases() {
        let Paused { cluster, node, resumed, .. } = pause(seed, 3, resume, duration);
        let duplicates = cluster.journal().overlaps().into_iter().filter(|overlap| overlap.earlier == node);
        let ended = duplicates.filter_map(|overlap| overlap.to).max().expect("others took over");
        let runs = cluster.journal().runs().iter().filter(|run| run.node == node && run.began >= resumed);
        let started = runs.map(|run| run.began).min().expect("its children come back");
        assert!(ended <= started, "seed {seed}: it started at {started:?} and ended a duplicate at {ended:?}");
    }
}

/// Goal: of two runs the later epoch survives.
/// Method: after every pause the run that is left has the highest epoch of all runs of its child, and no two runs of
/// a child had the same one.
#[test]
fn after_a_pause_the_later_epoch_survives() {
    for (seed, resume, duration) in cases() {
        let Paused { cluster, ids, .. } = pause(seed, 3, resume, duration);
        for id in &ids {
            let mut epochs: Vec<_> = runs(&cluster, id).iter().map(|run| run.epoch).collect();
            assert_eq!(alive(&cluster, id).epoch, *epochs.iter().max().expect("it ran"), "seed {seed}: {id}");
            let count = epochs.len();
            epochs.sort_unstable();
            epochs.dedup();
            assert_eq!(epochs.len(), count, "seed {seed}: {id} had one epoch twice");
        }
    }
}

/// Goal: the node that stops a duplicate reports that, with how long it ran. Method: one event for each run that was stopped as a
/// duplicate.
#[test]
fn a_resolved_duplicate_is_reported() {
    let Paused { cluster, node, resumed, .. } = pause(1, 3, Resume::PacketsFirst, secs(20));
    let reported = cluster.up().into_iter().flat_map(|node| events_from(&cluster, node, resumed));
    let reported = reported.filter(|(_, event)| matches!(event, Event::DuplicateResolved { .. })).count();
    let twice = cluster.journal().overlaps().iter().filter(|overlap| overlap.earlier == node).count();
    assert!(twice > 0 && reported >= twice, "{reported} of {twice}");
}

/// Goal: a pause that nobody noticed changes nothing.
/// Method: pauses well below failure detection; no run begins, no identity changes.
#[test]
fn a_pause_shorter_than_failure_detection_changes_nothing() {
    for seed in 0..6 {
        let mut cluster = cluster(seed, 5);
        let ids = start_many(&mut cluster, 40);
        cluster.set_resume(if seed % 2 == 0 { Resume::PacketsFirst } else { Resume::TimersFirst });
        cluster.pause(A);
        cluster.run_for(secs(1));
        cluster.resume(A);
        assert_stays_idle(&mut cluster, secs(20));
        converge_to(&mut cluster, SOON, &ids);
        assert!(cluster.up().iter().all(|&node| cluster.stats(node).rejoins == 0), "seed {seed}");
    }
}

/// Goal: a machine that was suspended does not declare the others down. Method: a node is suspended for ten minutes and handles its overdue
/// timers first. It must report no Down.
#[test]
fn a_node_that_slept_does_not_declare_the_others_down() {
    for seed in 0..2 {
        let Paused { cluster, node, resumed, .. } = pause(seed, 3, Resume::TimersFirst, secs(600));
        let events = events_from(&cluster, node, resumed);
        let downs = events.iter().filter(|(_, event)| matches!(event, Event::MemberDown(_))).count();
        assert_eq!(downs, 0, "seed {seed}");
    }
}

/// Goal: a resumed node declares no member down and takes nothing over until it has received a packet. Method: one of five nodes is
/// suspended for 30 s, so its sockets are empty. After it resumes, it receives nothing for another 10 s.
#[test]
fn a_resumed_node_accuses_nobody_before_it_receives_a_packet() {
    for (seed, resume) in [(1, Resume::PacketsFirst), (2, Resume::TimersFirst)] {
        let mut cluster = cluster(seed, 5);
        let ids = start_many(&mut cluster, 40);
        cluster.set_resume(resume);
        for other in 1..5 {
            cluster.cut_class(NodeIdx(other), A, PacketClass::All);
        }
        cluster.pause(A);
        cluster.run_for(secs(30));
        let resumed = cluster.now();
        cluster.resume(A);
        cluster.run_for(secs(10));
        assert_eq!(cluster.stats(A).members_down, 0, "seed {seed}");
        let begun = cluster.journal().runs().iter().filter(|run| run.node == A && run.began > resumed).count();
        assert_eq!(begun, 0, "seed {seed}");
        cluster.heal();
        converge_to(&mut cluster, RECOVERY, &ids);
    }
}

/// Goal: a terminate during the pause holds when the node is back.
/// Method: half of the children are terminated while their runner is away; they end and never run again.
#[test]
fn what_was_terminated_during_a_pause_ends_after_it() {
    for seed in 0..4 {
        let mut cluster = cluster(seed, 3);
        let ids = start_many(&mut cluster, 40);
        cluster.pause(A);
        cluster.run_for(secs(20));
        for child in ids.iter().take(20) {
            terminate(&mut cluster, B, child);
        }
        cluster.run_for(secs(5));
        let resumed = cluster.now();
        cluster.resume(A);
        cluster.run_for(millis(1));
        converge_to(&mut cluster, RECOVERY, &ids[20..]);
        assert_stays_idle(&mut cluster, secs(20));
        let began = |child: &String| runs(&cluster, child).iter().any(|run| run.began > resumed);
        assert!(!ids.iter().take(20).any(began), "seed {seed}: a terminated child began");
    }
}

/// Goal: after a pause, a node keeps running what can't have been taken over: a child that no other node can run, and a Temporary child.
/// Method: a node that was declared down has one of each, and one child that was taken over.
#[test]
fn a_node_that_was_declared_down_keeps_what_cannot_have_been_taken_over() {
    for seed in 0..4 {
        let mut cluster = cluster(seed, 2);
        let c = add(&mut cluster, "c", &["kind", "special"]);
        cluster.converge(RECOVERY);
        let ids = start_many(&mut cluster, 20);
        start(&mut cluster, A, spec_of("only-there", "special"));
        for number in 0..20 {
            start(&mut cluster, A, spec(&format!("temporary-{number}")).restart(haulout::Restart::Temporary));
        }
        cluster.run_for(SOON);
        let kept: Vec<_> = running_on(&cluster, c).into_iter().filter(|id| !ids.contains(&id.to_string())).collect();
        assert!(kept.len() > 1 && kept.len() < running_on(&cluster, c).len(), "seed {seed}: {kept:?}");
        cluster.pause(c);
        cluster.run_for(secs(6));
        let resumed = cluster.now();
        cluster.resume(c);
        cluster.run_for(millis(3));
        assert!(events_from(&cluster, c, resumed).iter().any(|(_, event)| *event == Event::Rejoined), "seed {seed}");
        let stopped = |run: &&haulout_sim::journal::Run| run.node == c && run.signalled.is_some_and(|at| at >= resumed);
        let stopped: Vec<_> = cluster.journal().runs().iter().filter(stopped).map(|run| run.id.to_string()).collect();
        assert!(!stopped.is_empty() && stopped.iter().all(|id| ids.contains(id)), "seed {seed}: {stopped:?}");
    }
}

/// Goal: a snapshot that briefly pauses every machine does no harm. Method: all nodes are paused for three seconds, at nearly the same
/// time. No run may end.
#[test]
fn a_pause_of_all_nodes_ends_nothing() {
    for seed in 0..6 {
        let mut cluster = cluster(seed, 5);
        let ids = start_many(&mut cluster, 40);
        cluster.set_resume(if seed % 2 == 0 { Resume::PacketsFirst } else { Resume::TimersFirst });
        let nodes = cluster.up();
        for &node in &nodes {
            cluster.pause(node);
            cluster.run_for(millis(50));
        }
        cluster.run_for(secs(3));
        for node in nodes {
            cluster.resume(node);
            cluster.run_for(millis(50));
        }
        assert_stays_idle(&mut cluster, secs(20));
        converge_to(&mut cluster, SOON, &ids);
        assert!(cluster.journal().runs().iter().all(|run| run.ended.is_none()), "seed {seed}");
    }
}
