//! `top`.

use std::io;

use haulout::admin::{BusyChildren, ChildLoad};
use haulout_console::json::{self, id_text};
use serde_json::{Value, json};

use crate::context::Context;
use crate::failure::{Exit, Result};
use crate::output::{Output, row, span};

pub(super) async fn top(context: &Context, limit: usize) -> Result {
    let out = &context.out;
    let mut scopes = Vec::<Value>::new();
    for (number, client) in context.clients("command line").await?.iter().enumerate() {
        let busiest = client.busiest_children(limit).await?;
        if out.is_json {
            let mut value = json::busiest(&busiest);
            value["scope"] = client.scope().into();
            scopes.push(value);
        } else {
            if number > 0 {
                out.text("")?;
            }
            print(out, client.scope(), &busiest)?;
        }
    }
    if out.is_json {
        out.json(&json!({"scopes": scopes}))?;
    }
    Ok(Exit::Fine)
}

fn print(out: &Output, scope: &str, busiest: &BusyChildren) -> io::Result<()> {
    let BusyChildren { by_rate, by_inbox, missing, .. } = busiest;
    let child = |load: &ChildLoad| {
        let oldest = if load.inbox_len == 0 { "-".into() } else { span(load.inbox_wait) };
        row![id_text(&load.id), load.kind, load.node, load.requests_per_minute, load.inbox_len, oldest]
    };
    for (children, title, none) in [
        (by_rate, "Busiest children", "No child is taking requests"),
        (by_inbox, "Largest inboxes", "No request is waiting for a running child"),
    ] {
        if children.is_empty() {
            out.text(format_args!("{none} in {scope}."))?;
        } else {
            out.text(format_args!("{title} in {scope}:"))?;
            let mut rows = vec![row!["ID", "KIND", "NODE", "REQUESTS/MIN", "INBOX", "OLDEST"]];
            rows.extend(children.iter().map(child));
            out.table_with_ids(2, &[0], &rows)?;
        }
    }
    print_loads(out, scope, busiest)?;
    if !missing.is_empty() {
        out.note(format_args!(
            "The children of these members are missing, because they are too old or do not answer: {}",
            missing.join(", ")
        ));
    }
    Ok(())
}

/// Shows three significant digits or more, because the unit is up to the user.
fn amount(load: f64) -> String {
    match load {
        _ if load >= 100.0 || load == 0.0 => format!("{load:.0}"),
        _ if load >= 1.0 => format!("{load:.2}"),
        _ => format!("{load:.4}"),
    }
}

fn print_loads(out: &Output, scope: &str, BusyChildren { members, by_load, .. }: &BusyChildren) -> io::Result<()> {
    if members.is_empty() {
        return Ok(());
    }
    out.text(format_args!("Loads in {scope}:"))?;
    let mut rows = vec![row!["NODE", "LOAD"]];
    rows.extend(members.iter().map(|member| row![member.node, amount(member.load)]));
    out.table(2, &rows)?;

    out.text(format_args!("Heaviest children in {scope}:"))?;
    let mut rows = vec![row!["ID", "NODE", "LOAD"]];
    rows.extend(by_load.iter().map(|child| row![id_text(&child.id), child.node, amount(child.load)]));
    out.table_with_ids(2, &[0], &rows)
}
