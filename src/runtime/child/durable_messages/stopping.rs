//! What a run that stops tells the store about the messages that it has fetched and not handled (A15).

use crate::proto::ChildEvent;
use crate::proto::store::mailbox::Stop;
use crate::runtime::child::context::ChildContext;
use crate::spec::Shutdown;
use crate::status::reasons::StopReason;

impl ChildContext {
    /// Gives back the messages that the run has not taken, at its stop signal. A handler may keep it busy until it is aborted.
    pub(in super::super) fn stop_messages(&self, reason: &StopReason, shutdown: Shutdown) {
        let stop = match reason {
            // The store would refuse the request, or can't be reached.
            StopReason::Superseded { .. } | StopReason::LeaseEnding => return,
            StopReason::Restart => Stop::Restart,
            _ if shutdown == Shutdown::Brutal => return,
            _ => Stop::Planned,
        };
        if let Some(store) = self.store_use() {
            store.with_mailbox(|mailbox| mailbox.stop(stop));
        }
        self.send_last_report();
    }

    /// Whether the run has to wait for the store before it ends, or the next run would find its messages as after a crash.
    pub(in super::super) fn has_last_report(&self) -> bool {
        self.store_use().is_some_and(|store| store.has_last_report())
    }

    /// Sends that report, unless another request is in progress.
    pub(in super::super) fn send_last_report(&self) {
        let Some(store) = self.store_use().filter(|store| store.has_last_report()) else { return };
        let report = store.with_mailbox(|mailbox| store.begin_fetch(mailbox)).flatten();
        if let Some(report) = report {
            self.send_event(ChildEvent::Commit(None, report));
        }
    }

    /// Waits until the store has that report, or has failed.
    pub(in super::super) async fn finish_last_report(&self) {
        let Some(store) = self.store_use() else { return };
        while let Some(report) = store.next_report().await {
            self.send_event(ChildEvent::Commit(None, report));
        }
    }
}
