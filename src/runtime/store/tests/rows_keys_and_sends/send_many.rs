//! The function `send_many` in PostgreSQL.

use super::postgres::role;
use crate::runtime::store::postgres::tests::{PRIMARY, client};
use crate::runtime::store::tests::postgres::administer;
use crate::runtime::store::tests::support::*;

/// The actor, the body, the key and the due time of some messages.
const ITEMS: &str = "(VALUES (1, '42', '{\"cents\": 5}'::jsonb, 'k', NULL::timestamptz), (2, 'é/', 'null', NULL, '2100-01-01 00:00+00'), \
                     (3, '42', '[1e2]', 'k', '-infinity')) items (n, actor, body, key, due)";

async fn accepting() -> (Place, Scope) {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    scope.accept().await;
    (place, scope)
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn it_stores_the_rows_that_send_would_in_their_order() {
    let (place, scope) = accepting().await;
    place.sql(&format!("SELECT @send('bank', 'order', actor, 'paid', body, key, due) FROM {ITEMS}")).await;
    place.sql("SELECT @send('bank', 'order', '7', 'paid')").await;
    let arrays = "bodies => array_agg(body), keys => array_agg(key), dues => array_agg(due)";
    place.sql(&format!("SELECT @send_many('bank', 'order', array_agg(actor), 'paid', {arrays}) FROM {ITEMS}")).await;
    place.sql("SELECT @send_many('bank', 'order', '{7}', 'paid', cluster => 'shop')").await;
    // An aggregate of no rows is NULL.
    place
        .sql(&format!(
            "SELECT @send_many('bank', 'order', array_agg(actor), 'paid', {arrays}) FROM {ITEMS} WHERE false"
        ))
        .await;

    let equal = "SELECT count(*) FROM @outside_messages a JOIN @outside_messages b ON b.number = a.number + 4 \
                 WHERE to_jsonb(a) - '{number,sent}'::text[] = to_jsonb(b) - '{number,sent}'::text[]";
    assert_eq!(place.number(equal).await, 4);
    let moved = scope.move_outside().await;
    assert_eq!((moved.count, moved.repeats, moved.conflicts.len()), (5, 3, 2));
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_bad_argument_fails_the_statement_and_names_its_item() {
    let (place, _scope) = accepting().await;
    let cases = [
        ("ARRAY['1', NULL], 'paid'", "must not be NULL (item 2 of 2, for the actor NULL)"),
        ("'{1,2}', 'paid', ARRAY['1', NULL]::jsonb[]", "must not be NULL (item 2 of 2, for the actor '2')"),
        ("ARRAY['1', repeat('x', 250), NULL], 'paid'", "has 256 bytes, and the limit is 255 (item 2 of 3"),
        (
            "'{1}', 'paid', ARRAY[to_jsonb(repeat('x', 65532))]",
            "the body has 65534 bytes, and the limit is 65533 (item 1",
        ),
        ("'[5:6]={1,2}', 'paid', keys => ARRAY['k', '']", "the key has 0 bytes, and must have 1 to 255 (item 2"),
        ("'{1,2}', 'paid', dues => '{infinity,NULL}'", "before the year 10000 (item 1"),
        ("'{1,2}', 'paid', keys => '{k}'", "as many items as actors, which has 2"),
        ("NULL, 'paid', '{1}'", "as many items as actors, which has 0"),
        ("'{}', 'payed'", "the kind 'order' has no request 'payed'"),
        ("'{1}', NULL", "must not be NULL"),
        ("'{1}', 'paid', cluster => 'other'", "or its cluster is unknown"),
    ];
    for (arguments, expected) in cases {
        let error = place.try_sql(&format!("SELECT @send_many('bank', 'order', {arguments})")).await.unwrap_err();
        assert!(error.contains("haulout: nothing was sent") && error.contains(expected), "{arguments}: {error}");
    }
    assert_eq!(place.number("SELECT count(*) FROM @outside_messages").await, 0);
}

/// Method: the role exists before the function is installed. It has the right on `send`, or only default privileges on new functions.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn its_installation_gives_it_the_rights_of_send() {
    let grants = [
        ("GRANT EXECUTE ON FUNCTION @send", true),
        ("ALTER DEFAULT PRIVILEGES IN SCHEMA NAME GRANT EXECUTE ON FUNCTIONS", false),
    ];
    for (grant, may_send) in grants {
        let (place, _scope) = accepting().await;
        let functions = "@check_outside, @move_many, @send_many, @read_rows_or_keys, @delete_row_ranges, @fetch_due, @read_left_out, \
                         @commit_and_fetch, @move_next";
        administer(&place, &format!("DROP FUNCTION {functions}; UPDATE @schema_additions SET last_addition = 7")).await;
        let user = client(&role(&place, grant).await).await;
        place.connect().await;

        let result = user.batch_execute(&place.expand("SELECT @send_many('bank', 'order', '{1}', 'paid')")).await;
        assert_eq!(result.is_ok(), may_send, "{grant}: {result:?}");
        assert_eq!(place.number("SELECT count(*) FROM @outside_messages").await, i64::from(may_send));
    }
}
