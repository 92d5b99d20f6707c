//! Observes completed pulls from packets and node counters. A node that has pulled another node's state knows what that node knew when
//! it took its snapshot.

use std::collections::{BTreeMap, BTreeSet};

use haulout::proto::packet::Codec;
use haulout::proto::wire::{Exchange, Message, ScopeMessage};
use haulout::proto::{InstanceId, ScopeId, Time};

use super::Cluster;
use crate::NodeIdx;
use crate::checker::history::Pull;
use crate::streams::End;

/// When each node last received a pull request for a scope from each other node, and in which instance. It took its snapshot then or
/// later.
pub(super) type Asked = BTreeMap<(NodeIdx, NodeIdx, ScopeId), (InstanceId, Time)>;

/// Larger frames carry records. Missing a request only leaves an older time on record, so the checker assumes less.
const QUESTION_BYTES_MAX: usize = 4 * 1024;

impl Cluster {
    /// Records the arrival of a frame that requests the receiver's state.
    pub(super) fn note_asked(&mut self, by: NodeIdx, of: NodeIdx, frame: &[u8]) {
        if !self.options.contacts || frame.len() > QUESTION_BYTES_MAX {
            return;
        }
        let Some(instance) = self.instance(of) else { return };
        for scope in scopes_with(&self.observer, frame, |step| matches!(step, Exchange::Pull { .. })) {
            self.asked.insert((of, by, scope), (instance, self.now));
        }
    }

    /// Returns how many pulls the process of a node has completed.
    pub(super) fn pulls_completed(&self, node: NodeIdx) -> u64 {
        self.slots[node.0].process.as_ref().map_or(0, |process| process.node.stats().pulls_completed)
    }

    /// Records that this frame completed a pull.
    pub(super) fn note_pull(&mut self, sender: End, to: NodeIdx, frame: &[u8]) {
        if !self.options.contacts {
            return;
        }
        let Some(instance) = self.instance(to) else { return };
        for scope in scopes_with(&self.observer, frame, |step| matches!(step, Exchange::Spans { last: true, .. })) {
            // If the request was missed, the one on record may have gone to an earlier process of the sender.
            if let Some(&(from, knew)) = self.asked.get(&(sender.node, to, scope))
                && self.instance(sender.node) == Some(from)
            {
                self.history.pulls.push(Pull { scope, from, knew, to: instance, at: self.now });
            }
        }
    }
}

/// Returns the scopes for which a frame contains a matching exchange step.
fn scopes_with(codec: &Codec, frame: &[u8], is_wanted: impl Fn(&Exchange) -> bool) -> BTreeSet<ScopeId> {
    let mut opened = Vec::new();
    let mut rest = codec.peek(frame, &mut opened).map_or(&[][..], |packet| packet.messages);
    let mut scopes = BTreeSet::new();
    let mut scope = None;
    while let Ok((message, after)) = postcard::take_from_bytes(rest) {
        match &message {
            Message::Scope(named) => scope = Some(*named),
            Message::Scoped(ScopeMessage::Exchange(step)) if is_wanted(step) => {
                if let Some(scope) = scope {
                    scopes.insert(scope);
                }
            }
            _ => {}
        }
        rest = after;
    }
    scopes
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::{Cluster, Options};

    /// Goal: the first pull of a new node is observed, with a snapshot time before its completion.
    #[test]
    fn a_completed_pull_is_on_record() {
        let mut cluster = Cluster::new(Options { contacts: true, ..Options::seeded(4) });
        cluster.add_node("a");
        cluster.converge(Duration::from_secs(30));
        let newcomer = cluster.add_node("b");
        cluster.converge(Duration::from_secs(30));
        let pull = cluster.history().pulls.iter().find(|pull| Some(pull.to) == cluster.instance(newcomer));
        let pull = pull.expect("the newcomer has pulled");
        assert!(pull.knew < pull.at && Some(pull.from) != cluster.instance(newcomer));
    }
}
