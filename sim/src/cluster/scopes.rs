//! The scopes of a cluster: the main scope, which every node joins, and additional ones.

use haulout::proto::{ScopeId, ScopeSetup};
use haulout::{Kind, MemberInfo};

use super::{ACTORS_LABEL, BALANCE_LABEL, Cluster, ON_DEMAND_MAX_LABEL, SKIPS_LABEL};
use crate::NodeIdx;

impl Cluster {
    /// Returns the main scope, which every node joins.
    pub fn scope(&self) -> ScopeId {
        ScopeId::of(&self.options.scope)
    }

    /// Returns every scope that nodes join automatically, the main scope first.
    pub fn scopes(&self) -> Vec<ScopeId> {
        [&self.options.scope].into_iter().chain(&self.options.scopes).map(|name| ScopeId::of(name)).collect()
    }

    /// Returns the name of an additional scope. Returns `None` for the main scope, and for a scope that no node joins automatically.
    pub fn scope_name(&self, scope: ScopeId) -> Option<&str> {
        self.options.scopes.iter().find(|name| ScopeId::of(name) == scope).map(String::as_str)
    }

    /// Whether a node joins a scope automatically whenever it starts. The scopes of a stranger have the same names, but do not count.
    pub fn takes_part(&self, node: NodeIdx, scope: ScopeId) -> bool {
        let scopes = &self.slots[node.0].options.scopes;
        !self.is_stranger(node) && (scope == self.scope() || scopes.keys().any(|name| ScopeId::of(name) == scope))
    }

    /// Returns those of `nodes` that take part in a scope.
    pub fn taking_part(&self, nodes: &[NodeIdx], scope: ScopeId) -> Vec<NodeIdx> {
        nodes.iter().copied().filter(|&node| self.takes_part(node, scope)).collect()
    }

    /// Returns the members of the main scope, as a node last reported them.
    pub fn members(&self, node: NodeIdx) -> &[MemberInfo] {
        self.members_in(node, self.scope())
    }

    /// Returns the members of a scope, as a node last reported them.
    pub fn members_in(&self, node: NodeIdx, scope: ScopeId) -> &[MemberInfo] {
        self.slots[node.0].members(scope)
    }

    /// Lets a node join its scopes, as it does when it starts unless its options say otherwise.
    pub fn join_own_scopes(&mut self, node: NodeIdx) {
        let mut options = self.slots[node.0].options.clone();
        let max = options.labels.remove(ON_DEMAND_MAX_LABEL).and_then(|max| max.parse().ok());
        super::roles::declare(&mut options, &self.version);
        let load_min = options.labels.remove(BALANCE_LABEL).and_then(|load| load.parse().ok());
        let kinds: Vec<Kind> = options.kinds.iter().map(|kind| Kind::new(kind).expect("a kind")).collect();
        options.labels.remove(ACTORS_LABEL);
        options.labels.remove(SKIPS_LABEL);
        let actors =
            self.actor_timeout(node).map(|timeout| Vec::from_iter(kinds.iter().map(|kind| (kind.clone(), timeout))));

        let first = (self.options.scope.clone(), options.weight);
        for (name, weight) in [first].into_iter().chain(options.scopes) {
            let setup = ScopeSetup {
                name,
                kinds: kinds.clone(),
                weight,
                labels: options.labels.clone().into_iter().collect(),
                version: self.version.clone(),
                children: options.children.clone(),
                types: self.types(&kinds),
                on_demand_max: self.on_demand_max(&kinds, max),
                actors: actors.clone().unwrap_or_default(),
                skipping_kinds: if self.skips_slow_members(node) { kinds.clone() } else { Vec::new() },
                has_quarantine: true,
                may_be_reserve: true,
                has_shedding: true,
                load_min,
                members_min: 1,
            };
            let join = self.join_command(node, setup);
            let _ = self.send(node, join);
        }
    }
}
