//! The actors that are measured, and a node that runs them.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use haulout::actor::{Actor, ActorContext, ActorOptions, Handle, HandleRead, ReadContext, ReadOnly};
use haulout::{BoxError, ChildContext, Request, Store, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::Instant;

use crate::database::STATE_BYTES;
use crate::nodes::{self, Times};

/// The kind of a plain child that handles [`Write`] like an account.
pub(crate) const BY_HAND: &str = "by-hand";
/// The time between two alarms of a ticker. It stops after a tenth of that.
pub(crate) const PERIOD: Duration = Duration::from_secs(1);

macro_rules! requests {
    ($($name:ident $({ $($field:ident: $type:ty),+ })? -> $reply:ty;)+) => {$(
        requests!($name $($($field: $type),+)?);

        impl Request for $name {
            const NAME: &'static str = stringify!($name);
            type Reply = $reply;
        }
    )+};
    ($name:ident) => {
        #[derive(Serialize, Deserialize)]
        pub(crate) struct $name;
    };
    ($name:ident $($field:ident: $type:ty),+) => {
        #[derive(Serialize, Deserialize)]
        pub(crate) struct $name { $(pub(crate) $field: $type),+ }
    };
}

requests! {
    Read -> i64;
    Write -> ();
    Deposit -> ();
    Transfer { to: usize, delay: Option<Duration> } -> ();
    Credit -> ();
    Tick { next_in: Duration } -> ();
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Account {
    cents: i64,
    padding: Bytes,
}

impl Account {
    fn write(&mut self) {
        self.cents += 1;
        self.padding = vec![self.cents as u8; STATE_BYTES].into();
    }
}

impl Actor for Account {
    const KIND: &'static str = "account";
    type Requests = (ReadOnly<Read>, Write, Deposit, Transfer, Credit);
}

impl HandleRead<Read> for Account {
    async fn handle(&self, _: Read, _: &ReadContext<Self>) -> Result<i64, BoxError> {
        Ok(self.cents)
    }
}

impl Handle<Write> for Account {
    async fn handle(&mut self, _: Write, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.write();
        Ok(())
    }
}

impl Handle<Deposit> for Account {
    async fn handle(&mut self, _: Deposit, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.cents += 1;
        Ok(())
    }
}

impl Handle<Transfer> for Account {
    async fn handle(&mut self, Transfer { to, delay }: Transfer, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.cents -= 1;
        match delay {
            Some(delay) => ctx.actor::<Account>(to).send_at(ctx.now() + delay, Credit),
            None => ctx.actor::<Account>(to).send(Credit),
        }
        Ok(())
    }
}

impl Handle<Credit> for Account {
    async fn handle(&mut self, _: Credit, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.cents += 1;
        Ok(ctx.resource::<UnboundedSender<Instant>>()?.send(Instant::now())?)
    }
}

async fn by_hand(ctx: ChildContext, _: Bytes) -> Result<(), BoxError> {
    let mut account = ctx.load::<Account>().await?.unwrap_or_default();
    let mut inbox = ctx.inbox();
    while let Some(mut received) = inbox.next().await {
        if let Some((Write, reply)) = received.read() {
            account.write();
            ctx.save(&account).await?;
            reply.send(());
        }
    }
    Ok(())
}

/// Has a periodic alarm.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Ticker {
    #[serde(skip)]
    is_running: bool,
}

/// An alarm that has reached its handler.
pub(crate) struct Fired {
    pub(crate) lateness: Duration,
    pub(crate) has_started_actor: bool,
}

impl Actor for Ticker {
    const KIND: &'static str = "ticker";
    type Requests = (Tick,);
}

impl Handle<Tick> for Ticker {
    #[allow(clippy::disallowed_methods, reason = "`ctx.now()` is an estimate, and would hide its own error")]
    async fn handle(&mut self, Tick { next_in }: Tick, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let due = ctx.delivery().map(|delivery| delivery.due());
        if let Some(due) = due {
            let lateness = SystemTime::now().duration_since(due).unwrap_or_default();
            let fired = Fired { lateness, has_started_actor: !self.is_running };
            ctx.resource::<UnboundedSender<Fired>>()?.send(fired)?;
        }
        self.is_running = true;
        ctx.alarm("tick", due.unwrap_or(ctx.now()) + next_in, Tick { next_in: PERIOD });
        Ok(())
    }
}

/// A node, and what its handlers report.
pub(crate) struct Bank {
    pub(crate) scope: Supervisor,
    pub(crate) credits: Times,
    pub(crate) alarms: UnboundedReceiver<Fired>,
}

impl Bank {
    pub(crate) async fn start(store: Store) -> Result<Bank, BoxError> {
        let credits = Times::new();
        let (fired, alarms) = unbounded_channel();
        let scope = nodes::scope("bank", None, Some(store)).await?.kind_fn(BY_HAND, by_hand);
        let scope = scope.actor_with::<Account>(ActorOptions::default().resource(credits.sender.clone()));
        let scope = scope.actor_with::<Ticker>(ActorOptions::default().resource(fired).idle_timeout(PERIOD / 10));
        Ok(Bank { scope: nodes::join(scope).await?, credits, alarms })
    }
}
