//! Calls and the code around them: tasks that share a thread, callers without a runtime, and callers that do not wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use haulout::{ChildContext, ChildSpec, Security, Undelivered, Which};
use tokio::runtime::Builder;
use tokio::sync::mpsc;

use crate::support::accounts::*;
use crate::support::{DEADLINE, Member, config, require, soon, until};

/// Goal: a child with a full inbox lets its replies be sent while it works. Method: on one thread, 50 requests block it for 3 ms each,
/// which is well within tokio's cooperative budget. Most of them must still be waiting when the first reply arrives.
#[tokio::test]
async fn a_busy_child_yields_between_requests() {
    let done = Arc::new(AtomicUsize::new(0));
    let counted = done.clone();
    let worker = move |ctx: ChildContext, _| {
        let done = counted.clone();
        let mut inbox = ctx.inbox();
        async move {
            while let Some(mut received) = inbox.next().await {
                #[allow(clippy::disallowed_methods, reason = "simulates work")]
                thread::sleep(Duration::from_millis(3));
                received.read::<Picky>().ok_or("another request")?.1.send(done.fetch_add(1, Ordering::Relaxed) as u32);
            }
            Ok(())
        }
    };
    let member = Member::start(config(), |scope| scope.kind_fn("worker", worker)).await;
    member.start_running(ChildSpec::raw("w", "worker", "").unwrap()).await;
    let child = member.supervisor.child("w");
    let (first, _) = tokio::join!(child.call(Picky).into_future(), async {
        for _ in 0..50 {
            child.send(Picky).detach().unwrap();
        }
    });
    assert_eq!(first, Ok(0));
    assert!(done.load(Ordering::Relaxed) < 10, "{done:?} requests were done before the first reply came");
}

/// Asserts that another task of this thread runs while something that is always ready is awaited in a loop.
async fn yields(what: &str, mut step: impl AsyncFnMut()) {
    let other = tokio::spawn(async {});
    for _ in 0..300 {
        step().await;
    }
    assert!(other.is_finished(), "{what} does not yield");
}

/// Goal: no loop over a future of the library starves the other tasks of its thread. Method: a loop over each future that can be ready at
/// once.
#[tokio::test]
async fn futures_that_are_always_ready_spend_the_budget() {
    let (contexts, mut started) = mpsc::unbounded_channel();
    let idle = move |ctx: ChildContext, _| {
        contexts.send(ctx.clone()).ok();
        async move {
            ctx.stopping().await;
            Ok(())
        }
    };
    let Member { node, supervisor } = Member::start(config(), |scope| scope.kind_fn("idle", idle)).await;
    supervisor.start_child(ChildSpec::raw("a", "idle", "").unwrap()).running(DEADLINE).await.unwrap();
    yields("whereis", async || drop(supervisor.whereis("a").await)).await;
    yields("why_not_running", async || drop(supervisor.why_not_running("a").await)).await;
    yields("which_children", async || drop(supervisor.which_children(Which::Global).await)).await;
    yields("a call that is refused", async || drop(supervisor.child("").call(Place).await)).await;
    yields("a watch that is refused", async || drop(supervisor.child("").watch().next().await)).await;
    let mut replies = supervisor.call_each(Place).with_prefix("none").await.unwrap();
    yields("the end of replies", async || drop(replies.next().await)).await;
    node.leave().await.unwrap();
    let ctx = started.recv().await.unwrap();
    yields("stopping", async || ctx.stopping().await).await;
    yields("a closed inbox", async || drop(ctx.inbox().next().await)).await;
    yields("a call on a node that has left", async || drop(supervisor.child("a").call(Place).await)).await;
    yields("a command to it", async || _ = supervisor.ready().await).await;
}

/// An executor that is not tokio.
fn block_on<F: IntoFuture>(future: F) -> F::Output {
    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let mut future = std::pin::pin!(future.into_future());
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

/// Goal: calls work, and time out, wherever they are awaited. Method: without a runtime, and on one without a time driver.
#[test]
fn a_caller_needs_no_runtime() {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let cluster = runtime.block_on(accounts(1, Security::default()));
    let supervisor = &cluster[0].supervisor;
    block_on(supervisor.start_child(account("a"))).unwrap();
    let child = supervisor.child("a");
    assert_eq!(block_on(child.call(Deposit(1))), Ok(Ok(1)));
    assert!(block_on(child.call(Odd::Later(DEADLINE)).within(Duration::from_millis(20))).is_err());
    assert_eq!(child.send(Deposit(1)).detach(), Ok(()));
    let mut replies = block_on(supervisor.call_each(Deposit(1))).unwrap();
    assert_eq!(block_on(replies.next()).unwrap().1, Ok(Ok(3)));
    let timeless = Builder::new_current_thread().build().unwrap();
    assert_eq!(timeless.block_on(child.call(Deposit(1)).into_future()), Ok(Ok(4)));
}

/// Goal: a child can send to itself without stalling, in order and up to a limit, and a later failure is counted. Method: it detaches as
/// many sends as it may before it reads its inbox. Only one fails, because its request name is unknown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_sends_to_itself_without_waiting() {
    let (results, mut result) = mpsc::unbounded_channel();
    let sender = move |ctx: ChildContext, _| {
        let results = results.clone();
        async move {
            let me = ctx.child(ctx.id());
            let mut inbox = ctx.inbox();
            let mut taken = Vec::new();
            me.send(UnknownRequest).detach()?;
            let refused = (0..2_000).find_map(|n| me.send(Deposit(n)).detach().err().map(|error| (n, error)));
            while let Some(mut received) = inbox.next().await {
                taken.extend(received.read().map(|(Deposit(n), _)| n));
                if taken.len() == 1_023 {
                    results.send((refused.clone(), taken.clone())).ok();
                }
            }
            Ok(())
        }
    };
    let member = Member::start(config(), |scope| scope.kind_fn("sender", sender)).await;
    member.start_running(ChildSpec::raw("s", "sender", "").unwrap()).await;
    let (refused, taken) = soon("all are taken", result.recv()).await.unwrap();
    assert_eq!(refused, Some((1_023, Undelivered::InboxFull.into())));
    assert!(taken.into_iter().eq(0..1_023));
    until("the failure is counted", async || {
        let failed = member.node.stats().await.unwrap().detached_sends_failed;
        require(failed == 1, || format!("{failed}"))
    })
    .await;
}
