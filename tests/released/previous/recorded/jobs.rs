//! A node with plain children in the scope `jobs`.

use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, Node, Request, Store, Supervisor};
use released_stored::waiting::LONG;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) target: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Count {
    pub(crate) by: u64,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Counted {
    total: u64,
    #[serde(default)]
    pub(crate) token: u64,
}

impl Request for Count {
    const NAME: &'static str = "count";
    type Reply = Counted;
}

impl Child for Job {
    const KIND: &'static str = "job";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut counted = ctx.load::<Counted>().await?.unwrap_or_default();
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Count { by }, reply)) = received.read() {
                counted = Counted { total: counted.total + by, token: ctx.token().unwrap_or_default() };
                ctx.save(&counted).await?;
                reply.send(counted);
            }
        }
        Ok(())
    }
}

pub(crate) fn job(id: &str) -> ChildSpec {
    ChildSpec::new(id, &Job { target: "db".into() }).unwrap()
}

/// Starts `node-a`, which runs `job-1`. That has saved its state, and no node can run `north`.
pub(crate) async fn start(url: &str) -> Supervisor {
    let config = Config { name: Some("node-a".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let scope = Node::builder(config).start().await.unwrap().scope("jobs").store(Store::connect(url).await.unwrap());
    let supervisor = scope.kind::<Job>().version("1.4.0").label("zone", "south").join().await.unwrap();
    supervisor.start_child(job("job-1")).running(LONG).await.unwrap();
    supervisor.start_child(job("north").node_selector([("zone", "north")]).unwrap()).await.unwrap();
    supervisor.child("job-1").call(Count { by: 1 }).within(LONG).await.unwrap();
    supervisor
}
