//! Databases that 0.1.2 has written, the connection strings that it accepts, and the SQL function `check_token`.

use std::{env, fs, process};

use haulout::{ChildId, Store};
use tokio::net::TcpStream;
use tokio_postgres::{Client, Config, NoTls};

use crate::service::{self, Count, Directory, LONG, ROOT, job};

fn server() -> String {
    env::var("HAULOUT_TEST_POSTGRES").expect("this runs under .ci/postgres")
}

fn port() -> u16 {
    server().parse::<Config>().unwrap().get_ports()[0]
}

/// Returns a connection of the test's own, the name of an unused schema, and the URL of a store in it.
pub(crate) async fn postgres(name: &str) -> (Client, String, String) {
    let socket = TcpStream::connect(("127.0.0.1", port())).await.unwrap();
    let (client, connection) = server().parse::<Config>().unwrap().connect_raw(socket, NoTls).await.unwrap();
    tokio::spawn(connection);
    let schema = format!("{name}_{}", process::id());
    (client, schema.clone(), format!("{}?schema={schema}", server()))
}

fn dump(back_end: &str) -> String {
    fs::read_to_string(format!("{ROOT}/tests/store/{back_end}-1.sql")).unwrap()
}

/// Reads the children and the state of a dump, and writes a state.
async fn use_dump(url: &str) {
    let store = Store::connect(url).await.unwrap();
    let children = store.export_children("shop", "bank").await.unwrap();
    let mut arguments: Vec<_> = children.iter().map(|child| child.spec().unwrap().spec().args.to_vec()).collect();
    arguments.sort();
    assert_eq!(arguments, [&b"\0\xff"[..], b"args"]);
    let states = store.saved_states("shop", "bank");
    assert_eq!(states.get("account").await.unwrap().unwrap().decode::<u8>(), Ok(7));
    states.put(&ChildId::new("account").unwrap(), vec![8]).await.unwrap();
    assert_eq!(states.get("account").await.unwrap().unwrap().decode::<u8>(), Ok(8));
}

#[tokio::test]
async fn the_dump_of_sqlite_opens_and_keeps_its_version() {
    let dir = Directory::new("dump");
    let database = rusqlite::Connection::open(dir.0.join("store.db")).unwrap();
    database.execute_batch(&dump("sqlite")).unwrap();
    use_dump(&format!("sqlite:{}/store.db", dir.0.display())).await;
    assert_eq!(database.query_row("SELECT version FROM haulout_store", [], |row| row.get(0)), Ok(1));
}

#[tokio::test]
async fn the_dump_of_postgres_opens_and_keeps_its_version() {
    let (client, schema, url) = postgres("dumped").await;
    client.batch_execute(&dump("postgres").replace("dumped_schema", &schema)).await.unwrap();
    use_dump(&url).await;
    let row = client.query_one(&format!("SELECT version FROM {schema}.store"), &[]).await.unwrap();
    assert_eq!(row.get::<_, i32>(0), 1);
}

#[tokio::test]
async fn every_connection_string_connects() {
    assert_connect("urls", include_str!("../../files/0.1.2/connections.txt")).await;
}

pub(crate) async fn assert_connect(directory: &str, urls: &str) {
    let (dir, server_dir) = (Directory::new(directory), env::var("HAULOUT_TEST_POSTGRES_DIR").unwrap());
    for line in urls.lines().filter(|line| !line.starts_with('#')) {
        let url = line.replace("{port}", &port().to_string()).replace("{server}", &server_dir);
        let store = Store::connect(url.replace("{dir}", dir.0.to_str().unwrap())).await;
        assert!(store.is_ok(), "{line}: {store:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_token_accepts_only_the_current_token() {
    let (client, schema, url) = postgres("fenced").await;
    let supervisor = service::start(&url).await;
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
