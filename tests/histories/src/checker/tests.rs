//! The checker on small histories whose verdicts are known.

use std::time::Duration;

use super::{Finding, REQUIRED_TIMEOUT, Table, check, check_actor, counterexample, steps};
use crate::history::{Event, History, Invocation, Moment, Outcome, Phase, Record};
use crate::workload::{ActorId, Change, Kind, Operation, Query, Reply, Workload};

const READ: Operation = Operation::Read(Query::Value);
const READ_LIST: Operation = Operation::Read(Query::List);
const READ_SAVED: Operation = Operation::Call(Change::SaveAndGet);

fn swap(value: u64) -> Operation {
    Operation::Call(Change::Swap { value })
}

fn put(value: u64, id: u64) -> Operation {
    Operation::Call(Change::Put { value, id })
}

fn append(value: u64) -> Operation {
    Operation::Call(Change::Append { value })
}

fn found(value: u64) -> Outcome {
    Outcome::Ok(Reply::Value { value, last_put: None })
}

fn listed(values: &[u64]) -> Outcome {
    Outcome::Ok(Reply::List(values.to_vec()))
}

/// Writes a history event by event.
struct Script {
    actor: ActorId,
    phase: Phase,
    events: Vec<Event>,
}

impl Script {
    fn new(kind: Kind, workload: Workload) -> Script {
        Script { actor: ActorId { kind, workload, number: 0 }, phase: Phase::Faults, events: Vec::new() }
    }

    fn now(&self) -> Moment {
        Moment { order: self.events.len() as i64, elapsed_ms: self.events.len() as u64 }
    }

    /// Begins an operation, and returns its id.
    fn begin(&mut self, operation: Operation) -> u64 {
        let id = self.events.len() as u64;
        let Script { actor, phase, .. } = *self;
        let invocation = Invocation { id, at: self.now(), phase, caller: "client".into(), actor, operation };
        self.events.push(Event::Invoked(invocation));
        id
    }

    fn end(&mut self, id: u64, outcome: Outcome) {
        self.events.push(Event::Completed { id, at: self.now(), outcome });
    }

    /// Adds an operation that overlaps with no later one.
    fn run(&mut self, operation: Operation, outcome: Outcome) {
        let id = self.begin(operation);
        self.end(id, outcome);
    }

    fn history(&self) -> History {
        History::from_events(self.events.clone()).expect("the events are paired")
    }

    fn records(&self) -> Vec<Record> {
        self.history().actors.remove(&self.actor).expect("the actor has operations")
    }

    fn finding(&self, timeout: Duration) -> Option<Finding> {
        check_actor(self.actor, &self.records(), &[], &mut Table::default(), timeout)
    }

    #[track_caller]
    fn assert_passes(&self) {
        let finding = self.finding(REQUIRED_TIMEOUT);
        assert!(finding.is_none(), "{finding:?}");
    }

    /// Asserts that this is the first view that fails.
    #[track_caller]
    fn assert_fails_in(&self, view: &str) {
        let finding = self.finding(REQUIRED_TIMEOUT).expect("the history fails");
        assert!(finding.text().contains(&format!("is not linearizable in the view {view}:")), "{finding:?}");
    }
}

/// Goal: only real time orders operations. Method: the swap that began later takes effect first, with and without an overlap.
#[test]
fn only_overlapping_writes_may_take_effect_in_either_order() {
    let mut overlapping = Script::new(Kind::Plain, Workload::Register);
    let first = overlapping.begin(swap(11));
    overlapping.run(swap(12), found(0));
    overlapping.end(first, found(12));
    overlapping.assert_passes();

    let mut sequential = Script::new(Kind::Plain, Workload::Register);
    sequential.run(swap(11), found(12));
    sequential.run(swap(12), found(0));
    sequential.assert_fails_in("writes");
}

/// Goal: a lost write is found. Method: the saved value is the one from before an acknowledged swap.
#[test]
fn a_lost_write_fails() {
    let mut script = Script::new(Kind::Plain, Workload::Register);
    script.run(swap(11), found(0));
    script.run(READ_SAVED, found(0));
    script.assert_fails_in("writes");
}

/// Goal: a write in doubt may take effect late or never, but only once. Method: its value appears after another swap, and then again.
#[test]
fn a_write_in_doubt_takes_effect_at_most_once() {
    let mut script = Script::new(Kind::Plain, Workload::Register);
    script.run(swap(11), Outcome::InDoubt);
    script.run(swap(12), found(0));
    script.assert_passes();
    script.run(swap(13), found(11));
    script.assert_passes();
    script.run(READ_SAVED, found(11));
    script.assert_fails_in("writes");
}

/// Goal: an operation without an end is in doubt, and an undelivered one has no effect. Method: the value of each is read later.
#[test]
fn the_write_of_a_crashed_caller_may_be_seen_but_not_an_undelivered_one() {
    let mut crashed = Script::new(Kind::Plain, Workload::Register);
    crashed.begin(swap(11));
    crashed.run(READ_SAVED, found(11));
    crashed.assert_passes();

    let mut undelivered = Script::new(Kind::Plain, Workload::Register);
    undelivered.run(swap(11), Outcome::Undelivered);
    undelivered.run(READ_SAVED, found(11));
    undelivered.assert_fails_in("writes");
}

/// Goal: a stale read is allowed only during faults, and only if the actor is not exclusive. Method: the same read in three settings.
#[test]
fn a_stale_read_fails_when_the_cluster_is_calm_or_the_actor_is_exclusive() {
    let stale_read = |kind, phase| {
        let mut script = Script::new(kind, Workload::Register);
        script.run(swap(11), found(0));
        script.phase = phase;
        script.run(READ, found(0));
        script
    };
    stale_read(Kind::Plain, Phase::CatchingUp).assert_passes();
    stale_read(Kind::Plain, Phase::Calm).assert_fails_in("calm");
    stale_read(Kind::Exclusive, Phase::Faults).assert_fails_in("all");
}

/// Goal: a write that an outdated copy takes for no change is found. Method: a flag is set and cleared, and is still set afterwards.
#[test]
fn a_lost_write_that_changes_nothing_fails() {
    let set = Outcome::Ok(Reply::Value { value: 1, last_put: Some(11) });
    let mut script = Script::new(Kind::Plain, Workload::Flag);
    script.run(put(1, 11), Outcome::Ok(Reply::Value { value: 0, last_put: Some(11) }));
    script.run(put(0, 12), found(0));
    script.run(READ_SAVED, set);
    script.assert_fails_in("writes");
}

/// Goal: a refusal by an outdated copy is found. Method: a compare-and-set finds the value from before an acknowledged swap.
#[test]
fn a_refusal_on_an_outdated_value_fails() {
    let mut script = Script::new(Kind::Plain, Workload::Register);
    script.run(swap(11), found(0));
    script.run(Operation::Call(Change::CompareAndSet { expected: 11, value: 12, refuses: true }), found(0));
    script.assert_fails_in("refusals");
}

/// Goal: an acknowledged message arrives exactly once, but may be overtaken. Method: the same operations with three final lists.
#[test]
fn an_acknowledged_message_is_in_the_final_list_once() {
    let with_final_list = |values: &[u64]| {
        let mut script = Script::new(Kind::Plain, Workload::Log);
        script.run(Operation::Send(Change::Append { value: 11 }), Outcome::Ok(Reply::Done));
        script.run(append(12), Outcome::Ok(Reply::Appended { previous: 0, position: 0 }));
        script.phase = Phase::Final;
        script.run(READ_LIST, listed(values));
        script
    };
    with_final_list(&[12, 11]).assert_passes();
    with_final_list(&[12]).assert_fails_in("writes");
    with_final_list(&[12, 11, 11]).assert_fails_in("writes");
}

/// Goal: a search that times out fails the run. Method: 60 overlapping puts have far too many orders, and none explains the last read.
#[test]
fn an_undecided_history_fails() {
    let mut script = Script::new(Kind::Plain, Workload::Flag);
    let ids: Vec<u64> = (100..160).map(|id| script.begin(put(1, id))).collect();
    for id in ids {
        script.end(id, found(0));
    }
    script.run(READ_SAVED, found(2));
    let finding = script.finding(Duration::from_millis(10));
    assert!(matches!(finding, Some(Finding::Undecided(_))), "{finding:?}");
}

/// Goal: a counterexample ends at the impossible reply, and has no other reads. Method: correct operations surround a stale read.
#[test]
fn a_counterexample_keeps_only_the_writes_and_the_impossible_read() {
    let mut script = Script::new(Kind::Exclusive, Workload::Register);
    script.run(READ, found(0));
    script.run(swap(11), found(0));
    script.run(READ, found(11));
    script.run(READ, found(0));
    script.run(swap(12), found(11));
    script.run(READ, found(12));

    let records = script.records();
    let shrunk = counterexample::shrink(&steps::prepare(&records));
    let expected = [
        "     0.002 s  client: Call(Swap { value: 11 }) -> found 0 at 0.003 s\n",
        "     0.006 s  client: Read(Value) -> found 0 at 0.007 s\n",
    ];
    assert_eq!(counterexample::describe(&shrunk, &[]), expected.concat());
}

/// Writes a run in which each actor has a few writes, a few calm reads and its final reads. Only `unread` lacks the final reads.
fn run_with_all_actors(unread: Option<ActorId>) -> History {
    let mut script = Script::new(Kind::Plain, Workload::Register);
    for actor in ActorId::all() {
        script.actor = actor;
        for _ in 0..5 {
            script.phase = Phase::Faults;
            script.run(put(0, 11), found(0));
            script.phase = Phase::Calm;
            script.run(READ, found(0));
        }
        script.phase = Phase::Final;
        if unread == Some(actor) {
            script.run(READ_SAVED, Outcome::InDoubt);
        } else {
            script.run(READ_SAVED, found(0));
        }
        script.run(READ_LIST, listed(&[]));
    }
    script.history()
}

fn texts_of_findings(history: &History) -> Vec<String> {
    check(history, &mut Table::default()).iter().map(|finding| finding.text().to_owned()).collect()
}

/// Goal: a run passes only with all its final reads. Method: a complete run is compared with one in which a final read is in doubt.
#[test]
fn a_failed_final_read_fails() {
    assert_eq!(texts_of_findings(&run_with_all_actors(None)), [""; 0]);
    let unread = ActorId { kind: Kind::Skip, workload: Workload::Flag, number: 1 };
    assert_eq!(texts_of_findings(&run_with_all_actors(Some(unread))), ["the final read has failed for skip/flag1"]);
}

/// Goal: a run in which nothing works does not pass as linearizable. Method: one kind answers only its final reads.
#[test]
fn a_nearly_empty_history_fails() {
    let mut history = run_with_all_actors(None);
    for record in history.actors.values_mut().flatten() {
        if record.invocation.actor.kind == Kind::Exclusive && record.invocation.phase != Phase::Final {
            record.outcome = Outcome::Undelivered;
        }
    }
    let expected = [
        "the history is nearly empty: the kind exclusive has acknowledged 0 writes",
        "the history is nearly empty: the kind exclusive has answered 0 calm reads",
    ];
    assert_eq!(texts_of_findings(&history), expected);
}
