//! What this node has asked of its store, and what it has been granted: its lease, its locks, its unstored changes and the loads and saves
//! of its runs. The runner makes requests here; `durability` sends them and acts on the answers.

use crate::proto::base::ordered::OrdSet;
use crate::proto::store::StoreSetup;
use crate::spec::Kind;

mod channel;
mod health;
mod journal;
mod lease;
mod locks;
mod saves;
mod wakes;

pub(super) use channel::{Channel, REQUEST_TIMEOUT, unexpected};
pub(super) use health::Health;
pub(super) use journal::Journal;
pub(super) use lease::Lease;
pub(super) use locks::Locks;
pub(super) use saves::{Action, Findings, Saves};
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
    /// The kinds of which a run has asked to load here.
    pub(super) loading_kinds: OrdSet<Kind>,
}

impl StoreState {
    pub(super) fn new(setup: StoreSetup) -> Self {
        StoreState {
            lease: Lease::new(setup.lease),
            locks: Locks::default(),
            journal: Journal::default(),
            saves: Saves::new(setup.lease),
            wakes: None,
            loading_kinds: OrdSet::new(),
        }
    }
}
