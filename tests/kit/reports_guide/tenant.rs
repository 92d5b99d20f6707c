//! A tenant that keeps a summary row for reports, and a backfill that has the existing tenants write theirs.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, ActorOptions, Background, Finish, Handle};
use haulout::actor::{Retry, Table, Task, TaskContext, TaskError, TaskOptions};
use haulout::{BoxError, CallError, Undelivered};
use serde::{Deserialize, Serialize};
use tokio::time::{MissedTickBehavior, interval};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Tenant {
    pub(crate) invoices: u64,
    pub(crate) cents: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) invoices: u64,
    pub(crate) cents: u64,
}

/// Each tenant has one row, with the key 0.
pub(crate) const SUMMARY: Table<u8, Summary> = Table::new("tenant_summary");

impl Tenant {
    fn summarize(&self, ctx: &ActorContext<Self>) {
        ctx.table(SUMMARY).put(&0, &Summary { invoices: self.invoices, cents: self.cents });
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Charge {
    pub(crate) cents: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Summarize {}

#[derive(Serialize, Deserialize)]
pub(crate) struct Begin {}

haulout::impl_request! {
    Charge as "charge" => ();
    Summarize as "summarize" => (), idempotent;
    Begin as "begin" => ();
}

impl Actor for Tenant {
    const KIND: &'static str = "tenant";
    type Requests = (Charge, Summarize);
}

impl Handle<Charge> for Tenant {
    async fn handle(&mut self, Charge { cents }: Charge, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.invoices += 1;
        self.cents += cents;
        self.summarize(ctx);
        Ok(())
    }
}

impl Handle<Summarize> for Tenant {
    async fn handle(&mut self, _: Summarize, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.summarize(ctx);
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Backfill {
    pub(crate) result: Option<Result<(), TaskError>>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VisitTenants {}

impl Actor for Backfill {
    const KIND: &'static str = "backfill";
    type Requests = (Begin, Background<VisitTenants>);
}

impl Handle<Begin> for Backfill {
    async fn handle(&mut self, _: Begin, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.result = None;
        ctx.start_task("visit", VisitTenants {});
        Ok(())
    }
}

impl Task<Backfill> for VisitTenants {
    const NAME: &'static str = "visit-tenants";
    type Output = ();

    async fn run(self, task: &TaskContext<Backfill>) -> Result<(), BoxError> {
        let later = || Retry::postpone(Duration::from_secs(10));
        let mut pace = interval(Duration::from_millis(20));
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let after: Option<String> = task.load_checkpoint()?;
            let keys = task.actor_keys::<Tenant>(after.as_deref()).await.map_err(|_| later())?;
            if keys.is_empty() {
                return Ok(());
            }
            for step in keys.chunks(20) {
                for key in step {
                    pace.tick().await;
                    // A tenant that was deleted since it was listed must not come back.
                    match task.actor::<Tenant>(key).if_exists().call(Summarize {}).await {
                        Ok(()) | Err(CallError::Undelivered(Undelivered::NotFound)) => {}
                        Err(error) if error.is_temporary() => return Err(later().into()),
                        Err(error) => return Err(format!("tenant {key}: {error}").into()),
                    }
                }
                task.save_checkpoint(&step[step.len() - 1]).await?;
            }
        }
    }
}

impl Finish<VisitTenants> for Backfill {
    async fn finish(&mut self, result: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.result = Some(result);
        Ok(())
    }
}

pub(crate) fn backfill_options() -> ActorOptions {
    let visits = TaskOptions::default().reset_on_checkpoint().grace_period(Duration::ZERO);
    ActorOptions::default().task::<VisitTenants>(visits)
}
