//! The handlers of a scope or of a child, and the tasks of an actor.

use haulout::admin::{HandlerError, HandlerStats, Handlers, RunningHandler, TaskInfo, TaskWait};
use serde_json::{Value, json};

use super::{id_json, time};

pub(super) fn handler_error(HandlerError { child, node, request, at, text, .. }: &HandlerError) -> Value {
    json!({"child": id_json(child), "node": node, "request": request, "at": time(*at), "text": text})
}

pub(super) fn running_handler(handler: &RunningHandler) -> Value {
    json!({
        "child": id_json(&handler.child),
        "kind": handler.kind,
        "node": handler.node,
        "request": handler.request,
        "age_seconds": handler.age.as_secs_f64(),
        "is_hung": handler.is_hung(),
        "attempt": handler.attempt,
        "calling": handler.calling.as_ref().map(id_json),
    })
}

pub fn task(task: &TaskInfo) -> Value {
    json!({
        "name": task.name,
        "type": task.task_type,
        "id": task.id,
        "state": task.state.as_str(),
        "attempt": task.attempt,
        "age_seconds": task.age.as_secs_f64(),
        "error": task.error,
        "wait": task.wait.map(TaskWait::as_str),
        "wait_text": task.wait.map(|wait| wait.to_string()),
        "until": task.until.map(time),
        "crashes": task.crashes,
    })
}

fn totals(stats: &HandlerStats) -> Value {
    json!({
        "kind": stats.kind,
        "request": stats.request,
        "calls": stats.calls,
        "errors": stats.errors,
        "panics": stats.panics,
        "aborts": stats.aborts,
        "mean_seconds": (stats.calls > 0).then(|| stats.time.as_secs_f64() / stats.calls as f64),
        "max_seconds": stats.time_max.as_secs_f64(),
        "last_error": stats.last_error.as_ref().map(handler_error),
    })
}

pub fn handlers(Handlers { stats, hung, hung_count, missing, .. }: &Handlers) -> Value {
    json!({
        "handlers": stats.iter().map(totals).collect::<Value>(),
        "hung": hung.iter().map(running_handler).collect::<Value>(),
        "hung_count": hung_count,
        "missing": missing,
    })
}
