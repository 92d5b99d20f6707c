//! The child: a room that keeps its messages in memory and hands them over.

use haulout::{BoxError, Child, ChildContext, Request, StateStatus};
use serde::{Deserialize, Serialize};

pub(crate) const SCOPE: &str = "chat";
pub(crate) const ROOMS: usize = 3_000;

pub(crate) fn id(number: usize) -> String {
    format!("room-{number}")
}

/// Appends a message. It is not idempotent, so one that is delivered twice shows.
#[derive(Serialize, Deserialize)]
pub(crate) struct Post {
    pub(crate) message: u64,
}

impl Request for Post {
    const NAME: &'static str = "post";
    /// The position of the message in the room.
    type Reply = usize;
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Read {}

impl Request for Read {
    const NAME: &'static str = "read";
    type Reply = History;
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct History {
    pub(crate) messages: Vec<u64>,
    /// How many runs have had it.
    pub(crate) runs: usize,
}

#[derive(Serialize, Deserialize)]
struct State {
    history: History,
    attachments: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Room {
    pub(crate) attachment_bytes: usize,
    /// Whether the test kills processes, which loses the states of their rooms.
    pub(crate) expects_crashes: bool,
}

impl Child for Room {
    const KIND: &'static str = "room";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let new = || State { history: History::default(), attachments: "x".repeat(self.attachment_bytes) };
        let mut state = ctx.inherited()?.unwrap_or_else(new);
        let has_lost_nothing = matches!(ctx.state_status(), StateStatus::Inherited | StateStatus::NoState);
        assert!(has_lost_nothing || self.expects_crashes, "{:?}", ctx.state_status());
        assert_eq!(state.attachments.len(), self.attachment_bytes);
        state.history.runs += 1;
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Post { message }, reply)) = received.read() {
                state.history.messages.push(message);
                reply.send(state.history.messages.len() - 1);
            } else if let Some((Read {}, reply)) = received.read() {
                reply.send(state.history.clone());
            }
        }
        Ok(ctx.hand_over(&state)?)
    }
}
