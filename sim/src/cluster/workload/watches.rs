//! Users who watch children, and the statuses that they receive.

use haulout::proto::{Command, InstanceId, Reply, RequestId, ScopeId, Time};
use haulout::{ChildId, ChildStatus};

use super::rpc::Due;
use crate::NodeIdx;
use crate::cluster::{Cluster, Scheduled};

/// The first request id of watches. The ids of users' commands count from 0.
const WATCHES: u64 = 1 << 60;

/// A user who watches a child.
#[derive(Clone, Debug)]
pub struct Watch {
    /// The watcher's node.
    pub node: NodeIdx,
    /// The instance of that node.
    pub instance: InstanceId,
    /// The scope and id of the child.
    pub of: (ScopeId, ChildId),
    /// The statuses that the user received, with their times.
    pub told: Vec<(Time, ChildStatus)>,
    /// Whether the node has refused to continue the watch.
    pub is_refused: bool,
    boot: u32,
}

impl Watch {
    /// Returns the last status that the user received.
    pub fn last(&self) -> Option<&ChildStatus> {
        self.told.last().map(|(_, status)| status)
    }
}

impl Cluster {
    /// Watches a child through a node, for as long as the node's process lives.
    pub fn watch_child(&mut self, node: NodeIdx, scope: ScopeId, id: &ChildId) {
        let Some(process) = &self.slots[node.0].process else { return };
        let instance = process.instance;
        let boot = process.boot;
        let of = (scope, id.clone());
        self.queue.push(self.now, Scheduled::Call(node, boot, Due::Watch(self.watches.len())));
        self.watches.push(Watch { node, instance, of, told: Vec::new(), is_refused: false, boot });
    }

    /// Returns all watches.
    pub fn watches(&self) -> &[Watch] {
        &self.watches
    }

    /// Waits for the next change of a watched child.
    pub(in crate::cluster) fn watch_on(&mut self, number: usize) {
        let watch = &self.watches[number];
        let (scope, id) = watch.of.clone();
        let command = Command::Watch { scope, id, known: watch.last().cloned() };
        self.with_node(watch.node, |node, local| node.command(local, RequestId(WATCHES + number as u64), command));
    }

    /// Handles the reply to a watch. Returns `false` if the request is not a watch.
    pub(in crate::cluster) fn answered_watch(&mut self, request: RequestId, reply: &Reply) -> bool {
        let Some(number) = request.0.checked_sub(WATCHES).and_then(|number| usize::try_from(number).ok()) else {
            return false;
        };
        let Some(watch) = self.watches.get_mut(number) else { return false };
        let (_, id) = &watch.of;
        self.trace.show(self.now, watch.node, "watched", &(id, reply));
        if let Reply::Status(status) = reply {
            watch.told.push((self.now, ChildStatus::clone(status)));
            self.queue.push(self.now, Scheduled::Call(watch.node, watch.boot, Due::Watch(number)));
        } else {
            watch.is_refused = true;
        }
        true
    }
}
