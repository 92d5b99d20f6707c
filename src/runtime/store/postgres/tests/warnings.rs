//! What a store logs about a database that limits it. Each case runs in a process of its own, which can have a global subscriber.

use std::process::Command;

use super::{PRIMARY, admin, client, required};
use crate::ChildId;
use crate::actor::StoredRow;
use crate::proto::store::row_keys;
use crate::runtime::store::tests::support::*;
use crate::runtime::store::{Store, variable};

/// Returns what [`connects_and_writes_a_row`] prints.
fn output_with(url: &str) -> String {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--nocapture", "connects_and_writes_a_row"]);
    let output = command.env("HAULOUT_TEST_WARNINGS", url).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The other process. It does nothing in a normal run of the tests.
#[tokio::test]
async fn connects_and_writes_a_row() {
    let Some(url) = variable("HAULOUT_TEST_WARNINGS") else { return };
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).init();
    let store = Store::connect(url).await.unwrap();
    println!("started");

    let actor = ChildId::new("room/Łódź").unwrap();
    let mut key = Vec::new();
    row_keys::write_unsigned(&mut key, 1);
    let row = [StoredRow::new(actor.clone(), "room", "lines", &key, "\"thanks 🙂\"").unwrap()];
    let rows = store.rows("shop", "chat");
    if rows.put(&actor, "state", &row).await.is_ok() {
        assert_eq!(rows.page(None, None).await.unwrap(), row);
        println!("the row is saved");
    }
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_store_warns_at_its_start_of_an_encoding_that_cannot_hold_every_row() {
    for (encoding, holds_all) in [("UTF8", true), ("SQL_ASCII", true), ("LATIN1", false), ("WIN1252", false)] {
        let name = unique_name();
        let create = format!("CREATE DATABASE {name} ENCODING '{encoding}' LOCALE 'C' TEMPLATE template0");
        admin().await.batch_execute(&create).await.unwrap();
        let url = format!("{}/{name}", required(PRIMARY).rsplit_once('/').unwrap().0);
        let output = output_with(&url);
        let (at_start, _) = output.split_once("started").unwrap();
        assert_eq!(at_start.matches("encoding is not UTF8").count(), usize::from(!holds_all), "{output}");
        assert_eq!(output.contains("the row is saved"), holds_all, "{output}");
        if holds_all {
            let view = "SELECT actor || ' ' || (value #>> '{}') FROM haulout.actor_rows";
            assert_eq!(super::value(&client(&url).await, view).await, "Łódź thanks 🙂");
        }
    }
}

/// Method: the grant is what a function has by default, and so after a restore with `--no-acl`.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_store_warns_if_every_role_may_send() {
    const WARNING: &str = "every role that may use the schema can send";
    let place = Place::postgres(PRIMARY);
    assert!(!output_with(&place.url()).contains(WARNING));
    place.sql("GRANT EXECUTE ON FUNCTION @send TO PUBLIC").await;
    assert_eq!(output_with(&place.url()).matches(WARNING).count(), 1);
}
