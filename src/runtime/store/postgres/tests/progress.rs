//! A request's timeout counts only time without progress.

use super::*;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Method: 3 MB take 4 s in each direction. They would fit into the kernel's default send buffer at once.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn slow_transfers_and_the_requests_behind_them_do_not_time_out() {
    let proxy = Proxy::to(PRIMARY);
    let store = Watched::new(&format!("port={}", proxy.port)).await;
    let (token, _) = store.scope.load("a", 1).await;
    store.warm_up().await;
    proxy.pause_ms.store(20, Relaxed);
    let (saved, reports) = submit(&store.scope, save("a", token, 1, &vec![7; 3 << 20]), TIMEOUT).outcome().await;
    assert!(saved.is_ok() && reports > 2, "{saved:?} after {reports} reports");

    let reads = [(); 3].map(|()| submit(&store.scope, Operation::Get(vec![key("a")]), TIMEOUT));
    let queued = submit(&store.scope, Operation::Scopes, TIMEOUT);
    for request in reads.into_iter().chain([queued]) {
        let (result, reports) = request.outcome().await;
        assert!(result.is_ok() && reports > 2, "{:?} after {reports} reports", result.err());
    }
}

/// Goal: blocked requests take four connections and no more, do not delay a renewal, and keep their connections when they time out.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn blocked_requests_time_out_and_leave_renewals_alone() {
    let store = Watched::new("").await;
    let session = store.scope.open().await;
    assert_eq!(store.backends().await, 1);
    // Unlike a lock, this wait has no timeout on the server.
    let gate = "CREATE FUNCTION @.gate() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0 AS \
                $$ BEGIN PERFORM pg_advisory_xact_lock_shared(hashtext('@')); RETURN NULL; END $$";
    store.sql(&format!("{gate}; CREATE TRIGGER gate BEFORE UPDATE ON @.slots EXECUTE FUNCTION @.gate()")).await;
    let blocker = store.hold("SELECT pg_advisory_xact_lock(hashtext('@'))").await;
    let saves = [(); 6].map(|()| submit(&store.scope, save("a", 1, 1, b""), TIMEOUT));
    for request in saves {
        assert_eq!(request.result().await.unwrap_err(), StoreError::Timeout);
    }
    let spare = submit(&store.scope, save("a", 1, 1, b""), TIMEOUT);
    assert_eq!(spare.result().await.unwrap_err(), StoreError::Timeout);
    store.await_backends("wait_event_type = 'Lock'", 4).await;
    let (result, reports) = submit(&store.scope, Operation::Scopes, Duration::from_millis(500)).outcome().await;
    assert_eq!((result.unwrap_err(), reports), (StoreError::Timeout, 0));
    store.scope.renew(renewal(session, 1)).await;

    let pids = "SELECT array_agg(pid ORDER BY pid) FROM pg_stat_activity WHERE application_name = '@'";
    let before = store.value(pids).await;
    drop(blocker);
    store.scope.snapshot().await;
    assert_eq!(store.value(pids).await, before);
    let Watched { admin, scope, name } = store;
    drop(scope);
    await_value(&admin, &format!("SELECT count(*) FROM pg_stat_activity WHERE application_name = '{name}'"), "0").await;
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_login_that_the_server_has_answered_is_progress() {
    let store = Watched::new("options='-c post_auth_delay=2'").await;
    let (result, reports) = submit(&store.scope, Operation::Scopes, Duration::from_millis(1_500)).outcome().await;
    assert!(result.is_ok() && reports > 2, "{result:?} after {reports} reports");
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_login_outlasts_its_request() {
    let proxy = Proxy::to(PRIMARY);
    let store = Watched::new(&format!("port={}", proxy.port)).await;
    proxy.accept_ms.store(2_500, Relaxed);
    let result = submit(&store.scope, Operation::Scopes, Duration::from_millis(100)).result().await;
    assert_eq!(result.unwrap_err(), StoreError::Timeout);
    store.await_backends("state = 'idle'", 2).await;
    proxy.refuses.store(true, Relaxed);
    until_it_works(&store.scope, || Operation::Scopes).await;
}
