//! `events`.

use std::sync::Arc;
use std::time::Duration;

use haulout::admin::HistoryEntry;
use haulout_console::json;

use crate::context::Context;
use crate::failure::{Exit, Result};
use crate::output::{Output, clock, row};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) fn sentence(entry: &HistoryEntry, text: String) -> String {
    if entry.child.is_some() && entry.count > 1 { format!("{text} ({} times)", entry.count) } else { text }
}

pub(super) fn note_missing(out: &Output, members: &[Arc<str>]) {
    if !members.is_empty() {
        out.note(format_args!(
            "The events of these members are missing, because they are too old, have just left or do not answer: {}",
            members.join(", ")
        ));
    }
}

pub(super) async fn events(context: &Context, follows: bool) -> Result {
    let (clients, out) = (context.clients("command line").await?, &context.out);
    let mut histories: Vec<_> = clients.iter().map(|client| (client.scope(), client.history())).collect();
    let (mut missing, mut is_lost, mut node_width) = (Vec::new(), false, 0);
    loop {
        let (mut entries, mut error) = (Vec::new(), None);
        for (scope, history) in &mut histories {
            match history.read().await {
                Ok(new) => entries.extend(new.into_iter().map(|entry| (*scope, entry))),
                Err(failed) => error = Some(failed),
            }
        }
        entries.sort_by_key(|(_, entry)| entry.at);
        node_width = entries.iter().map(|(_, entry)| entry.node.chars().count()).fold(node_width, usize::max);
        print(out, &entries, (clients.len() > 1, node_width))?;
        let mut now_missing: Vec<_> = histories.iter().flat_map(|(_, history)| history.missing()).cloned().collect();
        now_missing.sort();
        now_missing.dedup();
        if std::mem::replace(&mut missing, now_missing) != missing {
            note_missing(out, &missing);
        }
        match (std::mem::replace(&mut is_lost, error.is_some()), error) {
            (_, error) if !follows || out.is_closed() => {
                return error.map_or(Ok(Exit::Fine), |error| Err(error.into()));
            }
            (false, Some(error)) => out.note(format_args!("The cluster is lost, and is tried again: {error}")),
            (true, None) => out.note("The cluster answers again."),
            _ => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn print(
    out: &Output,
    entries: &[(&str, HistoryEntry)],
    (names_scopes, node_width): (bool, usize),
) -> std::io::Result<()> {
    if out.is_json {
        return entries.iter().try_for_each(|(scope, entry)| {
            let mut value = json::entry(entry);
            value["scope"] = (*scope).into();
            out.json(&value)
        });
    }
    let line = |(scope, entry): &(&str, HistoryEntry)| {
        let text = if names_scopes { format!("{scope}: {entry}") } else { entry.to_string() };
        row![clock(entry.at), format!("{:node_width$}", entry.node), sentence(entry, text)]
    };
    out.table(0, &entries.iter().map(line).collect::<Vec<_>>())
}
