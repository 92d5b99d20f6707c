//! What random operations do not reach: limits, concurrency, and damaged tables.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::support::*;
use crate::error::{LoadError, StoreError};
use crate::proto::store::messages::Commit;
use crate::proto::store::{
    Answer, Change, Grant, LISTED_MAX, Loaded, Operation, Renewal, SAVED_BYTES_MAX, Save, Saved,
};
use crate::runtime::codec::values;
use crate::runtime::store::{DeleteStateError, Store};

super::for_each_back_end!(
    the_largest_state_is_saved_and_fills_an_answer,
    full_batches_are_stored_and_listed_in_pages,
    a_trigger_of_the_user_rejects_only_the_save_or_commit_that_it_refuses,
    an_update_that_overtakes_another_does_not_remove_the_child,
    simultaneous_first_connections_get_one_store,
    concurrent_sessions_never_share_a_lock,
    concurrent_runs_lose_no_acknowledged_save,
    tokens_start_at_the_clock_and_rise_across_scopes,
    an_operator_reads_and_deletes_states,
    an_operator_copies_the_children_of_a_cluster,
    a_newer_schema_is_refused,
    dropped_or_replaced_tables_fail_every_operation,
    invalid_rows_are_reported,
    the_checksum_recovers_from_a_deleted_row,
    a_request_that_has_timed_out_is_not_sent,
    queued_requests_finish_after_the_last_clone_is_dropped,
);

async fn the_largest_state_is_saved_and_fills_an_answer(place: Place) {
    let scope = place.connect().await;
    let state = b"0123456789abcdef".repeat(SAVED_BYTES_MAX / 16);
    let (large, _) = scope.load("a", 1).await;
    let (small, _) = scope.load("b", 1).await;
    assert_eq!(scope.save("a", large, 1, &state).await, Saved::Done);
    assert_eq!(scope.save("b", small, 1, b"small").await, Saved::Done);
    let loaded = scope.load_all(vec![first_load("a", 2), first_load("b", 2)]).await;
    assert_matches!(&loaded[..], [Loaded::State(_, Some(found)), Loaded::Busy] if *found == state);
    assert_eq!(scope.load("b", 2).await.1.unwrap(), &b"small"[..]);
    assert_eq!(scope.store.saved_states("shop", "bank").page(None).await.unwrap().len(), 1);
}

/// Goal: W8, for batches without rows.
async fn a_trigger_of_the_user_rejects_only_the_save_or_commit_that_it_refuses(place: Place) {
    let scope = place.connect().await;
    let trigger = if place.is_sqlite() {
        "CREATE TRIGGER refuse BEFORE INSERT ON @states WHEN NEW.state = CAST('bad' AS BLOB)
         BEGIN SELECT RAISE(ABORT, 'not that'); END"
    } else {
        "CREATE FUNCTION @refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not that'; END $$;
         CREATE TRIGGER refuse BEFORE UPDATE ON @slots FOR EACH ROW WHEN (NEW.state = 'bad') EXECUTE FUNCTION @refuse()"
    };
    place.sql(trigger).await;
    for as_commits in [false, true] {
        let mut saves = Vec::new();
        for (number, state) in ["good", "bad", "good", "good", "bad"].into_iter().enumerate() {
            let id = format!("{as_commits}/{number}");
            let (token, _) = scope.load(&id, 1).await;
            saves.push(Save { key: key(&id), token, number: 1, state: Some(state.into()), kind: None });
        }
        let batch = match as_commits {
            true => Operation::Commit(saves.into_iter().map(Commit::from).collect()),
            false => Operation::Save(saves),
        };
        let results = match scope.run(batch).await {
            Ok(Answer::Committed { results, .. } | Answer::SavedOrRejected(results)) => results,
            other => panic!("{other:?}"),
        };
        let are_done = Vec::from_iter(results.iter().map(|result| result.saved == Saved::Done));
        assert_eq!(are_done, [true, false, true, true, false]);
        assert!(results[1].rejection.as_ref().unwrap().to_string().contains("not that"), "{results:?}");
    }
    assert_eq!(scope.store.saved_states("shop", "bank").page(None).await.unwrap().len(), 6);
}

async fn full_batches_are_stored_and_listed_in_pages(place: Place) {
    let scope = place.connect().await;
    let ids = Vec::from_iter((0..2_048).map(|n| format!("child-{n:04}")));
    // Every other serial number first, so that the second batch closes 1,024 gaps.
    for parity in [0, 1] {
        let changes = (0..).zip(&ids).filter(|(n, _)| n % 2 == parity).map(|(n, id)| start(id, dot(1, n + 1)));
        let answer = scope.run(write(changes.collect())).await;
        assert_matches!(answer, Ok(Answer::Compared { differences, .. }) if differences.is_empty());
    }
    let snapshot = scope.snapshot().await;
    let rows = snapshot.rows.unwrap();
    assert_eq!((rows.len(), snapshot.seen.ranges()), (ids.len(), 1));
    assert!(rows.iter().all(|(_, row)| Arc::ptr_eq(&row.record.value.spec, &rows[0].1.record.value.spec)));

    let loaded = scope.load_all(ids.iter().map(|id| first_load(id, 1)).collect()).await;
    let saves = ids.iter().zip(loaded).map(|(id, loaded)| {
        let Loaded::State(token, None) = loaded else { panic!("{loaded:?}") };
        Save { key: key(id), token, number: 1, state: Some(id.clone().into()), kind: None }
    });
    scope.run(Operation::Save(saves.collect())).await.unwrap();
    let states = scope.store.saved_states("shop", "bank");
    let mut listed = Vec::new();
    for len in [LISTED_MAX, LISTED_MAX, 48, 0] {
        let page = states.page(listed.last().map(crate::SavedState::id)).await.unwrap();
        assert_eq!(page.len(), len);
        listed.extend(page);
    }
    assert!(listed.iter().map(|state| state.bytes()).eq(ids.iter().map(String::as_bytes)));
}

async fn an_update_that_overtakes_another_does_not_remove_the_child(place: Place) {
    let scope = place.connect().await;
    let update = |old, new| write(vec![Change { removed: [dot(1, old)].into(), ..start("a", dot(1, new)) }]);
    for (operation, stored) in
        [(write(vec![start("a", dot(1, 1))]), 1), (update(2, 3), 1), (update(1, 2), 2), (update(2, 3), 3)]
    {
        scope.run(operation).await.unwrap();
        let rows = scope.snapshot().await.rows.unwrap();
        assert_eq!(Vec::from_iter(rows.iter().map(|(_, row)| row.record.dot)), [dot(1, stored)]);
    }
}

async fn simultaneous_first_connections_get_one_store(place: Place) {
    let stores = JoinSet::from_iter((0..12).map(|_| Store::connect(place.url()))).join_all().await;
    let ids: Vec<u64> = stores.into_iter().map(|store| store.unwrap().setup().id).collect();
    assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
}

/// Method: four stores ask for the same new lock at once, 30 times.
async fn concurrent_sessions_never_share_a_lock(place: Place) {
    let mut nodes = Vec::new();
    for _ in 0..4 {
        let scope = place.connect().await;
        nodes.push((scope.open().await, scope));
    }
    for round in 1..=30 {
        let ask =
            |(session, scope): (u64, Scope)| async move { scope.acquire(session, round, &format!("{round}")).await };
        let grants = JoinSet::from_iter(nodes.iter().cloned().map(ask)).join_all().await;
        assert_eq!(grants.iter().filter(|grant| matches!(grant, Grant::Token(_))).count(), 1, "{grants:?}");
    }
}

/// Method: four stores supersede each other while they increment one counter. It must end at the number of acknowledged saves.
async fn concurrent_runs_lose_no_acknowledged_save(place: Place) {
    let count =
        |state: Option<bytes::Bytes>| state.map_or(0, |state| u64::from_be_bytes(state[..].try_into().unwrap()));
    let mut runs = JoinSet::new();
    for instance in (2..6).map(crate::InstanceId::new) {
        let scope = place.connect().await;
        runs.spawn(async move {
            let mut acknowledged = 0;
            for run in 1..=60 {
                let load = Operation::Load { instance, floor: 0, loads: vec![first_load("a", run)] };
                let Ok(Answer::Loaded(mut loaded)) = scope.run(load).await else { panic!("the load failed") };
                let Loaded::State(token, state) = loaded.remove(0) else { continue };
                let saved = scope.save("a", token, 1, &(count(state) + 1).to_be_bytes()).await;
                acknowledged += u64::from(saved == Saved::Done);
            }
            acknowledged
        });
    }
    let acknowledged: u64 = runs.join_all().await.into_iter().sum();
    assert!(acknowledged > 0);
    assert_eq!(count(place.connect().await.load("a", 1).await.1), acknowledged);
}

async fn tokens_start_at_the_clock_and_rise_across_scopes(place: Place) {
    let since_2020 = || (crate::runtime::system::clock::wall_ms() - 1_577_836_800_000) * 1_000;
    let before = since_2020();
    let scope = place.connect().await;
    let first = scope.open().await;
    assert!((before..since_2020() + 2_000).contains(&first));
    assert!(Scope::of(&scope.store, "other", "bank").load("a", 1).await.0 > first);
}

async fn an_operator_reads_and_deletes_states(place: Place) {
    let scope = place.connect().await;
    let books = serde_json::json!({ "balance": 7, "notes": ["a", null] });
    let states = scope.store.saved_states("shop", "bank");
    let (token, _) = scope.load("a", 1).await;
    scope.save("a", token, 1, &values::write(&books).unwrap()).await;
    let state = states.get("a").await.unwrap().unwrap();
    assert_eq!(state.decode::<serde_json::Value>().unwrap(), books);
    assert_matches!(state.decode::<u64>(), Err(LoadError::Deserialize { .. }));
    assert_eq!(scope.store.saved_states("other", "bank").get("a").await, Ok(None));

    let session = scope.open().await;
    let Grant::Token(token) = scope.acquire(session, 1, "a").await else { panic!("no grant") };
    let renewing = async {
        for number in 2..200 {
            scope.renew(renewal(session, number)).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        result = states.delete("a") => assert_eq!(result, Err(DeleteStateError::Locked)),
        () = renewing => panic!("the delete waits for a live holder"),
    }
    scope.renew(Renewal { release: vec![key("a")], ..renewal(session, 200) }).await;
    assert_eq!((states.delete("a").await, states.delete("a").await), (Ok(true), Ok(false)));
    assert_eq!(scope.save("a", token, 2, b"late").await, Saved::Superseded);
    assert_eq!(states.page(None).await, Ok(Vec::new()));
}

async fn assert_all_fail(scope: &Scope, error: StoreError) {
    for operation in one_of_each_operation() {
        assert_eq!(scope.run(operation.clone()).await.err().as_ref(), Some(&error), "{operation:?}");
    }
}

async fn an_operator_copies_the_children_of_a_cluster(place: Place) {
    let scope = place.connect().await;
    scope.run(write(vec![start("b", dot(1, 1)), start("a", dot(1, 2))])).await.unwrap();
    let store = &scope.store;
    let children = scope.store.export_children("shop", "bank").await.unwrap();
    assert_eq!(store.scopes("shop").await.unwrap(), ["bank"]);
    assert!(store.scopes("sho").await.unwrap().is_empty());
    for expected in [(2, 0), (0, 2)] {
        let imported = store.import_children("copy", "jobs", children.clone()).await.unwrap();
        assert_eq!((imported.added, imported.unchanged), expected);
    }
    let copied = store.export_children("copy", "jobs").await.unwrap();
    assert!(copied.iter().map(|it| it.spec()).eq(children.iter().map(|it| it.spec())));
    assert_eq!(store.scopes("copy").await.unwrap(), ["jobs"]);
}

async fn a_newer_schema_is_refused(place: Place) {
    let scope = place.connect().await;
    let error = StoreError::NewerSchema { found: 99, supported: 1 };
    place.sql("UPDATE @store SET version = 99").await;
    assert_eq!(Store::connect(place.url()).await.unwrap_err(), error);
    assert_all_fail(&scope, error).await;
}

async fn dropped_or_replaced_tables_fail_every_operation(place: Place) {
    let scope = place.connect().await;
    scope.open().await;
    place.sql("DROP TABLE @store").await;
    assert_all_fail(&scope, StoreError::Replaced).await;
    assert!(Store::connect(place.url()).await.is_err(), "the remaining tables were taken for a new store");
    if place.is_sqlite() {
        place.sql("DROP VIEW @actor_rows; DROP VIEW @accepting; DROP VIEW @send; DROP VIEW @send_if_exists").await;
        let of_actors = ["actor_tables", "table_rows", "request_keys", "accepted_requests", "outside_messages"];
        let added = ["schema_additions", "state_kinds", "durable_messages", "wakes"].into_iter().chain(of_actors);
        for table in ["scopes", "children", "seen", "sessions", "slots", "states"].into_iter().chain(added) {
            place.sql(&format!("DROP TABLE @{table}")).await;
        }
    } else {
        place.sql(&format!("DROP SCHEMA {} CASCADE", place.schema())).await;
    }
    assert_all_fail(&scope, StoreError::Replaced).await;
    assert_ne!(place.connect().await.store.setup().id, scope.store.setup().id);
    assert_all_fail(&scope, StoreError::Replaced).await;
}

async fn invalid_rows_are_reported(place: Place) {
    let store = place.connect().await.store;
    let snapshot = Operation::Snapshot { unless: None };
    let open = Operation::Open { session: session(1), floor: 0 };
    let damages = [
        ("children SET spec = substr(spec, 1, 3)", &snapshot, r#"child "a\n" has an invalid spec"#),
        ("children SET run = -1", &snapshot, "an invalid run number"),
        ("children SET writer = 0", &snapshot, "the instance 0"),
        ("children SET over_writer = 1", &snapshot, "an incomplete previous version"),
        ("children SET id = substr(id, 1, 0)", &snapshot, "an id of 0 bytes"),
        ("seen SET high = low - 1", &snapshot, "an invalid range"),
        ("scopes SET top = -1", &snapshot, "is negative"),
        ("sessions SET lease_ms = 0", &open, "an invalid lease"),
        ("sessions SET addr = 'x'", &open, "an invalid address"),
    ];
    for (damage, operation, expected) in damages {
        let scope = Scope::of(&store, "shop", damage);
        scope.open().await;
        scope.run(write(vec![start("a\n", dot(1, 1))])).await.unwrap();
        place.sql(&format!("UPDATE @{damage}")).await;
        let result = scope.run(operation.clone()).await;
        assert_matches!(&result, Err(StoreError::Corrupt(text)) if text.contains(expected), "{damage}: {result:?}");
    }
}

/// Goal: after an operator has deleted an invalid row, nodes do not find the store different for ever.
async fn the_checksum_recovers_from_a_deleted_row(place: Place) {
    let scope = place.connect().await;
    let session = scope.open().await;
    scope.run(write(vec![start("a", dot(1, 1))])).await.unwrap();
    let checksum = scope.renew(renewal(session, 1)).await.checksum;
    scope.run(write(vec![start("b", dot(1, 2))])).await.unwrap();
    place.sql("DELETE FROM @children WHERE serial = 2").await;
    scope.snapshot().await;
    assert_eq!(scope.renew(renewal(session, 2)).await.checksum, checksum);
}

async fn a_request_that_has_timed_out_is_not_sent(place: Place) {
    let scope = place.connect().await;
    let result = scope.store.run(&scope.name, write(vec![start("a", dot(1, 1))]), Duration::ZERO).await;
    assert_eq!(result.unwrap_err(), StoreError::Timeout);
    assert_eq!(scope.snapshot().await.rows, Some(Vec::new()));
}

async fn queued_requests_finish_after_the_last_clone_is_dropped(place: Place) {
    let scope = place.connect().await;
    let (sender, answer) = tokio::sync::oneshot::channel();
    let (exit_sender, exited) = tokio::sync::oneshot::channel::<()>();
    thread_local!(static ON_EXIT: std::cell::Cell<Option<tokio::sync::oneshot::Sender<()>>> = const { std::cell::Cell::new(None) });
    let done = Box::new(move |result| {
        ON_EXIT.set(Some(exit_sender));
        let _ = sender.send(result);
    });
    scope.queue(Operation::Close(1), done);
    drop(scope);
    assert_matches!(answer.await, Ok(Ok(Answer::Done)));
    assert!(tokio::time::timeout(PATIENCE, exited).await.is_ok(), "the thread did not end");
}
