//! `tasks`.

use std::cmp::Reverse;

use haulout::admin::TaskInfo;
use haulout_console::json::{self, id_json, id_text};
use serde_json::json;

use super::{connect, scopes};
use crate::arguments::{TaskChange, TaskSelection, Tasks};
use crate::context::{Context, only};
use crate::failure::{Exit, Failure, Result};
use crate::output::{clock, row, span};

pub(in crate::commands) async fn run(context: &Context, options: Tasks) -> Result {
    let has_filter = options.child.is_some() || options.task_type.is_some() || options.failing;
    match options.change {
        None => list(context, options).await,
        Some(_) if has_filter => {
            Err(Failure::usage("--child, --type and --failing only filter the list: name the actor and the task"))
        }
        Some(TaskChange::Retry(selection)) => retry(context, selection).await,
        Some(TaskChange::Cancel(selection)) => cancel(context, selection).await,
    }
}

async fn retry(context: &Context, TaskSelection { id, name, .. }: TaskSelection) -> Result {
    let count = context.client().await?.retry_tasks(&context.id(&id)?, name.as_deref()).await?;
    if count == 0 {
        return Err(Failure::new(Exit::NotFound, "no such task waits for a time: see haulout describe"));
    }
    let text = format!("{} will run now, as far as the limits allow.", counted(count));
    context.out.either(&json!({"result": "retried", "tasks": count}), text)?;
    Ok(Exit::Fine)
}

async fn cancel(context: &Context, TaskSelection { id, name, .. }: TaskSelection) -> Result {
    let count = context.client().await?.cancel_tasks(&context.id(&id)?, name.as_deref()).await?;
    if count == 0 {
        return Err(Failure::new(Exit::NotFound, "there is no such task, or it has its result already"));
    }
    context.out.either(&json!({"result": "cancelled", "tasks": count}), format!("Cancelled {}.", counted(count)))?;
    Ok(Exit::Fine)
}

fn counted(count: usize) -> String {
    if count == 1 { "1 task".into() } else { format!("{count} tasks") }
}

fn wait_text(task: &TaskInfo) -> String {
    match (task.wait, task.until) {
        (Some(wait), Some(until)) => format!("{wait}, {} UTC", clock(until)),
        (Some(wait), None) => wait.to_string(),
        (None, _) => String::new(),
    }
}

async fn list(context: &Context, Tasks { child, task_type, failing, limit, database, .. }: Tasks) -> Result {
    let out = &context.out;
    let child = child.map(|id| context.id(&id)).transpose()?;
    let cluster = context.config()?.cluster;
    let store = connect(context, database).await?;
    let scope = only(scopes(context, &store, &cluster).await?)?;
    let mut tasks = store.messages(&cluster, &scope).tasks(child.as_ref()).await?;
    tasks.retain(|task| !failing || task.error.is_some());
    tasks.retain(|task| task_type.as_deref().is_none_or(|wanted| *task.task_type == *wanted));
    tasks.sort_by_key(|task| Reverse(task.age));
    let count = tasks.len();
    let shown = tasks.iter().take(limit.get());
    if out.is_json {
        let value = |task: &TaskInfo| {
            let mut value = json::task(task);
            value["child"] = id_json(&task.child).into();
            value
        };
        out.json(&json!({"count": count, "tasks": Vec::from_iter(shown.map(value))}))?;
    } else if count == 0 {
        out.text(match (failing, task_type.is_some()) {
            (false, false) => "No task is open.",
            (false, true) => "No task of this type is open.",
            (true, false) => "No task has had a failed attempt.",
            (true, true) => "No task of this type has had a failed attempt.",
        })?;
    } else {
        let row = |task: &TaskInfo| {
            let error = task.error.as_deref().unwrap_or("");
            row![id_text(&task.child), task.name, task.task_type, task.attempt, span(task.age), wait_text(task), error]
        };
        let head = row!["ACTOR", "TASK", "TYPE", "ATTEMPT", "AGE", "WAITS FOR", "LAST ERROR"];
        out.table(0, &Vec::from_iter([head].into_iter().chain(shown.map(row))))?;
        if count > limit.get() {
            out.note(format_args!("These are the oldest {limit} of {count}: raise --limit."));
        }
    }
    Ok(Exit::Fine)
}
