//! The console with PostgreSQL: a store that hangs, and a partition between two hosts.

use std::process::Stdio;

use haulout::messages::OutsideMessage;
use haulout::{BoxError, Config, Node, Store};
use tokio::sync::watch;

use super::*;
use crate::cluster::KEY;
use crate::hosts::Host;
use crate::rows::Diary;
use crate::service::SCOPES;

/// Forwards connections to an address, except while `hangs` is true. Returns the address on which it listens.
async fn forward(to: String, hangs: watch::Receiver<bool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = TcpStream::connect(&to).await.unwrap();
            let mut hangs = hangs.clone();
            tokio::spawn(async move {
                let mut copy = std::pin::pin!(tokio::io::copy_bidirectional(&mut client, &mut server));
                while hangs.wait_for(|hangs| !hangs).await.is_ok() {
                    tokio::select! {
                        _ = &mut copy => return,
                        _ = hangs.changed() => {}
                    }
                }
            });
        }
    });
    addr
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs chromium and PostgreSQL"]
async fn an_actor_shows_its_messages_from_outside_and_outlasts_a_store_that_hangs() -> Result<(), BoxError> {
    let url = std::env::var_os("HAULOUT_TEST_POSTGRES").expect("it is run by .ci/postgres");
    let url = format!("{}?schema=console", url.display());
    let store = Store::connect(&url).await?;
    let node = Node::builder(Config::default()).start().await?;
    // The node has not opted in, so it moves no message.
    let diaries = node.scope("diaries").store(store.clone()).actor::<Diary>().join().await?;
    diaries.ready().await?;
    diaries.actor::<Diary>("ann").call(serde_json::from_str::<crate::rows::Write>(r#"{"text": "hello"}"#)?).await?;
    let message = |actor| OutsideMessage::json("diary", actor, "write", "{}");
    store.messages("haulout", "diaries").put_outside(vec![message("ann")?, message("bob")?]).await?;

    let (hang, hangs) = watch::channel(false);
    let server = url.split(['@', '/']).find(|part| part.starts_with("127.0.0.1:")).unwrap();
    let forwarded = Store::connect(url.replace(server, &forward(server.into(), hangs).await)).await?;
    let page = mount(Console::new(Token::new(SECRET)?).scope(diaries).store(forwarded, "haulout")).await;
    let folder = Cluster::without_nodes();
    let mut browser = browse(&folder, &json!({"url": format!("{page}#token={SECRET}")})).await;
    browser.go("child?id=diary/ann").await;
    for phrase in [r#"1 "hello""#, "At least 2 messages from outside wait", "Of those, 1 is for this child"] {
        browser.shows(phrase).await;
    }

    hang.send(true)?;
    browser.shows("SAVED STATE Not available: the store has not answered").await;
    browser.lacks("is lost").await;
    hang.send(false)?;
    browser.shows(r#""count": 1"#).await;
    assert_eq!(browser.errors, [Value::Null; 0]);
    Ok(())
}

#[tokio::test]
#[ignore = "needs chromium and PostgreSQL"]
async fn the_page_follows_a_partition_and_its_end() {
    let Some([a, b]) = Host::pair("console_partition").await else { return };
    let folder = Cluster::without_nodes();
    let on = |host: &Host, program: &std::path::Path| {
        let mut command = host.command(program);
        command.env("HAULOUT_SECURITY_KEYS", KEY).env("HAULOUT_SEEDS", "10.43.0.1:7946");
        command
    };
    let start_node = |host: &Host, name: &str, bind: &str| {
        let mut command = on(host, &std::env::current_exe().unwrap());
        command
            .args(["--exact", "service::node"])
            .env(SCOPES, "jobs")
            .env("HAULOUT_NAME", name)
            .env("HAULOUT_BIND", bind);
        command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
    };
    let _nodes = [start_node(&a, "node-a", "10.43.0.1:7946"), start_node(&b, "node-b", "10.43.0.2:7946")];
    let haulout = || on(&a, env!("CARGO_BIN_EXE_haulout").as_ref());
    until("the cluster has formed", async || {
        let status = haulout().arg("status").output().await.unwrap().stdout;
        let status = String::from_utf8_lossy(&status);
        has(&status, "node-b up").and(has(&status, "30 children: 30 running"))
    })
    .await;

    let mut console = haulout().args(["console", "--json"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = tokio::io::AsyncBufReadExt::lines(tokio::io::BufReader::new(console.stdout.take().unwrap()));
    let urls: Value = serde_json::from_str(&soon("it starts", lines.next_line()).await.unwrap().unwrap()).unwrap();
    let mut browser = Browser::start_in(a.command("sh"), &folder.folder).await;
    browser.log_in(&urls["url"]).await;
    browser.shows("30 children on 2 members").await;

    b.configure("ip link set eth0 down").await;
    browser.shows("node-b stopped responding").await;
    browser.shows("30 children on 1 member").await;
    b.configure("ip link set eth0 up").await;
    browser.shows("30 children on 2 members").await;
    browser.shows("was declared down").await;
    browser.shows("may have run twice").await;
    assert_eq!(browser.errors, [Value::Null; 0]);
}
