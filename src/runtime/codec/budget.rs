//! How much stack and how many levels one value may take while it is read or written, in any format.
//!
//! An error passes through the `Serialize` and `Deserialize` of users, which may reword it or fall back to a default. So no decision here
//! depends on an error. The [`Budget`] itself records that it was exceeded, and the result is then discarded, whatever it is.

use std::cell::Cell;

use serde::de;

use super::stack::{self, DEEP_STACK_BYTES};
use crate::base::message_pack::DEPTH_MAX;

/// The error for a value that has exceeded its budget.
pub(super) const OUT_OF_STACK: &str = "it is nested too deeply for the stack";

/// The error for a value in MessagePack that reaches [`DEPTH_MAX`].
pub(super) const TOO_MANY_LEVELS: &str = "it is nested 1024 levels deep";

/// A value with more levels than this, or with [`DEPTH_MAX`] lists and maps in each other, is a *chain*.
const CHAIN_LEVELS: usize = 4 * DEPTH_MAX;

/// The most levels of a chain. Dropping the simplest one takes about 50 bytes of stack for each.
pub(super) const CHAIN_LEVELS_MAX: usize = 24_000;

/// What is done with a value.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    /// With the deserializer of another crate.
    Reading,
    /// With the deserializer of [`values`](super::values), which takes about three times as much stack for a level.
    ReadingWithPath,
    Writing,
}

/// The stack that a value may use.
struct Allowance {
    /// On the stack of the thread, of which tokio has 2 MiB. A value that needs more starts again on a deep stack.
    in_place: usize,
    /// The rest of a deep stack is for code without a budget: serde, when it reads from its buffer for `tag`, `untagged` and `flatten`, and
    /// the serializers that follow a write.
    deep: usize,
    /// On the stack of the thread, if there is no deep stack.
    last_resort: usize,
    /// For reading a chain. The program drops a value on its own stack, and that recurses too. How much it takes depends on the type and
    /// the build, but it is less than reading takes. These amounts keep it below the 2 MiB of tokio, also for a chain of maps.
    chain: usize,
}

impl Purpose {
    #[inline]
    fn allowance(self) -> Allowance {
        const KIB: usize = 1 << 10;
        let reading = Allowance {
            in_place: 1_024 * KIB,
            deep: DEEP_STACK_BYTES / 2,
            last_resort: 1_024 * KIB,
            chain: 2_560 * KIB,
        };
        match self {
            Purpose::Reading => reading,
            Purpose::ReadingWithPath => Allowance { chain: 6_656 * KIB, ..reading },
            Purpose::Writing => {
                Allowance { in_place: 256 * KIB, deep: DEEP_STACK_BYTES / 8, last_resort: 512 * KIB, ..reading }
            }
        }
    }
}

/// What contains a part of a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Level {
    /// A list, a map or a struct.
    Collection,
    /// A `Some`, a newtype or a variant.
    Wrapper,
}

/// Where a reader is.
#[derive(Clone, Copy, Default)]
pub(super) struct Depth {
    levels: u32,
    collections: u32,
}

/// The limits of one attempt to read or write a value.
pub(super) struct Budget {
    /// The position on the stack at which the attempt has begun.
    start: usize,
    /// The position at which the budget is used up. Once it is exceeded, this is above every position, so that the quick checks fail.
    floor: Cell<usize>,
    purpose: Purpose,
    depth: Cell<Depth>,
    exceeded: Cell<Option<&'static str>>,
}

impl Budget {
    #[inline]
    fn new(purpose: Purpose, bytes: usize) -> Self {
        let start = stack::position();
        let floor = Cell::new(start.saturating_sub(bytes));
        Budget { start, floor, purpose, depth: Cell::default(), exceeded: Cell::new(None) }
    }

    /// Returns the budget for an attempt on the stack of the thread.
    #[inline]
    pub(super) fn in_place(purpose: Purpose) -> Self {
        Budget::new(purpose, purpose.allowance().in_place)
    }

    #[inline]
    pub(super) fn is_exceeded(&self) -> bool {
        self.exceeded.get().is_some()
    }

    /// Fails the whole attempt.
    #[cold]
    pub(super) fn exceed(&self, reason: &'static str) {
        self.exceeded.set(self.exceeded.get().or(Some(reason)));
        self.floor.set(usize::MAX);
    }

    /// Whether a writer may go on to a part of its value. If not, the budget is exceeded.
    #[inline]
    pub(super) fn has_room(&self) -> bool {
        stack::position() > self.floor.get() || self.check_limits()
    }

    /// Begins a level of a reader. Returns the depth to pass to [`leave`](Self::leave).
    #[inline]
    pub(super) fn enter<E: de::Error>(&self, level: Level) -> Result<Depth, E> {
        let outer = self.depth.get();
        let collections = outer.collections + u32::from(level == Level::Collection);
        let inner = Depth { levels: outer.levels + 1, collections };
        self.depth.set(inner);

        let is_far_from_limits = stack::position() > self.floor.get() && (inner.levels as usize) < DEPTH_MAX;
        if is_far_from_limits || self.check_limits() { Ok(outer) } else { Err(out_of_stack()) }
    }

    #[inline]
    pub(super) fn leave(&self, outer: Depth) {
        self.depth.set(outer);
    }

    /// Returns whether the attempt is still within all limits.
    #[cold]
    fn check_limits(&self) -> bool {
        let position = stack::position();
        // No stack of ours is that large. The code of the user has switched to a stack of its own, and looks after that itself.
        let is_on_other_stack = self.start.wrapping_sub(position) > DEEP_STACK_BYTES;
        let position = if is_on_other_stack { self.start } else { position };

        let Depth { levels, collections } = self.depth.get();
        let is_chain = levels as usize > CHAIN_LEVELS || collections as usize >= DEPTH_MAX;
        let is_too_long = levels as usize > CHAIN_LEVELS_MAX || self.start - position > self.purpose.allowance().chain;
        if position <= self.floor.get() || (is_chain && is_too_long) {
            self.exceed(OUT_OF_STACK);
        }
        !self.is_exceeded()
    }
}

#[cold]
fn out_of_stack<E: de::Error>() -> E {
    E::custom(OUT_OF_STACK)
}

/// Reads a value within a budget. If it `is_deep`, its only attempt is on a deep stack, so its type sees no error that it could not cause.
pub(super) fn read<T>(is_deep: bool, mut decode: impl FnMut(&Budget) -> Result<T, String>) -> Result<T, String> {
    let mut result = Err(String::new());
    run(Purpose::Reading, is_deep, &mut |budget| {
        let attempt = decode(budget);
        if !budget.is_exceeded() {
            result = attempt;
        }
    })?;
    result
}

/// Makes an attempt in place, unless the value `is_deep`, and one on a deep stack if that was not enough.
pub(super) fn run(purpose: Purpose, is_deep: bool, attempt: &mut dyn FnMut(&Budget)) -> Result<(), &'static str> {
    let mut attempt_within = |bytes: usize| {
        let budget = Budget::new(purpose, bytes);
        attempt(&budget);
        budget.exceeded.get().map_or(Ok(()), Err)
    };
    let allowance = purpose.allowance();
    if !is_deep && attempt_within(allowance.in_place).is_ok() {
        return Ok(());
    }

    let mut result = Ok(());
    let has_run = stack::try_on_deep_stack(&mut || result = attempt_within(allowance.deep));
    if has_run { result } else { attempt_within(allowance.last_resort) }
}
