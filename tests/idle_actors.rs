//! The span and the memory of an idle actor. This is a separate test binary because the subscriber and the memory are global.

use std::ops::Range;
use std::time::Duration;

use haulout::actor::{
    Actor, ActorContext, ActorOptions, Background, Finish, Handle, HandleStream, Streamed, Task, TaskContext, TaskError,
};
use haulout::{BoxError, Config, Node, Store, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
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
    type Requests = (Visit, Streamed<Browse>, Background<Greet>);
}

impl Handle<Visit> for Cart {
    async fn handle(&mut self, _: Visit, ctx: &mut ActorContext<Self>) -> Result<(u32, String), BoxError> {
        self.visits += 1;
        ctx.start_task("greet", Greet);
        let name = Span::current().metadata().map_or("none", |span| span.name());
        Ok((self.visits, name.into()))
    }
}

/// Opens a stream that ends with its handler.
#[derive(Serialize, Deserialize)]
struct Browse;

haulout::impl_request!(Browse as "browse" => ());

impl HandleStream<Browse> for Cart {
    async fn handle(
        &mut self,
        _: Browse,
        _: &mut haulout::actor::Subscriber<Browse>,
        _: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Greet;

impl Task<Cart> for Greet {
    const NAME: &'static str = "greet";
    type Output = ();

    async fn run(self, _: &TaskContext<Cart>) -> Result<(), BoxError> {
        Ok(())
    }
}

impl Finish<Greet> for Cart {
    async fn finish(&mut self, _: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

async fn start(store_url: &str) -> Result<(Node, Supervisor), BoxError> {
    let store = Store::connect(store_url).await?;
    let node = Node::builder(Config { settle_timeout: Some(Duration::ZERO), ..Config::default() }).start().await?;
    let options = ActorOptions::default().idle_timeout(Duration::from_hours(1));
    let supervisor = node.scope("shop").store(store).actor_with::<Cart>(options).join().await?;
    supervisor.ready().await?;
    Ok((node, supervisor))
}

/// Goal: an idle actor costs the subscriber no memory, and its handlers still log in its span.
#[tokio::test]
async fn the_span_of_an_idle_actor_is_closed_until_its_next_request() -> Result<(), BoxError> {
    let (sender, mut closed) = mpsc::unbounded_channel();
    tracing_subscriber::registry().with(LevelFilter::WARN).with(Closed(sender)).init();
    let (node, supervisor) = start("sqlite::memory:").await?;

    for visits in 1..=2 {
        let reply = supervisor.actor::<Cart>("a").call(Visit).await?;
        assert_eq!(reply, (visits, "child".into()));
        timeout(Duration::from_secs(30), closed.recv()).await?;
    }
    node.leave().await?;
    Ok(())
}

/// Subscribes to each of these actors and calls it once, and waits for the task that this starts.
async fn visit_each(supervisor: &Supervisor, keys: Range<usize>) -> Result<(), BoxError> {
    for batch in Vec::from_iter(keys).chunks(100) {
        let mut calls = JoinSet::new();
        for key in batch {
            let cart = supervisor.actor::<Cart>(key);
            calls.spawn(async move {
                let _stream = cart.subscribe(Browse).await?;
                cart.call(Visit).await?;
                cart.wait_for_task("greet", Duration::from_secs(30)).await
            });
        }
        for result in calls.join_all().await {
            result?;
        }
    }
    Ok(())
}

fn resident_bytes() -> Result<usize, BoxError> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let value = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).ok_or("no resident size")?;
    let kibibytes: usize = value.trim_end_matches("kB").trim().parse()?;
    Ok(kibibytes * 1_024)
}

/// Goal: an actor whose stream and task have ended takes no more than the manual says. The first actors are not counted, because they
/// fill buffers.
#[tokio::test]
#[ignore = "slow"]
async fn an_idle_actor_takes_less_than_3_kb() -> Result<(), BoxError> {
    if !cfg!(target_os = "linux") {
        println!("skipped: the resident size is read from /proc");
        return Ok(());
    }
    // A database in memory would count towards the size.
    let folder = std::env::temp_dir().join(format!("haulout-idle-actors-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    let (node, supervisor) = start(&format!("sqlite:{}", folder.join("store.db").display())).await?;
    visit_each(&supervisor, 0..10_000).await?;
    let before = resident_bytes()?;
    visit_each(&supervisor, 10_000..20_000).await?;
    let bytes_each = (resident_bytes()? - before) / 10_000;
    println!("{bytes_each} bytes each");
    assert!(bytes_each < 3_072, "{bytes_each} bytes");
    node.leave().await?;
    Ok(std::fs::remove_dir_all(folder)?)
}
