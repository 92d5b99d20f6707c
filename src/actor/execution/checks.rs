//! Checks that the states of several handlers can be loaded again, with one deserialization for all of them.
//!
//! A state that can be written but not read would end its actor for good, so none may be committed. Reading a large state back after each
//! handler is slow, though. So the handlers that share a commit wait here, and only their last state is read. If that fails, the first
//! handler whose state is unreadable is undone, and so are all later ones, which have run on top of it (H8).
//!
//! - **H8** A changed state is deserialized before its commit: after each handler up to 4 KiB, and otherwise once for each commit. After
//!   the first failure of such a shared check, the node checks the state after each request to an actor of that kind.

use super::actor_type::ActorType;
use super::confirmation::{Confirmation, Confirmer};
use super::effects::{Effects, Size};
use super::state::{Snapshot, Write};
use crate::for_actors::Refusal;
use crate::messages::Delivery;

/// The most handlers that wait for a check, and the size of their states at which no more do. Each keeps its state in memory meanwhile.
const HANDLERS_MAX: usize = 256;
const STATE_BYTES_TARGET: usize = 8 << 20;

/// Returns the error of a handler that is undone only because an earlier one is.
pub(super) fn undone_with_earlier() -> Refusal {
    Refusal::Other(
        "the request was undone with an earlier one, whose state could not be loaded again: try again".into(),
    )
}

/// The results of the handlers since the first whose state is not checked yet. They fit into one commit, so only the last state matters.
pub(super) struct Unchecked {
    results: Vec<(Write, Effects)>,
    state_bytes: usize,
    /// The sum of the [sizes](Effects::size) of their effects.
    size: Size,
    confirmer: Confirmer,
}

/// The results of the handlers of an `Unchecked`, merged into one.
pub(super) struct Checked {
    pub(super) write: Write,
    pub(super) effects: Effects,
    pub(super) handlers: usize,
    /// The state to return to, if some were undone.
    pub(super) rewind: Option<Snapshot>,
}

impl Unchecked {
    pub(super) fn new() -> Self {
        Unchecked { results: Vec::new(), state_bytes: 0, size: Size::default(), confirmer: Confirmer::new() }
    }

    /// Whether the effects of another handler fit in. One that deletes does not, so that nothing follows a delete.
    pub(super) fn can_take(&self, effects: &Effects) -> bool {
        let has_room = self.results.len() < HANDLERS_MAX && self.state_bytes < STATE_BYTES_TARGET;
        has_room && !effects.deletes && (self.size + effects.size()).fits_messages()
    }

    pub(super) fn push(&mut self, write: Write, effects: Effects) {
        if let Write::Unchecked(state, _) = &write {
            self.state_bytes += state.size();
        }
        self.size += effects.size();
        self.results.push((write, effects));
    }

    pub(super) fn confirmation(&self) -> Confirmation {
        self.confirmer.confirmation()
    }

    pub(super) fn cancels(&self, delivery: &Delivery) -> bool {
        self.results.iter().any(|(_, effects)| effects.cancel(delivery))
    }

    /// Reads the last state back, undoes handlers if that fails, and merges the results of all.
    pub(super) fn check(self, actor: &ActorType) -> Checked {
        let Unchecked { results, mut confirmer, .. } = self;
        let error_of = |write: &Write| match write {
            Write::Unchecked(state, _) => actor.check(state).err(),
            _ => None,
        };
        // Only the last state is stored. If it is readable, the earlier ones do not matter.
        let last = results.iter().map(|(write, _)| write).rfind(|write| !matches!(write, Write::Keep));
        let is_last_unreadable = last.and_then(error_of).is_some();

        let mut all =
            Checked { write: Write::Keep, effects: Effects::default(), handlers: results.len(), rewind: None };
        for (write, effects) in results {
            if all.rewind.is_some() {
                all.effects.append(effects.undo(undone_with_earlier()));
                continue;
            }
            let error = if is_last_unreadable { error_of(&write) } else { None };
            let remaining = match (write, error) {
                (Write::Unchecked(_, before), Some(error)) => {
                    all.rewind = Some(*before);
                    effects.undo(Refusal::Other(error))
                }
                (Write::Unchecked(state, _) | Write::Save(state), _) => {
                    all.write = Write::Save(state);
                    effects
                }
                (Write::Keep | Write::Delete, _) => effects,
            };
            all.effects.append(remaining);
        }

        // Otherwise the confirmer is dropped, which tells the calls and streams that wait for these handlers that they were not committed.
        if all.rewind.is_none() {
            all.effects.on_commit(Box::new(move |_, _| confirmer.confirm()));
        }
        all
    }
}
