//! The locks that operations take in PostgreSQL, what blocks a probe, and rights that are revoked while a node runs.

use std::assert_matches;
use std::time::Duration;

use tokio_postgres::Client;

use super::messages::setting_alarm;
use super::support::*;
use crate::error::StoreError;
use crate::proto::InstanceId;
use crate::proto::store::{Answer, Erased, Grant, Loaded, Operation, Saved};
use crate::runtime::store::Store;
use crate::runtime::store::postgres::tests::{PRIMARY, admin, client, required};
use crate::{ChildSpec, Config, Node};

pub(super) const GRANTS: &str = "GRANT USAGE ON SCHEMA NAME TO NAME; \
                      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA NAME TO NAME; \
                      GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA NAME TO NAME";

/// Runs SQL in which `NAME` is the schema, and the role with the same name.
pub(super) async fn administer(place: &Place, sql: &str) {
    place.sql(&sql.replace("NAME", &place.schema())).await;
}

/// Creates a role with the documented rights on what exists now, and returns its URL.
pub(super) async fn service(place: &Place) -> String {
    administer(place, &format!("CREATE ROLE NAME LOGIN PASSWORD 'test-password'; {GRANTS}")).await;
    place.url().replace("//haulout:", &format!("//{}:", place.schema()))
}

/// Returns a connection whose open transaction has run this SQL.
pub(super) async fn holding(place: &Place, sql: &str) -> Client {
    let client = admin().await;
    client.batch_execute(&place.expand(&format!("BEGIN; {sql}"))).await.unwrap();
    client
}

/// Waits until a backend waits for a lock that `blocker` holds.
async fn await_blocked_by(blocker: &Client) {
    let sql = "SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))";
    for _ in 0..6_000 {
        if !blocker.query_typed(sql, &[]).await.unwrap().is_empty() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("nothing was blocked");
}

/// Runs an operation, and commits the blocker's transaction once it waits for that. `meanwhile` runs in between.
async fn run_blocked(scope: &Scope, operation: Operation, blocker: &Client, meanwhile: impl Future) -> Answer {
    let unblock = async {
        await_blocked_by(blocker).await;
        meanwhile.await;
        blocker.batch_execute("COMMIT").await.unwrap();
    };
    // On a loaded machine, the server's lock timeout may come first.
    let run = async {
        for _ in 0..12 {
            match scope.run(operation.clone()).await {
                Err(StoreError::Timeout) => {}
                result => return result.unwrap(),
            }
        }
        panic!("it stayed blocked")
    };
    tokio::join!(run, unblock).0
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn the_application_may_have_a_table_named_messages() {
    let place = Place::postgres(PRIMARY);
    administer(&place, "CREATE SCHEMA NAME; CREATE TABLE @messages (id integer PRIMARY KEY)").await;
    assert_eq!(place.connect().await.messages().await, []);
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_commit_skips_a_locked_slot_and_sends_nothing() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let (token, _) = scope.load("a", 1).await;
    let _other = holding(&place, "SELECT FROM @slots FOR UPDATE").await;
    assert_eq!(scope.commit("a", token, 1, setting_alarm("a")).await, Saved::Busy.into());
    assert_eq!(scope.messages().await, []);
}

/// Method: the strongest lock on every table of version 1 but `store` is held meanwhile. That table is only read.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn adding_takes_no_lock_that_nodes_need() {
    let place = Place::postgres(PRIMARY);
    place.restore_with(0).await;
    let locks = "LOCK @counter, @scopes, @children, @seen, @sessions; LOCK @store, @slots IN EXCLUSIVE MODE";
    let blocker = holding(&place, locks).await;
    let scope = place.connect().await;
    blocker.batch_execute("COMMIT").await.unwrap();
    scope.save_cart("a", 1).await;
    assert_eq!(scope.kind("a").await, Some(kind("cart")));
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_probe_waits_for_what_loads_and_saves_wait_for() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    scope.open().await;
    scope.save_cart("a", 1).await;
    for lock in [
        "LOCK @slots IN SHARE MODE",
        "SELECT FROM @counter FOR UPDATE",
        "LOCK @children",
        "LOCK @state_kinds IN SHARE MODE",
    ] {
        run_blocked(&scope, Operation::Probe, &holding(&place, lock).await, async {}).await;
    }
    let _rows = holding(&place, "SELECT FROM @slots, @sessions, @scopes, @state_kinds FOR UPDATE").await;
    scope.run(Operation::Probe).await.unwrap();
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_probe_needs_the_rights_of_loads_and_saves() {
    let place = Place::postgres(PRIMARY);
    place.connect().await.open().await;
    let scope = Scope::connect(service(&place).await).await;
    for right in ["INSERT ON @slots", "UPDATE ON @slots", "UPDATE ON @counter", "SELECT ON @sessions"] {
        administer(&place, &format!("REVOKE {right} FROM NAME")).await;
        assert_matches!(scope.run(Operation::Probe).await, Err(StoreError::Permission(_)), "{right}");
        administer(&place, GRANTS).await;
        scope.run(Operation::Probe).await.unwrap();
    }
}

/// Method: a deferred trigger, which runs only for a write that is committed, stands for a slow commit.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn probing_and_erasing_commit_a_write_and_a_probe_frees_the_counter_first() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let trigger = |table: &str| {
        format!(
            "CREATE CONSTRAINT TRIGGER slow AFTER INSERT OR UPDATE ON @{table} INITIALLY DEFERRED \
             FOR EACH ROW EXECUTE FUNCTION @slow();"
        )
    };
    let function = "CREATE TABLE @gate (); \
                    CREATE FUNCTION @slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM FROM @gate; RETURN NULL; END';";
    place.sql(&format!("{function}{}{}", trigger("slots"), trigger("counter"))).await;
    let lock_counter = place.sql("SELECT FROM @counter FOR UPDATE NOWAIT");
    run_blocked(&scope, Operation::Probe, &holding(&place, "LOCK @gate").await, lock_counter).await;
    let erase = Operation::Erase { floor: 0, slots: vec![(key("missing"), 0)], with_keys: false };
    run_blocked(&scope, erase, &holding(&place, "LOCK @gate").await, async {}).await;
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn erasing_skips_a_locked_slot() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let token = scope.save_cart("a", 1).await;
    let user = holding(&place, &format!("SELECT @check_token('a', {token})")).await;
    assert_eq!((scope.erase("a", token).await, scope.erase("a", 0).await), (Erased::Busy, Erased::Token(token)));
    user.batch_execute("COMMIT").await.unwrap();
    assert_eq!(scope.erase("a", token).await, Erased::Done);
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_renewal_overtakes_one_that_waits_for_the_counter() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let spare = place.connect().await;
    let session = scope.open().await;
    let blocker = holding(&place, "SELECT FROM @counter FOR UPDATE").await;
    let waiting = Operation::Renew(acquiring(session, 1));
    let answer = run_blocked(&scope, waiting, &blocker, spare.renew(renewal(session, 2))).await;
    assert_matches!(answer, Answer::Ignored);
    assert_matches!(scope.acquire(session, 3, "job").await, Grant::Token(_));
}

/// Goal: S8. Method: a trigger records how each change of a slot is committed. For the child `lost` it undoes one that is not durable.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_load_that_has_waited_for_the_counter_answers_only_what_is_durable() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let token = scope.save_cart("kept", 1).await;
    let trigger = "CREATE TABLE @commits (number serial, id bytea, setting text);
        CREATE FUNCTION @record() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
          INSERT INTO @commits (id, setting) VALUES (NEW.id, current_setting('synchronous_commit'));
          DELETE FROM @slots WHERE id = 'lost' AND current_setting('synchronous_commit') = 'off';
          RETURN NULL;
        END $$;
        CREATE CONSTRAINT TRIGGER record AFTER INSERT OR UPDATE ON @slots INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION @record()";
    place.sql(trigger).await;
    let loads = vec![first_load("kept", 2), first_load("lost", 2)];
    let load = Operation::Load { instance: InstanceId::new(1), floor: 0, loads };
    let blocker = holding(&place, "SELECT FROM @counter FOR UPDATE").await;
    let wait = async { tokio::time::sleep(Duration::from_millis(5)).await };
    let Answer::Loaded(loaded) = run_blocked(&scope, load, &blocker, wait).await else { panic!("another answer") };
    assert_matches!(loaded[..], [Loaded::State(new, Some(_)), Loaded::Superseded] if new > token);
    let settings = "SELECT count(*) FROM (SELECT array_agg(setting ORDER BY number) FROM @commits WHERE id = 'kept') c (settings) \
                    WHERE settings = '{off,on}'";
    assert_eq!(place.number(settings).await, 1);
}

/// Goal: no deadlock with a transaction that locks a session and then the counter, as `renew_session` does. Method: a transaction takes
/// those steps, and must find the counter free while the renewal waits for its session.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_renewal_that_waits_for_its_session_does_not_hold_the_counter() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let session = scope.open().await;
    let lock_counter = place.expand("SELECT FROM @counter FOR UPDATE NOWAIT");
    for (number, step, expected) in
        [(1, "SELECT FROM @sessions FOR UPDATE", "grants: [Token"), (2, "DELETE FROM @sessions", "SessionGone")]
    {
        let old = holding(&place, step).await;
        let meanwhile = async { old.batch_execute(&lock_counter).await.unwrap() };
        let answer = run_blocked(&scope, Operation::Renew(acquiring(session, number)), &old, meanwhile).await;
        assert!(format!("{answer:?}").contains(expected), "{answer:?}");
    }
}

/// Goal: a delete never waits for a wake row while it holds the counter, which every first load needs.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_delete_passes_over_a_child_whose_wake_row_is_locked() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let mut slots = Vec::new();
    for id in ["a", "b"] {
        let (token, _) = scope.load(id, 1).await;
        scope.commit(id, token, 1, setting_alarm(id)).await;
        slots.push((key(id), token));
    }
    let other = holding(&place, "SELECT FROM @wakes WHERE target = 'a' FOR UPDATE").await;
    let answer = scope.run(Operation::Erase { floor: 0, slots: slots.clone(), with_keys: false }).await;
    assert_matches!(&answer, Ok(Answer::Erased(all)) if *all == [Erased::Busy, Erased::Done]);
    other.batch_execute("COMMIT").await.unwrap();
    assert_eq!((scope.erase("a", slots[0].1).await, scope.messages().await), (Erased::Done, vec![]));
}

/// Method: a trigger fails the transaction at any other level, as a conflict would. It also counts the attempts.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn statements_run_at_read_committed_and_conflicts_are_repeated_a_few_times() {
    let trigger = "CREATE SEQUENCE @attempts; GRANT ALL ON @attempts TO PUBLIC;
        CREATE FUNCTION @conflict() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
          PERFORM nextval('@attempts');
          IF current_setting('transaction_isolation') <> 'read committed' OR NEW.state = 'conflict' THEN
            RAISE 'a conflict' USING ERRCODE = 'serialization_failure';
          END IF;
          RETURN NEW;
        END $$;
        CREATE TRIGGER conflict BEFORE UPDATE ON @slots FOR EACH ROW EXECUTE FUNCTION @conflict()";
    for server in [PRIMARY, "HAULOUT_TEST_PGBOUNCER"] {
        // PgBouncer knows one user, but any database.
        let name = unique_name();
        let url = required(server);
        let setting = format!("ALTER DATABASE {name} SET default_transaction_isolation = 'repeatable read'");
        for sql in [format!("CREATE DATABASE {name}"), setting] {
            admin().await.batch_execute(&sql).await.unwrap();
        }
        let url = format!("{}/{name}", url.strip_suffix("/haulout").unwrap());
        let scope = Scope::connect(url.clone()).await;
        let (token, _) = scope.load("a", 1).await;
        let sql = client(&url).await;
        sql.batch_execute(&trigger.replace('@', "haulout.")).await.unwrap();
        let attempts = async || -> i64 {
            sql.query_typed("SELECT last_value FROM haulout.attempts", &[]).await.unwrap()[0].get(0)
        };
        assert_eq!((scope.save("a", token, 1, b"state").await, attempts().await), (Saved::Done, 1), "{server}");
        let error = scope.run(save("a", token, 2, b"conflict")).await.unwrap_err();
        assert!(error.to_string().contains("40001") && attempts().await == 4, "{server}: {error}");
        assert_eq!(scope.save("a", token, 3, b"state").await, Saved::Done);
    }
}

/// Goal: a rollout stops at a node whose rights for messages were revoked after it connected, and plain children save meanwhile.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_node_is_not_ready_without_the_rights_for_messages_and_still_saves() {
    let place = Place::postgres(PRIMARY);
    place.connect().await;
    let store = Store::connect(&service(&place).await).await.unwrap();
    administer(&place, "REVOKE ALL ON @durable_messages, @wakes FROM NAME").await;
    let (sender, mut results) = tokio::sync::mpsc::unbounded_channel();
    let node = Node::builder(Config { bind: ([127, 0, 0, 1], 0).into(), ..Config::default() }).start().await.unwrap();
    let scope = node.scope("s").store(store).durable_messages().kind_fn("plain", move |ctx, _| {
        let sender = sender.clone();
        async move {
            ctx.load::<u8>().await?;
            // The first fetch of a run comes along with its first save.
            _ = sender.send((ctx.save(&1_u8).await, ctx.save(&2_u8).await));
            ctx.stopping().await;
            Ok(())
        }
    });
    let supervisor = scope.join().await.unwrap();
    let mut ready = std::pin::pin!(supervisor.ready());
    let saves = async {
        supervisor.start_child(ChildSpec::raw("a", "plain", "").unwrap()).await.unwrap();
        results.recv().await
    };
    tokio::select! {
        biased;
        result = &mut ready => panic!("ready without the rights: {result:?}"),
        saved = saves => assert_eq!(saved, Some((Ok(()), Ok(())))),
    }
    administer(&place, GRANTS).await;
    tokio::time::timeout(PATIENCE, ready).await.unwrap().unwrap();
    node.leave().await.unwrap();
}

/// Goal: frequent alarms leave few dead wake rows for a long snapshot to keep. Method: the clock stands still.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn an_alarm_that_is_due_soon_leaves_its_wake_row_alone() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    place
        .sql("CREATE OR REPLACE FUNCTION @clock_micros() RETURNS bigint LANGUAGE sql AS 'SELECT 5000000::bigint'")
        .await;
    let (token, _) = scope.load("a", 1).await;
    let mut changes = setting_alarm("a");
    let mut versions = Vec::new();
    for number in 1..=3 {
        changes.sends[0].due = Some(5_100_000 + number);
        let committed = scope.commit("a", token, number, changes.clone()).await;
        assert_eq!((committed.wake_call_at, committed.wake_at), (changes.sends[0].due, Some(6_000_000)));
        versions.push(place.number("SELECT xmin::text::bigint FROM @wakes").await);
    }
    assert_eq!(versions, [versions[0]; 3]);
}
