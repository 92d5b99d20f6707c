//! `messages send`.

use haulout::messages::{OutsideMessage, SendError};
use haulout::text_file;
use serde_json::json;

use super::pending_messages;
use crate::arguments::{Body, SendMessage};
use crate::context::Context;
use crate::failure::{Exit, Failure, Result};
use crate::values::parse;

pub(super) async fn run(
    context: &Context,
    SendMessage { id, request, body, key, at, database }: SendMessage,
) -> Result {
    let (kind, actor) =
        id.split_once('/').ok_or(Failure::usage("the id of an actor is KIND/KEY, such as account/alice"))?;
    let bytes = Body { text: body, raw: false }.bytes()?;
    let body = text_file::decode(&bytes).map_err(|why| Failure::usage(format_args!("the input {why}")))?;
    parse(&body).map_err(|why| Failure::usage(format_args!("the input {why}")))?;

    // The text is passed on, because parsing rounds the largest numbers.
    let mut message = OutsideMessage::json(kind, actor, &request, body.trim()).map_err(Failure::usage)?;
    if let Some(key) = &key {
        message = message.with_key(key).map_err(Failure::usage)?;
    }
    if let Some(at) = at {
        message = message.at(at);
    }

    pending_messages(context, database).await?.send(message).await.map_err(|error| match error {
        SendError::InDoubt(_) if key.is_some() => {
            Failure::new(Exit::Unanswered, format_args!("{error}. Repeat the command"))
        }
        SendError::InDoubt(_) => Failure::new(Exit::Unanswered, error),
        _ => Failure::new(Exit::Refused, error),
    })?;

    let unless = if key.is_some() { ", unless that has had this key" } else { "" };
    context.out.either(
        &json!({"id": id, "result": "sent"}),
        format_args!("The message is stored, and will reach {id}{unless}."),
    )?;
    Ok(Exit::Fine)
}
