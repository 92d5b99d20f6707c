//! One scope of a run, in isolation. Scopes share only the nodes, the network and the budgets, so each is checked and explained on its
//! own. Anything that leaks from one scope into another shows up as an effect without a cause.

use std::borrow::Cow;

use haulout::proto::{ScopeId, Time};
use haulout::{Event, MemberInfo};

use crate::NodeIdx;
use crate::checker::history::{History, scope_of};
use crate::checker::journal::Journal;
use crate::cluster::Cluster;

/// One scope of a run, in isolation.
pub struct View<'a> {
    /// The whole cluster, for data outside any scope: nodes, names and times.
    pub cluster: &'a Cluster,
    /// The scope.
    pub scope: ScopeId,
    /// The runs in the scope, except those on strangers.
    pub journal: Cow<'a, Journal>,
    /// The commands for the scope and for nodes, the instances that take part in it, the pulls of its state, and all faults.
    pub history: Cow<'a, History>,
}

impl<'a> View<'a> {
    /// Returns the view of one scope.
    pub fn of(cluster: &'a Cluster, scope: ScopeId) -> Self {
        let journal = cluster.journal();
        let history = cluster.history();
        let takes_part = |node| cluster.takes_part(node, scope);
        let is_only_one = journal.runs().iter().all(|run| run.scope == scope)
            && history.calls.iter().all(|call| scope_of(&call.command).is_none_or(|of| of == scope))
            && cluster.nodes().all(takes_part);
        if is_only_one {
            return View { cluster, scope, journal: Cow::Borrowed(journal), history: Cow::Borrowed(history) };
        }
        View {
            cluster,
            scope,
            // A stranger that forms its own cluster runs different children under the same ids.
            journal: Cow::Owned(journal.within(scope, |node| !cluster.is_stranger(node))),
            history: Cow::Owned(history.within(scope, takes_part)),
        }
    }

    /// Returns a view of every scope that nodes join automatically, the main scope first.
    pub fn all(cluster: &'a Cluster) -> impl Iterator<Item = Self> {
        cluster.scopes().into_iter().map(|scope| View::of(cluster, scope))
    }

    /// Returns the events that a node emitted for the scope, each with its index among the node's events of all scopes.
    pub fn events(&self, node: NodeIdx) -> impl Iterator<Item = (usize, Time, &'a Event)> + use<'a> {
        let scope = self.scope;
        let all = self.cluster.events(node).iter().enumerate();
        all.filter(move |(_, (_, of, _))| *of == scope).map(|(before, (at, _, event))| (before, *at, event))
    }

    /// Returns the members of the scope, as a node last reported them.
    pub fn members(&self, node: NodeIdx) -> &'a [MemberInfo] {
        self.cluster.members_in(node, self.scope)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::time::Duration;

    use haulout::ChildSpec;
    use haulout::proto::Command;

    use super::*;
    use crate::Options;

    /// Goal: a scope is seen as if there were no other, and the only one as it is. Method: a child of one id in two scopes,
    /// of which one node joins only the first.
    #[test]
    fn a_view_has_the_runs_calls_lives_and_pulls_of_its_scope_only() {
        let options = Options { scopes: vec!["second".into()], contacts: true, ..Options::seeded(1) };
        let mut cluster = Cluster::new(options);
        let [a, b] = ["a", "b"].map(|name| cluster.add_node(name));
        let outside = crate::NodeOptions { scopes: Default::default(), ..cluster.node_options() };
        let c = cluster.add_node_with("c", outside);
        cluster.converge(Duration::from_secs(30));
        let [first, second] = cluster.scopes()[..] else { panic!("two scopes") };
        for (scope, args) in [(first, vec![1]), (second, vec![2])] {
            let spec = ChildSpec::raw("x", "kind", args).expect("a spec");
            let start = cluster.send(a, Command::Start { scope, spec, replicated: 0 });
            cluster.wait(start);
        }
        cluster.converge(Duration::from_secs(30));
        for (scope, args, nodes) in [(first, [1], vec![a, b, c]), (second, [2], vec![a, b])] {
            let View { journal, history, .. } = View::of(&cluster, scope);
            assert_eq!(journal.runs().iter().map(|run| &run.spec.args[..]).collect::<Vec<_>>(), [args]);
            assert_eq!(history.lives.iter().map(|life| life.node).collect::<Vec<_>>(), nodes);
            assert_eq!(history.calls.len(), nodes.len() + 1, "a join of each and the start");
            assert!(!history.pulls.is_empty() && history.pulls.iter().all(|pull| pull.scope == scope));
        }
        assert!(cluster.members_in(c, second).is_empty() && cluster.members_in(a, second).len() == 2);
        let alone = Cluster::new(Options::seeded(1));
        assert_matches!(View::of(&alone, alone.scope()).journal, Cow::Borrowed(_));
    }
}
