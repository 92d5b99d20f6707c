//! How much is asked at once. Where everything is late and many rounds ask, their questions pile up until no permission arrives in
//! time, and nothing starts any more. So fewer rounds ask then, and less often.
//!
//! May not: ask, or start anything.

use std::time::Duration;

use super::Scope;
use crate::proto::Rule;
use crate::proto::context::Context;

/// Rounds that ask for the first time at once. More would only queue up at those who are asked, until their answers
/// come later than the next attempt and everything is asked twice.
const ASKING_MAX: usize = 2_048;
/// So many ask however late everything is: their questions to one member fit into a datagram.
const ASKING_MIN: usize = 16;
/// The time that is left for each question, for each step of strain. With a handful of rounds that changes nothing.
const STRAINED_PACE: Duration = Duration::from_micros(200);
/// On average a round waits no longer, so that all have asked again within seconds when the shortage is over.
const STRAINED_PAUSE_MAX: Duration = Duration::from_secs(4);

/// How many rounds of a scope may ask at once.
pub(super) fn asking_max(cx: &Context) -> usize {
    let stretch = if cx.rules.lacks(Rule::LatenessThinsAsks) { 1 } else { cx.membership.stretch() as usize };
    (ASKING_MAX / (stretch * stretch)).max(ASKING_MIN)
}

impl Scope {
    /// How long a round waits at least before it asks again. Each draws its pause, so that they come apart.
    pub(super) fn pause_under_strain(&self, cx: &mut Context) -> Duration {
        let strain = cx.membership.stretch() - 1;
        if strain == 0 || cx.rules.lacks(Rule::LatenessThinsAsks) {
            return Duration::ZERO;
        }
        let rounds = self.children.unstable_len().saturating_sub(self.to_ask.len());
        let questions = rounds.min(ASKING_MAX) * cx.membership.active().len();
        let pause = (STRAINED_PACE * strain).saturating_mul(u32::try_from(questions).unwrap_or(u32::MAX));
        pause.min(STRAINED_PAUSE_MAX).mul_f64(0.5 + cx.fraction())
    }
}
