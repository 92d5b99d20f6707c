//! A store whose tables are being restored.

use super::*;
use crate::runtime::store::postgres::restores::all_tables;

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn the_list_of_indexes_is_that_of_the_schema() {
    let store = Watched::new("").await;
    let sql = "SELECT string_agg(tablename || '.' || indexname, ' ' ORDER BY tablename, indexname) FROM pg_indexes WHERE schemaname = '@'";
    let mut listed = Vec::new();
    for (table, indexes) in all_tables() {
        listed.extend(indexes.iter().map(|index| format!("{table}.{index}")));
    }
    listed.sort();
    assert_eq!(store.value(sql).await, listed.join(" "));
    assert_eq!(
        store.value("SELECT count(*) FROM pg_tables WHERE schemaname = '@'").await,
        all_tables().count().to_string()
    );
}

/// Method: the store sends nothing between the drop and the moment when all but one index is back, so it sees no table missing.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn nothing_is_read_until_a_restore_has_created_the_last_index() {
    for server in [PRIMARY, PGBOUNCER] {
        let place = Place::postgres(server);
        place.restore_with(6).await;
        let scope = place.connect().await;
        let generation = async || match scope.run(Operation::ReadSlots(Vec::new())).await {
            Ok(Answer::Slots { generation, .. }) => generation,
            other => panic!("{other:?}"),
        };
        let before = generation().await;
        assert_eq!(generation().await, before);
        place.sql(&format!("DROP SCHEMA {} CASCADE", place.schema())).await;
        place.restore_with(6).await;
        place.sql("ALTER TABLE @table_rows DROP CONSTRAINT table_rows_pkey").await;

        let incomplete = StoreError::Incomplete("table_rows_pkey".into());
        for operation in one_of_each_operation() {
            assert_eq!(scope.run(operation).await.unwrap_err(), incomplete);
        }
        assert_eq!(Store::connect(place.url()).await.unwrap_err(), incomplete);
        assert_eq!(Store::builder(place.url()).connect_snapshot().await.unwrap_err(), incomplete);

        place.sql("ALTER TABLE @table_rows ADD CONSTRAINT another_name PRIMARY KEY (table_id, key)").await;
        assert_ne!(generation().await, before);
        for operation in one_of_each_operation() {
            scope.run(operation).await.unwrap();
        }
    }
}
