//! Which roles may connect to PostgreSQL, and what the others are told.

use std::assert_matches;

use tokio::task::JoinSet;

use super::messages::{POLL, message};
use super::postgres::{GRANTS, administer, holding, service};
use super::rows_keys_and_sends::{number_key, putting};
use super::snapshots::{counts, structure};
use super::support::*;
use crate::error::StoreError;
use crate::proto::store::messages::{Changes, Scan};
use crate::proto::store::{Answer, Erased, Operation};
use crate::runtime::store::postgres::tests::{PRIMARY, admin, client, required};
use crate::runtime::store::{Store, schema};

/// Returns the text of the refusal that a connection gets, and checks that the attempt has created nothing.
async fn refusal(place: &Place, url: &str) -> String {
    let before = structure(place).await;
    let result = Store::connect(url).await;
    assert_eq!(structure(place).await, before);
    match result {
        Err(StoreError::Permission(text)) => text.to_string(),
        other => panic!("{other:?}"),
    }
}

/// Returns the SQL that an administrator runs who follows the text of a refusal.
fn advice(schema_name: &str, refusal: &str) -> String {
    let (explanation, grants) = refusal.split_at(refusal.find("GRANT").expect(refusal));
    if explanation.contains(&format!("`haulout store schema {schema_name}`")) {
        format!("{}{grants}", Store::schema_sql(schema_name).unwrap())
    } else {
        grants.to_owned()
    }
}

/// Uses something of each addition, in a scope that the dumps do not have.
async fn use_everything(store: &Store) {
    let scope = Scope::of(store, "shop", &unique_name());
    scope.accept().await;
    for operation in one_of_each_operation() {
        scope.run(operation).await.unwrap();
    }
    scope.load("receiver", 1).await;
    let (token, _) = scope.load("order/1", 1).await;
    let changes = Changes { sends: vec![message("receiver")], ..putting([(number_key(1), "1")]) };
    assert_eq!(scope.commit("order/1", token, 1, changes).await.carried.len(), 1);
    assert_eq!(scope.lines("order/1", 1).await, ["1"]);

    let poll = Operation::Poll { count_max: 1, counts_overdue: true, reports_outside: true, scan: Scan::default() };
    for operation in [poll, Operation::Move { retention: 1, count_max: 1 }, Operation::Sweep { scans: true }] {
        scope.run(operation).await.unwrap();
    }
    let erased = scope.run(Operation::Erase { floor: 0, slots: vec![(key("order/1"), token)], with_keys: true }).await;
    assert_matches!(&erased, Ok(Answer::Erased(all)) if *all == [Erased::Done]);
}

/// Method: the role has the documented rights on each old dump, and may create nothing.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_role_that_cannot_install_the_additions_is_refused_until_the_advice_is_followed() {
    for additions in 0..schema::ADDITIONS {
        let place = Place::postgres(PRIMARY);
        place.restore_with(additions).await;
        let url = service(&place).await;
        let text = refusal(&place, &url).await;
        assert!(text.contains("may not create") && text.contains("the database is unchanged"), "{text}");

        place.sql(&advice(&place.schema(), &text)).await;
        use_everything(&Store::connect(url).await.unwrap()).await;
    }
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_role_that_cannot_create_the_store_is_told_how_to_get_one() {
    let place = Place::postgres(PRIMARY);
    administer(&place, "CREATE ROLE NAME LOGIN PASSWORD 'test-password'").await;
    let url = place.url().replace("//haulout:", &format!("//{}:", place.schema()));
    place.sql(&advice(&place.schema(), &refusal(&place, &url).await)).await;
    use_everything(&Store::connect(url).await.unwrap()).await;
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn each_missing_right_is_named_with_the_grant_that_gives_it() {
    let place = Place::postgres(PRIMARY);
    place.connect().await;
    let url = service(&place).await;
    for (revoked, named) in [
        ("USAGE ON SCHEMA NAME", "may not use the schema"),
        ("SELECT ON @store", "the table store;"),
        ("UPDATE ON @slots", "the table slots;"),
        ("DELETE ON @state_kinds", "the table state_kinds;"),
        ("INSERT ON @wakes", "the table wakes;"),
        ("SELECT ON @sweep_cursors, @table_rows", "the table sweep_cursors and 1 more object;"),
        ("EXECUTE ON FUNCTION @commit_and_fetch", "the function commit_and_fetch;"),
        ("EXECUTE ON FUNCTION @update_children", "the function update_children;"),
        ("EXECUTE ON FUNCTION @key_tag", "the function key_tag;"),
        ("EXECUTE ON FUNCTION @carry_messages", "the function carry_messages;"),
    ] {
        administer(&place, &format!("REVOKE {revoked} FROM NAME, PUBLIC")).await;
        let text = refusal(&place, &url).await;
        assert!(text.contains(named) && text.matches("GRANT").count() == 1, "{text}");
        place.sql(&advice(&place.schema(), &text)).await;
        Store::connect(&url).await.unwrap();
    }
}

/// Method: the role may create tables. First it lacks a right on a table that exists, and then an installation would fail at the end
/// of its first addition, where it records that.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_role_that_could_install_a_part_leaves_nothing_behind() {
    for revoked in ["DELETE ON @wakes", "UPDATE ON @schema_additions"] {
        let place = Place::postgres(PRIMARY);
        place.restore_with(2).await;
        let url = service(&place).await;
        administer(&place, &format!("GRANT CREATE ON SCHEMA NAME TO NAME; REVOKE {revoked} FROM NAME")).await;
        let text = refusal(&place, &url).await;
        assert_eq!(place.number("SELECT last_addition::bigint FROM @schema_additions").await, 2);

        place.sql(&advice(&place.schema(), &text)).await;
        use_everything(&Store::connect(url).await.unwrap()).await;
    }
}

/// Method: an administrator owns the sequence of addition 4, and the service would own the function of addition 6 that reads it.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn the_owner_of_a_function_needs_the_right_on_its_sequence() {
    let place = Place::postgres(PRIMARY);
    place.restore_with(5).await;
    let url = service(&place).await;
    administer(&place, "GRANT CREATE ON SCHEMA NAME TO NAME").await;
    let text = refusal(&place, &url).await;
    assert!(text.contains("outside_messages_number_seq"), "{text}");
    place.sql(&advice(&place.schema(), &text)).await;
    use_everything(&Store::connect(&url).await.unwrap()).await;

    administer(&place, "REVOKE SELECT ON @outside_messages_number_seq FROM NAME").await;
    assert_eq!(refusal(&place, &url).await, text);
}

/// Goal: a function of the application is not taken for the one function of addition 7, whose name it has.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_function_of_the_application_hides_no_missing_addition() {
    let place = Place::postgres(PRIMARY);
    place.restore_with(6).await;
    place.sql("CREATE FUNCTION @carry_messages(text) RETURNS void LANGUAGE sql AS ''").await;
    use_everything(&Store::connect(place.url()).await.unwrap()).await;
    assert_eq!(
        place.number("SELECT last_addition::bigint FROM @schema_additions").await,
        i64::from(crate::runtime::store::schema::ADDITIONS)
    );
}

/// Method: the last role lacks the rights on all that a node never uses, among it a table and functions of the application.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn rights_count_however_a_role_has_got_them() {
    let closed = "REVOKE ALL ON ALL FUNCTIONS IN SCHEMA NAME FROM PUBLIC";
    let unused = "CREATE TABLE @users (); CREATE FUNCTION @probe() RETURNS void LANGUAGE sql AS ''; \
                  CREATE FUNCTION @other() RETURNS void LANGUAGE sql AS ''; \
                  REVOKE ALL ON FUNCTION @send, @send_if_exists, @check_token(bytea, bigint), @check_token(text, bigint) FROM NAME; \
                  REVOKE ALL ON @actor_rows, @schema_additions FROM NAME; REVOKE INSERT, UPDATE, DELETE ON @store FROM NAME";
    for grants in [
        format!("{closed}; {GRANTS}"),
        format!("{closed}; {}", GRANTS.replace("TO NAME", "TO PUBLIC")),
        format!("{closed}; CREATE ROLE NAME_all; GRANT NAME_all TO NAME; {}", GRANTS.replace("TO NAME", "TO NAME_all")),
        format!("{GRANTS}; {unused}; {closed}"),
    ] {
        let place = Place::postgres(PRIMARY);
        place.connect().await;
        administer(&place, &format!("CREATE ROLE NAME LOGIN PASSWORD 'test-password'; {grants}")).await;
        let url = place.url().replace("//haulout:", &format!("//{}:", place.schema()));
        use_everything(&Store::connect(url).await.expect(&grants)).await;
    }
}

/// Method: PgBouncer knows one user, so a setting of the database switches to the role, whose name needs quotes.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_role_behind_pgbouncer_is_refused_and_then_accepted() {
    let name = unique_name();
    let role = format!("\"App {name}\"");
    let in_database = |server: &str| format!("{}/{name}", required(server).strip_suffix("/haulout").unwrap());
    for sql in [format!("CREATE DATABASE {name}"), format!("CREATE ROLE {role}")] {
        admin().await.batch_execute(&sql).await.unwrap();
    }
    let administrator = client(&in_database(PRIMARY)).await;
    administrator.batch_execute(&format!("ALTER DATABASE {name} SET role = {role}")).await.unwrap();

    let url = in_database("HAULOUT_TEST_PGBOUNCER");
    let Err(StoreError::Permission(text)) = Store::connect(&url).await else { panic!("it was not refused") };
    administrator.batch_execute(&advice("haulout", &text)).await.unwrap();
    use_everything(&Store::connect(url).await.unwrap()).await;
}

/// Method: the role owns the schema. At the higher isolation level, a node that has waited for another can't see what that has created.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn many_nodes_of_an_ordinary_role_install_at_once() {
    for (isolation, additions) in [("read committed", 0), ("serializable", 0), ("serializable", 4)] {
        let place = Place::postgres(PRIMARY);
        let role = format!(
            "CREATE ROLE NAME LOGIN PASSWORD 'test-password'; GRANT CREATE ON DATABASE haulout TO NAME; \
             ALTER ROLE NAME SET default_transaction_isolation = '{isolation}'"
        );
        administer(&place, &role).await;
        place.sql(&format!("SET ROLE {}; {}", place.schema(), place.dump_with(additions))).await;

        let url = place.url().replace("//haulout:", &format!("//{}:", place.schema()));
        let stores = JoinSet::from_iter((0..12).map(|_| Store::connect(url.clone()))).join_all().await;
        let stores = Vec::from_iter(stores.into_iter().map(Result::unwrap));
        use_everything(&stores[0]).await;
    }
}

/// Method: an open transaction holds the lock that writers take, on every table. An installation whose locks conflict with that would wait.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn an_installation_takes_no_lock_that_conflicts_with_running_nodes() {
    let lock_all = "DO $$ DECLARE t text; BEGIN FOR t IN SELECT tablename FROM pg_tables WHERE schemaname = 'NAME' LOOP \
                    EXECUTE format('LOCK NAME.%I IN ROW EXCLUSIVE MODE', t); END LOOP; END $$; \
                    SELECT FROM @counter, @scopes, @sessions, @slots FOR UPDATE";
    for additions in 0..schema::ADDITIONS {
        let place = Place::postgres(PRIMARY);
        place.restore_with(additions).await;
        let _nodes = holding(&place, &lock_all.replace("NAME", &place.schema())).await;
        place.connect().await;
        let last_addition = place.number("SELECT last_addition::bigint FROM @schema_additions").await;
        assert_eq!(last_addition, i64::from(schema::ADDITIONS));
    }
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_role_that_only_reads_connects_as_a_tool() {
    for additions in [0, 2, schema::ADDITIONS] {
        let place = Place::postgres(PRIMARY);
        place.restore_with(additions).await;
        let url = service(&place).await;
        administer(&place, "REVOKE INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA NAME FROM NAME").await;
        refusal(&place, &url).await;

        let builder = Store::builder(&url).existing_only();
        let existing = counts(&builder.clone().connect().await.unwrap()).await;
        let snapshot = counts(&builder.connect_snapshot().await.unwrap()).await;
        let expected = counts(&place.connect().await.store).await;
        assert_eq!([existing, snapshot], [expected; 2], "with {additions} additions");
    }
}

/// Method: the store stays open throughout, and its role may create nothing.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn after_the_restore_of_an_old_backup_every_request_has_the_advice_until_it_is_followed() {
    let place = Place::postgres(PRIMARY);
    place.restore_with(1).await;
    place.connect().await;
    let scope = Scope::connect(service(&place).await).await;
    place.restore_over(1).await;
    administer(&place, GRANTS).await;

    let before = structure(&place).await;
    let Err(StoreError::Permission(text)) = scope.run(POLL).await else { panic!("it was not refused") };
    for operation in one_of_each_operation() {
        assert_eq!(scope.run(operation).await.unwrap_err(), StoreError::Permission(text.clone()));
    }
    assert_eq!(structure(&place).await, before);

    place.sql(&advice(&place.schema(), &text)).await;
    use_everything(&scope.store).await;
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_table_of_the_application_with_the_name_of_an_addition_is_left_alone() {
    for table in ["state_kinds", "schema_additions", "request_keys"] {
        let place = Place::postgres(PRIMARY);
        place.restore_with(0).await;
        place.sql(&format!("CREATE TABLE @{table} (name text)")).await;
        let before = structure(&place).await;
        let error = Store::connect(place.url()).await.unwrap_err().to_string();
        assert!(error.contains("another object has one of their names"), "{error}");
        assert_eq!(structure(&place).await, before);

        place.sql(&format!("ALTER TABLE @{table} RENAME TO renamed")).await;
        use_everything(&place.connect().await.store).await;
    }
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_dropped_function_is_named_and_hides_no_data_from_a_tool() {
    let place = Place::postgres(PRIMARY);
    place.restore_with(schema::ADDITIONS).await;
    let scope = place.connect().await;
    let expected = counts(&scope.store).await;
    place.sql("DROP FUNCTION @probe").await;
    for error in [scope.run(Operation::Probe).await.unwrap_err(), Store::connect(place.url()).await.unwrap_err()] {
        assert!(error.to_string().contains("lacks the function probe, although"), "{error}");
    }
    assert_eq!(counts(&Store::builder(place.url()).connect_snapshot().await.unwrap()).await, expected);
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn the_list_of_functions_is_that_of_the_schema() {
    let place = Place::postgres(PRIMARY);
    place.connect().await;
    let sql = format!("SELECT proname::text FROM pg_proc WHERE pronamespace = '{}'::regnamespace", place.schema());
    let rows = admin().await.query(&sql, &[]).await.unwrap();
    let mut installed = Vec::from_iter(rows.iter().map(|row| row.get::<_, &str>(0)));
    let mut listed = Vec::from_iter(schema::postgres_functions().into_iter().map(|(name, _)| name));
    listed.extend(schema::retired_functions());
    installed.sort_unstable();
    listed.sort_unstable();
    assert_eq!(listed, installed);
}

/// Goal: the next release can stop creating the retired functions, and a rollback from it still works.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_node_works_without_the_retired_functions() {
    let place = Place::postgres(PRIMARY);
    place.connect().await;
    for function in schema::retired_functions() {
        place.sql(&format!("DROP FUNCTION @{function}")).await;
    }
    let before = structure(&place).await;
    use_everything(&Store::connect(&place.url()).await.unwrap()).await;
    assert_eq!(structure(&place).await, before);
}
