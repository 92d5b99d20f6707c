//! Twins: several processes at one address, as when a node is started twice by mistake.

use crate::NodeIdx;
use crate::base::random::Random;
use crate::checker::history::FaultKind;
use crate::cluster::{Cluster, NodeState};

/// The additional processes at the address of a machine.
pub(in crate::cluster) struct Twins {
    nodes: Vec<NodeIdx>,
    /// Chooses the process that receives each packet.
    random: Random,
}

impl Cluster {
    /// Starts a second process on the machine and address of a node, with the same name and configuration but its own instance. Each
    /// datagram and each new connection to that address reaches one of the live processes at random. They share their links, and only
    /// the content of a packet shows which one sent it.
    ///
    /// When either process ends, the other keeps the address. A twin can't be restarted.
    ///
    /// # Panics
    /// If its configuration is invalid.
    #[track_caller]
    pub fn add_twin(&mut self, of: NodeIdx) -> NodeIdx {
        let of = self.network.machine(of);
        let Self { slots, options, .. } = self;
        let name = slots[of.0].name.clone();
        let node_options = slots[of.0].options.clone();
        let addr = slots[of.0].addr;
        let twin = NodeIdx(slots.len());
        let random = || Random::numbered(options.seed, "twins", of.0 as u64);
        let twins = slots[of.0].twins.get_or_insert_with(|| Box::new(Twins { nodes: Vec::new(), random: random() }));
        twins.nodes.push(twin);

        self.network.share_machine(twin, of);
        let host_network = self.slots[of.0].host_network.clone();
        self.push_slot(&name, addr, node_options, host_network);
        self.history.begin_fault(FaultKind::Twin(of, twin), self.now);
        self.boot(twin);
        twin
    }

    /// Returns the node of which this one is a twin, if any.
    pub fn twin_of(&self, node: NodeIdx) -> Option<NodeIdx> {
        let machine = self.network.machine(node);
        (machine != node).then_some(machine)
    }

    /// Returns every process that was ever on the machine of a node.
    pub(in crate::cluster) fn on_machine(&self, node: NodeIdx) -> Vec<NodeIdx> {
        let machine = self.network.machine(node);
        let twins = self.slots[machine.0].twins.as_ref().map(|twins| &twins.nodes[..]).unwrap_or_default();
        [machine].into_iter().chain(twins.iter().copied()).collect()
    }

    /// Chooses the process that receives a packet sent to this machine.
    pub(in crate::cluster) fn recipient(&mut self, machine: NodeIdx) -> NodeIdx {
        if self.slots[machine.0].twins.is_none() {
            return machine;
        }
        let lives = |node: &NodeIdx| matches!(self.slots[node.0].state, NodeState::Up | NodeState::Paused);
        let living: Vec<NodeIdx> = self.on_machine(machine).into_iter().filter(lives).collect();
        let twins = self.slots[machine.0].twins.as_mut();
        twins.and_then(|twins| twins.random.pick(&living)).copied().unwrap_or(machine)
    }
}
