//! A service whose children have state and take calls.
//!
//! `counters CONFIG JOURNAL ZONE ID=TEXT,...` runs a node, like `service`. `counters CONFIG JOURNAL` runs a client. Both also answer:
//!
//! | request | effect |
//! |---|---|
//! | `load COUNT` | starts calling `counter-0` to `counter-{COUNT - 1}` |
//! | `unload` | stops that, and waits for the calls in flight |
//! | `read ID` | returns the value of a counter |
//! | `subscribe ID` | reads a counter as a stream |
//! | `demand ID` | reads a counter through an on-demand handle |
//! | `reach ID` | calls a counter with a short timeout, and returns `reached`, `undelivered` or `in-doubt` |

mod counter;
mod ledger;
mod load;
#[path = "../../serving.rs"]
mod serving;
#[path = "../../serving_client.rs"]
mod serving_client;

use std::time::Duration;

use counter::{Counter, Read};
use haulout::{BoxError, CallError, ChildRef, ChildSpec, Client, ScopeBuilder, Started, Supervisor};
use serving::Version;

/// The calls in flight. They make at most 300 calls a second from each process, which unoptimised nodes on two cores keep up with.
const TASKS: usize = 15;
/// Short, because a call that can't be delivered may wait this long.
const REACH_TIMEOUT: Duration = Duration::from_secs(3);

impl Version for Counter {
    const NAME: &'static str = "1";

    fn child(id: &str, text: String, _: Vec<u8>) -> Result<ChildSpec, BoxError> {
        Ok(ChildSpec::new(id, &Counter { text })?)
    }

    fn register(scope: ScopeBuilder) -> ScopeBuilder {
        scope.kind::<Counter>()
    }

    async fn start(supervisor: &Supervisor, spec: ChildSpec, _: Option<Duration>) -> Result<bool, BoxError> {
        Ok(supervisor.start_child(spec).replicated(1).await? == Started::New)
    }

    async fn serve(supervisor: &Supervisor, words: &[&str]) -> Result<String, BoxError> {
        serve(|id| supervisor.child(id), |spec| supervisor.on_demand(spec), words).await
    }
}

async fn serve_client(client: &Client, words: &[&str]) -> Result<String, BoxError> {
    serve(|id| client.child(id), |spec| client.on_demand(spec), words).await
}

async fn serve(
    child: impl Fn(&str) -> ChildRef,
    on_demand: impl Fn(ChildSpec) -> ChildRef,
    words: &[&str],
) -> Result<String, BoxError> {
    let demanded = |id| Counter::child(id, "first".into(), Vec::new()).map(&on_demand);
    match words {
        ["load", count] => {
            load::start((0..count.parse()?).map(|n: usize| child(&format!("counter-{n}"))).collect(), TASKS)
        }
        ["unload"] => load::stop().await?,
        ["read", id] => return Ok(child(id).call(Read).within(load::CALL_TIMEOUT).await?.to_string()),
        ["subscribe", id] => {
            let subscription = demanded(id)?.subscribe(Read).within(load::CALL_TIMEOUT).await?;
            drop(subscription);
        }
        ["demand", id] => {
            demanded(id)?.call(Read).within(load::CALL_TIMEOUT).await?;
        }
        ["reach", id] => return Ok(reach(&child(id)).await.into()),
        _ => return Err("no such request".into()),
    }
    Ok(String::new())
}

async fn reach(counter: &ChildRef) -> &'static str {
    match counter.call(Read).within(REACH_TIMEOUT).await {
        Ok(_) => "reached",
        Err(CallError::Undelivered(_)) => "undelivered",
        Err(CallError::InDoubt(_)) => "in-doubt",
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [config, journal, node_arguments @ ..] = &arguments[..] else {
        return Err("usage: counters CONFIG JOURNAL [ZONE ID=TEXT,...]".into());
    };
    ledger::open(journal.as_ref())?;
    if node_arguments.is_empty() {
        serving_client::run(config, serve_client).await
    } else {
        serving::run::<Counter>().await
    }
}
