//! The tests that concern only PostgreSQL. The ignored ones need the servers of `.ci/postgres`.

mod connections;
mod locks;
mod urls;

use tokio_postgres::{Client, NoTls};

use super::settings::Settings;
use crate::runtime::store::variable;

pub(crate) fn required(name: &str) -> String {
    variable(name).unwrap_or_else(|| panic!("{name} is not set: run this test through .ci/postgres"))
}

/// Connects as the superuser, without haulout's pool.
pub(crate) async fn admin() -> Client {
    client(&required("HAULOUT_TEST_POSTGRES")).await
}

async fn client(url: &str) -> Client {
    let settings = Settings::read(url, |_| None).unwrap();
    let socket = tokio::net::TcpStream::connect((&*settings.hosts[0].name, settings.hosts[0].port)).await.unwrap();
    socket.set_nodelay(true).unwrap();
    let (client, io) = settings.login.connect_raw(socket, NoTls).await.unwrap();
    tokio::spawn(io);
    client
}

/// Returns the first value of a query's last row, as text.
async fn value(client: &Client, sql: &str) -> String {
    let row = client.simple_query(sql).await.unwrap().into_iter().rev().find_map(|message| match message {
        tokio_postgres::SimpleQueryMessage::Row(row) => Some(row),
        _ => None,
    });
    row.unwrap().get(0).unwrap_or_default().to_owned()
}

/// Waits until a query returns this value.
async fn await_value(client: &Client, sql: &str, expected: &str) {
    for _ in 0..3_000 {
        if value(client, sql).await == expected {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    panic!("{sql} did not become {expected}");
}
