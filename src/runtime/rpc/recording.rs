//! Puts the changes of operators on record, in the log of a node.
//!
//! A node can't tell which calls of a client change something, or who makes them. So an operator's client reports each change to its node
//! twice: when it begins, and with its outcome. The node writes one line at the second report, or when the connection ends without one.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use super::Access;
use super::client_requests::ReportChange;
use super::gateway::Gateway;
use crate::error::{CallError, Undelivered};
use crate::runtime::observe::operator_log::OperatorChange;
use crate::runtime::sync::erased;

/// How long a change waits for each report. A node that is away must not make it take much longer.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// Is set within a change that is on record, so that its steps get no lines of their own.
    static WITHIN_CHANGE: ();
}

/// A change that is about to be made and recorded.
pub(in crate::runtime) struct Recording {
    access: Access,
    change: OperatorChange,
}

impl Access {
    /// Returns the recording of a change, if this is the client of an operator.
    pub(in crate::runtime) fn recording(&self, action: impl Display, subject: impl Display) -> Option<Box<Recording>> {
        let operator = self.gateway.as_ref()?.operator.get()?;
        if WITHIN_CHANGE.try_with(|()| ()).is_ok() {
            return None;
        }
        let change = OperatorChange {
            by: operator.name.to_string(),
            from: String::new(),
            scope: operator.scope.to_string(),
            action: action.to_string(),
            subject: subject.to_string(),
            outcome: None,
        };
        Some(Box::new(Recording::new(self.clone(), change)))
    }

    /// Makes a change, and records it if this is the client of an operator. Its errors must quote no payload.
    pub(in crate::runtime) async fn record<T, E: Display>(
        &self,
        action: impl Display,
        subject: impl Display,
        change: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        match self.recording(action, subject) {
            Some(recording) => Box::pin(recording.around(change, ToString::to_string)).await,
            None => change.await,
        }
    }
}

/// Describes the error of a call without its text, in which a handler or a decoder may quote the request.
pub(super) fn describe_call_error(error: &CallError) -> String {
    match error {
        CallError::Undelivered(Undelivered::Refused(_)) => "the child has refused it".into(),
        CallError::Undelivered(Undelivered::Unreadable(_) | Undelivered::Unwritable(_)) => "it can't be decoded".into(),
        CallError::Undelivered(_) => error.to_string(),
        CallError::InDoubt(_) => "the request may have been processed".into(),
    }
}

impl Recording {
    pub(in crate::runtime) fn new(access: Access, mut change: OperatorChange) -> Self {
        change.shorten();
        Recording { access, change }
    }

    /// Makes the change.
    pub(in crate::runtime) async fn around<T, E>(
        mut self,
        change: impl Future<Output = Result<T, E>>,
        describe: impl FnOnce(&E) -> String,
    ) -> Result<T, E> {
        let change = WITHIN_CHANGE.scope((), change);
        let outcome_of = |result: &Result<T, E>| match result {
            Ok(_) => "done".to_owned(),
            Err(error) => format!("failed: {}", describe(error)),
        };
        let Some(gateway) = self.access.gateway.clone() else {
            let result = change.await;
            self.change.outcome = Some(outcome_of(&result));
            return result;
        };

        let number = gateway.next_number();
        let ((), result) = tokio::join!(self.report(&gateway, number), change);
        self.change.outcome = Some(outcome_of(&result));
        self.report(&gateway, number).await;
        result
    }

    /// Records a request whose outcome nobody waits for.
    pub(super) fn note_sent(mut self) {
        let Some(gateway) = self.access.gateway.clone() else { return };
        self.change.outcome = Some("sent".into());
        let runtime = self.access.dispatcher.user.clone();
        runtime.spawn(erased(async move { self.report(&gateway, gateway.next_number()).await }));
    }

    /// A node of 0.1.6 refuses it, and the change is made all the same.
    async fn report(&self, gateway: &Arc<Gateway>, number: u64) {
        _ = gateway.ask(ReportChange { number, change: self.change.clone() }, REPORT_TIMEOUT).await;
    }
}

impl Drop for Recording {
    /// A node writes the line of its own console here, so that a change which is cancelled has one too. A client has no such log.
    fn drop(&mut self) {
        if let Some(log) = self.access.dispatcher.operator_log.get() {
            log.add(self.change.clone());
        }
    }
}
