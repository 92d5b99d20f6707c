//! `handlers`.

use std::io;
use std::time::Duration;

use haulout::admin::{HandlerError, HandlerStats, Handlers};
use haulout_console::json::{self, id_text};
use serde_json::{Value, json};

use crate::context::Context;
use crate::failure::{Exit, Result};
use crate::output::{Output, moment, row};

pub(super) async fn handlers(context: &Context) -> Result {
    let out = &context.out;
    let mut scopes = Vec::<Value>::new();
    let mut any_hangs = false;
    for (number, client) in context.clients("command line").await?.iter().enumerate() {
        let handlers = client.handlers().await?;
        any_hangs |= handlers.hung_count > 0;
        if out.is_json {
            let mut value = json::handlers(&handlers);
            value["scope"] = client.scope().into();
            scopes.push(value);
        } else {
            if number > 0 {
                out.text("")?;
            }
            print(out, client.scope(), &handlers)?;
        }
    }
    if out.is_json {
        out.json(&json!({"scopes": scopes}))?;
    }
    Ok(Exit::attention_if(any_hangs))
}

fn print(out: &Output, scope: &str, Handlers { stats, hung, hung_count, missing, .. }: &Handlers) -> io::Result<()> {
    if stats.is_empty() {
        out.text(format_args!("No handler has run in {scope}."))?;
    } else {
        out.text(format_args!("Handlers in {scope}, since each member has started:"))?;
        let mut rows = vec![row!["KIND", "REQUEST", "CALLS", "ERRORS", "PANICS", "ABORTS", "MEAN", "MAX"]];
        rows.extend(stats.iter().map(totals));
        out.table(2, &rows)?;
    }

    let error = |error: &HandlerError| row!["-", format!("{}: {}", id_text(&error.child), error_text(error))];
    let errors = Vec::from_iter(stats.iter().filter_map(|stats| stats.last_error.as_ref()).map(error));
    if !errors.is_empty() {
        out.text("Last errors:")?;
        out.table(2, &errors)?;
    }

    if !hung.is_empty() {
        let shown = if *hung_count > hung.len() { format!(", {} of {hung_count}", hung.len()) } else { String::new() };
        out.text(format_args!("Hung{shown}:"))?;
        let rows =
            hung.iter().map(|handler| row!["-", format!("{} has been handling {handler}", id_text(&handler.child))]);
        out.table(2, &rows.collect::<Vec<_>>())?;
    }

    if !missing.is_empty() {
        let names = missing.join(", ");
        out.note(format_args!("These members are missing, because they are too old or do not answer: {names}"));
    }
    Ok(())
}

fn totals(
    HandlerStats { kind, request, calls, errors, panics, aborts, time, time_max, .. }: &HandlerStats,
) -> Vec<String> {
    let share = if *errors > 0 { format!(" ({:.1}%)", 100.0 * *errors as f64 / *calls as f64) } else { String::new() };
    let (mean, max) = match Duration::try_from_secs_f64(time.as_secs_f64() / *calls as f64) {
        Ok(mean) => (latency(mean), latency(*time_max)),
        Err(_) => ("-".into(), "-".into()),
    };
    row![kind, request, calls, format!("{errors}{share}"), panics, aborts, mean, max]
}

fn latency(duration: Duration) -> String {
    format!("{duration:.1?}").replace('µ', "u")
}

pub(super) fn error_text(HandlerError { node, request, at, text, .. }: &HandlerError) -> String {
    format!("{text} (in \"{request}\" on {node}, {})", moment(*at))
}
