//! The operators' methods of a supervisor, and the metadata and metrics of calls. The tests of the program cover those of a client.

use std::assert_matches;
use std::time::Duration;

use haulout::admin::{ChildFilter, Condition, HistoryEvent, Plan};
use haulout::{
    AdminError, BoxError, CallError, Child, ChildContext, ChildSpec, Client, Config, Request, Supervisor, Undelivered,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::support::cluster::SCOPE;
use crate::support::{Member, config, require, until};

/// Counts its runs in the state that it hands over.
#[derive(Serialize, Deserialize)]
struct Counter {
    host: std::net::IpAddr,
}

#[derive(Serialize, Deserialize)]
struct Ask {}

impl Request for Ask {
    const NAME: &'static str = "ask";
    /// The number of runs, and the request's metadata.
    type Reply = (u64, Vec<(String, String)>);
}

impl Child for Counter {
    const KIND: &'static str = "counter";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let runs = ctx.inherited::<u64>()?.unwrap_or_default() + 1;
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Ask {}, reply)) = received.read() {
                reply.send((runs, received.metadata().map(|(name, value)| (name.into(), value.into())).collect()));
            }
        }
        Ok(ctx.hand_over(&runs)?)
    }
}

fn counter(id: impl Into<String>) -> ChildSpec {
    ChildSpec::new(id.into(), &Counter { host: [10, 0, 0, 1].into() }).unwrap()
}

/// Returns a node without the kind, through which the tests ask, and two with it.
async fn cluster() -> (Supervisor, [Member; 2]) {
    let asking = Member::start(Config { name: Some("a".into()), ..config() }, |scope| scope).await;
    let named =
        |name: &str| Config { name: Some(name.into()), seeds: vec![asking.node.addr().to_string()], ..config() };
    let b = Member::start(named("b"), |scope| scope.kind::<Counter>()).await;
    let c = Member::start(named("c"), |scope| scope.kind::<Counter>()).await;
    for member in [&asking, &b, &c] {
        member.knows(&["a", "b", "c"]).await;
    }
    (asking.supervisor, [b, c])
}

#[tokio::test]
async fn arguments_are_converted_by_a_node_that_has_the_kind() {
    let (supervisor, _hosts) = cluster().await;
    let arguments = json!({"host": "10.0.0.1"});
    let spec = supervisor.spec_from("one", "counter", &arguments).await.unwrap();
    assert_eq!(spec, counter("one"));
    supervisor.start_child(spec).running(Duration::from_secs(30)).await.unwrap();
    assert_eq!(supervisor.describe("one").await.unwrap().arguments::<Value>(), Ok(arguments));
    assert_eq!(supervisor.describe("other").await.err(), Some(AdminError::NotFound));
}

#[tokio::test]
async fn a_restart_and_a_drain_keep_the_state() {
    let (supervisor, _hosts) = cluster().await;
    supervisor.start_child(counter("one")).running(Duration::from_secs(30)).await.unwrap();
    let runs = async || supervisor.child("one").call(Ask {}).await.unwrap().0;
    supervisor.restart_child("one").await.unwrap();
    assert_eq!(runs().await, 2);

    let node = supervisor.explain("one").await.unwrap().child.info.node.unwrap();
    supervisor.drain(&node).await.unwrap();
    until("it has moved", async || {
        let progress = supervisor.drain_progress(&node).await.unwrap();
        require((progress.is_drained, progress.moving, progress.stuck_count) == (true, 0, 0), || {
            format!("{progress:?}")
        })
    })
    .await;
    assert_eq!(runs().await, 3);
    let events: Vec<_> = supervisor.describe("one").await.unwrap().history.iter().map(|entry| entry.event).collect();
    assert_eq!(
        events,
        [HistoryEvent::Started, HistoryEvent::RestartRequested, HistoryEvent::Restarted, HistoryEvent::Moved]
    );
}

/// Goal: lists that need several parts are whole. Method: more children than one part has, none of which can run.
#[tokio::test]
async fn long_lists_are_whole() {
    const CHILDREN: usize = 5_000;
    let (supervisor, _hosts) = cluster().await;
    supervisor.drain("b").await.and(supervisor.drain("c").await).unwrap();
    until("both are drained", async || {
        require(supervisor.members().borrow()[1..].iter().all(|it| it.drained), String::new)
    })
    .await;
    supervisor.apply("set", 1, (0..CHILDREN).map(|number| counter(format!("set/{number:04}")))).await.unwrap();

    let mut filter = ChildFilter::default();
    let status = supervisor.status().await.unwrap();
    assert_eq!((status.children[&Condition::Unplaced], status.problems().len()), (CHILDREN, 2));
    assert_eq!(supervisor.find_children(filter.clone()).await.unwrap().children.len(), CHILDREN);
    assert_eq!(supervisor.plan(Plan::default().with("b")).await.unwrap().len(), CHILDREN);
    filter.limit = Some(1);
    let first = supervisor.find_children(filter).await.unwrap();
    assert_eq!((first.matched, first.children[0].info.id.to_string()), (CHILDREN, "set/0000".into()));
}

#[tokio::test]
async fn metadata_reaches_the_child_and_calls_are_counted() {
    let (supervisor, _hosts) = cluster().await;
    supervisor.start_child(counter("one")).await.unwrap();
    let client =
        Client::connect(Config { seeds: vec![supervisor.node().addr().to_string()], ..config() }, SCOPE).await.unwrap();
    for child in [supervisor.child("one"), client.child("one")] {
        assert_eq!(
            child.call(Ask {}).metadata("traceparent", "00-ab").await.unwrap().1,
            [("traceparent".into(), "00-ab".into())]
        );
        assert_eq!(child.call(Ask {}).await.unwrap().1, []);
        let too_much = child.call(Ask {}).metadata("baggage", &"x".repeat(1_024)).await;
        assert_matches!(too_much, Err(CallError::Undelivered(Undelivered::Unwritable(_))));
    }
    assert!(supervisor.child("nobody").call(Ask {}).await.is_err());
    assert_eq!((client.members().await.unwrap().len(), client.why_not_running("one").await), (3, Ok(None)));
    let stats = supervisor.node().stats().await.unwrap();
    assert_eq!(
        (stats.calls_succeeded, stats.calls_undelivered, stats.client_calls_succeeded, stats.clients_connected),
        (2, 2, 2, 1)
    );
}
