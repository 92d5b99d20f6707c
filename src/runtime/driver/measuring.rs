//! Combines what the state machine, the dispatcher and the loop itself have measured.

use super::Driver;
use crate::admin::{Observations, RefusedHost, RunningHandler, SingletonProblem};
use crate::base::sort::sort_by;
use crate::proto::rpc::InboxLoad;
use crate::proto::store::messages::to_system_time;
use crate::proto::{RunId, ScopeId, ScopeStats, Stats, Time, nanos};
use crate::runtime::child::kinds::CheckState;
use crate::runtime::observe::handlers::Reading;
use crate::runtime::observe::jobs::JobFacts;
use crate::runtime::observe::series::{self, HEAVIEST_MAX, QUARANTINED_MAX, Series};
use crate::runtime::observe::snapshot::Snapshot;
use crate::runtime::observe::tasks::{Clocks, STORED_MAX};
use crate::runtime::sync::lock;
use crate::spec::{ChildId, Kind, is_actor_of};
use crate::status::Event;

/// How many of the inboxes that are behind a report names, and how many of the hung handlers.
const NAMED_MAX: usize = 5;

impl Driver {
    /// Publishes all metrics, at most once a second. It needs no timer, because even an idle node wakes often enough.
    #[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
    pub(super) fn publish(&mut self, now: Time) {
        if self.observers.metrics.is_due(now) {
            let snapshot = self.snapshot();
            self.observers.metrics.publish(now, snapshot);
            self.census.refresh_in_background(&self.dispatcher, now);
        }
    }

    pub(super) fn snapshot(&mut self) -> Snapshot {
        let names = self.node.read().scope_names();
        let mut scopes = Vec::new();
        let mut series = self.census.series();
        series.extend(self.rates.series());
        for name in names {
            let scope = ScopeId::of(&name);
            self.add_series(scope, &name, &mut series);
            if let Some((stats, _)) = self.measure_scope(scope) {
                scopes.push((name, stats));
            }
        }

        let mut stats = Stats { scopes: ScopeStats::default(), ..self.node.read().measured() };
        for (_, scope) in &scopes {
            stats.scopes.add(scope);
        }
        stats.add(&self.counted);
        stats.store_requests -= self.stores.shared_checks();
        self.dispatcher.measure(&mut stats);
        self.dispatcher.tasks.measure(&mut stats);
        stats.log_lines_left_out += self.observers.log_writer.left_out();
        stats.operator_lines_left_out = self.dispatcher.operator_log.get().map_or(0, |log| log.left_out());
        stats.stream_backlog_bytes += self.connections.backlog_bytes() as u64;
        let stall = self.stall_detector.stall().duration(self.clock.now());
        stats.blocked_nanos_max = nanos(stall.max(self.runs.threads().longest_block()));
        stats.inputs_waiting =
            (self.inputs.requests.len() + self.inputs.reports.len() + self.inputs.inbox.len()) as u64;

        let histograms = [self.dispatcher.call_durations(), self.stores.durations()];
        let handlers = self.dispatcher.handlers.totals();
        Snapshot { node: self.name.clone(), stats, scopes, histograms, handlers, series }
    }

    /// Adds the series of a scope that name children and kinds.
    fn add_series(&mut self, scope: ScopeId, name: &str, all: &mut Vec<Series>) {
        for id in self.node.read().quarantined(scope, QUARANTINED_MAX) {
            all.push(series::CHILD_QUARANTINED.series(&[name, &id.to_string()], 1.0));
        }
        for id in self.dispatcher.with(|calls, now| calls.overloaded(now, scope)) {
            all.push(series::CHILD_OVERLOADED.series(&[name, &id.to_string()], 1.0));
        }
        if let Some(report) = self.dispatcher.loads.report(scope) {
            let now = self.clock.now();
            let names = self.load_names.entry(scope).or_default();
            for child in report.heaviest.iter().take(HEAVIEST_MAX) {
                if names.admit(now, &child.id) {
                    all.push(series::CHILD_LOAD.series(&[name, &child.id.to_string()], child.load));
                }
            }
            all.push(series::SCOPE_LOAD.series(&[name], report.total));
        }
        if let Some(health) = self.health.get(&scope) {
            health.jobs.add_series(
                JobFacts { node: &self.node.read(), scope, now: self.clocks(scope).store },
                name,
                all,
            );
        }
        // Each kind has its series from the start, because Prometheus sees no increase in a first sample.
        for kind in self.scopes.get(&scope).into_iter().flat_map(|parts| parts.runners.keys()) {
            let failures = self.health.get(&scope).and_then(|health| health.failed_runs.get(kind));
            all.push(series::KIND_FAILURES.series(&[name, kind.as_str()], failures.copied().unwrap_or(0) as f64));
        }
    }

    /// Counts the failure of a run, of which the state machine has yet to be told.
    pub(super) fn count_failure(&mut self, run: RunId) {
        let Some((scope, id)) = self.runs.child_of(run) else { return };
        if let Some(kind) = self.node.read().own_kind(scope, id) {
            *self.health.entry(scope).or_default().failed_runs.entry(kind).or_default() += 1;
        }
    }

    /// Returns the gauges of a scope, and its inboxes that are behind.
    pub(super) fn measure_scope(&mut self, scope: ScopeId) -> Option<(ScopeStats, Vec<InboxLoad>)> {
        let mut stats = self.node.read().measured_scope(scope)?;
        let now = self.clocks(scope).store;
        let health = self.health.entry(scope).or_default();
        health.measure(self.clock.now(), &self.node.read(), scope, &mut stats);
        health.jobs.measure(JobFacts { node: &self.node.read(), scope, now }, &mut stats);

        let (mut loads, unopened) =
            self.dispatcher.with(|calls, now| (calls.long_inboxes(now, scope), calls.unopened_inboxes(now, scope)));
        loads.extend(InboxLoad::of_unopened(&unopened, |id| Some(self.node.read().spec(scope, id)?.kind.clone())));
        let behind = InboxLoad::behind(loads, &mut stats);

        let (hung, oldest) = self.dispatcher.handlers.running.count_hung(scope, self.clock.now());
        stats.handlers_hung = hung;
        stats.hung_nanos_max = nanos(oldest);
        self.dispatcher.tasks.measure_scope(self.clock.now(), scope, &mut stats);
        Some((stats, behind))
    }

    /// Measuring also lets go of the trouble that has ended, so that happens once a minute even if nobody watches.
    pub(super) fn record_activity(&mut self) {
        let Snapshot { stats, histograms: [calls, _], .. } = self.snapshot();
        self.activity.record(self.clock.now(), &stats, &calls);
    }

    /// Returns the check for the state of a child, if it is an actor of a kind that this node has.
    pub(super) fn state_check(&self, scope: ScopeId, id: &ChildId) -> Option<CheckState> {
        let node = self.node.read();
        let is_own = |kind: &Kind| is_actor_of(kind, id) && node.own_kind(scope, id).is_none_or(|own| own == *kind);
        for (kind, runner) in self.scopes.get(&scope)?.runners.iter() {
            if let Some(check) = runner.check_state
                && is_own(kind)
            {
                return Some(check);
            }
        }
        None
    }

    /// Remembers an actor that has failed, because its state may be the cause.
    pub(super) fn note_suspect(&mut self, now: Time, scope: ScopeId, event: &Event) {
        let id = match event {
            Event::ChildExited { id, outcome, .. } if outcome.error().is_some() => id,
            Event::ChildStartFailed { id, .. } | Event::ChildDeclined { id, .. } => id,
            _ => return,
        };
        if self.state_check(scope, id).is_some() {
            self.health.entry(scope).or_default().suspects.note_failure(self.node.read().wall_time(now), id);
        }
    }

    /// Returns the time of the node, and that of the scope's store as far as it is known.
    pub(super) fn clocks(&self, scope: ScopeId) -> Clocks {
        let node = self.clock.now();
        let store = self.stores.shared(scope).and_then(|shared| shared.now());
        let store = match store {
            Some(time) => to_system_time(time),
            None => self.node.read().wall_time(node),
        };
        Clocks { node, store }
    }

    pub(super) fn observations(&mut self, scope: ScopeId) -> Option<(ScopeStats, Observations)> {
        let clocks = self.clocks(scope);
        let (stats, mut behind) = self.measure_scope(scope)?;
        sort_by(&mut behind, |a, b| b.len.cmp(&a.len));
        let overloaded = self.dispatcher.with(|calls, now| calls.overloaded(now, scope));

        let node = self.node.read();
        let health = self.health.get_mut(&scope)?;
        let now = node.wall_time(self.clock.now());
        let lost = health.losses.current(now).iter().map(|member| {
            let age = now.duration_since(member.at).unwrap_or_default();
            (member.clone(), age)
        });
        let refused = node.refused_hosts().map(|(ip, why, since)| RefusedHost {
            ip,
            reason: why.into(),
            since: node.wall_time(since),
        });
        let (hung, hung_count) = self.dispatcher.handlers.running.hung(&self.name, scope, self.clock.now(), NAMED_MAX);
        let with_start = |handler: RunningHandler| {
            let began = now.checked_sub(handler.age).unwrap_or(now);
            (handler, began)
        };

        let mut singleton_problems = health.singletons.problems();
        for (id, text) in node.unmet_singletons(clocks.node, scope) {
            singleton_problems.push(SingletonProblem { id, text: text.into(), since: None, is_of_ticks: false });
        }
        singleton_problems.extend(health.jobs.problems(JobFacts { node: &node, scope, now: clocks.store }));

        let unready = lock(&self.dispatcher.unready_rollouts).get(&scope).cloned();
        let reading = Reading { node: self.name.clone(), now: self.clock.now(), wall: now };
        let unknown_fields = lock(&self.dispatcher.handlers.unknown_fields);
        let blocking_fields = unknown_fields.blocking.current(&reading, scope);
        let unexplained_fields = unknown_fields.unexplained.current(&reading, scope);
        drop(unknown_fields);
        let observations = Observations {
            startup_list: node.list_report(clocks.node, scope),
            blocking_fields,
            unexplained_fields,
            lost: lost.collect(),
            refused: refused.collect(),
            behind_count: behind.len(),
            behind: behind.into_iter().take(NAMED_MAX).map(|load| load.on(&self.name)).collect(),
            store_failing_since: health.store_failing_since,
            lost_commits: health.lost_commits.current(now).cloned(),
            server_choice: self.stores.findings(scope).and_then(|findings| findings.server_choice()),
            exposure: self.stores.findings(scope).and_then(|findings| findings.exposure()),
            hung: hung.into_iter().map(with_start).collect(),
            children_max: Some(stats.children_max),
            rollout_waiters: if unready.is_some() { node.permit_waiters(scope) } else { 0 },
            halted_rollout: unready.flatten(),
            overloaded,
            overloaded_kinds: node.overloaded_kinds(clocks.node, scope),
            shortage: self.shortage.current(clocks.node),
            list_failures: health.singletons.list_failures(),
            singleton_problems,
            hung_count,
            failing_tasks: self.dispatcher.tasks.failing(clocks, scope, NAMED_MAX),
            unknown_tasks: self.dispatcher.tasks.unknown(clocks, scope, STORED_MAX),
            task_types: Some(self.dispatcher.actor_tasks.types(scope)),
            failing_task_count: stats.tasks_failing as usize,
            suspects: health.suspects.by_likelihood().take(NAMED_MAX).collect(),
        };
        Some((stats, observations))
    }
}
