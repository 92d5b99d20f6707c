//! The invariants of on-demand children and streams.

use std::time::Duration;

use haulout::proto::Time;
use haulout::proto::rpc::WINDOW_BYTES;
use haulout::{CallError, StopReason, StreamError, Undelivered};

use super::{Driver, Faults};
use crate::checker::journal::Run;
use crate::checker::scope_view::View;
use crate::cluster::{Ask, Subscription};
use crate::invariants::{self, Evidence};
use crate::{Bounds, Violation};

/// The general invariants that apply to these runs too.
const GENERAL: [&str; 11] = [
    "no-overlap",
    "asked-once",
    "calls-tell-the-truth",
    "calls-end",
    "asks-keep-order",
    "replies-never-go-back",
    "no-reply-from-the-down",
    "audit-finds-nothing",
    "saves-are-kept",
    "one-authorised-run",
    "tokens-rise",
];

/// A check returns the time and the description of a violation.
type Check = fn(&Driver) -> Option<(Time, String)>;

/// The name, statement and check of each invariant.
const CHECKS: [(&str, &str, Check); 9] = [
    (
        "ends-go-unnoticed",
        "no call fails with NotFound; without faults and a limit, every call succeeds",
        unnoticed_ends,
    ),
    (
        "order-outlasts-runs",
        "without faults, the calls of a node to a child are taken in order, across its runs",
        order,
    ),
    ("first-calls-agree", "without faults, no run is stopped except as idle or for a move", one_run),
    ("idle-is-not-terminated", "no run is told that it was terminated", not_terminated),
    (
        "idle-runs-are-idle",
        "a run that is stopped as idle has had no request for its timeout, and has no stream",
        idle_runs,
    ),
    ("idle-stops-await-the-store", "no run is stopped as idle while the store is down", idle_stops_in_outage),
    ("nodes-keep-their-limit", "a new child starts only if its node has room", limit),
    (
        "streams-are-whole",
        "items arrive in order and within the window, and only a complete stream ends without an error",
        streams,
    ),
    ("streams-end", "without faults, a stream ends soon after its run, with the error that says why", streams_end),
];

/// The name and the statement of each invariant that only these runs check.
pub const INVARIANTS: [(&str, &str); 10] = {
    let mut all = [("nothing-is-left", "when all calls have ended, no node keeps a child, a call or a stream"); 10];
    let mut at = 0;
    while at < CHECKS.len() {
        all[at] = (CHECKS[at].0, CHECKS[at].1);
        at += 1;
    }
    all
};

pub(super) fn violations(driver: &mut Driver) -> Vec<Violation> {
    let left = what_is_left(driver).map(|detail| Violation::liveness("nothing-is-left", driver.cluster.now(), detail));
    let (cluster, options) = (&driver.cluster, driver.cluster.options());
    let bounds = Bounds::new(&options.config, cluster.nodes().count(), options.link);
    let view = View::all(cluster).next().expect("there is a scope");
    let evidence = Evidence { view: &view, bounds: &bounds, startup: &[], core: &cluster.up(), converged: None };
    let general =
        invariants::ALL.iter().filter(|it| GENERAL.contains(&it.name)).filter_map(|it| (it.check)(&evidence).err());
    let own = CHECKS
        .iter()
        .filter_map(|(name, _, check)| check(driver).map(|(at, detail)| Violation::safety(name, at, detail)));
    general.chain(own).chain(left).collect()
}

fn what_is_left(driver: &mut Driver) -> Option<String> {
    driver.cluster.up().into_iter().find_map(|node| {
        let (children, calls) = (driver.cluster.listing(node), driver.cluster.call_state_len(node));
        let records = driver.cluster.node(node)?.measured_scope(driver.cluster.scope())?.records;
        let is_empty = children.as_ref().is_some_and(Vec::is_empty) && calls == [0; 4];
        (!is_empty || records > driver.setup.nodes as u64)
            .then(|| format!("{node} has {records} records, {calls:?} entries for calls, and lists {children:?}"))
    })
}

fn describe(ask: &Ask, what: impl std::fmt::Display) -> (Time, String) {
    (ask.asked, format!("the call from {} to {} {what}", ask.node, ask.to.1))
}

/// Returns the runs that got a stop signal, each with its index, the time and the reason.
fn stops(driver: &Driver) -> impl Iterator<Item = (usize, &Run, Time, &StopReason)> {
    let runs = driver.cluster.journal().runs().iter().enumerate();
    runs.filter_map(|(entry, run)| Some((entry, run, run.signalled?, driver.cluster.stop_reason(entry)?)))
}

fn describe_stop((_, run, at, reason): (usize, &Run, Time, &StopReason)) -> (Time, String) {
    (at, format!("run {} of {} on {} was stopped: {reason}", run.epoch, run.id, run.node))
}

fn subscriptions(driver: &Driver) -> impl Iterator<Item = (&Ask, &Subscription)> {
    driver.cluster.subscriptions().iter().map(|(number, subscription)| (&driver.cluster.asks()[*number], subscription))
}

fn unnoticed_ends(driver: &Driver) -> Option<(Time, String)> {
    let setup = &driver.setup;
    let may_lack_room = setup.max.is_some() && setup.has_streams;
    let is_wrong = |error: &CallError| match error {
        CallError::Undelivered(Undelivered::NotFound) => true,
        CallError::Undelivered(Undelivered::NotReached | Undelivered::NotTaken) if may_lack_room => false,
        _ => setup.faults != Faults::All,
    };
    driver.cluster.asks().iter().find_map(|ask| {
        let error = ask.ended.as_ref()?.1.as_ref().err().filter(|error| is_wrong(error))?;
        Some(describe(ask, format_args!("failed: {error}")))
    })
}

fn order(driver: &Driver) -> Option<(Time, String)> {
    let mut last = std::collections::BTreeMap::new();
    let mut asks = driver.cluster.asks().iter().filter(|_| driver.setup.faults == Faults::None);
    let overtakes = asks.find(|ask| {
        let taken = ask.taken.first().map(|(at, _)| *at);
        taken.is_some_and(|at| last.insert((ask.instance, &ask.to), at).is_some_and(|before| at < before))
    });
    overtakes.map(|ask| describe(ask, "overtook an earlier one"))
}

fn one_run(driver: &Driver) -> Option<(Time, String)> {
    let is_planned = |reason: &StopReason| {
        matches!(reason, StopReason::Idle | StopReason::Moved { .. } | StopReason::Leaving { .. })
    };
    stops(driver).find(|(.., reason)| driver.setup.faults != Faults::All && !is_planned(reason)).map(describe_stop)
}

fn not_terminated(driver: &Driver) -> Option<(Time, String)> {
    stops(driver).find(|(.., reason)| **reason == StopReason::Terminated).map(describe_stop)
}

fn idle_runs(driver: &Driver) -> Option<(Time, String)> {
    let timeout = if driver.setup.max.is_some() { Duration::ZERO } else { driver.setup.idle_timeout };
    let asks = driver.cluster.asks().iter().enumerate();
    asks.into_iter().find_map(|(number, ask)| {
        let (taken, entry) = *ask.taken.first()?;
        let run = &driver.cluster.journal().runs()[entry];
        let stopped = run.signalled.filter(|_| driver.cluster.stop_reason(entry) == Some(&StopReason::Idle))?;
        let ended = driver.cluster.subscriptions().get(&number).and_then(|it| it.ended.as_ref());
        let had_stream = matches!(ended, Some((_, Some(StreamError::Stopped(_)))));
        (stopped.since(taken) < timeout || had_stream).then(|| describe(ask, "did not keep its run from being idle"))
    })
}

fn idle_stops_in_outage(driver: &Driver) -> Option<(Time, String)> {
    /// An answer may be on its way when the outage begins.
    const IN_FLIGHT: Duration = Duration::from_millis(20);
    let is_down = |at: Time| driver.outages.iter().any(|(from, to)| *from + IN_FLIGHT < at && at < *to);
    stops(driver).find(|(_, _, at, reason)| **reason == StopReason::Idle && is_down(*at)).map(describe_stop)
}

fn limit(driver: &Driver) -> Option<(Time, String)> {
    let (max, runs) = (driver.setup.max?, driver.cluster.journal().runs());
    // Children that have run before may exceed the limit.
    let new: Vec<&Run> = runs.iter().filter(|run| run.epoch.run == 1).collect();
    let is_beside =
        |run: &Run, other: &Run| other.instance == run.instance && other.ended.is_none_or(|at| at > run.began);
    let (_, run) =
        new.iter().enumerate().find(|(at, run)| new[..*at].iter().filter(|it| is_beside(run, it)).count() >= max)?;
    Some((run.began, format!("{} started on {} beside {max} others", run.id, run.node)))
}

fn streams(driver: &Driver) -> Option<(Time, String)> {
    subscriptions(driver).find_map(|(ask, it)| {
        let is_whole = it.plan.is_finished && it.received.len() == it.plan.items;
        if !it.received.iter().copied().eq(0..it.received.len()) {
            Some(describe(ask, format_args!("got the items {:?}", it.received)))
        } else if matches!(it.ended, Some((_, None))) && !is_whole {
            Some(describe(ask, "got a stream that ended silently"))
        } else if it.ahead_bytes_max >= WINDOW_BYTES as usize {
            Some(describe(ask, format_args!("was sent {} bytes that it had not taken", it.ahead_bytes_max)))
        } else {
            None
        }
    })
}

fn streams_end(driver: &Driver) -> Option<(Time, String)> {
    subscriptions(driver).filter(|_| driver.setup.faults != Faults::All).find_map(|(ask, it)| {
        let run = &driver.cluster.journal().runs()[ask.taken.first()?.1];
        let due = run.ended? + it.plan.pause * it.plan.items as u32 + Duration::from_millis(500);
        match &it.ended {
            None if it.dropped? > due => Some(describe(ask, "got a stream that outlived its run")),
            // The subscriber's own node may leave.
            Some((_, Some(StreamError::Lost)))
                if driver.setup.faults == Faults::Deploy && run.ended? > it.ended.as_ref()?.0 =>
            {
                None
            }
            Some((_, Some(error))) if *error != StreamError::Moved => {
                Some(describe(ask, format_args!("got a stream that ended: {error}")))
            }
            _ => None,
        }
    })
}
