//! Makes an apply durable.
//!
//! An apply also concerns children that it does not list, so reading a few rows is not enough. All children are compared with the store
//! before it begins. They are compared again when its own changes are committed, because it may have relied on another node's change that
//! is not stored yet. The reply waits until those differences are written too.
//!
//! In a scope in which nothing else happens, both comparisons end at the checksum.

use std::time::Duration;

use super::commands::COMMAND_TIMEOUT;
use super::{Durability, DurabilityState};
use crate::error::DurabilityError;
use crate::proto::context::Context;
use crate::proto::{Command, Reply, RequestId, Rule, Time};

/// How often waiting applies are checked for their timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The steps of an apply, in order.
#[derive(Debug)]
enum Step {
    /// Waits for the comparison with this number, before the command is carried out.
    Read(u64, Box<Command>),
    /// Is carried out as the subcommand of this parent.
    Run(u32),
    /// Waits until the journal has passed this barrier, so that its own changes are stored.
    Commit(u64),
    /// Waits for the second comparison, which has this number.
    Verify(u64),
    /// Waits until the journal has passed this barrier, so that what the second comparison has found is stored.
    Repair(u64),
}

#[derive(Debug)]
struct Apply {
    request: RequestId,
    step: Step,
    /// The reply to give at the end. `None` until the apply has been carried out.
    reply: Option<Reply>,
    /// When it last made progress.
    since: Time,
}

/// The applies in progress, in order of arrival.
#[derive(Debug, Default)]
pub(super) struct Applies(Vec<Apply>);

impl DurabilityState {
    /// Whether an apply or a backfill is in progress. Their next step can become possible after they have been advanced.
    pub(in crate::proto::scope) fn has_steps_left(&self) -> bool {
        !self.applies.0.is_empty() || self.backfill.is_pending()
    }
}

impl Applies {
    pub(super) fn next_check(&self, now: Time) -> Option<Time> {
        if self.0.is_empty() { None } else { Some(now + CHECK_INTERVAL) }
    }
}

impl Durability<'_> {
    pub(super) fn begin_apply(&mut self, cx: &Context, request: RequestId, command: Command) {
        // An apply decides from the children that this node holds, so it must first learn what only the store knows.
        let comparison = if cx.lacks(Rule::CommandsReadFirst) { 0 } else { self.state.comparisons.request() };
        let step = Step::Read(comparison, Box::new(command));
        self.state.applies.0.push(Apply { request, step, reply: None, since: cx.now() });
    }

    pub(super) fn advance_applies(&mut self, cx: &mut Context) {
        for apply in std::mem::take(&mut self.state.applies.0) {
            if let Some(unfinished) = self.advance_apply(cx, apply) {
                self.state.applies.0.push(unfinished);
            }
        }
    }

    /// Takes the steps that are possible now. Returns the apply unless it has ended.
    fn advance_apply(&mut self, cx: &mut Context, mut apply: Apply) -> Option<Apply> {
        loop {
            // A barrier covers only what is in the journal, so the changes of the last step have to get there first.
            self.note_changes(cx);
            let comparisons = &mut self.state.comparisons;
            let journal = &mut self.store.journal;
            apply.step = match apply.step {
                Step::Read(comparison, command) if comparisons.has_finished(comparison) => {
                    let parent = cx.subcommands().begin();
                    let subcommand = cx.subcommands().next(parent);
                    self.api().command(cx, subcommand, *command);
                    Step::Run(parent)
                }
                Step::Run(parent) => match cx.subcommands().take(|other| other == parent).pop() {
                    None => return Some(apply),
                    // A full stop would lose changes that were acknowledged before their commit.
                    Some((_, reply @ Reply::Applied(Ok(_)))) if cx.obeys(Rule::RepliesAwaitCommit) => {
                        apply.reply = Some(reply);
                        Step::Commit(journal.barrier())
                    }
                    Some((_, reply)) => {
                        self.state.commands.answer(cx, apply.request, reply);
                        return None;
                    }
                },
                Step::Commit(barrier) if journal.has_passed(barrier) => Step::Verify(comparisons.request()),
                Step::Verify(comparison) if comparisons.has_finished(comparison) => Step::Repair(journal.barrier()),
                Step::Repair(barrier) if journal.has_passed(barrier) => {
                    self.state.commands.answer(cx, apply.request, apply.reply?);
                    return None;
                }
                _ => return self.check_apply(cx, apply),
            };
            apply.since = cx.now();
        }
    }

    /// Fails an apply if the store has made no progress for too long. Otherwise returns it.
    fn check_apply(&mut self, cx: &mut Context, mut apply: Apply) -> Option<Apply> {
        let comparisons = &self.state.comparisons;
        let journal = &self.store.journal;
        let channel = match apply.step {
            Step::Read(..) | Step::Verify(_) => {
                if self.is_comparison_alive(cx.now()) {
                    apply.since = cx.now();
                }
                &comparisons.channel
            }
            Step::Run(_) | Step::Commit(_) | Step::Repair(_) => &journal.channel,
        };
        // A large apply may take long. It fails only if the channel that it waits for has had no success either.
        if cx.now().since(apply.since.max(channel.succeeded())) < COMMAND_TIMEOUT {
            return Some(apply);
        }

        let cause = channel.error(cx.now());
        let error = match apply.reply {
            None => DurabilityError::NotApplied(cause),
            Some(_) => DurabilityError::NotDurable(cause),
        };
        self.state.commands.fail(cx, apply.request, error);
        None
    }
}
