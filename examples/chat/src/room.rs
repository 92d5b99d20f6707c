//! A room: a child that keeps its last messages in the store, and streams them to its followers.

use std::collections::VecDeque;
use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, Request, StreamSender};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

const MESSAGES_KEPT: usize = 1_000;

#[derive(Serialize, Deserialize)]
pub(crate) struct Room {
    idle_secs: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Post {
    /// Chosen by the sender, so that a repeated post is recognised.
    pub(crate) key: String,
    pub(crate) text: String,
}

impl Request for Post {
    const NAME: &'static str = "post";
    const IDEMPOTENT: bool = true;
    type Reply = Message;
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Follow {
    pub(crate) after: u64,
}

impl Request for Follow {
    const NAME: &'static str = "follow";
    const IDEMPOTENT: bool = true;
    type Reply = Message;
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Message {
    pub(crate) number: u64,
    pub(crate) key: String,
    pub(crate) text: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct History {
    pub(crate) messages: VecDeque<Message>,
}

impl Room {
    pub(crate) fn new(idle_secs: u64) -> Self {
        Room { idle_secs }
    }
}

impl Child for Room {
    const KIND: &'static str = "room";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        // Followers see only what is saved.
        let saved = watch::Sender::new(ctx.load::<History>().await?.unwrap_or_default());
        let mut inbox = ctx.inbox().idle_timeout(Duration::from_secs(self.idle_secs));
        while let Some(mut received) = inbox.next().await {
            if let Some((Post { key, text }, reply)) = received.read() {
                let mut history = saved.borrow().clone();
                if let Some(known) = history.messages.iter().find(|message| message.key == key) {
                    reply.send(known.clone());
                    continue;
                }
                let message = Message { number: history.messages.back().map_or(1, |last| last.number + 1), key, text };
                history.messages.push_back(message.clone());
                history.messages.drain(..history.messages.len().saturating_sub(MESSAGES_KEPT));
                ctx.save(&history).await?;
                saved.send_replace(history);
                reply.send(message);
            } else if let Some((Follow { after }, reply)) = received.read() {
                tokio::spawn(feed(reply.stream(), saved.subscribe(), after));
            }
        }
        Ok(())
    }
}

/// Sends a follower the messages after a number, at the follower's pace.
async fn feed(mut stream: StreamSender<Follow>, mut saved: watch::Receiver<History>, mut after: u64) {
    loop {
        let next = saved.borrow_and_update().messages.iter().find(|message| message.number > after).cloned();
        match next {
            Some(message) if stream.send(&message).await.is_ok() => after = message.number,
            Some(_) => return,
            None => tokio::select! {
                Ok(()) = saved.changed() => {}
                () = stream.closed() => return,
            },
        }
    }
}
