//! A service whose actors transfer money through the store that `HAULOUT_STORE` names. It needs 0.1.3, and is built against each release
//! since and today's tree.
//!
//! It runs a node like `service`, and also answers:
//!
//! | request | effect |
//! |---|---|
//! | `load` | starts making transfers, and writes their results to the ledger that `src/transfers.rs` reads |
//! | `unload` | stops that, and waits for the calls in flight |
//! | `books` | returns from the saved states the sum of all balances, the tokens of all debits and those of all credits, with `;` between |

mod account;
#[path = "../counters/ledger.rs"]
mod ledger;
#[path = "../../serving.rs"]
#[allow(dead_code, reason = "actors write no journal")]
mod serving;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use account::{ACCOUNTS, Account, Credit, Transfer, is_exclusive};
use haulout::actor::ActorOptions;
use haulout::{BoxError, CallError, ChildSpec, ScopeBuilder, Store, Supervisor};
use serving::Version;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

/// Together they make at most 40 transfers a second for each process.
const TASKS: usize = 4;
const PAUSE: Duration = Duration::from_millis(100);
/// Short, because the scenario waits for it after each crash.
const LEASE: Duration = Duration::from_secs(4);
/// Short enough that messages and alarms often have to start their receiver.
const IDLE_TIMEOUT: Duration = Duration::from_millis(50);

static STORE: OnceLock<Store> = OnceLock::new();
static IS_LOADED: AtomicBool = AtomicBool::new(false);
static LOAD: Mutex<Option<JoinSet<()>>> = Mutex::const_new(None);

fn store() -> &'static Store {
    STORE.get().expect("it is opened first")
}

async fn transfer_until_unloaded(supervisor: Supervisor) {
    static MADE: AtomicU64 = AtomicU64::new(0);
    while IS_LOADED.load(Ordering::Relaxed) {
        let number = MADE.fetch_add(1, Ordering::Relaxed);
        let (token, from, to) =
            (format!("{}-{number}", std::process::id()), number % ACCOUNTS, number * 7 / 5 % ACCOUNTS);
        let credit = Credit { token: token.clone(), to, cents: (1 + number % 100).cast_signed() };
        let transfer = Transfer { credit, by_alarm: number % 5 < 2 };
        let result = match is_exclusive(from) {
            true => supervisor.actor::<Account<true>>(from).call(transfer).await,
            false => supervisor.actor::<Account<false>>(from).call(transfer).await,
        };
        ledger::append(match result {
            Ok(()) => format!("acknowledged {token}"),
            Err(CallError::Undelivered(_)) => format!("undelivered {token}"),
            Err(_) => format!("in-doubt {token}"),
        });
        tokio::time::sleep(PAUSE).await;
    }
}

/// All states fit in one page, which is read at one moment.
async fn books() -> Result<String, BoxError> {
    let mut all = Account::<false>::default();
    for state in store().saved_states("mixed", serving::SCOPE).page(None).await? {
        let account: Account<false> = state.decode()?;
        all.cents += account.cents;
        all.debits.extend(account.debits);
        all.credits.extend(account.credits);
    }
    Ok(format!("{};{};{}", all.cents, all.debits.join(" "), all.credits.join(" ")))
}

struct Bank;

impl Version for Bank {
    const NAME: &'static str = "1";

    fn child(_: &str, _: String, _: Vec<u8>) -> Result<ChildSpec, BoxError> {
        Err("it has only actors".into())
    }

    fn register(scope: ScopeBuilder) -> ScopeBuilder {
        let options = ActorOptions::default().idle_timeout(IDLE_TIMEOUT);
        scope.store(store().clone()).actor_with::<Account<false>>(options).actor::<Account<true>>()
    }

    async fn start(_: &Supervisor, _: ChildSpec, _: Option<Duration>) -> Result<bool, BoxError> {
        Err("it has only actors".into())
    }

    fn is_listed(_: &str) -> bool {
        false
    }

    async fn serve(supervisor: &Supervisor, words: &[&str]) -> Result<String, BoxError> {
        match words {
            ["load"] => {
                IS_LOADED.store(true, Ordering::Relaxed);
                *LOAD.lock().await = Some((0..TASKS).map(|_| transfer_until_unloaded(supervisor.clone())).collect());
            }
            ["unload"] => {
                IS_LOADED.store(false, Ordering::Relaxed);
                LOAD.lock().await.take().ok_or("it makes no transfers")?.join_all().await;
            }
            ["books"] => return books().await,
            _ => return Err("no such request".into()),
        }
        Ok(String::new())
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    ledger::open(std::env::args().nth(2).ok_or("usage: bank CONFIG JOURNAL ZONE ''")?.as_ref())?;
    let store = Store::from_env().await?;
    STORE.get_or_init(|| store.lease(LEASE));
    serving::run::<Bank>().await
}
