//! The handlers of a scope or of one child: what each node answers, and how the answers are combined.

use super::answers::{Answer, Answers};
use super::handle::Admin;
use super::jobs::advance_of;
use super::requests::{ChildHandlers, GetChildHandlers, GetHandlers};
use crate::admin::{HandlerError, HandlerStats, Handlers, RunningHandler};
use crate::base::sort::sort_by;
use crate::error::AdminError;
use crate::proto::{InstanceId, Node};
use crate::runtime::observe::handlers::Reading;
use crate::spec::ChildId;

const HUNG_MAX: usize = 100;

impl Answers<'_> {
    async fn reading(&self) -> Answer<Reading> {
        let now = self.0.with(|_, now| now);
        self.read(move |node: &Node| Some(Reading { node: node.name().into(), now, wall: node.wall_time(now) })).await
    }

    pub(super) async fn handlers(&self, GetHandlers { scope }: GetHandlers) -> Answer<Handlers> {
        let reading = self.reading().await?;
        let log = &self.0.handlers;
        let (hung, hung_count) = log.running.hung(&reading.node, scope, reading.now, HUNG_MAX);
        Ok(Handlers { stats: log.stats(&reading, scope), hung, hung_count, missing: Vec::new() })
    }

    pub(super) async fn child_handlers(&self, request: GetChildHandlers) -> Answer<ChildHandlers> {
        let GetChildHandlers { scope, id } = request;
        let reading = self.reading().await?;
        let log = &self.0.handlers;
        let running = log.running.of_child(&reading.node, scope, reading.now, &id);
        let last_error = log.last_error(&reading, scope, id.clone());
        let periodic =
            self.in_loop(move |access| access.with_jobs(scope, |jobs, facts| jobs.status(facts, &id))).await?;
        Ok(ChildHandlers { running, last_error, periodic })
    }
}

fn later(one: Option<HandlerError>, other: Option<HandlerError>) -> Option<HandlerError> {
    one.into_iter().chain(other).max_by_key(|error| error.at)
}

/// Adds the totals of another node, if they are of the same handler. Returns whether they are.
fn merge(other: &mut HandlerStats, sum: &mut HandlerStats) -> bool {
    let is_same = other.kind == sum.kind && other.request == sum.request;
    if is_same {
        sum.calls = sum.calls.saturating_add(other.calls);
        sum.errors = sum.errors.saturating_add(other.errors);
        sum.panics = sum.panics.saturating_add(other.panics);
        sum.aborts = sum.aborts.saturating_add(other.aborts);
        sum.time = sum.time.saturating_add(other.time);
        sum.time_max = sum.time_max.max(other.time_max);
        sum.last_error = later(sum.last_error.take(), other.last_error.take());
    }
    is_same
}

impl Admin {
    pub(in crate::runtime) async fn handlers(&self) -> Result<Handlers, AdminError> {
        let (answers, missing) = self.ask_all(GetHandlers { scope: self.access.scope }).await?;
        let mut all = Handlers { missing, ..Handlers::default() };
        for Handlers { stats, hung, hung_count, .. } in answers {
            all.stats.extend(stats);
            all.hung.extend(hung);
            all.hung_count = all.hung_count.saturating_add(hung_count);
        }
        sort_by(&mut all.stats, |a, b| (&a.kind, &a.request).cmp(&(&b.kind, &b.request)));
        all.stats.dedup_by(merge);
        RunningHandler::keep_telling(&mut all.hung, HUNG_MAX);
        Ok(all)
    }

    /// Asks these nodes. A node that does not answer adds nothing.
    pub(super) async fn child_handlers(&self, nodes: Vec<InstanceId>, id: &ChildId) -> ChildHandlers {
        let request = GetChildHandlers { scope: self.access.scope, id: id.clone() };
        let answers = self.ask_each(nodes.into_iter().map(|node| (node, request.clone())).collect()).await;
        let mut all = ChildHandlers::default();
        for ChildHandlers { running, last_error, periodic } in answers.into_values() {
            all.running.extend(running);
            all.last_error = later(all.last_error, last_error);
            all.periodic = all.periodic.into_iter().chain(periodic).max_by_key(advance_of);
        }
        all
    }
}
