//! The next version of the service, built only against the current tree. Its kind is renamed, and its children have one more argument.

#[path = "../serving.rs"]
mod serving;

use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec, ScopeBuilder, StartedOrUpdated, Supervisor};
use serde::{Deserialize, Serialize};
use serving::Version;

#[derive(Serialize, Deserialize)]
struct Task {
    text: String,
    ballast: Vec<u8>,
    #[serde(default)]
    urgent: bool,
}

impl Child for Task {
    const KIND: &'static str = "task";
    const FORMER_KINDS: &'static [&'static str] = &["work"];

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        // Only children that this version has started are urgent.
        let _ = self.urgent;
        serving::work(ctx, self.text).await
    }
}

impl Version for Task {
    const NAME: &'static str = "2";

    fn child(id: &str, text: String, ballast: Vec<u8>) -> Result<ChildSpec, BoxError> {
        Ok(ChildSpec::new(id, &Task { text, ballast, urgent: true })?)
    }

    fn register(scope: ScopeBuilder) -> ScopeBuilder {
        scope.kind::<Task>()
    }

    async fn start(supervisor: &Supervisor, spec: ChildSpec, running: Option<Duration>) -> Result<bool, BoxError> {
        let start = supervisor.start_child(spec).or_update().replicated(1);
        let started = match running {
            Some(timeout) => start.running(timeout).await?,
            None => start.await?,
        };
        Ok(started == StartedOrUpdated::New)
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    serving::run::<Task>().await
}
