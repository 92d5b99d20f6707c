//! Transfers with tasks, rows and keys go through each kind of failover of a real primary and its standby, and through restores.
//!
//! ```sh
//! .ci/postgres cargo test --workspace --test store_processes failovers:: -- --ignored --nocapture --test-threads 1
//! ```
//!
//! Each test prints how long the accounts took to commit again. The commands and the SQL are those of `docs/failovers.md`.

mod bank;
mod drills;
mod ledger;
mod route;
mod starts;

use std::time::Duration;

use haulout::admin::ProblemKind;
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;

use crate::database::{Database, connect, run_shell, url};
use crate::folder::Folder;
use crate::waiting::until;
use bank::Bank;
use ledger::{Ledger, Statement, Transfer};
use route::Route;

const LEASE: Duration = Duration::from_secs(10);
/// That of an account which the callers do not use.
const ONLY_TRANSFER: Transfer = Transfer { number: 1_000_001, to: 0, cents: 1 };
const MANUAL: &str = include_str!("../../docs/failovers.md");

/// Returns the block of the manual that has this text.
fn from_manual(text: &str) -> &'static str {
    let block = MANUAL.split("```").skip(1).step_by(2).find(|block| block.contains(text));
    block.and_then(|block| block.split_once('\n')).expect("the manual has that block").1
}

async fn await_count(database: &Client, what: &str, sql: &str, expected: i64) {
    until(what, async || {
        let count: i64 = database.query_one(sql, &[]).await.map_err(|error| error.to_string())?.get(0);
        if count == expected { Ok(()) } else { Err(format!("it counts {count}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_switchover_and_a_crash_lose_nothing() {
    let folder = Folder::new("switchover");
    let mut database = Database::start(&folder).await;
    let mut bank = Bank::open(&url(&database.servers()), LEASE).await;
    database.stop_primary().await;
    database.promote_standby().await;
    println!("after a switchover: {:?}", bank.await_transfers().await);

    database.swap_roles().await;
    bank.await_transfers().await;
    database.crash_primary().await;
    let [primary, standby] = [0, 1].map(|at| database.servers()[at].port());
    let causes = [format!("port {primary}: Connection refused"), format!("port {standby}: it is a standby")];
    bank.await_problem(ProblemKind::Store, &[&causes[0], &causes[1]]).await;
    database.promote_standby().await;
    println!("after a crash: {:?}", bank.await_transfers().await);
    bank.assert_exact(&database.client().await).await;
}

/// Method: a login that waited for the silent host would take ten minutes.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_silent_primary_does_not_hide_the_promoted_standby() {
    let folder = Folder::new("silent-primary");
    let mut database = Database::start(&folder).await;
    let [primary, standby] = [0, 1].map(|at| database.servers()[at]);
    let route = Route::to(primary).await;
    let mut bank = Bank::open(&(url(&[route.addr, standby]) + "?connect_timeout=600"), LEASE).await;
    route.fall_silent();
    database.crash_primary().await;
    let causes =
        [format!("port {}: no answer", route.addr.port()), format!("port {}: it is a standby", standby.port())];
    bank.await_problem(ProblemKind::Store, &[&causes[0], &causes[1]]).await;
    database.promote_standby().await;
    println!("after a silent primary: {:?}", bank.await_transfers().await);
    bank.assert_exact(&database.client().await).await;
}

/// Method: each node has lost its connections, and has two logins under way, for its lease and for its data. They reach the promoted
/// standby one after the other, so the second finds commits of the first. If it refused the server for that, it would retry for 30 s.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_login_from_before_the_move_does_not_refuse_the_new_server() {
    let folder = Folder::new("late-login");
    let mut database = Database::start(&folder).await;
    let [primary, standby] = [0, 1].map(|at| database.servers()[at]);
    let to_primary = Route::to(primary).await;
    let to_standby = Route::to(standby).await;
    let store = url(&[to_primary.addr, to_standby.addr]) + "?connect_timeout=600";
    let mut bank = Bank::open(&store, LEASE).await;
    to_standby.space_connections(Duration::from_millis(150));
    let began = Instant::now();
    to_primary.stall();
    to_primary.close_connections();
    database.crash_primary().await;
    bank.await_problem(ProblemKind::Store, &["it is a standby"]).await;
    database.promote_standby().await;
    bank.await_transfers().await;
    let client = database.client().await;
    until("the nodes have stopped logging in", async || {
        let count = async || {
            let row = client.query_one("SELECT sum(sessions)::bigint FROM pg_stat_database", &[]).await;
            row.expect("it answers").get::<_, i64>(0)
        };
        let before = count().await;
        sleep(Duration::from_secs(2)).await;
        let logins = count().await - before;
        if logins == 0 { Ok(()) } else { Err(format!("{logins} logins in 2 s")) }
    })
    .await;
    assert!(began.elapsed() < drills::LOSS_ACCEPTED_AFTER, "a login has waited as for a server that lacks commits");
    bank.assert_exact(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_former_primary_that_lives_on_is_left_for_good() {
    let folder = Folder::new("former-primary");
    let database = Database::start(&folder).await;
    let [former, promoted] = [0, 1].map(|at| database.servers()[at]);
    let route = Route::to(former).await;
    let mut bank = Bank::open(&url(&[route.addr]), LEASE).await;
    database.promote_standby().await;
    bank.await_problem(ProblemKind::Store, &["synchronous standby"]).await;
    route.point_to(promoted);
    println!("after the name has moved: {:?}", bank.await_transfers().await);

    let client = connect(promoted).await.expect("it runs");
    route.point_to(former);
    let disconnect = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'haulout'";
    client.batch_execute(disconnect).await.expect("it answers");
    bank.await_problem(ProblemKind::Store, &["former primary"]).await;
    route.point_to(promoted);
    bank.await_transfers().await;
    bank.assert_exact(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_promoted_standby_is_found_among_the_hosts_while_the_former_primary_answers() {
    let folder = Folder::new("both-writable");
    let database = Database::start(&folder).await;
    let mut bank = Bank::open(&url(&database.servers()), LEASE).await;
    database.promote_standby().await;
    println!("beside the former primary: {:?}", bank.await_transfers().await);
    bank.assert_exact(&connect(database.servers()[1]).await.expect("it runs")).await;
}

/// Method: a trigger fails every renewal at once, as a full disk would.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_primary_whose_commits_keep_failing_is_left_for_the_promoted_standby() {
    let folder = Folder::new("failing-primary");
    let database = Database::start(&folder).await;
    let mut bank = Bank::open(&url(&database.servers()), LEASE).await;
    bank.stop_transfers().await;
    database.stop_replication().await;
    let fill_disk = "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE disk_full; END $$; \
                     CREATE TRIGGER fail BEFORE UPDATE ON haulout.sessions EXECUTE FUNCTION fail(); \
                     CREATE TRIGGER fail BEFORE UPDATE ON haulout.slots EXECUTE FUNCTION fail()";
    database.client().await.batch_execute(fill_disk).await.expect("it answers");
    database.promote_standby().await;
    bank.start_transfers();
    bank.await_transfers().await;
    assert_eq!(bank.audit(&connect(database.servers()[1]).await.expect("it runs")).await.len(), 0);
}

/// Method: a lock holds up all renewals for longer than it takes to find a promoted standby.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_primary_that_is_only_slow_is_not_left_for_a_replica_that_was_promoted_by_mistake() {
    let folder = Folder::new("stray-promotion");
    let database = Database::start(&folder).await;
    let mut bank = Bank::open(&url(&database.servers()), LEASE).await;
    database.stop_replication().await;
    database.promote_standby().await;
    let client = connect(database.servers()[0]).await.expect("it runs");
    client.batch_execute("BEGIN; LOCK haulout.sessions; SELECT pg_sleep(4); COMMIT").await.expect("it answers");
    bank.await_transfers().await;
    bank.assert_exact(&client).await;
}

/// Method: the transfers end before the crash, so the actors send nothing afterwards that the store could refuse.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn actors_that_only_read_are_reloaded_after_an_asynchronous_loss() {
    let folder = Folder::new("asynchronous");
    let mut database = Database::start(&folder).await;
    let mut bank = Bank::open(&url(&database.servers()), LEASE).await;
    bank.nodes[0].actor::<Ledger>(1_000).call(ONLY_TRANSFER).await.expect("it is committed");
    bank.await_transfers().await;
    database.stop_replication().await;
    bank.await_transfers().await;
    bank.await_transfers().await;
    bank.stop_transfers().await;
    bank.nodes[0].restart_child("ledger/1000").await.expect("it restarts");
    bank.nodes[0].actor::<Ledger>(1_000).call(Statement {}).await.expect("it answers");
    database.crash_primary().await;
    database.promote_standby().await;
    bank.assert_losses_are_reported(&database.client().await).await;
    assert!(!bank.is_reported("ledger/1000"), "only its load is lost");
}

/// Method: the outage outlasts the lease, so the runs that have lost commits fail and end before the promotion.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_loss_is_reported_after_a_long_failover() {
    let folder = Folder::new("long-failover");
    let mut database = Database::start(&folder).await;
    let mut bank = Bank::open(&url(&database.servers()), Duration::from_secs(2)).await;
    database.stop_replication().await;
    bank.await_transfers().await;
    bank.await_transfers().await;
    database.crash_primary().await;
    bank.await_problem(ProblemKind::Child, &["ledger/"]).await;
    database.promote_standby().await;
    println!("after an asynchronous loss: {:?}", bank.await_transfers().await);
    bank.assert_losses_are_reported(&database.client().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn running_nodes_follow_a_restore() {
    let folder = Folder::new("restore");
    let database = Database::start(&folder).await;
    let store = url(&database.servers());
    let mut bank = Bank::open(&store, LEASE).await;
    run_shell(&store, from_manual("pg_dump")).await;
    bank.await_transfers().await;
    bank.await_transfers().await;
    run_shell(&store, from_manual("--single-transaction")).await;
    println!("after a restore: {:?}", bank.await_transfers().await);

    // Without one transaction, the nodes wait for the last part.
    let in_parts = "psql \"$HAULOUT_STORE\" -c 'LOCK haulout.store; DROP SCHEMA haulout CASCADE'
                    pg_restore --dbname \"$HAULOUT_STORE\" --section pre-data --section data haulout.dump";
    run_shell(&store, in_parts).await;
    bank.await_problem(ProblemKind::Store, &["the store is incomplete"]).await;
    run_shell(&store, "pg_restore --dbname \"$HAULOUT_STORE\" --section post-data haulout.dump").await;
    bank.await_transfers().await;
    bank.assert_losses_are_reported(&database.client().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_store_moves_to_another_server_by_logical_replication() {
    let [old_folder, new_folder] = ["logical-old", "logical-new"].map(Folder::new);
    let mut old = Database::start(&old_folder).await;
    let new = Database::start(&new_folder).await;
    let [old_addr, new_addr] = [&old, &new].map(|database| database.servers()[0]);
    let route = Route::to(old_addr).await;
    let mut bank = Bank::open(&url(&[route.addr]), LEASE).await;
    let [old_url, new_url] = [old_addr, new_addr].map(|addr| url(&[addr]));
    let subscribe = format!(
        "pg_dump --schema haulout --schema-only {old_url} | psql {new_url}
         psql {old_url} -c 'CREATE PUBLICATION everything FOR ALL TABLES'
         psql {new_url} -c \"CREATE SUBSCRIPTION upgrade CONNECTION '{old_url}' PUBLICATION everything\""
    );
    run_shell(&new_url, &subscribe).await;
    let client = new.client().await;
    await_count(
        &client,
        "all tables are copied",
        "SELECT count(*) FROM pg_subscription_rel WHERE srsubstate <> 'r'",
        0,
    )
    .await;
    bank.await_transfers().await;

    // An orderly shutdown waits until the subscriber has everything.
    old.stop_primary().await;
    client.batch_execute(from_manual("setval")).await.expect("the sequences are set");
    route.point_to(new_addr);
    println!("after a major upgrade: {:?}", bank.await_transfers().await);
    bank.nodes[0].actor::<Ledger>(1_000).call(ONLY_TRANSFER).await.expect("a new actor writes a row");
    bank.assert_exact(&client).await;
}
