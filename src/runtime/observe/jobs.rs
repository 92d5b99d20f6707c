//! The periodic jobs that this node declares: how far each has come, whether it needs attention, and its metrics.
//!
//! A job is judged by its outcome, whatever the cause: it is *overdue* if a tick has not finished when the next one falls due. The node
//! that runs a job reports it. While a job runs nowhere, every node that declares it does.

mod progress;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::mpsc;

pub(crate) use self::progress::JobProgress;
use super::series::{self, Series};
use crate::admin::{JobInfo, PeriodicStatus, SingletonProblem};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::{Node, ScopeId, ScopeStats, Unknown};
use crate::runtime::job_copies::{HeldCopies, JobCopy};
use crate::runtime::job_orders::{JobChange, Order};
use crate::spec::ChildId;
use crate::status::NotRunning;

/// How many jobs one node names in the status.
const NAMED_MAX: usize = 256;
/// How many attempts of each job a listing has: one that may be running, and the one before.
const LISTED_ATTEMPTS: usize = 2;
/// How many of the ticks that each job owes a listing has.
const LISTED_OWED: usize = 2;

/// Where the progress of a job comes from.
pub(crate) enum Source {
    /// Its run on this node, which takes these orders.
    Run(mpsc::Sender<Order>),
    /// A run on this node that has ended.
    Memory,
    /// The store, or a copy that this node holds.
    Store,
    /// The same, just after an operator has changed it.
    Amendment,
    /// Nothing is known but that the job has run no tick since this node has missed it.
    Absence,
}

struct DeclaredJob {
    schedule: Arc<str>,
    progress: Option<(JobProgress, Source)>,
    /// Whether the job ran nowhere at the last review.
    was_absent: bool,
    /// Whether the store has been asked since the job last ran.
    is_read: bool,
    copies: HeldCopies,
}

/// Where a job is, as far as this node knows.
enum Place {
    Here,
    /// Another node reports the job, or this node has not settled.
    Elsewhere,
    Suspended,
    Terminated,
    /// With the reason.
    Nowhere(String),
}

/// A job that runs nowhere, and whose progress this node should find out.
pub(crate) struct AbsentJob {
    pub(crate) id: ChildId,
    /// Whether that has lasted for longer than a move, and the store has not been asked.
    pub(crate) needs_read: bool,
    /// Whether its ticks fall due, and this node knows none of them.
    pub(crate) lacks_ticks: bool,
    /// The copies of its progress that this node holds.
    pub(crate) copies: Vec<JobCopy>,
}

/// What the jobs of a scope are judged by.
#[derive(Clone, Copy)]
pub(crate) struct JobFacts<'a> {
    pub(crate) node: &'a Node,
    pub(crate) scope: ScopeId,
    /// The time of the clock that the jobs follow.
    pub(crate) now: SystemTime,
}

#[derive(Default)]
pub(crate) struct JobTable {
    jobs: OrdMap<ChildId, DeclaredJob>,
    /// The way to the task that amends the jobs which have no run.
    amender: Option<mpsc::Sender<Order>>,
}

impl JobTable {
    /// Takes the ids of the jobs, each with the text of its schedule.
    pub(crate) fn new(jobs: Vec<(ChildId, Arc<str>)>) -> Self {
        let declared = |(id, schedule)| {
            (
                id,
                DeclaredJob {
                    schedule,
                    progress: None,
                    was_absent: false,
                    is_read: false,
                    copies: HeldCopies::default(),
                },
            )
        };
        JobTable { jobs: jobs.into_iter().map(declared).collect(), amender: None }
    }

    pub(crate) fn set_amender(&mut self, amender: mpsc::Sender<Order>) {
        self.amender = Some(amender);
    }

    /// Holds a copy of the progress of a job, if this node declares the job.
    pub(crate) fn hold(&mut self, copy: JobCopy) {
        if let Some(job) = self.jobs.get_mut(&copy.id) {
            job.copies.hold(copy);
        }
    }

    pub(crate) fn copies(&self, id: &ChildId) -> Vec<JobCopy> {
        self.jobs.get(id).map(|job| job.copies.all()).unwrap_or_default()
    }

    /// Returns the latest copy of each job that is suspended or terminated.
    pub(crate) fn copies_of_stopped(&self, facts: JobFacts<'_>) -> Vec<JobCopy> {
        let mut copies = Vec::new();
        for (id, job) in self.jobs.iter() {
            if let Some(copy) = job.copies.latest()
                && matches!(job.place(facts, id), Place::Suspended | Place::Terminated)
            {
                copies.push(copy.clone());
            }
        }
        copies
    }

    /// Returns the jobs that run on this node and are failing, each with its last error.
    pub(crate) fn failing(&self) -> Vec<(ChildId, Arc<str>)> {
        let mut failing = Vec::new();
        for (id, job) in self.jobs.iter() {
            if let Some((JobProgress { status, .. }, Source::Run(_))) = &job.progress
                && status.is_failing()
            {
                failing.push((id.clone(), status.last_error.clone().unwrap_or_default()));
            }
        }
        failing
    }

    pub(crate) fn ids(&self) -> OrdSet<ChildId> {
        self.jobs.keys().cloned().collect()
    }

    pub(crate) fn is_declared(&self, id: &ChildId) -> bool {
        self.jobs.contains_key(id)
    }

    /// Sets the progress of a job. What was read from the store or guessed never replaces what a run reports.
    pub(crate) fn note(&mut self, id: &ChildId, progress: JobProgress, source: Source) {
        let Some(job) = self.jobs.get_mut(id) else { return };
        let is_accepted = match (&source, &job.progress) {
            (Source::Run(_) | Source::Memory, _) | (_, None) | (Source::Store, Some((_, Source::Absence))) => true,
            (Source::Amendment, Some((_, known))) => !matches!(known, Source::Run(_)),
            (Source::Store, Some((known, Source::Memory))) => progress.done_until > known.done_until,
            (Source::Store | Source::Absence, Some(_)) => false,
        };
        if is_accepted {
            job.progress = Some((progress, source));
        }
    }

    /// Notes that the store has answered for a job, whether or not it has a state.
    pub(crate) fn note_read(&mut self, id: &ChildId, is_deleted: bool) {
        if let Some(job) = self.jobs.get_mut(id) {
            job.is_read = true;
        }
        if is_deleted {
            self.forget_progress(id);
        }
    }

    /// Forgets what earlier runs of a job have left.
    pub(crate) fn forget_progress(&mut self, id: &ChildId) {
        if let Some(job) = self.jobs.get_mut(id) {
            job.progress.take_if(|(_, source)| !matches!(source, Source::Run(_) | Source::Absence));
        }
    }

    /// Returns the way to the task on this node that can make a change to a job.
    pub(crate) fn orders(&self, id: &ChildId, change: &JobChange) -> Option<mpsc::Sender<Order>> {
        match (&self.jobs.get(id)?.progress, change) {
            (Some((_, Source::Run(orders))), _) => Some(orders.clone()),
            (_, JobChange::Amend(_)) => self.amender.clone(),
            _ => None,
        }
    }

    /// Forgets the progress of the jobs that run on other nodes, and returns those that run nowhere and lack something.
    pub(crate) fn review(&mut self, facts: JobFacts<'_>) -> Vec<AbsentJob> {
        let mut absent = Vec::new();
        for (id, job) in self.jobs.iter_mut() {
            let place = job.place(facts, id);
            if !job.copies.is_empty()
                && let Some(Some(run)) = facts.node.whereis(facts.scope, id)
            {
                job.copies.review(run.epoch);
            }
            let is_absent = !matches!(place, Place::Here | Place::Elsewhere);
            let has_lasted = std::mem::replace(&mut job.was_absent, is_absent);
            let is_outdated = match place {
                Place::Elsewhere => true,
                Place::Suspended => matches!(job.progress, Some((_, Source::Absence))),
                Place::Here | Place::Terminated | Place::Nowhere(_) => false,
            };
            if is_outdated {
                job.progress = None;
            }
            job.is_read &= is_absent;
            let needs_read = has_lasted && !job.is_read;
            let lacks_ticks = job.progress.is_none() && !matches!(place, Place::Suspended);
            if is_absent && (needs_read || lacks_ticks) {
                let is_known = job.progress.as_ref().is_some_and(|(_, source)| !matches!(source, Source::Absence));
                let copies = if is_known { Vec::new() } else { job.copies.all() };
                absent.push(AbsentJob { id: id.clone(), needs_read, lacks_ticks, copies });
            }
        }
        absent
    }

    /// Returns the progress of a job, unless another node has that.
    pub(crate) fn status(&self, facts: JobFacts<'_>, id: &ChildId) -> Option<PeriodicStatus> {
        let job = self.jobs.get(id)?;
        job.shown_status(&job.place(facts, id))
    }

    /// Returns up to `max` jobs whose ids follow `after`.
    pub(crate) fn page(&self, facts: JobFacts<'_>, after: Option<&ChildId>, max: usize) -> Vec<JobInfo> {
        let mut page = Vec::new();
        for (id, job) in self.jobs.iter().filter(|(id, _)| Some(*id) > after).take(max) {
            let place = job.place(facts, id);
            let mut progress = job.shown_status(&place);
            if let Some(PeriodicStatus { attempts, owed, .. }) = &mut progress {
                owed.truncate(LISTED_OWED);
                attempts.drain(..attempts.len().saturating_sub(LISTED_ATTEMPTS));
            }
            page.push(JobInfo {
                id: id.clone(),
                schedule: job.schedule.clone(),
                node: matches!(place, Place::Here).then(|| facts.node.name().into()),
                is_suspended: matches!(place, Place::Suspended),
                progress,
                problem: job.problem(facts.now, id, &place).map(|problem| problem.text),
            });
        }
        page
    }

    pub(crate) fn problems(&self, facts: JobFacts<'_>) -> Vec<SingletonProblem> {
        let problems = self.watched(facts).filter_map(|(id, job, place)| job.problem(facts.now, id, &place));
        problems.take(NAMED_MAX).collect()
    }

    pub(crate) fn measure(&self, facts: JobFacts<'_>, stats: &mut ScopeStats) {
        for (_, job, place) in self.watched(facts) {
            let Some((progress, _)) = &job.progress else { continue };
            let is_failing = matches!(place, Place::Here) && progress.status.is_failing();
            let is_stalled = !matches!(place, Place::Suspended) && progress.is_stalled(facts.now);
            stats.periodic_jobs_failing += u64::from(is_failing || progress.status.owed_count > 0);
            stats.periodic_jobs_overdue += u64::from(is_stalled);
        }
    }

    pub(crate) fn add_series(&self, facts: JobFacts<'_>, scope: &str, all: &mut Vec<Series>) {
        let seconds = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        for (id, job, place) in self.watched(facts) {
            let Some((progress, _)) = &job.progress else { continue };
            let labels = [scope, &id.to_string()];
            if let Some(tick) = progress.status.next_tick.filter(|_| !matches!(place, Place::Suspended)) {
                all.push(series::JOB_NEXT_TICK.series(&labels, seconds(tick)));
            }
            let Some(status) = job.known_status(&place) else { continue };
            if let Some(at) = status.succeeded_at.or(status.finished_tick) {
                all.push(series::JOB_LAST_SUCCESS.series(&labels, seconds(at)));
            }
            all.push(series::JOB_SKIPPED_TICKS.series(&labels, status.skipped_ticks as f64));
            all.push(series::JOB_OWED_TICKS.series(&labels, status.owed_count as f64));
        }
    }

    /// Returns the jobs that this node reports.
    fn watched(&self, facts: JobFacts<'_>) -> impl Iterator<Item = (&ChildId, &DeclaredJob, Place)> {
        let known = self.jobs.iter().filter(|(_, job)| job.progress.is_some());
        let placed = known.map(move |(id, job)| (id, job, job.place(facts, id)));
        placed.filter(|(.., place)| !matches!(place, Place::Elsewhere))
    }
}

impl DeclaredJob {
    fn place(&self, JobFacts { node, scope, .. }: JobFacts<'_>, id: &ChildId) -> Place {
        if matches!(self.progress, Some((_, Source::Run(_)))) {
            return Place::Here;
        }
        match node.why_not_running(scope, id) {
            Ok(None) if node.keeps_running(scope, id) => Place::Nowhere("its run waits for the store".into()),
            Ok(None | Some(NotRunning::Stopping { .. } | NotRunning::NotSettled(_))) => Place::Elsewhere,
            Ok(Some(NotRunning::Suspended { .. })) => Place::Suspended,
            Ok(Some(why)) => Place::Nowhere(why.to_string()),
            Err(Unknown::Child) => Place::Terminated,
            Err(_) => Place::Elsewhere,
        }
    }

    fn known_status(&self, place: &Place) -> Option<&PeriodicStatus> {
        match (&self.progress, place) {
            (None | Some((_, Source::Absence)), _) | (_, Place::Elsewhere) => None,
            (Some((progress, _)), _) => Some(&progress.status),
        }
    }

    fn shown_status(&self, place: &Place) -> Option<PeriodicStatus> {
        let mut status = self.known_status(place)?.clone();
        if matches!(place, Place::Terminated) {
            status.next_tick = None;
        }
        Some(status)
    }

    fn problem(&self, now: SystemTime, id: &ChildId, place: &Place) -> Option<SingletonProblem> {
        let (progress, _) = self.progress.as_ref()?;
        let (text, since) = match place {
            Place::Here => progress.problem(now, id, None)?,
            Place::Terminated => progress.problem(now, id, Some("it was terminated"))?,
            Place::Nowhere(why) => progress.problem(now, id, Some(why))?,
            Place::Suspended => progress.owed_problem(id)?,
            Place::Elsewhere => return None,
        };
        Some(SingletonProblem { id: id.clone(), text: text.into(), since, is_of_ticks: true })
    }
}

/// Formats a time in UTC, such as `2030-01-01T03:00:00Z`.
pub(crate) fn moment(time: SystemTime) -> String {
    /// The end of the year 9999. Formatting fails outside of this range.
    const LATEST: Duration = Duration::from_secs(253_402_300_799);
    humantime::format_rfc3339_seconds(time.clamp(UNIX_EPOCH, UNIX_EPOCH + LATEST)).to_string()
}
