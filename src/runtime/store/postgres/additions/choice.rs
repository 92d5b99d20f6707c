//! Sends the first of several statements that the schema can serve.
//!
//! Nothing announces that a restore has removed an addition, or that a right was revoked. The statement just fails, with the same error
//! as if the whole store were gone or forbidden. So the next statement is sent, and only if that succeeds is the addition known to be
//! the cause. It is then given up, and later operations skip its statements.

use super::usable::Warning;
use super::{Addition, Requirement};
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::statement::Caller;

/// When a preferred statement is sent.
#[derive(Clone, Copy)]
enum Attempt {
    /// Unless this addition has been given up.
    IfUsable(Addition),
    /// Each time. If the statement fails, no addition is given up.
    Always,
    /// Only while the addition `missing` is given up. Its success shows that `found` is usable, and any error is ignored.
    Rediscovery { found: Addition, missing: Addition },
}

/// The statements that are tried before the last one of a [`Choice`], in order.
pub(super) struct Preferences<S>(Vec<(Attempt, S)>);

impl<S: Copy> Preferences<S> {
    pub(super) fn new() -> Self {
        Preferences(Vec::new())
    }

    pub(super) fn prefer(self, addition: Addition, statement: S) -> Self {
        self.prefer_if(true, addition, statement)
    }

    pub(super) fn prefer_if(mut self, applies: bool, addition: Addition, statement: S) -> Self {
        if applies {
            self.0.push((Attempt::IfUsable(addition), statement));
        }
        self
    }

    pub(super) fn always_try_if(mut self, applies: bool, statement: S) -> Self {
        if applies {
            self.0.push((Attempt::Always, statement));
        }
        self
    }

    pub(super) fn rediscover(mut self, found: Addition, missing: Addition, statement: S) -> Self {
        self.0.push((Attempt::Rediscovery { found, missing }, statement));
        self
    }

    pub(super) fn otherwise(self, last: S) -> Choice<S> {
        Choice { preferred: self.0, last, requirement: None, warning: None }
    }
}

/// The statements that can serve one operation. `S` is what the operation's module needs to know to send one of them.
pub(crate) struct Choice<S> {
    preferred: Vec<(Attempt, S)>,
    last: S,
    /// What the last statement needs.
    requirement: Option<Requirement>,
    /// What is logged when the last statement has served.
    warning: Option<Warning>,
}

impl<S: Copy> Choice<S> {
    pub(super) fn only(statement: S) -> Self {
        Preferences::new().otherwise(statement)
    }

    pub(super) fn requiring(self, requirement: Requirement) -> Self {
        Choice { requirement: Some(requirement), ..self }
    }

    pub(super) fn warning(self, warning: Warning) -> Self {
        Choice { warning: Some(warning), ..self }
    }

    /// Calls `send` with one statement after the other, until one succeeds or fails for another cause than a missing addition.
    pub(crate) async fn send<T, F>(self, caller: &Caller<'_>, send: impl Fn(S) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut refusals = Vec::new();
        let value = match self.send_preferred(caller, &send, &mut refusals).await? {
            Some(value) => value,
            None => self.send_last(caller, &send).await?,
        };
        // An older statement has worked, so the store is there, and these additions are not.
        for (addition, error) in refusals {
            caller.schema.additions.give_up(addition, &error);
        }
        Ok(value)
    }

    /// Returns `None` if none of the preferred statements could serve. Adds each addition whose statement was refused to `refusals`.
    async fn send_preferred<T, F>(
        &self,
        caller: &Caller<'_>,
        send: &impl Fn(S) -> F,
        refusals: &mut Vec<(Addition, StoreError)>,
    ) -> Result<Option<T>>
    where
        F: Future<Output = Result<T>>,
    {
        let usable = &caller.schema.additions;
        for &(attempt, statement) in &self.preferred {
            let is_sent = match attempt {
                Attempt::IfUsable(addition) => usable.has(addition),
                Attempt::Always => true,
                Attempt::Rediscovery { missing, .. } => !usable.has(missing),
            };
            if !is_sent {
                continue;
            }

            match (send(statement).await, attempt) {
                (Ok(value), Attempt::Rediscovery { found, .. }) => {
                    usable.note_success(found);
                    return Ok(Some(value));
                }
                (Ok(value), _) => return Ok(Some(value)),
                (Err(_), Attempt::Rediscovery { .. }) => {}
                (Err(error), _) if !may_lack_addition(&error) => return Err(error),
                (Err(error), Attempt::IfUsable(addition)) => refusals.push((addition, error)),
                (Err(_), Attempt::Always) => {}
            }
        }
        Ok(None)
    }

    async fn send_last<T, F>(&self, caller: &Caller<'_>, send: &impl Fn(S) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut result = send(self.last).await;
        if let Some(requirement) = self.requirement {
            result = requirement.check(caller, result).await;
        }
        let value = result?;
        if let Some(warning) = self.warning {
            caller.schema.additions.warn_once(warning);
        }
        Ok(value)
    }
}

/// A missing table or function is reported as [`StoreError::Replaced`].
fn may_lack_addition(error: &StoreError) -> bool {
    matches!(error, StoreError::Replaced | StoreError::Permission(_))
}

impl Requirement {
    /// Passes on the result of a statement that needs this addition. If only the addition is missing, the error says how to add it.
    pub(crate) async fn check<T>(self, caller: &Caller<'_>, result: Result<T>) -> Result<T> {
        match result {
            Ok(value) => {
                caller.schema.additions.note_success(self.addition);
                Ok(value)
            }
            Err(StoreError::Replaced) => {
                // Every schema has `enter`. If that fails too, the whole store is gone, and the advice would mislead.
                caller.call("enter", &[]).await?;
                Err(StoreError::Permission(self.refusal.into()))
            }
            Err(error) => Err(error),
        }
    }
}
