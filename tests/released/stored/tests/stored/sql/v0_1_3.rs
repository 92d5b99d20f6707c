//! The SQL functions of 0.1.3 still exchange messages with today's node.

use haulout::Store;
use released_stored::databases::Postgres;
use released_stored::v0_1_3::bank::{self, Account, CLUSTER, Open, PAST, SCOPE, pending, saved};
use released_stored::waiting::{LONG, until};
use tokio_postgres::{Client, Row};

/// Calls functions as the run of the child `auditor` on a node of 0.1.3 does.
struct Auditor {
    client: Client,
    schema: String,
    token: i64,
    number: i64,
}

impl Auditor {
    async fn call(&self, function: &str, arguments: &str) -> Vec<Row> {
        let common = format!("(SELECT id FROM {}.store), 1, '{CLUSTER}', '{SCOPE}'", self.schema);
        let sql = format!("SELECT * FROM {}.{function}({common}, {arguments})", self.schema);
        self.client.query(&sql, &[]).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"))
    }

    /// Saves the state 7 and fetches. Returns the verdict and the fetched rows.
    async fn commit(&mut self, done: &str, sent: &str) -> (i64, Vec<Row>) {
        self.number += 1;
        let Auditor { token, number, .. } = *self;
        let arguments = format!(
            "'{{auditor}}', '{{{token}}}', '{{{number}}}', '{{0}}', '{{f}}', ARRAY['\\x07'::bytea], '{{NULL}}', '{{t}}', '{{t}}', \
             '{{NULL}}', '{{}}', 256, 65536, {done}, '{{}}', '{{}}', '{{}}', '{{}}', '{{}}', '{{}}', {sent}"
        );
        let mut rows = self.call("commit_messages", &arguments).await;
        (rows.remove(0).get::<_, Vec<i64>>("_verdicts")[0], rows)
    }
}

const NONE_DONE: &str = "'{}', '{}'";
const NONE_SENT: &str = "'{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}'";

/// Method: the auditor takes a message of today's node, and acknowledges it with one to an idle actor that was due long ago. It sends no
/// knock, so today's node must find that one in the store.
#[tokio::test(flavor = "multi_thread")]
async fn the_functions_of_0_1_3_exchange_messages_with_todays_node() {
    let Postgres { client, schema, url } = Postgres::unused().await;
    let store = Store::connect(url).await.unwrap();
    let supervisor = bank::start(&store, true).await;
    supervisor.actor::<Account>("alice").call(Open {}).within(LONG).await.unwrap();
    until("the node is idle", async || pending(&store).await.len() == 3).await;

    let mut auditor = Auditor { client, schema, token: 0, number: 0 };
    let load = "1, 0, '{auditor}', '{NULL}', '{NULL}', '{1}', '{NULL}', '{NULL}', '{NULL}', '{}', '{}'";
    auditor.token = auditor.call("load_states_with_kinds", load).await[0].get::<_, Vec<i64>>("_verdicts")[0];
    let (verdict, fetched) = auditor.commit(NONE_DONE, NONE_SENT).await;
    let columns = |row: &Row| (row.get("m_name"), row.get("m_body"), row.get("m_attempts"));
    assert_eq!(
        (verdict, Vec::from_iter(fetched.iter().map(columns))),
        (1, vec![(b"credit".to_vec(), vec![2_u8], 1_i64)])
    );

    let id: String = fetched[0].get::<_, &[u8]>("m_id")[4..].iter().map(|byte| format!("{byte:02x}")).collect();
    let done = format!("'{{1}}', ARRAY['\\x{id}'::bytea]");
    let sent = format!(
        "'{{1}}', ARRAY['\\x{:016x}{:016x}00000000'::bytea], '{{account/dora}}', '{{NULL}}', '{{credit}}', ARRAY['\\x05'::bytea], \
         '{{{PAST}000000}}', ARRAY(SELECT spec FROM {}.wakes WHERE target = 'account/carol')",
        auditor.token,
        auditor.number + 1,
        auditor.schema,
    );
    assert_eq!(auditor.commit(&done, &sent).await.0, 1);
    until("it arrives", async || pending(&store).await.len() == 2).await;
    assert_eq!(saved(&store, "dora").await, Some(Account { cents: 5, credits: [(5, 1)].into() }));
    assert_eq!(auditor.commit(&done, NONE_SENT).await.0, -3, "a message is acknowledged only once");

    // An operator's change through today's code supersedes that run too.
    let states = store.saved_states(CLUSTER, SCOPE);
    assert_eq!(states.get("auditor").await.unwrap().unwrap().decode(), Ok(7_u8));
    assert_eq!((states.delete("auditor").await, auditor.commit(NONE_DONE, NONE_SENT).await.0), (Ok(true), -3));
}
