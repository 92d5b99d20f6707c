//! `status`.

mod attention;

use haulout::ChildState;
use haulout::admin::{ChildSummary, Condition, Counts, LostMember, MemberStatus, Report, ScopeStatus};
use haulout_console::attention::{is_recent_loss, is_still_lost, merged};
use haulout_console::json;
use serde_json::json;

use crate::context::Context;
use crate::failure::{Exit, Result};
use crate::output::{Output, age, children, row, span};

/// How many suspended children of a scope are named.
const SUSPENDED_MAX: usize = 10;

pub(super) async fn status(context: &Context) -> Result {
    let mut scopes = Vec::new();
    let mut losses = Vec::new();
    for client in context.clients("command line").await? {
        let mut history = client.history();
        let (status, entries) = tokio::join!(client.status(), history.read());
        scopes.push(status?);
        losses.push(Vec::from_iter(entries?.into_iter().filter(is_recent_loss)));
    }
    let problems = merged(scopes.iter().map(|status| (&*status.scope, status.problems())));

    let out = &context.out;
    if out.is_json {
        let mut values = Vec::new();
        for (status, losses) in scopes.iter().zip(&losses) {
            let mut value = json::status(status);
            value["recent_losses"] = losses.iter().map(json::entry).collect();
            values.push(value);
        }
        out.json(&json!({"scopes": values}))?;
    } else {
        out.text(if problems.is_empty() { "Nothing needs attention." } else { "Needs attention:" })?;
        attention::print(out, 2, &problems, scopes.len() > 1)?;
        let notices = merged(scopes.iter().map(|status| (&*status.scope, status.notices())));
        if !notices.is_empty() {
            out.text("Notices:")?;
            attention::print(out, 2, &notices, scopes.len() > 1)?;
        }
        for (status, losses) in scopes.iter().zip(&losses) {
            print_scope(out, status)?;
            let others = losses.iter().filter(|entry| !is_still_lost(entry, status));
            out.table(2, &others.map(|entry| row![format!("{entry}, {} ago", age(entry.at))]).collect::<Vec<_>>())?;
        }
    }
    Ok(Exit::attention_if(!problems.is_empty()))
}

fn counted(counts: &Counts) -> String {
    counts.iter().rev().map(|(condition, count)| format!("{count} {condition}")).collect::<Vec<_>>().join(", ")
}

fn print_suspended(out: &Output, status: &ScopeStatus) -> std::io::Result<()> {
    let Some(&count) = status.children.get(&Condition::Suspended) else { return Ok(()) };
    let mut rows = vec![row!["SUSPENDED", "BY", "FOR"]];
    for ChildSummary { info, .. } in &status.examples {
        if let ChildState::Suspended(by) = &info.state
            && rows.len() <= SUSPENDED_MAX
        {
            rows.push(row![json::id_text(&info.id), by, info.since.map_or("-".into(), age)]);
        }
    }
    out.table_with_ids(2, &[0], &rows)?;
    if count > SUSPENDED_MAX {
        out.table(2, &[row![format!("haulout children --condition suspended lists all {count}.")]])?;
    }
    out.text("")
}

/// Prints which members hold which keys, so that a step of a rotation can be verified. It prints nothing in plaintext mode.
fn print_keys(out: &Output, status: &ScopeStatus) -> std::io::Result<()> {
    let mut holders = std::collections::BTreeMap::<Option<&[String]>, Vec<&str>>::new();
    for member in &status.members {
        let keys = if let Report::Answered(report) = &member.report { report.keys.as_deref() } else { None };
        holders.entry(keys).or_default().push(&member.info.name);
    }
    if holders.keys().flatten().all(|keys| keys.is_empty()) {
        return Ok(());
    }
    for (keys, members) in &holders {
        let keys = keys.map_or("unknown".into(), |keys| keys.join(", "));
        let members = if holders.len() == 1 { "all members".into() } else { members.join(", ") };
        out.text(format_args!("Keys of {members}: {keys}"))?;
    }
    Ok(())
}

fn print_scope(out: &Output, status: &ScopeStatus) -> std::io::Result<()> {
    out.text("")?;
    let total = status.children.values().sum();
    let colon = if total > 0 { ": " } else { "" };
    out.text(format_args!("Scope {}: {}{colon}{}", status.scope, children(total), counted(&status.children)))?;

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
    let lost = |LostMember { info, has_crashed, .. }| {
        let version = if info.version.is_empty() { "-" } else { &info.version };
        row![info.name, if has_crashed { "crashed" } else { "down" }, version, "-", "-", "-"]
    };
    let mut rows = vec![row!["MEMBER", "STATE", "VERSION", "HAULOUT", "UP", "CHILDREN"]];
    rows.extend(status.members.iter().map(member));
    rows.extend(status.lost_members().into_iter().map(lost));
    out.table(2, &rows)?;

    if !status.kinds.is_empty() {
        let mut rows = vec![row!["KIND", "CHILDREN"]];
        rows.extend(status.kinds.iter().map(|(kind, counts)| row![kind, counted(counts)]));
        out.text("")?;
        out.table(2, &rows)?;
        out.text("")?;
    }

    print_keys(out, status)?;
    super::rates::print(out, &status.rates())?;
    print_suspended(out, status)?;

    let store_problems = status.members.iter().filter_map(|member| match &member.report {
        Report::Answered(report) if report.store.is_some() => Some(report.has_store_problem),
        _ => None,
    });
    let store = match store_problems.max() {
        Some(true) => "needs attention",
        Some(false) => "works",
        None => "none",
    };
    out.table(2, &[row![format!("Store: {store}")]])
}
