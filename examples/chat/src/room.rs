//! A room: an actor that keeps all its messages in a table, and streams them to its followers.

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, Handle, HandleStream, Streamed, Subscriber, Table};
use serde::{Deserialize, Serialize};

pub(crate) const MESSAGES: Table<u64, Message> = Table::new("messages");
/// A follower who is further behind gets this many, and asks again. So the room is never busy for long.
const PAGE: usize = 200;

#[derive(Serialize, Deserialize)]
pub(crate) struct Post {
    pub(crate) text: String,
}

haulout::impl_request!(Post as "post" => Message);

#[derive(Serialize, Deserialize)]
pub(crate) struct Follow {
    pub(crate) after: u64,
}

haulout::impl_request!(Follow as "follow" => Message, idempotent);

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Message {
    pub(crate) number: u64,
    pub(crate) text: String,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Room {
    last: u64,
    /// Where versions without a table kept them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    messages: Vec<Message>,
}

impl Actor for Room {
    const KIND: &'static str = "room";
    type Requests = (Post, Streamed<Follow>);
}

impl Room {
    fn move_old_messages(&mut self, ctx: &ActorContext<Self>) {
        for message in self.messages.drain(..) {
            self.last = message.number;
            ctx.table(MESSAGES).put(&message.number, &message);
        }
    }
}

impl Handle<Post> for Room {
    async fn handle(&mut self, Post { text }: Post, ctx: &mut ActorContext<Self>) -> Result<Message, BoxError> {
        self.move_old_messages(ctx);
        self.last += 1;
        let message = Message { number: self.last, text };
        ctx.table(MESSAGES).put(&message.number, &message);
        ctx.publish::<Follow>(message.clone());
        Ok(message)
    }
}

impl HandleStream<Follow> for Room {
    async fn handle(
        &mut self,
        Follow { after }: Follow,
        follower: &mut Subscriber<Follow>,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        self.move_old_messages(ctx);
        let missed = ctx.table(MESSAGES).range(after.saturating_add(1)..).limit(PAGE).await?;
        if missed.len() < PAGE {
            follower.keep_open();
        }
        for (_, message) in missed {
            follower.send(message).await?;
        }
        Ok(())
    }
}
