//! What `attempt_failed` learns about a failure, and tasks under a shared rate.

use haulout::actor::{
    Actor, ActorContext, ActorOptions, Background, Finish, Handle, ReadContext, Retry, Task, TaskContext, TaskError,
    TaskOptions,
};
use haulout::admin::TaskWait;
use haulout::rates::RateLimit;
use haulout::tasks::TaskFailure;
use haulout::testing::{Host, seeds};
use haulout::{BoxError, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::secs;

const _: fn(&ActorContext<Pager>, f64) = ActorContext::set_load;
const _: fn(&ActorContext<Pager>, f64) = ActorContext::add_load;
const _: fn(&ReadContext<Pager>, f64) = ReadContext::add_load;

#[derive(Default, Serialize, Deserialize)]
struct Pager {
    log: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Alert {}

#[derive(Serialize, Deserialize)]
struct ReadLog {}

/// Always fails.
#[derive(Default, Serialize, Deserialize)]
struct Page {
    #[serde(skip)]
    line: usize,
}

impl_request! {
    Alert as "alert" => ();
    ReadLog as "read-log" => Vec<String>;
}

impl Actor for Pager {
    const KIND: &'static str = "pager";
    type Requests = (Alert, ReadLog, Background<Page>);
}

impl Handle<Alert> for Pager {
    async fn handle(&mut self, _: Alert, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task("page", Page::default());
        Ok(())
    }
}

impl Handle<ReadLog> for Pager {
    async fn handle(&mut self, _: ReadLog, _: &mut ActorContext<Self>) -> Result<Vec<String>, BoxError> {
        Ok(self.log.clone())
    }
}

impl Task<Pager> for Page {
    const NAME: &'static str = "page";
    type Output = ();

    async fn run(self, _: &TaskContext<Pager>) -> Result<(), BoxError> {
        Err(Retry::after(secs(3), "busy").into())
    }

    fn prepare_attempt(pager: &Pager, page: &mut Self) {
        page.line = pager.log.len() + 1;
    }

    async fn attempt_failed(pager: &mut Pager, _: &TaskError, ctx: &mut ActorContext<Pager>) -> Result<(), BoxError> {
        let TaskFailure { delay, failures, is_last, .. } = ctx.task_failure().ok_or("no failure")?;
        let Page { line } = ctx.take_prepared_input().ok_or("no input")?;
        pager.log.push(format!("line {line}: failure {failures}, delay {delay:?}, last {is_last}"));
        Ok(())
    }
}

impl Finish<Page> for Pager {
    async fn finish(&mut self, _: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.log.push("finished".into());
        Ok(())
    }
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let options = ActorOptions::default().task::<Page>(TaskOptions::default().attempts_max(2).shared_rate("phone"));
    let scope = host.scope("pagers").await?.store(host.store()).shared_rate("phone", RateLimit::new(10, secs(1)));
    Ok(scope.actor_with::<Pager>(options).join().await?)
}

#[test]
fn a_task_waits_for_its_rate_and_its_handler_gets_each_failure_with_the_prepared_input() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        supervisor.node().shared_rate("phone")?.hold(secs(20)).await?;
        supervisor.actor::<Pager>(1).call(Alert {}).await?;
        cluster.advance(secs(10)).await;
        assert_eq!(supervisor.describe("pager/1").await?.tasks[0].wait, Some(TaskWait::SharedRate));

        cluster.advance(secs(30)).await;
        let expected =
            ["line 1: failure 1, delay Some(3s), last false", "line 2: failure 2, delay None, last true", "finished"];
        assert_eq!(supervisor.actor::<Pager>(1).call(ReadLog {}).await?, expected);
        Ok(())
    });
}
