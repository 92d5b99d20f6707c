//! The actor whose paused and ordered tasks, and whose erasure, are in the dumps.

use std::future::pending;
use std::time::{Duration, SystemTime};

use haulout::actor::{
    Actor, ActorContext, Background, Finish, Handle, HandleRead, ReadContext, ReadOnly, ResourceType, Retry, Table,
    Task, TaskContext, TaskError,
};
use haulout::tasks::TaskLimits;
use haulout::{BoxError, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::node::{YEAR, future};
use crate::waiting::LONG;

/// A line for each note, each failed attempt and each finished task, in order.
const LOG: Table<u64, String> = Table::new("log");

/// Its tasks always run in order.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Feed {
    lines: u64,
    settings: Settings,
    /// When an attempt has last failed. The end of its backoff counts from this.
    pub(super) failed: Option<SystemTime>,
}

/// Whether tasks can end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Printer {
    Up,
    Down,
}

/// As a request, it replaces those of the feed.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) is_paused: bool,
    pub(super) paused_until: Option<SystemTime>,
    /// Each attempt gets a copy.
    pub(super) edition: u32,
}

/// Starts a task with this name.
#[derive(Serialize, Deserialize)]
pub(super) struct Submit {
    pub(super) name: String,
    pub(super) publish: Publish,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Publish {
    /// How long an attempt takes while the printer is up.
    pub(super) duration: Duration,
    pub(super) trouble: Trouble,
    #[serde(skip)]
    pub(super) edition: u32,
}

/// What an attempt does while the printer is down.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Trouble {
    Hangs,
    /// It fails, and asks for the next attempt in a year.
    BacksOff,
}

/// Returns the key of its line.
#[derive(Serialize, Deserialize)]
pub(super) struct Note {
    pub(super) text: String,
}

/// Sends a feed a note that is due in 2096.
#[derive(Serialize, Deserialize)]
pub(super) struct Remind {
    pub(super) feed: String,
    pub(super) text: String,
}

/// Returns the number of lines that it has erased.
#[derive(Serialize, Deserialize)]
pub(super) struct Erase {}

#[derive(Serialize, Deserialize)]
pub(super) struct ReadLog {}

impl_request! {
    Settings as "settings" => ();
    Submit as "submit" => ();
    Note as "note" => u64;
    Remind as "remind" => ();
    Erase as "erase" => u64;
    ReadLog as "read-log" => Vec<String>;
}

impl Actor for Feed {
    const KIND: &'static str = "feed";
    const RESOURCES: &'static [ResourceType] = &[ResourceType::of::<Printer>()];
    type Requests = (Settings, Submit, Note, Remind, Erase, ReadOnly<ReadLog>, Background<Publish>);
}

impl Feed {
    fn log(&mut self, line: String, ctx: &ActorContext<Self>) {
        self.lines += 1;
        ctx.table(LOG).put(&self.lines, &line);
    }
}

impl Handle<Settings> for Feed {
    async fn handle(&mut self, settings: Settings, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.settings = settings;
        Ok(())
    }
}

impl Handle<Submit> for Feed {
    async fn handle(&mut self, submit: Submit, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task(&submit.name, submit.publish);
        Ok(())
    }
}

impl Handle<Note> for Feed {
    async fn handle(&mut self, note: Note, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.log(note.text, ctx);
        Ok(self.lines)
    }
}

impl Handle<Remind> for Feed {
    async fn handle(&mut self, remind: Remind, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.actor::<Feed>(remind.feed).send_at(future(), Note { text: remind.text });
        Ok(())
    }
}

impl Handle<Erase> for Feed {
    async fn handle(&mut self, _: Erase, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        ctx.delete_with_keys();
        Ok(self.lines)
    }
}

impl HandleRead<ReadLog> for Feed {
    async fn handle(&self, _: ReadLog, ctx: &ReadContext<Self>) -> Result<Vec<String>, BoxError> {
        let rows = ctx.table(LOG).range(..).await?;
        Ok(rows.into_iter().map(|(_, line)| line).collect())
    }
}

impl Task<Feed> for Publish {
    const NAME: &'static str = "publish";
    type Output = String;

    async fn run(self, task: &TaskContext<Feed>) -> Result<String, BoxError> {
        match (task.resource()?, self.trouble) {
            (Printer::Down, Trouble::Hangs) => pending().await,
            (Printer::Down, Trouble::BacksOff) => Err(Retry::after(YEAR, "the printer is down").into()),
            (Printer::Up, _) => {
                tokio::time::sleep(self.duration).await;
                Ok(format!("attempt {}, edition {}", task.attempt(), self.edition))
            }
        }
    }

    fn limits_for(feed: &Feed) -> TaskLimits {
        let limits = TaskLimits::default().in_order(true).paused(feed.settings.is_paused);
        match feed.settings.paused_until {
            Some(time) => limits.paused_until(time),
            None => limits,
        }
    }

    fn prepare_attempt(feed: &Feed, publish: &mut Self) {
        publish.edition = feed.settings.edition;
    }

    async fn attempt_failed(feed: &mut Feed, _: &TaskError, ctx: &mut ActorContext<Feed>) -> Result<(), BoxError> {
        let name = ctx.task_name().ok_or("the task has no name")?;
        feed.failed = Some(ctx.now());
        feed.log(format!("{name}: failed"), ctx);
        Ok(())
    }
}

impl Finish<Publish> for Feed {
    async fn finish(
        &mut self,
        result: Result<String, TaskError>,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        let name = ctx.task_name().ok_or("the task has no name")?;
        let text = result.unwrap_or_else(|error| error.to_string());
        self.log(format!("{name}: {text}"), ctx);
        Ok(())
    }
}

pub(super) async fn log(supervisor: &Supervisor, feed: &str) -> Vec<String> {
    supervisor.actor::<Feed>(feed).call(ReadLog {}).within(LONG).await.unwrap()
}
