//! Runs that stay up on a faulty host while their attempts fail, as a lister does whose query fails.

use std::time::Duration;

use haulout::ChildId;
use haulout::proto::{ChildEvent, Progress, StartChild, Time};

use crate::NodeIdx;
use crate::cluster::{Cluster, Scheduled};

const ATTEMPT_INTERVAL: Duration = Duration::from_secs(2);
/// After this many attempts the run recovers, so that the cluster comes to rest.
const ATTEMPTS: u32 = 30;

impl Cluster {
    /// Whether the run that began on a node at this time had failing attempts.
    pub(crate) fn has_stalled(&self, node: NodeIdx, began: Time) -> bool {
        self.stalls.contains(&(node, began))
    }

    /// Lets the run of a child on a node report its progress.
    ///
    /// # Panics
    /// If the node has no run of that child.
    pub fn report_progress(&mut self, node: NodeIdx, id: &ChildId, progress: Progress) {
        let process = self.slots[node.0].process.as_ref().expect("the node is up");
        let run = process.find_run(|entry| self.journal.runs()[entry].id == *id).expect("the node runs the child");
        self.queue.push(self.now, Scheduled::Report(node, process.boot, run, ChildEvent::Progress(progress)));
    }

    /// The node ignores the reports that follow the end of the run.
    pub(super) fn schedule_failing_attempts(&mut self, node: NodeIdx, boot: u32, start: &StartChild) {
        self.stalls.insert((node, self.now));
        for attempt in 1..=ATTEMPTS {
            let progress =
                if attempt < ATTEMPTS { Progress::Failed("the host lacks something".into()) } else { Progress::Made };
            let report = Scheduled::Report(node, boot, start.run, ChildEvent::Progress(progress));
            self.queue.push(self.now + ATTEMPT_INTERVAL * attempt, report);
        }
    }
}
