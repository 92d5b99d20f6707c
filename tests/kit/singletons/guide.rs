//! The recipes of docs/singletons.md.

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use haulout::testing::Host;
use haulout::{BoxError, ChildContext, Config, Node};
use tokio::sync::Notify;

use crate::{millis, secs, seeds};

#[derive(Clone, Default)]
struct Leader(Arc<Mutex<Option<ChildContext>>>);

impl Leader {
    async fn hold(self, ctx: ChildContext) -> Result<(), BoxError> {
        *self.0.lock().unwrap() = Some(ctx.clone());
        ctx.stopping().await;
        Ok(())
    }

    fn is_leader(&self) -> bool {
        self.0.lock().unwrap().as_ref().is_some_and(|ctx| ctx.is_authorised() && !ctx.is_stopping())
    }
}

async fn run_blocking(ctx: ChildContext, step: fn()) -> Result<(), BoxError> {
    let thread = tokio::task::spawn_blocking(move || {
        while ctx.is_authorised() && !ctx.is_stopping() {
            step();
        }
    });
    Ok(thread.await?)
}

/// Goal: at most one flag is set at any time, even that of a frozen process, and another follows it.
#[test]
fn the_leader_flag_is_never_set_twice() {
    seeds(10, async |cluster| {
        let flags = [Leader::default(), Leader::default(), Leader::default()];
        for leader in flags.clone() {
            let hold = move |ctx| leader.clone().hold(ctx);
            let service =
                async move |host: Host| Ok(host.scope("s").await?.singleton("leader", hold.clone()).join().await?);
            cluster.start(1, service).await?;
        }
        cluster.advance(secs(1)).await;
        let leaders = || Vec::from_iter((0..3).filter(|index| flags[*index].is_leader()));
        let [first] = leaders()[..] else { panic!("{:?}", leaders()) };
        cluster.nodes()[first].pause();
        for _ in 0..300 {
            cluster.advance(millis(50)).await;
            assert!(leaders().len() <= 1);
        }
        assert_matches!(leaders()[..], [next] if next != first);
        Ok(())
    });
}

/// Goal: a leave waits for the step that is under way. Method: a real node, because the kit has no threads.
#[tokio::test]
#[allow(clippy::disallowed_methods, reason = "the step is meant to block")]
async fn a_leave_waits_for_blocking_work() -> Result<(), BoxError> {
    static UNDER_WAY: AtomicUsize = AtomicUsize::new(0);
    static BEGUN: Notify = Notify::const_new();
    fn step() {
        UNDER_WAY.fetch_add(1, Ordering::SeqCst);
        BEGUN.notify_one();
        std::thread::sleep(millis(200));
        UNDER_WAY.fetch_sub(1, Ordering::SeqCst);
    }
    let node = Node::builder(Config { bind: "127.0.0.1:0".parse()?, ..Config::default() }).start().await?;
    node.scope("s").singleton("export", |ctx| run_blocking(ctx, step)).join().await?;
    tokio::time::timeout(secs(30), BEGUN.notified()).await?;
    node.leave().await?;
    assert_eq!(UNDER_WAY.load(Ordering::SeqCst), 0);
    Ok(())
}
