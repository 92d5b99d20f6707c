//! What a request that changes nothing costs, by the size of the state and the kind of handler.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::actor::{Actor, ActorContext, ActorRef, Handle, HandleRead, ReadContext, ReadOnly};
use haulout::{BoxError, Request};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::actors::CALLERS;
use crate::database::Database;
use crate::nodes;
use crate::table::{Row, median};

const CALLS: u32 = 2_000;

#[derive(Default, Serialize, Deserialize)]
struct Index(BTreeMap<String, String>);

/// Fills the index up to this many entries of 50 bytes.
#[derive(Serialize, Deserialize)]
struct Fill(usize);

#[derive(Serialize, Deserialize)]
struct Count;

impl Request for Fill {
    const NAME: &'static str = "fill";
    type Reply = usize;
}

impl Request for Count {
    const NAME: &'static str = "count";
    type Reply = usize;
}

impl Actor for Index {
    const KIND: &'static str = "index";
    type Requests = (Fill, ReadOnly<Count>);
}

impl Handle<Fill> for Index {
    async fn handle(&mut self, Fill(entries): Fill, _: &mut ActorContext<Self>) -> Result<usize, BoxError> {
        self.0.extend((self.0.len()..entries).map(|number| (format!("{number:08}"), format!("{number:040}"))));
        Ok(self.0.len())
    }
}

impl HandleRead<Count> for Index {
    async fn handle(&self, _: Count, _: &ReadContext<Self>) -> Result<usize, BoxError> {
        Ok(self.0.len())
    }
}

/// Makes calls that change nothing, one after the other, and returns the mean time of a call.
async fn read(index: ActorRef<Index>, is_read_only: bool) -> Result<Duration, BoxError> {
    let began = Instant::now();
    for _ in 0..CALLS {
        if is_read_only { index.call(Count).await } else { index.call(Fill(0)).await }?;
    }
    Ok(began.elapsed() / CALLS)
}

/// Lets many callers read through `Handle` at once, and returns the time for each of their calls.
async fn read_together(index: &ActorRef<Index>) -> Result<Duration, BoxError> {
    let began = Instant::now();
    let mut callers = JoinSet::new();
    for _ in 0..CALLERS {
        callers.spawn(read(index.clone(), false));
    }
    for result in callers.join_all().await {
        result?;
    }
    Ok(began.elapsed() / (CALLERS as u32 * CALLS))
}

pub(crate) async fn by_size(database: &Database, passes: usize) -> Result<Vec<Row>, BoxError> {
    let scope =
        nodes::join(nodes::scope("indexes", None, Some(database.store().await?)).await?.actor::<Index>()).await?;
    let mut times: [Vec<Duration>; 4] = Default::default();
    let mut together = Vec::new();
    let mut selects = Vec::new();
    for _ in 0..passes {
        for ((entries, is_read_only), times) in
            [(2, true), (2_000, true), (2, false), (2_000, false)].into_iter().zip(&mut times)
        {
            let index = scope.actor::<Index>(entries);
            index.call(Fill(entries)).await?;
            // In a task, so that caller and actor share a thread, and a read-only request takes only the time of the processor.
            times.push(tokio::spawn(read(index, is_read_only)).await??);
        }
        selects.extend(database.selects(CALLS as usize).await?);
        together.push(read_together(&scope.actor::<Index>(2)).await?);
    }
    scope.node().leave().await?;
    let [small, large, small_checked, large_checked] = times.map(median);
    let select = median(selects);
    Ok(vec![
        Row::ratio("a read-only request to a state of 100 kB".into(), large, ("100 bytes", small)),
        Row::ratio("a `Handle` that changes nothing in a state of 100 bytes".into(), small_checked, ("SELECT", select)),
        Row::rates(&format!("the same with {CALLERS} callers"), median(together), ("SELECT", select)),
        Row::ratio("the same with one caller and 100 kB".into(), large_checked, ("100 bytes", small_checked)),
    ])
}
