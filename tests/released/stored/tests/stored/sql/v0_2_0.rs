//! The SQL of 0.2.0: `send_many` with its documented grant.

use haulout::Store;
use released_stored::v0_2_0::many_messages::{self, await_delivery, future_payments, payments};
use released_stored::v0_2_0::{RELEASE, node};

use super::connect_with_right;

/// Method: the role gets its right on the schema of 0.2.0, and sends after today's code has upgraded that.
#[tokio::test(flavor = "multi_thread")]
async fn a_role_with_the_grant_on_send_many_uses_every_argument() {
    let postgres = RELEASE.restore_postgres().await;
    let sender = connect_with_right(&postgres, "EXECUTE ON FUNCTION @schema.send, @schema.send_many").await;
    let store = Store::connect(&postgres.url).await.unwrap();
    let send = format!("SELECT {}.send_many", postgres.schema);
    let bodies = r#"ARRAY['{"cents": 7}', '{"cents": 8}']::jsonb[]"#;
    let dues = "'{NULL, 2096-10-02 07:06:40+00}'";
    for sql in [
        format!("{send}('tills', 'till', '{{dora, dora}}', 'paid', {bodies}, '{{a, b}}', {dues}, 'haulout')"),
        format!(
            "{send}(scope => 'tills', kind => 'till', request => 'paid', actors => '{{dora, emil}}', bodies => {bodies}, \
             keys => '{{a, NULL}}', dues => NULL, cluster => NULL)"
        ),
        format!("{send}('tills', 'till', '{{finn, finn}}', 'paid', {bodies})"),
    ] {
        sender.batch_execute(&sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }

    let supervisor = many_messages::start(&store).await;
    await_delivery(&store).await;
    assert_eq!(payments(&store, "dora").await, [7]);
    assert_eq!(payments(&store, "emil").await, [8]);
    assert_eq!(payments(&store, "finn").await, [7, 8]);
    // The dump has the other two.
    assert_eq!(future_payments(&store).await, [3, 6, 8]);
    node::leave(supervisor).await;
}
