//! A service whose children save their state in the store that `HAULOUT_STORE` names.
//!
//! Children named `exclusive-*` are exclusive, and those named `demand-*` are on demand. It runs a node like `service`, and also answers:
//!
//! | request | effect |
//! |---|---|
//! | `load ID...` | starts calling these children |
//! | `unload` | stops that, and waits for the calls in flight |
//! | `saved ID` | returns the tokens of the calls in a child's saved state |
//! | `post TOKEN ID...` | sends each of these children a durable message with the token |
//! | `store` | returns the status of the store |

mod counter;
#[path = "../counters/ledger.rs"]
mod ledger;
#[path = "../counters/load.rs"]
mod load;
mod postman;
#[path = "../../serving.rs"]
mod serving;

use std::sync::OnceLock;
use std::time::Duration;

use counter::{Counter, State, is_on_demand};
use haulout::{BoxError, ChildRef, ChildSpec, ScopeBuilder, Started, Store, Supervisor};
use serving::Version;

/// The calls in flight. They make at most 120 saves a second for each process.
const TASKS: usize = 6;
/// Short, because the scenario waits for it after each crash.
const LEASE: Duration = Duration::from_secs(4);

static STORE: OnceLock<Store> = OnceLock::new();

fn store() -> &'static Store {
    STORE.get().expect("it is opened first")
}

fn handle(supervisor: &Supervisor, id: &str) -> Result<ChildRef, BoxError> {
    let spec = Counter::child(id, "first".into(), Vec::new())?;
    Ok(if is_on_demand(id) { supervisor.on_demand(spec) } else { supervisor.child(id) })
}

impl Version for Counter {
    const NAME: &'static str = "1";

    fn child(id: &str, text: String, _: Vec<u8>) -> Result<ChildSpec, BoxError> {
        let spec = ChildSpec::new(id, &Counter { text })?;
        Ok(if id.starts_with("exclusive") { spec.exclusive()? } else { spec })
    }

    fn register(scope: ScopeBuilder) -> ScopeBuilder {
        let scope = postman::register(scope);
        scope.kind::<Counter>().store(store().clone())
    }

    async fn start(supervisor: &Supervisor, spec: ChildSpec, _: Option<Duration>) -> Result<bool, BoxError> {
        Ok(supervisor.start_child(spec).replicated(1).await? == Started::New)
    }

    fn is_listed(id: &str) -> bool {
        !is_on_demand(id)
    }

    async fn serve(supervisor: &Supervisor, words: &[&str]) -> Result<String, BoxError> {
        match words {
            ["load", ids @ ..] => {
                load::start(ids.iter().map(|id| handle(supervisor, id)).collect::<Result<_, _>>()?, TASKS);
            }
            ["unload"] => load::stop().await?,
            ["saved", id] => {
                let state = store().saved_states("mixed", serving::SCOPE).get(id).await?;
                return Ok(state.ok_or("it has no saved state")?.decode::<State>()?.tokens);
            }
            ["post", token, ids @ ..] => postman::post(supervisor, token, ids).await?,
            ["store"] => return Ok(format!("{:?}", supervisor.store_status().await?)),
            _ => return Err("no such request".into()),
        }
        Ok(String::new())
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    ledger::open(std::env::args().nth(2).ok_or("usage: savers CONFIG JOURNAL ZONE ID=TEXT,...")?.as_ref())?;
    let store = Store::from_env().await?;
    STORE.get_or_init(|| store.lease(LEASE));
    serving::run::<Counter>().await
}
