//! A leave waits for the last saves of its children.

use std::time::Duration;

use haulout::{BoxError, ChildContext, ChildId, ChildSpec, Config, LeaveError, Shutdown};
use tokio::sync::mpsc;

use crate::support::{Database, Member, config, soon};

const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(300);

/// Starts a node whose child `a` adds 1 to its state when it stops.
///
/// The child calls `on_signal` before it saves. Also returns what it has loaded.
async fn counting(
    database: &Database,
    leave_timeout: Duration,
    on_signal: impl Fn() + Clone + Send + Sync + 'static,
) -> (Member, u64) {
    let (sender, mut loaded) = mpsc::unbounded_channel();
    let count = move |ctx: ChildContext, _| {
        let sender = sender.clone();
        let on_signal = on_signal.clone();
        async move {
            let count: u64 = ctx.load().await?.unwrap_or_default();
            sender.send(count)?;
            ctx.stopping().await;
            on_signal();
            Ok::<_, BoxError>(ctx.save(&(count + 1)).await?)
        }
    };
    let config = Config { leave_timeout, ..config() };
    let member = Member::start(config, |scope| scope.store(database.store.clone()).kind_fn("counter", count)).await;
    let spec = ChildSpec::raw("a", "counter", "").unwrap().shutdown(Shutdown::Timeout(SHUTDOWN_TIMEOUT));
    member.supervisor.start_child(spec).await.unwrap();
    (member, soon(loaded.recv()).await.unwrap())
}

#[tokio::test]
async fn a_save_outlasts_the_shutdown_timeout() {
    let database = Database::new().await;
    let (sender, mut outages) = mpsc::unbounded_channel();
    let path = database.path();
    let block = move || sender.send(Database::block_writes_to(&path)).unwrap();
    let (member, _) = counting(&database, Duration::from_secs(30), block).await;
    let end_outage = async {
        let outage = soon(outages.recv()).await;
        tokio::time::sleep(SHUTDOWN_TIMEOUT * 3).await;
        drop(outage);
    };
    tokio::join!(member.leave(), end_outage);
    assert_eq!(counting(&database, Duration::from_secs(30), || {}).await.1, 1);
}

#[tokio::test]
async fn a_leave_names_the_children_that_could_not_save() {
    let database = Database::new().await;
    let (member, _) = counting(&database, Duration::from_millis(500), || {}).await;
    let _outage = database.block_writes();
    match soon(member.supervisor.node().leave()).await {
        Err(LeaveError::SavesUnfinished { children }) => assert_eq!(children, [ChildId::new("a").unwrap()]),
        other => panic!("{other:?}"),
    }
}
