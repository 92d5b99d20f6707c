//! A task that makes random operations on the actors of one kind, one after the other.

use std::time::Duration;

use super::endpoint::PlannedOperation;
use super::{ActorId, Change, Endpoint, Kind, Operation, Query, Reply, Workload};
use crate::history::{Outcome, Phase};
use crate::rng::Rng;

/// The longest pause between two operations, while faults are injected.
const PAUSE_MAX: Duration = Duration::from_millis(300);

/// The same afterwards. Reads without faults need not be frequent.
const QUIET_PAUSE_MAX: Duration = Duration::from_millis(1_200);

/// The timeouts of calls. The shortest one leaves calls in doubt even without a fault.
const TIMEOUTS_MS: [u64; 6] = [30, 500, 5_000, 5_000, 5_000, 12_000];

/// For how long all callers leave an actor alone at a time. That is longer than the short idle timeouts.
const REST_MS: u64 = 9_000;

/// A flag has this many values.
const FLAG_VALUES: u64 = 3;

/// Starts a caller for each kind. They are tasks of the current process, and so crash and pause with it.
pub(crate) fn spawn_callers(endpoint: &Endpoint) {
    for kind in Kind::ALL {
        // The id makes the callers of a restarted process differ from those before.
        let purpose = format!("caller {}", endpoint.recorder.new_id());
        let rng = Rng::new(endpoint.recorder.seed, &purpose);
        let targets = ActorId::of_kind(kind).into_iter().map(|actor| Target::new(actor, endpoint)).collect();
        let caller = Caller { endpoint: endpoint.clone(), rng, targets };
        tokio::spawn(caller.run());
    }
}

struct Caller {
    endpoint: Endpoint,
    rng: Rng,
    targets: Vec<Target>,
}

/// An actor, as one caller uses it.
#[derive(Clone, Copy)]
struct Target {
    actor: ActorId,
    /// The share of operations that may commit.
    write_percent: u64,
    /// The latest value that the caller knows. Its next compare-and-set expects this value.
    known_value: u64,
}

impl Target {
    fn new(actor: ActorId, endpoint: &Endpoint) -> Target {
        let seed = endpoint.recorder.seed;
        let mut of_actor = Rng::new(seed, &format!("use of {actor}"));
        let mut of_caller = Rng::new(seed, &format!("use of {actor} by {}", endpoint.name));
        let usual_percent = of_actor.pick(&[15, 60, 90]);

        // A commit would stop an outdated copy. So that some copies last, half of the actors have callers that only read.
        let has_readers = of_actor.one_in(2);
        let is_reader = of_caller.one_in(2);
        let write_percent = if has_readers && is_reader { 0 } else { usual_percent };
        Target { actor, write_percent, known_value: 0 }
    }
}

impl Caller {
    async fn run(mut self) {
        let mut pause_max = PAUSE_MAX;
        loop {
            tokio::time::sleep(self.rng.duration(pause_max)).await;
            let phase = self.endpoint.recorder.phase();
            match phase {
                Phase::Faults => {}
                Phase::CatchingUp | Phase::Calm => pause_max = QUIET_PAUSE_MAX,
                Phase::Final => return,
            }
            self.operate(phase).await;
        }
    }

    async fn operate(&mut self, phase: Phase) {
        let index = self.rng.below(self.targets.len() as u64) as usize;
        let target = self.targets[index];
        if phase == Phase::Faults && self.is_resting(target.actor) {
            return;
        }

        let id = self.endpoint.recorder.new_id();
        let operation = match phase {
            Phase::Faults => self.generate(target, id),
            _ => Operation::Read(Query::Value),
        };
        let within = Duration::from_millis(self.rng.pick(&TIMEOUTS_MS));
        let outcome = self.endpoint.perform(PlannedOperation { id, actor: target.actor, operation, within }).await;
        if let Outcome::Ok(Reply::Value { value, .. }) = outcome {
            self.targets[index].known_value = value_after(operation, value);
        }
    }

    /// Whether all callers leave this actor alone for now. It can then stop as idle, and start again on either side of a partition.
    fn is_resting(&self, actor: ActorId) -> bool {
        let recorder = &self.endpoint.recorder;
        let period = recorder.elapsed_ms() / REST_MS;
        Rng::new(recorder.seed, &format!("rest {period} of {actor}")).one_in(4)
    }

    /// Generates an operation. It uses its id wherever it needs a value that never repeats.
    fn generate(&mut self, target: Target, id: u64) -> Operation {
        let rng = &mut self.rng;
        let workload = target.actor.workload;
        if !rng.percent(target.write_percent) {
            let reads_list = workload == Workload::Log && rng.percent(30);
            return Operation::Read(if reads_list { Query::List } else { Query::Value });
        }

        let has_key = rng.one_in(3);
        if rng.one_in(10) {
            return if has_key { Operation::ReadWithKey(Query::Value) } else { Operation::Call(Change::SaveAndGet) };
        }
        let change = match workload {
            Workload::Register if rng.percent(45) => Change::Swap { value: id },
            Workload::Register => {
                Change::CompareAndSet { expected: target.known_value, value: id, refuses: rng.one_in(2) }
            }
            Workload::Flag if target.actor.is_deleted() && rng.one_in(9) => {
                return rng.pick(&[Operation::Call(Change::Delete), Operation::DeleteChild]);
            }
            Workload::Flag => Change::Put { value: rng.below(FLAG_VALUES), id },
            Workload::Idempotent => return Operation::IdempotentPut { value: id },
            Workload::Log if rng.one_in(9) => return Operation::Send(Change::Append { value: id }),
            Workload::Log => Change::Append { value: id },
        };
        if has_key { Operation::CallWithKey(change) } else { Operation::Call(change) }
    }
}

/// Returns the value of a register after an operation that has found the value `before`.
fn value_after(operation: Operation, before: u64) -> u64 {
    let (Operation::Call(change) | Operation::CallWithKey(change)) = operation else { return before };
    match change {
        Change::Swap { value } => value,
        Change::CompareAndSet { expected, value, .. } if expected == before => value,
        _ => before,
    }
}
