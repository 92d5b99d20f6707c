//! A service whose children have state and take calls. It needs 0.1.1, and is built against each release since and today's tree.
//!
//! `counters CONFIG JOURNAL ZONE ID=TEXT,...` runs a node, like `service`. `counters CONFIG JOURNAL` runs a client. Both also answer:
//!
//! | request | effect |
//! |---|---|
//! | `load COUNT` | starts calling `counter-0` to `counter-{COUNT - 1}` |
//! | `unload` | stops that, and waits for the calls in flight |
//! | `read ID` | returns the value of a counter |
//! | `has-streams` | returns whether it was built for 0.1.2 or later |

mod counter;
mod ledger;
mod load;
#[path = "../../serving.rs"]
mod serving;
#[cfg(feature = "v0_1_2")]
mod v0_1_2;

use std::time::Duration;

use counter::{Counter, Read};
use haulout::{BoxError, ChildRef, ChildSpec, Client, ScopeBuilder, Started, Supervisor};
use serving::Version;
use tokio::io::{AsyncBufReadExt, BufReader};

/// The calls in flight. They make at most 300 calls a second from each process, which unoptimised nodes on two cores keep up with.
const TASKS: usize = 15;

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
        #[cfg(feature = "v0_1_2")]
        if let Some(answer) = v0_1_2::serve(|spec| supervisor.on_demand(spec), words).await {
            return answer;
        }
        serve(|id| supervisor.child(id), words).await
    }
}

async fn serve(child: impl Fn(&str) -> ChildRef, words: &[&str]) -> Result<String, BoxError> {
    match words {
        ["load", count] => {
            load::start((0..count.parse()?).map(|n: usize| child(&format!("counter-{n}"))).collect(), TASKS)
        }
        ["has-streams"] => return Ok(cfg!(feature = "v0_1_2").to_string()),
        ["unload"] => load::stop().await?,
        ["read", id] => return Ok(child(id).call(Read).within(load::CALL_TIMEOUT).await?.to_string()),
        _ => return Err("no such request".into()),
    }
    Ok(String::new())
}

/// Runs a client until its stdin ends.
async fn run_client(config: &str) -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr).init();
    let client = Client::connect(toml::from_str(&std::fs::read_to_string(config)?)?, serving::SCOPE).await?;
    println!("ready");
    let mut requests = BufReader::new(tokio::io::stdin()).lines();
    while let Some(request) = requests.next_line().await? {
        let words: Vec<_> = request.split(' ').collect();
        #[cfg(feature = "v0_1_2")]
        if let Some(answer) = v0_1_2::serve(|spec| client.on_demand(spec), &words).await {
            serving::answer(answer);
            continue;
        }
        serving::answer(serve(|id| client.child(id), &words).await);
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [config, journal, node_arguments @ ..] = &arguments[..] else {
        return Err("usage: counters CONFIG JOURNAL [ZONE ID=TEXT,...]".into());
    };
    ledger::open(journal.as_ref())?;
    if node_arguments.is_empty() { run_client(config).await } else { serving::run::<Counter>().await }
}
