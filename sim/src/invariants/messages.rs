//! Checks durable messages and alarms.
//!
//! The simulated children are *accounts*, which send each other credits and record in their state which messages they have handled. The
//! simulator logs the messages and states before and after each transaction. A restore of the database returns to an earlier consistent
//! state, so each transaction is checked against the state that it has found, and not against the whole history.
//!
//! A restore excuses what depends on the commits that it has lost. It excuses a wrong transaction only if it is *hidden*: a token was
//! issued twice or an old load arrived late, so that the store could not refuse an outdated run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use haulout::proto::{Command, Time};

use super::disturbances::Disturbances;
use super::{Cases, Checked, END, Evidence};
use crate::base::trace::At;
use crate::checker::history::{History, Life, LifeEnd};
use crate::checker::message_log::{Books, IdleStop, MessageLog, Transaction, WakeCall};
use crate::checker::verdict::Violation;

/// The most open wake calls of a node for one kind: the first ones, and the repeats.
const WAKE_CALLS_MAX: usize = 512 + 64;
/// Without faults, a due message waits for its wake call for no longer than a poll interval and a little.
const WAKE_CALL_WITHIN: Duration = Duration::from_millis(1_500);
/// The furthest that a generated scenario sets the store's clock back.
const CLOCK_STEP_MAX: Duration = Duration::from_secs(20);
/// After a crash of all nodes, the first new one watches their entries in the store for this long.
const CRASH_WATCH: Duration = Duration::from_secs(3);
/// How long it may take until a child's node knows that a caller waits.
const REMINDED_WITHIN: Duration = Duration::from_millis(100);

fn describe(log: &MessageLog, index: usize) -> String {
    let sent = &log.sent[index];
    let what = sent.alarm.as_ref().map_or_else(|| format!("from {}", sent.from), |name| format!("the alarm {name}"));
    format!("message {index} ({what}, sent at {})", At(sent.at))
}

fn violation(name: &'static str, at: Time, log: &MessageLog, index: usize, what: impl Display) -> Checked {
    Err(Violation::safety(name, at, format!("{} {what}", describe(log, index))).of(&log.sent[index].to))
}

/// Returns the messages whose effect a transaction has saved, in the order in which each account has handled them.
fn applied(transaction: &Transaction) -> Vec<usize> {
    let new = |[before, after]: &[Books; 2]| {
        let common = before.applied.iter().zip(&after.applied).take_while(|(one, other)| one == other).count();
        after.applied[common..].to_vec()
    };
    transaction.books.iter().flat_map(new).collect()
}

/// Returns the items of one sorted list that the other lacks.
fn difference(one: &[usize], other: &[usize]) -> Vec<usize> {
    one.iter().copied().filter(|index| other.binary_search(index).is_err()).collect()
}

/// Checks that no transaction changes the sum of the balances that it saves and the credits in pending messages. A message that is lost or
/// handled twice would change it. The credits that are erased with their account are left out.
pub(super) fn money_is_conserved(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let mut cases = Cases::default();
    for Transaction { at, pending, books, erased, is_restore_hidden, .. } in &log.transactions {
        let [before, after] = [0, 1].map(|side| {
            let kept = pending[side].iter().filter(|index| !erased.contains(index));
            let credits = kept.map(|index| log.sent[*index].cents);
            credits.chain(books.iter().map(|books| books[side].cents)).sum::<i64>()
        });
        if cases.judges(*is_restore_hidden) && before != after {
            let detail = format!("a transaction has changed the sum of balances and credits by {}", after - before);
            return Err(Violation::safety("money-is-conserved", *at, detail));
        }
    }
    Ok(cases)
}

/// Checks that a message is stored once, and is removed by exactly the transaction that saves its effect. Only a cancelled alarm or a
/// message of a deleted account may go without an effect.
pub(super) fn messages_count_once(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let store = evidence.view.cluster.store_log();
    let mut cases = Cases::default();
    let mut stored = BTreeMap::new();
    for transaction @ Transaction { at, pending: [before, after], released, erased, .. } in &log.transactions {
        let broken = |index, what| violation("messages-count-once", *at, log, index, what);
        if let Some(left) = erased.iter().find(|index| after.contains(index)) {
            return broken(*left, "is still pending, although the account that has sent it to itself was erased");
        }
        let mut removed = difference(before, after);
        removed.retain(|index| !erased.contains(index));
        for index in applied(transaction) {
            let was_removed = removed.extract_if(.., |other| *other == index).count() == 1;
            if cases.judges(transaction.is_restore_hidden) && !was_removed {
                return broken(index, "has changed a state in a transaction that did not consume it, or twice");
            }
        }
        if let Some(lost) = removed.iter().find(|index| !released.contains(index) && !transaction.is_restore_hidden) {
            return broken(*lost, "was removed without changing a state");
        }

        for index in difference(after, before) {
            let earlier = stored.insert(index, *at);
            // A message may be stored again if a restore has undone the first time.
            if earlier.is_some_and(|first| !store.may_be_lost(first, first)) {
                return broken(index, "was stored a second time");
            }
        }
        // A message from outside that has left its table must have been stored, either now or as an earlier copy with the same key.
        for index in &transaction.moved {
            cases.judged += 1;
            if !stored.contains_key(index) {
                return broken(*index, "was dropped as a repeat, but was never stored");
            }
        }
    }
    Ok(cases)
}

/// Checks that an account whose rows matched its state before a transaction still has matching rows after it.
pub(super) fn rows_match_state(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let mut cases = Cases::default();
    for transaction in log.transactions.iter().filter(|transaction| transaction.with_right_rows > 0) {
        if cases.judges(transaction.is_restore_hidden)
            && let Some(id) = &transaction.wrong_rows
        {
            let detail = "a transaction has left it with rows that are not those of its state";
            return Err(Violation::safety("rows-match-state", transaction.at, detail).of(id));
        }
    }
    Ok(cases)
}

/// Checks that a run reads only the rows of its own commits, and never those of a run that has replaced it.
pub(super) fn reads_match_state(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let mut cases = Cases::default();
    for read in &log.reads {
        if cases.judges(read.is_restore_hidden) && !read.is_own {
            let detail = "a run has read rows that are not its own";
            return Err(Violation::safety("reads-match-state", read.at, detail).of(&read.of));
        }
    }
    Ok(cases)
}

/// Checks that no message is fetched before its due time. Both times are by the store's clock, so no fault is an excuse.
pub(super) fn nothing_is_early(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let mut cases = Cases::default();
    for (index, sent) in log.sent.iter().enumerate() {
        let Some(due) = sent.due else { continue };
        for fetch in &sent.fate.fetches {
            cases.judged += 1;
            if fetch.store_clock < due {
                let what = format!("was fetched {} µs before it was due", due - fetch.store_clock);
                return violation("nothing-is-early", fetch.at, log, index, what);
            }
        }
    }
    Ok(cases)
}

/// Checks that an alarm reaches no handler after the store has confirmed its cancellation. A run that has been replaced may still receive
/// it, which is harmless because that run can't save.
pub(super) fn cancels_are_final(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let store = evidence.view.cluster.store_log();
    let mut cases = Cases::default();
    for (index, sent) in log.sent.iter().enumerate() {
        let Some(cancelled) = sent.fate.cancelled else { continue };
        if cases.judges(store.may_be_lost(cancelled, cancelled))
            && let Some(late) =
                sent.fate.deliveries.iter().find(|delivery| delivery.at > cancelled && !delivery.is_superseded)
        {
            let what = format!("was delivered, although it was cancelled at {}", At(cancelled));
            return violation("cancels-are-final", late.at, log, index, what);
        }
    }
    Ok(cases)
}

/// Checks that messages without a due time take effect in the order in which one sender has sent them to one receiver. A case is a handled
/// message together with an earlier one that was still pending.
pub(super) fn messages_keep_order(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let store = evidence.view.cluster.store_log();
    let mut cases = Cases::default();
    for transaction @ Transaction { at, pending: [before, _], .. } in &log.transactions {
        let applied = applied(transaction);
        for (place, &index) in applied.iter().enumerate().filter(|(_, index)| log.sent[**index].due.is_none()) {
            let later = &log.sent[index];
            for &other in before.iter().take_while(|other| **other < index) {
                let earlier = &log.sent[other];
                if earlier.due.is_some() || earlier.from != later.from || earlier.to != later.to {
                    continue;
                }
                let mut kept_fetches = earlier.fate.fetches.iter().filter(|fetch| !fetch.is_returned);
                // A message that is retried does not hold up later ones. It is retried after a failure, or if a run has fetched it and
                // has neither handled nor returned it.
                let is_retried = earlier.fate.failed.is_some_and(|failed| failed <= *at)
                    || kept_fetches.nth(1).is_some_and(|second| second.at < *at);
                // After the store's clock was set back, the later message may have the earlier time.
                let is_clock_set_back = store.clock_steps_back.iter().any(|step| (earlier.at..=*at).contains(step));
                let is_excused = is_retried || is_clock_set_back || store.may_be_lost(earlier.at, *at);
                if cases.judges(is_excused) && !applied[..place].contains(&other) {
                    let what = format!("has overtaken {}", describe(log, other));
                    return violation("messages-keep-order", *at, log, index, what);
                }
            }
        }
    }
    Ok(cases)
}

/// The fetches of one request.
#[derive(Default)]
struct Batch {
    at: Time,
    store_clock: u64,
    has_alarms: bool,
    has_others: bool,
}

/// Checks that a backlog of messages delays no alarm, and a backlog of alarms no message. For the first fetch of each, it counts the
/// fetches of the same run just before it that could have brought it, and brought only the other sort.
pub(super) fn alarms_and_messages_take_turns(evidence: &Evidence<'_>) -> Checked {
    /// A run makes one plain fetch before it looks ahead for the other sort. A run that loads again begins with another plain one.
    const PASSES_MAX: usize = 3;
    let log = &evidence.view.cluster.messages;
    let mut cases = Cases::default();
    let faults = Disturbances::without_crashes(evidence.view.cluster, evidence.bounds);
    let mut stored_at = BTreeMap::new();
    for transaction in &log.transactions {
        for &index in &transaction.pending[1] {
            stored_at.entry(index).or_insert(transaction.at);
        }
    }

    let mut batches: BTreeMap<(u64, u64), Batch> = BTreeMap::new();
    for sent in &log.sent {
        for fetch in &sent.fate.fetches {
            let batch = batches.entry(fetch.request).or_default();
            batch.at = fetch.at;
            batch.store_clock = fetch.store_clock;
            batch.has_alarms |= sent.alarm.is_some();
            batch.has_others |= sent.alarm.is_none();
        }
    }

    for (index, sent) in log.sent.iter().enumerate() {
        let (Some(fetch), Some(&stored)) = (sent.fate.fetches.first(), stored_at.get(&index)) else { continue };
        let overtakes = |batch: &&Batch| {
            let has_its_sort = if sent.alarm.is_some() { batch.has_alarms } else { batch.has_others };
            !has_its_sort && batch.at > stored && sent.due.is_none_or(|due| due <= batch.store_clock)
        };
        let (token, _) = fetch.request;
        let earlier = batches.range((token, 0)..fetch.request).rev().map(|(_, batch)| batch);
        let passing: Vec<&Batch> = earlier.take_while(overtakes).collect();
        let Some(first) = passing.last() else { continue };
        let passes = passing.len();
        if cases.judges(faults.affect(first.at, fetch.at)) && passes > PASSES_MAX {
            let what = format!("was due, and has waited for {passes} fetches without any of its sort");
            return violation("alarms-take-turns", fetch.at, log, index, what);
        }
    }
    Ok(cases)
}

/// Checks that a message that has ended a run is fetched alone from then on, so that it can't take other messages down with it. It may
/// share a fetch again if it was also reported as failed, or if a restore has lost the count of its attempts.
pub(super) fn poison_is_isolated(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let store = evidence.view.cluster.store_log();
    let mut cases = Cases::default();
    for (index, sent) in log.sent.iter().enumerate() {
        for fetch in sent.fate.fetches.iter().filter(|fetch| sent.fate.ended_run.is_some_and(|at| at < fetch.at)) {
            if cases.judges(
                sent.fate.failed.is_some_and(|failed| failed <= fetch.at) || store.may_be_lost(sent.at, fetch.at),
            ) && !fetch.is_alone
            {
                let what = "has ended a run, and shares a fetch again";
                return violation("poison-is-isolated", fetch.at, log, index, what);
            }
        }
    }
    Ok(cases)
}

/// Checks that a handler gets a message at most once without the store counting the attempt first. A message that ends its run therefore
/// does so only once before it is isolated. A clock that is set back can make a message become due twice.
pub(super) fn one_attempt_is_uncounted(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let store = evidence.view.cluster.store_log();
    let mut cases = Cases::default();
    for (index, sent) in log.sent.iter().enumerate() {
        let mut uncounted = 0;
        for delivery in &sent.fate.deliveries {
            uncounted += usize::from(!delivery.is_counted);
            let is_clock_set_back = store.clock_steps_back.iter().any(|at| (sent.at..=delivery.at).contains(at));
            if cases.judges(is_clock_set_back || store.may_be_lost(sent.at, delivery.at)) && uncounted > 1 {
                let what = "has had two attempts that the store has not counted";
                return violation("one-attempt-is-uncounted", delivery.at, log, index, what);
            }
        }
    }
    Ok(cases)
}

/// Checks that a stop costs a message no attempt. The attempt that the store counts for a fetch must not exceed the number of earlier
/// fetches that were not given back, plus one.
pub(super) fn stops_count_no_attempt(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let store = evidence.view.cluster.store_log();
    let mut cases = Cases::default();
    for (index, sent) in log.sent.iter().enumerate() {
        let mut counted = 0;
        for (earlier, fetch) in sent.fate.fetches.iter().enumerate() {
            // A message that came in a wake call had an attempt without a fetch. That counts once it is reported as failed.
            if sent.fate.reported.is_some_and(|(_, fetches)| fetches == earlier) {
                counted = counted.max(1);
            }
            if cases.judges(store.may_be_lost(sent.at, fetch.at)) && fetch.attempt > counted + 1 {
                let what = format!("is at attempt {}, but only {counted} earlier runs have kept it", fetch.attempt);
                return violation("stops-count-no-attempt", fetch.at, log, index, what);
            }
            if !fetch.is_returned {
                counted += 1;
            }
        }
    }
    Ok(cases)
}

/// Checks that the fetch after a reported failure is at least the second attempt, even if the first came in a wake call without a fetch.
pub(super) fn failures_count(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let store = evidence.view.cluster.store_log();
    let mut cases = Cases::default();
    for (index, sent) in log.sent.iter().enumerate() {
        let Some((reported, earlier)) = sent.fate.reported else { continue };
        let Some(next) = sent.fate.fetches.get(earlier) else { continue };
        if cases.judges(store.may_be_lost(reported, next.at)) && next.attempt < 2 {
            let what = format!("has failed at {}, and is at its first attempt again", At(reported));
            return violation("failures-count", next.at, log, index, what);
        }
    }
    Ok(cases)
}

/// Checks that a run takes a message from a wake call only if no run has fetched or handled it, because it could otherwise take effect
/// twice. A run that has been replaced is excused, since it can commit nothing.
pub(super) fn carried_are_new(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let store = evidence.view.cluster.store_log();
    let mut cases = Cases::default();
    for (index, sent) in log.sent.iter().enumerate() {
        for (earlier, delivery) in sent.fate.deliveries.iter().enumerate() {
            if !delivery.is_carried {
                continue;
            }
            let was_fetched = sent.fate.fetches.first().is_some_and(|fetch| fetch.at < delivery.at);
            let is_excused = delivery.is_superseded || store.may_be_lost(sent.at, delivery.at);
            if cases.judges(is_excused) && (earlier > 0 || was_fetched) {
                let what = "was taken from a wake call after it had been fetched or handled";
                return violation("carried-are-new", delivery.at, log, index, what);
            }
        }
    }
    Ok(cases)
}

/// Checks that a due message wakes its receiver within [`WAKE_CALL_WITHIN`], whatever the backlog of other kinds. Only the first message to
/// each on-demand receiver is a case, because a later one may find it running and need no wake call.
pub(super) fn kinds_wake_apart(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let store = evidence.view.cluster.store_log();
    let mut cases = Cases::default();
    let mut faults = Disturbances::without_crashes(evidence.view.cluster, evidence.bounds);
    // A message is late by as much as the store's clock was set back.
    for step in &store.clock_steps_back {
        faults.add(*step, *step + CLOCK_STEP_MAX);
    }
    let woken: BTreeMap<_, _> = log.wake_calls.iter().rev().map(|wake_call| (&wake_call.to, wake_call.at)).collect();
    let lives = &evidence.view.cluster.history().lives;

    let mut receivers = BTreeSet::new();
    for (index, sent) in log.sent.iter().enumerate() {
        let is_first = receivers.insert(&sent.to);
        if !is_first {
            continue;
        }
        let (Some(spec), Some(fetch)) = (&sent.spec, sent.fate.fetches.first()) else { continue };
        let woken = woken.get(&sent.to).map_or(fetch.at, |at| fetch.at.min(*at));
        // A retry moves the wake time behind the cursors, where only the next sweep finds it.
        let retries = log.retries.iter().filter(|(at, to)| *to == sent.to && *at < woken);
        let due = retries.map(|(at, _)| *at).fold(sent.at + sent.delay, Time::max);
        let due = due.max(end_of_crash_watch(lives, woken));

        let deadline = faults.deadline(due, WAKE_CALL_WITHIN);
        // The wake calls for a kind back off after one of them has failed.
        let recently = due - evidence.bounds.reach..=woken;
        let has_failed =
            |call: &WakeCall| call.has_failed && recently.contains(&call.at) && call.kind.as_ref() == Some(&spec.kind);
        // The wakes that a node has taken from the store are offered to the others only after a timeout.
        let has_crashed =
            |life: &Life| life.end != Some(LifeEnd::Left) && life.to.is_some_and(|to| (sent.at..woken).contains(&to));
        let is_excused = deadline >= evidence.view.cluster.now()
            || lives.iter().any(has_crashed)
            || !has_polling_node(evidence.view.cluster.history(), due, woken)
            || log.wake_calls.iter().any(has_failed);
        if cases.judges(is_excused) && woken > deadline {
            let what = format!("was due at {}, and its receiver was not woken until {}", At(due), At(woken));
            return violation("kinds-wake-apart", woken, log, index, what);
        }
    }
    Ok(cases)
}

/// Whether some node had settled by `from`, and was not told to leave before `to`. A node that leaves makes no polls.
fn has_polling_node(history: &History, from: Time, to: Time) -> bool {
    const SETTLED_WITHIN: Duration = Duration::from_secs(3);
    let leaves = history.calls.iter().filter(|call| matches!(call.command, Command::Leave { .. }) && call.called <= to);
    let leaving: BTreeSet<_> = leaves.filter_map(|call| call.instance).collect();
    let polls = |life: &Life| {
        life.from + SETTLED_WITHIN <= from && life.to.is_none_or(|end| end > to) && !leaving.contains(&life.instance)
    };
    history.lives.iter().any(polls)
}

/// Returns when the nodes may run children again after the last crash of them all before `at`, or zero if there was none.
fn end_of_crash_watch(lives: &[Life], at: Time) -> Time {
    let follows_crash_of_all = |new: &&Life| {
        let earlier = lives.iter().filter(|life| life.from < new.from);
        let Some(last) = earlier.max_by_key(|life| life.to.unwrap_or(END)) else { return false };
        last.to.is_some_and(|to| to <= new.from) && last.end != Some(LifeEnd::Left)
    };
    let restarts = lives.iter().filter(|life| life.from <= at).filter(follows_crash_of_all);
    restarts.map(|life| life.from + CRASH_WATCH).max().unwrap_or(Time::ZERO)
}

/// Checks that a backlog of messages from outside delays no other kind: a transaction that moves some of them into the mailboxes must move
/// one of every kind that has any. The kind of an actor is the part of its id before the first slash.
pub(super) fn kinds_move_apart(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let kind_of = |index: &usize| {
        let id = log.sent[*index].to.as_bytes();
        id.iter().position(|byte| *byte == b'/').map(|slash| &id[..slash])
    };
    let moves = log.transactions.iter().filter(|transaction| !transaction.moved.is_empty());
    for Transaction { at, moved, unmoved, .. } in moves.clone() {
        let served: BTreeSet<_> = moved.iter().map(kind_of).collect();
        if let Some(index) = unmoved.iter().find(|index| !served.contains(&kind_of(index))) {
            let what = format!("was left waiting by a move of {} messages to other kinds", moved.len());
            return violation("kinds-move-apart", *at, log, *index, what);
        }
    }
    Ok(Cases::judged(moves.count()))
}

/// Checks that a child with a waiting caller gets room before children that only have messages. For the first run of each called child, it
/// counts the runs of the same kind and node that began while the caller waited.
pub(super) fn callers_go_first(evidence: &Evidence<'_>) -> Checked {
    let cluster = evidence.view.cluster;
    let mut cases = Cases::default();
    if cluster.messages.sent.is_empty() {
        return Ok(cases);
    }

    let faults = Disturbances::without_crashes(cluster, evidence.bounds);
    let runs = cluster.journal().runs();
    let called: BTreeMap<_, _> = cluster.asks().iter().rev().map(|ask| (&ask.to.1, ask)).collect();
    for (id, ask) in &called {
        let Some(own) = cluster.journal().of(id).next().filter(|run| run.spec.is_on_demand()) else { continue };
        let waited = ask.asked + REMINDED_WITHIN..own.began.min(ask.until);
        let others = runs
            .iter()
            .filter(|run| run.node == own.node && run.spec.kind == own.spec.kind && waited.contains(&run.began));
        let (with_callers, without): (Vec<_>, Vec<_>) = others.partition(|run| called.contains_key(&run.id));
        // Those without callers get one turn in eight.
        if cases.judges(faults.affect(ask.asked, waited.end)) && without.len() > 1 + with_callers.len() / 7 {
            let detail = format!("{} children without a caller started while its caller waited", without.len());
            return Err(Violation::safety("callers-go-first", own.began, detail).of(id));
        }
    }
    Ok(cases)
}

/// Checks that after each transaction, the receiver of every stored message has a wake time that is early enough. Otherwise a message to a
/// child that does not run would wait for too long. The simulator inspects the tables when it logs the transaction.
pub(super) fn wakes_are_kept(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    for transaction in &log.transactions {
        if let Some(index) = transaction.without_wake {
            return violation("wakes-are-kept", transaction.at, log, index, "would not wake its receiver in time");
        }
    }
    Ok(Cases::judged(log.transactions.len()))
}

/// Checks that no account is stopped as idle while it has taken a message and not acknowledged it.
pub(super) fn messages_prevent_idle(evidence: &Evidence<'_>) -> Checked {
    let stops = &evidence.view.cluster.messages.idle_stops;
    let Some(IdleStop { at, id, held }) = stops.iter().find(|stop| stop.held > 0) else {
        return Ok(Cases::judged(stops.len()));
    };
    Err(Violation::safety("messages-prevent-idle", *at, format!("it was stopped as idle with {held} messages")).of(id))
}

/// Checks that no node ever has more than [`WAKE_CALLS_MAX`] open wake calls for one kind.
pub(super) fn wake_calls_are_bounded(evidence: &Evidence<'_>) -> Checked {
    let wake_calls = &evidence.view.cluster.messages.wake_calls;
    match wake_calls.iter().find(|wake_call| wake_call.open > WAKE_CALLS_MAX) {
        Some(WakeCall { at, node, open, .. }) => {
            Err(Violation::safety("knocks-are-bounded", *at, format!("{open} are open")).on(*node))
        }
        None => Ok(Cases::judged(wake_calls.len())),
    }
}

/// Checks that no due message is left after healing. The simulator has waited for the deliveries, and has logged those that remain.
pub(super) fn messages_arrive(evidence: &Evidence<'_>) -> Checked {
    let log = &evidence.view.cluster.messages;
    let Some(undelivered) = &log.undelivered else { return Ok(Cases::default()) };
    let Some(&index) = undelivered.first() else {
        return Ok(Cases::judged(log.sent.iter().filter(|sent| !sent.fate.deliveries.is_empty()).count()));
    };
    let detail = format!("{} is due, and was not acknowledged after healing", describe(log, index));
    Err(Violation::liveness("messages-arrive", evidence.view.cluster.now(), detail).of(&log.sent[index].to))
}
