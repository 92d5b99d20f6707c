//! An actor whose handler carries out the steps in its request.

use haulout::actor::{Actor, ActorContext, ActorOptions, ActorRef, Handle, HandleStream, Streamed, Subscriber};
use haulout::messages::PendingMessages;
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Request, Supervisor};
use serde::{Deserialize, Serialize};

use crate::{millis, secs};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Puppet<const EXCLUSIVE: bool = false> {
    notes: Vec<u64>,
    ballast: String,
}

impl<const EXCLUSIVE: bool> Actor for Puppet<EXCLUSIVE> {
    const KIND: &'static str = "puppet";
    const EXCLUSIVE: bool = EXCLUSIVE;
    type Requests = (Do, Streamed<Follow>);
}

/// Times are in milliseconds.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Step {
    Note(u64),
    /// Notes how long after its due time the message is handled.
    NoteDelay,
    NoteAttempt,
    Ballast(usize),
    Text(String),
    Send(char, Do),
    SendIn(u64, char, Do),
    Call(char, Do),
    Alarm(char, u64, Do),
    Cancel(char),
    Publish(u64),
    Sleep(u64),
    /// Fails a call, and a message before this attempt.
    FailBefore(u32),
    Panic,
    Delete,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Do(pub(crate) Vec<Step>);

impl Request for Do {
    const NAME: &'static str = "do";
    type Reply = Vec<u64>;
}

pub(crate) fn steps(all: impl IntoIterator<Item = Step>) -> Do {
    Do(all.into_iter().collect())
}

pub(crate) fn note(number: u64) -> Do {
    steps([Step::Note(number)])
}

impl<const EXCLUSIVE: bool> Handle<Do> for Puppet<EXCLUSIVE> {
    async fn handle(&mut self, Do(all): Do, ctx: &mut ActorContext<Self>) -> Result<Vec<u64>, BoxError> {
        for step in all {
            match step {
                Step::Note(number) => self.notes.push(number),
                Step::NoteDelay => {
                    let delay = ctx.now().duration_since(ctx.delivery().ok_or("a call")?.due());
                    self.notes.push(delay.map_or(u64::MAX, |it| it.as_millis() as u64));
                }
                Step::NoteAttempt => self.notes.push(ctx.delivery().ok_or("a call")?.attempt().into()),
                Step::Ballast(bytes) => self.ballast = "x".repeat(bytes),
                Step::Send(to, request) => ctx.actor::<Self>(to).send(request),
                Step::SendIn(delay, to, request) => ctx.actor::<Self>(to).send_at(ctx.now() + millis(delay), request),
                Step::Call(to, request) => {
                    self.notes.extend(ctx.actor::<Self>(to).within(secs(1)).call(request).await?)
                }
                Step::Alarm(name, delay, request) => ctx.alarm(&name.to_string(), ctx.now() + millis(delay), request),
                Step::Cancel(name) => ctx.cancel_alarm(&name.to_string()),
                Step::Publish(item) => ctx.publish::<Follow>(item),
                Step::Sleep(time) => tokio::time::sleep(millis(time)).await,
                Step::FailBefore(attempt) if ctx.delivery().is_none_or(|it| it.attempt() < attempt) => Err("as asked")?,
                Step::FailBefore(_) | Step::Text(_) => {}
                Step::Panic => panic!("as asked"),
                Step::Delete => ctx.delete(),
            }
        }
        Ok(self.notes.clone())
    }
}

/// Streams the notes, and then does this.
#[derive(Serialize, Deserialize)]
pub(crate) enum Follow {
    Finish,
    KeepOpen,
    Fail,
}

impl Request for Follow {
    const NAME: &'static str = "follow";
    type Reply = u64;
}

impl<const EXCLUSIVE: bool> HandleStream<Follow> for Puppet<EXCLUSIVE> {
    async fn handle(
        &mut self,
        then: Follow,
        to: &mut Subscriber<Follow>,
        _: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        for note in &self.notes {
            to.send(*note).await?;
        }
        match then {
            Follow::Finish => {}
            Follow::KeepOpen => to.keep_open(),
            Follow::Fail => Err("as asked")?,
        }
        Ok(())
    }
}

pub(crate) async fn service<A: Actor>(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("s").await?.actor_with::<A>(ActorOptions::default().idle_timeout(secs(1))).join().await?)
}

/// Starts nodes, and returns a client's handle to the puppet `a`.
pub(crate) async fn start(cluster: &Cluster, nodes: usize) -> Result<ActorRef<Puppet>, BoxError> {
    cluster.start(nodes, service::<Puppet>).await?;
    Ok(cluster.client("s").await?.actor('a'))
}

/// Returns the saved notes of a puppet.
pub(crate) fn saved(cluster: &Cluster, key: char) -> Option<Vec<u64>> {
    cluster.store().saved::<Puppet>(format!("puppet/{key}")).unwrap().map(|it| it.notes)
}

pub(crate) fn pending(cluster: &Cluster) -> PendingMessages {
    cluster.store().handle().messages(&cluster.config().cluster, "s")
}
