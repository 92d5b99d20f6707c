//! The periodic jobs that this node declares: how far each has come, whether it needs attention, and its metrics.
//!
//! A job is judged by its outcome, whatever the cause: it is *overdue* if a tick has not finished when the next one falls due. The node
//! that runs a job reports it. While a job runs nowhere, every node that declares it does.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::mpsc;

use super::series::{self, Series};
use crate::admin::{JobInfo, PeriodicStatus, SingletonProblem};
use crate::base::ordered::OrdMap;
use crate::proto::{Node, ScopeId, ScopeStats, Unknown};
use crate::runtime::job_orders::Order;
use crate::spec::ChildId;
use crate::status::NotRunning;
use crate::status::reasons::StopReason;

/// Progress may lie this far in the future without being reported, because the clocks of nodes differ a little.
const AHEAD_MAX: Duration = Duration::from_secs(10);
/// A stop that waits for an attempt is reported after this time, which is the default shutdown timeout.
const STOP_WAIT_MAX: Duration = Duration::from_secs(5);
/// How many jobs one node names in the status.
const NAMED_MAX: usize = 256;
/// How many attempts of each job a listing has: one that may be running, and the one before.
const LISTED_ATTEMPTS: usize = 2;

/// The progress of a job, with what is needed to judge it. The user's schedule must not run on the protocol loop, so this has its answers.
#[derive(Clone, Debug)]
pub(crate) struct JobProgress {
    pub(crate) status: PeriodicStatus,
    /// No tick up to this time runs again.
    pub(crate) done_until: SystemTime,
    /// When the next tick is overdue, unless it has finished.
    pub(crate) overdue_at: Option<SystemTime>,
    /// The first tick that was overdue since a tick has last finished in time.
    pub(crate) late_tick: Option<SystemTime>,
    /// Why and when the run got its stop signal, if an attempt has been running since.
    pub(crate) stop: Option<(StopReason, SystemTime)>,
}

/// Where the progress of a job comes from.
pub(crate) enum Source {
    /// Its run on this node, which takes these orders.
    Run(mpsc::Sender<Order>),
    /// A run on this node that has ended.
    Memory,
    Store,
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
}

/// Where a job is, as far as this node knows.
enum Place {
    Here,
    /// Another node reports the job, or this node has not settled.
    Elsewhere,
    Suspended,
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
}

impl JobTable {
    /// Takes the ids of the jobs, each with the text of its schedule.
    pub(crate) fn new(jobs: Vec<(ChildId, Arc<str>)>) -> Self {
        let declared =
            |(id, schedule)| (id, DeclaredJob { schedule, progress: None, was_absent: false, is_read: false });
        JobTable { jobs: jobs.into_iter().map(declared).collect() }
    }

    pub(crate) fn is_declared(&self, id: &ChildId) -> bool {
        self.jobs.contains_key(id)
    }

    /// Sets the progress of a job. What was read from the store or guessed never replaces what a run reports.
    pub(crate) fn note(&mut self, id: &ChildId, progress: JobProgress, source: Source) {
        let Some(job) = self.jobs.get_mut(id) else { return };
        let is_accepted = match (&source, &job.progress) {
            (Source::Run(_) | Source::Memory, _) | (_, None) | (Source::Store, Some((_, Source::Absence))) => true,
            (Source::Store, Some((known, Source::Memory))) => progress.done_until > known.done_until,
            (Source::Store | Source::Absence, Some(_)) => false,
        };
        if is_accepted {
            job.progress = Some((progress, source));
        }
    }

    /// Notes that the store has answered for a job, whether or not it has a state.
    pub(crate) fn note_read(&mut self, id: &ChildId) {
        if let Some(job) = self.jobs.get_mut(id) {
            job.is_read = true;
        }
    }

    /// Returns the way to the run of a job on this node.
    pub(crate) fn orders(&self, id: &ChildId) -> Option<mpsc::Sender<Order>> {
        match &self.jobs.get(id)?.progress {
            Some((_, Source::Run(orders))) => Some(orders.clone()),
            _ => None,
        }
    }

    /// Forgets the progress of the jobs that run on other nodes, and returns those that run nowhere and lack something.
    pub(crate) fn review(&mut self, facts: JobFacts<'_>) -> Vec<AbsentJob> {
        let mut absent = Vec::new();
        for (id, job) in self.jobs.iter_mut() {
            let place = job.place(facts, id);
            let is_absent = matches!(place, Place::Suspended | Place::Nowhere(_));
            let has_lasted = std::mem::replace(&mut job.was_absent, is_absent);
            let is_outdated = match place {
                Place::Elsewhere => true,
                Place::Suspended => matches!(job.progress, Some((_, Source::Absence))),
                Place::Here | Place::Nowhere(_) => false,
            };
            if is_outdated {
                job.progress = None;
            }
            job.is_read &= is_absent;
            let needs_read = has_lasted && !job.is_read;
            let lacks_ticks = job.progress.is_none() && !matches!(place, Place::Suspended);
            if is_absent && (needs_read || lacks_ticks) {
                absent.push(AbsentJob { id: id.clone(), needs_read, lacks_ticks });
            }
        }
        absent
    }

    /// Returns the progress of a job, unless another node has that.
    pub(crate) fn status(&self, facts: JobFacts<'_>, id: &ChildId) -> Option<PeriodicStatus> {
        let job = self.jobs.get(id)?;
        job.known_status(&job.place(facts, id)).cloned()
    }

    /// Returns up to `max` jobs whose ids follow `after`.
    pub(crate) fn page(&self, facts: JobFacts<'_>, after: Option<&ChildId>, max: usize) -> Vec<JobInfo> {
        let mut page = Vec::new();
        for (id, job) in self.jobs.iter().filter(|(id, _)| Some(*id) > after).take(max) {
            let place = job.place(facts, id);
            let mut progress = job.known_status(&place).cloned();
            if let Some(PeriodicStatus { attempts, .. }) = &mut progress {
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
            let (Some((progress, _)), Place::Here | Place::Nowhere(_)) = (&job.progress, &place) else { continue };
            let is_failing = matches!(place, Place::Here) && progress.status.is_failing();
            stats.periodic_jobs_failing += u64::from(is_failing);
            stats.periodic_jobs_overdue += u64::from(progress.is_stalled(facts.now));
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
            Err(Unknown::Child) => Place::Nowhere("it was terminated".into()),
            Err(_) => Place::Elsewhere,
        }
    }

    fn known_status(&self, place: &Place) -> Option<&PeriodicStatus> {
        match (&self.progress, place) {
            (None | Some((_, Source::Absence)), _) | (_, Place::Elsewhere) => None,
            (Some((progress, _)), _) => Some(&progress.status),
        }
    }

    fn problem(&self, now: SystemTime, id: &ChildId, place: &Place) -> Option<SingletonProblem> {
        let (progress, _) = self.progress.as_ref()?;
        let absence = match place {
            Place::Here => None,
            Place::Nowhere(why) => Some(why.as_str()),
            Place::Elsewhere | Place::Suspended => return None,
        };
        let (text, since) = progress.problem(now, id, absence)?;
        Some(SingletonProblem { id: id.clone(), text: text.into(), since, is_of_ticks: true })
    }
}

impl JobProgress {
    fn is_ahead(&self, now: SystemTime) -> bool {
        self.done_until.duration_since(now).is_ok_and(|ahead| ahead > AHEAD_MAX)
    }

    /// Whether the tick that the job is at should have finished.
    fn is_overdue(&self, now: SystemTime) -> bool {
        self.overdue_at.is_some_and(|at| at <= now)
    }

    /// Whether the job does not keep to its schedule.
    fn is_stalled(&self, now: SystemTime) -> bool {
        self.is_ahead(now) || self.is_overdue(now) || self.late_tick.is_some() || self.status.next_tick.is_none()
    }

    /// Returns the rest of a sentence that begins with the id, and when the problem began. `absence` is why the job runs nowhere.
    fn problem(&self, now: SystemTime, id: &ChildId, absence: Option<&str>) -> Option<(String, Option<SystemTime>)> {
        let status = &self.status;
        if self.is_ahead(now) {
            let text = format!(
                "runs no tick until {}, because its progress lies in the future: correct the clock that is or was wrong, and then use \
                 haulout delete {id} and haulout restart {id}",
                moment(self.done_until)
            );
            return Some((text, None));
        }
        if let Some((reason, since)) = &self.stop
            && !matches!(reason, StopReason::Moved { .. } | StopReason::Leaving { .. })
            && now.duration_since(*since).is_ok_and(|waited| waited > STOP_WAIT_MAX)
        {
            let text = format!(
                "was told to stop ({reason}), and the stop waits: {}; to end the attempt now, use haulout abort {id}",
                self.activity(now, absence)
            );
            return Some((text, Some(*since)));
        }

        // A tick that fails until the next one is due is late too, but its error says more.
        if status.is_failing() && !self.is_overdue(now) {
            let error = status.last_error.as_deref().unwrap_or_default();
            let is_retried = status.failed_tick == status.next_tick || status.manual_runs > 0;
            let outlook = if is_retried { "is retried" } else { "was given up" };
            return Some((format!("has a tick that failed and {outlook}: {error}"), status.failed_tick));
        }
        let overdue_tick = status.next_tick.filter(|_| self.is_overdue(now));
        if let Some(tick) = self.late_tick.or(overdue_tick) {
            let text = format!(
                "is overdue: no tick since that of {} has finished before the next one fell due; {}",
                moment(tick),
                self.activity(now, absence)
            );
            return Some((text, Some(tick)));
        }
        if status.next_tick.is_none() {
            return Some(("has no next tick: correct its schedule, or remove the job".into(), status.finished_tick));
        }
        None
    }

    /// Says what the job is doing.
    fn activity(&self, now: SystemTime, absence: Option<&str>) -> String {
        let status = &self.status;
        if let Some(why) = absence {
            return format!("it runs nowhere: {why}");
        }
        if let Some(attempt) = status.running() {
            let what = if attempt.is_manual { "a manual run for" } else { "the tick of" };
            let lasted = Duration::from_secs(now.duration_since(attempt.started).unwrap_or_default().as_secs());
            let lasted = humantime::format_duration(lasted);
            let before = status.attempts.iter().rev().nth(1);
            let before =
                before.map(|before| format!(", and the attempt before it has the outcome \"{}\"", before.outcome));
            let before = before.unwrap_or_default();
            return format!(
                "{what} {} has been running on {} for {lasted}{before}",
                moment(attempt.tick),
                attempt.node
            );
        }
        match (status.next_tick, &status.last_error) {
            (Some(tick), Some(error)) if status.failed_tick == Some(tick) => {
                format!("the tick of {} waits for a retry: {error}", moment(tick))
            }
            (Some(tick), _) if tick <= now => format!("the tick of {} waits for a save", moment(tick)),
            (Some(tick), _) => format!("it waits for the tick of {}", moment(tick)),
            (None, _) => "it has no next tick".into(),
        }
    }
}

/// Formats a time in UTC, such as `2030-01-01T03:00:00Z`.
pub(crate) fn moment(time: SystemTime) -> String {
    /// The end of the year 9999. Formatting fails outside of this range.
    const LATEST: Duration = Duration::from_secs(253_402_300_799);
    humantime::format_rfc3339_seconds(time.clamp(UNIX_EPOCH, UNIX_EPOCH + LATEST)).to_string()
}
