//! Simulated children: how long they take to start and stop, whether they fail, and when they end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use haulout::proto::crdt::LoadFailure;
use haulout::proto::{ChildEvent, StartChild, Time};
use haulout::{Outcome, Shutdown, Spec};

use crate::NodeIdx;
use crate::base::random::{Random, Range};

/// The behaviour of one run of a child.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// How long its `init` takes.
    pub start_delay: Range,
    /// How its `init` ends.
    pub start: Start,
    /// When and how it ends by itself. `None` means never.
    pub end: Option<(Range, Outcome)>,
    /// How long it takes to end after the stop signal. If this exceeds its shutdown timeout, it ignores the signal until it is aborted.
    pub stop_delay: Range,
    /// How long it keeps running after an abort, like code that never yields.
    pub abort_delay: Duration,
}

/// How the start of a run ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// The run begins.
    Succeeds,
    /// `init` returns this error.
    Fails(String),
    /// `init` panics with this message.
    Panics(String),
    /// The arguments do not decode.
    Declines(String),
}

impl Default for Plan {
    /// Starts at once, runs forever and stops within 2 ms.
    fn default() -> Self {
        Plan {
            start_delay: Range::fixed(Duration::from_micros(20)),
            start: Start::Succeeds,
            end: None,
            stop_delay: Range::new(Duration::from_micros(20), Duration::from_millis(2)),
            abort_delay: Duration::ZERO,
        }
    }
}

impl Plan {
    /// A run that ends by itself after `after`.
    pub fn ending(after: Range, outcome: Outcome) -> Self {
        Plan { end: Some((after, outcome)), ..Plan::default() }
    }

    /// A run whose `init` returns an error.
    pub fn failing(error: &str) -> Self {
        Plan { start: Start::Fails(error.into()), ..Plan::default() }
    }

    /// A run whose arguments do not decode.
    pub fn declining(error: &str) -> Self {
        Plan { start: Start::Declines(error.into()), ..Plan::default() }
    }
}

/// The error for arguments that a node can't decode.
const MISREAD: &str = "arguments of another version do not decode";

/// The error for state that a run can't decode.
pub(crate) const MISREAD_STATE: &str = "the state of another version does not decode";
/// The error of a run whose saved state does not deserialize.
pub const UNREADABLE_SAVE: &str = "the saved state is unreadable";
/// The error of a run whose saved state has a higher version.
pub const NEWER_SAVE: &str = "the saved state is newer";

/// Returns the state of the run at a journal index: the index, then a different value for each KiB, so that a misplaced chunk is
/// noticed.
pub(crate) fn state(entry: usize, bytes: usize) -> Vec<u8> {
    let place = (entry as u64).to_le_bytes();
    let mut state = vec![0; bytes.max(place.len())];
    for (at, part) in state.chunks_mut(1_024).enumerate() {
        part.fill(((at + entry) % 251) as u8);
    }
    state[..place.len()].copy_from_slice(&place);
    state
}

/// Returns the rest of the first word in the arguments of a child that begins with `prefix`. Such words select behaviours.
pub(crate) fn word<'a>(spec: &'a Spec, prefix: &str) -> Option<&'a str> {
    /// Padding follows the words, and is not searched.
    const TEXT_BYTES_MAX: usize = 512;
    let mut words = spec.args[..spec.args.len().min(TEXT_BYTES_MAX)].split(|byte| !byte.is_ascii_graphic());
    std::str::from_utf8(words.find_map(|word| word.strip_prefix(prefix.as_bytes()))?).ok()
}

/// Returns how long a run waits for a permit of a shared rate. The word `permit:MILLISECONDS` sets that for all runs but the first.
pub(crate) fn permit_wait(start: &StartChild) -> Option<Duration> {
    let millis = word(&start.spec, "permit:")?.parse().ok()?;
    (start.epoch.run > 1).then_some(Duration::from_millis(millis))
}

/// Returns the plan of a child with the word `fails:init` or `fails:run`.
fn failure(spec: &Spec) -> Option<Plan> {
    Some(match word(spec, "fails:")? {
        "init" => Plan::failing("can't start"),
        _ => Plan::ending(Range::millis(1, 5), Outcome::Error("failed".into())),
    })
}

/// The panic that stands for the end of the whole process.
const ENDS_PROCESS: &str = "out of memory";
/// How long a process that a child has ended stays down by default.
const DOWN_FOR: Duration = Duration::from_secs(10);

/// Returns how long a process stays down that was ended by one of these children. The word `down-for:MILLISECONDS` sets that.
pub(crate) fn down_for<'a>(mut specs: impl Iterator<Item = &'a Spec>) -> Duration {
    specs.find_map(|spec| word(spec, "down-for:")?.parse().ok()).map_or(DOWN_FOR, Duration::from_millis)
}

/// Returns the plan of a child with the word `ends-process:MILLISECONDS`. With 0 it does so in `init`.
fn end_of_process(spec: &Spec) -> Option<Plan> {
    Some(match word(spec, "ends-process:")?.parse().ok()? {
        0 => Plan { start: Start::Panics(ENDS_PROCESS.into()), ..Plan::default() },
        millis => Plan::ending(Range::millis(millis, millis), Outcome::Panic(ENDS_PROCESS.into())),
    })
}

/// A function that chooses the plan of a run. If it returns `None`, the plans by arguments and by kind apply.
pub type Planner = Box<dyn FnMut(NodeIdx, &StartChild, &mut Random) -> Option<Plan>>;

/// The plans of all children. They are looked up by function, then by arguments, then by kind, and otherwise the default applies.
pub struct Children {
    random: Random,
    planner: Option<Planner>,
    by_args: BTreeMap<Vec<u8>, Plan>,
    /// Each run picks one plan at random, by weight.
    by_kind: BTreeMap<String, Vec<(u32, Plan)>>,
    default: Plan,
    /// Nodes on which every start currently fails.
    lacking: BTreeSet<NodeIdx>,
    /// Whether the children that would end their process have been repaired.
    spares_processes: bool,
    /// Arguments that do not decode on a node.
    misread: BTreeSet<(NodeIdx, Vec<u8>)>,
    /// The longest abort delay of any run so far.
    abort_delay_max: Duration,
    /// Whether runs hand over state.
    hand_over: bool,
    /// The size of every state. With `None`, sizes vary.
    state_bytes: Option<usize>,
    /// Nodes on which `init` fails if it is given a state.
    misreading_states: BTreeSet<NodeIdx>,
}

impl Children {
    pub(crate) fn new(seed: u64) -> Self {
        Children {
            random: Random::stream(seed, "children"),
            planner: None,
            by_args: BTreeMap::new(),
            by_kind: BTreeMap::new(),
            default: Plan::default(),
            lacking: BTreeSet::new(),
            spares_processes: false,
            misread: BTreeSet::new(),
            abort_delay_max: Duration::ZERO,
            hand_over: false,
            state_bytes: None,
            misreading_states: BTreeSet::new(),
        }
    }

    /// Makes every run that has started hand over state when it ends, from now on.
    pub fn hand_over(&mut self) {
        self.hand_over = true;
    }

    /// Like [`hand_over`](Self::hand_over), with states of this size, at least 8 bytes.
    pub fn hand_over_bytes(&mut self, bytes: usize) {
        self.hand_over = true;
        self.state_bytes = Some(bytes);
    }

    /// Makes state undecodable on a node: an `init` that receives state fails there.
    pub fn misread_states(&mut self, node: NodeIdx) {
        self.misreading_states.insert(node);
    }

    /// Returns what a run reports about its state before `event`, if anything.
    pub(crate) fn state_report(&self, event: &ChildEvent) -> Option<ChildEvent> {
        match event {
            ChildEvent::Started if self.hand_over => Some(ChildEvent::UsesState),
            ChildEvent::Exited(Outcome::Aborted) if self.hand_over => Some(ChildEvent::StateUnsaved),
            ChildEvent::Exited(Outcome::Error(error)) if **error == *MISREAD_STATE => {
                Some(ChildEvent::StateUnreadable(error.clone()))
            }
            ChildEvent::Exited(Outcome::Error(error)) if **error == *UNREADABLE_SAVE => {
                Some(ChildEvent::LoadFailed(LoadFailure::Unreadable(error.clone())))
            }
            ChildEvent::Exited(Outcome::Error(error)) if **error == *NEWER_SAVE => {
                Some(ChildEvent::LoadFailed(LoadFailure::Newer(error.clone())))
            }
            _ => None,
        }
    }

    /// Returns the state that the run at this journal index hands over. By default, one in five takes several chunks, and one in 25
    /// several windows. The word `state:BYTES` sets the size for one child.
    pub(crate) fn state_of(&self, entry: usize, spec: &Spec) -> Option<Vec<u8>> {
        let own = word(spec, "state:").and_then(|bytes| bytes.parse().ok());
        let bytes = own.or(self.state_bytes).unwrap_or(match entry % 25 {
            15 => 300_000,
            0 | 5 | 10 | 20 => 20_000,
            _ => 0,
        });
        self.hand_over.then(|| state(entry, bytes))
    }

    /// Returns the longest abort delay of any run so far.
    pub fn abort_delay_max(&self) -> Duration {
        self.abort_delay_max
    }

    /// Sets the default plan for future runs.
    pub fn plan(&mut self, plan: Plan) {
        self.default = plan;
    }

    /// Sets the plan for future runs of a kind.
    pub fn plan_kind(&mut self, kind: &str, plan: Plan) {
        self.plan_kind_among(kind, vec![(1, plan)]);
    }

    /// Sets weighted plans for future runs of a kind. Each run picks one at random. With an empty list, the default plan applies.
    pub fn plan_kind_among(&mut self, kind: &str, plans: Vec<(u32, Plan)>) {
        self.by_kind.insert(kind.into(), plans);
    }

    /// Sets the plan for future runs with these arguments.
    pub fn plan_args(&mut self, args: &[u8], plan: Plan) {
        self.by_args.insert(args.into(), plan);
    }

    /// Sets a function that chooses the plans of future runs.
    pub fn plan_with(&mut self, planner: impl FnMut(NodeIdx, &StartChild, &mut Random) -> Option<Plan> + 'static) {
        self.planner = Some(Box::new(planner));
    }

    /// Sets whether a host lacks something that children need. While it does, every start on it fails, or the run just after it
    /// if the child has the word `connects:run`. With `connects:attempts`, the run stays up and reports that its attempts fail.
    pub fn lack(&mut self, node: NodeIdx, lacks: bool) {
        if lacks {
            self.lacking.insert(node);
        } else {
            self.lacking.remove(&node);
        }
    }

    /// Whether a run that begins now stays up while its attempts fail.
    pub(crate) fn stalls(&self, node: NodeIdx, spec: &Spec) -> bool {
        self.lacking.contains(&node) && word(spec, "connects:") == Some("attempts")
    }

    /// Repairs the children that end their process, from their next run on.
    pub(crate) fn spare_processes(&mut self) {
        self.spares_processes = true;
    }

    /// Makes these arguments undecodable on a node, as if its version of the service did not know them.
    pub fn misread(&mut self, node: NodeIdx, args: &[u8]) {
        self.misread.insert((node, args.into()));
    }

    fn is_misread(&self, node: NodeIdx, spec: &Spec) -> bool {
        !self.misread.is_empty() && self.misread.contains(&(node, spec.args.to_vec()))
    }

    /// Returns the result of only decoding a child's arguments on a node. They always decode if the kind has several plans.
    pub(crate) fn read(&self, node: NodeIdx, spec: &Spec) -> ChildEvent {
        let by_kind = || match &self.by_kind.get(spec.kind.as_str())?[..] {
            [(_, only)] => Some(only),
            _ => None,
        };
        let plan = self.by_args.get(&spec.args[..]).or_else(by_kind).unwrap_or(&self.default);
        match &plan.start {
            Start::Declines(text) => ChildEvent::Declined(text.as_str().into()),
            _ if self.is_misread(node, spec) => ChildEvent::Declined(MISREAD.into()),
            _ => ChildEvent::Readable,
        }
    }

    /// Returns the plan of a run that an injected fault or a word in its arguments makes fail.
    fn forced_failure(&self, node: NodeIdx, start: &StartChild) -> Option<Plan> {
        if self.lacking.contains(&node) && !self.stalls(node, &start.spec) {
            let error = "the host lacks something";
            return Some(match word(&start.spec, "connects:") {
                Some("run") => Plan::ending(Range::millis(20, 100), Outcome::Error(error.into())),
                _ => Plan::failing(error),
            });
        }
        if let Some(plan) = end_of_process(&start.spec).filter(|_| !self.spares_processes) {
            return Some(plan);
        }
        if self.is_misread(node, &start.spec) {
            return Some(Plan::declining(MISREAD));
        }
        let misreads_state = start.inherited.is_some()
            && (self.misreading_states.contains(&node) || word(&start.spec, "state:") == Some("unreadable"));
        if misreads_state {
            return Some(Plan::failing(MISREAD_STATE));
        }
        failure(&start.spec)
    }

    pub(crate) fn begin(&mut self, node: NodeIdx, start: &StartChild, now: Time, timeout: Duration) -> SimulatedRun {
        let mut planned = self.forced_failure(node, start);
        if planned.is_none()
            && let Some(planner) = &mut self.planner
        {
            planned = planner(node, start, &mut self.random);
        }
        let plan = planned.as_ref().unwrap_or_else(|| {
            let by_args = self.by_args.get(&start.spec.args[..]);
            let by_kind = || draw(&mut self.random, self.by_kind.get(start.spec.kind.as_str())?);
            by_args.or_else(by_kind).unwrap_or(&self.default)
        });
        self.abort_delay_max = self.abort_delay_max.max(plan.abort_delay);
        let permitted = now + permit_wait(start).unwrap_or_default();
        SimulatedRun::new(plan, &mut self.random, permitted, timeout)
    }
}

/// Picks one of several weighted plans. A single plan consumes no randomness.
fn draw<'a>(random: &mut Random, plans: &'a [(u32, Plan)]) -> Option<&'a Plan> {
    if let [(_, only)] = plans {
        return Some(only);
    }
    let mut left = random.below(plans.iter().map(|(odds, _)| *odds as usize).sum());
    for (odds, plan) in plans {
        if left < *odds as usize {
            return Some(plan);
        }
        left -= *odds as usize;
    }
    None
}

/// A run in progress: a plan whose times have been sampled.
#[derive(Debug)]
pub(crate) struct SimulatedRun {
    phase: Phase,
    /// When its next step is due, or `None` if it just keeps running.
    due: Option<Time>,
    /// While its `init` waits for a call, the time that `init` still needs afterwards.
    blocked: Option<Duration>,
    end: Option<(Duration, Outcome)>,
    stop_delay: Duration,
    abort_delay: Duration,
    last_save: Option<LastSave>,
}

/// The stop of a run that does not end before it has the result of its last save.
#[derive(Debug)]
struct LastSave {
    is_pending: bool,
    /// When the run has done everything else, and when it is aborted.
    done: Time,
    abort: Option<Time>,
}

#[derive(Debug)]
enum Phase {
    Starting(ChildEvent),
    /// Holds the outcome with which it ends by itself, if it does.
    Running(Outcome),
    Stopping(Outcome),
}

impl SimulatedRun {
    fn new(plan: &Plan, random: &mut Random, now: Time, timeout: Duration) -> Self {
        let mut start_delay = random.duration(plan.start_delay);
        let stop_delay = random.duration(plan.stop_delay);
        let end = plan.end.as_ref().map(|(after, outcome)| (random.duration(*after), outcome.clone()));
        let mut first = match &plan.start {
            Start::Succeeds => ChildEvent::Started,
            Start::Fails(text) => ChildEvent::Exited(Outcome::Error(text.as_str().into())),
            Start::Panics(text) => ChildEvent::Exited(Outcome::Panic(text.as_str().into())),
            Start::Declines(text) => ChildEvent::Declined(text.as_str().into()),
        };
        if start_delay > timeout {
            start_delay = timeout;
            first = ChildEvent::Exited(Outcome::Error(Arc::from("init took longer than start_timeout")));
        }

        let due = Some(now + start_delay);
        SimulatedRun {
            phase: Phase::Starting(first),
            due,
            blocked: None,
            end,
            stop_delay,
            abort_delay: plan.abort_delay,
            last_save: None,
        }
    }

    pub(crate) fn due(&self) -> Option<Time> {
        self.due
    }

    /// Makes an `init` that would succeed wait for a call first, and fail after `within`. Returns whether it waits.
    pub(crate) fn block(&mut self, now: Time, within: Duration) -> bool {
        if matches!(self.phase, Phase::Starting(ChildEvent::Started)) {
            self.blocked = self.due.map(|due| due.since(now));
            self.due = Some(now + within);
            self.phase = Phase::Starting(ChildEvent::Exited(Outcome::Error("a call timed out".into())));
        }
        self.blocked.is_some()
    }

    /// Ends the wait for the call. Returns when `init` finishes, unless the run was stopped or has failed.
    pub(crate) fn unblock(&mut self, now: Time) -> Option<Time> {
        let rest = self.blocked.take()?;
        if !matches!(self.phase, Phase::Starting(_)) || self.due.is_none() {
            return None;
        }
        self.phase = Phase::Starting(ChildEvent::Started);
        self.due = Some(now + rest);
        self.due
    }

    /// Whether the step that is due ends the whole process.
    pub(crate) fn ends_process(&self, now: Time) -> bool {
        let (Phase::Starting(ChildEvent::Exited(outcome)) | Phase::Running(outcome)) = &self.phase else {
            return false;
        };
        let is_due = self.due.is_some_and(|due| due <= now);
        is_due && matches!(outcome, Outcome::Panic(text) if **text == *ENDS_PROCESS)
    }

    /// Makes a run that has started panic now.
    pub(crate) fn panic(&mut self, now: Time) {
        self.phase = Phase::Running(Outcome::Panic("panicked".into()));
        self.due = Some(now);
    }

    /// Signals the run to stop. A second signal can only make it end earlier.
    pub(crate) fn stop(&mut self, now: Time, shutdown: Shutdown) {
        if let Some(save) = &self.last_save {
            let timeout = match shutdown {
                Shutdown::Brutal => Some(Duration::ZERO),
                Shutdown::Timeout(timeout) => Some(timeout),
                Shutdown::Infinity => None,
            };
            let left = save.abort.map(|abort| abort.since(now));
            let shortest = left.into_iter().chain(timeout).min();
            self.set_shutdown_timeout(now, shortest);
            return;
        }

        let (after, outcome) = match shutdown {
            Shutdown::Brutal => (self.abort_delay, Outcome::Aborted),
            Shutdown::Timeout(timeout) if timeout < self.stop_delay => (timeout + self.abort_delay, Outcome::Aborted),
            Shutdown::Timeout(_) | Shutdown::Infinity => (self.stop_delay, Outcome::Stopped),
        };
        let at = now + after;
        let ends_first = match self.phase {
            Phase::Starting(_) => false,
            Phase::Running(_) | Phase::Stopping(_) => self.due.is_some_and(|due| due <= at),
        };
        if !ends_first {
            self.phase = Phase::Stopping(outcome);
            self.due = Some(at);
        }
    }

    /// Makes a run that is about to get its first stop signal wait for a save. Returns `false` if it ends by itself before it would stop.
    pub(crate) fn await_last_save(&mut self, now: Time) -> bool {
        let done = now + self.stop_delay;
        let waits = matches!(self.phase, Phase::Running(_)) && self.due.is_none_or(|due| due > done);
        self.last_save = waits.then_some(LastSave { is_pending: true, done, abort: None });
        waits
    }

    /// Lets the run end, because its last save has.
    pub(crate) fn end_last_save(&mut self, now: Time) {
        if let Some(save) = self.last_save.as_mut().filter(|save| save.abort.is_none_or(|abort| abort > now)) {
            save.is_pending = false;
            save.done = save.done.max(now);
            self.schedule_end();
        }
    }

    /// Replaces the shutdown timeout of a run that saves when it stops, unless it has been aborted.
    pub(crate) fn set_shutdown_timeout(&mut self, now: Time, timeout: Option<Duration>) {
        if let Some(save) = self.last_save.as_mut().filter(|save| save.abort.is_none_or(|abort| abort > now)) {
            save.abort = timeout.map(|timeout| now + timeout);
            self.schedule_end();
        }
    }

    fn schedule_end(&mut self) {
        let Some(LastSave { is_pending, done, abort }) = self.last_save else { return };
        if let Some(abort) = abort
            && (is_pending || abort <= done)
        {
            self.phase = Phase::Stopping(Outcome::Aborted);
            self.due = Some(abort + self.abort_delay);
        } else {
            self.phase = Phase::Stopping(Outcome::Stopped);
            self.due = if is_pending { None } else { Some(done) };
        }
    }

    /// Takes the due step of a run that is only being prepared. It pauses where it would have started.
    pub(crate) fn prepare(&mut self, now: Time) -> Option<ChildEvent> {
        if !matches!(self.phase, Phase::Starting(ChildEvent::Started)) {
            return self.step(now);
        }
        self.due.take_if(|due| *due <= now)?;
        Some(ChildEvent::Prepared)
    }

    /// Resumes a prepared run.
    pub(crate) fn permit(&mut self, now: Time) {
        self.due = Some(now);
    }

    /// Takes the step that is due.
    pub(crate) fn step(&mut self, now: Time) -> Option<ChildEvent> {
        self.due.take_if(|due| *due <= now)?;
        match &self.phase {
            Phase::Starting(ChildEvent::Started) => {
                let (after, outcome) = self.end.clone().unzip();
                self.phase = Phase::Running(outcome.unwrap_or(Outcome::Success));
                self.due = after.map(|after| now + after);
                Some(ChildEvent::Started)
            }
            Phase::Starting(failure) => Some(failure.clone()),
            Phase::Running(outcome) | Phase::Stopping(outcome) => Some(ChildEvent::Exited(outcome.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use haulout::ChildSpec;
    use haulout::proto::{Epoch, RunId, ScopeId};

    const TIMEOUT: Duration = Duration::from_secs(30);

    fn begin_run(plan: &Plan) -> SimulatedRun {
        SimulatedRun::new(plan, &mut Random::stream(1, "test"), Time::ZERO, TIMEOUT)
    }

    fn ms(millis: u64) -> Time {
        Time::ZERO + Duration::from_millis(millis)
    }

    fn slow_stop() -> Plan {
        Plan { start_delay: Range::millis(5, 5), stop_delay: Range::millis(100, 100), ..Plan::default() }
    }

    fn exited(event: Option<ChildEvent>) -> Outcome {
        match event {
            Some(ChildEvent::Exited(outcome)) => outcome,
            other => panic!("not an exit: {other:?}"),
        }
    }

    #[test]
    fn a_run_starts_and_runs_until_it_is_stopped() {
        let mut simulated = begin_run(&slow_stop());
        assert!(simulated.step(ms(4)).is_none());
        assert_matches!(simulated.step(ms(5)), Some(ChildEvent::Started));
        assert_eq!(simulated.due(), None);
        simulated.stop(ms(50), Shutdown::default());
        assert_eq!(simulated.due(), Some(ms(150)));
        assert_eq!(exited(simulated.step(ms(150))), Outcome::Stopped);
    }

    #[test]
    fn an_impatient_shutdown_aborts_and_a_second_stop_only_hastens_the_end() {
        let mut simulated = begin_run(&slow_stop());
        simulated.step(ms(5));
        simulated.stop(ms(10), Shutdown::Infinity);
        simulated.stop(ms(20), Shutdown::Timeout(Duration::from_millis(30)));
        assert_eq!(simulated.due(), Some(ms(50)));
        simulated.stop(ms(21), Shutdown::Infinity);
        assert_eq!(exited(simulated.step(ms(50))), Outcome::Aborted);
    }

    #[test]
    fn a_run_that_ends_by_itself_says_how_even_while_it_is_stopped() {
        let plan = Plan { end: Some((Range::millis(40, 40), Outcome::Success)), ..slow_stop() };
        let mut simulated = begin_run(&plan);
        simulated.step(ms(5));
        simulated.stop(ms(10), Shutdown::Infinity);
        assert_eq!(exited(simulated.step(ms(45))), Outcome::Success);
    }

    #[test]
    fn a_run_that_saves_ends_after_its_save_or_with_its_latest_timeout() {
        let stopping = || {
            let mut simulated = begin_run(&slow_stop());
            simulated.step(ms(5));
            assert!(simulated.await_last_save(ms(10)));
            simulated.stop(ms(10), Shutdown::Timeout(Duration::from_millis(200)));
            simulated
        };
        assert_eq!(exited(stopping().step(ms(210))), Outcome::Aborted);
        let mut simulated = stopping();
        simulated.set_shutdown_timeout(ms(20), None);
        assert_eq!(simulated.due(), None);
        simulated.end_last_save(ms(900));
        assert_eq!(exited(simulated.step(ms(900))), Outcome::Stopped);
    }

    #[test]
    fn an_init_that_takes_too_long_is_a_failed_start() {
        let mut simulated = begin_run(&Plan { start_delay: Range::fixed(TIMEOUT * 2), ..Plan::default() });
        assert!(exited(simulated.step(Time::ZERO + TIMEOUT)).error().is_some());
    }

    #[test]
    fn plans_are_found_by_function_arguments_kind_and_default_in_this_order() {
        let mut children = Children::new(1);
        children.plan_kind("job", Plan::failing("kind"));
        children.plan_args(b"odd", Plan::declining("args"));
        children.plan_with(|node, start, _| (node.0 == 9 && start.id.as_bytes() == b"f").then(|| Plan::failing("fn")));
        let mut outcome = |node, id: &str, kind: &str, args: &str| {
            let child = ChildSpec::raw(id, kind, args.to_owned()).expect("a spec");
            let start = StartChild {
                token: None,
                waited_for: None,
                scope: ScopeId::of("s"),
                run: RunId(1),
                id: child.id().clone(),
                spec: Arc::new(child.spec().clone()),
                epoch: Epoch::default(),
                reason: haulout::StartReason::FirstKnown,
                inherited: None,
                state_status: haulout::StateStatus::NoState,
            };
            let mut simulated = children.begin(NodeIdx(node), &start, Time::ZERO, TIMEOUT);
            format!("{:?}", simulated.step(ms(1)))
        };
        assert!(outcome(9, "f", "job", "odd").contains("fn"));
        assert!(outcome(0, "f", "job", "odd").contains("args"));
        assert!(outcome(0, "f", "job", "").contains("kind"));
        assert!(outcome(0, "f", "other", "").contains("Started"));
    }
}
