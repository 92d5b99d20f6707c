//! `messages`.

mod send;
mod summary;
mod unmoved;

use std::collections::BTreeSet;
use std::io;

use haulout::messages::{MessageId, PendingMessage, PendingMessages};
use haulout::{ChildId, StoreError};
use haulout_console::json::{self, Lenient};
use serde_json::json;

use self::summary::Summary;
use self::unmoved::Outside;
use super::import::journal::is_mark;
use super::pending_messages;
use crate::arguments::{Database, MessageFilter, Messages};
use crate::context::Context;
use crate::failure::{Exit, Failure, Result};
use crate::output::{Output, abridged, clock, row, span};

/// A list that is cut ends with a summary of this many messages at most, so that it stays quick in a large store.
const SUMMARIZED_MAX: usize = 20_000;

const KEYS_STAY: &str = "Idempotency keys stay, so a corrected message with the same key is dropped until you free that with \
                         `haulout keys delete ID KEY`.";

/// Reads messages by due time, with one page in memory.
pub(super) struct Cursor {
    messages: PendingMessages,
    to: Option<ChildId>,
    request: Option<String>,
    only_overdue: bool,
    /// Whether it also returns the rows of tasks, which only an export needs.
    has_tasks: bool,
    page: std::vec::IntoIter<PendingMessage>,
    last: Option<PendingMessage>,
}

impl Cursor {
    pub(super) fn all(messages: PendingMessages) -> Self {
        let page = Vec::new().into_iter();
        Cursor { messages, to: None, request: None, only_overdue: false, has_tasks: true, page, last: None }
    }

    async fn open(context: &Context, filter: MessageFilter, database: Database) -> Result<Self> {
        let to = filter.child.map(|id| context.id(&id)).transpose()?;
        let messages = pending_messages(context, database).await?;
        Ok(Cursor {
            to,
            request: filter.request,
            only_overdue: filter.overdue,
            has_tasks: false,
            ..Cursor::all(messages)
        })
    }

    pub(super) async fn next(&mut self) -> std::result::Result<Option<PendingMessage>, StoreError> {
        while let Some(message) = self.next_of_any_request().await? {
            if !is_mark(&message) && self.request.as_deref().is_none_or(|request| request == message.name()) {
                return Ok(Some(message));
            }
        }
        Ok(None)
    }

    async fn next_of_any_request(&mut self) -> std::result::Result<Option<PendingMessage>, StoreError> {
        if self.page.as_slice().is_empty() {
            let page = if self.has_tasks {
                self.messages.page(self.to.as_ref(), self.last.as_ref()).await?
            } else {
                self.messages.page_without_tasks(self.to.as_ref(), self.last.as_ref()).await?
            };
            self.last = page.last().cloned();
            self.page = page.into_iter();
        }
        // The overdue ones come first.
        Ok(self.page.next().filter(|message| !self.only_overdue || message.overdue().is_some()))
    }

    fn none_found(&self) -> &'static str {
        match (&self.request, self.only_overdue) {
            (None, true) => "No message is overdue.",
            (None, false) => "No message is pending.",
            (Some(_), true) => "No message with this request is overdue.",
            (Some(_), false) => "No message with this request is pending.",
        }
    }

    /// Adds up to `count_max` messages to a summary, and returns how many there were.
    async fn summarize(&mut self, summary: &mut Summary, count_max: usize) -> Result<usize> {
        let mut count = 0;
        while count < count_max
            && let Some(message) = self.next().await?
        {
            summary.add(&message);
            count += 1;
        }
        Ok(count)
    }

    /// Returns the named ids, or else those of all its messages.
    async fn select(&mut self, named: &[MessageId]) -> Result<BTreeSet<MessageId>> {
        if !named.is_empty() {
            return Ok(named.iter().copied().collect());
        }
        let mut ids = BTreeSet::new();
        while let Some(message) = self.next().await? {
            ids.insert(message.id());
        }
        Ok(ids)
    }
}

pub(in crate::commands) async fn run(context: &Context, command: Messages) -> Result {
    let out = &context.out;
    let deletes = matches!(command, Messages::Delete { .. });
    match command {
        Messages::Send(message) => send::run(context, message).await,
        Messages::List { filter, summary: true, database, .. } => {
            list_summary(out, Cursor::open(context, filter, database).await?).await
        }
        Messages::List { filter, limit, quiet, database, .. } => {
            list(out, Cursor::open(context, filter, database).await?, limit.get(), quiet).await
        }
        Messages::Retry { ids, filter, database } | Messages::Delete { ids, filter, database } => {
            edit(out, Cursor::open(context, filter, database).await?, &ids, deletes).await
        }
    }
}

async fn edit(out: &Output, mut cursor: Cursor, named: &[MessageId], deletes: bool) -> Result {
    let ids = cursor.select(named).await?;
    let selected = ids.len();
    let edited = if deletes { cursor.messages.delete(ids).await } else { cursor.messages.retry(ids).await };
    let state = if deletes { "pending" } else { "pending and due" };
    let count = match edited {
        // A store without the tables for messages has no message.
        Err(error) if error.is_older_schema() => 0,
        edited => edited?,
    };
    if count == 0 {
        return Err(Failure::new(Exit::NotFound, format_args!("no such message is {state}")));
    }

    let noun = if count == 1 { "message" } else { "messages" };
    let left_out = selected.saturating_sub(count);
    let mut text = match deletes {
        true => format!("Deleted {count} {noun}. Saved states are unchanged. {KEYS_STAY}"),
        false => format!("{count} {noun} will be tried again now."),
    };
    if left_out > 0 {
        text += &format!(" Left out, because not {state}: {left_out}.");
    }
    let result = if deletes { "deleted" } else { "retried" };
    out.either(&json!({"result": result, "messages": count, "left_out": left_out}), text)?;
    Ok(Exit::attention_if(left_out > 0 && !named.is_empty()))
}

async fn list_summary(out: &Output, mut cursor: Cursor) -> Result {
    let mut summary = Summary::default();
    let outside = Outside::read(&cursor.messages).await;
    match cursor.summarize(&mut summary, usize::MAX).await? {
        count if out.is_json => {
            out.json(&json!({"count": count, "summary": summary.json(), "outside": outside.json()}))?
        }
        0 if outside.since.is_some() => {}
        0 => out.text(cursor.none_found())?,
        _ => summary.print(out)?,
    }
    outside.note(out);
    Ok(Exit::Fine)
}

async fn list(out: &Output, mut cursor: Cursor, limit: usize, is_quiet: bool) -> Result {
    let mut values = Vec::new();
    let mut summary = Summary::default();
    let mut count = 0;
    while count < limit
        && !out.is_closed()
        && let Some(message) = cursor.next().await?
    {
        if out.is_json {
            values.push(json::message(&message));
        } else if is_quiet {
            out.unwrapped(message.id())?;
        } else {
            print(out, &message, count == 0)?;
            summary.add(&message);
        }
        count += 1;
    }

    let has_more = count == limit && cursor.summarize(&mut summary, 1).await? > 0;
    if has_more && !out.is_json && !is_quiet {
        count += 1 + cursor.summarize(&mut summary, SUMMARIZED_MAX.saturating_sub(count + 1)).await?;
        out.text("")?;
        if count >= SUMMARIZED_MAX && cursor.next().await?.is_some() {
            out.text(format_args!("The first {count} by request and error. --summary counts all."))?;
        } else {
            out.text(format_args!("All {count} by request and error:"))?;
        }
        summary.print(out)?;
    }

    let outside = Outside::read(&cursor.messages).await;
    if out.is_json {
        out.json(&json!({"messages": values, "more": has_more, "outside": outside.json()}))?;
    } else if has_more {
        out.note(format_args!("There are more than {limit}: raise --limit."));
    } else if count == 0 && !is_quiet && outside.since.is_none() {
        out.text(cursor.none_found())?;
    }
    outside.note(out);
    Ok(Exit::Fine)
}

pub(in crate::commands) fn print(out: &Output, message: &PendingMessage, is_first: bool) -> io::Result<()> {
    if !is_first {
        out.text("")?;
    }
    out.text(format_args!("{} to {}", message.id(), json::id_text(message.to())))?;

    let value = match message.decode() {
        Some(Lenient(value)) => abridged(&value.to_string()),
        None => "(JSON can't express it, or it is nested too deeply)".into(),
    };
    let late = message.overdue().map(|late| format!(", overdue by {}", span(late)));
    let attempts = match (message.attempts(), message.starts_kind()) {
        (0, Some(kind)) if late.is_some() => format!(
            "0: no node can start the kind {kind}, or the child can't load its state or is behind; see haulout describe"
        ),
        (0, None) if late.is_some() => "0: its child is not running and is not on demand, or is behind".into(),
        (count, _) => count.to_string(),
    };

    let mut rows = Vec::new();
    if let Some(name) = message.alarm() {
        rows.push(row!["alarm", name]);
    }
    rows.push(row!["request", format!("{} {value}", message.name())]);
    rows.push(row!["due", format!("{} UTC{}", clock(message.due()), late.unwrap_or_default())]);
    rows.push(row!["attempts", attempts]);
    if let Some(error) = message.error() {
        rows.push(row!["last error", error]);
    }
    if let Some(at) = message.retry_at() {
        rows.push(row!["next retry", format!("{} UTC", clock(at))]);
    }
    out.table(2, &rows)
}
