//! Lists of members from other nodes: member tables, the updates in a SWIM packet, and the limit on new members in them.

use std::net::SocketAddr;

use foca::{Identity as _, Member, State};

use super::set_hashes::identity_hash;
use super::{Membership, Presence};
use crate::base::ordered::OrdMap;
use crate::proto::wire::{TableEntry, TableState};
use crate::proto::{Identity, InstanceId, Rule, Stats, Time};

/// What the table of another member changes here.
#[derive(Debug, PartialEq)]
struct TableChanges {
    updates: Vec<Member<Identity>>,
    /// The number of unknown members, including those for which there is no room.
    newcomers: usize,
    /// Whether no live member was left out.
    is_complete: bool,
}

impl Membership {
    /// Returns this node's table. It includes down members, which the receiver applies only if it has them as active.
    pub(crate) fn table(&self) -> Vec<TableEntry> {
        let entry = |member: &Member<Identity>| TableEntry {
            identity: *member.id(),
            incarnation: member.incarnation(),
            state: match member.state() {
                State::Alive => TableState::Alive,
                State::Suspect => TableState::Suspect,
                State::Down => TableState::Down,
            },
        };
        let me = TableEntry { identity: self.me(), incarnation: 0, state: TableState::Alive };
        self.foca.iter_membership_state().map(entry).chain([me]).collect()
    }

    /// Merges the table of another member. A death counts only for an identity that is active here, or two nodes would pass their down
    /// members back and forth forever.
    pub(crate) fn merge_table(&mut self, now: Time, from: InstanceId, table: &[TableEntry], stats: &mut Stats) {
        let room = self.room(now);
        self.merge_table_of(now, from, table, room, stats);
    }

    /// Merges a table, with room for this many unknown members.
    pub(super) fn merge_table_of(
        &mut self,
        now: Time,
        from: InstanceId,
        table: &[TableEntry],
        room: usize,
        stats: &mut Stats,
    ) {
        let TableChanges { updates, newcomers, is_complete } = self.updates_from(from, table, room);
        if newcomers > room {
            stats.refused_newcomers += 1;
        }
        self.capacity.newcomers.take(newcomers.min(room));
        self.apply(now, &updates, stats);
        if is_complete && !self.is_muted(now) {
            self.sets.note_set(hash_of(table));
        }
    }

    /// Returns the entries of a table that change something here, with at most `room` unknown members. Filtering first is cheaper: tables
    /// are almost always nearly equal, and foca searches linearly for each entry.
    fn updates_from(&mut self, from: InstanceId, table: &[TableEntry], room: usize) -> TableChanges {
        let me = self.me();
        let held: OrdMap<SocketAddr, &Member<Identity>> =
            self.foca.iter_membership_state().map(|member| (member.id().addr, member)).collect();

        let mut updates = Vec::new();
        let mut newcomers = 0;
        let mut is_complete = true;
        for entry in table {
            let reported = Member::new(entry.identity, entry.incarnation, entry.state.into());
            let held = held.get(&entry.identity.addr).copied();
            if held == Some(&reported) {
                continue;
            }

            let is_active = self.is_active(entry.identity);
            let is_down = entry.state == TableState::Down;
            if held.is_some()
                && (is_active || !is_down)
                && let Some(member) = self.reported_dead(from, &entry.identity, is_down)
            {
                self.death_reports.insert(member);
                is_complete &= is_down;
                continue;
            }

            let is_update = match entry.state {
                TableState::Down => is_active,
                // Only this node sets its own incarnation, but it must refute a suspicion.
                TableState::Suspect if entry.identity == me => true,
                TableState::Alive | TableState::Suspect => entry.identity.addr != me.addr,
            };
            let is_new = is_update && entry.identity != me && !is_active && is_unknown_beside(&entry.identity, held);
            if is_new {
                newcomers += 1;
            }
            if is_update && (is_active || entry.identity == me || is_new && newcomers <= room) {
                updates.push(reported);
            }
        }
        TableChanges { updates, newcomers, is_complete: is_complete && newcomers <= room }
    }

    /// Adds a node that the member `from` has named, unless it would displace another.
    pub(crate) fn add_named(&mut self, now: Time, from: InstanceId, identity: Identity, stats: &mut Stats) {
        if let Some(member) = self.reported_dead(from, &identity, false) {
            self.death_reports.insert(member);
        } else {
            self.ensure_active(now, identity, stats);
        }
    }

    /// Adds an unknown node that has spoken or was vouched for, if there is room. Returns its status.
    pub(crate) fn ensure_active(&mut self, now: Time, identity: Identity, stats: &mut Stats) -> Presence {
        let me = self.me();
        if identity.addr == me.addr || identity.instance == me.instance {
            return Presence::Gone;
        }
        match self.presence(identity) {
            Presence::Unknown if self.room(now) > 0 => {
                self.capacity.newcomers.take(1);
                self.apply(now, &[Member::alive(identity)], stats);
                self.presence(identity)
            }
            presence => presence,
        }
    }

    /// Returns the sender that a SWIM packet claims.
    pub(crate) fn sender_of(packet: &[u8]) -> Option<Identity> {
        postcard::take_from_bytes::<foca::Header<Identity>>(packet).ok().map(|(header, _)| header.src)
    }

    /// Returns the active member that would be down if `from` were right about `who`. A report of its own death is a leave.
    ///
    /// Another instance at a member's address implies that member's death too. Identities don't show which of the two is newer, so a node
    /// that has missed a restart would otherwise bring the old instance back.
    fn reported_dead(&self, from: InstanceId, who: &Identity, is_down: bool) -> Option<Identity> {
        if who.instance == from || self.rules.lacks(Rule::DeathReportsAreVerified) {
            return None;
        }
        match self.active.get(&who.instance) {
            Some(active) if is_down && active == who => Some(*active),
            Some(_) => None,
            None => self.active.values().copied().find(|other| other.addr == who.addr && who.win_addr_conflict(other)),
        }
    }

    /// Sets the death reports in a packet aside. Returns the number of members in it that are not active here, and of those reports.
    pub(super) fn read_updates(&mut self, from: InstanceId, updates: &[u8]) -> (usize, usize) {
        let mut newcomers = 0;
        let mut death_reports = 0;
        for (update, _) in each(updates) {
            let is_down = update.state() == State::Down;
            if let Some(member) = self.reported_dead(from, update.id(), is_down) {
                death_reports += 1;
                self.death_reports.insert(member);
            } else if !is_down && !self.active.contains_key(&update.id().instance) {
                newcomers += 1;
            }
        }
        (newcomers, death_reports)
    }

    /// Copies a packet without the death reports, which must be verified first.
    pub(super) fn strip_death_reports(&self, from: InstanceId, packet: &[u8], updates: &[u8], left: &mut Vec<u8>) {
        let is_left =
            |update: &Member<Identity>| self.reported_dead(from, update.id(), update.state() == State::Down).is_none();
        left.clear();
        left.extend_from_slice(&packet[..packet.len() - updates.len()]);
        let kept = each(updates).filter(|(update, _)| is_left(update));
        let count = kept.clone().count() as u16;
        left.extend_from_slice(&count.to_be_bytes());
        for (_, bytes) in kept {
            left.extend_from_slice(bytes);
        }
    }
}

impl From<TableState> for State {
    fn from(state: TableState) -> State {
        match state {
            TableState::Alive => State::Alive,
            TableState::Suspect => State::Suspect,
            TableState::Down => State::Down,
        }
    }
}

/// Whether an inactive identity is unknown, given the member that is stored for its address.
pub(super) fn is_unknown_beside(identity: &Identity, held: Option<&Member<Identity>>) -> bool {
    held.is_none_or(|held| held.id() != identity && identity.win_addr_conflict(held.id()))
}

/// Returns the hash of the active members of a table. Each instance counts once, as in [`Membership::active`].
fn hash_of(table: &[TableEntry]) -> u64 {
    let active = table.iter().filter(|entry| entry.state != TableState::Down).map(|entry| entry.identity);
    newest(active).values().map(identity_hash).fold(0, u64::wrapping_add)
}

/// Returns the identity with the highest bump for each instance.
pub(super) fn newest(identities: impl Iterator<Item = Identity>) -> OrdMap<InstanceId, Identity> {
    let mut newest = OrdMap::new();
    for identity in identities {
        let known = newest.entry(identity.instance).or_insert(identity);
        if known.bump < identity.bump {
            *known = identity;
        }
    }
    newest
}

/// Returns the updates of a SWIM packet, each with its bytes. A datagram holds about 60 at most.
fn each(updates: &[u8]) -> impl Iterator<Item = (Member<Identity>, &[u8])> + Clone {
    let (count, mut rest) = match updates.split_first_chunk() {
        Some((count, rest)) => (u16::from_be_bytes(*count), rest),
        None => (0, updates),
    };
    (0..count).map_while(move |_| {
        let (update, after) = postcard::take_from_bytes(rest).ok()?;
        let bytes = &rest[..rest.len() - after.len()];
        rest = after;
        Some((update, bytes))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::proto::Rules;
    use crate::proto::membership::SetHash;
    use crate::proto::testing::member;

    fn entry(number: u64, state: TableState) -> TableEntry {
        TableEntry { identity: member(number), incarnation: 0, state }
    }

    fn membership() -> Membership {
        Membership::new(member(1), &Config::default(), Rules::default(), [0; 32], Time::ZERO)
    }

    fn set(table: &[TableEntry]) -> SetHash {
        SetHash { active: hash_of(table), gone: 0 }
    }

    /// Goal: only the changes in a table reach foca. Method: a table of a hundred, then the same with one suspect, one death and one
    /// newcomer.
    #[test]
    fn only_what_is_new_in_a_table_is_applied() {
        let mut membership = membership();
        let mut stats = Stats::default();
        let mut table: Vec<TableEntry> = (2..102).map(|number| entry(number, TableState::Alive)).collect();
        membership.merge_table(Time::ZERO, InstanceId::new(2), &table, &mut stats);
        assert_eq!(membership.active().len(), 100);
        let nothing = TableChanges { updates: Vec::new(), newcomers: 0, is_complete: true };
        assert_eq!(membership.updates_from(InstanceId::new(2), &table, 9), nothing);
        table[10].state = TableState::Suspect;
        table[20].state = TableState::Down;
        table.push(entry(200, TableState::Alive));
        let TableChanges { updates, newcomers, .. } = membership.updates_from(table[20].identity.instance, &table, 9);
        let expected = [table[10], table[20], table[100]].map(|entry| entry.identity);
        assert_eq!((updates.iter().map(|member| *member.id()).collect::<Vec<_>>(), newcomers), (expected.to_vec(), 1));
    }

    /// Goal: what a third node says about another instance at a member's address does not remove that member. Method: an instance that
    /// would win the address is named in a table and in an answer, and then speaks itself.
    #[test]
    fn another_instance_at_the_address_of_a_member_is_a_death_report() {
        let mut membership = membership();
        let mut stats = Stats::default();
        let from = InstanceId::new(9);
        let member = entry(2, TableState::Alive);
        let other = Identity { instance: InstanceId::new(3), bump: 1, ..member.identity };
        let table = [TableEntry { identity: other, ..member }];
        membership.merge_table(Time::ZERO, from, &[member], &mut stats);
        membership.merge_table(Time::ZERO, from, &table, &mut stats);
        assert_eq!(membership.poll_death_report(), Some(member.identity));
        membership.add_named(Time::ZERO, from, other, &mut stats);
        assert_eq!(membership.poll_death_report(), Some(member.identity));
        assert!(membership.is_active(member.identity) && !membership.knows_all(set(&table)));
        membership.merge_table(Time::ZERO, other.instance, &table, &mut stats);
        assert!(membership.is_active(other) && !membership.is_active(member.identity));
    }

    /// Goal: the set of a table counts as known only when all its members were added. Method: a table of three with room for two, merged
    /// twice.
    #[test]
    fn the_set_of_a_table_is_known_when_all_of_it_was_merged() {
        let mut membership = membership();
        let mut stats = Stats::default();
        let table: Vec<TableEntry> = (2..5).map(|number| entry(number, TableState::Alive)).collect();
        membership.merge_table_of(Time::ZERO, InstanceId::new(2), &table, 2, &mut stats);
        assert!(!membership.knows_all(set(&table)));
        membership.merge_table_of(Time::ZERO, InstanceId::new(2), &table, 2, &mut stats);
        assert!(membership.knows_all(set(&table)));
        assert_eq!(stats.refused_newcomers, 1);
    }
}
