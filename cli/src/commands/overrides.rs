//! `suspend`, `resume` and `move`, which take one child or several.

use haulout::{AdminError, ChildId, Client};
use haulout_console::json::{id_json, id_text};
use serde_json::json;

use crate::context::Context;
use crate::failure::{Exit, Failure, Result};

/// What to do with each child.
pub(super) enum Change {
    Suspend,
    Resume,
    MoveTo(String),
    MoveBack,
}

impl Change {
    async fn apply(&self, client: &Client, id: &ChildId) -> std::result::Result<bool, AdminError> {
        match self {
            Change::Suspend => client.suspend_child(id).await,
            Change::Resume => client.resume_child(id).await,
            Change::MoveTo(node) => client.move_child(id, node).await,
            Change::MoveBack => client.move_child_back(id).await,
        }
    }

    /// Returns the result for JSON, and the sentence that follows the id.
    fn describe(&self, is_changed: bool) -> (&'static str, String) {
        match (self, is_changed) {
            (Change::Suspend, true) => ("suspended", "is suspended".into()),
            (Change::Suspend, false) => ("unchanged", "is suspended already".into()),
            (Change::Resume, true) => ("resumed", "is resumed".into()),
            (Change::Resume, false) => ("unchanged", "is not suspended".into()),
            (Change::MoveTo(node), true) => ("moving", format!("prefers {node} now")),
            (Change::MoveTo(node), false) => ("unchanged", format!("prefers {node} already")),
            (Change::MoveBack, true) => ("moving", "goes where placement puts it".into()),
            (Change::MoveBack, false) => ("unchanged", "was not moved by an operator".into()),
        }
    }
}

async fn stays(client: &Client, id: &ChildId) -> bool {
    let spec = client.describe(id).await.ok().and_then(|description| description.spec);
    spec.is_some_and(|child| child.spec().stays())
}

/// Goes on after a child that is unknown or refuses, and returns the highest exit code. A node that does not answer ends it.
pub(super) async fn run(context: &Context, ids: &[String], change: Change) -> Result {
    let ids = ids.iter().map(|id| context.id(id)).collect::<Result<Vec<ChildId>>>()?;
    let client = context.client().await?;
    let mut exit = Exit::Fine;
    for id in &ids {
        match change.apply(&client, id).await {
            Ok(is_changed) => {
                let is_moved_back = is_changed && matches!(change, Change::MoveBack);
                let (result, text) = if is_moved_back && stays(&client, id).await {
                    (
                        "staying",
                        "prefers no node now. It is a staying child, so it moves only when it next starts".into(),
                    )
                } else {
                    change.describe(is_changed)
                };
                context
                    .out
                    .either(&json!({"id": id_json(id), "result": result}), format_args!("{} {text}.", id_text(id)))?;
            }
            Err(error) => {
                let concerns_only_it = matches!(error, AdminError::NotFound | AdminError::Refused(_));
                let Failure(code, why) = error.into();
                let failure = Failure::new(code, format_args!("{}: {why}", id_text(id)));
                if !concerns_only_it {
                    return Err(failure);
                }
                context.out.error(failure.0, &failure.1);
                exit = exit.max(code);
            }
        }
    }
    Ok(exit)
}
