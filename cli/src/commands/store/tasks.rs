//! `tasks`.

use std::cmp::Reverse;

use haulout::ChildId;
use haulout::admin::{TaskInfo, TaskWait};
use haulout_console::json::{self, id_json, id_text};
use serde_json::json;

use super::{connect, scopes};
use crate::arguments::{Database, TaskChange, TaskSelection, Tasks};
use crate::clients::only;
use crate::context::Context;
use crate::failure::{Exit, Failure, Result};
use crate::output::{clock, row, span};

pub(in crate::commands) async fn run(context: &Context, options: Tasks) -> Result {
    let has_filter = options.child.is_some() || options.task_type.is_some() || options.failing;
    match options.change {
        None => list(context, options).await,
        Some(_) if has_filter => {
            Err(Failure::usage("--child, --type and --failing before retry or cancel only filter the list: see --help"))
        }
        Some(TaskChange::Retry(selection)) => retry(context, selection).await,
        Some(TaskChange::Cancel(selection)) => cancel(context, selection).await,
    }
}

/// An actor with the name of one of its tasks, or with `None` for all of them.
type Target = (ChildId, Option<String>);

/// Returns what a command names. Of the tasks of a type, it takes those that `is_wanted` accepts.
async fn targets(context: &Context, selection: TaskSelection, is_wanted: fn(&TaskInfo) -> bool) -> Result<Vec<Target>> {
    let TaskSelection { id, name, task_type, database, .. } = selection;
    if let Some(id) = id {
        return Ok(vec![(context.id(&id)?, name)]);
    }
    let mut tasks = stored(context, database, None).await?;
    tasks.retain(|task| Some(&*task.task_type) == task_type.as_deref() && is_wanted(task));
    Ok(tasks.into_iter().map(|task| (task.child, Some(task.name.to_string()))).collect())
}

async fn retry(context: &Context, selection: TaskSelection) -> Result {
    let client = context.client().await?;
    let is_backing_off = |task: &TaskInfo| matches!(task.wait, Some(TaskWait::Backoff | TaskWait::Crashes));
    let mut count = 0;
    for (id, name) in targets(context, selection, is_backing_off).await? {
        count += client.retry_tasks(&id, name.as_deref()).await?;
    }
    if count == 0 {
        return Err(Failure::new(Exit::NotFound, "no such task waits for a retry: see haulout tasks"));
    }
    let text = format!("{} will run now, as far as the limits allow.", counted(count));
    context.out.either(&json!({"result": "retried", "tasks": count}), text)?;
    Ok(Exit::Fine)
}

async fn cancel(context: &Context, selection: TaskSelection) -> Result {
    let client = context.client().await?;
    let mut count = 0;
    for (id, name) in targets(context, selection, |_| true).await? {
        count += client.cancel_tasks(&id, name.as_deref()).await?;
    }
    if count == 0 {
        let why =
            "there is no such task, or it has its result already: check the actor's id and the name with haulout tasks";
        return Err(Failure::new(Exit::NotFound, why));
    }
    context.out.either(&json!({"result": "cancelled", "tasks": count}), format!("Cancelled {}.", counted(count)))?;
    Ok(Exit::Fine)
}

async fn stored(context: &Context, database: Database, actor: Option<&ChildId>) -> Result<Vec<TaskInfo>> {
    let cluster = context.config()?.cluster;
    let store = connect(context, database).await?;
    let scope = only(scopes(context, &store, &cluster).await?)?;
    Ok(store.messages(&cluster, &scope).tasks(actor).await?)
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
    let mut tasks = stored(context, database, child.as_ref()).await?;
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
            (true, false) => "No task is failing.",
            (true, true) => "No task of this type is failing.",
        })?;
    } else {
        let row = |task: &TaskInfo| {
            let error = task.error.as_deref().unwrap_or("");
            row![id_text(&task.child), task.name, task.task_type, task.attempt, span(task.age), wait_text(task), error]
        };
        let mut rows = vec![row!["ACTOR", "TASK", "TYPE", "ATTEMPT", "AGE", "WAITS FOR", "LAST ERROR"]];
        rows.extend(shown.map(row));
        out.table_with_ids(0, &[0, 1], &rows)?;
        if count > limit.get() {
            out.note(format_args!("These are the oldest {limit} of {count}: raise --limit."));
        }
    }
    Ok(Exit::Fine)
}
