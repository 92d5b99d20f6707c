//! Sends changes of children to the members that need them, and repeats them until they are acknowledged.
//!
//! Delivery writes no records. It answers the commands that wait for a change to be replicated.

use std::time::Duration;

use super::roster::Roster;
use super::table::Table;
use super::waiters::Waiters;
use crate::base::instance_set::InstanceSet;
use crate::base::ordered::OrdMap;
use crate::base::silence::Silence;
use crate::proto::context::Context;
use crate::proto::crdt::{BucketMap, ChildKey};
use crate::proto::{InstanceId, Rule};
use crate::status::Event;

mod acks;
mod batches;
mod losers;
mod preferences;
mod records;
mod relay;
mod removals;
mod seen_removals;

pub(crate) use acks::Acks;
use batches::Batches;
use losers::Losers;
use preferences::Announcement;
use records::Put;
pub(crate) use relay::RELAY_FROM_ATTEMPT;
use removals::Removals;
pub(crate) use removals::{Notice, Notices};

/// How much each other message in flight delays a retry. It is about what a member needs to handle one, so a batch is not sent again
/// while it is still being processed.
const RETRY_DELAY_PER_MESSAGE: Duration = Duration::from_micros(20);

fn backlog_delay(in_flight: usize) -> Duration {
    RETRY_DELAY_PER_MESSAGE.saturating_mul(u32::try_from(in_flight).unwrap_or(u32::MAX))
}

/// The records and removals that this node is sending, and what waits for their acknowledgements.
#[derive(Debug, Default)]
pub(crate) struct DeliveryState {
    puts: BucketMap<ChildKey, Put>,
    put_tokens: u32,
    batches: Batches,
    removals: Removals,
    announcements: OrdMap<u64, Announcement>,
    losers: Losers,
    silence: Silence,
    /// The members that had no record here, or had not settled, when they began a pull from this node.
    pullers: InstanceSet,
    /// Numbers the requests that `Found` and `Report` messages answer.
    tokens: u64,
    /// In a scope with a store: the completions that all members know of. They are reported when the store does too.
    completions: Vec<Event>,
}

impl DeliveryState {
    /// The number of starts, updates, removals and moves that are not acknowledged.
    pub(super) fn len(&self) -> usize {
        self.puts.len() + self.batches.len() + self.removals.len() + self.announcements.len()
    }

    /// The number of starts in batches that are not acknowledged.
    pub(super) fn batched_len(&self) -> usize {
        self.batches.len()
    }

    /// Whether the record of a child is being sent by itself.
    pub(super) fn is_sending(&self, key: &ChildKey) -> bool {
        self.puts.contains_key(key)
    }

    pub(super) fn next_token(&mut self) -> u64 {
        self.tokens += 1;
        self.tokens
    }

    pub(super) fn take_completions(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.completions)
    }

    pub(super) fn silence(&mut self) -> &mut Silence {
        &mut self.silence
    }

    /// Forgets a member that has gone.
    pub(super) fn forget(&mut self, member: InstanceId) {
        self.silence.forget(member);
        self.pullers.remove(member);
    }

    pub(super) fn losers(&mut self) -> &mut Losers {
        &mut self.losers
    }
}

/// [`DeliveryState`] with the parts that it uses.
pub(crate) struct Delivery<'a> {
    pub(super) state: &'a mut DeliveryState,
    pub(super) table: &'a mut Table,
    pub(super) roster: &'a Roster,
    pub(super) waiters: &'a mut Waiters,
}

impl Delivery<'_> {
    /// Whether a command can be answered without informing any other member, if `copies` of them must have its change.
    pub(super) fn is_alone(&self, cx: &Context, copies: usize) -> bool {
        let is_alone = self.roster.settled_others().next().is_none() && self.needed_joiners(cx, copies).is_empty();
        is_alone || cx.lacks(Rule::CallsKeepOrder)
    }

    /// Records that a member begins a pull, and so gets this node's records.
    pub(super) fn note_pull(&mut self, from: InstanceId) {
        if self.roster.get(from).is_none_or(|member| !member.record.settled) {
            self.state.pullers.insert(from);
        }
    }

    /// Returns the members that are joining, if too few have settled for so many copies of a change. They may have the old record, and
    /// would bring it back if this node crashed.
    fn needed_joiners(&self, cx: &Context, copies: usize) -> InstanceSet {
        if self.roster.settled_others().take(copies).count() == copies || cx.lacks(Rule::JoinersHoldCopies) {
            return InstanceSet::default();
        }
        let is_joining = |instance: &InstanceId| {
            self.roster.get(*instance).is_none_or(|member| !member.record.settled && !member.record.left)
        };
        let known = self.roster.others().map(|(instance, _)| instance);
        known.chain(self.state.pullers.iter()).filter(is_joining).collect()
    }

    /// Returns the other members that must act on a change of a child: its owner, and those that claim it.
    pub(super) fn affected(&self, key: &ChildKey) -> InstanceSet {
        let mut affected: InstanceSet = self.table.foreign_claims(key).map(|(instance, _)| instance).collect();
        if let Some(owner) = self.table.owner(key)
            && owner != self.table.me()
        {
            affected.insert(owner);
        }
        affected
    }

    fn report(&mut self, cx: &mut Context, completion: Event) {
        if self.table.has_store() {
            self.state.completions.push(completion);
        } else {
            cx.event(self.table.scope(), completion);
        }
    }

    /// Drops everything in flight, because the node has left. Events that waited for a removal are emitted now.
    pub(super) fn close(&mut self, cx: &mut Context) {
        for event in std::mem::take(&mut self.state.removals).into_events() {
            self.report(cx, event);
        }
        self.state.puts = BucketMap::default();
        self.state.batches = Batches::default();
        self.state.announcements.clear();
    }
}
