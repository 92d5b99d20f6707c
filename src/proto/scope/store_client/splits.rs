//! Tracks whether another node may have taken the tokens of this node's runs, and decides when to verify those tokens.
//!
//! In a *split*, two live nodes do not count each other as members, so each may run and load the same child. The run that has loaded first
//! is then outdated. If that run only reads, the store never refuses it, and it may survive the healing, because duplicates are resolved by
//! their epochs. So a node verifies the tokens of all its runs one lease after the last sign of a split (V4).
//!
//! A *stranger* is a settled node that has a session in the store and is not a member here. The pass also waits until there is no stranger,
//! because only the expiry of its session shows that such a node is dead. So no pass is made while a partition lasts, where it would only
//! make the two sides take the tokens from each other.
//!
//! - **V4** There are four signs of a split: the node has rejoined, a member went down without having left, a member appears that has
//!   already settled, or a stranger has renewed its session. For a node that has just settled, any stranger is a sign. The node makes a
//!   pass of V1 one lease after the last sign, but not while a stranger's session exists. After a rejoin it also makes one at once. Such a
//!   pass puts no commit at risk (V2). Without this rule, a run that only reads stays outdated for ever. With passes during a partition,
//!   its two sides take the tokens from each other.

use std::time::Duration;

use super::{Saves, Strangers};
use crate::proto::context::Context;
use crate::proto::scope::table::Table;
use crate::proto::{Rule, Time};

/// The signs of a split that no pass of the verification has answered yet.
#[derive(Debug, Default)]
pub(crate) struct Splits {
    lease: Duration,
    /// Whether this node has rejoined since the last pass began.
    has_rejoined: bool,
    /// When the last sign will be a lease old. Until then, members that have not caught up and loads on their way may still take tokens.
    over_at: Option<Time>,
    /// Whether the last renewal has shown a stranger, or a member was lost since.
    has_stranger: bool,
    /// Whether a renewal has been answered since this node has settled.
    has_seen_sessions: bool,
}

impl Splits {
    pub(super) fn new(lease: Duration) -> Self {
        Splits { lease, ..Splits::default() }
    }

    /// Notes that a member went down without having left. It may be alive, and take over the children of this node.
    pub(crate) fn note_lost_member(&mut self, now: Time) {
        self.has_stranger = true;
        self.over_at = Some(now + self.lease);
    }

    /// Notes what a renewal has shown of the other sessions, once this node has settled. A stranger is a sign of a split if it renews its
    /// session. Otherwise it may have left while the database was down.
    pub(crate) fn note_strangers(&mut self, now: Time, strangers: Strangers) {
        // A node that settles inside a partition has lost no member, and the partition may end before it sees a stranger's renewal.
        let is_new = !self.has_seen_sessions;
        self.has_seen_sessions = true;
        self.has_stranger = strangers != Strangers::None;
        if strangers == Strangers::Alive || (is_new && self.has_stranger) {
            self.over_at = Some(now + self.lease);
        }
    }

    /// Notes that a member has appeared that has been running apart from this node.
    pub(crate) fn note_reunion(&mut self, now: Time) {
        self.over_at = Some(now + self.lease);
    }

    /// Notes that other members had declared this node down. They have probably taken its children over, so a pass is due at once.
    pub(crate) fn note_rejoin(&mut self, now: Time) {
        self.has_rejoined = true;
        self.over_at = Some(now + self.lease);
    }

    /// Returns when the next pass begins. It waits for the end of the last one, which it would otherwise restart at the first run.
    pub(crate) fn deadline(&self, saves: &Saves) -> Option<Time> {
        if saves.has_pass() {
            return None;
        }
        if self.has_rejoined {
            return Some(Time::ZERO);
        }
        if self.has_stranger { None } else { self.over_at }
    }

    /// Begins a pass if one is due.
    pub(crate) fn advance(&mut self, cx: &Context, table: &Table, saves: &mut Saves) {
        if self.deadline(saves).is_none_or(|due| due > cx.now()) {
            return;
        }

        self.has_rejoined = false;
        // The pass after a rejoin may come before the split is over, and another has to follow it then.
        if !self.has_stranger && self.over_at.is_some_and(|over_at| over_at <= cx.now()) {
            self.over_at = None;
        }
        if cx.obeys(Rule::SplitsAreVerified) {
            saves.verify_tokens(cx, table);
        }
    }
}
