//! Which statement serves an operation, given the additions that the schema has.
//!
//! A service may lack the right to create the [additions](crate::runtime::store::schema) of a new release, or to use them, and the restore
//! of an older backup takes them away while it runs. So each function below returns a [`Choice`]: the statements that can serve one
//! operation, newest first, each with the addition that it needs. [`choice`] sends the first one that works, and [`usable`] remembers
//! which additions have failed. The other modules only build arguments and read results.
//!
//! Some operations have one statement and no substitute. They name a [`Requirement`], and fail with its advice if that is missing.
//! A statement that has neither a choice nor a requirement needs only version 1 of the schema.

mod choice;
mod usable;

use super::statement::Parameter;
use crate::runtime::store::pending_messages::TABLES_MISSING;
use crate::runtime::store::schema::{ERASE_BLOCK, PROBE_BLOCK};
use crate::runtime::store::stored_rows::ROWS_MISSING;
use Addition::{Backlogs, Carrying, Cursors, Kinds, Messages, Rows, Updates};
use choice::{Choice, Preferences};
pub(super) use usable::UsableAdditions;
use usable::Warning;

/// An addition to the schema, by its number. Each needs those before it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Addition {
    /// The kinds of saved states, and functions for probes, deletes and renewals that acquire locks.
    Kinds = 1,
    /// Durable messages and alarms.
    Messages = 2,
    /// Commits and polls that begin at a cursor.
    Cursors = 3,
    /// The rows of actors, idempotency keys, and messages from outside.
    Rows = 4,
    /// Updates of durable children that can't lose the child.
    Updates = 5,
    /// Moves and fetches that pass a backlog, and deletes of idempotency keys.
    Backlogs = 6,
    /// Messages that travel in their wake calls.
    Carrying = 7,
}

/// An addition without which a statement can't work. See [`Requirement::check`].
#[derive(Clone, Copy)]
pub(super) struct Requirement {
    addition: Addition,
    /// The text of the error if it is missing, which says how to add it.
    refusal: &'static str,
}

/// For `list_messages`, `retry_messages`, `delete_messages`, `put_messages`, and the listing of alarms.
pub(super) const NEEDS_MESSAGES: Requirement = Requirement { addition: Messages, refusal: TABLES_MISSING };

/// For `write_rows`, `read_rows`, `list_ids`, `list_rows`, `list_keys`, `put_keys`, `accept_requests`, `append_outside` and `list_outside`.
pub(super) const NEEDS_ROWS: Requirement = Requirement { addition: Rows, refusal: ROWS_MISSING };

/// For `delete_keys` and `delete_keys_of_commits`.
pub(super) const NEEDS_KEY_DELETES: Requirement = Requirement {
    addition: Backlogs,
    refusal: "to create the functions that delete idempotency keys, which are in schema addition 6",
};

/// One of several functions of which each takes the first arguments of the same list.
#[derive(Clone, Copy)]
pub(super) struct Function {
    pub(super) name: &'static str,
    /// How many it takes after the common ones.
    argument_count: usize,
}

impl Function {
    pub(super) fn arguments<'a>(self, all: &'a [&'a dyn Parameter]) -> &'a [&'a dyn Parameter] {
        &all[..self.argument_count]
    }
}

fn function(name: &'static str, argument_count: usize) -> Function {
    Function { name, argument_count }
}

/// A function of the schema by its name, or the SQL of a block, which needs no right to create anything.
#[derive(Clone, Copy)]
pub(super) enum Routine {
    Function(&'static str),
    Block(&'static str),
}

#[derive(Clone, Copy)]
pub(super) struct RenewalFunction {
    pub(super) name: &'static str,
    /// Whether it will wait for the counter while it holds the lock on its session.
    pub(super) locks_counter_last: bool,
}

/// Only a renewal that acquires locks needs the counter. `renew_and_acquire` lets later renewals of its session pass while it waits.
pub(super) fn renew(acquires: bool) -> Choice<RenewalFunction> {
    Preferences::new()
        .prefer_if(acquires, Kinds, RenewalFunction { name: "renew_and_acquire", locks_counter_last: false })
        .otherwise(RenewalFunction { name: "renew_session", locks_counter_last: acquires })
}

pub(super) fn inspect_children() -> Choice<Function> {
    Preferences::new().prefer(Kinds, function("inspect_children", 3)).otherwise(function("read_children", 4))
}

/// The two functions differ only for an update, which removes one version of a child and stores another.
pub(super) fn write_children(has_updates: bool) -> Choice<&'static str> {
    if !has_updates {
        return Choice::only("write_children");
    }
    Preferences::new().prefer(Updates, "update_children").otherwise("write_children").warning(Warning::Updates)
}

pub(super) fn load() -> Choice<Function> {
    Preferences::new().prefer(Kinds, function("load_states_with_kinds", 11)).otherwise(function("load_states", 8))
}

/// A save that deletes a state must also delete its kind and cancel its alarms, if the schema has those.
pub(super) fn save(has_kinds: bool, has_deletes: bool) -> Choice<Function> {
    Preferences::new()
        .prefer_if(has_deletes, Messages, function("save_states_with_alarms", 5))
        .prefer_if(has_deletes || has_kinds, Kinds, function("save_states_with_kinds", 5))
        .otherwise(function("save_states", 4))
}

pub(super) fn probe() -> Choice<Routine> {
    Preferences::new().prefer(Kinds, Routine::Function("probe")).otherwise(Routine::Block(PROBE_BLOCK))
}

pub(super) fn erase(with_keys: bool) -> Choice<Routine> {
    if with_keys {
        let block = Routine::Block(include_str!("sql/actors/erase-with-keys-block.sql"));
        return Choice::only(block).requiring(NEEDS_KEY_DELETES);
    }
    Preferences::new()
        .prefer(Cursors, Routine::Function("erase_unless_busy"))
        .prefer(Messages, Routine::Function("erase_states_with_alarms"))
        .prefer(Kinds, Routine::Function("erase_states"))
        .otherwise(Routine::Block(ERASE_BLOCK))
}

/// What a batch of commits asks of its statement.
pub(super) struct CommitNeeds {
    /// Whether any commit sends messages, or reads or changes its own.
    pub(super) has_messages: bool,
    pub(super) has_rows: bool,
    pub(super) looks_ahead: bool,
    pub(super) may_carry: bool,
}

/// The functions for commits. Each takes the arguments of the one before it, and more.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CommitFunction {
    Saves,
    Messages,
    FromCursor,
    LookingAhead,
}

impl CommitFunction {
    pub(super) fn name(self) -> &'static str {
        match self {
            CommitFunction::Saves => "commit_saves",
            CommitFunction::Messages => "commit_messages",
            CommitFunction::FromCursor => "commit_from",
            CommitFunction::LookingAhead => "commit_looking_ahead",
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct CommitStatement {
    pub(super) function: CommitFunction,
    /// Whether `carry_messages` follows the function.
    pub(super) carries: bool,
}

/// If the batch has rows, `write_rows` follows whichever function is chosen, and brings its own requirement.
pub(super) fn commit(needs: &CommitNeeds) -> Choice<CommitStatement> {
    let plain = |function| CommitStatement { function, carries: false };
    if needs.has_rows && !needs.has_messages {
        return Choice::only(plain(CommitFunction::Saves));
    }

    // Only the newest function is tried with carrying. If an older one were too, the lack of `carry_messages` would be taken for the lack
    // of an earlier addition.
    let newest = if needs.looks_ahead { CommitFunction::LookingAhead } else { CommitFunction::FromCursor };
    let preferences = Preferences::new()
        .prefer_if(!needs.has_messages, Rows, plain(CommitFunction::Saves))
        .prefer_if(needs.may_carry, Carrying, CommitStatement { function: newest, carries: true })
        .prefer_if(needs.looks_ahead, Backlogs, plain(CommitFunction::LookingAhead));
    if needs.has_rows {
        // A schema that has rows has cursors too.
        return preferences.otherwise(plain(CommitFunction::FromCursor));
    }
    cursors_or_messages(preferences, plain(CommitFunction::FromCursor), plain(CommitFunction::Messages))
}

pub(super) fn read_fetched() -> Choice<Function> {
    cursors_or_messages(Preferences::new(), function("read_fetched_from", 5), function("read_fetched", 4))
}

pub(super) fn poll(reports_outside: bool, counts_overdue: bool) -> Choice<Function> {
    // Without addition 6, each poll tries `claim_with_outside`, of addition 4. Nothing else would notice that an administrator has restored
    // the tables or the rights for messages from outside.
    let preferences = Preferences::new()
        .prefer_if(reports_outside || counts_overdue, Backlogs, function("claim_with_cursor", 10))
        .always_try_if(reports_outside, function("claim_with_outside", 9));
    cursors_or_messages(preferences, function("claim_wakes_from", 9), function("claim_wakes", 4))
        .warning(Warning::Messages)
}

pub(super) fn move_outside() -> Choice<Function> {
    Preferences::new()
        .prefer(Backlogs, function("move_by_kind", 10))
        .otherwise(function("move_outside", 3))
        .requiring(NEEDS_ROWS)
        .warning(Warning::Moves)
}

pub(super) fn sweep() -> Choice<&'static str> {
    Preferences::new().prefer(Backlogs, "sweep_sparing_repeats").otherwise("sweep").requiring(NEEDS_ROWS)
}

/// Ends a choice with a function for messages from addition 3, and its predecessor from addition 2.
///
/// After both have failed, an administrator usually installs all additions at once. The older function would then succeed, and the store
/// would stay with it until a restart. So the newer one is tried first for as long as the tables for messages seem to be missing.
fn cursors_or_messages<S: Copy>(preferences: Preferences<S>, newer: S, older: S) -> Choice<S> {
    preferences.rediscover(Cursors, Messages, newer).prefer(Cursors, newer).otherwise(older).requiring(NEEDS_MESSAGES)
}
