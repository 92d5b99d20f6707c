//! Periodic jobs: listing them, and passing requests to their runs.

use std::time::Duration;

use tokio::sync::oneshot;

use super::answers::{Answer, Answers};
use super::handle::Admin;
use super::requests::{GetJobs, OrderJob};
use crate::admin::{Condition, JobInfo, Jobs, PeriodicStatus};
use crate::base::ordered::OrdMap;
use crate::error::AdminError;
use crate::runtime::driver::LoopAccess;
use crate::runtime::job_orders::{JobChange, Order, Ordered};
use crate::spec::ChildId;

/// How many jobs one answer has. Each may have a long error.
const PAGE_MAX: usize = 200;
/// How long a node waits for the run of a job to confirm a request. It is less than the timeout of the call.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(4);
/// How often and at which interval a request looks for the run of its job. Together they outlast a failover with the default lease.
const TRIES_MAX: u32 = 75;
const TRY_INTERVAL: Duration = Duration::from_millis(200);

impl Answers<'_> {
    pub(super) async fn jobs(&self, GetJobs { scope, after }: GetJobs) -> Answer<Vec<JobInfo>> {
        let page = self
            .in_loop(move |access| access.with_jobs(scope, |jobs, facts| jobs.page(facts, after.as_ref(), PAGE_MAX)));
        page.await
    }

    pub(super) async fn order_job(&self, OrderJob { scope, id, change }: OrderJob) -> Answer<Ordered> {
        let find =
            move |access: LoopAccess<'_>| access.with_jobs(scope, |jobs, _| (jobs.is_declared(&id), jobs.orders(&id)));
        let (is_declared, orders) = self.in_loop(find).await?;
        if !is_declared {
            return Ok(Ordered::Undeclared);
        }

        let Some(orders) = orders else { return Ok(Ordered::NotHere) };
        let (receipt, result) = oneshot::channel();
        if orders.try_send(Order { change, receipt }).is_err() {
            return Ok(Ordered::NotHere);
        }
        match self.0.timers.timeout(CONFIRMED_WITHIN, result).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => Ok(Ordered::Unconfirmed),
        }
    }
}

/// Returns how far a job has come, to compare what several nodes know of it.
pub(super) fn advance_of(status: &PeriodicStatus) -> impl Ord + use<> {
    (status.attempts.last().map(|attempt| attempt.started), status.next_tick)
}

/// Whether one node's account of a job is better than another's. The node that runs the job knows best.
fn is_better(one: &JobInfo, other: &JobInfo) -> bool {
    let rank = |job: &JobInfo| (job.node.is_some(), job.progress.as_ref().map(advance_of), job.problem.is_some());
    rank(one) > rank(other)
}

impl Admin {
    pub(in crate::runtime) async fn jobs(&self) -> Result<Jobs, AdminError> {
        let scope = self.access.scope;
        let members = self.roster().await?;
        let mut jobs = OrdMap::<ChildId, JobInfo>::new();
        let mut complete = Vec::new();
        let mut asked =
            Vec::from_iter(members.iter().map(|member| (member.info.instance, GetJobs { scope, after: None })));
        while !asked.is_empty() {
            let pages = self.ask_each(std::mem::take(&mut asked)).await;
            for (node, page) in pages {
                match page.last() {
                    Some(last) if page.len() == PAGE_MAX => {
                        asked.push((node, GetJobs { scope, after: Some(last.id.clone()) }))
                    }
                    _ => complete.push(node),
                }
                for job in page {
                    if jobs.get(&job.id).is_none_or(|known| is_better(&job, known)) {
                        jobs.insert(job.id.clone(), job);
                    }
                }
            }
        }
        let missing = members.into_iter().filter(|member| !complete.contains(&member.info.instance));
        Ok(Jobs { jobs: jobs.into_values().collect(), missing: missing.map(|member| member.info.name).collect() })
    }

    /// Passes a request to the run of a job, and waits for a job that is moving or failing over.
    pub(in crate::runtime) async fn order_job(&self, id: ChildId, change: JobChange) -> Result<(), AdminError> {
        let refused = |why: String| Err(AdminError::Refused(why.into()));
        let mut summary = String::new();
        for _ in 0..TRIES_MAX {
            let explanation = self.explain(id.clone()).await?;
            if explanation.child.condition == Condition::Suspended {
                return refused(format!("{id} is suspended: resume it first"));
            }
            summary = explanation.summary.to_string();
            let members = self.roster().await?;
            let runner = members.iter().find(|member| Some(&member.info.name) == explanation.child.info.node.as_ref());
            if let Some(runner) = runner {
                match self.ask(runner, OrderJob { scope: self.access.scope, id: id.clone(), change }).await? {
                    Ordered::Done => return Ok(()),
                    Ordered::Undeclared => return refused(format!("{id} is not a periodic job")),
                    Ordered::Unconfirmed => return Err(AdminError::Unanswered { node: runner.info.name.clone() }),
                    Ordered::NotHere => {}
                }
            }
            self.access.dispatcher.timers.sleep(TRY_INTERVAL).await;
        }
        refused(format!("{id} has no run that takes requests, so try again later: {summary}"))
    }

    /// Asks every member, because the attempt may belong to a run that is stopping, or to a job that was terminated.
    pub(in crate::runtime) async fn abort_attempt(&self, id: ChildId) -> Result<bool, AdminError> {
        let members = self.roster().await?;
        let request = OrderJob { scope: self.access.scope, id, change: JobChange::Abort };
        let answers =
            self.ask_each(members.iter().map(|member| (member.info.instance, request.clone())).collect()).await;
        if answers.values().any(|answer| *answer == Ordered::Done) {
            return Ok(true);
        }
        for member in &members {
            if matches!(answers.get(&member.info.instance), None | Some(Ordered::Unconfirmed)) {
                return Err(AdminError::Unanswered { node: member.info.name.clone() });
            }
        }
        if answers.values().any(|answer| *answer == Ordered::NotHere) { Ok(false) } else { Err(AdminError::NotFound) }
    }
}
