//! The singleton that lists rows, and applies them as a set.
//!
//! It keeps no rows from one listing to the next, and compares each with the children of the scope. So any listing repairs what a
//! partition, an operator or an interrupted apply has left.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::task::coop::consume_budget;
use tracing::{info, warn};

use super::broken_rows::BrokenRows;
use super::churn::Churn;
use super::comparison::{Change, Comparison};
use super::first_listing::FirstListing;
use super::panics::caught;
use super::row::EncodedRow;
use crate::base::backoff::Backoff;
use crate::error::{ApplyError, BoxError, Unavailable};
use crate::logging::{Escaped, target};
use crate::proto::Progress;
use crate::runtime::child::context::ChildContext;
use crate::runtime::child::error_text::shortened;
use crate::runtime::child::inbox::Inbox;
use crate::runtime::child::monitoring::handler_monitor::with_sources;
use crate::runtime::child::reply_to::ReplyTo;
use crate::runtime::rpc::Request;
use crate::runtime::sync::BoxCall;
use crate::spec::{ChildId, Kind, Spec};

/// The wait after a failed listing, at first and at most. It doubles, and never exceeds the interval.
const RETRY: Backoff = Backoff { min: Duration::from_secs(1), max: Duration::from_mins(1) };
/// How often the rows are listed at once while the revision is refused. Another lister that keeps winning does the same work.
const ATTEMPTS_MAX: usize = 3;
/// When a first listing that has not returned is reported. A rollout takes a run that has been up for 15 s as proof that its kind works.
const UNPROVEN_AFTER: Duration = Duration::from_secs(10);

/// Rows that are encoded as they are read, so that the lister can yield in between.
pub(super) type Rows = Box<dyn ExactSizeIterator<Item = EncodedRow> + Send>;

/// A list of rows, as the service has declared it.
pub(super) struct List {
    pub(super) name: String,
    pub(super) row_kind: String,
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
    pub(super) read: Box<dyn Fn() -> BoxCall<Result<Rows, BoxError>> + Send + Sync>,
    pub(super) first_listing: Arc<FirstListing>,
    pub(super) broken_rows: BrokenRows,
}

/// Asks for a listing, and is answered when that is applied. It goes between versions of haulout, so its form must stay readable.
#[derive(Serialize, Deserialize)]
pub(super) struct Refresh {}

impl Request for Refresh {
    const NAME: &'static str = "refresh-rows";
    const IDEMPOTENT: bool = true;
    type Reply = ();
}

/// Why the children may differ from the rows.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("the listing failed, so no child was changed: {0}")]
    Listing(String),
    #[error(
        "the list has {count} rows, and limits.children_max allows {max} children, so no child was changed: check the query, or raise \
         the limit on every node"
    )]
    TooLong { count: usize, max: usize },
    #[error("the list could not be applied: {0}")]
    Apply(#[from] ApplyError),
}

struct Lister {
    ctx: ChildContext,
    list: Arc<List>,
    /// The name and a slash, which is also the id of the set's revision.
    prefix: ChildId,
    template: Spec,
    /// Whether the user's function has returned rows in this run.
    has_listed: bool,
    churn: Churn,
    /// What the status shows.
    reported: Option<Arc<str>>,
    is_churn_reported: bool,
}

/// One run of a lister.
pub(super) async fn run(ctx: ChildContext, list: Arc<List>) -> Result<(), BoxError> {
    let mut lister = Lister::new(ctx.clone(), list.clone()).await?;
    let mut inbox = ctx.inbox();
    let mut waiting = Vec::new();
    let mut retry = RETRY.min;
    loop {
        // A listing answers only those who have asked before it began. It may have missed the rows of later ones.
        let mut served = std::mem::take(&mut waiting);
        let result = tokio::select! {
            biased;
            () = receive_until_stopped(&mut inbox, &mut waiting) => return Ok(()),
            result = lister.follow_rows() => result,
        };

        let mut pause = list.interval;
        match result {
            Ok(bad_rows) => {
                list.first_listing.end();
                lister.report(bad_rows);
                lister.report_churn();
                for reply in served.drain(..) {
                    reply.send(());
                }
                retry = RETRY.min;
            }
            // The lister is about to move. Its callers get no answer, and repeat their requests to the next run.
            Err(Failure::Apply(ApplyError::Unavailable(Unavailable::Leaving))) => pause = pause.min(RETRY.max),
            Err(failure) => {
                lister.report(Some(failure.to_string()));
                if let Failure::Listing(error) = &failure
                    && lister.moves_after(error).await
                {
                    // The callers get no answer, and repeat their requests to the next run.
                    receive_until_stopped(&mut inbox, &mut waiting).await;
                    return Ok(());
                }
                for reply in served.drain(..) {
                    reply.refuse(&failure);
                }
                // Requests do not shorten this wait, or their callers would flood a database that fails quickly.
                let rest = pause.min(RETRY.min);
                if ctx.dispatcher().timers.timeout(rest, receive_until_stopped(&mut inbox, &mut waiting)).await.is_ok()
                {
                    return Ok(());
                }
                pause = pause.min(retry) - rest;
                retry = RETRY.after(retry);
            }
        }

        if waiting.is_empty() {
            tokio::select! {
                biased;
                request = next_request(&mut inbox) => match request {
                    Some(reply) => waiting.push(reply),
                    None => return Ok(()),
                },
                () = ctx.dispatcher().timers.sleep(pause) => {}
                () = list.broken_rows.detect(&ctx, &lister.template.kind) => {}
            }
        }
        waiting.extend(served.into_iter().filter(|reply| !reply.is_closed()));
    }
}

/// Returns `None` after the stop signal.
async fn next_request(inbox: &mut Inbox) -> Option<ReplyTo<Refresh>> {
    loop {
        if let Some((Refresh {}, reply)) = inbox.next().await?.read() {
            return Some(reply);
        }
    }
}

async fn receive_until_stopped(inbox: &mut Inbox, waiting: &mut Vec<ReplyTo<Refresh>>) {
    while let Some(reply) = next_request(inbox).await {
        waiting.push(reply);
    }
}

impl Lister {
    async fn new(ctx: ChildContext, list: Arc<List>) -> Result<Self, BoxError> {
        // The rows get the policies of the lister's record, and not those of this release. The record changes once, at the end of a
        // deploy, while the lister may move between the releases several times.
        let scope = ctx.scope_id();
        let id = ctx.id().clone();
        let own = ctx.dispatcher().read(move |node| node.spec(scope, &id)).await?;
        let template = Spec { kind: Kind::new(&list.row_kind)?, ..own.ok_or("the lister was terminated")?.shown() };
        let prefix = ChildId::new(format!("{}/", list.name))?;
        let churn = Churn::new(list.interval);
        Ok(Lister { ctx, list, prefix, template, has_listed: false, churn, reported: None, is_churn_reported: false })
    }

    /// Makes the children follow the rows. Returns a description of the bad rows, if there are any.
    async fn follow_rows(&mut self) -> Result<Option<String>, Failure> {
        if let Some(objection) = self.list.broken_rows.objection(&self.ctx, &self.template.kind).await {
            return Err(Failure::Listing(objection));
        }
        for _ in 1..ATTEMPTS_MAX {
            match self.list_and_apply().await {
                Err(Failure::Apply(ApplyError::Outdated { .. } | ApplyError::SameRevision { .. })) => {}
                result => return result,
            }
        }
        self.list_and_apply().await
    }

    async fn list_and_apply(&mut self) -> Result<Option<String>, Failure> {
        // The revision is read first. If another lister applies newer rows while this one is slow or paused, the older ones are refused.
        let revision = self.next_revision().await?;
        let rows = caught(self.read_rows()).await.map_err(Failure::Listing)?;
        // Each row takes ten times its size from here on, so a query that has lost its filter could use up the memory.
        let max = self.ctx.dispatcher().read(|node| node.children_max()).await.map_err(ApplyError::from)?;
        if rows.len() > max {
            self.note_listed();
            return Err(Failure::TooLong { count: rows.len(), max });
        }

        let mut comparison = Comparison::new(&self.prefix, &self.template);
        caught(add_rows(rows, &mut comparison)).await.map_err(Failure::Listing)?;
        self.add_existing(&mut comparison).await?;
        let bad_rows = comparison.bad_rows();
        let change = comparison.into_change();
        self.note_listed();

        let stopped = match change {
            Some(change) => self.apply(revision, change).await?,
            None => Vec::new(),
        };
        self.churn.note_listing(self.ctx.monotonic_now(), stopped);
        Ok(bad_rows)
    }

    /// Returns the children that were restarted or terminated.
    async fn apply(&self, revision: u64, change: Change) -> Result<Vec<ChildId>, ApplyError> {
        let Change { children, stopped } = change;
        if stopped.is_empty() {
            // All stored rows are current, and the new ones need not wait until the last of them is applied.
            self.list.first_listing.end();
        }
        let list = Escaped(&self.list.name);
        if children.is_empty() {
            warn!(target: target::SCOPE, %list, "the list of rows is empty, so all of its children stop; check its query if that is wrong");
        }
        let applied = self.ctx.supervisor().apply(&self.list.name, revision, children).await?;
        info!(target: target::SCOPE, %list, revision, %applied, "children follow the rows");
        Ok(stopped)
    }

    async fn next_revision(&self) -> Result<u64, ApplyError> {
        let scope = self.ctx.scope_id();
        let prefix = self.prefix.clone();
        let applied = self.ctx.dispatcher().read(move |node| node.set_revision(scope, &prefix)).await?;
        Ok(applied.unwrap_or(0).saturating_add(1))
    }

    /// Runs the user's function.
    async fn read_rows(&self) -> Result<Rows, String> {
        let timers = &self.ctx.dispatcher().timers;
        let timeout = self.list.timeout;
        let mut listing = pin!(timers.timeout(timeout, (self.list.read)()));
        let result = tokio::select! {
            biased;
            result = &mut listing => result,
            () = timers.sleep(UNPROVEN_AFTER), if !self.has_listed => {
                self.report_progress(Progress::Unproven);
                listing.await
            }
        };
        match result {
            Ok(Ok(rows)) => Ok(rows),
            Ok(Err(error)) => Err(with_sources(&*error)),
            Err(_) => Err(format!("it timed out after {}", humantime::format_duration(timeout))),
        }
    }

    /// Reports that the user's function works on this node. What becomes of its rows would be the same on any other.
    fn note_listed(&mut self) {
        self.has_listed = true;
        self.report_progress(Progress::Made);
    }

    /// Takes the same way to the protocol loop as the failures, so that the reports arrive in order.
    fn report_progress(&self, progress: Progress) {
        let run = self.ctx.run();
        self.ctx.dispatcher().tell_loop(move |access| access.note_progress(run, progress));
    }

    /// Reports a failed listing. Returns whether the node stops this run, so that another member tries.
    async fn moves_after(&self, error: &str) -> bool {
        let run = self.ctx.run();
        let scope = self.ctx.scope_id();
        let id = self.ctx.id().clone();
        let progress = Progress::Failed(shortened(&format!("the listing failed: {error}")));
        let keeps_running = self.ctx.dispatcher().in_loop(move |mut access| {
            access.lend().note_progress(run, progress);
            access.read(|node| node.keeps_running(scope, &id))
        });
        keeps_running.await == Ok(false)
    }

    async fn add_existing(&self, comparison: &mut Comparison<'_>) -> Result<(), ApplyError> {
        let supervisor = self.ctx.supervisor();
        let mut end = None;
        loop {
            let prefix = self.prefix.clone();
            let page = supervisor.page(move |node, scope, max| node.set_specs(scope, &prefix, end, max)).await?;
            let page = page.ok_or(Unavailable::NodeGone)?;
            for (id, spec) in page.children {
                comparison.add_existing(id, spec);
            }
            end = page.next;
            if end.is_none() {
                return Ok(());
            }
            tokio::task::yield_now().await;
        }
    }

    /// Shows a failure in the status, or ends that. The same failure is logged only once.
    fn report(&mut self, error: Option<String>) {
        let error = error.as_deref().map(shortened);
        if error == self.reported {
            return;
        }
        if let Some(error) = &error {
            let list = Escaped(&self.list.name);
            warn!(target: target::SCOPE, %list, error = %Escaped(error), "children do not follow all of their rows; see the error");
        }
        self.reported.clone_from(&error);
        let scope = self.ctx.scope_id();
        let id = self.ctx.id().clone();
        self.ctx.dispatcher().tell_loop(move |access| access.note_listing(scope, id, error));
    }

    /// Shows in the status whether listings keep stopping the same children.
    fn report_churn(&mut self) {
        let example = self.churn.example().cloned();
        if example.is_some() == self.is_churn_reported {
            return;
        }
        if let Some(child) = &example {
            let list = Escaped(&self.list.name);
            let child = Escaped(child);
            warn!(target: target::SCOPE, %list, %child, "listings keep restarting the same children; check their arguments and the query");
        }
        self.show_churn(example);
    }

    fn show_churn(&mut self, example: Option<ChildId>) {
        self.is_churn_reported = example.is_some();
        let scope = self.ctx.scope_id();
        let id = self.ctx.id().clone();
        self.ctx.dispatcher().tell_loop(move |access| access.note_churn(scope, id, example));
    }
}

impl Drop for Lister {
    fn drop(&mut self) {
        self.report(None);
        self.show_churn(None);
    }
}

/// Runs the user's `Display` and `Serialize` of each row.
async fn add_rows(rows: Rows, comparison: &mut Comparison<'_>) -> Result<(), String> {
    for row in rows {
        comparison.add_row(row);
        consume_budget().await;
    }
    Ok(())
}
