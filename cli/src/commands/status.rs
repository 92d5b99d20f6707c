//! `status`.

use std::time::Duration;

use haulout::admin::{Counts, HistoryEntry, HistoryEvent, MemberStatus, Report, ScopeStatus};
use haulout_console::json;
use serde_json::{Value, json};

use crate::context::Context;
use crate::failure::{Exit, Result};
use crate::output::{Output, age, children, row, span};

const RECENT: Duration = Duration::from_secs(15 * 60);

pub(super) async fn status(context: &Context) -> Result {
    let (mut scopes, mut losses) = (Vec::new(), Vec::new());
    for client in context.clients("command line").await? {
        let mut history = client.history();
        let (status, entries) = tokio::join!(client.status(), history.read());
        scopes.push(status?);
        losses.push(recent_losses(entries?));
    }
    let named = |status: &ScopeStatus| if scopes.len() > 1 { format!("{}: ", status.scope) } else { String::new() };
    let of_scope = |status| {
        ScopeStatus::problems(status).into_iter().map(move |it| row!["-", format!("{}{}", named(status), it.text)])
    };
    let (problems, out): (Vec<_>, _) = (scopes.iter().flat_map(of_scope).collect(), &context.out);
    if out.is_json {
        let scope = |(status, losses): (_, &Vec<_>)| {
            let mut value = json::status(status);
            value["recent_losses"] = losses.iter().map(json::entry).collect();
            value
        };
        out.json(&json!({"scopes": scopes.iter().zip(&losses).map(scope).collect::<Value>()}))?;
    } else {
        out.text(if problems.is_empty() { "Nothing needs attention." } else { "Needs attention:" })?;
        out.table(2, &problems)?;
        for (status, losses) in scopes.iter().zip(&losses) {
            print_scope(out, status)?;
            out.table(2, &losses.iter().map(|it| row![format!("{it}, {} ago", age(it.at))]).collect::<Vec<_>>())?;
        }
    }
    Ok(Exit::attention_if(!problems.is_empty()))
}

/// Returns the members that have crashed or were declared down lately. They are not listed any more, so nothing else would show that.
fn recent_losses(mut entries: Vec<HistoryEntry>) -> Vec<HistoryEntry> {
    let is_recent = |entry: &HistoryEntry| entry.at + RECENT > json::now();
    entries.retain(|it| matches!(it.event, HistoryEvent::MemberCrashed | HistoryEvent::MemberDown) && is_recent(it));
    entries
}

fn counted(counts: &Counts) -> String {
    counts.iter().rev().map(|(condition, count)| format!("{count} {condition}")).collect::<Vec<_>>().join(", ")
}

fn print_scope(out: &Output, status: &ScopeStatus) -> std::io::Result<()> {
    out.text("")?;
    let total = status.children.values().sum();
    out.text(format_args!(
        "Scope {}: {}{}{}",
        status.scope,
        children(total),
        if total > 0 { ": " } else { "" },
        counted(&status.children)
    ))?;
    let member = |member: &MemberStatus| {
        let (haulout, uptime) = match &member.report {
            Report::Answered(report) => (&*report.haulout, span(report.uptime)),
            Report::TooOld => ("too old to answer", "-".into()),
            _ => ("-", "-".into()),
        };
        let version = if member.info.version.is_empty() { "-" } else { &member.info.version };
        let children = if member.children.is_empty() { "none".into() } else { counted(&member.children) };
        row![member.info.name, member.state(), version, haulout, uptime, children]
    };
    let heading = row!["MEMBER", "STATE", "VERSION", "HAULOUT", "UP", "CHILDREN"];
    out.table(2, &[heading].into_iter().chain(status.members.iter().map(member)).collect::<Vec<_>>())?;
    let reports = status
        .members
        .iter()
        .filter_map(|it| if let Report::Answered(report) = &it.report { Some(report) } else { None });
    let store = match reports.filter(|it| it.store.is_some()).map(|it| it.has_store_problem).max() {
        Some(true) => "needs attention",
        Some(false) => "works",
        None => "none",
    };
    out.table(2, &[row![format!("Store: {store}")]])
}
