//! Transfers between accounts, by durable messages and alarms. `src/bank/transfers.rs` checks their results.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use haulout::actor::{Actor, ActorOptions, ActorRef};
use haulout::{BoxError, CallError, Client, ScopeBuilder, Supervisor};

use crate::account::{ACCOUNTS, Account, Credit, Transfer, is_exclusive};
use crate::{is_loaded, ledger, serving, store};

/// Together they make at most 20 transfers a second for each process.
pub(crate) const TASKS: usize = 2;
const PAUSE: Duration = Duration::from_millis(100);
/// Short enough that messages and alarms often have to start their receiver.
const IDLE_TIMEOUT: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub(crate) enum Caller {
    Node(Supervisor),
    Client(Client),
}

impl Caller {
    fn actor<A: Actor>(&self, key: u64) -> ActorRef<A> {
        match self {
            Caller::Node(supervisor) => supervisor.actor(key),
            Caller::Client(client) => client.actor(key),
        }
    }
}

pub(crate) fn register(scope: ScopeBuilder) -> ScopeBuilder {
    let options = ActorOptions::default().idle_timeout(IDLE_TIMEOUT);
    scope.actor_with::<Account<false>>(options).actor::<Account<true>>()
}

pub(crate) async fn transfer_until_unloaded(caller: Caller) {
    static MADE: AtomicU64 = AtomicU64::new(0);
    while is_loaded() {
        let number = MADE.fetch_add(1, Ordering::Relaxed);
        let (token, from, to) =
            (format!("{}-{number}", std::process::id()), number % ACCOUNTS, number * 7 / 5 % ACCOUNTS);
        let credit = Credit { token: token.clone(), to, cents: (1 + number % 100).cast_signed() };
        let transfer = Transfer { credit, by_alarm: number % 5 < 2 };
        let result = match is_exclusive(from) {
            true => caller.actor::<Account<true>>(from).call(transfer).await,
            false => caller.actor::<Account<false>>(from).call(transfer).await,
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
pub(crate) async fn books() -> Result<String, BoxError> {
    let mut all = Account::<false>::default();
    for state in store().saved_states("mixed", serving::SCOPE).page(None).await? {
        let id = state.id().to_string();
        if !id.starts_with("account/") && !id.starts_with("vault/") {
            continue;
        }
        let account: Account<false> = state.decode()?;
        all.cents += account.cents;
        all.debits.extend(account.debits);
        all.credits.extend(account.credits);
    }
    Ok(format!("{};{};{}", all.cents, all.debits.join(" "), all.credits.join(" ")))
}
