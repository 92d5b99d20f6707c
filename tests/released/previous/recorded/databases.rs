//! The connection strings, and the SQL function `check_token`.

use std::env;

use haulout::Store;
use released_stored::databases::{Directory, Postgres, postgres_port};
use released_stored::waiting::LONG;

use crate::jobs::{self, Count, job};
use crate::lines;

#[tokio::test]
async fn every_connection_string_connects() {
    let directory = Directory::create();
    let server = env::var("HAULOUT_TEST_POSTGRES_DIR").expect("this runs under .ci/postgres");
    for line in lines("connections.txt") {
        let url = line.replace("{port}", &postgres_port().to_string()).replace("{server}", &server);
        let store = Store::connect(url.replace("{dir}", directory.0.to_str().unwrap())).await;
        assert!(store.is_ok(), "{line}: {store:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_token_accepts_only_the_current_token() {
    let Postgres { client, schema, url } = Postgres::unused().await;
    let supervisor = jobs::start(&url).await;
    supervisor.start_child(job("billing").exclusive().unwrap()).running(LONG).await.unwrap();
    for id in ["job-1", "billing"] {
        let token = supervisor.child(id).call(Count { by: 1 }).within(LONG).await.unwrap().token as i64;
        for argument in [format!("'{id}'"), format!("'{id}'::text"), format!("'{id}'::bytea")] {
            let sql = format!("SELECT {schema}.check_token({argument}, $1)");
            client.execute(&sql, &[&token]).await.unwrap();
            let refused = client.execute(&sql, &[&(token - 1)]).await.unwrap_err();
            assert_eq!(refused.code().map(|code| code.code()), Some("HL003"), "{refused}");
        }
    }
}
