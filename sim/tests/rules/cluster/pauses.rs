//! What a process must not go by that stood still: what it had found out of others before, and the time that went by.

use std::time::Duration;

use haulout::proto::{Fanout, Rule, Rules};
use haulout_sim::{Cluster, Link, Options, PacketClass, Plan, Range, Resume};

use crate::support::*;

/// What a process may see first when it goes on.
const RESUMES: [Resume; 2] = [Resume::PacketsFirst, Resume::TimersFirst];

/// Plays a script with a few seeds.
fn with_seeds(rules: Rules, script: impl Fn(Options) -> Promise) -> Promise {
    (0..4).try_for_each(|seed| script(Options { seed, sabotage: rules, ..Options::default() }))
}

/// The line between two nodes breaks, one of them is suspended soon after, and the line is whole again soon after it has gone
/// on: neither time is long enough to give the other one up, and nobody listened in between.
fn suspended_while_the_line_is_broken(rules: Rules) -> Promise {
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
                true => Err(format!("{id} was taken over from a living node")),
                false => Ok(()),
            }
        })?;
    }
    Ok(())
}

/// Goal: a member that SWIM suspects when the process stands still has all the time to be heard after it.
/// Method: the suspicion would be over when a process goes on that was suspended.
#[test]
fn a_suspicion_does_not_run_out_while_the_process_stands_still() {
    needs(Rule::PauseRenewsSuspicions, suspended_while_the_line_is_broken);
}

/// Goal: a member that was asked in vain before the process stood still is asked as often again before it is given up.
/// Method: when the process goes on that was suspended, only some of the questions are left that a member may miss.
#[test]
fn questions_from_before_a_pause_count_no_more_after_it() {
    // That it was late, and gives others more time, would hide what the rule does.
    needs(Rule::PauseRestartsDoubts, |rules| suspended_while_the_line_is_broken(rules.and(Rule::LatenessStretches)));
}

/// Goal: what was seen of a member before the process stood still accuses nobody after it.
/// Method: two of three nodes can't reach the third one for 0.3 s. One has seen enough and waits for what the other one
/// says, which takes long to arrive, when it stands still for a second; all reach each other again when it hears that.
#[test]
fn a_look_from_before_a_pause_finds_no_crash_after_it() {
    needs(Rule::PauseEndsLooks, |rules| {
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
                downs => Err(format!("{downs} healthy members were given up")),
            }
        })
    });
}

/// Goal: a newcomer does not count the time as waiting for members in which it stood still.
/// Method: it stands still right after its start, when it has heard nobody yet. It has a start-up child that the others
/// run.
#[test]
fn a_newcomer_that_stood_still_does_not_settle_beside_the_others() {
    needs(Rule::PauseRestartsWait, |rules| {
        for resume in RESUMES {
            with_seeds(rules, |options| {
                let mut cluster = Cluster::new(Options { resume, ..options });
                let add = |cluster: &mut Cluster, name: &str| {
                    let mut options = cluster.node_options();
                    options.children = vec![spec("child", "")];
                    cluster.add_node_with(name, options);
                };
                ["a", "b"].into_iter().for_each(|name| add(&mut cluster, name));
                cluster.converge(REST);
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

/// Goal: nor does it go by what others said before, who may have settled since: it would not know what they run.
/// Method: a newcomer that waits no longer than for answers stands still at every stage of that; meanwhile the others settle,
/// and a child is started. When it goes on, its next questions are lost. Once with members that count as many, so that all
/// are asked once more.
#[test]
#[ignore = "slow"]
fn a_newcomer_that_stood_still_does_not_go_by_old_answers() {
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
                ["a", "b"].into_iter().for_each(|name| add(&mut cluster, name, secs(5)));
                cluster.run_for(SOON);
                add(&mut cluster, "c", Duration::ZERO);
                cluster.run_for(after);
                let has_settled = cluster.listing(C).is_some();
                cluster.pause(C);
                run_child(&mut cluster, A, spec("child", ""));
                [A, B].into_iter().for_each(|other| cluster.cut(C, other));
                cluster.resume(C);
                cluster.run_for(millis(150));
                cluster.heal();
                cluster.expect(REST, "it has settled", |cluster| cluster.listing(C).is_some());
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

/// A machine is suspended, so that nothing waits in its sockets when it goes on, and its children are taken over. Until `healed` after
/// that it reaches only so many of the others. For how long do children run twice after it could hear of that?
fn suspended_and_taken_over(rules: Rules, names: &[&str], healed: Duration, reached: usize) -> Promise {
    let id = id_owned(names, &[(names.len(), "a")]);
    for resume in RESUMES {
        with_seeds(rules, |options| {
            let mut cluster = cluster_with(Options { resume, ..options }, names);
            run_child(&mut cluster, A, spec(&id, ""));
            let others: Vec<_> = cluster.up().into_iter().filter(|node| *node != A).collect();
            others.iter().for_each(|&other| cluster.cut(A, other));
            cluster.pause(A);
            cluster.run_for(secs(20));
            let hears = cluster.now() + if reached == 0 { healed } else { Duration::ZERO };
            cluster.heal();
            if !healed.is_zero() {
                others.iter().rev().skip(reached).for_each(|&other| cluster.cut(A, other));
            }
            cluster.resume(A);
            cluster.run_for(healed);
            cluster.heal();
            cluster.run_for(REST);
            let overlaps = cluster.journal().overlaps();
            let last = overlaps.iter().map(|overlap| overlap.to.expect("it is over")).max().expect("it is taken over");
            // Whoever reaches somebody asks at once. Otherwise somebody speaks to it before long.
            let allowed = if reached == 0 { SOON } else { millis(10) };
            match last.since(hears) {
                lasted if lasted <= allowed => Ok(()),
                lasted => Err(format!("{id} ran twice for {lasted:?} after the pause")),
            }
        })?;
    }
    Ok(())
}

/// Goal: what others took over while the process stood still stops there as soon as it hears of that.
/// Method: the time that the child runs twice after a suspended machine has gone on: a round trip, and what the child needs to stop.
#[test]
fn what_was_taken_over_during_a_pause_stops_within_a_round_trip() {
    needs(Rule::PauseEndsRuns, |rules| suspended_and_taken_over(rules, &["a", "b", "c"], Duration::ZERO, 2));
}

/// Goal: nor does it run on where that word takes long. Method: the same, and the node reaches nobody for twice the time in which a
/// suspicion ends.
#[test]
fn what_was_taken_over_stops_though_the_word_of_it_takes_long() {
    needs(Rule::PauseEndsRuns, |rules| suspended_and_taken_over(rules, &["a", "b", "c"], secs(8), 0));
}

/// Goal: that does not depend on whom the node happens to talk to first.
/// Method: the same in a larger cluster, of which the node reaches a single member for the first three seconds.
#[test]
#[ignore = "slow"]
fn several_members_are_asked_after_a_pause() {
    needs(Rule::PauseAsks, |rules| suspended_and_taken_over(rules, &["a", "b", "c", "d", "e", "f"], secs(3), 1));
}

/// Goal: nor on where the process was stopped. Method: the same, where the first thing that it does is to send what it had to say.
#[test]
fn a_pause_between_an_input_and_its_outputs_is_noticed() {
    needs(Rule::PauseInTurnCounts, |rules| suspended_and_taken_over(rules, &["a", "b", "c"], Duration::ZERO, 2));
}

/// Goal: a member that had declined a child may run it by now. Method: a child that could not start on a runs on b, which is
/// suspended; a takes its decline back.
#[test]
fn what_all_others_had_declined_stops_too() {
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
            cluster.expect(SOON, "b hears of it", |cluster| cluster.node(B).is_some_and(|b| b.stats().rejoins > 0));
            let runs = runs(&cluster, &id);
            let nodes: Vec<_> =
                runs.iter().filter(|run| run.is_running() && run.signalled.is_none()).map(|run| run.node).collect();
            if nodes == [A] { Ok(()) } else { Err(format!("it runs on {nodes:?}")) }
        })
    });
}
