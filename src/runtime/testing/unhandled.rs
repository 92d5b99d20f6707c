//! The requests that neither succeed nor fail: their handler is aborted, or no node has one.

use std::collections::BTreeMap;

use super::cluster::Cluster;
use super::node::TestNode;
use super::world::database::Receiver;
use crate::proto::{Node, ScopeId};
use crate::spec::{ChildId, Kind};

impl Cluster {
    /// Returns a line for each handler or task that was aborted so far, and for the pending messages and alarms of each child that has a kind
    /// which no running node knows. Neither is among the [`failures`](Self::failures).
    ///
    /// A handler is aborted if it outlasts the shutdown timeout in a deploy or a move, or if an earlier commit fails. Those that end with
    /// a crash are not listed. Messages are listed even if they are not due yet, but not while no running node has joined their scope.
    ///
    /// # Example
    /// ```
    /// # async fn example(cluster: haulout::testing::Cluster) {
    /// // After a deploy: no handler was cut short, and the new version still has every kind that messages wait for.
    /// assert_eq!(cluster.unhandled(), [""; 0]);
    /// # }
    /// ```
    #[doc(alias = "aborted", alias = "dead_letters")]
    pub fn unhandled(&self) -> Vec<String> {
        let mut requests = BTreeMap::<_, Vec<_>>::new();
        for (receiver, request) in self.store().database.pending_messages() {
            requests.entry(receiver).or_default().push(request);
        }

        let mut lines = self.world().journal.aborts();
        for (Receiver { scope, child, started_as }, requests) in requests {
            let Some(kind) = self.unknown_kind(ScopeId::of(&scope), &child, started_as) else { continue };
            let Some(first) = requests.first() else { continue };
            let count = requests.len();
            let what = if count == 1 { "its message".into() } else { format!("{count} messages, such as") };
            lines.push(format!(
                "{child}: no node of the scope {scope} knows the kind {kind}, so none handles {what} \"{first}\""
            ));
        }
        lines
    }

    /// Returns the kind of a child, or that with which its messages would start it, if running nodes have its scope and all lack the kind.
    fn unknown_kind(&self, scope: ScopeId, child: &ChildId, started_as: Option<Kind>) -> Option<Kind> {
        let view = |node: &Node| {
            let own = node.members(scope).into_iter().find(|member| member.instance == node.identity().instance)?;
            Some((own.kinds, node.spec(scope, child).map(|spec| spec.kind.clone())))
        };
        let running = self.nodes().into_iter().filter(TestNode::is_running);
        let (known, kinds): (Vec<_>, Vec<_>) =
            running.filter_map(|node| node.try_supervisor()?.node().dispatcher().view.peek(view)?).unzip();
        let kind = kinds.into_iter().flatten().next().or(started_as)?;
        if known.is_empty() || known.iter().any(|kinds| kinds.contains(&kind)) {
            return None;
        }
        Some(kind)
    }
}
