//! Runs with work of their own, like the tasks of an actor. With the words `job:DURATION` and `grace:DURATION` in its arguments, a run does
//! one job at a time, and each request that it takes between two jobs asks for another. If the run is saving when a job's time is
//! up, the job lasts until that save has ended, like a task whose result is being committed. With the word `awaited:`, its jobs
//! count as asked for by running work.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::Spec;
use haulout::proto::rpc::Target;
use haulout::proto::{ChildEvent, Output, RunId, Time, Workload};

use super::Due;
use crate::NodeIdx;
use crate::children::word;
use crate::cluster::{Cluster, Scheduled};
use crate::scenario::span;

/// The jobs of one run.
#[derive(Debug)]
pub(crate) struct Jobs {
    run: RunId,
    pub(crate) length: Duration,
    /// When each job began, and when those ended that have.
    pub(crate) began: Vec<Time>,
    pub(crate) ended: Vec<Time>,
    /// When each was asked for, including the one that waits.
    pub(crate) asked: Vec<Time>,
    pub(crate) is_awaited: bool,
    /// Whether its node has had the time to answer the announcement of its grace period.
    is_announced: bool,
    /// Whether its node leaves.
    is_held: bool,
    pub(crate) grace: Duration,
    /// Since when it may begin no job.
    pub(crate) grace_began: Option<Time>,
    /// Since when a job has been under way.
    pub(crate) running: Option<Time>,
    /// Since when a job has waited for the next run.
    pub(crate) waiting: Option<Time>,
    /// Whether the job under way only waits for a save.
    awaits_save: bool,
    /// What the run has last reported.
    workload: Workload,
    /// The saves that have ended while a job was under way, by their index among the accesses.
    pub(crate) saves: Vec<usize>,
}

/// The runs that have jobs, by their index in the journal. They stay as they were at their stop signal.
pub(crate) type JobLog = BTreeMap<usize, Jobs>;

impl Cluster {
    /// Announces the grace period of a run that has started.
    pub(super) fn open_jobs(&mut self, at: NodeIdx, boot: u32, run: RunId, entry: usize, spec: &Spec) {
        let duration = |prefix| word(spec, prefix).and_then(|text| span::parse(text).ok());
        let (Some(length), Some(grace)) = (duration("job:"), duration("grace:")) else { return };
        let jobs = Jobs {
            run,
            length,
            began: Vec::new(),
            ended: Vec::new(),
            asked: Vec::new(),
            is_awaited: word(spec, "awaited:").is_some(),
            is_announced: false,
            is_held: false,
            grace,
            grace_began: None,
            running: None,
            waiting: None,
            awaits_save: false,
            workload: Workload::None,
            saves: Vec::new(),
        };
        self.jobs.insert(entry, jobs);
        self.with_node(at, |node, local| node.handle_child(local, run, ChildEvent::HasGrace(grace)));
        self.queue.push(self.now, Scheduled::Call(at, boot, Due::GraceAnnounced(entry)));
    }

    /// Lets a run begin jobs. An actor announces its grace period before its first load, so it hears of a leave before it can begin a
    /// task. A run here may have no store, and gets the same order by waiting for the outputs of its node.
    pub(super) fn allow_jobs(&mut self, at: NodeIdx, boot: u32, entry: usize) {
        if !self.is_working(entry) {
            return;
        }
        let Some(jobs) = self.jobs.get_mut(&entry) else { return };
        jobs.is_announced = true;
        if jobs.waiting.is_some() {
            self.advance_jobs(at, boot, entry);
        }
    }

    /// A run that uses the store has no work before its first load, like an actor. Until then, its node may pass it on at once.
    pub(super) fn ask_for_job(&mut self, at: NodeIdx, boot: u32, entry: usize) {
        let may_work = !self.awaits_first_load(entry);
        if may_work
            && let Some(jobs) = self.jobs.get_mut(&entry)
            && jobs.running.is_none()
        {
            if jobs.waiting.is_none() {
                jobs.waiting = Some(self.now);
                jobs.asked.push(self.now);
            }
            self.advance_jobs(at, boot, entry);
        }
    }

    pub(super) fn end_job(&mut self, at: NodeIdx, boot: u32, entry: usize) {
        if !self.is_working(entry) {
            return;
        }
        let is_saving = self.is_saving(entry);
        let Some(jobs) = self.jobs.get_mut(&entry) else { return };
        if is_saving {
            jobs.awaits_save = true;
            return;
        }
        jobs.awaits_save = false;
        jobs.running = None;
        jobs.ended.push(self.now);
        self.advance_jobs(at, boot, entry);
    }

    /// Notes that a save of a run has ended, and ends the job that has waited for it.
    pub(in crate::cluster) fn note_save_of_job(&mut self, at: NodeIdx, boot: u32, entry: usize, save: usize) {
        if !self.is_working(entry) {
            return;
        }
        let Some(jobs) = self.jobs.get_mut(&entry).filter(|jobs| jobs.running.is_some()) else { return };
        jobs.saves.push(save);
        if jobs.awaits_save {
            jobs.awaits_save = false;
            self.queue.push(self.now, Scheduled::Call(at, boot, Due::JobEnds(entry)));
        }
    }

    /// Carries out [`Output::HoldWork`], [`Output::BeginGrace`] or [`Output::CancelGrace`].
    pub(in crate::cluster) fn follow_grace(&mut self, at: NodeIdx, boot: u32, output: &Output) {
        self.trace.show(self.now, at, "grace", output);
        let (Output::HoldWork { run } | Output::BeginGrace { run } | Output::CancelGrace { run }) = *output else {
            return;
        };
        let Some(entry) = self.entry_of(at, run).filter(|entry| self.is_working(*entry)) else { return };
        let Some(jobs) = self.jobs.get_mut(&entry) else { return };
        match output {
            Output::HoldWork { .. } => jobs.is_held = true,
            Output::BeginGrace { .. } => jobs.grace_began = Some(self.now),
            _ => jobs.grace_began = None,
        }
        self.advance_jobs(at, boot, entry);
    }

    fn is_working(&self, entry: usize) -> bool {
        let run = &self.journal.runs()[entry];
        run.is_alive() && run.signalled.is_none()
    }

    fn advance_jobs(&mut self, at: NodeIdx, boot: u32, entry: usize) {
        let Some(jobs) = self.jobs.get_mut(&entry) else { return };
        let may_begin = jobs.is_announced && jobs.grace_began.is_none() && (jobs.is_awaited || !jobs.is_held);
        if may_begin && jobs.running.is_none() && jobs.waiting.is_some() {
            jobs.waiting = None;
            jobs.running = Some(self.now);
            jobs.began.push(self.now);
            self.queue.push(self.now + jobs.length, Scheduled::Call(at, boot, Due::JobEnds(entry)));
        }

        let run = jobs.run;
        let has_work = jobs.running.or(jobs.waiting).is_some();
        let has_ended = jobs.grace_began.is_some() && jobs.running.is_none();
        let workload = match (jobs.running, jobs.waiting) {
            (None, None) => Workload::None,
            (None, Some(_)) if jobs.is_held => Workload::Held,
            _ => Workload::Active,
        };
        if jobs.workload != workload {
            jobs.workload = workload;
            self.with_node(at, |node, local| node.handle_child(local, run, ChildEvent::Work(workload)));
        }

        let to = Target::new(self.journal.runs()[entry].scope, self.journal.runs()[entry].id.clone());
        self.with_calls(at, |state, local, _| {
            if let Some(reader) = state.runs.get(&to).filter(|reader| reader.entry == entry) {
                state.calls.note_work(local, &to, reader.mark, has_work);
            }
        });
        if has_ended {
            self.with_node(at, |node, local| node.handle_child(local, run, ChildEvent::WorkEnded));
        }
    }
}
