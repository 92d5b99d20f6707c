//! A node names its own trouble, and blames no other.

use std::time::Duration;

use haulout::{Client, Config, Node, Profile};

fn config(seeds: Vec<String>) -> Config {
    Config { seeds, profile: Profile::Local, settle_timeout: Some(Duration::from_millis(100)), ..Config::default() }
}

/// Goal: a node that has not settled tells an operator and a client what it waits for.
#[tokio::test]
async fn a_node_says_that_it_waits_for_members() {
    let node = Node::builder(config(Vec::new())).start().await.unwrap();
    let supervisor = node.scope("s").members_min(2).join().await.unwrap();
    let mut standing = node.standing();
    standing.wait_for(|standing| standing.is_let_in()).await.unwrap();

    let reason = "it waits for more members: members_min is 2, and the scope has 1";
    let error = supervisor.status().await.unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
    let error = Client::connect(config(vec![node.addr().to_string()]), "s").await.unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
}

/// Goal: a node without descriptors says so in its status, and does not call the member that it can't ask silent. Method: the test runs
/// again in a process with a low limit, which it uses up.
#[cfg(unix)]
#[tokio::test]
async fn a_node_without_descriptors_blames_no_member() {
    const VARIABLE: &str = "HAULOUT_TEST_FEW_DESCRIPTORS";
    #[allow(clippy::disallowed_methods, reason = "the test harness allows no other way to pass parameters")]
    if std::env::var_os(VARIABLE).is_none() {
        let mut command = tokio::process::Command::new("sh");
        command.args(["-c", r#"ulimit -n 200 && exec "$0" "$@""#]).arg(std::env::current_exe().unwrap());
        command.args(["--exact", "own_trouble::a_node_without_descriptors_blames_no_member"]).env(VARIABLE, "1");
        let output = command.output().await.unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains("1 passed"), "{text}");
        return;
    }

    let join = async |seeds| Node::builder(config(seeds)).start().await.unwrap().scope("s").join().await.unwrap();
    let first = join(Vec::new()).await;
    let second = join(vec![first.node().addr().to_string()]).await;
    second.ready().await.unwrap();
    first.members().wait_for(|members| members.len() == 2).await.unwrap();
    // The first call of a node starts the thread for timeouts, which needs descriptors too.
    first.child("none").call_raw("any", "", Duration::from_secs(1)).await.unwrap_err();

    let files = Vec::from_iter((0..200).map_while(|_| std::fs::File::open("/dev/null").ok()));
    first.status().await.unwrap();
    let problems = first.status().await.unwrap().problems();
    drop(files);
    let [problem] = &problems[..] else { panic!("{problems:?}") };
    assert!(problem.text.starts_with(&format!("{} can't open connections", first.node().name())), "{problem:?}");
}
