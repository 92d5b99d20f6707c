//! Explains what happened to one child.

use std::collections::BTreeSet;
use std::fmt::Write;

use haulout::proto::{Command, Reply, Time, nearest};
use haulout::{ChildId, Event, Kind};

use super::Story;
use super::member_views::{Belief, belief, not_counted, subject};
use crate::NodeIdx;
use crate::base::percentiles::short;
use crate::checker::history::Call;
use crate::checker::journal::{Ending, Overlap, Run};
use crate::checker::scope_view::View;
use crate::checker::verdict::Violation;
use crate::cluster::Cluster;
use crate::results::describe::{self, clock, lasting};
use crate::results::recording::{Absence, absences};

/// A reply that takes longer gets its own line, in addition to that of its command.
const LATE: std::time::Duration = std::time::Duration::from_millis(20);

/// Explains what happened to one child, in plain sentences. If several scopes have this id, each is explained in turn.
pub fn child(cluster: &Cluster, id: &ChildId, violations: &[Violation]) -> String {
    let stories: Vec<String> = View::all(cluster).filter_map(|view| story_of(&view, id, violations)).collect();
    if stories.is_empty() {
        let title = title(cluster, &id.to_string());
        return format!("{title}No command mentioned it, and it never ran.{}\n", meant(cluster, &id.to_string()));
    }
    stories.join("\n")
}

/// Suggests the child or node with the most similar name.
fn meant(cluster: &Cluster, id: &str) -> String {
    let mut names = BTreeSet::new();
    for view in View::all(cluster) {
        for run in view.journal.runs() {
            names.insert(run.id.to_string());
            names.insert(cluster.name(run.node).to_owned());
        }
        for call in &view.history.calls {
            if let Some(child) = describe::child_called(&call.command) {
                names.insert(child.to_string());
            }
        }
    }
    nearest(id, names.iter().map(String::as_str)).map_or_else(String::new, |name| format!(" Did you mean {name}?"))
}

fn title(cluster: &Cluster, child: &str) -> String {
    format!("History of {child} (seed {})\n\n", cluster.options().seed)
}

/// Explains one child in one scope. Returns `None` if it had neither commands nor runs there.
fn story_of(view: &View<'_>, id: &ChildId, violations: &[Violation]) -> Option<String> {
    let cluster = view.cluster;
    let scope = view.scope;
    let runs: Vec<&Run> = view.journal.of(id).collect();
    let calls: Vec<&Call> = view.history.calls.iter().filter(|call| is_about(call, id)).collect();
    if runs.is_empty() && calls.is_empty() {
        return None;
    }

    let mut text = title(cluster, &describe::child_in(cluster, scope, id));
    let nodes: BTreeSet<NodeIdx> = runs.iter().map(|run| run.node).chain(calls.iter().map(|call| call.node)).collect();
    let nodes: Vec<NodeIdx> = nodes.into_iter().collect();
    let names: Vec<&str> = nodes.iter().map(|&node| cluster.name(node)).collect();
    let _ = writeln!(text, "Nodes that ran it or received commands about it: {}.\n", names.join(", "));

    let times = runs.iter().flat_map(|run| [Some(run.began), run.ended]).flatten();
    let times: BTreeSet<Time> = times.chain(calls.iter().map(|call| call.called)).collect();
    let mut story =
        Story::between(times.first().copied().unwrap_or(Time::ZERO), times.last().copied().unwrap_or(Time::ZERO));
    story.add_lives(cluster, &nodes);
    story.add_faults(cluster, &nodes);
    add_members(&mut story, view, &nodes);
    for call in &calls {
        add_call(&mut story, cluster, call);
    }
    for run in &runs {
        add_run(&mut story, view, run);
    }
    add_events(&mut story, view, id);
    let absences: Vec<Absence> =
        absences(cluster).into_iter().filter(|absence| absence.id == *id && absence.scope == scope).collect();
    for absence in &absences {
        add_absence(&mut story, absence);
    }
    for overlap in view.journal.overlaps().iter().filter(|overlap| overlap.id == *id) {
        add_overlap(&mut story, view, overlap);
    }
    let concerns = |violation: &&Violation| {
        violation.child.as_ref().is_none_or(|child| child == id) && violation.scope.is_none_or(|of| of == scope)
    };
    for violation in violations.iter().filter(concerns) {
        let Violation { invariant, class, detail, .. } = violation;
        story.add(violation.at, format!("VIOLATED: {invariant} ({class:?}): {detail}"));
    }
    story.write(&mut text);

    let is_absent = absences.iter().any(|absence| absence.to.is_none());
    let _ = writeln!(text, "\n{}", ending(view, is_absent, &runs, &calls));
    if let Some(kind) = kind(&runs, &calls) {
        let able = able(view, kind.as_str());
        let able: Vec<&str> = able.iter().map(|&node| cluster.name(node)).collect();
        let _ = writeln!(text, "At that time, its kind ({kind}) could run on {}.", describe::list(&able));
    }
    Some(text)
}

/// Returns the kind of its last start or update, or else of its last run.
fn kind<'a>(runs: &[&'a Run], calls: &[&'a Call]) -> Option<&'a Kind> {
    let asked = calls.iter().rev().find_map(|call| match &call.command {
        Command::Start { spec, .. } | Command::Update { spec, .. } => Some(&spec.spec().kind),
        _ => None,
    });
    asked.or_else(|| runs.last().map(|run| &run.spec.kind))
}

/// Returns the nodes that are up and advertise this kind.
fn able(view: &View<'_>, kind: &str) -> Vec<NodeIdx> {
    let runs_kind = |node: &NodeIdx| {
        let name = view.cluster.name(*node);
        let mut own = view.members(*node).iter().filter(|member| *member.name == *name);
        own.any(|member| member.kinds.iter().any(|other| other.as_str() == kind))
    };
    view.cluster.up().into_iter().filter(runs_kind).collect()
}

fn is_about(call: &Call, id: &ChildId) -> bool {
    describe::child_called(&call.command) == Some(id)
}

fn add_call(story: &mut Story, cluster: &Cluster, call: &Call) {
    let name = match call.instance {
        Some(instance) => describe::instance_named(cluster, call.node, instance),
        None => format!("{} (down)", cluster.name(call.node)),
    };
    let answer = match &call.answer {
        Some((at, reply)) => describe::answer(reply, at.since(call.called)),
        None if call.cancelled => "had not answered when its user stopped waiting".into(),
        None => "never answered".into(),
    };
    story.add(call.called, format!("{name} was asked to {} and {answer}.", describe::command(&call.command)));
    if let Some((at, reply)) = call.answer.as_ref().filter(|(at, _)| at.since(call.called) > LATE) {
        let called = clock(call.called);
        story.add(*at, format!("{name} answered the command from {called}: it {}.", describe::reply(reply)));
    }
}

fn add_run(story: &mut Story, view: &View<'_>, run: &Run) {
    let cluster = view.cluster;
    let name = describe::instance_named(cluster, run.node, run.instance);
    let epoch = run.epoch;
    let up = match (run.started, run.ended) {
        (Some(started), _) => format!("; it was up after {}", short(started.since(run.began))),
        (None, Some(_)) => "; it never came up".into(),
        (None, None) => "; its init has not returned yet".into(),
    };
    let unknown = not_counted(view, run.node, run.began);
    let unknown = if unknown.is_empty() {
        String::new()
    } else {
        let names = describe::others(cluster, run.node, run.began, &unknown);
        format!(" (Live nodes that it did not see as members: {names}.)")
    };
    story.add(run.began, format!("{name} began to run it as {epoch} ({}){up}.{unknown}", describe::spec(&run.spec)));
    if let Some(first) = view.journal.first_signal(run)
        && Some(first) != run.signalled
    {
        story.add(first, format!("{name} first signalled its run {epoch} to stop."));
    }
    if let Some(at) = run.signalled {
        let how = run.shutdown.map(|how| format!(" ({how:?})")).unwrap_or_default();
        story.add(at, format!("{name} signalled its run {epoch} to stop{how}."));
    }

    let (Some(ended), Some(ending)) = (run.ended, &run.ending) else { return };
    let ran = short(ended.since(run.began));
    let how = match ending {
        Ending::Killed => "ended with its process".into(),
        ending => describe::ending(ending),
    };
    story.add(ended, format!("The run {epoch} on {name} {how}, after {ran}."));
}

/// Adds the events about the child that its runs do not already show.
fn add_events(story: &mut Story, view: &View<'_>, id: &ChildId) {
    for node in view.cluster.nodes() {
        for (_, at, event) in view.events(node) {
            let from_journal = matches!(event, Event::ChildStarted { .. } | Event::ChildExited { .. });
            let description = describe::event(view.cluster, event);
            if description.child.as_ref() == Some(id) && !from_journal {
                story.add(at, format!("{} {}.", view.cluster.name(node), description.text));
            }
        }
    }
}

/// Adds the membership events between the nodes involved, and when they settled or renewed their identity.
fn add_members(story: &mut Story, view: &View<'_>, nodes: &[NodeIdx]) {
    let cluster = view.cluster;
    for &node in nodes {
        for (_, at, event) in view.events(node) {
            let matters = match event {
                Event::Settled | Event::Rejoined | Event::AddressConflict | Event::NameConflict { .. } => true,
                event => subject(cluster, event).is_some_and(|(other, _)| other != node && nodes.contains(&other)),
            };
            if matters {
                story.context(at, format!("{} {}.", cluster.name(node), describe::event(cluster, event).text));
            }
        }
    }
}

fn add_absence(story: &mut Story, absence: &Absence) {
    let lasting = lasting(absence.from, absence.to);
    let until = absence.to.map(|to| format!(" (until {})", clock(to))).unwrap_or_default();
    story.add(absence.from, format!("… {lasting}{until} it was desired, but ran nowhere."));
}

fn add_overlap(story: &mut Story, view: &View<'_>, overlap: &Overlap) {
    let Overlap { earlier, later, .. } = *overlap;
    let [first, second] = [earlier, later].map(|node| view.cluster.name(node));
    let until = overlap.to.map(|to| format!(" until {}", clock(to))).unwrap_or_default();
    let lasting = lasting(overlap.from, overlap.to);
    story.add(
        overlap.from,
        format!(
            "DUPLICATE: {first} and {second} both ran it from here{until}, {lasting}. {}; {}.",
            opinion(view, later, earlier, overlap.from),
            opinion(view, earlier, later, overlap.from)
        ),
    );
    if let Some(to) = overlap.to {
        story.add(to, format!("It no longer runs on both {first} and {second}."));
    }
}

/// Describes what one node believed about another.
fn opinion(view: &View<'_>, viewer: NodeIdx, of: NodeIdx, at: Time) -> String {
    let [viewer_name, of_name] = [viewer, of].map(|node| view.cluster.name(node));
    match belief(view, viewer, of, at) {
        _ if viewer == of => format!("both are on {viewer_name}"),
        Belief::Up(since) => format!("{viewer_name} had seen {of_name} as a member since {}", clock(since)),
        Belief::Down(since) => format!("{viewer_name} had declared {of_name} down at {}", clock(since)),
        Belief::Unknown => format!("{viewer_name} did not know the current instance of {of_name}"),
    }
}

/// Describes where the child runs at the end, or why it does not. It may be desired and still run nowhere.
fn ending(view: &View<'_>, is_absent: bool, runs: &[&Run], calls: &[&Call]) -> String {
    let cluster = view.cluster;
    let now = clock(cluster.now());
    let alive: Vec<String> = runs
        .iter()
        .filter(|run| run.is_alive())
        .map(|run| {
            let state = if run.is_running() { "runs" } else { "is starting" };
            format!("{state} on {} as {} since {}", cluster.name(run.node), run.epoch, clock(run.began))
        })
        .collect();
    if !alive.is_empty() {
        return format!("At the end ({now}) it {}.", alive.join(", and it "));
    }

    let last = runs.iter().max_by_key(|run| run.ended);
    let terminated = calls.iter().rev().find(|call| {
        let agreed = matches!(call.answer, Some((_, Reply::Terminated(Ok(())))));
        agreed && matches!(call.command, Command::Terminate { .. })
    });
    let unable = kind(runs, calls).filter(|kind| able(view, kind.as_str()).is_empty());
    let why = match (last, terminated) {
        _ if is_absent && unable.is_some() => "no member runs its kind".into(),
        _ if is_absent => {
            let last = last.map(|run| format!("; its last run, on {}, ended", cluster.name(run.node)));
            format!("it was started and never terminated{}", last.unwrap_or_default())
        }
        (Some(run), _) if run.is_done() => describe::done(run).unwrap_or_default(),
        (_, Some(call)) => format!("it was terminated at {} on {}", clock(call.called), cluster.name(call.node)),
        _ => "no start of it was accepted".into(),
    };
    format!("At the end ({now}) it runs nowhere: {why}.")
}
