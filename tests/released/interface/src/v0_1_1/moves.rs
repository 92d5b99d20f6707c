//! What a child learns when it starts and stops: the reasons, and the state of its previous run.

use std::time::Duration;

use haulout::{BoxError, ChildContext, ChildSpec, Event, Node, StartReason, StateError, StopReason, Supervisor};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::fixture::{SCOPE, config, soon};
use crate::service::LONG;

const STATE_BYTES_MAX: usize = 100;

#[derive(Debug, PartialEq)]
enum Report {
    Started(StartReason, Option<u32>),
    Stopped(Option<StopReason>),
}

/// Reports its start and stop, and hands over the number of its runs. An assertion that fails here shows as a missing report.
async fn run(ctx: ChildContext, reports: UnboundedSender<Report>) -> Result<(), BoxError> {
    let runs: Option<u32> = ctx.inherited()?;
    assert!(runs.is_none() || matches!(ctx.inherited::<Vec<String>>(), Err(StateError::Deserialize { .. })));
    assert_eq!((ctx.stop_reason(), ctx.time_left()), (None, None::<Duration>));
    reports.send(Report::Started(ctx.start_reason().clone(), runs))?;
    ctx.stopping().await;
    assert!(ctx.time_left().is_some());
    let large = ctx.hand_over("x".repeat(2 * STATE_BYTES_MAX).as_str());
    assert!(matches!(large, Err(StateError::TooLarge { max: STATE_BYTES_MAX, .. })));
    ctx.hand_over(&(runs.unwrap_or(0) + 1))?;
    Ok(reports.send(Report::Stopped(ctx.stop_reason()))?)
}

async fn join(name: &str, seed: Option<&Node>, weight: u16, reports: UnboundedSender<Report>) -> Supervisor {
    let builder = Node::builder(config(name, seed)).state_bytes_max(STATE_BYTES_MAX).state_timeout(LONG);
    let scope = builder.start().await.unwrap().scope(SCOPE).weight(weight);
    scope.kind_fn("counter", move |ctx, _| run(ctx, reports.clone())).join().await.unwrap()
}

/// The weights place the child on the second node while that is a member.
#[tokio::test(flavor = "multi_thread")]
async fn state_and_reasons_follow_a_child_that_moves() {
    let (sender, mut reports) = unbounded_channel();
    let mut expect = async |report| assert_eq!(soon(reports.recv()).await, Some(report));
    let light = join("light", None, 1, sender.clone()).await;
    light.start_child(ChildSpec::raw("c", "counter", "").unwrap()).await.unwrap();
    expect(Report::Started(StartReason::FirstKnown, None)).await;

    let heavy = join("heavy", Some(light.node()), 10_000, sender).await;
    expect(Report::Stopped(Some(StopReason::Moved { to: "heavy".into() }))).await;
    expect(Report::Started(StartReason::Moved { from: "light".into() }, Some(1))).await;

    let mut events = heavy.events();
    heavy.node().leave().await.unwrap();
    expect(Report::Stopped(Some(StopReason::Leaving { to: Some("light".into()) }))).await;
    expect(Report::Started(StartReason::Moved { from: "heavy".into() }, Some(2))).await;
    let progress = async { while !matches!(events.recv().await.unwrap(), Event::LeaveUnderWay { of: 1, .. }) {} };
    soon(progress).await;

    light.update_child(ChildSpec::raw("c", "counter", "new").unwrap()).await.unwrap();
    expect(Report::Stopped(Some(StopReason::Updated))).await;
    expect(Report::Started(StartReason::Updated, None)).await;
    light.terminate_child("c").await.unwrap();
    expect(Report::Stopped(Some(StopReason::Terminated))).await;
}
