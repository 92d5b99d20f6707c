//! What nodes report about the database servers that their members use.

use haulout::{Event, StoreStatus};

use crate::checker::verdict::Violation;
use crate::invariants::{Cases, Checked, Evidence};

/// Checks each status that a node has reported of its store. Only a node that has reached a copy excuses the report of another server.
pub(in crate::invariants) fn other_servers_are_real(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    for node in view.cluster.nodes() {
        for (_, at, event) in view.events(node) {
            let Event::Store(status) = event else { continue };
            if cases.judges(view.cluster.has_used_copy_of_store())
                && let StoreStatus::OtherServer { node: member } = status
            {
                let detail =
                    format!("a node reports that {member} uses another database server, although there is none");
                return Err(Violation::safety("other-servers-are-real", at, detail).on(node));
            }
        }
    }
    Ok(cases)
}
