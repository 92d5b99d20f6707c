//! Basic rules that only a coding mistake would break: what is claimed, counted and kept.

use haulout::proto::wire::{Message, ScopeMessage};
use haulout::proto::{Epoch, FaultSites, Reply, Rule, Rules, Site};
use haulout::{Outcome, StartError};
use haulout_sim::journal::Ending;
use haulout_sim::{Cluster, NodeIdx, Options, Plan, Range};

use crate::support::*;

const ABC: [&str; 3] = ["a", "b", "c"];
const ABCD: [&str; 4] = ["a", "b", "c", "d"];

fn epochs_rise(cluster: &Cluster, id: &str) -> Guarantee {
    let epochs: Vec<Epoch> = runs(cluster, id).iter().map(|run| run.epoch).collect();
    if epochs.is_sorted_by(|earlier, later| earlier < later) { Ok(()) } else { Err(format!("{epochs:?}")) }
}

/// Drops every packet to the node that removes this child, including forwarded ones.
fn keep_removals_from(cluster: &mut Cluster, node: NodeIdx, id: &str) {
    let id = child(id);
    cluster.drop_if(move |packet| {
        let removes = |message: &ScopeMessage| matches!(message, ScopeMessage::Del { key, .. } if *key.id() == id);
        let is_relayed = || messages(packet).iter().any(|message| matches!(message, Message::Relayed(..)));
        packet.to == node && (has_message(packet, removes) || is_relayed())
    });
}

/// Goal: only an answer grants permission, not the Ask having been sent. Method: a new node owns a child that is slow to stop on its
/// runner.
#[test]
fn only_answers_count() {
    needs(Rule::OnlyAnswersCount, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        let id = id_owned(&["a", "b"], &[(1, "a"), (2, "b")]);
        cluster.children().plan(stopping_in(secs(2)));
        run_child(&mut cluster, A, spec(&id, ""));
        cluster.add_node("b");
        cluster.run_for(secs(10));
        no_overlap(&cluster)
    });
}

/// Goal: no node waits for the claims of a dead member. Method: a runner crashes, and its child fails over.
#[test]
fn a_down_voids_claims() {
    needs(Rule::DownVoidsClaims, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        let id = id_owned(&["a", "b"], &[(2, "b")]);
        run_child(&mut cluster, A, spec(&id, ""));
        cluster.crash(B);
        runs_once(&mut cluster, &id, "")
    });
}

/// Goal: claims of a member that is already down are ignored, since they would never be released. Method: c is paused while the runner dies
/// and the other two notice. Afterwards c gossips the claim, unless it learns of the death first. A few seeds are enough.
#[test]
fn claims_of_active_members_only() {
    needs(Rule::ClaimsOfActiveOnly, |rules| {
        (5..10).try_for_each(|seed| {
            let mut cluster = cluster_with(Options { seed, sabotage: rules, ..Options::default() }, &ABCD);
            let id = id_owned(&ABCD, &[(4, "b")]);
            run_child(&mut cluster, A, spec(&id, ""));
            cluster.pause(C);
            cluster.crash(B);
            cluster.run_for(secs(30));
            cluster.resume(C);
            runs_once(&mut cluster, &id, "")
        })
    });
}

/// Goal: epochs rise across a failover. Method: the runner restarts the child twice, then dies.
#[test]
fn a_run_outlives_its_claim() {
    needs(Rule::RunOutlivesClaim, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        let id = id_owned(&["a", "b"], &[(2, "b")]);
        let mut begun = 0;
        cluster.children().plan_with(move |_, _, _| {
            begun += 1;
            (begun <= 2).then(|| Plan::ending(Range::fixed(millis(100)), Outcome::Error("tired".into())))
        });
        run_child(&mut cluster, A, spec(&id, ""));
        cluster.run_for(secs(1));
        cluster.crash(B);
        cluster.expect(RECOVERY, "a has taken it over", |cluster| runs_on(cluster, &id, A));
        epochs_rise(&cluster, &id)
    });
}

/// Goal: each run has a higher epoch, and a child that fails too often backs off. Method: a child fails shortly after each start.
#[test]
fn restarts_raise_the_epoch_and_are_limited() {
    let failing = |rules| {
        let mut cluster = cluster(rules, &["a"]);
        cluster.children().plan(Plan::ending(Range::fixed(millis(10)), Outcome::Error("tired".into())));
        run_child(&mut cluster, A, spec("child", ""));
        cluster.run_for(secs(2));
        cluster
    };
    needs(Rule::RestartRaisesEpoch, |rules| epochs_rise(&failing(rules), "child"));
    needs(Rule::IntensityIsLimited, |rules| {
        let runs = runs(&failing(rules), "child").len();
        if runs <= 8 { Ok(()) } else { Err(format!("{runs} runs in two seconds")) }
    });
}

/// Goal: an update takes effect.
#[test]
fn an_update_ends_the_run_of_the_old_spec() {
    needs(Rule::UpdateEndsRun, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        run_child(&mut cluster, A, spec("child", "old"));
        let update = cluster.update(B, spec("child", "new"));
        accepted(&mut cluster, update);
        runs_once(&mut cluster, "child", "new")
    });
}

/// Goal: a leave waits for the children to stop. Method: a node that runs a child leaves.
#[test]
fn a_leave_waits_for_children() {
    needs(Rule::LeaveWaitsForChildren, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        let id = id_owned(&["a", "b"], &[(2, "b")]);
        cluster.children().plan(stopping_in(millis(500)));
        run_child(&mut cluster, A, spec(&id, ""));
        let leave = cluster.leave(B);
        cluster.wait(leave);
        cluster.run_for(SOON);
        let killed = runs(&cluster, &id).into_iter().find(|run| run.ending == Some(Ending::Killed));
        killed.map_or(Ok(()), |run| Err(format!("{run:?}")))
    });
}

/// Goal: a new node knows the existing children before it accepts a command. Method: it is asked at once to start an id that is in use.
#[test]
fn settling_takes_an_exchange() {
    needs(Rule::SettleByExchange, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        run_child(&mut cluster, A, spec("child", "first"));
        let newcomer = cluster.add_node("c");
        let start = cluster.start(newcomer, spec("child", "second"));
        match cluster.wait(start) {
            Reply::Started(Err(StartError::AlreadyStarted { .. })) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
}

/// Goal: a terminate also ends the copy of a start-up child that another node has started. Method: two nodes that list the child start on
/// different sides of a partition, and the child is terminated on one side.
#[test]
fn a_start_up_child_has_one_version() {
    needs(Rule::StartupChildHasOneVersion, |rules| {
        let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
        for name in ["a", "b"] {
            let mut options = cluster.node_options();
            options.children = vec![spec("boot", "")];
            cluster.add_node_with(name, options);
        }
        cluster.cut(A, B);
        cluster.expect(RECOVERY, "both run it", |cluster| runs_on(cluster, "boot", A) && runs_on(cluster, "boot", B));
        let terminate = cluster.terminate(A, "boot");
        accepted(&mut cluster, terminate);
        cluster.heal();
        is_gone(&mut cluster, "boot")
    });
}

/// Goal: a start that follows a removal survives on nodes that missed the removal. Method: c misses a removal and receives the next start.
#[test]
fn the_higher_logical_clock_wins() {
    needs(Rule::HigherClockWins, |rules| {
        let mut cluster = cluster(rules, &ABC);
        let id = id_owned(&ABC, &[(3, "a")]);
        run_child(&mut cluster, A, spec(&id, "old"));
        keep_removals_from(&mut cluster, C, &id);
        // No node waits for c here, as if c had been silent.
        let _ = cluster.terminate(A, &id);
        cluster.run_for(millis(100));
        let start = cluster.start(B, spec(&id, "new"));
        accepted(&mut cluster, start);
        cluster.run_for(millis(100));
        cluster.no_hook();
        runs_once(&mut cluster, &id, "new")
    });
}

/// Goal: of two starts with the same logical clock, the same one wins everywhere. Method: both sides of a short partition start the same
/// id.
#[test]
fn ties_are_decided_by_dot() {
    needs(Rule::TiesByDot, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        cluster.cut(A, B);
        let starts = [(A, "one"), (B, "two")].map(|(node, args)| cluster.start(node, spec("child", args)));
        for start in starts {
            accepted(&mut cluster, start);
        }
        cluster.run_for(millis(300));
        cluster.heal();
        runs_once(&mut cluster, "child", "one").or_else(|_| runs_once(&mut cluster, "child", "two"))
    });
}

/// Goal: a losing start is kept until the winning one arrives, because the winner's node may crash before it sends it. Method: a and b
/// start the same id, b receives only a's answers, and then a crashes.
#[test]
fn a_replaced_version_is_kept_until_the_winner_arrives() {
    needs(Rule::ReplacedIsNotGone, |rules| {
        let fault_sites = FaultSites::seeded(1).with(Site::SingleBatch, 1.0);
        let mut cluster = cluster_with(Options { sabotage: rules, fault_sites, ..Options::default() }, &["a", "b"]);
        let id = id_owned(&["a", "b"], &[(2, "b")]);
        cluster.drop_if(|packet| {
            let starts =
                |message: &ScopeMessage| matches!(message, ScopeMessage::Put(..) | ScopeMessage::PutDirect(..));
            // They do not run an exchange either.
            packet.is_stream || packet.to == B && has_message(packet, starts)
        });
        // Raise a's logical clock above what b has seen, so that a's start wins.
        for (node, id, args) in [(A, "other", ""), (A, &*id, "one"), (B, &*id, "two")] {
            let start = cluster.start(node, spec(id, args));
            accepted(&mut cluster, start);
        }
        cluster.run_for(millis(300));
        cluster.crash(A);
        cluster.no_hook();
        runs_once(&mut cluster, &id, "two")
    });
}

/// Goal: a delayed copy of a start does not undo a removal. Method: every packet that brought the child to b is delivered again. The answer
/// of a, which would repeat the removal, is lost.
#[test]
fn a_removed_child_stays_removed() {
    needs(Rule::RemovedStaysRemoved, |rules| {
        let mut cluster = cluster_with(Options { sabotage: rules, capture: true, ..Options::default() }, &["a", "b"]);
        let id = id_owned(&["a", "b"], &[(2, "b")]);
        run_child(&mut cluster, A, spec(&id, ""));
        let old = cluster.captured().to_vec();
        let terminate = cluster.terminate(A, &id);
        accepted(&mut cluster, terminate);
        cluster.run_for(SOON);
        let asked = id.clone();
        cluster.drop_if(move |packet| has_message(packet, |message| answers(message, &asked)));
        for sent in old.iter().filter(|sent| sent.to == B) {
            cluster.inject(A, B, &sent.bytes);
        }
        cluster.run_for(millis(10));
        if lists(&mut cluster, B, &id) {
            return Err(format!("b lists {id} again"));
        }
        cluster.run_for(SOON);
        let runs = runs(&cluster, &id);
        if runs.len() == 1 { Ok(()) } else { Err(format!("{runs:?}")) }
    });
}

/// Goal: an exchange repairs a missed removal. Method: c misses a removal.
#[test]
fn an_exchange_carries_removals() {
    needs(Rule::ExchangeRemoves, |rules: Rules| {
        let mut cluster = cluster(rules, &ABC);
        let id = id_owned(&ABC, &[(3, "a")]);
        run_child(&mut cluster, A, spec(&id, ""));
        keep_removals_from(&mut cluster, C, &id);
        let terminate = cluster.terminate(A, &id);
        accepted(&mut cluster, terminate);
        is_gone(&mut cluster, &id)
    });
}

/// Goal: a later version of a child has higher epochs, however soon it follows. Method: start, terminate and start in the same instant.
#[test]
fn the_logical_clock_is_not_a_wall_clock() {
    needs(Rule::VersionsIgnoreWallClock, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        let calls =
            [cluster.start(A, spec("child", "")), cluster.terminate(A, "child"), cluster.start(A, spec("child", ""))];
        for call in calls {
            accepted(&mut cluster, call);
        }
        cluster.run_for(SOON);
        epochs_rise(&cluster, "child")
    });
}
