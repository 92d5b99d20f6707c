//! Tasks that are prepared once, and first calls that skip slow members.

use std::sync::atomic::{AtomicU32, Ordering};

use haulout::actor::{
    Actor, ActorContext, ActorOptions, Background, Finish, Handle, Retry, Task, TaskContext, TaskError,
};
use haulout::tasks::PreparedCopy;
use haulout::testing::{Host, seeds};
use haulout::{BoxError, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::secs;

const _: [PreparedCopy<Page>; 2] = [PreparedCopy::PrepareAgain, PreparedCopy::None];

/// How often `prepare_attempt` has been called. Only one test starts a task.
static PREPARATIONS: AtomicU32 = AtomicU32::new(0);

#[derive(Default, Serialize, Deserialize)]
struct Pager {
    /// The number of the preparation that `attempt_failed` got.
    failed: Option<u32>,
}

#[derive(Serialize, Deserialize)]
struct Alert {}

#[derive(Serialize, Deserialize)]
struct ReadFailed {}

/// Always fails.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Page {
    #[serde(skip)]
    preparation: u32,
}

impl_request! {
    Alert as "alert" => ();
    ReadFailed as "read-failed" => Option<u32>;
}

impl Actor for Pager {
    const KIND: &'static str = "pager";
    type Requests = (Alert, ReadFailed, Background<Page>);
}

impl Handle<Alert> for Pager {
    async fn handle(&mut self, _: Alert, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task("page", Page::default());
        Ok(())
    }
}

impl Handle<ReadFailed> for Pager {
    async fn handle(&mut self, _: ReadFailed, _: &mut ActorContext<Self>) -> Result<Option<u32>, BoxError> {
        Ok(self.failed)
    }
}

impl Task<Pager> for Page {
    const NAME: &'static str = "page";
    const PREPARED_COPY: PreparedCopy<Self> = PreparedCopy::With(Self::clone);
    type Output = ();

    async fn run(self, _: &TaskContext<Pager>) -> Result<(), BoxError> {
        Err(Retry::never("busy").into())
    }

    fn prepare_attempt(_: &Pager, page: &mut Self) {
        let earlier = PREPARATIONS.fetch_add(1, Ordering::Relaxed);
        page.preparation = earlier + 1;
    }

    async fn attempt_failed(pager: &mut Pager, _: &TaskError, ctx: &mut ActorContext<Pager>) -> Result<(), BoxError> {
        let Page { preparation } = ctx.take_prepared_input().ok_or("no input")?;
        pager.failed = Some(preparation);
        Ok(())
    }
}

impl Finish<Page> for Pager {
    async fn finish(&mut self, _: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let options = ActorOptions::default().skip_slow_members();
    Ok(host.scope("pagers").await?.store(host.store()).actor_with::<Pager>(options).join().await?)
}

#[test]
fn a_task_with_a_copy_function_is_prepared_once() {
    seeds(1, async |cluster| {
        PREPARATIONS.store(0, Ordering::Relaxed);
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        supervisor.actor::<Pager>(1).call(Alert {}).await?;
        cluster.advance(secs(5)).await;
        assert_eq!(supervisor.actor::<Pager>(1).call(ReadFailed {}).await?, Some(1));
        assert_eq!(PREPARATIONS.load(Ordering::Relaxed), 1);
        Ok(())
    });
}

/// Method: the paused node is in another scope, so it owns no actor.
#[test]
fn a_first_call_skips_a_paused_member() {
    seeds(1, async |cluster| {
        let nodes = cluster.start(3, service).await?;
        let others = cluster.start(1, async |host: Host| Ok(host.scope("other").await?.join().await?)).await?;
        cluster.advance(secs(15)).await;

        others[0].pause();
        nodes[0].supervisor().actor::<Pager>(1).call(ReadFailed {}).await?;
        others[0].resume();
        let owner = cluster.node_of("pagers", "pager/1").supervisor();
        assert_eq!(owner.node().stats().await?.starts_with_skips, 1);
        Ok(())
    });
}
