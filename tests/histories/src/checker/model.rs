//! The sequential specification of an actor, and the search for an order of steps that follows it.

use std::time::Duration;

use porcupine_rs::{CheckResult, Model, Operation, check_operations_timeout};

use super::steps::Step;

/// What an operation does and what it has found. Where that is `None`, the reply is unknown, and every state fits.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    Get {
        found: u64,
    },
    List {
        found: Entries,
    },
    Put {
        value: u64,
    },
    Swap {
        value: u64,
        found: Option<u64>,
    },
    /// A compare-and-set that has found what it expected.
    Replace {
        expected: u64,
        value: u64,
    },
    /// A compare-and-set that has found another value, and so has changed nothing.
    Mismatch {
        found: u64,
    },
    Append {
        value: u64,
        found: Option<End>,
    },
}

impl Action {
    pub(super) fn is_read(self) -> bool {
        matches!(self, Action::Get { .. } | Action::List { .. } | Action::Mismatch { .. })
    }

    /// Whether only some states fit this action.
    pub(super) fn has_condition(self) -> bool {
        !matches!(self, Action::Put { .. } | Action::Swap { found: None, .. } | Action::Append { found: None, .. })
    }
}

/// The end of a log before an append.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct End {
    pub(super) last: u64,
    pub(super) length: u64,
}

/// A log, as its length and a hash. The search copies the state at each step, which would be slow with the values themselves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Entries {
    pub(super) length: u64,
    hash: u64,
}

impl Entries {
    pub(super) fn of(values: &[u64]) -> Entries {
        let mut entries = Entries::default();
        for value in values {
            entries.push(*value);
        }
        entries
    }

    fn push(&mut self, value: u64) {
        const FNV_PRIME: u64 = 0x100_0000_01b3;
        self.length += 1;
        self.hash = (self.hash ^ value).wrapping_mul(FNV_PRIME).rotate_left(17);
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    value: u64,
    entries: Entries,
}

impl State {
    /// Whether an action could have found what it did in this state.
    fn allows(self, action: Action) -> bool {
        let end = End { last: self.value, length: self.entries.length };
        match action {
            Action::Get { found } | Action::Mismatch { found } => found == self.value,
            Action::List { found } => found == self.entries,
            Action::Put { .. } => true,
            Action::Swap { found, .. } => found.is_none_or(|found| found == self.value),
            Action::Replace { expected, .. } => expected == self.value,
            Action::Append { found, .. } => found.is_none_or(|found| found == end),
        }
    }

    fn after(mut self, action: Action) -> State {
        match action {
            Action::Get { .. } | Action::List { .. } | Action::Mismatch { .. } => {}
            Action::Put { value } | Action::Swap { value, .. } | Action::Replace { value, .. } => self.value = value,
            Action::Append { value, .. } => {
                self.value = value;
                self.entries.push(value);
            }
        }
        self
    }
}

#[derive(Clone)]
struct Specification;

impl Model for Specification {
    type State = State;
    type Op = Action;
    type Metadata = ();

    fn init() -> State {
        State::default()
    }

    fn step(state: &State, action: &Action) -> (bool, State) {
        (state.allows(*action), state.after(*action))
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Verdict {
    Linearizable,
    NotLinearizable,
    /// The search has timed out.
    Undecided,
}

pub(super) fn check(steps: &[Step<'_>], timeout: Duration) -> Verdict {
    let mut operations = Vec::new();
    for step in steps {
        operations.push(Operation::<Specification> {
            client_id: None,
            call_time: step.earliest,
            return_time: step.latest,
            op: step.action,
            metadata: None,
        });
    }
    match check_operations_timeout(&operations, timeout) {
        CheckResult::Ok => Verdict::Linearizable,
        CheckResult::Illegal => Verdict::NotLinearizable,
        CheckResult::Unknown => Verdict::Undecided,
    }
}
