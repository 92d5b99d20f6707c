//! What the program does with unusual clusters and wrong input.

mod investigating;

use rustix::process::Signal;

use crate::cluster::{Cluster, has, until};
use crate::service::JOBS;

async fn one_node() -> Cluster {
    Cluster::start(&[("node-a", "jobs")]).await
}

#[tokio::test]
async fn mistakes_get_an_exit_code_and_the_remedy() {
    let cluster = one_node().await;
    for (line, code, phrase) in [
        ("haulout describe nobody", 3, "no child with this id"),
        ("haulout terminate nobody --json", 3, r#""exit_code":3"#),
        ("haulout drain node-x", 3, "the members are node-a"),
        ("haulout children --node node-x", 3, "no member is named node-x"),
        ("haulout plan --with node-a", 5, "is a member already"),
        ("haulout status --scope job", 3, "only jobs"),
        (r#"haulout start new job '{"target": "x", "eror": "y"}'"#, 5, "unknown field `eror`"),
        (r#"haulout start new job '{"target": 1}'"#, 5, "field `target`"),
        ("haulout start new job \"{'target': 1}\"", 2, "plain double quotes"),
        ("haulout start new jbo", 5, "the kinds are echo, job"),
        ("haulout start new echo", 5, "add --raw"),
        (r#"haulout start job-1 job '{"target": "other"}'"#, 5, "add --update to replace that (other arguments)"),
        (r#"haulout call job-1 count '{"by": "x"}'"#, 5, "field `by`"),
        ("env -i PATH=\"$PATH\" haulout status", 2, "give --config FILE or --seed"),
        ("HAULOUT_CLUSTER=other haulout status", 5, "it belongs to"),
        (
            "HAULOUT_SECURITY_KEYS=Hx4dHBsaGRgXFhUUExIREA8ODQwLCgkIBwYFBAMCAQA= haulout delete x -s jobs",
            5,
            "the keys differ",
        ),
        ("env -u HAULOUT_SECURITY_KEYS haulout status", 5, "it has a keyring"),
        ("haulout events --since x --json", 2, "like 15m"),
        ("haulout state get job-1 --store sqlite:typo.db", 2, "there is no SQLite file typo.db"),
        ("HAULOUT_CLUSTER=other haulout store export", 3, "nothing of the cluster other"),
        ("haulout store export | HAULOUT_CLUSTER=other haulout store import -", 2, "is of the cluster \"haulout\""),
        ("haulout --json bogus", 2, r#""exit_code":2"#),
        ("haulout store export | head -n 3 | haulout store import -", 2, "is cut off"),
    ] {
        cluster.run(line).await.expect(code, &[phrase]);
    }
}

#[tokio::test]
async fn odd_text_is_shown_whole_and_stays_text() {
    let cluster = one_node().await;
    let id = r#""$(printf 'a\033[2J\nb')""#;
    let long = "x".repeat(255);
    cluster
        .run(&format!(r#"haulout start {id} job '{{"target": "", "error": "red \u001b[31m"}}'"#))
        .await
        .expect(0, &[]);
    cluster
        .run(&format!("haulout start {long} echo --raw && haulout start --hex ff00 echo --raw"))
        .await
        .expect(0, &["bytes:%FF%00"]);
    until("it is failing", async || {
        has(&cluster.run("haulout status").await.text, r"bytes:a%1B%5B2J%0Ab is failing: red \u{1b}[31m")
    })
    .await;
    cluster.run(&format!("haulout describe {id}")).await.expect(0, &[r"failed: red \u{1b}[31m (", "times)"]);
    // An id is never wrapped, so this table is wider than `run` allows.
    cluster.run("haulout children > table").await.expect(0, &[]);
    let table = std::fs::read_to_string(cluster.folder.join("table")).unwrap();
    assert!(table.lines().any(|line| line.starts_with(&format!("{long}  echo "))), "{table}");
    assert!(!table.contains('\x1b'), "{table}");
    assert_eq!(cluster.json("haulout children b").await["children"][0]["id"], "a\x1b[2J\nb");
    cluster.run("haulout children --limit 2").await.expect(0, &["--limit leaves out 31 children"]);
    cluster.run("printf 'some bytes' | haulout call --hex ff00 any - --raw").await.expect(0, &["some bytes"]);
    let log = cluster.log("node-a");
    assert!(!log.contains('\x1b') && log.contains(r"child=a\u{1b}[2J\nb") && !log.contains("scope-"), "{log}");
    assert_eq!(log.matches(" settled").count(), 1, "{log}");
}

/// Method: each child's arguments have another length, which shows that the right one was found.
#[tokio::test]
async fn every_printed_id_can_be_passed_back() {
    let cluster = one_node().await;
    let client = cluster.client("jobs").await;
    let mut ids: [&[u8]; 9] = [b"\xff", b"0xff", b"bytes:%FF", b"a\nb", br"a\nb", b"--json", b"-100", b"\0", b" x"];
    ids.sort();
    for (number, id) in ids.into_iter().enumerate() {
        client.start_child(haulout::ChildSpec::raw(id, "echo", vec![0; number]).unwrap()).await.unwrap();
    }
    let printed = cluster.run("haulout children --kind echo -q").await.text;
    assert_eq!(printed.lines().count(), ids.len());
    for (number, id) in printed.lines().enumerate() {
        let child = cluster.json(&format!("haulout describe '{id}'")).await;
        assert_eq!(child["spec"]["argument_bytes"], number, "{id}");
        let again = cluster.run(&format!("haulout describe --json -- '{}'", child["id"].as_str().unwrap())).await;
        again.expect(0, &[&format!(r#""argument_bytes":{number}"#)]);
    }
    for id in ["0xff", "bytes:%FF"] {
        assert_eq!(cluster.json(&format!("haulout describe --hex {id}")).await["id"], "bytes:%FF");
    }
}

#[tokio::test]
async fn the_configuration_may_be_a_table_in_a_services_file() {
    let cluster = Cluster::without_nodes();
    for (text, phrase) in [
        ("cluster = 'reef'", "not \"reef\""),
        (
            "port = 80\ncluster = 1\n[haulout]\ncluster = 'reef'\n[haulout.limits]\nscopes_max = 9\n[log]",
            "not \"reef\"",
        ),
        ("\u{feff}[haulout]\r\ncluster = 'reef'\r\n", "not \"reef\""),
        ("port = 80\n[haulout]\nclustre = 'reef'", "line 3"),
    ] {
        std::fs::write(cluster.folder.join("service.toml"), text).unwrap();
        let line = concat!(
            "haulout --config service.toml store import ",
            env!("CARGO_MANIFEST_DIR"),
            "/tests/exports/1.jsonl"
        );
        cluster.run(line).await.expect(2, &[phrase]);
    }
}

#[tokio::test]
async fn a_delete_removes_a_child_with_its_state() {
    let cluster = one_node().await;
    for (id, is_running) in [("job-1", true), ("job-2", false)] {
        cluster.run(&format!(r#"haulout call {id} count '{{"by": 1}}'"#)).await.expect(0, &[r#""total": 1"#]);
        if !is_running {
            cluster.run(&format!("haulout terminate {id}")).await.expect(0, &[]);
        }
        cluster.run(&format!("haulout state get {id}")).await.expect(0, &["total"]);
        cluster.run(&format!("haulout delete {id}")).await.expect(0, &["its saved state are gone"]);
        cluster
            .run(&format!("haulout describe {id}"))
            .await
            .expect(0, &["does not exist any more", "saved state none"]);
        cluster.run(&format!("haulout state get {id}")).await.expect(3, &[]);
    }
}

#[tokio::test]
async fn a_closed_pipe_ends_the_program_quietly() {
    let cluster = one_node().await;
    for (line, code) in [
        ("status", 0),
        ("children --json", 0),
        ("events --follow", 0),
        ("completions bash", 0),
        ("store schema", 0),
        ("store export", 0),
        ("metrics node-a", 0),
        ("plan --without node-a", 1),
    ] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = cluster.shell(&format!("haulout {line}"));
        let child = command.stdout(writer).stderr(std::process::Stdio::piped()).spawn().unwrap();
        let output = crate::cluster::soon(line, child.wait_with_output()).await.unwrap();
        assert_eq!((output.status.code(), &output.stderr[..]), (Some(code), &b""[..]), "{line}");
    }
}

#[tokio::test]
async fn scopes_are_found_on_any_node_and_drained_together() {
    let cluster = Cluster::start(&[("node-a", "jobs,mail"), ("node-b", "jobs,mail,reports")]).await;
    cluster.run("haulout children").await.expect(2, &["--scope: jobs, mail or reports"]);
    cluster.run("haulout status").await.expect(0, &["Scope jobs: 30", "Scope mail: 30", "Scope reports: 0"]);
    cluster.run("haulout start one echo --raw --scope reports").await.expect(0, &[]);
    cluster.run("haulout plan --without node-a").await.expect(0, &["In jobs", "In mail", "In reports, 0 children"]);
    cluster.run("haulout drain node-a").await.expect(0, &["node-a is drained"]);
    for scope in ["jobs", "mail"] {
        let line = format!("haulout children --scope {scope} --node node-b --condition running");
        until("all have moved", async || {
            cluster.json(&line).await["matched"].eq(&JOBS).then_some(()).ok_or(line.clone())
        })
        .await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn the_history_outlives_a_deploy_and_a_paused_node_is_named() {
    let mut cluster = Cluster::start(&[("node-a", "jobs"), ("node-b", "jobs")]).await;
    let (id, _) = cluster.places().await.into_iter().find(|(_, node)| node == "node-b").unwrap();
    cluster.run(&format!("haulout restart {id}")).await.expect(0, &[]);
    cluster.end("node-b", Signal::TERM).await;
    cluster.add("node-c", "jobs").await;
    cluster.settle(JOBS).await;
    cluster
        .run(&format!("haulout describe {id}"))
        .await
        .expect(0, &["node-b was told to restart by ana@", "moved here from node-b"]);
    cluster.run("haulout events").await.expect(0, &["node-b left", "node-c joined, with version 1.4.0"]);

    cluster.signal("node-c", Signal::STOP);
    let status = cluster.run("haulout status --scope jobs").await;
    assert!(
        has(&status.text, "node-c does not answer").is_ok() || has(&status.text, "node-c").is_err(),
        "{}",
        status.text
    );
    until("it is declared down", async || has(&cluster.run("haulout events").await.text, "node-c was declared down"))
        .await;
}

/// The new process has never seen the old one, and learns of it only from the lock.
#[tokio::test]
#[ignore = "slow"]
async fn a_takeover_by_a_restarted_node_is_explained() {
    let mut cluster = Cluster::start(&[("node-a", "jobs"), ("node-b", "jobs")]).await;
    cluster.run("haulout start billing echo --raw --exclusive --label host=node-b").await.expect(0, &[]);
    cluster.settle(JOBS + 1).await;
    cluster.end("node-b", Signal::KILL).await;
    until("it is missed", async || has(&cluster.run("haulout status").await.text, "no node has replaced it")).await;
    cluster.add("node-b", "jobs").await;
    until("it waits", async || has(&cluster.run("haulout explain billing").await.text, "for its lock")).await;
    cluster.run("haulout restart billing").await.expect(5, &["it waits for its lock"]);
    cluster.settle(JOBS + 1).await;
    cluster.run("haulout describe billing").await.expect(0, &["was taken over from node-b"]);
    until("it is logged", async || has(&cluster.log("node-b"), "child was taken over from node-b")).await;
    cluster.run("haulout start billing echo --raw --update").await.expect(0, &[r#""exclusive""#, "becomes []"]);
}

/// Goal: a cluster runs from an imported store, whose file a user has kept. Method: an export of the first format.
#[tokio::test]
async fn an_export_of_the_first_format_is_imported_whole() {
    let cluster = one_node().await;
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/exports/1.jsonl");
    cluster.run(&format!("haulout store import {file}")).await.expect(0, &["states: 1, children: 2"]);
    cluster.settle(JOBS + 2).await;
    cluster.run(r#"haulout call kept count '{"by": 1}'"#).await.expect(0, &[r#""total": 42"#]);
    cluster.run("haulout describe --hex ff00").await.expect(0, &["exclusive"]);
    cluster
        .run(&format!("haulout store import {file}"))
        .await
        .expect(1, &["Unchanged: 2", "kept the store has another state"]);
    cluster
        .run(&format!("sed 's/\"total\":41/\"total\":7/' {file} | haulout store import -"))
        .await
        .expect(2, &["remove base64"]);
}

#[tokio::test]
async fn children_are_suspended_resumed_and_moved() {
    let cluster = Cluster::start(&[("node-a", "jobs"), ("node-b", "jobs")]).await;
    cluster.settle(JOBS).await;
    for (line, code, phrase) in [
        ("haulout suspend job-1 nobody job-2", 3, "job-2 is suspended"),
        ("haulout suspend job-1 --json", 0, r#""result":"unchanged""#),
        (r#"haulout call job-1 count '{"by": 1}'"#, 5, "it was suspended by"),
        ("haulout status", 0, "SUSPENDED BY FOR job-1"),
        ("haulout resume job-1 job-2", 0, "job-1 is resumed"),
        ("haulout move job-1", 2, "--to <NODE>"),
        ("haulout move job-1 --to node-x", 3, "the members are node-a, node-b"),
        ("haulout move job-1 job-2 job-3 --to node-b", 0, "job-3 prefers node-b now"),
        ("haulout describe job-3", 0, "moved to the place of node-b, by"),
        ("haulout events --event suspended,move_requested", 0, "job-2 was told to move to node-b"),
    ] {
        cluster.run(line).await.expect(code, &[phrase]);
    }
    until("they run on node-b", async || {
        let places = cluster.places().await;
        let is_moved = |id: &&str| places.get(*id).is_some_and(|node| node == "node-b");
        ["job-1", "job-2", "job-3"].iter().all(is_moved).then_some(()).ok_or(format!("{places:?}"))
    })
    .await;
    cluster.run("haulout move job-1 --back").await.expect(0, &["goes where placement puts it"]);
}
