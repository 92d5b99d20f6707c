//! A service with waiting tasks and idle actors in the store that `HAULOUT_STORE` names.
//!
//! A batch `N` has three actors. The tasks of `busy-N` wait for a few seconds, those of `parked-N` for a day, and `idle-N` has only a key.
//!
//! It runs a node like `service`, and also answers:
//!
//! | request | effect |
//! |---|---|
//! | `park N` | creates `idle-N` and `parked-N`, and waits until the store has the waits of all parked tasks |
//! | `fill N` | starts the tasks of `busy-N` |
//! | `idle` | lists each actor `idle-N` as `KEY:STATE:NODE`, where the state is `dormant` or `awake` |
//! | `release N` | retries two tasks of `parked-N`, and cancels the third |
//! | `revisit N` | checks the key of `idle-N`, erases that actor with its keys, and creates it again |

mod queue;
#[path = "../../serving.rs"]
#[allow(dead_code, reason = "actors write no journal")]
mod serving;

use std::sync::OnceLock;
use std::time::Duration;

use haulout::actor::{ActorOptions, ActorRef, TaskOptions};
use haulout::{
    BoxError, CallError, ChildId, ChildSpec, ChildState, ScopeBuilder, Store, Supervisor, Undelivered, Which,
};
use queue::{Fill, Job, Plan, Queue, Visit};
use serving::Version;

/// The name that `src/cluster.rs` gives the cluster.
const CLUSTER: &str = "mixed";
/// Short, because the scenario waits for it after each crash.
const LEASE: Duration = Duration::from_secs(4);
/// Shorter than a task, so that tasks move from one revision to the other.
const GRACE_PERIOD: Duration = Duration::from_millis(200);
/// Longer than the scenario, so that no dormant actor is removed from the listing.
const IDLE_TIMEOUT: Duration = Duration::from_hours(1);
const SHORT_WAIT: Duration = Duration::from_secs(3);
const DAY: Duration = Duration::from_hours(24);
const TIMEOUT: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

static STORE: OnceLock<Store> = OnceLock::new();

fn store() -> &'static Store {
    STORE.get().expect("it is opened first")
}

async fn fill(supervisor: &Supervisor, key: String, tasks: Vec<(&str, Plan)>) -> Result<(), CallError> {
    let tasks = tasks.into_iter().map(|(name, plan)| (name.into(), plan)).collect();
    supervisor.actor::<Queue>(key).call(Fill { tasks }).key("fill").within(TIMEOUT).await
}

async fn visit(actor: &ActorRef<Queue>, route: [u64; 2]) -> Result<u64, CallError> {
    actor.call(Visit { route: route.into() }).key("visit").within(TIMEOUT).await
}

async fn park(supervisor: &Supervisor, batch: &str) -> Result<(), BoxError> {
    visit(&supervisor.actor::<Queue>(format!("idle-{batch}")), [1, 2]).await?;
    let tasks = vec![
        ("start-time", Plan::StartAfter(DAY)),
        ("backoff", Plan::BackOff(DAY)),
        ("unwanted", Plan::StartAfter(DAY)),
    ];
    fill(supervisor, format!("parked-{batch}"), tasks).await?;
    // A crash before the backoff is stored would let the next attempt begin at once.
    let id = ChildId::new(format!("queue/parked-{batch}"))?;
    tokio::time::timeout(TIMEOUT, await_stored_waits(&id)).await?
}

async fn await_stored_waits(id: &ChildId) -> Result<(), BoxError> {
    let messages = store().messages(CLUSTER, serving::SCOPE);
    while messages.tasks(Some(id)).await?.iter().any(|task| task.until.is_none()) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn fill_busy(supervisor: &Supervisor, batch: &str) -> Result<(), CallError> {
    let tasks = vec![
        ("start-time", Plan::StartAfter(SHORT_WAIT)),
        ("backoff", Plan::BackOff(SHORT_WAIT)),
        ("first", Plan::Work),
        ("second", Plan::Work),
        ("third", Plan::Work),
    ];
    fill(supervisor, format!("busy-{batch}"), tasks).await
}

async fn list_idle(supervisor: &Supervisor) -> Result<String, BoxError> {
    let mut listed = Vec::new();
    for child in supervisor.which_children(Which::Global).await? {
        let id = child.id.to_string();
        let Some(batch) = id.strip_prefix("queue/idle-") else { continue };
        let state = if child.state == ChildState::Dormant { "dormant" } else { "awake" };
        let node = child.node.as_deref().unwrap_or("nowhere");
        listed.push(format!("idle-{batch}:{state}:{node}"));
    }
    Ok(listed.join(" "))
}

async fn release(supervisor: &Supervisor, batch: &str) -> Result<(), BoxError> {
    let key = format!("parked-{batch}");
    let id = format!("queue/{key}");
    let backoffs = supervisor.retry_tasks(id.as_str(), None).await?;
    let start_times = supervisor.retry_tasks(id.as_str(), Some("start-time")).await?;
    let cancelled = supervisor.cancel_tasks(id.as_str(), Some("unwanted")).await?;
    if [backoffs, start_times, cancelled] != [1, 1, 1] {
        return Err(format!(
            "{key} had {backoffs} backoffs, {start_times} start times and {cancelled} tasks to cancel"
        )
        .into());
    }
    for name in ["backoff", "start-time", "unwanted"] {
        supervisor.actor::<Queue>(&key).wait_for_task(name, TIMEOUT).await?;
    }
    Ok(())
}

async fn revisit(supervisor: &Supervisor, batch: &str) -> Result<(), BoxError> {
    let actor = supervisor.actor::<Queue>(format!("idle-{batch}"));
    let repeated = visit(&actor.if_exists(), [1, 2]).await;
    if repeated != Ok(1) {
        return Err(format!("a repeat got {repeated:?}").into());
    }
    // Only the outline that is stored with the key shows another order.
    let reordered = visit(&actor, [2, 1]).await;
    if !reordered.as_ref().is_err_and(CallError::is_key_conflict) {
        return Err(format!("a call with another order got {reordered:?}").into());
    }

    supervisor.delete_child_with_keys(format!("queue/idle-{batch}")).await?;
    let erased = visit(&actor.if_exists(), [2, 1]).await;
    if erased != Err(CallError::Undelivered(Undelivered::NotFound)) {
        return Err(format!("a call to the erased actor got {erased:?}").into());
    }
    // This would be a conflict if the key were still there.
    visit(&actor, [2, 1]).await?;
    Ok(())
}

struct Queues;

impl Version for Queues {
    const NAME: &'static str = "1";

    fn child(_: &str, _: String, _: Vec<u8>) -> Result<ChildSpec, BoxError> {
        Err("it has only actors".into())
    }

    fn register(scope: ScopeBuilder) -> ScopeBuilder {
        let jobs = TaskOptions::default().running_max_per_actor(1).grace_period(GRACE_PERIOD);
        let options = ActorOptions::default().idle_timeout(IDLE_TIMEOUT).task::<Job>(jobs);
        scope.store(store().clone()).actor_with::<Queue>(options)
    }

    async fn start(_: &Supervisor, _: ChildSpec, _: Option<Duration>) -> Result<bool, BoxError> {
        Err("it has only actors".into())
    }

    fn is_listed(_: &str) -> bool {
        false
    }

    async fn serve(supervisor: &Supervisor, words: &[&str]) -> Result<String, BoxError> {
        match words {
            ["park", batch] => park(supervisor, batch).await?,
            ["fill", batch] => fill_busy(supervisor, batch).await?,
            ["idle"] => return list_idle(supervisor).await,
            ["release", batch] => release(supervisor, batch).await?,
            ["revisit", batch] => revisit(supervisor, batch).await?,
            _ => return Err("no such request".into()),
        }
        Ok(String::new())
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let store = Store::from_env().await?;
    STORE.get_or_init(|| store.lease(LEASE));
    serving::run::<Queues>().await
}
