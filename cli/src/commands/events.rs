//! `events`.

mod lines;

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use haulout::admin::HistoryEntry;
use haulout::{ChildId, Client};
use haulout_console::json;

pub(super) use self::lines::sentence;
use crate::arguments::Events;
use crate::clients::ScopeSearch;
use crate::context::Context;
use crate::failure::{Exit, Result};
use crate::output::{Output, clock, row};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) fn note_missing(out: &Output, members: &[Arc<str>]) {
    if !members.is_empty() {
        out.note(format_args!(
            "The events of these members are missing, because they are too old, have just left or do not answer: {}",
            members.join(", ")
        ));
    }
}

pub(super) async fn events(context: &Context, options: Events) -> Result {
    let child = options.child.as_deref().map(|id| context.id(id)).transpose()?;
    let clients = context.clients("command line").await?;
    let (sender, receiver) = mpsc::channel();
    for client in &clients {
        _ = sender.send(client.clone());
    }

    let awaits_scopes = options.follow && context.scope().is_none();
    let printer = Printer { out: &context.out, options, child, node_width: 0, has_noted_summaries: false };
    tokio::select! {
        result = read(&receiver, printer) => result,
        result = send_new_scopes(context, clients, sender), if awaits_scopes => result,
    }
}

/// Never ends. A known scope keeps its client, because a new one would print the members' histories again.
async fn send_new_scopes(context: &Context, clients: Vec<Client>, sender: mpsc::Sender<Client>) -> Result {
    let mut known = BTreeSet::from_iter(clients.iter().map(|client| client.scope().to_owned()));
    let mut search = ScopeSearch::new(context, "command line", clients);
    loop {
        for client in search.next().await {
            if known.insert(client.scope().to_owned()) {
                _ = sender.send(client);
            }
        }
    }
}

async fn read(clients: &mpsc::Receiver<Client>, mut printer: Printer<'_>) -> Result {
    let out = printer.out;
    let follows = printer.options.follow;
    let mut histories = Vec::new();
    let mut missing = Vec::new();
    let mut is_lost = false;
    loop {
        histories.extend(clients.try_iter().map(|client| (client.clone(), client.history())));
        let mut entries = Vec::new();
        let mut error = None;
        let names_scopes = histories.len() > 1;
        for (client, history) in &mut histories {
            let scope = client.scope();
            match history.read().await {
                Ok(new) => entries.extend(new.into_iter().map(|entry| (scope, entry))),
                Err(failed) => error = Some(failed),
            }
        }
        printer.print(entries, names_scopes)?;

        let mut now_missing: Vec<_> = histories.iter().flat_map(|(_, history)| history.missing()).cloned().collect();
        now_missing.sort();
        now_missing.dedup();
        if now_missing != missing {
            missing = now_missing;
            note_missing(out, &missing);
        }

        if !follows || out.is_closed() {
            return match error {
                Some(error) => Err(error.into()),
                None => Ok(Exit::Fine),
            };
        }
        match &error {
            Some(error) if !is_lost => out.note(format_args!("The cluster is lost, and is tried again: {error}")),
            None if is_lost => out.note("The cluster answers again."),
            _ => {}
        }
        is_lost = error.is_some();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

struct Printer<'a> {
    out: &'a Output,
    options: Events,
    child: Option<ChildId>,
    node_width: usize,
    has_noted_summaries: bool,
}

impl Printer<'_> {
    fn filter(&mut self, entries: &mut Vec<(&str, HistoryEntry)>) {
        let Events { since, node, kind, event, .. } = &self.options;
        entries.retain(|(_, entry)| {
            since.is_none_or(|since| entry.last_at.unwrap_or(entry.at) >= since)
                && node.as_deref().is_none_or(|node| *entry.node == *node || entry.member.as_deref() == Some(node))
                && kind.as_deref().is_none_or(|kind| entry.kind.as_ref().is_some_and(|own| own.as_str() == kind))
                && (event.is_empty() || event.iter().any(|name| serde_json::json!(entry.event) == *name))
        });
        if self.child.is_some() {
            let has_summaries = entries.iter().any(|(_, entry)| entry.child.is_none() && entry.is_about_children());
            if has_summaries && !self.has_noted_summaries {
                self.has_noted_summaries = true;
                self.out.note(
                    "Events of many children at once name only a few. `haulout describe` has all of this child's.",
                );
            }
            entries.retain(|(_, entry)| entry.child == self.child);
        }
    }

    /// Prints the entries that match the filter. The limit applies only to the first call, which has the past entries.
    fn print(&mut self, mut entries: Vec<(&str, HistoryEntry)>, names_scopes: bool) -> io::Result<()> {
        self.filter(&mut entries);
        entries.sort_by_key(|(_, entry)| entry.at);
        let limit = self.options.limit.take().unwrap_or(usize::MAX);
        if self.out.is_json {
            for (scope, entry) in &entries[entries.len().saturating_sub(limit)..] {
                let mut value = json::entry(entry);
                value["scope"] = (*scope).into();
                self.out.json(&value)?;
            }
            return Ok(());
        }

        if entries.is_empty() && !self.options.follow {
            self.out.note("No event matches.");
        }
        let lines = lines::folded(&entries);
        self.node_width = lines.iter().map(|line| line.node().chars().count()).fold(self.node_width, usize::max);
        let rows = lines[lines.len().saturating_sub(limit)..].iter().map(|line| {
            let text = if names_scopes { format!("{}: {}", line.scope, line.text()) } else { line.text() };
            row![clock(line.first.at), format!("{:1$}", line.node(), self.node_width), text]
        });
        self.out.table_with_ids(0, &[0, 1], &rows.collect::<Vec<_>>())
    }
}
