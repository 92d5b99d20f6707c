//! Clusters of on-demand children that pass what they receive to the test.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::{
    BoxError, ChildContext, ChildRef, ChildSpec, Client, Config, ReplyTo, Request, ScopeBuilder, StopReason, Which,
};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::cluster::SCOPE;
use super::{Cluster, Member, config, require, soon, until};

pub(crate) const KIND: &str = "room";

/// Is recorded in the log, and answered with the room's arguments.
#[derive(Serialize, Deserialize)]
pub(crate) struct Post {
    pub(crate) number: usize,
}

impl Request for Post {
    const NAME: &'static str = "post";
    type Reply = String;
}

/// Is passed to the test, which answers it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Hold {}

impl Request for Hold {
    const NAME: &'static str = "hold";
    type Reply = String;
}

/// Ends the run with an error, while it holds a stream of its own.
#[derive(Serialize, Deserialize)]
pub(crate) struct Fail {}

impl Request for Fail {
    const NAME: &'static str = "fail";
    type Reply = String;
}

/// Is passed on to this on-demand child.
#[derive(Serialize, Deserialize)]
pub(crate) struct Forward {
    pub(crate) to: String,
}

impl Request for Forward {
    const NAME: &'static str = "forward";
    type Reply = String;
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Entry {
    Began,
    Posted(usize),
    Ended(Option<StopReason>),
}

type Log = Arc<Mutex<Vec<(String, Entry)>>>;
/// The node of the room, and the reply.
type Held = (String, ReplyTo<Hold>);

async fn room(ctx: ChildContext, args: String, log: Log, held: mpsc::UnboundedSender<Held>) -> Result<(), BoxError> {
    let note = |entry| log.lock().unwrap().push((ctx.id().to_string(), entry));
    note(Entry::Began);
    let idle_ms = args.split(' ').next().unwrap_or_default().parse()?;
    let mut inbox = ctx.inbox().idle_timeout(Duration::from_millis(idle_ms));
    while let Some(mut received) = inbox.next().await {
        if let Some((Post { number }, reply)) = received.read() {
            note(Entry::Posted(number));
            reply.send(args.clone());
        } else if let Some((Hold {}, reply)) = received.read() {
            let _ = held.send((ctx.node().to_owned(), reply));
        } else if let Some((Forward { to }, reply)) = received.read() {
            reply.send(ctx.on_demand(spec(&to, &args)).call(Post { number: 0 }).await?);
        } else if let Some((Fail {}, reply)) = received.read() {
            let _stream = reply.stream();
            return Err("as requested".into());
        }
    }
    // Requests race the end of the run.
    tokio::time::sleep(Duration::from_millis(2)).await;
    note(Entry::Ended(ctx.stop_reason()));
    Ok(())
}

/// The arguments begin with the idle timeout in milliseconds.
pub(crate) fn spec(id: &str, args: &str) -> ChildSpec {
    ChildSpec::raw(id, KIND, args.to_owned()).expect("a spec")
}

/// The arguments of a room that outlasts the test.
pub(crate) const LASTING: &str = "600000";

pub(crate) struct Rooms {
    pub(crate) cluster: Cluster,
    log: Log,
    held: mpsc::UnboundedReceiver<Held>,
}

impl Rooms {
    /// Starts `hosts` nodes that run rooms, followed by one that only calls them.
    pub(crate) async fn of(hosts: usize, set_up: impl Fn(ScopeBuilder) -> ScopeBuilder) -> Rooms {
        let mut cluster = Cluster::empty();
        let log = Log::default();
        let (sender, held) = mpsc::unbounded_channel();
        for number in 0..=hosts {
            let log = log.clone();
            let sender = sender.clone();
            let run = move |ctx, args: bytes::Bytes| {
                room(ctx, String::from_utf8_lossy(&args).into(), log.clone(), sender.clone())
            };
            let register = |scope: ScopeBuilder| if number < hosts { set_up(scope.kind_fn(KIND, run)) } else { scope };
            let member = Member::start(cluster.config_of(number), register).await;
            cluster.members.push(member);
        }
        cluster.know_each_other().await;
        Rooms { cluster, log, held }
    }

    pub(crate) fn caller(&self) -> &Member {
        self.cluster.members.last().expect("it is there")
    }

    pub(crate) fn room(&self, id: &str, args: &str) -> ChildRef {
        self.caller().supervisor.on_demand(spec(id, args))
    }

    /// Connects a client to the node that only calls.
    pub(crate) async fn client(&self) -> Client {
        let config = Config { seeds: vec![self.caller().node.addr().to_string()], ..config() };
        Client::connect(config, SCOPE).await.expect("it connects")
    }

    pub(crate) async fn next_held(&mut self) -> Held {
        soon("a room passes a request on", self.held.recv()).await.expect("a room is there")
    }

    pub(crate) fn log(&self) -> Vec<(String, Entry)> {
        self.log.lock().unwrap().clone()
    }

    pub(crate) fn log_of(&self, id: &str) -> Vec<Entry> {
        self.log().into_iter().filter(|(of, _)| of == id).map(|(_, entry)| entry).collect()
    }

    /// Waits until no node has a record of a child or of a claim.
    pub(crate) async fn are_gone(&self) {
        for Member { supervisor, .. } in &self.cluster.members {
            until("no room is left", async || {
                let children = supervisor.which_children(Which::Global).await;
                let stats = supervisor.stats().await.unwrap();
                require(stats.records == stats.members, || format!("{children:?}"))
            })
            .await;
        }
    }
}
