//! The state of this node's requests to its store.
//!
//! Any request or answer may be lost, repeated or late, and the database may be away for a long time. So the runner does not send requests
//! itself. It records here what it needs, and that stays recorded until the store has answered. The scope's `durability` part sends the
//! requests in batches and acts on the answers.
//!
//! Each purpose has its own [`Channel`]s, so that a slow request of one sort does not make the others queue here:
//!
//! - `lease` and `locks`: the session, and the locks of exclusive children.
//! - `journal`: the changes of children that the store has not confirmed.
//! - `saves` and `reads`: the states and tables of runs. `health` tracks whether loads and saves work.
//! - `token_checks`: whether a run that commits nothing still has its token. `splits` and `notices` decide when to verify the
//!   tokens of all runs.
//! - `wakes` and `message_mover`: the delivery of durable messages.
//! - `sweeps`: the removal of data that is no longer needed.
//!
//! Codes such as (L3) are defined in the module comments of the files that implement them.

use crate::base::ordered::OrdSet;
use crate::base::store_gate::store_only;
use crate::proto::store::StoreSetup;
use crate::spec::Kind;

mod channel;
mod health;
mod journal;
mod lease;
mod locks;
mod message_mover;
mod notices;
mod outside_checks;
mod reads;
mod saves;
mod splits;
mod sweeps;
mod token_checks;
mod wakes;

pub(super) use channel::{Channel, REQUEST_TIMEOUT, unexpected};
pub(super) use health::Health;
pub(super) use journal::{BYTES_TARGET, CHANGES_MAX, Journal};
pub(super) use lease::{Lease, Strangers};
pub(super) use locks::Locks;
pub(super) use message_mover::Outside;
pub(super) use notices::Notices;
pub(super) use reads::Reads;
pub(super) use saves::{Action, DoneCommit, Findings, Saves};
pub(super) use splits::Splits;
pub(super) use sweeps::Sweeps;
pub(super) use token_checks::TokenChecks;
pub(super) use wakes::Wakes;

/// Everything that one scope of this node has asked of its store or has been granted by it.
#[derive(Debug)]
pub(crate) struct StoreState {
    pub(super) lease: Lease,
    pub(super) locks: Locks,
    pub(super) journal: Journal,
    pub(super) saves: Saves,
    /// `None` unless this node uses durable messages.
    pub(super) wakes: Option<Wakes>,
    pub(super) reads: Reads,
    pub(super) token_checks: TokenChecks,
    pub(super) splits: Splits,
    pub(super) notices: Notices,
    /// `None` unless this node has actors or accepts messages from outside.
    pub(super) sweeps: Option<Sweeps>,
    /// `None` unless this node accepts messages from outside.
    pub(super) outside: Option<Outside>,
    /// The kinds of which a run has asked to load here. They are published, so that members know which children need the store (F1).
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
            token_checks: TokenChecks::default(),
            splits: Splits::new(setup.lease),
            notices: Notices::default(),
            sweeps: None,
            outside: None,
            loading_kinds: OrdSet::new(),
        }
    }

    /// Returns all channels, beginning with those of the session and the journal.
    pub(super) fn channels(&self) -> impl Iterator<Item = &Channel> {
        let optional = [
            self.wakes.as_ref().map(|wakes| &wakes.channel),
            self.sweeps.as_ref().map(|sweeps| &sweeps.channel),
            self.outside.as_ref().map(|outside| &outside.channel),
            self.outside.as_ref().map(|outside| &outside.checks.channel),
        ];
        let single =
            [&self.lease.channel, &self.journal.channel, &self.token_checks.channel, &self.notices.channel].into_iter();
        single.chain(self.saves.channels()).chain(self.reads.channels()).chain(optional.into_iter().flatten())
    }

    pub(super) fn channels_mut(&mut self) -> impl Iterator<Item = &mut Channel> {
        let (of_moves, of_checks) =
            self.outside.as_mut().map(|outside| (&mut outside.channel, &mut outside.checks.channel)).unzip();
        let optional = [
            self.wakes.as_mut().map(|wakes| &mut wakes.channel),
            self.sweeps.as_mut().map(|sweeps| &mut sweeps.channel),
            of_moves,
            of_checks,
        ];
        let single = [
            &mut self.lease.channel,
            &mut self.journal.channel,
            &mut self.token_checks.channel,
            &mut self.notices.channel,
        ]
        .into_iter();
        single.chain(self.saves.channels_mut()).chain(self.reads.channels_mut()).chain(optional.into_iter().flatten())
    }
}
