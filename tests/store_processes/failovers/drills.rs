//! A point-in-time restore, or a replica that has lagged, accepts writes on another host of the URL while the primary stalls.

use std::net::SocketAddr;
use std::time::Duration;

use haulout::admin::ProblemKind;
use haulout::{ChildId, Store};
use tokio::time::{Instant, sleep};

use super::LEASE;
use super::bank::Bank;
use super::route::Route;
use crate::database::{Database, Restore, connect, url};
use crate::folder::Folder;
use crate::waiting::{soon, until};

/// The reason why a store refuses such a server.
const LACKS_COMMITS: &str = "it lacks acknowledged commits";

/// The silence after which it follows that server all the same.
pub(super) const LOSS_ACCEPTED_AFTER: Duration = Duration::from_secs(30);

/// Takes a server beyond the primary's WAL position, and uses up more transaction ids than the primary has.
const WRITE_AHEAD: &str = "DO $$ BEGIN CREATE TABLE drill (n integer); \
                           FOR n IN 1..5000 LOOP INSERT INTO drill VALUES (n); COMMIT; END LOOP; \
                           FOR n IN 1..3 LOOP INSERT INTO drill VALUES (n); PERFORM pg_switch_wal(); END LOOP; END $$";

async fn execute(server: SocketAddr, sql: &str) {
    let client = connect(server).await.expect("the server runs");
    client.batch_execute(sql).await.expect("it answers");
}

async fn put(store: &Store, state: &'static str) -> Result<(), String> {
    let id = ChildId::new("note").expect("a valid id");
    store.saved_states("shop", "notes").put(&id, state).await.map_err(|error| error.to_string())
}

/// Returns the state that [`put`] has saved on this server.
async fn saved_on(server: SocketAddr) -> Option<String> {
    let client = connect(server).await.expect("the server runs");
    let sql = "SELECT convert_from(state, 'UTF8') FROM haulout.slots WHERE id = 'note'";
    client.query_opt(sql, &[]).await.expect("it answers").map(|row| row.get(0))
}

/// Asks a store until it says why it refuses the other host. It must not have an answer from there.
///
/// The request must need a login. On an open connection it would wait until the store has moved.
async fn await_refusal(store: &Store) {
    until("the store refuses the other host", async || {
        let error = store.scopes("shop").await.expect_err("only the wrong server can answer").to_string();
        if error.contains(LACKS_COMMITS) { Ok(()) } else { Err(error) }
    })
    .await;
}

/// Method: the restore is first in the URL. It has written more than the primary and has restarted, so only its sessions give it away.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn nodes_wait_for_a_stalled_primary_beside_a_point_in_time_restore() {
    let folder = Folder::new("drill");
    let database = Database::start(&folder).await;
    let primary = database.servers()[0];
    let route = Route::to(primary).await;
    let mut restore = Restore::new(&folder);
    let mut bank = Bank::open(&url(&[restore.addr(), route.addr]), LEASE).await;
    restore.back_up(primary).await;
    restore.start().await;
    execute(restore.addr(), WRITE_AHEAD).await;
    restore.restart().await;
    bank.await_renewals(primary).await;
    bank.await_transfers().await;

    route.stall();
    bank.await_problem(ProblemKind::Store, &[LACKS_COMMITS]).await;
    sleep(Duration::from_secs(4)).await;
    route.resume();
    bank.await_transfers().await;
    bank.assert_exact(&connect(primary).await.expect("it runs")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_replica_that_has_lagged_is_followed_after_thirty_silent_seconds() {
    let folder = Folder::new("lagging");
    let mut database = Database::start(&folder).await;
    let [primary, standby] = [0, 1].map(|at| database.servers()[at]);
    let route = Route::to(primary).await;
    let mut bank = Bank::open(&url(&[route.addr, standby]), LEASE).await;
    database.stop_replication().await;
    bank.await_renewals(primary).await;
    bank.await_transfers().await;

    let began = Instant::now();
    route.fall_silent();
    database.crash_primary().await;
    database.promote_standby().await;
    bank.await_problem(ProblemKind::Store, &[LACKS_COMMITS]).await;
    bank.await_transfers().await;
    let outage = began.elapsed();
    println!("from the silence to the transfers on a replica that has lagged: {outage:?}");
    assert!(outage >= LOSS_ACCEPTED_AFTER - Duration::from_secs(1), "{outage:?}");
    bank.assert_losses_are_reported(&database.client().await).await;
}

/// Method: the store has no node, so no renewal follows the one commit that the replica lacks. In the first round the replica reuses that
/// transaction's id. In the second it restarts, and so forgets where its recovery has ended.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_replica_that_lacks_only_the_last_commit_is_followed_when_the_primary_refuses() {
    for reuses_ids in [true, false] {
        let folder = Folder::new("last-commit");
        let mut database = Database::start(&folder).await;
        let [primary, standby] = [0, 1].map(|at| database.servers()[at]);
        let route = Route::to(primary).await;
        let store = Store::connect(&url(&[route.addr, standby])).await.expect("the store opens");
        put(&store, "replicated").await.expect("it is committed");
        database.stop_replication().await;
        put(&store, "lost").await.expect("it is committed");
        database.promote_standby().await;
        if reuses_ids {
            execute(standby, WRITE_AHEAD).await;
        } else {
            database.restart_standby().await;
        }

        route.stall();
        route.close_connections();
        await_refusal(&store).await;
        // The primary's answer begins the 30 s anew.
        route.resume();
        until("the primary is back", async || put(&store, "lost too").await).await;
        assert_eq!(saved_on(standby).await.as_deref(), Some("replicated"));

        let began = Instant::now();
        database.crash_primary().await;
        until("the store follows", async || put(&store, "followed").await).await;
        assert!(began.elapsed() < LOSS_ACCEPTED_AFTER, "it has waited as for a silent primary");
        assert_eq!(saved_on(standby).await.as_deref(), Some("followed"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn the_promoted_standby_is_preferred_to_a_restore_that_is_listed_before_it() {
    let folder = Folder::new("three-hosts");
    let mut database = Database::start(&folder).await;
    let [primary, standby] = [0, 1].map(|at| database.servers()[at]);
    let mut restore = Restore::new(&folder);
    let store = Store::connect(&url(&[primary, restore.addr(), standby])).await.expect("the store opens");
    restore.back_up(primary).await;
    restore.start().await;
    put(&store, "before").await.expect("it is committed");
    database.crash_primary().await;
    database.promote_standby().await;
    until("the store follows", async || put(&store, "after").await).await;
    assert_eq!(saved_on(standby).await.as_deref(), Some("after"));
    assert_eq!(saved_on(restore.addr()).await, None);
}

/// Method: the primary is stalled when its connections end, so the login that follows reaches the restore first.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn closed_connections_are_not_a_refusal_also_on_a_server_that_hides_its_wal() {
    let folder = Folder::new("closed");
    let database = Database::start(&folder).await;
    let primary = database.servers()[0];
    let hide = "CREATE ROLE app LOGIN; GRANT CREATE ON DATABASE postgres TO app; REVOKE EXECUTE ON FUNCTION pg_current_wal_lsn, \
                pg_last_wal_receive_lsn, pg_last_xact_replay_timestamp FROM PUBLIC";
    execute(primary, hide).await;
    let route = Route::to(primary).await;
    let mut restore = Restore::new(&folder);
    let store_url = url(&[route.addr, restore.addr()]).replace("bank@", "app@");
    let store = Store::connect(&store_url).await.expect("the store opens");
    restore.back_up(primary).await;
    restore.start().await;
    put(&store, "before").await.expect("it is committed");

    route.stall();
    route.close_connections();
    await_refusal(&store).await;
    route.resume();
    until("the primary is back", async || put(&store, "after").await).await;
    assert_eq!(saved_on(primary).await.as_deref(), Some("after"));
    assert_eq!(saved_on(restore.addr()).await, None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_role_that_may_not_read_transaction_ids_commits_and_follows_a_failover() {
    let folder = Folder::new("hidden-ids");
    let mut database = Database::start(&folder).await;
    let [primary, standby] = [0, 1].map(|at| database.servers()[at]);
    let hide = "CREATE ROLE app LOGIN; GRANT CREATE ON DATABASE postgres TO app; \
                REVOKE EXECUTE ON FUNCTION txid_current_if_assigned, txid_status FROM PUBLIC";
    execute(primary, hide).await;
    let route = Route::to(primary).await;
    let store = Store::connect(&url(&[route.addr, standby]).replace("bank@", "app@")).await.expect("the store opens");
    put(&store, "before").await.expect("it is committed");
    route.fall_silent();
    database.crash_primary().await;
    database.promote_standby().await;
    until("the store follows", async || {
        let result = store.scopes("shop").await.map(drop).map_err(|error| error.to_string());
        assert!(!format!("{result:?}").contains(LACKS_COMMITS));
        result
    })
    .await;
    assert_eq!(saved_on(standby).await.as_deref(), Some("before"));
}

/// Method: none of the three stores has a commit that the restore lacks. One was open before the drill, one opens during it, and one
/// opens while the primary is stalled for longer than a login usually waits for a better host.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn stores_without_commits_of_their_own_pass_over_a_restore_that_is_listed_first() {
    let folder = Folder::new("starting");
    let database = Database::start(&folder).await;
    let primary = database.servers()[0];
    let route = Route::to(primary).await;
    let mut restore = Restore::new(&folder);
    let store_url = url(&[restore.addr(), route.addr]);
    let bank = Bank::open(&url(&[primary]), LEASE).await;
    let idle = Store::connect(&store_url).await.expect("the store opens");
    restore.back_up(primary).await;
    restore.start().await;
    bank.await_renewals(primary).await;

    let started = Store::connect(&store_url).await.expect("the store opens");
    put(&started, "started").await.expect("it is committed");
    assert_eq!(saved_on(primary).await.as_deref(), Some("started"));

    route.stall();
    await_refusal(&idle).await;
    let resume = async {
        sleep(Duration::from_secs(4)).await;
        route.resume();
    };
    let (stalled, ()) = tokio::join!(soon("the store opens", Store::connect(&store_url)), resume);
    put(&stalled.expect("the store opens"), "stalled").await.expect("it is committed");
    assert_eq!(saved_on(primary).await.as_deref(), Some("stalled"));
    assert_eq!(saved_on(restore.addr()).await, None);

    // If the restore is all that is left, it is meant to be used.
    drop(route);
    let last = Store::connect(&store_url).await.expect("the store opens");
    put(&last, "restored").await.expect("it is committed");
    assert_eq!(saved_on(restore.addr()).await.as_deref(), Some("restored"));
}
