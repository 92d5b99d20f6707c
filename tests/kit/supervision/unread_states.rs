//! A handed-over state that a run never asks for is passed on, or reported as lost.

use std::sync::{Arc, Mutex};

use haulout::testing::{Cluster, Host};
use haulout::{BoxError, ChildContext, ChildSpec, Node, StateStatus, Supervisor};

use crate::{secs, seeds};

/// What the next runs do before they read their state, and what the others have found.
#[derive(Default)]
struct Script {
    early_ends: Vec<Result<(), &'static str>>,
    found: Vec<(Option<u32>, StateStatus)>,
}

async fn consume(ctx: ChildContext, script: Arc<Mutex<Script>>) -> Result<(), BoxError> {
    if let Some(end) = script.lock().unwrap().early_ends.pop() {
        return Ok(end?);
    }
    script.lock().unwrap().found.push((ctx.inherited()?, ctx.state_status()));
    ctx.stopping().await;
    Ok(ctx.hand_over(&7_u32)?)
}

async fn service(host: Host, script: Arc<Mutex<Script>>) -> Result<Supervisor, BoxError> {
    let scope = Node::builder(host.config()).start().await?.scope("s");
    let scope = scope.kind_fn("consumer", move |ctx, _| consume(ctx, script.clone()));
    Ok(scope.children([ChildSpec::raw("queue", "consumer", "")?]).join().await?)
}

/// Replaces the only node. Returns what the child finds after these early ends, and how many states the new node counts as lost.
async fn deploy(
    cluster: &Cluster,
    early_ends: Vec<Result<(), &'static str>>,
) -> Result<((Option<u32>, StateStatus), u64), BoxError> {
    let script = Arc::new(Mutex::new(Script::default()));
    let shared = script.clone();
    let old = cluster.start(1, move |host| service(host, shared.clone())).await?.remove(0);
    cluster.advance(secs(1)).await;
    script.lock().unwrap().early_ends = early_ends;
    let shared = script.clone();
    let new = cluster.start(1, move |host| service(host, shared.clone())).await?.remove(0);
    old.leave().await?;
    cluster.advance(secs(20)).await;
    let lost = new.supervisor().node().stats().await?.states_lost;
    let found = script.lock().unwrap().found.split_off(1).pop().ok_or("the child has not run again")?;
    Ok((found, lost))
}

#[test]
fn runs_that_fail_before_they_read_the_state_leave_it_to_the_next() {
    seeds(5, async |cluster| {
        assert_eq!(deploy(&cluster, vec![Err("connection refused"); 2]).await?, ((Some(7), StateStatus::Inherited), 0));
        Ok(())
    });
}

/// Goal: the next run does not get a state that the work of a successful run may have outdated.
#[test]
fn a_run_that_ends_well_without_reading_the_state_loses_it() {
    seeds(5, async |cluster| {
        assert_eq!(deploy(&cluster, vec![Ok(())]).await?, ((None, StateStatus::Lost), 1));
        Ok(())
    });
}
