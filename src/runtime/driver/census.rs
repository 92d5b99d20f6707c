//! Counts the children by kind and condition, for the metrics.
//!
//! The state machine keeps no such counts, and a walk over a large scope would hold up the protocol loop. So a task walks it page by page,
//! and only while somebody reads the metrics.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::admin::{ChildSummary, Condition};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::error::Unavailable;
use crate::proto::{Node, ScopeId, Time};
use crate::runtime::observe::series::{KIND_CHILDREN, Series};
use crate::runtime::rpc::{Dispatcher, PEEKED_MAX};
use crate::runtime::sync::lock;
use crate::spec::Kind;

/// A result is used for this many times as long as its walk took, so that walks take a small share of the time.
const REUSE_FACTOR: u32 = 200;
/// The limit of that time, because a walk also takes long if the process is paused meanwhile.
const REUSE_MAX: Duration = Duration::from_mins(1);
/// The most kinds of a scope that get series. Any client can start children of kinds that no node has.
const KINDS_MAX: usize = 256;

/// The last count.
#[derive(Default)]
pub(crate) struct Census(Mutex<State>);

#[derive(Default)]
struct State {
    series: Vec<Series>,
    next_walk: Time,
    #[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
    next_task: Time,
}

impl Census {
    pub(super) fn series(&self) -> Vec<Series> {
        lock(&self.0).series.clone()
    }

    /// Has a task count again now and then. The result is for a later snapshot.
    #[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
    pub(super) fn refresh_in_background(self: &Arc<Self>, dispatcher: &Arc<Dispatcher>, now: Time) {
        const INTERVAL: Duration = Duration::from_secs(5);

        let state = &mut *lock(&self.0);
        if now < state.next_walk.max(state.next_task) {
            return;
        }
        state.next_task = now + INTERVAL;
        let census = self.clone();
        let for_task = dispatcher.clone();
        dispatcher.user.spawn(crate::runtime::sync::erased(async move { _ = census.refresh(&for_task).await }));
    }

    /// Counts again, unless the last count is recent.
    pub(crate) async fn refresh(&self, dispatcher: &Dispatcher) -> Result<(), Unavailable> {
        let began = dispatcher.clock.now();
        if began < lock(&self.0).next_walk {
            return Ok(());
        }
        let mut series = Vec::new();
        for scope in dispatcher.read(Node::scope_names).await? {
            for ((kind, condition), count) in count(dispatcher, ScopeId::of(&scope)).await? {
                series.push(KIND_CHILDREN.series(&[&scope, kind.as_str(), condition.as_str()], count as f64));
            }
        }
        let state = &mut *lock(&self.0);
        state.series = series;
        state.next_walk = began + (dispatcher.clock.now().since(began) * REUSE_FACTOR).min(REUSE_MAX);
        Ok(())
    }
}

/// Counts the children that are on this node. The member with the lowest id also counts those that are on none.
async fn count(dispatcher: &Dispatcher, scope: ScopeId) -> Result<OrdMap<(Kind, Condition), u64>, Unavailable> {
    let read_members = move |node: &Node| (node.identity().instance, node.members(scope));
    let (me, members) = dispatcher.read(read_members).await?;
    let mut counts = OrdMap::new();
    let Some(own) = members.iter().find(|member| member.instance == me) else { return Ok(counts) };
    let counts_the_rest = members.iter().all(|member| member.instance >= me || !member.settled || member.left);
    let is_member = |name: &Arc<str>| members.iter().any(|member| member.name == *name);
    let is_counted = |child: &ChildSummary| match &child.info.node {
        Some(node) if *node == own.name => true,
        Some(node) => counts_the_rest && !is_member(node),
        None => counts_the_rest,
    };

    // A kind without children has a series too, so that an alert can see that none of them runs.
    let mut kinds = OrdSet::new();
    for kind in &own.kinds {
        kinds.insert(kind.clone());
        counts.insert((kind.clone(), Condition::Running), 0);
    }
    let failures = dispatcher.in_loop(move |access| access.failures(scope, None)).await?;
    let crash_loops = failures.into_iter().filter(|(_, failures)| failures.is_crash_loop());
    let mut failing: OrdSet<_> = crash_loops.map(|(id, _)| id).collect();
    let failing_jobs = dispatcher.in_loop(move |access| access.with_jobs(scope, |jobs, _| jobs.failing())).await?;
    failing.extend(failing_jobs.into_iter().map(|(id, _)| id));

    let mut end = None;
    while let Some(page) = dispatcher.read(move |node| node.summaries(scope, end, PEEKED_MAX)).await? {
        for ChildSummary { info, mut condition, .. } in page.children.into_iter().filter(is_counted) {
            if condition == Condition::Running && failing.contains(&info.id) {
                condition = Condition::Failing;
            }
            if kinds.len() < KINDS_MAX || kinds.contains(&info.kind) {
                kinds.insert(info.kind.clone());
                *counts.entry((info.kind, condition)).or_default() += 1;
            }
        }
        end = page.next;
        if end.is_none() {
            break;
        }
        tokio::task::consume_budget().await;
    }
    Ok(counts)
}
