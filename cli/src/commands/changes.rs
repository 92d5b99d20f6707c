//! The commands that act on one child: `start`, `terminate`, `delete`, `restart` and `call`.

use base64ct::{Base64, Encoding};
use haulout::{AdminError, ChildId, ChildSpec, Client, ClientError, Restart, Spec, SpecError, Started};
use haulout_console::json::{id_json, id_text};
use serde_json::json;

use crate::arguments::{Call, Start};
use crate::context::Context;
use crate::failure::{Exit, Failure, Result};
use crate::values::{from_message_pack, to_message_pack};

/// How the kinds of the children of rows begin.
const ROW_PREFIX: &str = "haulout:row:";

fn report(context: &Context, id: &ChildId, result: &str, text: &str) -> Result {
    let in_json = id_json(id);
    let id = id_text(id);
    context.out.either(&json!({"id": in_json, "result": result}), format_args!("{id} {text}."))?;
    Ok(Exit::Fine)
}

fn with_options(mut spec: ChildSpec, start: &Start) -> std::result::Result<ChildSpec, SpecError> {
    let restart = match &*start.restart {
        "transient" => Restart::Transient,
        "temporary" => Restart::Temporary,
        _ => Restart::Permanent,
    };
    spec = spec.node_selector(start.label.iter().cloned())?.restart(restart);

    if let Some(shutdown) = start.shutdown {
        spec = spec.shutdown(shutdown);
    }
    if let Some((count, window)) = start.max_restarts {
        spec = spec.max_restarts(count, window);
    }
    if let Some(group) = &start.group {
        spec = spec.in_group(group)?;
    }
    if let Some(wait) = start.wait_for_node {
        spec = spec.wait_for_node(wait)?;
    }
    if let Some(stage) = start.leave_stage {
        spec = spec.leave_stage(stage)?;
    }

    if start.exclusive {
        spec = spec.exclusive()?;
    }
    if start.staying {
        spec = spec.staying()?;
    }
    if start.keep_state {
        spec = spec.keep_state()?;
    }
    if start.init_first {
        spec = spec.init_first()?;
    }
    Ok(spec)
}

async fn spec_of(client: &Client, id: &ChildId, start: &Start) -> Result<ChildSpec> {
    let spec = if start.arguments.raw {
        ChildSpec::raw(id, &start.kind, start.arguments.bytes()?)?
    } else {
        let arguments = start.arguments.json()?;
        client.spec_from(id, &start.kind, &arguments).await?
    };
    Ok(with_options(spec, start)?)
}

/// Names what an update changes. An option that the command line leaves out is easily overlooked.
fn changes(old: &Spec, new: &Spec) -> String {
    let before = haulout_console::json::spec(old);
    let after = haulout_console::json::spec(new);
    let differing = ["kind", "restart", "shutdown", "options"].into_iter().filter(|name| before[name] != after[name]);
    let mut changes: Vec<_> =
        differing.map(|name| format!("{name}: {} becomes {}", before[name], after[name])).collect();
    if (&old.args, &old.names) != (&new.args, &new.names) {
        changes.push("other arguments".into());
    }
    if changes.is_empty() { "other restart limits".into() } else { changes.join("; ") }
}

pub(super) async fn start(context: &Context, start: Start) -> Result {
    let id = context.id(&start.id)?;
    let client = context.client().await?;
    let spec = spec_of(&client, &id, &start).await?;
    match client.start_child(spec.clone()).await {
        Ok(Started::New) => report(context, &id, "started", "is started")?,
        Ok(_) => report(context, &id, "existing", "exists already, with the same spec")?,
        Err(ClientError::AlreadyStarted { existing }) => {
            let changes = changes(&existing, spec.spec());
            if !start.update {
                let message = format!("the child exists with another spec: add --update to replace that ({changes})");
                return Err(Failure::new(Exit::Refused, message));
            }
            client.update_child(spec).await?;
            report(context, &id, "updated", &format!("is updated ({changes})"))?
        }
        Err(error) => return Err(error.into()),
    };

    match client.why_not_running(&id).await {
        Ok(Some(haulout::NotRunning::Unplaced(why))) => {
            context.out.note(format_args!("It is unplaced: {why}. See `haulout explain`."));
            Ok(Exit::Attention)
        }
        _ => Ok(Exit::Fine),
    }
}

pub(super) async fn terminate(context: &Context, id: ChildId) -> Result {
    let client = context.client().await?;
    let explanation = client.explain(&id).await;
    let is_row = explanation.is_ok_and(|explanation| explanation.child.info.kind.as_str().starts_with(ROW_PREFIX));
    client.terminate_child(&id).await?;
    let exit = report(context, &id, "terminated", "is terminated")?;
    if is_row {
        context.out.note(format_args!(
            "It is the child of a row, so the next listing starts it again. To keep it stopped, use `haulout suspend`, or delete the row."
        ));
    }
    Ok(exit)
}

pub(super) async fn delete(context: &Context, id: ChildId, with_keys: bool) -> Result {
    let client = context.client().await?;
    if with_keys {
        client.delete_child_with_keys(&id).await?;
        return report(
            context,
            &id,
            "deleted",
            "has no saved state now, and its keys are deleted. Pending messages to it stay, with their keys",
        );
    }
    client.delete_child(&id).await?;
    report(context, &id, "deleted", "and its saved state are gone")
}

pub(super) async fn restart(context: &Context, id: ChildId) -> Result {
    let client = context.client().await?;
    let has_ended = matches!(client.explain(&id).await, Err(AdminError::NotFound));
    client.restart_child(&id).await?;
    let text = if has_ended {
        "had ended, and now runs on a node that declares it, if there is one"
    } else {
        "was told to stop, and starts again"
    };
    report(context, &id, "restarting", text)
}

/// Returns the spec that starts the actor with this id, if the id has the form `KIND/KEY`.
fn actor_spec(id: &ChildId) -> Option<ChildSpec> {
    let (kind, _) = str::from_utf8(id.as_bytes()).ok()?.split_once('/')?;
    ChildSpec::raw(id, kind, "").ok()
}

pub(super) async fn call(context: &Context, Call { id, request, body, actor, key, timeout }: Call) -> Result {
    let id = context.id(&id)?;
    let out = &context.out;
    let bytes = if body.raw { body.bytes()? } else { to_message_pack(&body.json()?) };
    let child = match actor_spec(&id) {
        _ if !actor => context.client().await?.child(&id),
        Some(spec) => context.client().await?.on_demand(spec),
        None => return Err(Failure::usage("the id of an actor is KIND/KEY, such as account/alice")),
    };

    let result = match &key {
        Some(key) => child.call_raw_with_key(&request, bytes, key, timeout).await,
        None => child.call_raw(&request, bytes, timeout).await,
    };
    let reply = result.map_err(|error| match Failure::from(error) {
        Failure(Exit::Unanswered, why) if key.is_some() => {
            Failure::new(Exit::Unanswered, format_args!("{why}. Repeat the command with the same key"))
        }
        Failure(Exit::NotFound, why) if !actor && actor_spec(&id).is_some() => {
            Failure::new(Exit::NotFound, format_args!("{why}. If it is an idle actor, add --actor"))
        }
        other => other,
    })?;

    match from_message_pack(&reply) {
        _ if body.raw && out.is_json => out.json(&json!({"base64": Base64::encode_string(&reply)}))?,
        _ if body.raw => out.bytes(&reply)?,
        Ok(value) if out.is_json => out.json(&value)?,
        Ok(value) => out.pretty_json(&value)?,
        Err(why) => {
            let reply = Base64::encode_string(&reply);
            let message = format!(
                "the request was processed, but its reply can't be shown as JSON ({why}). In base64 it is \"{reply}\""
            );
            return Err(Failure::new(Exit::Attention, message));
        }
    }
    Ok(Exit::Fine)
}
