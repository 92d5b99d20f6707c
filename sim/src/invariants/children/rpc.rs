//! Calls to children: each request is executed at most once, every call ends with a truthful result, and replies never go back to an
//! older run.
//!
//! A call to a child is an [`Ask`]. It records which runs have *taken* the request and what the caller got, so the checks can compare the
//! two sides.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::InstanceId;
use haulout::proto::{ScopeId, Time};
use haulout::{CallError, ChildId, Undelivered};

use crate::checker::journal::Run;
use crate::checker::verdict::Violation;
use crate::cluster::Ask;
use crate::invariants::disturbances::Disturbances;
use crate::invariants::facts::Facts;
use crate::invariants::{Cases, Checked, Evidence};

/// The calls of one scope, and the runs of the whole journal, which they refer to by index.
struct Asked<'a> {
    asks: Vec<&'a Ask>,
    runs: &'a [Run],
}

impl<'a> Asked<'a> {
    fn of(evidence: &Evidence<'a>) -> Self {
        let cluster = evidence.view.cluster;
        let scope = evidence.view.scope;
        let asks = cluster.asks().iter().filter(|ask| ask.to.0 == scope).collect();
        Asked { asks, runs: cluster.journal().runs() }
    }

    /// Groups the calls by calling instance and child, in order.
    fn by_caller(&self) -> BTreeMap<(InstanceId, &'a (ScopeId, ChildId)), Vec<&'a Ask>> {
        let mut by_caller: BTreeMap<_, Vec<&Ask>> = BTreeMap::new();
        for ask in &self.asks {
            by_caller.entry((ask.instance, &ask.to)).or_default().push(ask);
        }
        for asks in by_caller.values_mut() {
            asks.sort_by_key(|ask| ask.heard);
        }
        by_caller
    }
}

/// A call, with the time at which a run took it or replied to it.
#[derive(Clone, Copy)]
struct Served<'a> {
    ask: &'a Ask,
    at: Time,
    run: &'a Run,
}

fn violation(name: &'static str, at: Time, ask: &Ask, detail: String) -> Violation {
    let (_, id) = &ask.to;
    let detail = format!("the call to {id} at {:?} {detail}", ask.asked);
    Violation::safety(name, at, detail).on(ask.node).of(id)
}

/// Checks that no request is taken twice. No fault excuses that, because a node never repeats a request that may have arrived.
pub(in crate::invariants) fn asked_once(evidence: &Evidence<'_>) -> Checked {
    are_taken_once(&Asked::of(evidence))
}

fn are_taken_once(asked: &Asked<'_>) -> Checked {
    for ask in &asked.asks {
        if let [_, (again, _), ..] = ask.taken[..] {
            return Err(violation("asked-once", again, ask, "was taken twice".into()));
        }
    }
    Ok(Cases::judged(asked.asks.iter().filter(|ask| !ask.taken.is_empty()).count()))
}

/// Checks that a request that was reported as undelivered was taken by no run, and that a reply comes from the run that took it.
pub(in crate::invariants) fn calls_tell_the_truth(evidence: &Evidence<'_>) -> Checked {
    are_true(&Asked::of(evidence))
}

fn are_true(asked: &Asked<'_>) -> Checked {
    let mut cases = Cases::default();
    for ask in &asked.asks {
        let Some((ended, result)) = &ask.ended else { continue };
        // A call that ended in doubt claims nothing.
        cases.judges(!matches!(result, Ok(_) | Err(CallError::Undelivered(_))));
        let wrong = match (result, ask.taken.first()) {
            (Err(CallError::Undelivered(why)), Some((at, _))) => {
                format!("was taken at {at:?}, but was reported as undelivered: {why}")
            }
            (Ok(run), taken) if taken.is_none_or(|(_, by)| by != run) => "got a reply from another run".into(),
            _ => continue,
        };
        return Err(violation("calls-tell-the-truth", *ended, ask, wrong));
    }
    Ok(cases)
}

/// The tolerance for deadlines. A node that is paused or has a backlog is excused.
const ON_TIME: Duration = Duration::from_millis(1);

/// Checks that each call has a result by its deadline, if its caller's process lives that long. Only a fault that affects the caller's node
/// excuses it, because that node alone keeps the timer.
pub(in crate::invariants) fn calls_end(evidence: &Evidence<'_>) -> Checked {
    let mut cases = Cases::default();
    let facts = Facts::of(evidence.view, evidence.bounds);
    let now = evidence.view.cluster.now();
    for ask in Asked::of(evidence).asks {
        let due = ask.until + ON_TIME;
        let has_ended = ask.ended.as_ref().is_some_and(|(at, _)| *at <= due);
        let lives = facts.life(ask.instance).is_some_and(|life| life.to.is_none_or(|to| to > due));
        let is_touched = || facts.touched(ask.node, ask.asked - evidence.bounds.reach, due);
        if lives && now > due && cases.judges(is_touched()) && !has_ended {
            return Err(violation("calls-end", due, ask, format!("did not end by its deadline: {:?}", ask.ended)));
        }
    }
    Ok(cases)
}

/// How many calls must have run out of time before one is refused as overloaded.
const EXPIRED_MIN: usize = 3;

/// Checks that a call is refused as overloaded only after others have run out of time. A fault excuses that, because it can also make
/// wake calls expire, which are not recorded as calls.
pub(in crate::invariants) fn refusals_need_overload(evidence: &Evidence<'_>) -> Checked {
    let asks = Asked::of(evidence).asks;
    let disturbances = Disturbances::of(evidence.view.cluster, evidence.bounds);
    let late_at = |ask: &Ask| ask.until - (ask.until.since(ask.asked) / 4).max(Duration::from_millis(100));
    let has_expired = |ask: &&&Ask| ask.ended.as_ref().is_none_or(|(at, _)| *at >= late_at(ask));
    let mut expiries = Vec::from_iter(asks.iter().filter(has_expired).map(|ask| late_at(ask)));
    expiries.sort_unstable();

    let mut cases = Cases::default();
    for ask in &asks {
        let Some((ended, result)) = &ask.ended else { continue };
        let is_overloaded = expiries.get(EXPIRED_MIN - 1).is_some_and(|at| at <= ended);
        if cases.judges(is_overloaded || disturbances.affect(ask.asked, *ended))
            && *result == Err(Undelivered::Overloaded.into())
        {
            return Err(violation(
                "refusals-need-overload",
                *ended,
                ask,
                "was refused, and no calls had expired".into(),
            ));
        }
    }
    Ok(cases)
}

/// Checks that the requests of one node to one child are taken in the order in which they were made. A move excuses that, because the
/// requests then travel to different nodes.
pub(in crate::invariants) fn asks_keep_order(evidence: &Evidence<'_>) -> Checked {
    are_in_order(&Asked::of(evidence))
}

fn are_in_order(asked: &Asked<'_>) -> Checked {
    let mut cases = Cases::default();
    for asks in asked.by_caller().into_values() {
        // The earlier call that was taken last.
        let mut last: Option<Served<'_>> = None;
        for ask in asks {
            let Some(&(taken, by)) = ask.taken.first() else { continue };
            let run = &asked.runs[by];
            if let Some(earlier) = last {
                let has_moved = !has_stayed(asked.runs, run, earlier.run, earlier.ask.asked, earlier.at);
                if cases.judges(has_moved) && taken < earlier.at {
                    return Err(violation("asks-keep-order", taken, ask, "overtook an earlier call".into()));
                }
            }
            if last.is_none_or(|earlier| taken > earlier.at) {
                last = Some(Served { ask, at: taken, run });
            }
        }
    }
    Ok(cases)
}

/// Whether a child ran on the same node for the whole interval.
fn has_stayed(runs: &[Run], one: &Run, other: &Run, from: Time, to: Time) -> bool {
    let mut between = runs.iter().filter(|run| {
        run.id == one.id && run.scope == one.scope && run.began <= to && run.ended.is_none_or(|ended| ended >= from)
    });
    one.instance == other.instance && between.all(|run| run.instance == one.instance)
}

/// Checks that each reply that a node gets from a child comes from the same run as the reply before it, or from a newer one.
pub(in crate::invariants) fn replies_never_go_back(evidence: &Evidence<'_>) -> Checked {
    never_go_back(&Asked::of(evidence))
}

fn never_go_back(asked: &Asked<'_>) -> Checked {
    let mut cases = Cases::default();
    for asks in asked.by_caller().into_values() {
        let mut replies = Vec::new();
        for ask in asks {
            if let Some((at, Ok(run))) = ask.ended {
                replies.push(Served { ask, at, run: &asked.runs[run] });
            }
        }
        // Replies that arrived together stay in the order of their calls.
        replies.sort_by_key(|reply| reply.at);

        for [Served { run: before, .. }, Served { ask, at, run: now }] in replies.array_windows() {
            cases.judged += 1;
            // Run numbers are comparable only within a version. All versions of a start-up child have the logical clock 0.
            let is_same_version = before.epoch.birth == now.epoch.birth && before.epoch.birth != 0;
            let is_older = is_same_version && now.epoch.run < before.epoch.run;
            // Regardless of epochs, this run ended before the other one began.
            let was_over = now.ended.is_some_and(|ended| ended < before.began);
            if is_older || was_over {
                let detail = format!("got a reply from run {} after one from run {}", now.epoch, before.epoch);
                return Err(violation("replies-never-go-back", *at, ask, detail));
            }
        }
    }
    Ok(cases)
}

/// Checks that no call succeeds with a reply from a member that the caller's node has declared down. The simulator notes such replies when
/// they arrive, so this only reports the first of the scope.
pub(in crate::invariants) fn no_reply_from_the_down(evidence: &Evidence<'_>) -> Checked {
    let cluster = evidence.view.cluster;
    let asked = Asked::of(evidence);
    let stale = cluster.replies_of_the_down.iter().map(|number| &cluster.asks()[*number]);
    for ask in stale.filter(|ask| ask.to.0 == evidence.view.scope) {
        if let Some((at, Ok(run))) = ask.ended {
            let detail = format!("got a reply from run {}, whose node was declared down", asked.runs[run].epoch);
            return Err(violation("no-reply-from-the-down", at, ask, detail));
        }
    }
    Ok(Cases::judged(asked.asks.iter().filter(|ask| matches!(ask.ended, Some((_, Ok(_))))).count()))
}

#[cfg(test)]
mod tests {
    use haulout::Undelivered;

    use super::*;
    use crate::NodeIdx;
    use crate::invariants::testing::{Fixture, at, instance, scope, spec};

    type End = Option<(u64, Result<usize, CallError>)>;

    /// Goal: each invariant detects its own violation and no other. Method: a child runs on node 1 and then on node 2. Two requests
    /// vary in the runs that took them and in their results.
    #[test]
    fn each_invariant_of_calls_detects_its_own_violation() {
        let mut fixture = Fixture::new(3);
        fixture.run("x", 1, 10, 20).run("x", 2, 21, 0);
        let ask = |heard: usize, taken: &[(u64, usize)], ended: End| Ask {
            node: NodeIdx(0),
            instance: instance(0),
            to: (scope(), spec("x").id().clone()),
            asked: at(heard as u64),
            until: at(500),
            heard,
            taken: taken.iter().map(|&(second, run)| (at(second), run)).collect(),
            ended: ended.map(|(second, result)| (at(second), result)),
        };
        let check = |first: Ask, second: Ask| {
            let asked = Asked { asks: vec![&first, &second], runs: fixture.journal.runs() };
            [are_taken_once(&asked), are_true(&asked), are_in_order(&asked), never_go_back(&asked)]
                .map(|held| held.is_ok())
        };
        let good = || ask(30, &[(31, 1)], Some((32, Ok(1))));
        assert_eq!(check(good(), ask(40, &[(41, 1)], Some((42, Ok(1))))), [true; 4]);
        assert_eq!(check(good(), ask(40, &[(41, 1), (43, 1)], None)), [false, true, true, true]);
        let undone = Some((42, Err(Undelivered::NotTaken.into())));
        assert_eq!(check(good(), ask(40, &[(41, 1)], undone.clone())), [true, false, true, true]);
        assert_eq!(check(good(), ask(40, &[], undone)), [true; 4]);
        assert_eq!(check(ask(30, &[(50, 1)], None), ask(40, &[(41, 1)], None)), [true, true, false, true]);
        assert_eq!(
            check(ask(11, &[(22, 1)], Some((23, Ok(1)))), ask(12, &[(13, 0)], Some((24, Ok(0))))),
            [true, true, true, false]
        );
    }
}
