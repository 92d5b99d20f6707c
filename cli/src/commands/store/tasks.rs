//! `tasks`.

use std::cmp::Reverse;

use haulout::admin::TaskInfo;
use haulout_console::json::{self, id_json, id_text};
use serde_json::json;

use super::{connect, scopes};
use crate::arguments::Tasks;
use crate::context::{Context, only};
use crate::failure::{Exit, Result};
use crate::output::{row, span};

pub(in crate::commands) async fn run(context: &Context, Tasks { child, failing, limit, database }: Tasks) -> Result {
    let (out, child) = (&context.out, child.map(|id| context.id(&id)).transpose()?);
    let cluster = context.config()?.cluster;
    let store = connect(context, database).await?;
    let mut tasks =
        store.messages(&cluster, &only(scopes(context, &store, &cluster).await?)?).tasks(child.as_ref()).await?;
    tasks.retain(|task| !failing || task.error.is_some());
    tasks.sort_by_key(|task| Reverse(task.age));
    let (count, shown) = (tasks.len(), tasks.iter().take(limit.get()));
    if out.is_json {
        let value = |task: &TaskInfo| {
            let mut value = json::task(task);
            value["child"] = id_json(&task.child).into();
            value
        };
        out.json(&json!({"count": count, "tasks": Vec::from_iter(shown.map(value))}))?;
    } else if count == 0 {
        out.text(if failing { "No task has had a failed attempt." } else { "No task is open." })?;
    } else {
        let row = |it: &TaskInfo| {
            row![id_text(&it.child), it.name, it.task_type, it.attempt, span(it.age), it.error.as_deref().unwrap_or("")]
        };
        let head = row!["ACTOR", "TASK", "TYPE", "ATTEMPT", "AGE", "LAST ERROR"];
        out.table(0, &Vec::from_iter([head].into_iter().chain(shown.map(row))))?;
        if count > limit.get() {
            out.note(format_args!("These are the oldest {limit} of {count}: raise --limit."));
        }
    }
    Ok(Exit::Fine)
}
