//! `children`, `describe` and `explain`.

use std::io;
use std::time::SystemTime;

use haulout::ChildId;
use haulout::admin::{
    ChildDescription, ChildFilter, ChildOrder, ChildSummary, Condition, Explanation, Failures, HistoryEvent, Preference,
};
use haulout_console::json::{self, id_text};

use super::events::{note_missing, sentence};
use super::handlers::error_text;
use super::jobs;
use super::store::messages;
use crate::arguments::{Children, Sort};
use crate::context::Context;
use crate::failure::{Exit, Failure, Result};
use crate::output::{Output, age, children, clock, moment, row, span};

/// The most tasks in a description.
const DESCRIBED_TASKS_MAX: usize = 100;

pub(super) async fn list(
    context: &Context,
    Children { text, ignore_case, kind, node, condition, sort, reverse, limit, quiet }: Children,
) -> Result {
    let mut filter = ChildFilter::default();
    let out = &context.out;
    // The nodes search an id as the library shows it.
    let text = text.map(|text| json::parse_id(&text).map_or(text, |id| id.to_string()));
    filter.text = text;
    filter.kind = kind;
    filter.node = node.clone();
    filter.limit = limit;
    filter.ignores_case = ignore_case;
    filter.is_reversed = reverse;
    filter.order = match sort {
        Sort::Id => ChildOrder::Id,
        Sort::Condition => ChildOrder::Condition,
        Sort::Kind => ChildOrder::Kind,
        Sort::Node => ChildOrder::Node,
        Sort::Restarts => ChildOrder::Restarts,
        Sort::Since => ChildOrder::Since,
    };
    filter.conditions =
        Condition::ALL.iter().copied().filter(|known| condition.iter().any(|name| name == known.as_str())).collect();

    let client = context.client().await?;
    let found = client.find_children(filter).await?;
    if let Some(node) = node
        && found.matched == 0
        && !client.members().await?.iter().any(|member| *member.name == *node)
    {
        return Err(Failure::new(
            Exit::NotFound,
            format_args!("no member is named {node}: `haulout status` lists them"),
        ));
    }

    if out.is_json {
        out.json(&json::found(&found))?;
        return Ok(Exit::Fine);
    }
    if quiet {
        for child in &found.children {
            out.unwrapped(id_text(&child.info.id))?;
        }
    } else if found.matched == 0 {
        out.note("No child matches.");
    } else {
        let mut rows = vec![row!["ID", "KIND", "CONDITION", "NODE", "FOR", "RESTARTS"]];
        rows.extend(found.children.iter().map(child_row));
        out.table_with_ids(0, &[0], &rows)?;
    }
    if found.matched > found.children.len() {
        out.note(format_args!("--limit leaves out {}.", children(found.matched - found.children.len())));
    }
    Ok(Exit::Fine)
}

fn child_row(ChildSummary { info, condition, failures, .. }: &ChildSummary) -> Vec<String> {
    let node = info.node.as_deref().unwrap_or("-");
    let since = failures.map(|failures| failures.first).or(info.since);
    let duration = since.map_or("-".into(), age);
    let restarts = match failures.and_then(|failures| failures.next_retry) {
        Some(at) => format!("{}, next {}", info.restarts, countdown(at)),
        None => info.restarts.to_string(),
    };
    row![id_text(&info.id), info.kind, condition, node, duration, restarts]
}

pub(super) fn countdown(until: SystemTime) -> String {
    until.duration_since(json::now()).map_or("now".into(), |left| format!("in {}", span(left)))
}

fn failure_times(failures: Option<Failures>) -> Vec<Vec<String>> {
    let Some(Failures { first, last, next_retry, .. }) = failures else { return Vec::new() };
    let mut rows = vec![row!["first failure", moment(first)], row!["last failure", moment(last)]];
    if let Some(at) = next_retry {
        rows.push(row!["next retry", format!("{} UTC, {}", clock(at), countdown(at))]);
    }
    rows
}

fn print_summary(out: &Output, Explanation { child, summary, since, .. }: &Explanation) -> io::Result<()> {
    let since = since.map_or(String::new(), |since| format!(" Since {}.", moment(since)));
    out.text(format_args!("{} is {}: {summary}.{since}", id_text(&child.info.id), child.condition))
}

pub(super) async fn explain(context: &Context, id: ChildId) -> Result {
    let explanation = context.client().await?.explain(&id).await?;
    let out = &context.out;
    if out.is_json {
        out.json(&json::explanation(&explanation))?;
    } else {
        print_summary(out, &explanation)?;
        out.table(2, &failure_times(explanation.child.failures))?;
        out.text("")?;
        out.text("Candidates, in order:")?;
        let candidates = (1..)
            .zip(&explanation.candidates)
            .map(|(number, candidate)| row![number, candidate.node, candidate.verdict]);
        out.table(2, &candidates.collect::<Vec<_>>())?;
    }
    let is_well = matches!(explanation.child.condition, Condition::Running | Condition::Dormant | Condition::Suspended);
    Ok(Exit::attention_if(!is_well))
}

pub(super) async fn describe(context: &Context, id: ChildId) -> Result {
    let description = context.client().await?.describe(&id).await?;
    let out = &context.out;
    if out.is_json {
        // Not in the shared JSON, because the console shows the contents of messages only if it is told to.
        let mut all = json::description(&id, &description);
        all["messages"] = description.messages.iter().map(json::message).collect();
        out.json(&all)?;
        return Ok(Exit::Fine);
    }

    match &description.explanation {
        Some(explanation) => print_summary(out, explanation)?,
        None if description.load_error.is_some() => {
            out.text(format_args!("{} is not running, and can't load its saved state.", id_text(&id)))?
        }
        None if description.history.last().is_some_and(|entry| entry.event == HistoryEvent::Removed) => {
            out.text(format_args!("{} does not exist any more.", id_text(&id)))?
        }
        None => {
            out.text(format_args!("{} does not exist any more, or is an idle actor or on-demand child.", id_text(&id)))?
        }
    }
    out.table(2, &details(&description))?;
    print_messages(out, &description)?;
    if let Some(job) = &description.periodic {
        jobs::print_owed(out, job)?;
        jobs::print_attempts(out, &job.attempts)?;
    }

    out.text("")?;
    out.text(if description.history.is_empty() { "No member remembers an event." } else { "Events (UTC):" })?;
    let mut events = Vec::new();
    for entry in &description.history {
        events.push(row![clock(entry.at), entry.node, sentence(entry, entry.predicate())]);
    }
    out.table(2, &events)?;
    note_missing(out, &description.missing);
    Ok(Exit::Fine)
}

fn print_messages(
    out: &Output,
    ChildDescription { messages, messages_pending, .. }: &ChildDescription,
) -> io::Result<()> {
    if messages.is_empty() {
        return Ok(());
    }
    out.text("")?;
    if *messages_pending > Some(messages.len()) {
        out.text(format_args!("The first {} pending messages (haulout messages list has all):", messages.len()))?;
    } else {
        out.text("Pending messages:")?;
    }
    for (at, message) in messages.iter().enumerate() {
        messages::print(out, message, at == 0)?;
    }
    Ok(())
}

fn details(description: &ChildDescription) -> Vec<Vec<String>> {
    let info = description.explanation.as_ref().map(|explanation| &explanation.child.info);
    let run = info.filter(|info| info.node.is_some());
    let spec = description.spec.as_ref().map(haulout::ChildSpec::spec);
    let arguments = |spec: &haulout::Spec| match description.arguments::<json::Lenient>() {
        Ok(json::Lenient(value)) => value.to_string(),
        Err(_) if spec.args.is_empty() => "none".into(),
        Err(why) => format!("{} bytes ({why})", spec.args.len()),
    };
    let policy = |spec| {
        let value = json::spec(spec);
        let options = json::options(spec);
        let [restart, shutdown] =
            ["restart", "shutdown"].map(|name| value[name].as_str().unwrap_or_default().to_owned());
        [restart, format!("shutdown {shutdown}")].into_iter().chain(options).collect::<Vec<_>>().join(", ")
    };
    let failures = description.explanation.as_ref().and_then(|explanation| explanation.child.failures);
    let is_backing_off = failures.is_some_and(|failures| failures.next_retry.is_some());
    let pending = if is_backing_off { ", and 1 pending for the last failure" } else { "" };
    let messages = |count| format!("{count}{} pending", if count >= 1_000 { " or more" } else { "" });

    let preference = description.explanation.as_ref().and_then(|explanation| explanation.preference.as_ref());
    let moved = |Preference { place, node, by, .. }: &Preference| {
        let place = node.as_ref().unwrap_or(place);
        format!("to the place of {place}, by {}", by.as_deref().unwrap_or("the balancer"))
    };

    let details = [
        ("kind", info.map(|info| info.kind.to_string())),
        ("node", run.and_then(|run| run.node.as_deref()).map(str::to_owned)),
        ("moved", preference.map(moved)),
        ("uptime", run.filter(|run| run.state == haulout::ChildState::Running).and_then(|run| run.since).map(age)),
        ("epoch", run.map(|run| run.epoch.to_string())),
        ("restarts", run.map(|run| format!("{} on this node{pending}", run.restarts))),
        ("last error", run.and_then(|run| run.last_error.as_deref()).map(str::to_owned)),
        ("last handler error", description.handler_error.as_ref().map(error_text)),
        ("spec", spec.map(policy)),
        ("arguments", spec.map(arguments)),
        ("inbox", description.inbox_len.map(|len| format!("{len} waiting"))),
        (
            "saved state",
            description.saved_bytes.map(|bytes| if bytes == 0 { "none".into() } else { format!("{bytes} bytes") }),
        ),
        ("state version", description.saved_version.filter(|version| *version > 0).map(|version| version.to_string())),
        ("load error", description.load_error.as_deref().map(str::to_owned)),
        ("messages", description.messages_pending.filter(|count| *count > 0).map(messages)),
    ];

    let mut rows = failure_times(failures);
    if let Some(job) = &description.periodic {
        let is_suspended = info.is_some_and(|info| matches!(info.state, haulout::ChildState::Suspended(_)));
        rows.extend(jobs::tick_rows(job, is_suspended));
    }
    for handler in &description.handlers {
        let name = if handler.is_hung() { "hangs in" } else { "handling" };
        rows.push(row![name, handler]);
    }
    for (name, value) in details {
        if let Some(value) = value {
            rows.push(row![name, value]);
        }
    }
    for task in &description.tasks {
        rows.push(row!["task", format!("{}: {task}", task.id)]);
    }
    if description.tasks.len() >= DESCRIBED_TASKS_MAX {
        rows.push(row!["tasks", "these are the failing and the oldest ones; haulout tasks --child counts all"]);
    }
    rows
}
