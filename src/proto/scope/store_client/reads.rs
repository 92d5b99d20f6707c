//! Batches what this node's runs read of their tables and recorded calls.
//!
//! A handler must not take an outage for a missing row, or see rows that do not belong to its state. So a read is repeated until the store
//! answers, for up to a lease, and carries the run's token and last confirmed commit for the store to check (W4, W5).
//!
//! Reads have requests of their own, so they wait for no commit, not even one of their own run.
//!
//! - **W5** A read that fails is repeated for the length of the lease, and then ends the run. A run with tasks outlasts an outage (T5).
//!   Only a lack of rights reaches the handler, which then fails.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Channel, Findings, REQUEST_TIMEOUT, Saves, unexpected};
use crate::error::{LoadError, StoreError};
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::store::rows::{Found, Query, RowRead};
use crate::proto::store::{Answer, Operation};
use crate::proto::{Output, RunId, ScopeId, Time};

/// A request takes no further read once it has this many queries.
const QUERIES_TARGET: usize = 256;

/// The queries that a run has asked together.
#[derive(Debug)]
struct Pending {
    run: RunId,
    key: ChildKey,
    /// Identifies the read to its run.
    number: u64,
    queries: Vec<Query>,
    asked: Time,
}

impl Pending {
    fn answer(&self, cx: &mut Context, result: Result<Vec<Found>, LoadError>) {
        cx.output(Output::Found { run: self.run, number: self.number, result });
    }
}

/// Whether an answer has a result of the right kind for each query of a batch.
fn fits(batch: &[Pending], results: &[Option<Found>]) -> bool {
    let queries = || batch.iter().flat_map(|pending| &pending.queries);
    let is_misfit = |query: &Query, found: &Option<Found>| {
        matches!(
            (query, found),
            (Query::Call(_), Some(Found::Rows { .. })) | (Query::Rows { .. }, Some(Found::Call(_)))
        )
    };
    queries().count() == results.len() && !queries().zip(results).any(|(query, found)| is_misfit(query, found))
}

/// The reads that wait to be sent, and those in flight.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    /// How long a read is repeated.
    timeout: Duration,
    queue: VecDeque<Pending>,
    /// Each is a request with its reads. There are two, so that one slow range does not hold up all other reads.
    lanes: [(Channel, Vec<Pending>); 2],
}

impl Reads {
    pub(super) fn new(timeout: Duration) -> Self {
        Reads { timeout, ..Reads::default() }
    }

    pub(crate) fn push(&mut self, now: Time, run: RunId, key: &ChildKey, number: u64, queries: Vec<Query>) {
        self.queue.push_back(Pending { run, key: key.clone(), number, queries, asked: now });
    }

    pub(crate) fn channels(&self) -> impl Iterator<Item = &Channel> {
        self.lanes.iter().map(|(channel, _)| channel)
    }

    pub(crate) fn channels_mut(&mut self) -> impl Iterator<Item = &mut Channel> {
        self.lanes.iter_mut().map(|(channel, _)| channel)
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        let due = if self.queue.is_empty() { None } else { Some(Time::ZERO) };
        self.channels().filter_map(|channel| channel.deadline(due)).min()
    }

    /// Sends a batch on each free lane.
    pub(crate) fn send(&mut self, cx: &mut Context, scope: ScopeId, saves: &Saves) {
        for (channel, batch) in &mut self.lanes {
            let mut reads = Vec::new();
            while channel.is_ready(cx.now())
                && reads.len() < channel.scale().of(QUERIES_TARGET)
                && let Some(pending) = self.queue.pop_front()
            {
                // A run that has ended or has not loaded has no token with which to read.
                let Some((token, confirmed)) = saves.fence_of(pending.run) else {
                    pending.answer(cx, Err(LoadError::Superseded));
                    continue;
                };
                for query in &pending.queries {
                    reads.push(RowRead { key: pending.key.clone(), token, confirmed, query: query.clone() });
                }
                batch.push(pending);
            }
            if !reads.is_empty() {
                channel.send(cx, scope, channel.stretched(REQUEST_TIMEOUT), Operation::ReadRows(reads));
            }
        }
    }

    /// Handles the result of a request, and answers the runs.
    pub(crate) fn handle(
        &mut self,
        cx: &mut Context,
        saves: &mut Saves,
        ticket: u64,
        result: Result<Answer, StoreError>,
    ) -> Findings {
        let mut findings = Findings::default();
        let Some((channel, batch)) = self.lanes.iter_mut().find(|(channel, _)| channel.awaits(ticket)) else {
            return findings;
        };
        let batch = std::mem::take(batch);
        let sent = channel.in_flight().map_or(cx.now(), |request| request.sent);
        let result = result.and_then(|answer| match answer {
            Answer::Found(all) if fits(&batch, &all) => Ok(all),
            _ => Err(unexpected()),
        });

        // Missing rights are not an outage: the store works, and only an administrator can help. So the reads fail at once.
        if let Err(error @ StoreError::Permission(_)) = result {
            channel.abandon();
            for pending in &batch {
                pending.answer(cx, Err(error.clone().into()));
            }
        } else if let Some((_, all)) = channel.finish(cx, result) {
            let mut all = all.into_iter();
            for pending in batch {
                let own = Vec::from_iter(all.by_ref().take(pending.queries.len()));
                // A result of `None` means that the store has refused the run's token or its last commit.
                let found: Option<Vec<Found>> = own.into_iter().collect();
                // The refusal of a run that has ended says nothing about the next one.
                if found.is_none() && saves.fence_of(pending.run).is_some() {
                    saves.verify_refused(&pending.key, pending.run);
                    findings.superseded.push(pending.key.clone());
                }
                pending.answer(cx, found.ok_or(LoadError::Superseded));
            }
        } else {
            // The request has failed. Its reads return to the front of the queue, in their order.
            let error = channel.error(cx.now());
            let failing_since = channel.failing(cx.now()).map_or(cx.now(), |(since, _)| since);
            for pending in batch.into_iter().rev() {
                self.queue.push_front(pending);
            }
            self.expire(cx, saves, &error, failing_since, sent);
        }
        findings
    }

    /// Fails the queued reads that the store has failed for too long. `sent` is when the last failed request was sent.
    fn expire(&mut self, cx: &mut Context, saves: &mut Saves, error: &StoreError, failing_since: Time, sent: Time) {
        for pending in std::mem::take(&mut self.queue) {
            let since = failing_since.max(pending.asked);
            let failed_for = if saves.outlasts_outages(pending.run) {
                // Only the time counts in which other requests have worked, so the run outlasts an outage but not a broken read (T5). The
                // probe finds out whether they work, in case the node has no others.
                saves.health.probe_at(cx.now());
                saves.health.working_since().map_or(Duration::ZERO, |working| sent.since(since.max(working)))
            } else {
                cx.now().since(since)
            };
            if failed_for >= self.timeout {
                pending.answer(cx, Err(error.clone().into()));
            } else {
                self.queue.push_back(pending);
            }
        }
    }

    /// Fails all reads that are not in flight, because this node must not use its store.
    pub(crate) fn refuse_all(&mut self, cx: &mut Context, error: &StoreError) {
        for pending in self.queue.drain(..) {
            pending.answer(cx, Err(error.clone().into()));
        }
    }
}
