//! What this node has asked of its store, and what it has been granted: its lease, its locks, its unstored changes and the loads and saves
//! of its runs. The runner makes requests here; `durability` sends them and acts on the answers.

use crate::proto::base::ordered::OrdSet;
use crate::proto::base::store_gate::store_only;
use crate::proto::store::StoreSetup;
use crate::spec::Kind;

mod channel;
mod health;
mod journal;
mod lease;
mod locks;
mod message_mover;
mod reads;
mod saves;
mod sweeps;
mod wakes;

pub(super) use channel::{Channel, REQUEST_TIMEOUT, unexpected};
pub(super) use health::Health;
pub(super) use journal::Journal;
pub(super) use lease::Lease;
pub(super) use locks::Locks;
pub(super) use message_mover::Outside;
pub(super) use reads::Reads;
pub(super) use saves::{Action, DoneCommit, Findings, Saves};
pub(super) use sweeps::Sweeps;
pub(super) use wakes::Wakes;

/// See the module.
#[derive(Debug)]
pub(crate) struct StoreState {
    pub(super) lease: Lease,
    pub(super) locks: Locks,
    pub(super) journal: Journal,
    pub(super) saves: Saves,
    /// `None` unless this node uses durable messages.
    pub(super) wakes: Option<Wakes>,
    pub(super) reads: Reads,
    /// `None` unless this node has actors or accepts messages from outside.
    pub(super) sweeps: Option<Sweeps>,
    /// `None` unless it accepts those.
    pub(super) outside: Option<Outside>,
    /// The kinds of which a run has asked to load here.
    pub(super) loading_kinds: OrdSet<Kind>,
}

impl StoreState {
    pub(super) fn new(setup: StoreSetup) -> Self {
        store_only!();
        StoreState {
            lease: Lease::new(setup.lease),
            locks: Locks::default(),
            journal: Journal::default(),
            saves: Saves::new(setup.lease),
            wakes: None,
            reads: Reads::new(setup.lease),
            sweeps: None,
            outside: None,
            loading_kinds: OrdSet::new(),
        }
    }

    /// Returns all channels, that of the session first.
    pub(super) fn channels(&self) -> impl Iterator<Item = &Channel> {
        let optional = [
            self.wakes.as_ref().map(|wakes| &wakes.channel),
            self.sweeps.as_ref().map(|sweeps| &sweeps.channel),
            self.outside.as_ref().map(|outside| &outside.channel),
        ];
        let single = [&self.lease.channel, &self.journal.channel].into_iter();
        single.chain(self.saves.channels()).chain(self.reads.channels()).chain(optional.into_iter().flatten())
    }

    pub(super) fn channels_mut(&mut self) -> impl Iterator<Item = &mut Channel> {
        let optional = [
            self.wakes.as_mut().map(|wakes| &mut wakes.channel),
            self.sweeps.as_mut().map(|sweeps| &mut sweeps.channel),
            self.outside.as_mut().map(|outside| &mut outside.channel),
        ];
        let single = [&mut self.lease.channel, &mut self.journal.channel].into_iter();
        single.chain(self.saves.channels_mut()).chain(self.reads.channels_mut()).chain(optional.into_iter().flatten())
    }
}
