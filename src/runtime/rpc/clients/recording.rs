//! Puts the changes of operators on record, in the log of a node.
//!
//! A node can't tell which calls of a client change something, or who makes them. So an operator's client reports each change to its node
//! twice: when it begins, and with its outcome. The node writes one line at the second report, or when the connection ends without one.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use tracing::warn;

use super::client_requests::ReportChange;
use super::gateway::Gateway;
use crate::error::{CallError, ClientError, Undelivered};
use crate::logging::target;
use crate::runtime::observe::operator_log::OperatorChange;
use crate::runtime::rpc::Access;
use crate::runtime::sync::erased;

/// How long a change waits for each report. A node that is away must not make it take much longer.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the outcome is then offered in the background.
const LATE_REPORT_TIMEOUT: Duration = Duration::from_secs(10);

tokio::task_local! {
    /// Is set within a change that is on record, so that its steps get no lines of their own.
    static WITHIN_CHANGE: ();
}

/// A change that is about to be made and recorded.
pub(in crate::runtime) struct Recording {
    access: Access,
    change: OperatorChange,
    /// In a client, the number of the change while its node has yet to get the outcome.
    unreported: Option<u64>,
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
pub(in crate::runtime::rpc) fn describe_call_error(error: &CallError) -> String {
    match error {
        CallError::Undelivered(Undelivered::Refused(_)) => "the child has refused it".into(),
        CallError::Undelivered(Undelivered::Unreadable(_) | Undelivered::Unwritable(_)) => "it can't be decoded".into(),
        CallError::Undelivered(Undelivered::NotRunning(_) | Undelivered::NotStarted { .. }) => {
            "the child is not running".into()
        }
        CallError::Undelivered(_) => error.to_string(),
        CallError::InDoubt(_) => "the request may have been processed".into(),
    }
}

impl Recording {
    pub(in crate::runtime) fn new(access: Access, mut change: OperatorChange) -> Self {
        change.shorten();
        Recording { access, change, unreported: None }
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
        self.unreported = Some(number);
        let first = ReportChange { number, change: self.change.clone() };
        let (_, result) = tokio::join!(report(&gateway, first, REPORT_TIMEOUT), change);
        self.change.outcome = Some(outcome_of(&result));
        if report(&gateway, ReportChange { number, change: self.change.clone() }, REPORT_TIMEOUT).await {
            self.unreported = None;
        }
        result
    }

    /// Records a request whose outcome nobody waits for.
    pub(in crate::runtime::rpc) fn note_sent(mut self) {
        self.change.outcome = Some("sent".into());
        self.unreported = self.access.gateway.as_ref().map(|gateway| gateway.next_number());
    }
}

impl Drop for Recording {
    /// The line is completed here, so that a change which is cancelled has one too.
    fn drop(&mut self) {
        let mut change = self.change.clone();
        change.outcome.get_or_insert_with(|| "unknown, because the operator has stopped waiting".into());
        let dispatcher = &self.access.dispatcher;
        if let Some(log) = dispatcher.operator_log.get() {
            log.add(change);
        } else if let Some((gateway, number)) = self.access.gateway.clone().zip(self.unreported) {
            dispatcher.user.spawn(erased(report_late(gateway, ReportChange { number, change })));
        }
    }
}

/// Returns whether the node has answered. The change is made all the same if it has not.
async fn report(gateway: &Arc<Gateway>, report: ReportChange, within: Duration) -> bool {
    matches!(gateway.ask(report, within).await, Ok(()) | Err(ClientError::Refused(_)))
}

async fn report_late(gateway: Arc<Gateway>, late: ReportChange) {
    let OperatorChange { by, action, subject, outcome, .. } = late.change.clone();
    if !report(&gateway, late, LATE_REPORT_TIMEOUT).await {
        warn!(target: target::OPERATOR, ?by, ?action, ?subject, outcome, "no node has confirmed the record of a change; keep this line");
    }
}
