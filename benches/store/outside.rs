//! What a message from the user's SQL costs, and how soon it arrives.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle};
use haulout::{BoxError, Request, Store, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, sleep};

use crate::database::Database;
use crate::idle::Relay;
use crate::nodes::{self, Times};
use crate::table::{Row, median};

const SEND: &str = r#"SELECT @send('tills', 'till', '7', 'pay', '{"cents": 500}')"#;
const CALLS: usize = 300;
/// How long idle statements are counted, and a transaction stays open.
const WINDOW: Duration = Duration::from_mins(1);

#[derive(Default, Serialize, Deserialize)]
struct Till(u64);

#[derive(Serialize, Deserialize)]
struct Pay {
    cents: u64,
}

impl Request for Pay {
    const NAME: &'static str = "pay";
    type Reply = ();
}

impl Actor for Till {
    const KIND: &'static str = "till";
    type Requests = (Pay,);
}

impl Handle<Pay> for Till {
    async fn handle(&mut self, Pay { cents }: Pay, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.0 += cents;
        Ok(ctx.resource::<UnboundedSender<Instant>>()?.send(Instant::now())?)
    }
}

/// Returns a node, and the times of its handlers.
async fn start(store: Store) -> Result<(Supervisor, Times), BoxError> {
    let scope = nodes::scope("tills", None, Some(store)).await?.outside_messages();
    let handled = Times::new();
    Ok((
        nodes::join(scope.actor_with::<Till>(ActorOptions::default().resource(handled.sender.clone()))).await?,
        handled,
    ))
}

/// Returns the time from the commit of a message to its handler.
async fn send(database: &Database, handled: &mut Times) -> Result<Duration, BoxError> {
    database.execute(SEND).await?;
    let committed = Instant::now();
    Ok(handled.last_of(1).await? - committed)
}

fn spread(label: &str, times: Vec<Duration>) -> Row {
    let slowest = times.iter().max().copied().unwrap_or_default();
    let measured = format!("{:.1?}, at most {slowest:.1?}", median(times));
    Row { label: label.into(), measured, baseline: String::new(), comparison: String::new() }
}

/// No node runs meanwhile, because it would compete for the processor.
pub(crate) async fn function(database: &Database, passes: usize) -> Result<Vec<Row>, BoxError> {
    start(database.store().await?).await?.0.node().leave().await?;
    let keyed = SEND.replace(')', ", left(encode($1, 'hex'), 36))");
    let mut sends = Vec::new();
    let mut inserts = Vec::new();
    for _ in 0..passes {
        sends.extend(database.statements(&keyed, CALLS).await?);
        inserts.extend(database.inserts(CALLS).await?);
    }
    Ok(vec![Row::ratio("the SQL function, with a key".into(), median(sends), ("INSERT", median(inserts)))])
}

pub(crate) async fn arrival(database: &Database, passes: usize) -> Result<Vec<Row>, BoxError> {
    let relay = Relay::start(database).await?;
    let (scope, mut handled) = start(relay.store.clone()).await?;
    let mut first = Vec::new();
    let mut next = Vec::new();
    for turn in 0..passes as u64 * 3 {
        sleep(Duration::from_millis(2_000 + turn * 377 % 1_000)).await;
        first.push(send(database, &mut handled).await?);
        for pause in [3, 110, 900] {
            sleep(Duration::from_millis(pause + turn)).await;
            next.push(send(database, &mut handled).await?);
        }
    }
    sleep(Duration::from_secs(2)).await;
    relay.take_count();
    sleep(WINDOW).await;
    let comparison = format!("{:.2} idle statements/s", relay.take_count() as f64 / WINDOW.as_secs_f64());
    scope.node().leave().await?;
    Ok(vec![
        Row { comparison, ..spread("from the user's commit to the handler, in an idle scope", first) },
        spread("the same within a second of another", next),
    ])
}

pub(crate) async fn beside_open_sender(database: &Database) -> Result<Vec<Row>, BoxError> {
    let (scope, mut handled) = start(database.store().await?).await?;
    let open = database.reconnected().await?;
    send(database, &mut handled).await?;
    open.execute(&format!("BEGIN; {SEND}")).await?;
    let began = Instant::now();
    let mut times = Vec::new();
    while began.elapsed() < WINDOW {
        times.push(send(database, &mut handled).await?);
        sleep(Duration::from_millis(times.len() as u64 % 37)).await;
    }
    open.execute("COMMIT").await?;
    handled.last_of(1).await?;
    scope.node().leave().await?;
    Ok(vec![spread("the same beside a sender open for a minute", times)])
}
