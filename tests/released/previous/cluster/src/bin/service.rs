//! The service that a mixed cluster runs. It is built against the previous release and against today's tree.
//!
//! `service CONFIG JOURNAL ZONE ID=TEXT,...` prints `ready`, then answers each line on its stdin with one line: `ok`, the requested data,
//! or `error` and the reason. It leaves the cluster when stdin is closed. The last argument lists its start-up children.
//!
//! All processes append to one journal. The kernel orders their lines, so no clocks need to be compared.

#[path = "../serving.rs"]
mod serving;

use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec, ScopeBuilder, Started, Supervisor};
use serde::{Deserialize, Serialize};
use serving::Version;

#[derive(Serialize, Deserialize)]
struct Work {
    text: String,
    ballast: Vec<u8>,
}

impl Child for Work {
    const KIND: &'static str = "work";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        serving::work(ctx, self.text).await
    }
}

impl Version for Work {
    const NAME: &'static str = "1";

    fn child(id: &str, text: String, ballast: Vec<u8>) -> Result<ChildSpec, BoxError> {
        Ok(ChildSpec::new(id, &Work { text, ballast })?)
    }

    fn register(scope: ScopeBuilder) -> ScopeBuilder {
        scope.kind::<Work>()
    }

    async fn start(supervisor: &Supervisor, spec: ChildSpec, running: Option<Duration>) -> Result<bool, BoxError> {
        // A cluster of one has no replica, which is not an error.
        let start = supervisor.start_child(spec).replicated(1);
        let started = match running {
            Some(timeout) => start.running(timeout).await?,
            None => start.await?,
        };
        Ok(started == Started::New)
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    serving::run::<Work>().await
}
