//! One conversation. The model answers in a task, so the actor can report and cancel meanwhile.

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, HandleStream, Streamed, Subscriber};
use haulout::actor::{Task, TaskContext, TaskError};
use serde::{Deserialize, Serialize};

use super::model::Model;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Conversation {
    /// Each prompt with its answer.
    pub(crate) transcript: Vec<(String, String)>,
    /// The prompt that is being answered.
    pub(crate) open: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Ask(String),
    Cancel,
    Status,
}

/// Streams the text of answers as it is written.
#[derive(Serialize, Deserialize)]
pub(crate) struct Follow {}

#[derive(Serialize, Deserialize)]
pub(crate) struct Answer {
    prompt: String,
}

haulout::impl_request!(Command as "command" => Conversation);
haulout::impl_request!(Follow as "follow" => String);

impl Actor for Conversation {
    const KIND: &'static str = "conversation";
    type Requests = (Command, Streamed<Follow>, Background<Answer>);
}

impl Handle<Command> for Conversation {
    async fn handle(&mut self, command: Command, ctx: &mut ActorContext<Self>) -> Result<Self, BoxError> {
        match command {
            Command::Ask(_) if self.open.is_some() => return Err("wait for the last answer, or cancel it".into()),
            Command::Ask(prompt) => {
                self.open = Some(prompt.clone());
                ctx.start_task("turn", Answer { prompt });
            }
            Command::Cancel => {
                self.open = None;
                ctx.cancel_task("turn");
                ctx.publish::<Follow>("[cancelled]\n".into());
            }
            Command::Status => {}
        }
        Ok(self.clone())
    }
}

impl HandleStream<Follow> for Conversation {
    async fn handle(
        &mut self,
        _: Follow,
        to: &mut Subscriber<Follow>,
        _: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        to.keep_open();
        Ok(())
    }
}

impl Task<Conversation> for Answer {
    const NAME: &'static str = "answer";
    type Output = String;

    async fn run(self, task: &TaskContext<Conversation>) -> Result<String, BoxError> {
        let mut text = String::new();
        let mut tokens = task.resource::<Model>()?.ask(&self.prompt, task.id());
        while let Some(token) = tokens.next().await {
            text += &token;
            task.publish::<Follow>(token);
        }
        Ok(text)
    }
}

impl Finish<Answer> for Conversation {
    async fn finish(
        &mut self,
        result: Result<String, TaskError>,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        let answer = result.unwrap_or_else(|error| format!("Sorry, the model has failed: {error}"));
        self.transcript.push((self.open.take().unwrap_or_default(), answer));
        ctx.publish::<Follow>("\n".into());
        Ok(())
    }
}
