//! Periodic jobs: listing them, passing requests to their runs, and carrying the copies of their progress.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::answers::{Answer, Answers};
use super::handle::Admin;
use super::requests::{GetFailingJobs, GetJobCopies, GetJobs, HoldJobCopies, Member, OrderJob};
use crate::admin::{Condition, JobInfo, Jobs, PeriodicStatus};
use crate::base::ordered::OrdMap;
use crate::error::AdminError;
use crate::proto::InstanceId;
use crate::runtime::child::error_text::ERROR_BYTES_MAX;
use crate::runtime::child::monitoring::handler_monitor::abridged_to;
use crate::runtime::driver::LoopAccess;
use crate::runtime::job_copies::{COPY_BYTES_MAX, JobCopy};
use crate::runtime::job_orders::{Amendment, JobChange, Order, Ordered};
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
        let (receipt, result) = oneshot::channel();
        let order = Order { id, change, receipt };
        let find = move |access: LoopAccess<'_>| {
            access
                .with_jobs(scope, |jobs, _| (jobs.is_declared(&order.id), jobs.orders(&order.id, &order.change), order))
        };
        let (is_declared, orders, order) = self.in_loop(find).await?;
        if !is_declared {
            return Ok(Ordered::Undeclared);
        }

        let Some(orders) = orders else { return Ok(Ordered::NotHere) };
        if orders.try_send(order).is_err() {
            return Ok(Ordered::NotHere);
        }
        match self.0.timers.timeout(CONFIRMED_WITHIN, result).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => Ok(Ordered::Unconfirmed),
        }
    }

    pub(super) async fn failing_jobs(
        &self,
        GetFailingJobs { scope }: GetFailingJobs,
    ) -> Answer<Vec<(ChildId, Arc<str>)>> {
        let failing = self.in_loop(move |access| access.with_jobs(scope, |jobs, _| jobs.failing())).await?;
        Ok(failing.into_iter().map(|(id, error)| (id, abridged_to(&error, ERROR_BYTES_MAX))).collect())
    }

    pub(super) async fn hold_job_copies(&self, HoldJobCopies { scope, copies }: HoldJobCopies) -> Answer<()> {
        if copies.iter().any(|copy| copy.progress.len() > COPY_BYTES_MAX) {
            return Err(format!("the progress of a job may have at most {COPY_BYTES_MAX} bytes"));
        }
        let hold = move |access: LoopAccess<'_>| {
            access.with_jobs(scope, |jobs, _| {
                for copy in copies {
                    jobs.hold(copy);
                }
            })
        };
        self.in_loop(hold).await
    }

    pub(super) async fn job_copies(&self, GetJobCopies { scope, id }: GetJobCopies) -> Answer<Vec<JobCopy>> {
        self.in_loop(move |access| access.with_jobs(scope, |jobs, _| jobs.copies(&id))).await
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
                match self
                    .ask(runner, OrderJob { scope: self.access.scope, id: id.clone(), change: change.clone() })
                    .await?
                {
                    Ordered::Done | Ordered::Amended(_) => return Ok(()),
                    Ordered::Undeclared => return refused(format!("{id} is not a periodic job")),
                    Ordered::Unconfirmed => return Err(AdminError::Unanswered { node: runner.info.name.clone() }),
                    Ordered::NotHere => {}
                }
            }
            self.access.dispatcher.timers.sleep(TRY_INTERVAL).await;
        }
        refused(format!("{id} has no run that takes requests, so try again later: {summary}"))
    }

    /// Dismisses ticks or cancels manual runs, and returns their number. It waits for a job that is moving or failing over.
    pub(in crate::runtime) async fn amend_job(&self, id: ChildId, amendment: Amendment) -> Result<u64, AdminError> {
        let request = OrderJob { scope: self.access.scope, id: id.clone(), change: JobChange::Amend(amendment) };
        let mut summary = String::from("its last run is stopping, or its store is not ready");
        for _ in 0..TRIES_MAX {
            let explanation = match self.explain(id.clone()).await {
                Err(AdminError::NotFound) => None,
                explained => Some(explained?),
            };
            let members = self.roster().await?;
            let count = match explanation.filter(|explanation| explanation.child.condition != Condition::Suspended) {
                Some(explanation) => {
                    summary = explanation.summary;
                    let node = explanation.child.info.node;
                    match members.iter().find(|member| Some(&member.info.name) == node.as_ref()) {
                        Some(runner) => self.amend_on(runner, &request).await?,
                        None => None,
                    }
                }
                None => self.amend_stopped_job(&members, &request).await?,
            };
            if let Some(count) = count {
                return Ok(count);
            }
            self.access.dispatcher.timers.sleep(TRY_INTERVAL).await;
        }
        Err(AdminError::Refused(format!("{id} takes no requests now, so try again later: {summary}").into()))
    }

    /// Returns `None` if the member can't make the change now.
    async fn amend_on(&self, member: &Member, request: &OrderJob) -> Result<Option<u64>, AdminError> {
        match self.ask(member, request.clone()).await? {
            Ordered::Amended(count) => Ok(Some(count)),
            Ordered::Done | Ordered::NotHere => Ok(None),
            Ordered::Undeclared => Err(AdminError::NotFound),
            Ordered::Unconfirmed => Err(AdminError::Unanswered { node: member.info.name.clone() }),
        }
    }

    /// Amends a job that is suspended or terminated. One member goes first, so that the members do not compete for the saved state. The
    /// others then show the new progress, and change their own copies of it if there is no store.
    async fn amend_stopped_job(&self, members: &[Member], request: &OrderJob) -> Result<Option<u64>, AdminError> {
        let mut result = Err(AdminError::NotFound);
        let mut others = members.iter();
        for member in others.by_ref() {
            match self.amend_on(member, request).await {
                Err(AdminError::NotFound) => {}
                answer => result = answer,
            }
            // The other members can't change the state while the last run of a terminated job has its lock. That run can.
            if matches!(result, Ok(Some(_))) {
                break;
            }
        }
        let Some(mut count) = result? else { return Ok(None) };

        let requests = others.clone().map(|member| (member.info.instance, request.clone()));
        let answers = self.ask_each(requests.collect()).await;
        let mut silent = None;
        for member in others {
            match answers.get(&member.info.instance) {
                Some(Ordered::Amended(removed)) => count = count.max(*removed),
                Some(Ordered::Unconfirmed) | None => silent = Some(member.info.name.clone()),
                Some(_) => {}
            }
        }
        match silent {
            // That member may be the only one with a copy.
            Some(node) if count == 0 => Err(AdminError::Unanswered { node }),
            _ => Ok(Some(count)),
        }
    }

    /// Sends each of these members its copies, and returns the members that have confirmed.
    pub(in crate::runtime) async fn send_job_copies(
        &self,
        copies: &OrdMap<InstanceId, Vec<JobCopy>>,
    ) -> Vec<InstanceId> {
        let scope = self.access.scope;
        let requests = copies.iter().map(|(holder, copies)| (*holder, HoldJobCopies { scope, copies: copies.clone() }));
        let answers = self.ask_each(requests.collect()).await;
        answers.keys().copied().collect()
    }

    /// Returns the copies of a job's progress that these members hold.
    pub(in crate::runtime) async fn job_copies(&self, members: Vec<InstanceId>, id: &ChildId) -> Vec<JobCopy> {
        let request = GetJobCopies { scope: self.access.scope, id: id.clone() };
        let answers = self.ask_each(members.into_iter().map(|member| (member, request.clone())).collect()).await;
        answers.into_values().flatten().collect()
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
