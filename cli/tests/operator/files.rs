//! The files that the program reads, in the encodings in which people save them, and files that are far too large.

use serde_json::json;

use crate::cluster::{Cluster, KEY};
use crate::lines::exported;
use crate::rows::await_notes;

/// Returns a text with CRLF and a byte order mark: in UTF-8, and in UTF-16 with both byte orders.
fn saved_on_windows(text: &str) -> [Vec<u8>; 3] {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    [text.into(), little, big]
}

fn write(cluster: &Cluster, file: &str, contents: impl AsRef<[u8]>) {
    std::fs::write(cluster.folder.join(file), contents).unwrap();
}

#[tokio::test]
async fn an_export_is_imported_alike_in_each_encoding() {
    let cluster = Cluster::without_nodes();
    write(&cluster, "state", json!({"type": "state", "scope": "bank", "id": "海豹/🦭", "value": "é"}).to_string());
    cluster.run("haulout store import state && haulout store export > backup").await.expect(0, &["states: 1"]);
    let expected = exported(&cluster, "sqlite:store.db").await;
    let backup = std::fs::read_to_string(cluster.folder.join("backup")).unwrap();
    for (number, bytes) in saved_on_windows(&backup).into_iter().enumerate() {
        write(&cluster, "saved", bytes);
        let url = format!("sqlite:{number}.db");
        cluster.run(&format!("haulout store import saved --store {url}")).await.expect(0, &["states: 1"]);
        assert_eq!(exported(&cluster, &url).await, expected);
    }
}

/// Method: the configuration names the key file, and the node answers only a client that has its key. The child echoes what it gets.
#[tokio::test]
async fn a_configuration_a_key_and_a_request_are_read_alike_in_each_encoding() {
    let cluster = Cluster::start(&[("node-a", "jobs")]).await;
    cluster.run("haulout start mirror echo --raw").await.expect(0, &[]);
    let configs = saved_on_windows("# Café\n[security]\nfile = 'keys'\n");
    let keys = saved_on_windows(&format!("# Clé\n{KEY}\n"));
    let requests = saved_on_windows("{\n  \"name\": \"海豹\"\n}\n");
    for ((config, keys), request) in configs.into_iter().zip(keys).zip(requests) {
        write(&cluster, "node.toml", config);
        write(&cluster, "keys", keys);
        write(&cluster, "request", &request);
        let call = r#"haulout --config node.toml --seed "$HAULOUT_SEEDS" call mirror any @request"#;
        assert_eq!(cluster.json(call).await, json!({"name": "海豹"}));

        cluster.run(&format!("{call} --raw > reply")).await.expect(0, &[]);
        assert_eq!(std::fs::read(cluster.folder.join("reply")).unwrap(), request, "--raw converts nothing");
    }
}

#[tokio::test]
async fn a_message_may_be_utf_16() {
    let mut cluster = Cluster::without_nodes();
    cluster.add("node-a", "diaries").await;
    let [_, little_endian, _] = saved_on_windows("{\"text\": \"海豹\"}\n");
    write(&cluster, "message", little_endian);
    cluster.run("haulout messages send diary/ann write @message").await.expect(0, &["is stored"]);
    await_notes(&cluster, r#"[[1,"海豹"]]"#).await;
}

#[tokio::test]
async fn an_endless_file_is_refused_by_name() {
    let cluster = Cluster::without_nodes();
    let limit = |mib: u32| format!("is larger than the limit of {mib} MiB");
    let root = "postgres://127.0.0.1:1/shop?sslrootcert=/dev/zero";
    for (line, phrase) in [
        ("haulout status --config /dev/zero", format!("/dev/zero {}", limit(4))),
        ("HAULOUT_SECURITY_FILE=/dev/zero haulout status --seed 127.0.0.1:1", format!("/dev/zero: it {}", limit(1))),
        ("haulout messages send account/ann open @/dev/zero", format!("/dev/zero {}", limit(128))),
        (&format!("haulout store export --store '{root}'"), format!("the file in sslrootcert {}", limit(16))),
        ("haulout store import /dev/zero", "/dev/zero is not text".into()),
    ] {
        cluster.run(line).await.expect(2, &[&phrase]);
    }
}
