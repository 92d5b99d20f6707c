//! What an account does for a call, a message or an alarm.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{ScenarioError, SpecPlan, span};

/// The most messages of one step, and the most attempts that a message may spoil. Each of those doubles its backoff.
const MESSAGES_MAX: usize = 10_000;
const SPOILED_MAX: usize = 10;

/// One step of a handler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AccountStep {
    /// Debits the account, and sends the credit.
    Send(MessagePlan),
    /// Sets or replaces the alarm with the name `to`.
    Alarm(MessagePlan),
    /// Cancels an alarm.
    Cancel(String),
    /// Deletes the state. The balance returns in a message.
    Delete,
    /// Builds its commit, drops it, and tries to save.
    DropCommit,
    /// Loads instead of committing, and then tries to acknowledge the messages that it had taken.
    Reload,
}

/// A message or alarm, and what its handler does.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MessagePlan {
    #[serde(alias = "name")]
    pub(crate) to: String,
    /// With a count, there is one for each of `to-0`, `to-1` and so on.
    pub(crate) count: Option<usize>,
    #[serde(default, with = "span::option", skip_serializing_if = "Option::is_none")]
    pub(crate) after: Option<Duration>,
    /// In how many deliveries the handler fails, and in how many after those it ends its run.
    pub(crate) fails: Option<usize>,
    pub(crate) crashes: Option<usize>,
    /// The spec of an on-demand receiver.
    pub(crate) spec: Option<SpecPlan>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) then: Vec<AccountStep>,
}

impl MessagePlan {
    /// Returns the ids of the receivers, or the names of the alarms.
    pub(crate) fn names(&self) -> Vec<String> {
        match self.count {
            Some(count) => (0..count).map(|number| format!("{}-{number}", self.to)).collect(),
            None => vec![self.to.clone()],
        }
    }
}

impl AccountStep {
    pub(super) fn check(&self) -> Result<(), ScenarioError> {
        let (AccountStep::Send(plan) | AccountStep::Alarm(plan)) = self else { return Ok(()) };
        if plan.count > Some(MESSAGES_MAX) {
            return Err(ScenarioError(format!("`count` may be at most {MESSAGES_MAX}")));
        }
        if plan.fails.unwrap_or(0).saturating_add(plan.crashes.unwrap_or(0)) > SPOILED_MAX {
            return Err(ScenarioError(format!("`fails` and `crashes` may add up to at most {SPOILED_MAX}")));
        }
        if plan.then.iter().any(|step| matches!(step, AccountStep::DropCommit | AccountStep::Reload)) {
            return Err(ScenarioError("with drop-commit or reload in `then`, a message is never acknowledged".into()));
        }

        for name in plan.names() {
            let spec = plan.spec.clone().unwrap_or_default().spec(&name)?;
            spec.into_on_demand().map_err(|error| ScenarioError(error.to_string()))?;
        }
        for step in &plan.then {
            step.check()?;
        }
        Ok(())
    }
}
