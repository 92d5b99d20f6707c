//! Explains what happened to one node.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::time::Duration;

use haulout::Event;
use haulout::proto::{Command, Time};

use super::Story;
use super::member_views::subject;
use crate::NodeIdx;
use crate::base::percentiles::short;
use crate::checker::history::scope_of;
use crate::checker::journal::{Ending, Run};
use crate::cluster::Cluster;
use crate::results::describe;

/// Runs that begin or end within this time of each other share one line.
const TOGETHER: Duration = Duration::from_millis(500);

/// Explains what happened to one node, in plain sentences: its instances, the faults that affected it, which members it saw and which
/// saw it, and what it ran.
pub fn node(cluster: &Cluster, node: NodeIdx) -> String {
    let mut text = format!("History of {} (seed {})\n\n", cluster.name(node), cluster.options().seed);
    let mut story = Story::between(Time::ZERO, cluster.now());
    story.add_lives(cluster, &[node]);
    story.add_faults(cluster, &[node]);
    add_own_events(&mut story, cluster, node);
    add_opinions(&mut story, cluster, node);
    add_calls(&mut story, cluster, node);
    add_runs(&mut story, cluster, node);
    add_duplicates(&mut story, cluster, node);
    story.write(&mut text);

    let runs = cluster.journal().alive().filter(|run| run.node == node).count();
    let members = cluster.members(node).len();
    let state = format!("{:?}", cluster.state(node)).to_lowercase();
    let _ = writeln!(
        text,
        "\nAt the end ({}) it is {state}, runs {runs} children and sees {members} members.",
        describe::clock(cluster.now())
    );
    text
}

/// Adds its own events, except those that its runs and overlaps already show.
fn add_own_events(story: &mut Story, cluster: &Cluster, node: NodeIdx) {
    for (at, scope, event) in cluster.events(node) {
        let is_about_a_run = matches!(
            event,
            Event::ChildStarted { .. }
                | Event::ChildExited { .. }
                | Event::ChildStartFailed { .. }
                | Event::DuplicateResolved { .. }
        );
        if !is_about_a_run {
            let scope = describe::in_scope(cluster, *scope);
            story.add(*at, format!("It {}{scope}.", describe::event(cluster, event).text));
        }
    }
}

/// Adds the events in which other nodes saw it come up or go down.
fn add_opinions(story: &mut Story, cluster: &Cluster, node: NodeIdx) {
    for viewer in cluster.nodes().filter(|viewer| *viewer != node) {
        for (at, scope, event) in cluster.events(viewer) {
            if subject(cluster, event).is_some_and(|(about, _)| about == node) {
                let name = cluster.name(viewer);
                let scope = describe::in_scope(cluster, *scope);
                story.add(*at, format!("{name} {}{scope}.", describe::event(cluster, event).text));
            }
        }
    }
}

/// Adds the commands that were sent to the node.
fn add_calls(story: &mut Story, cluster: &Cluster, node: NodeIdx) {
    for call in cluster.history().calls.iter().filter(|call| call.node == node) {
        let answer = match &call.answer {
            Some((at, reply)) => describe::answer(reply, at.since(call.called)),
            None => "never answered".into(),
        };
        // The checker requests listings all the time.
        if !matches!(call.command, Command::WhichChildren { .. }) {
            let asked = describe::command(&call.command);
            let is_join = matches!(call.command, Command::JoinScope(_) | Command::JoinScopeWithStore(..));
            let scope = match scope_of(&call.command) {
                Some(scope) if !is_join => describe::in_scope(cluster, scope),
                _ => String::new(),
            };
            story.add(call.called, format!("It was asked to {asked}{scope} and {answer}."));
        }
    }
}

/// A run that began or ended.
struct Change<'a> {
    at: Time,
    run: &'a Run,
    did: Did,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Did {
    Began,
    Stopped,
    EndedItself,
    Failed,
}

/// Adds its runs. Runs that began or ended at about the same time share one line.
fn add_runs(story: &mut Story, cluster: &Cluster, node: NodeIdx) {
    let mut changes = Vec::new();
    for run in cluster.journal().runs().iter().filter(|run| run.node == node) {
        changes.push(Change { at: run.began, run, did: Did::Began });
        let did = match &run.ending {
            // Reported with the end of the instance.
            None | Some(Ending::Killed) => continue,
            Some(Ending::Declined) => Did::Failed,
            Some(Ending::Exited(outcome)) if outcome.error().is_some() => Did::Failed,
            Some(Ending::Exited(haulout::Outcome::Success)) => Did::EndedItself,
            Some(Ending::Exited(_)) => Did::Stopped,
        };
        if let Some(at) = run.ended {
            changes.push(Change { at, run, did });
        }
    }

    changes.sort_by_key(|change| (change.did, change.at));
    let together = |a: &Change<'_>, b: &Change<'_>| a.did == b.did && b.at.since(a.at) <= TOGETHER;
    for group in changes.chunk_by(together) {
        let ids: BTreeSet<String> =
            group.iter().map(|change| describe::child_in(cluster, change.run.scope, &change.run.id)).collect();
        let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
        let did = match group[0].did {
            Did::Began => "began to run",
            Did::Stopped => "stopped",
            Did::EndedItself => "saw the success of",
            Did::Failed => "saw the failure of",
        };
        let span = group[group.len() - 1].at.since(group[0].at);
        let over = if span.is_zero() { String::new() } else { format!(" within {}", short(span)) };
        story.add(group[0].at, format!("It {did} {}{over}.", describe::list(&ids)));
    }
}

/// Adds its duplicates. Those that began at about the same time share one line.
fn add_duplicates(story: &mut Story, cluster: &Cluster, node: NodeIdx) {
    let mut overlaps = cluster.journal().overlaps();
    overlaps.retain(|overlap| overlap.earlier == node || overlap.later == node);
    for group in overlaps.chunk_by(|a, b| b.from.since(a.from) <= TOGETHER) {
        let ids = group.iter().map(|overlap| describe::child_in(cluster, overlap.scope, &overlap.id));
        let ids: BTreeSet<String> = ids.collect();
        let elsewhere: BTreeSet<NodeIdx> =
            group.iter().map(|overlap| if overlap.earlier == node { overlap.later } else { overlap.earlier }).collect();
        let elsewhere: Vec<NodeIdx> = elsewhere.into_iter().collect();
        let longest = group.iter().map(|overlap| overlap.lasted(cluster.now())).max().unwrap_or_default();

        let at = group[0].from;
        let children = describe::list(&ids.iter().map(String::as_str).collect::<Vec<_>>());
        let others = describe::others(cluster, node, at, &elsewhere);
        story.add(at, format!("DUPLICATE: {children} ran here and on {others}, for up to {}.", short(longest)));
    }
}
