//! What the commands say about singletons, rows and other children that a program declares.

use std::time::Duration;

use haulout::{BoxError, ChildContext, ChildSpec, Config, Node, Security};

use crate::cluster::{Cluster, KEY, has, until};

async fn idle(ctx: ChildContext) -> Result<(), BoxError> {
    ctx.stopping().await;
    Ok(())
}

async fn start_node() -> Result<Node, BoxError> {
    let security = Security::Keyring { keys: vec![KEY.parse()?], file: None, env: None };
    Ok(Node::builder(Config { name: Some("node-a".into()), security, ..Config::default() }).start().await?)
}

/// Runs a command against this node.
fn at(node: &Node, line: &str) -> String {
    format!("HAULOUT_SEEDS={} haulout {line}", node.addr())
}

#[tokio::test]
async fn the_answers_say_what_becomes_of_a_declared_child() -> Result<(), BoxError> {
    let cluster = Cluster::without_nodes();
    let node = start_node().await?;
    let rows = async || Ok(vec![(1, ())]);
    let scope = node.scope("jobs").singleton("cleaner", idle).kind_fn("feed", |ctx, _| idle(ctx));
    let scope = scope.child_per_row("rows", Duration::from_hours(1), rows, |_, ctx| idle(ctx));
    let supervisor = scope.children([ChildSpec::raw("news", "feed", "")?.staying()?]).join().await?;
    supervisor.refresh_rows("rows").await?;

    assert!(cluster.json(&at(&node, "describe cleaner")).await["arguments_error"].is_null());
    for (line, phrase) in [
        ("terminate rows/1", "the next listing starts it again. To keep it stopped, use `haulout suspend`"),
        ("move news --to node-a", "prefers node-a now"),
        ("move news --back", "It is a staying child, so it moves only when it next starts"),
        ("terminate news", "is terminated"),
        ("restart news", "had ended, and now runs on a node that declares it"),
        ("terminate cleaner", "is terminated"),
    ] {
        cluster.run(&at(&node, line)).await.expect(0, &[phrase]);
    }
    supervisor.wait_until_running("news", Duration::from_secs(10)).await?;
    let problem = "cleaner is declared, but was terminated: to start it, use haulout restart cleaner";
    until("the problem", async || has(&cluster.run(&at(&node, "status")).await.text, problem)).await;
    Ok(node.leave().await?)
}

#[tokio::test]
async fn the_status_names_a_scope_that_waits_for_more_members() -> Result<(), BoxError> {
    let cluster = Cluster::without_nodes();
    let node = start_node().await?;
    let _supervisor = node.scope("jobs").members_min(2).join().await?;
    node.standing().wait_for(|standing| standing.is_let_in()).await?;
    let printed = cluster.run(&at(&node, "status")).await;
    printed.expect(4, &["members_min is 2, and the scope has 1"]);
    Ok(node.leave().await?)
}
