//! Recognises the answers that come too late to end the silence of their member.
//!
//! A member whose round trip is longer than `confirm_timeout` answers all the time, but never in time. If those answers ended its silence,
//! no start would ever go ahead without it, and beyond the lifetime of a permission none would with it either.

use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::scope::runner::Permissions;
use crate::proto::scope::table::{Attempts, Round};
use crate::proto::wire::{Answer, Verdict};
use crate::proto::{InstanceId, Rule, Time};

/// How many ended rounds are remembered, and for how long.
const ENDED_MAX: usize = 4_096;
const ENDED_KEPT: Duration = Duration::from_mins(1);

/// When the rounds have asked that ended without the answers of all members.
#[derive(Debug, Default)]
pub(in super::super) struct EndedRounds(OrdMap<u32, Attempts>);

impl EndedRounds {
    pub(in super::super) fn insert(&mut self, round: &Round) {
        if self.0.len() >= ENDED_MAX {
            self.0.pop_first();
        }
        self.0.insert(round.number, round.attempts().clone());
    }

    pub(in super::super) fn expire(&mut self, now: Time) {
        self.0.retain(|_, attempts| attempts.last().is_some_and(|sent| now.since(sent) < ENDED_KEPT));
    }
}

impl Permissions<'_> {
    /// Whether a member's answer has taken so long that starts should go on treating it as silent.
    pub(crate) fn is_late(&mut self, cx: &Context, from: InstanceId, answer: &Answer) -> bool {
        let Some(confirm_timeout) = cx.config().confirm_timeout else { return false };
        if cx.lacks(Rule::LateAnswersEndNoSilence) {
            return false;
        }
        // The member has the child or asks for it, and no claim would keep this node from starting it too.
        let is_claimed = || self.table.foreign_claims(&answer.key).any(|(claimer, _)| claimer == from);
        if answer.verdict == Verdict::Busy && !is_claimed() {
            return false;
        }

        let attempts = match self.table.any_round_mut(&answer.key) {
            Some(round) if round.number == answer.round => Some(round.attempts()),
            _ => self.state.ended_rounds.0.get(&answer.round),
        };
        // An unknown round has had all its answers, unless it was forgotten for lack of room.
        let Some(attempts) = attempts else { return self.state.ended_rounds.0.len() >= ENDED_MAX };
        let timely_within = cx.patience(confirm_timeout).min(cx.config().profile.ask_ttl());
        attempts.sent_at(answer.attempt).is_none_or(|sent| cx.now().since(sent) >= timely_within)
    }
}
