//! The room of `src/room.rs`, with a field added to a request, a reply and its saved state.

use std::collections::VecDeque;

use haulout::actor::{Actor, ActorContext, Handle, HandleStream, Streamed, Subscriber};
use haulout::{BoxError, Request};
use serde::{Deserialize, Serialize};

const MESSAGES_KEPT: usize = 1_000;

#[derive(Serialize, Deserialize)]
pub(crate) struct Post {
    /// Chosen by the sender, so that a repeated post is recognised.
    pub(crate) key: String,
    pub(crate) text: String,
    #[serde(default)]
    author: Option<String>,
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
    #[serde(default)]
    author: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Room {
    pub(crate) messages: VecDeque<Message>,
    #[serde(default)]
    posts: u64,
}

impl Actor for Room {
    const KIND: &'static str = "room";
    type Requests = (Post, Streamed<Follow>);
}

impl Handle<Post> for Room {
    async fn handle(
        &mut self,
        Post { key, text, author }: Post,
        ctx: &mut ActorContext<Self>,
    ) -> Result<Message, BoxError> {
        if let Some(known) = self.messages.iter().find(|message| message.key == key) {
            return Ok(known.clone());
        }
        let message = Message { number: self.messages.back().map_or(1, |last| last.number + 1), key, text, author };
        self.messages.push_back(message.clone());
        self.messages.drain(..self.messages.len().saturating_sub(MESSAGES_KEPT));
        self.posts += 1;
        ctx.publish::<Follow>(message.clone());
        Ok(message)
    }
}

impl HandleStream<Follow> for Room {
    async fn handle(
        &mut self,
        Follow { after }: Follow,
        follower: &mut Subscriber<Follow>,
        _: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        for message in self.messages.iter().filter(|message| message.number > after) {
            follower.send(message.clone()).await?;
        }
        follower.keep_open();
        Ok(())
    }
}
