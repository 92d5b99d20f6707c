//! The service that the tests operate. Each node is this test program, started again with a variable that makes it run `node`.

use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, Node, Request, Store};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

/// The scopes that the node joins, separated by commas. `bank` and `printing` have actors, and all others have jobs. Without any, it
/// only tries to join the cluster.
pub(crate) const SCOPES: &str = "TEST_SCOPES";
/// How many jobs each scope has.
pub(crate) const JOBS: usize = 30;

#[derive(Serialize, Deserialize)]
struct Job {
    target: String,
    /// Each run fails with this error.
    #[serde(default)]
    error: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Count {
    by: u64,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Counted {
    total: u64,
}

impl Request for Count {
    const NAME: &'static str = "count";
    type Reply = Counted;
}

impl Child for Job {
    const KIND: &'static str = "job";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        if let Some(error) = self.error {
            return Err(error.into());
        }
        let mut counted = ctx.load::<Counted>().await?.unwrap_or_default();
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Count { by }, reply)) = received.read() {
                counted.total += by;
                ctx.save(&counted).await?;
                reply.send(counted);
            }
        }
        Ok(())
    }
}

/// With the arguments `stuck` it hangs in its first request, and with `flaky` it fails after a second.
async fn echo(ctx: ChildContext, args: Vec<u8>) -> Result<(), BoxError> {
    let mut inbox = ctx.inbox();
    match &args[..] {
        b"stuck" => {
            let _first = inbox.next().await;
            ctx.stopping().await;
        }
        b"flaky" => {
            tokio::time::timeout(Duration::from_secs(1), ctx.stopping()).await.map_err(|_| "upstream has closed")?
        }
        _ => {}
    }
    while let Some(received) = inbox.next().await {
        if let Some((body, reply)) = received.into_raw() {
            reply.send_raw(body);
        }
    }
    Ok(())
}

#[tokio::test]
async fn node() -> Result<(), BoxError> {
    let Some(scopes) = std::env::var_os(SCOPES) else { return Ok(()) };
    tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr).init();
    let store = Store::from_env().await?;
    let mut terminate = signal(SignalKind::terminate())?;
    let node = Node::builder(Config::from_env()?).start().await?;
    if scopes.is_empty() {
        return Ok(tokio::time::timeout(Duration::from_mins(10), terminate.recv()).await.map(drop)?);
    }
    for name in scopes.to_string_lossy().split(',') {
        let scope = node.scope(name).store(store.clone()).version("1.4.0").label("host", node.name());
        if name == "bank" {
            scope.actor::<crate::bank::Account>().actor::<crate::edits::Ledger>().join().await?.ready().await?;
            continue;
        } else if name == "diaries" {
            scope.actor::<crate::rows::Diary>().outside_messages().join().await?.ready().await?;
            continue;
        } else if name == "printing" {
            scope.actor::<crate::tasks::Report>().join().await?.ready().await?;
            continue;
        }
        let supervisor = scope.kind::<Job>().kind_fn("echo", |ctx, args| echo(ctx, args.to_vec())).join().await?;
        for number in (0..JOBS).filter(|_| node.name() == "node-a") {
            supervisor
                .start_child(ChildSpec::new(format!("job-{number}"), &Job { target: "db:5432".into(), error: None })?)
                .await?;
        }
        supervisor.ready().await?;
    }
    println!("\nlistening on {}", node.addr());
    // It also ends if the test has died without killing it.
    tokio::time::timeout(Duration::from_mins(10), terminate.recv()).await?;
    Ok(node.leave().await?)
}
