//! The span of an idle actor. This is a separate test binary because the subscriber is global.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::{BoxError, Config, Node, Store};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::{Id, Span, Subscriber};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::prelude::*;
use tracing_subscriber::registry::LookupSpan;

/// Reports each span `child` that is closed.
struct Closed(mpsc::UnboundedSender<()>);

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Closed {
    fn on_close(&self, id: Id, ctx: Context<'_, S>) {
        if ctx.metadata(&id).is_some_and(|span| span.name() == "child") {
            let _ = self.0.send(());
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Cart {
    /// It is not saved, so it shows that the run has gone on.
    #[serde(skip)]
    visits: u32,
}

/// Returns the number of visits, and the name of the handler's span.
#[derive(Serialize, Deserialize)]
struct Visit;

haulout::impl_request!(Visit as "visit" => (u32, String));

impl Actor for Cart {
    const KIND: &'static str = "cart";
    type Requests = (Visit,);
}

impl Handle<Visit> for Cart {
    async fn handle(&mut self, _: Visit, _: &mut ActorContext<Self>) -> Result<(u32, String), BoxError> {
        self.visits += 1;
        let name = Span::current().metadata().map_or("none", |span| span.name());
        Ok((self.visits, name.into()))
    }
}

/// Goal: an idle actor costs the subscriber no memory, and its handlers still log in its span.
#[tokio::test]
async fn the_span_of_an_idle_actor_is_closed_until_its_next_request() -> Result<(), BoxError> {
    let (sender, mut closed) = mpsc::unbounded_channel();
    tracing_subscriber::registry().with(LevelFilter::WARN).with(Closed(sender)).init();
    let folder = std::env::temp_dir().join(format!("haulout-actor-spans-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    let store = Store::connect(format!("sqlite:{}", folder.join("store.db").display())).await?;
    let node = Node::builder(Config { settle_timeout: Some(Duration::ZERO), ..Config::default() }).start().await?;
    let supervisor = node.scope("shop").store(store).actor::<Cart>().join().await?;
    supervisor.ready().await?;

    for visits in 1..=2 {
        let reply = supervisor.actor::<Cart>("a").call(Visit).await?;
        assert_eq!(reply, (visits, "child".into()));
        timeout(Duration::from_secs(30), closed.recv()).await?;
    }
    node.leave().await?;
    Ok(std::fs::remove_dir_all(folder)?)
}
