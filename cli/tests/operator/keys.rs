//! `keys`, and the deletes that take keys along.

use rustix::process::Signal;
use serde_json::json;

use crate::cluster::{Cluster, has, until};
use crate::guide::follow;
use crate::rows::await_notes;

#[tokio::test]
async fn a_deleted_message_is_sent_again_once_its_key_is_freed() {
    let mut cluster = Cluster::without_nodes();
    cluster.add("node-a", "diaries").await;
    cluster.run(r#"haulout messages send diary/ann write '{"text": 7}' --key note-1"#).await.expect(0, &[]);
    cluster.run(r#"haulout call --actor diary/bob write '{"text": "a"}' --key note-1"#).await.expect(0, &[]);
    until("it has failed", async || has(&cluster.run("haulout messages list").await.text, "expected a string")).await;
    let deleted = cluster.run("haulout messages delete --child diary/ann").await;
    deleted.expect(0, &["Idempotency keys stay", "haulout keys delete"]);

    follow(&cluster, "haulout keys list --child diary/ann").await.expect(0, &["diary/ann message", "note-1"]);
    let first = cluster.json("haulout keys list --limit 1").await;
    assert_eq!([&first["more"], &first["keys"][0]["hex"]], [&json!(true), &json!("6e6f74652d31")]);
    follow(&cluster, "haulout keys delete diary/ann note-1").await.expect(0, &["Deleted 1 key of diary/ann"]);
    cluster.run(r#"haulout messages send diary/ann write '{"text": "hello"}' --key note-1"#).await.expect(0, &[]);
    await_notes(&cluster, r#"[[1,"hello"]]"#).await;
    for (line, code, phrase) in [
        ("delete diary/eve note-1", 3, "has no such key"),
        ("delete diary/bob 6e6f74652d31 xy --hex-keys", 2, "none was deleted"),
        ("delete diary/bob 6e6f74652d31 00 --hex-keys", 1, "Not found: 00"),
        ("list --child diary/bob", 0, "No key was found"),
    ] {
        cluster.run(&format!("haulout keys {line}")).await.expect(code, &[phrase]);
    }
}

#[tokio::test]
async fn only_a_delete_with_keys_takes_them_along() {
    let mut cluster = Cluster::without_nodes();
    cluster.add("node-a", "diaries").await;
    for name in ["ann", "bob", "eve"] {
        cluster
            .run(&format!(r#"haulout call --actor diary/{name} write '{{"text": "a"}}' --key k"#))
            .await
            .expect(0, &[]);
    }
    follow(&cluster, "haulout delete diary/ann --with-keys").await.expect(0, &["its keys are deleted"]);
    cluster.run("haulout delete diary/bob").await.expect(0, &[]);
    assert_eq!(cluster.json("haulout keys list").await["keys"].as_array().unwrap().len(), 2);
    cluster.end("node-a", Signal::TERM).await;
    for (name, code) in [("bob", 0), ("eve", 0), ("eve", 3)] {
        cluster.run(&format!("haulout state delete diary/{name} --with-keys")).await.expect(code, &[]);
    }
    cluster.run("haulout keys list").await.expect(0, &["No key was found"]);
}
