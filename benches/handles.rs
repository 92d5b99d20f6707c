//! The latency of creating a spec, and of queries through the handle of a node with many running children.

mod timing;

use std::time::Duration;

use haulout::{Child, ChildContext, ChildId, ChildSpec, Config, Node, Supervisor, Which};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;

const CHILDREN: usize = 100_000;

fn main() {
    // For profiling, `specs 1000` creates that many specs and does nothing else.
    let args: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    if let [name, count] = &args[..]
        && name == "specs"
    {
        let monitor = monitor();
        let count: usize = count.parse().expect("a number of specs");
        for _ in 0..count {
            drop(ChildSpec::new("db", &monitor).expect("the arguments round-trip"));
        }
        return;
    }
    timing::print_header();
    new_specs();
    let (runtime, supervisor) = settled();
    whereis(&runtime, &supervisor);
    which_children_global(&runtime, &supervisor);
    sorted_copy_of_the_ids(&runtime, &supervisor);
}

/// A child that does nothing but run.
#[derive(Serialize, Deserialize)]
struct Idle;

impl Child for Idle {
    const KIND: &'static str = "idle";

    async fn run(self, ctx: ChildContext) -> Result<(), haulout::BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

/// A child with typical arguments.
#[derive(Clone, Serialize, Deserialize)]
struct Monitor {
    target: String,
    interval: Duration,
    labels: Vec<(String, String)>,
    retries: Option<u32>,
}

impl Child for Monitor {
    const KIND: &'static str = "monitor";

    async fn run(self, ctx: ChildContext) -> Result<(), haulout::BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

fn monitor() -> Monitor {
    Monitor {
        target: "db.internal:5432".into(),
        interval: Duration::from_secs(10),
        labels: vec![("team".into(), "storage".into()), ("zone".into(), "b".into())],
        retries: Some(3),
    }
}

/// Times the creation of a typed spec, and its floor: only encoding the arguments.
fn new_specs() {
    let monitor = monitor();
    timing::time("child_spec_new", 200, || (), |()| ChildSpec::new("db", &monitor).expect("the arguments round-trip"));
    let write = || postcard::to_vec(&monitor).expect("it serializes");
    timing::time("child_spec_written_only", 200, || (), |()| ChildSpec::raw("db", Monitor::KIND, write()));
}

/// Returns the ids of the node's children.
fn ids() -> impl Iterator<Item = ChildId> + Clone {
    (0..CHILDREN).map(|number| ChildId::new(format!("child-{number}")).expect("a short id"))
}

/// Starts a node and waits until all its children run.
fn settled() -> (Runtime, Supervisor) {
    let runtime = Runtime::new().expect("threads");
    let supervisor = runtime.block_on(async {
        let node = Node::builder(Config::default()).start().await.expect("a free port");
        let supervisor = node.scope("bench").kind::<Idle>().join().await.expect("a new scope");
        for id in ids() {
            let spec = ChildSpec::new(id, &Idle).expect("a short spec");
            supervisor.start_child(spec).await.expect("a new id");
        }
        for id in ids() {
            supervisor.wait_until_running(id, Duration::from_mins(1)).await.expect("it runs at once");
        }
        supervisor
    });
    (runtime, supervisor)
}

/// Looks up one child after another, in an order unrelated to their keys.
fn whereis(runtime: &Runtime, supervisor: &Supervisor) {
    let mut ids = ids().cycle();
    let next = || ids.next().expect("endless");
    timing::time("whereis", 200, next, |id| {
        runtime.block_on(supervisor.whereis(id)).expect("the node is running").expect("it runs")
    });
}

fn which_children_global(runtime: &Runtime, supervisor: &Supervisor) {
    timing::time(
        "which_children_global",
        20,
        || (),
        |()| {
            let children = runtime.block_on(supervisor.which_children(Which::Global)).expect("the node is running");
            assert_eq!(children.len(), CHILDREN);
            children
        },
    );
}

/// Times the floor of a listing: copying and sorting its ids.
fn sorted_copy_of_the_ids(runtime: &Runtime, supervisor: &Supervisor) {
    let mut shuffled: Vec<_> = runtime.block_on(supervisor.which_children(Which::Global)).expect("the node is running");
    shuffled.sort_by_key(|child| child.id.to_string().bytes().rev().collect::<Vec<_>>());
    timing::time(
        "sorted_copy_of_the_ids",
        20,
        || (),
        |()| {
            let mut ids: Vec<_> = shuffled.iter().map(|child| child.id.clone()).collect();
            ids.sort_unstable();
            ids
        },
    );
}
