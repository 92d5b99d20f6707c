//! What a process must not rely on after a pause: its earlier observations of others, and the time that has elapsed.

use std::time::Duration;

use haulout::proto::{Fanout, Reply, Rule, Rules};
use haulout_sim::{Cluster, Link, Options, PacketClass, Plan, Range, Resume};

use crate::support::*;

/// What a process may handle first when it resumes.
const RESUMES: [Resume; 2] = [Resume::PacketsFirst, Resume::TimersFirst];

/// Runs a script with a few seeds.
fn with_seeds(rules: Rules, script: impl Fn(Options) -> Guarantee) -> Guarantee {
    (0..4).try_for_each(|seed| script(Options { seed, sabotage: rules, ..Options::default() }))
}

/// Breaks the link between two nodes, suspends one of them soon after, and repairs the link soon after it resumes. Neither period alone is
/// long enough to declare the other node down.
fn suspended_while_the_line_is_broken(rules: Rules) -> Guarantee {
    let names = ["a", "b"];
    let id = id_owned(&names, &[(2, "b")]);
    for resume in RESUMES {
        with_seeds(rules, |options| {
            let mut cluster = cluster_with(Options { resume, ..options }, &names);
            run_child(&mut cluster, A, spec(&id, ""));
            cluster.cut(A, B);
            cluster.run_for(millis(3_500));
            cluster.pause(A);
            cluster.run_for(secs(30));
            cluster.resume(A);
            cluster.run_for(secs(2));
            cluster.heal();
            cluster.run_for(secs(10));
            match runs(&cluster, &id).iter().any(|run| run.node == A) {
                true => Err(format!("{id} was taken over from a live node")),
                false => Ok(()),
            }
        })?;
    }
    Ok(())
}

/// Goal: a member that is suspected when a pause begins gets the full time to refute that afterwards. Method: the suspicion would have
/// expired when the suspended process resumes.
#[test]
fn a_suspicion_does_not_expire_during_a_pause() {
    needs(Rule::PauseRenewsSuspicions, suspended_while_the_line_is_broken);
}

/// Goal: probes that went unanswered before a pause do not count after it. Method: when the suspended process resumes, the member has
/// already missed some of the probes that it may miss.
#[test]
fn unanswered_probes_from_before_a_pause_do_not_count() {
    // The timeouts that lag stretches would mask the rule.
    needs(Rule::PauseRestartsDoubts, |rules| {
        suspended_while_the_line_is_broken(rules.and(Rule::OverloadExtendsProbeTimeouts))
    });
}

/// Goal: observations from before a pause do not prove a crash after it. Method: two of three nodes can't reach the third for 0.3 s. One
/// has enough evidence and is waiting for the other's slow report when it is paused for a second. The network has healed when the report
/// arrives.
#[test]
fn a_crash_check_from_before_a_pause_is_abandoned() {
    needs(Rule::PauseCancelsCrashChecks, |rules| {
        with_seeds(rules, |options| {
            let mut cluster = cluster_with(options, &["a", "b", "c"]);
            cluster.run_for(SOON);
            let slow = Link { delay: Range::fixed(millis(100)), ..Link::default() };
            cluster.set_link_between(C, A, Some(slow));
            for other in [A, C] {
                cluster.cut_class(other, B, PacketClass::Datagrams);
                cluster.cut_class(B, other, PacketClass::Datagrams);
                cluster.reject(other, B);
            }
            cluster.run_for(millis(80));
            cluster.pause(A);
            cluster.run_for(millis(220));
            cluster.heal();
            cluster.run_for(millis(780));
            cluster.resume(A);
            cluster.run_for(secs(5));
            match cluster.total_stats().members_down {
                0 => Ok(()),
                downs => Err(format!("{downs} healthy members were declared down")),
            }
        })
    });
}

/// Goal: a pause does not count as time that a new node has waited for members. Method: the node is paused right after it starts, before it
/// has heard from any member. It has a start-up child that the others run.
#[test]
fn a_paused_new_node_does_not_settle_alone() {
    needs(Rule::PauseRestartsWait, |rules| {
        for resume in RESUMES {
            with_seeds(rules, |options| {
                let mut cluster = Cluster::new(Options { resume, ..options });
                let add = |cluster: &mut Cluster, name: &str| {
                    let mut options = cluster.node_options();
                    options.children = vec![spec("child", "")];
                    options.config.begin_alone = true;
                    cluster.add_node_with(name, options);
                };
                for name in ["a", "b"] {
                    add(&mut cluster, name);
                }
                cluster.converge(RECOVERY);
                add(&mut cluster, "c");
                cluster.run_for(millis(1));
                cluster.pause(C);
                cluster.run_for(secs(30));
                cluster.resume(C);
                cluster.run_for(secs(10));
                no_overlap(&cluster)
            })?;
        }
        Ok(())
    });
}

/// Goal: a new node does not rely on answers from before a pause, because the others may have settled and started children since. Method: a
/// new node that waits only for answers is paused at every stage of that wait. Meanwhile the others settle and start a child. After it
/// resumes, its next queries are lost. One variant uses the large-cluster path, where all members are asked once more.
#[test]
#[ignore = "slow"]
fn a_paused_new_node_does_not_rely_on_old_answers() {
    let paused_after = (99..=105).chain([150, 200]).map(millis);
    let cases: Vec<_> = paused_after.flat_map(|after| RESUMES.map(|resume| (after, resume))).collect();
    needs(Rule::PauseRestartsWait, |rules| {
        for (fanout, (after, resume)) in [1, 16].into_iter().flat_map(|max| cases.iter().map(move |&case| (max, case)))
        {
            with_seeds(rules, |options| {
                let mut cluster = Cluster::new(Options { resume, fanout: Fanout::at_most(fanout), ..options });
                let add = |cluster: &mut Cluster, name: &str, settle_timeout| {
                    let mut options = cluster.node_options();
                    options.config.settle_timeout = Some(settle_timeout);
                    cluster.add_node_with(name, options);
                };
                for name in ["a", "b"] {
                    add(&mut cluster, name, secs(5));
                }
                cluster.run_for(SOON);
                add(&mut cluster, "c", Duration::ZERO);
                cluster.run_for(after);
                let has_settled = cluster.listing(C).is_some();
                cluster.pause(C);
                run_child(&mut cluster, A, spec("child", ""));
                for other in [A, B] {
                    cluster.cut(C, other);
                }
                cluster.resume(C);
                cluster.run_for(millis(150));
                cluster.heal();
                cluster.expect(RECOVERY, "it has settled", |cluster| cluster.listing(C).is_some());
                match has_settled || lists(&mut cluster, C, "child") {
                    true => Ok(()),
                    false => {
                        Err(format!("paused after {after:?}, it has settled and does not know what the others run"))
                    }
                }
            })?;
        }
        Ok(())
    });
}

/// Suspends a machine, so that its sockets are empty when it resumes, until its children are taken over. For `healed` after that, it
/// reaches only `reached` of the others. Checks how long children run twice once it could have learnt of the takeover.
fn suspended_and_taken_over(rules: Rules, names: &[&str], healed: Duration, reached: usize) -> Guarantee {
    let id = id_owned(names, &[(names.len(), "a")]);
    for resume in RESUMES {
        with_seeds(rules, |options| {
            let mut cluster = cluster_with(Options { resume, ..options }, names);
            run_child(&mut cluster, A, spec(&id, ""));
            let others: Vec<_> = cluster.up().into_iter().filter(|node| *node != A).collect();
            for &other in others.iter() {
                cluster.cut(A, other);
            }
            cluster.pause(A);
            cluster.run_for(secs(20));
            let hears = cluster.now() + if reached == 0 { healed } else { Duration::ZERO };
            cluster.heal();
            if !healed.is_zero() {
                for &other in others.iter().rev().skip(reached) {
                    cluster.cut(A, other);
                }
            }
            cluster.resume(A);
            cluster.run_for(healed);
            cluster.heal();
            cluster.run_for(RECOVERY);
            let overlaps = cluster.journal().overlaps();
            let last = overlaps.iter().map(|overlap| overlap.to.expect("it is over")).max().expect("it is taken over");
            // A node that reaches a member asks it at once. Otherwise a member contacts the node before long.
            let allowed = if reached == 0 { SOON } else { millis(10) };
            match last.since(hears) {
                lasted if lasted <= allowed => Ok(()),
                lasted => Err(format!("{id} ran twice for {lasted:?} after the pause")),
            }
        })?;
    }
    Ok(())
}

/// Goal: children that were taken over during a pause stop as soon as the node learns of it. Method: after a suspended machine resumes, the
/// child may run twice for one round trip plus its stop time.
#[test]
fn children_taken_over_during_a_pause_stop_within_a_round_trip() {
    needs(Rule::PauseEndsRuns, |rules| suspended_and_taken_over(rules, &["a", "b", "c"], Duration::ZERO, 2));
}

/// Goal: they also stop if the node learns of it much later. Method: as above, but the node reaches no member for twice the suspicion
/// timeout.
#[test]
fn children_taken_over_stop_although_the_report_is_late() {
    needs(Rule::PauseEndsRuns, |rules| suspended_and_taken_over(rules, &["a", "b", "c"], secs(8), 0));
}

/// Goal: the result does not depend on which member the node contacts first. Method: as above in a larger cluster, where the node reaches
/// only one member for the first three seconds.
#[test]
#[ignore = "slow"]
fn several_members_are_asked_after_a_pause() {
    needs(Rule::PauseAsks, |rules| suspended_and_taken_over(rules, &["a", "b", "c", "d", "e", "f"], secs(3), 1));
}

/// Goal: the result does not depend on where the process was paused. Method: as above, but its first action after the pause is to send its
/// pending output.
#[test]
fn a_pause_between_an_input_and_its_outputs_is_noticed() {
    needs(Rule::PauseInTurnCounts, |rules| suspended_and_taken_over(rules, &["a", "b", "c"], Duration::ZERO, 2));
}

/// Goal: a child also stops if all other members had declined it, because one of them may run it by now. Method: a child that could not
/// start on a runs on b, which is suspended. Then a withdraws its decline.
#[test]
fn a_child_that_all_others_had_declined_stops_too() {
    let id = id_owned(&["a", "b"], &[(2, "a")]);
    needs(Rule::PauseEndsRuns, |rules| {
        with_seeds(rules, |options| {
            let mut cluster = cluster_with(options, &["a", "b"]);
            cluster.children().plan_with(|node, _, _| (node == A).then(|| Plan::failing("no database")));
            run_child(&mut cluster, A, spec(&id, ""));
            cluster.cut(A, B);
            cluster.pause(B);
            cluster.children().plan_with(|_, _, _| None);
            cluster.run_for(secs(30));
            cluster.heal();
            cluster.resume(B);
            cluster.expect(SOON, "b learns of it", |cluster| cluster.node(B).is_some_and(|b| b.stats().rejoins > 0));
            let runs = runs(&cluster, &id);
            let nodes: Vec<_> =
                runs.iter().filter(|run| run.is_running() && run.signalled.is_none()).map(|run| run.node).collect();
            if nodes == [A] { Ok(()) } else { Err(format!("it runs on {nodes:?}")) }
        })
    });
}

/// Goal: a leave does not blame a child for the time in which its process was paused. Method: the pause begins while the child stops, and
/// outlasts its shutdown timeout. The child then needs a moment to be aborted.
#[test]
fn a_pause_does_not_make_a_stopping_child_stuck() {
    needs(Rule::PausedChildrenAreNotStuck, |rules| {
        RESUMES.into_iter().try_for_each(|resume| {
            let mut cluster = cluster_with(Options { resume, sabotage: rules, ..Options::default() }, &["a"]);
            cluster.children().plan(Plan { abort_delay: millis(20), ..stopping_in(secs(600)) });
            run_child(&mut cluster, A, spec("slow", ""));
            let leave = cluster.leave(A);
            cluster.run_for(SOON);
            cluster.pause(A);
            cluster.run_for(secs(20));
            cluster.resume(A);
            match cluster.wait(leave) {
                Reply::Left(Ok(())) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
    });
}
