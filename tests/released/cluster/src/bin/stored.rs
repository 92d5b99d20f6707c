//! The service with an SQLite store beside its journal. Children named `exclusive-*` are exclusive.

#[path = "../serving.rs"]
mod serving;

use std::sync::OnceLock;
use std::time::Duration;

use haulout::admin::Report;
use haulout::{AdminError, BoxError, Child, ChildContext, ChildSpec, ScopeBuilder, Started, Store, Supervisor};
use serde::{Deserialize, Serialize};
use serving::Version;

static STORE: OnceLock<Store> = OnceLock::new();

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
    /// That of the released service. Each node is stopped before its replacement starts, which would otherwise wait for a place.
    const NAME: &'static str = "1";

    fn child(id: &str, text: String, ballast: Vec<u8>) -> Result<ChildSpec, BoxError> {
        let spec = ChildSpec::new(id, &Work { text, ballast })?;
        Ok(if id.starts_with("exclusive") { spec.exclusive()? } else { spec })
    }

    fn register(scope: ScopeBuilder) -> ScopeBuilder {
        scope.kind::<Work>().store(STORE.get().expect("it is opened first").clone())
    }

    async fn start(supervisor: &Supervisor, spec: ChildSpec, _: Option<Duration>) -> Result<bool, BoxError> {
        Ok(supervisor.start_child(spec).replicated(1).await? == Started::New)
    }

    async fn serve(supervisor: &Supervisor, words: &[&str]) -> Result<String, BoxError> {
        match words {
            ["store"] => Ok(format!("{:?}", supervisor.store_status().await?)),
            ["too-old"] => {
                let members = supervisor.status().await?.members;
                let too_old = members.iter().filter(|member| matches!(member.report, Report::TooOld));
                Ok(too_old.map(|member| &*member.info.name).collect::<Vec<_>>().join(" "))
            }
            ["drain", node] => match supervisor.drain(node).await {
                Ok(progress) => Ok(format!("{} moving, {} stuck", progress.moving, progress.stuck_count)),
                Err(AdminError::TooOld { .. }) => Ok("too old".into()),
                Err(error) => Err(error.into()),
            },
            ["undrain", node] => Ok(supervisor.undrain(node).await.map(|()| "undrained".into())?),
            _ => Err("no such request".into()),
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let journal = std::env::args().nth(2).unwrap_or_default();
    let store = Store::connect(format!("sqlite:{journal}.db")).await?;
    STORE.get_or_init(|| store.lease(Duration::from_secs(3)));
    serving::run::<Work>().await
}
