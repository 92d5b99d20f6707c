//! The SQL that a release has added, as its callers use it.

mod v0_1_3;
mod v0_1_4;
mod v0_1_5;
mod v0_2_0;

use released_stored::databases::{Postgres, connect};
use tokio_postgres::Client;

/// Creates a role that may use the schema and has one more right, and connects as that role.
async fn connect_with_right(postgres: &Postgres, right: &str) -> Client {
    let url = postgres.create_role().await;
    postgres.execute(&format!("GRANT {right} TO @role")).await;
    connect(&url).await
}
