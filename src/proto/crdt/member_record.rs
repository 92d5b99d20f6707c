//! What a member says about itself in one scope.
//!
//! `wire/tagged.rs` gives each field its tag, and `previous/members.rs` has the form in which the previous release reads the record.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::records::UnknownFields;
use crate::spec::{Kind, NAME_BYTES_MAX};

/// The most bytes that the user's version, kinds and labels may have. The record must fit into a few datagrams, because it precedes Asks
/// until it is acknowledged, and every node stores it for every member.
pub(crate) const RECORD_BYTES_MAX: usize = 8 * 1024;
/// The most labels that a member may have. They are compared whenever a child with a node selector is placed.
pub(crate) const LABELS_MAX: usize = 16;
/// The prefix of the labels that users can neither see nor select by.
const RESERVED: &str = "haulout:";

/// Returns the size of the user-defined parts of a member record.
pub(crate) fn record_bytes(version: &str, kinds: &[Kind], labels: &[(String, String)]) -> usize {
    version.len()
        + kinds.iter().map(|kind| kind.as_str().len() + 1).sum::<usize>()
        + labels.iter().map(|(label, text)| label.len() + text.len() + 2).sum::<usize>()
}

/// A member's description of itself in one scope. The default of each field is what a member means that does not send the field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberRecord {
    /// Its stable name.
    pub name: Arc<str>,
    /// Its share of children.
    pub weight: u16,
    /// The kinds that it can run, sorted.
    pub kinds: Vec<Kind>,
    /// The labels that the user has given it.
    pub labels: Vec<(String, String)>,
    /// The version of the service.
    pub version: String,
    /// Whether it has the scope's state.
    pub settled: bool,
    /// The logical clock of the owned records when it settled, or the maximum value before that. It never changes afterwards, so all nodes
    /// agree on which of two members with the same name came first.
    pub joined: u64,
    /// Whether it is leaving, or is drained.
    pub draining: bool,
    /// Whether it has left on purpose. foca reports such a member as down.
    pub left: bool,

    /// The protocol number of its release, or 0 for a release that has none.
    pub protocol: u16,
    /// Whether it tries children apart that may have ended a process. The user can turn that off.
    pub has_quarantine: bool,
    /// Its store, if it has one.
    pub store: Option<MemberStore>,
    /// The hash of its list of start-up children, or 0 if it has none.
    pub startup_hash: u64,
    /// The hash of the id of one of its start-up children, if another service's child runs under that id.
    pub contested: Option<u64>,
    /// The name under which placement counts it.
    pub place: Place,
    /// Whether an operator has drained it.
    pub is_drained: bool,
    /// The stage up to which it drains its children while it leaves, if later stages have to wait.
    pub leave_stage: Option<i8>,
    /// Whether it is leaving, and waits for the work of its runs.
    pub is_lingering: bool,
    /// Whether its name has gone down repeatedly, and has not been steady for long enough since.
    pub is_flapping: bool,
    /// The logical clock at which an earlier member with its service version has settled. `None` if `joined` stands for that.
    pub version_appeared: Option<u64>,
    /// How many moved children wait on it for their first permit of a shared rate, if any ever has.
    pub permit_waiters: Option<u32>,

    /// For each of its kinds that is another name of a type, the position of that kind and that of the type's first name. `None` unless it
    /// has several types.
    pub aliases: Option<Vec<(u16, u16)>>,
    /// The kinds that it registers as actors.
    pub actors: KindSet,
    /// The kinds that it has seen to use the store.
    pub loading: KindSet,
    /// The kinds for whose failures it blames its own host.
    pub blamed: KindSet,
    /// Those blamed kinds of which a child has failed on it, and has then worked on another member.
    pub confirmed: KindSet,
    /// The kinds that have worked on it while its service version was being deployed.
    pub proven: KindSet,

    /// What a later release has added.
    pub unknown: UnknownFields,
}

/// What a member publishes about its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStore {
    /// The id of the store, or [`ID_UNKNOWN`](crate::proto::store::ID_UNKNOWN).
    pub id: u64,
    /// Whether the member has a lease, and so may own exclusive children.
    pub has_lease: bool,
    /// Whether it may hold changes from a member without the store, which the store has not confirmed.
    pub is_backfilling: bool,
    /// Whether its loads and saves fail, or have not worked again for long enough.
    pub is_failing: bool,
}

/// The name under which placement counts a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Place {
    /// Its own.
    #[default]
    Own,
    /// It waits for the place of a member of an older version.
    Wanted,
    /// It has taken the place with this name.
    Taken(Arc<str>),
}

impl Place {
    pub(crate) fn taken(&self) -> Option<&Arc<str>> {
        match self {
            Place::Taken(name) => Some(name),
            Place::Own | Place::Wanted => None,
        }
    }
}

/// Some of the kinds of a member, as one bit for each position in its list. The last byte is never 0, so equal sets have equal bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KindSet(Vec<u8>);

impl KindSet {
    /// Returns the set of the kinds for which a predicate holds.
    pub(crate) fn of(kinds: &[Kind], is_listed: impl Fn(&Kind) -> bool) -> Self {
        KindSet::of_positions(kinds.len(), |position| is_listed(&kinds[position]))
    }

    pub(crate) fn of_positions(count: usize, is_listed: impl Fn(usize) -> bool) -> Self {
        let mut bytes = Vec::new();
        for position in (0..count).filter(|position| is_listed(*position)) {
            bytes.resize(position / 8 + 1, 0);
            bytes[position / 8] |= 1 << (position % 8);
        }
        KindSet(bytes)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has_position(&self, position: usize) -> bool {
        self.0.get(position / 8).is_some_and(|byte| byte >> (position % 8) & 1 == 1)
    }
}

/// Whether a member blames its own host for the failures of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HostBlame {
    None,
    /// Several children fail there, none works there, and the kind works elsewhere.
    Suspected,
    /// A child that has failed there has worked on another member since.
    Confirmed,
}

impl MemberRecord {
    /// Whether the record exceeds the limits that its writer should have enforced.
    pub(crate) fn is_too_large(&self) -> bool {
        let sets = [&self.actors, &self.loading, &self.blamed, &self.confirmed, &self.proven];
        self.labels.len() > LABELS_MAX
            || record_bytes(&self.version, &self.kinds, &self.labels) > RECORD_BYTES_MAX
            || self.place.taken().is_some_and(|name| name.len() > NAME_BYTES_MAX)
            || self.aliases.as_ref().is_some_and(|aliases| aliases.len() > self.kinds.len())
            || sets.iter().any(|set| set.0.len() > self.kinds.len().div_ceil(8))
            || self.unknown.0.len() > RECORD_BYTES_MAX
    }

    /// Iterates over the labels that users are shown.
    pub(crate) fn visible_labels(&self) -> impl Iterator<Item = &(String, String)> {
        self.labels.iter().filter(|(name, _)| !name.starts_with(RESERVED))
    }

    /// Whether the member is draining because an operator has asked for that, and not because it leaves.
    pub(crate) fn drains_on_request(&self) -> bool {
        self.draining && self.is_drained
    }

    /// Iterates over the kinds in one of the record's sets.
    pub(crate) fn kinds_in<'a>(&'a self, set: &'a KindSet) -> impl Iterator<Item = &'a Kind> {
        self.kinds.iter().enumerate().filter(|(position, _)| set.has_position(*position)).map(|(_, kind)| kind)
    }

    /// Whether one of the record's sets has a kind.
    pub(crate) fn lists(&self, set: &KindSet, kind: &Kind) -> bool {
        self.kinds.binary_search(kind).is_ok_and(|position| set.has_position(position))
    }

    pub(crate) fn set_host_blame(&mut self, blame: impl Fn(&Kind) -> HostBlame) {
        self.blamed = KindSet::of(&self.kinds, |kind| blame(kind) >= HostBlame::Suspected);
        self.confirmed = KindSet::of(&self.kinds, |kind| blame(kind) == HostBlame::Confirmed);
    }

    pub(crate) fn host_blame(&self, kind: &Kind) -> HostBlame {
        if self.lists(&self.confirmed, kind) {
            HostBlame::Confirmed
        } else if self.lists(&self.blamed, kind) {
            HostBlame::Suspected
        } else {
            HostBlame::None
        }
    }

    /// Publishes which of the member's kinds are names of one type, if it has several types.
    pub(crate) fn set_types(&mut self, types: &[Vec<Kind>]) {
        let position_of = |kind: &Kind| u16::try_from(self.kinds.binary_search(kind).ok()?).ok();
        let mut aliases = Vec::new();
        for names in types {
            let mut positions = names.iter().filter_map(position_of);
            if let Some(first) = positions.next() {
                aliases.extend(positions.map(|position| (position, first)));
            }
        }
        self.aliases = (types.len() > 1).then_some(aliases);
    }

    /// Returns a number for each of the member's kinds, which is the same for the names of one type. `None` if it has not said.
    pub(crate) fn types(&self) -> Option<Vec<usize>> {
        let aliases = self.aliases.as_ref()?;
        let mut types = Vec::from_iter(0..self.kinds.len());
        for &(position, first) in aliases {
            *types.get_mut(usize::from(position))? = first.into();
        }
        Some(types)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_kinds(count: usize) -> MemberRecord {
        let kinds = (100..100 + count).map(|number| Kind::new(format!("k{number}")).unwrap());
        MemberRecord { kinds: kinds.collect(), ..MemberRecord::default() }
    }

    #[test]
    fn a_set_has_the_kinds_that_were_chosen() {
        let record = with_kinds(20);
        let chosen = [0, 7, 8].map(|position| record.kinds[position].clone());
        let set = KindSet::of(&record.kinds, |kind| chosen.contains(kind));
        assert!(record.kinds_in(&set).eq(&chosen));
        assert!(record.kinds.iter().all(|kind| record.lists(&set, kind) == chosen.contains(kind)));
        assert_eq!((set, KindSet::of(&record.kinds, |_| false)), (KindSet(vec![0x81, 1]), KindSet::default()));
    }

    #[test]
    fn the_names_of_one_type_get_one_number() {
        let mut record = with_kinds(5);
        let [first, second, _, fourth, _] = record.kinds.clone().try_into().unwrap();
        record.set_types(&[vec![fourth.clone(), first.clone()]]);
        assert_eq!(record.types(), None);
        record.set_types(&[vec![fourth, first], vec![second]]);
        assert_eq!(record.types(), Some(vec![3, 1, 2, 3, 4]));
    }

    /// Goal: a faulty peer can't make every node keep a large record.
    #[test]
    fn each_part_of_a_record_is_bounded() {
        let record = with_kinds(8);
        let too_large = [
            MemberRecord { labels: vec![Default::default(); LABELS_MAX + 1], ..record.clone() },
            MemberRecord { version: "v".repeat(RECORD_BYTES_MAX), ..record.clone() },
            MemberRecord { place: Place::Taken("p".repeat(NAME_BYTES_MAX + 1).into()), ..record.clone() },
            MemberRecord { aliases: Some(vec![(0, 0); 9]), ..record.clone() },
            MemberRecord { proven: KindSet(vec![1, 1]), ..record.clone() },
            MemberRecord { unknown: UnknownFields(vec![0; RECORD_BYTES_MAX + 1]), ..record.clone() },
        ];
        assert!(!record.is_too_large() && too_large.iter().all(MemberRecord::is_too_large));
    }
}
