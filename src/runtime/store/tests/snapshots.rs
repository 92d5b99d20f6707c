//! A store that reads from one snapshot, and one that is opened without creating anything, in each back end.

use std::assert_matches;

use super::messages::setting_alarm;
use super::support::*;
use crate::error::StoreError;
use crate::messages::{OutsideMessage, SendError};
use crate::proto::store::{Operation, Saved};
use crate::runtime::store::{DeleteStateError, Store, schema};

super::for_each_back_end!(
    a_snapshot_sees_no_later_change_and_delays_no_writer,
    a_snapshot_outlives_a_failed_read,
    a_snapshot_of_a_miscounted_scope_locks_nothing,
    reading_the_store_of_any_release_changes_nothing,
    changing_the_data_of_any_release_adds_no_table,
    a_database_without_a_store_stays_without_one,
);

async fn snapshot(place: &Place) -> Scope {
    Scope::of(&Store::builder(place.url()).connect_snapshot().await.unwrap(), "shop", "bank")
}

/// Returns the numbers of scopes, children, states and messages, and the state of `a`.
async fn contents(scope: &Scope) -> ([usize; 4], Vec<u8>) {
    let store = &scope.store;
    let states = scope.store.saved_states("shop", "bank");
    let counts = [
        store.scopes("shop").await.unwrap().len(),
        store.export_children("shop", "bank").await.unwrap().len(),
        states.page(None).await.unwrap().len(),
        scope.messages().await.len(),
    ];
    (counts, states.get("a").await.unwrap().unwrap().bytes().into())
}

/// Method: everything changes before the snapshot's first read, and again between two of them.
async fn a_snapshot_sees_no_later_change_and_delays_no_writer(place: Place) {
    let live = place.connect().await;
    live.run(write(vec![start("a", dot(1, 1))])).await.unwrap();
    let (token, _) = live.load("a", 1).await;
    live.commit("a", token, 1, setting_alarm("a")).await;
    let snapshot = snapshot(&place).await;
    for (number, id) in [(2, "b"), (3, "c")] {
        Scope::of(&live.store, "shop", id).open().await;
        live.run(write(vec![start(id, dot(1, number))])).await.unwrap();
        live.commit(id, live.load(id, 1).await.0, 1, setting_alarm(id)).await;
        assert_eq!(live.save("a", token, number, id.as_bytes()).await, Saved::Done);
        assert_eq!(contents(&snapshot).await, ([1; 4], b"state".into()));
        assert_eq!(contents(&live).await, ([number as usize; 4], id.into()));
    }
    let deleted = snapshot.store.saved_states("shop", "bank").delete("a").await;
    assert_matches!(deleted, Err(DeleteStateError::Store(StoreError::ReadOnly(_))));
}

async fn a_snapshot_outlives_a_failed_read(place: Place) {
    let live = place.connect().await;
    let token = live.save_cart("a", 1).await;
    place.sql("DROP TABLE @children").await;
    let snapshot = snapshot(&place).await;
    live.save("a", token, 2, b"later").await;
    assert_eq!(snapshot.run(Operation::Snapshot { unless: None }).await.err(), Some(StoreError::Replaced));
    assert_eq!(snapshot.store.saved_states("shop", "bank").get("a").await.unwrap().unwrap().bytes(), b"milk");
}

/// Method: a row is deleted by hand, so an ordinary read would repair the checksum in the row that the next write changes.
async fn a_snapshot_of_a_miscounted_scope_locks_nothing(place: Place) {
    let live = place.connect().await;
    live.run(write(vec![start("a", dot(1, 1))])).await.unwrap();
    place.sql("DELETE FROM @children").await;
    let snapshot = snapshot(&place).await;
    for (number, id) in [(2, "b"), (3, "c")] {
        live.run(write(vec![start(id, dot(1, number))])).await.unwrap();
        assert_eq!(snapshot.snapshot().await.rows, Some(Vec::new()));
    }
}

/// Returns what a connection could create: the number of tables, functions and schemas. For SQLite it adds the names of all files, and the
/// bytes of the header that hold the journal mode.
pub(super) async fn structure(place: &Place) -> String {
    let url = place.url();
    let Some(path) = url.strip_prefix("sqlite:").map(std::path::Path::new) else {
        let sql = format!(
            "SELECT count(*) FROM pg_namespace n LEFT JOIN \
             (SELECT relnamespace FROM pg_class UNION ALL SELECT pronamespace FROM pg_proc) o (parent) ON o.parent = n.oid \
             WHERE n.nspname = '{}'",
            place.schema()
        );
        return place.number(&sql).await.to_string();
    };
    let files = std::fs::read_dir(path.parent().unwrap()).unwrap();
    let names: Vec<_> = files.map(|file| file.unwrap().file_name()).collect();
    if names.is_empty() {
        return "no file".into();
    }
    let tables = place.number("SELECT count(*) FROM sqlite_schema").await;
    let bytes = std::fs::read(path).unwrap();
    format!("{names:?} {tables} {:?}", bytes.get(18..20))
}

/// Returns the numbers of children, states, messages, tasks, rows, keys and messages from outside in all scopes of the dumps.
pub(super) async fn counts(store: &Store) -> [usize; 7] {
    let mut totals = [0; 7];
    for scope in ["bank", "orders"] {
        let messages = store.messages("shop", scope);
        totals[0] += store.export_children("shop", scope).await.unwrap().len();
        totals[1] += store.saved_states("shop", scope).page(None).await.unwrap().len();
        totals[2] += messages.page(None, None).await.unwrap().len();
        totals[3] += messages.tasks(None).await.unwrap().len();
        totals[4] += store.rows("shop", scope).page(None, None).await.unwrap().len();
        totals[5] += messages.keys(None).await.unwrap().len();
        totals[6] += messages.outside(None).await.unwrap().len();
    }
    totals
}

async fn dump_with(place: &Place, additions: u32) -> Place {
    let place = place.another();
    place.restore_with(additions).await;
    place
}

/// Method: each dump is read in all three ways. The results must be those of a store that has installed the additions.
async fn reading_the_store_of_any_release_changes_nothing(place: Place) {
    for additions in 0..=schema::ADDITIONS {
        let place = dump_with(&place, additions).await;
        let before = structure(&place).await;
        let builder = Store::builder(place.url());
        let snapshot = counts(&builder.clone().connect_snapshot().await.unwrap()).await;
        let existing = counts(&builder.clone().existing_only().connect().await.unwrap()).await;
        let lazy = counts(&builder.existing_only().connect_lazy().unwrap()).await;
        assert_eq!(structure(&place).await, before, "with {additions} additions");

        let expected = counts(&place.connect().await.store).await;
        assert_eq!(expected[0], 2);
        assert_eq!([snapshot, existing, lazy], [expected; 3], "with {additions} additions");
    }
}

async fn changing_the_data_of_any_release_adds_no_table(place: Place) {
    for additions in 0..=schema::ADDITIONS {
        let place = dump_with(&place, additions).await;
        let before = structure(&place).await;
        let store = Store::builder(place.url()).existing_only().connect().await.unwrap();
        let tokens = place.number("SELECT max(token) FROM @slots").await;
        let states = store.saved_states("shop", "bank");
        let deleted = states.delete("account").await;
        if additions == schema::ADDITIONS {
            assert_eq!((deleted, states.get("account").await), (Ok(true), Ok(None)));
        } else {
            assert!(deleted.unwrap_err().to_string().contains("migrate the schema first"));
            assert!(states.get("account").await.unwrap().is_some());
            assert_eq!(place.number("SELECT max(token) FROM @slots").await, tokens, "a run was superseded");
        }

        let retried = store.messages("shop", "bank").retry(["1-1-0".parse().unwrap()]).await;
        match additions {
            0..2 => assert_matches!(retried, Err(StoreError::Permission(_))),
            _ => assert_eq!(retried, Ok(0)),
        }
        let message = OutsideMessage::json("order", "1", "paid", "[2]").unwrap();
        let sent = store.messages("shop", "orders").send(message).await;
        match additions {
            0..4 => assert_matches!(sent, Err(SendError::NotSent(_) | SendError::NotOptedIn)),
            _ => assert!(sent.is_ok(), "{sent:?}"),
        }
        assert_eq!(structure(&place).await, before, "with {additions} additions");
    }
}

/// Method: first there is no file or schema, and then one that has only a table of the application.
async fn a_database_without_a_store_stays_without_one(place: Place) {
    let application = if place.is_sqlite() {
        "CREATE TABLE users (name text)".to_owned()
    } else {
        format!("CREATE SCHEMA {}; CREATE TABLE @users (name text)", place.schema())
    };
    for setup in [None, Some(application)] {
        if let Some(sql) = setup {
            place.sql(&sql).await;
        }
        let before = structure(&place).await;
        let empty = Store::builder(place.url()).connect_snapshot().await.unwrap();
        assert_eq!(empty.scopes("shop").await, Ok(Vec::new()));
        assert_eq!(empty.saved_states("shop", "bank").get("a").await, Ok(None));
        assert_eq!(counts(&empty).await, [0; 7]);

        let builder = Store::builder(place.url()).existing_only();
        let lazy = async { builder.clone().connect_lazy()?.scopes("shop").await };
        let errors =
            [builder.clone().connect().await.err(), builder.clone().connect_snapshot().await.err(), lazy.await.err()];
        assert!(errors.iter().all(|error| matches!(error, Some(StoreError::NoStore(_)))), "{errors:?}");
        assert_eq!(structure(&place).await, before);
    }
}
