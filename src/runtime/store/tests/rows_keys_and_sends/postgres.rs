//! Rows and messages from outside in PostgreSQL: rights, open transactions, the user's own indexes, and the rows that deletes of 0.1.3 have
//! left.

use std::assert_matches;
use std::process::Command;

use super::{number_key, putting};
use crate::error::StoreError;
use crate::proto::store::messages::{Changes, Commit, Exchange};
use crate::proto::store::{Answer, Operation, Save, Saved};
use crate::runtime::store::Store;
use crate::runtime::store::postgres::tests::{PRIMARY, client, required};
use crate::runtime::store::tests::messages::setting_alarm;
use crate::runtime::store::tests::postgres::{GRANTS, administer, holding, service};
use crate::runtime::store::tests::support::*;

/// Creates a role with these rights, and returns its URL without a schema.
pub(super) async fn role(place: &Place, grant: &str) -> String {
    let sql =
        format!("CREATE ROLE NAME LOGIN PASSWORD 'test-password'; GRANT USAGE ON SCHEMA NAME TO NAME; {grant} TO NAME");
    administer(place, &sql).await;
    required(PRIMARY).replace("//haulout:", &format!("//{}:", place.schema()))
}

/// Commits these changes of new runs in one batch. Returns the verdict of each, or why it was rejected.
async fn commit_all(scope: &Scope, all: Vec<Changes>) -> Vec<Result<Saved, StoreError>> {
    let mut commits = Vec::new();
    for (id, changes) in (0..).map(|n| format!("order/{n}")).zip(all) {
        let save = Save {
            key: key(&id),
            token: scope.load(&id, 1).await.0,
            number: 1,
            state: Some("state".into()),
            kind: None,
        };
        commits.push(Commit { exchange: Exchange { changes, ..Exchange::default() }.into(), ..save.into() });
    }
    match scope.run(Operation::Commit(commits)).await {
        Ok(Answer::Committed { results, .. }) => {
            results.into_iter().map(|it| it.rejection.map_or(Ok(it.saved), Err)).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_role_may_only_send_or_only_read_the_view() {
    for (grant, may_send) in [("GRANT EXECUTE ON FUNCTION @send", true), ("GRANT SELECT ON @actor_rows", false)] {
        let place = Place::postgres(PRIMARY);
        let scope = place.connect().await;
        scope.accept().await;
        scope.put_row("order/1", "1").await;
        let user = client(&role(&place, grant).await).await;
        let works = async |sql: &str| user.batch_execute(&place.expand(sql)).await.is_ok();
        assert_eq!((works(&place.sending(&[])).await, works("SELECT * FROM @actor_rows").await), (may_send, !may_send));
        for table in ["slots", "table_rows", "outside_messages", "request_keys"] {
            assert!(!works(&format!("SELECT * FROM @{table}")).await, "{table}");
        }
        assert_eq!(scope.move_outside().await.count, usize::from(may_send));
    }
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn psql_and_a_trigger_send_through_pgbouncer() {
    let place = Place::postgres(PRIMARY);
    let bouncer = required("HAULOUT_TEST_PGBOUNCER");
    let scope = place.connect().await;
    scope.accept().await;
    let trigger = "CREATE TABLE @payments (id text, cents bigint); \
                   CREATE FUNCTION @notify() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
                     PERFORM @send('bank', 'order', NEW.id, 'paid', jsonb_build_object('cents', NEW.cents)); RETURN NEW; END $$; \
                   CREATE TRIGGER notify AFTER INSERT ON @payments FOR EACH ROW EXECUTE FUNCTION @notify()";
    place.sql(trigger).await;
    let sql = place.expand(&format!("BEGIN; INSERT INTO @payments VALUES ('7', 5); {}; COMMIT", place.sending(&[])));
    let psql = Command::new(format!("{}/psql", required("HAULOUT_TEST_POSTGRES_BIN")))
        .args([&bouncer, "-c", &sql])
        .output()
        .unwrap();
    assert!(psql.status.success(), "{psql:?}");
    let receivers = Vec::from_iter(scope.move_outside().await.receivers.into_iter().map(|(to, ..)| to));
    assert_eq!(receivers, [key("order/7"), key("order/42")]);
}

/// Goal: O1 and O2. Method: a second message with the same receiver and key passes the first, and so does a commit of that receiver.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn an_open_sender_holds_up_nothing_and_is_not_skipped() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let keyed = place.sending(&[("key", "'k'")]);
    scope.accept().await;
    let open = holding(&place, &format!("{keyed}; {}", place.sending(&[]))).await;
    place.sql(&format!("SET lock_timeout = '1ms'; {keyed}")).await;
    assert_eq!(scope.move_outside().await.count, 1);
    scope.accept().await;
    scope.put_row("order/42", "1").await;
    scope.sweep().await;
    open.batch_execute("COMMIT").await.unwrap();
    let moved = scope.move_outside().await;
    assert_eq!((moved.count, moved.repeats), (1, 1));
}

/// Method: 4 nodes move while 8 senders send the same 100 keys.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn simultaneous_moves_store_each_key_once() {
    let place = std::sync::Arc::new(Place::postgres(PRIMARY));
    let scope = place.connect().await;
    let mut all = tokio::task::JoinSet::new();
    scope.accept().await;
    for _ in 0..8 {
        let place = place.clone();
        let sender = client(&required(PRIMARY)).await;
        all.spawn(async move {
            for n in 0..100 {
                let sql = place.sending(&[("actor", &format!("'{}'", n % 7)), ("key", &format!("'{n}'"))]);
                sender.batch_execute(&place.expand(&sql)).await.unwrap();
            }
        });
    }
    for node in [place.connect().await, place.connect().await, place.connect().await, scope.clone()] {
        all.spawn(async move {
            for _ in 0..100 {
                node.move_outside().await;
            }
        });
    }
    all.join_all().await;
    scope.move_outside().await;
    assert_eq!(scope.messages().await.len(), 100);
}

/// Goal: W8. Method: one value fails a cast, and one repeats a value of a unique index.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn an_index_of_the_user_fails_only_the_commit_that_it_refuses() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    place.sql("CREATE UNIQUE INDEX ON @table_rows ((value::jsonb::integer))").await;
    let values = ["1", "\"text\"", "2", "1", "3"].map(|value| putting([(number_key(1), value)]));
    let results = commit_all(&scope, values.into_iter().chain([setting_alarm("order/5")]).collect()).await;
    assert_eq!(Vec::from_iter(results.iter().map(|it| *it == Ok(Saved::Done))), [true, false, true, false, true, true]);
    assert!(results[3].clone().unwrap_err().to_string().contains("unique"), "{results:?}");
    assert_eq!(place.number("SELECT count(*) FROM @slots WHERE state IS NOT NULL").await, 4);
}

/// Goal: W8.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_revoked_right_on_rows_fails_only_the_commits_with_rows() {
    let place = Place::postgres(PRIMARY);
    place.connect().await;
    let scope = Scope::connect(service(&place).await).await;
    let both = || vec![putting([(number_key(1), "1")]), setting_alarm("order/1")];
    administer(&place, "REVOKE ALL ON @table_rows FROM NAME").await;
    let results = commit_all(&Scope::of(&scope.store, "shop", "other"), both()).await;
    assert_matches!(results[..], [Err(StoreError::Permission(_)), Ok(Saved::Done)]);
    administer(&place, GRANTS).await;
    assert_eq!(commit_all(&scope, both()).await, [Ok(Saved::Done), Ok(Saved::Done)]);
}

/// Goal: a backup goes on working without new rights, and never leaves rows out.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn listings_need_no_new_function_until_there_are_rows() {
    let place = Place::postgres(PRIMARY);
    place.restore_with(3).await;
    let url = service(&place).await;
    let owner = place.connect().await;
    administer(&place, "REVOKE ALL ON ALL FUNCTIONS IN SCHEMA NAME FROM PUBLIC").await;
    for has_rows in [false, true] {
        let builder = Store::builder(&url).existing_only();
        for store in [builder.clone().connect().await.unwrap(), builder.connect_snapshot().await.unwrap()] {
            let rows = store.rows("shop", "bank");
            let messages = store.messages("shop", "bank");
            for count in [
                rows.page(None, None).await.map(|it| it.len()),
                messages.keys(None).await.map(|it| it.len()),
                messages.outside(None).await.map(|it| it.len()),
            ] {
                let is_right = if has_rows { matches!(count, Err(StoreError::Permission(_))) } else { count == Ok(0) };
                assert!(is_right, "{count:?}");
            }
        }
        if !has_rows {
            owner.put_row("order/1", "1").await;
        }
    }
}

/// Goal: W6. Method: the function with which 0.1.3 saves deletes the state, and then creates it again.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn the_next_actor_inherits_no_rows_from_a_delete_of_0_1_3() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let token = scope.put_row("order/1", "1").await;
    let save = async |number: u64, state: &str| {
        let arguments = format!("'{{order/1}}', '{{{token}}}', '{{{number}}}', '{{{state}}}', '{{NULL}}'");
        place.sql(&format!("SELECT @save_states_with_alarms(id, 1, 'shop', 'bank', {arguments}) FROM @store")).await;
        place.number("SELECT count(*) FROM @actor_rows").await
    };
    assert_eq!([save(2, "kept").await, save(3, "NULL").await, save(4, "next").await], [1, 0, 0]);
    assert_eq!(scope.lines("order/1", 2).await, [""; 0]);
    scope.commit("order/1", scope.load("order/1", 3).await.0, 1, putting([(number_key(2), "2")])).await;
    assert_eq!(scope.lines("order/1", 4).await, ["2"]);
}
