//! What members say of themselves that nodes of the first release do not know. It stands among the labels of a member record,
//! because those nodes pass labels on as they are, and would refuse a record with another field.

use serde::{Deserialize, Serialize};

use super::records::{LABELS_MAX, MemberRecord, RECORD_BYTES_MAX, record_bytes};
use crate::spec::{KEEP_STATE, Spec};

/// Labels whose names begin like this are haulout's own. Users neither see them nor ask for them.
const RESERVED: &str = "haulout:";
/// One label for each ability that 0.1.1 knows.
const CAN: &str = "haulout:can";
/// All later abilities, as a hexadecimal bit set with bit 0 for the first of them. Unknown bits are ignored.
const FEATURES: &str = "haulout:features";
/// A hash of the start-up children that the member lists, if it lists any.
const LIST: &str = "haulout:list";

/// The name of the member whose place this one has taken; empty while it waits for one.
const PLACE: &str = "haulout:place";

/// A hash of the id of a start-up child of the member, in whose place one of another service runs.
const CONTESTED: &str = "haulout:contested";

/// The stage up to which the member gives its children away, if it leaves and later ones have to wait.
const LEAVES: &str = "haulout:leaves";

/// Something that nodes of a released revision can't do. New ones come last: their order is part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ability {
    /// Reads arguments that have the names of their fields with them.
    NamedArguments,
    /// Has start-up children follow the lists of the members.
    FollowedLists,
    /// Transfers state in chunks, with flow control, and reports state that was lost.
    StateTransfer,
    /// Reads the encoding in which every value arrives exactly as it was written.
    ExactValues,
    /// Says on request whether its connections for calls are being served, and when a request has been taken.
    CallChecks,
    /// Starts children that a call waits for from a reserve of start slots.
    StartReserve,
}

impl Ability {
    /// The last one.
    const LAST: Ability = Ability::StartReserve;
    /// Those of 0.1.1, each with the value of its label, which never changes.
    const LABELLED: [(Ability, &str); 2] =
        [(Ability::NamedArguments, "named-arguments"), (Ability::FollowedLists, "followed-lists")];
}

/// Several of them. In a handshake they travel as a bit set, of which unknown bits are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Abilities(u32);

impl Abilities {
    /// All that this revision knows.
    pub const ALL: Abilities = Abilities((2 << Ability::LAST as u8) - 1);
    /// Those of release 0.1.1.
    pub const V0_1_1: Abilities = Abilities((1 << Ability::LABELLED.len()) - 1);

    /// Whether one is among them.
    pub const fn has(self, ability: Ability) -> bool {
        self.0 & (1 << ability as u8) != 0
    }

    /// Those that are in both.
    #[must_use]
    pub const fn and(self, other: Abilities) -> Abilities {
        Abilities(self.0 & other.0)
    }

    /// Whether the member knows the options that a node selector may hold. They have no labels of their own, because they came with the same
    /// release as the lists and users have need of the labels.
    pub const fn knows_options(self) -> bool {
        self.has(Ability::FollowedLists)
    }

    /// Whether the member can run a child with the options of this spec. Nobody can with one that this revision does not know.
    pub(crate) fn knows_options_of(self, spec: &Spec) -> bool {
        let knows = |option| option == KEEP_STATE && self.has(Ability::StateTransfer);
        !spec.has_options() || self.knows_options() && spec.shared_options().all(knows)
    }

    /// Whether it takes what a run has left to the next one, which has no label either.
    pub const fn can_inherit(self) -> bool {
        self.has(Ability::FollowedLists)
    }

    /// Whether it takes calls to its children and tells how they have ended, which has no label either.
    pub const fn takes_calls(self) -> bool {
        self.has(Ability::FollowedLists)
    }

    /// Whether it reads sequels, which have no label either.
    pub const fn reads_sequels(self) -> bool {
        self.has(Ability::FollowedLists)
    }

    /// All but this one.
    #[must_use]
    pub const fn without(self, ability: Ability) -> Abilities {
        Abilities(self.0 & !(1 << ability as u8))
    }
}

impl MemberRecord {
    /// Adds a label of haulout's own, if the user's leave room for it. Says whether they do.
    fn add_reserved(&mut self, name: &str, value: &str) -> bool {
        self.labels.push((name.into(), value.into()));
        let bytes = record_bytes(&self.version, &self.kinds, &self.labels);
        if self.labels.len() > LABELS_MAX || bytes > RECORD_BYTES_MAX {
            self.labels.pop();
            return false;
        }
        true
    }

    /// Says what this node can do, and which start-up children it lists, by their hash. For what there is no room, others take it
    /// for a node of the first release. Says whether there was room for all.
    pub fn add_abilities(&mut self, mut abilities: Abilities, list: u64) -> bool {
        let wanted = abilities;
        if abilities.has(Ability::FollowedLists) && list != 0 && !self.add_reserved(LIST, &format!("{list:016x}")) {
            abilities = abilities.without(Ability::FollowedLists);
        }
        for (_, value) in Ability::LABELLED.into_iter().filter(|(ability, _)| abilities.has(*ability)) {
            self.add_reserved(CAN, value);
        }
        // The later abilities build on those of 0.1.1.
        let later = abilities.0 >> Ability::LABELLED.len();
        if later != 0 && self.abilities() == Abilities::V0_1_1 {
            self.add_reserved(FEATURES, &format!("{later:x}"));
        }
        self.abilities() == wanted
    }

    /// What the member can do.
    pub fn abilities(&self) -> Abilities {
        let has_label = |value: &str| self.labels.iter().any(|label| label.0 == CAN && label.1 == value);
        let labelled = Ability::LABELLED.into_iter().filter(|(_, value)| has_label(value));
        // A later revision may have more bits than fit here: the last digits are the known ones.
        let features = self.labels.iter().find(|(name, _)| name == FEATURES);
        let digits = features.and_then(|(_, value)| value.get(value.len().saturating_sub(7)..));
        let later = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok()).unwrap_or(0);
        let later = later << Ability::LABELLED.len();
        Abilities(labelled.fold(later, |all, (ability, _)| all | 1 << ability as u8)).and(Abilities::ALL)
    }

    /// The hash of the start-up children that the member lists, 0 if there are none.
    pub fn list(&self) -> u64 {
        self.hash_in(LIST).unwrap_or(0)
    }

    /// Says whose place the member has taken: none, or with an empty name that it waits for one. Says whether there was room for it.
    pub fn set_place(&mut self, place: Option<&str>) -> bool {
        self.labels.retain(|(name, _)| name != PLACE);
        place.is_none_or(|place| self.add_reserved(PLACE, place))
    }

    /// What it says about that.
    pub fn place(&self) -> Option<&str> {
        self.labels.iter().find(|(name, _)| name == PLACE).map(|(_, place)| &**place)
    }

    /// Says that another service's child runs in the place of a start-up child with this hash of its id.
    pub fn add_contested(&mut self, hash: u64) {
        self.add_reserved(CONTESTED, &format!("{hash:016x}"));
    }

    /// The hash of the id of such a child, if there is one.
    pub fn contested(&self) -> Option<u64> {
        self.hash_in(CONTESTED)
    }

    /// Says up to which stage this node gives its children away; `None`: all. If there is no room for that, others ask for all, and are
    /// told to wait.
    pub fn set_leave_stage(&mut self, stage: Option<i8>) {
        self.labels.retain(|(label, _)| label != LEAVES);
        if let Some(stage) = stage {
            self.add_reserved(LEAVES, &stage.to_string());
        }
    }

    /// Up to which stage the member gives its children away, if not all.
    pub fn leave_stage(&self) -> Option<i8> {
        self.labels.iter().find(|(label, _)| label == LEAVES)?.1.parse().ok()
    }

    fn hash_in(&self, name: &str) -> Option<u64> {
        let told = self.labels.iter().find(|(label, _)| label == name);
        told.and_then(|(_, value)| u64::from_str_radix(value, 16).ok())
    }

    /// The labels that the user of the member gave it.
    pub fn labels_of_user(&self) -> impl Iterator<Item = &(String, String)> {
        self.labels.iter().filter(|(name, _)| !name.starts_with(RESERVED))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::member_record;

    /// Goal: what a node can do reaches the others, and users see nothing of it. Method: with a label of the user's, and with so many
    /// that there is room for no other.
    #[test]
    fn abilities_are_labels_that_users_do_not_see() {
        let mut record = member_record();
        record.labels = vec![("zone".into(), "b".into())];
        record.add_abilities(Abilities::ALL, 7);
        assert_eq!((record.abilities(), record.list()), (Abilities::ALL, 7));
        assert_eq!(record.labels_of_user().count(), 1);
        assert!(!record.is_too_large());

        for stage in [Some(-1), Some(3), None] {
            record.set_leave_stage(stage);
            assert_eq!((record.leave_stage(), record.labels_of_user().count()), (stage, 1));
        }

        record.labels = (0..LABELS_MAX).map(|n| (n.to_string(), String::new())).collect();
        record.add_abilities(Abilities::ALL, 7);
        assert_eq!((record.abilities(), record.labels.len()), (Abilities::default(), LABELS_MAX));
        // Whoever can't tell its list does not promise to follow lists.
        record.labels.pop();
        record.add_abilities(Abilities::ALL.without(Ability::NamedArguments), 7);
        assert_eq!((record.abilities(), record.list()), (Abilities::default(), 7));
    }

    /// Goal: abilities after 0.1.1 share one label, and a later revision can add more. Method: room for all but that label; then a
    /// value with more bits than this revision knows.
    #[test]
    fn later_abilities_share_one_label() {
        let mut record = member_record();
        record.labels = (2..LABELS_MAX).map(|n| (n.to_string(), String::new())).collect();
        assert!(!record.add_abilities(Abilities::ALL, 0));
        assert_eq!(record.abilities(), Abilities::V0_1_1);

        record.labels[0] = (FEATURES.into(), "ffffffffffffffffffffffffffffff".into());
        assert_eq!(record.abilities(), Abilities::ALL);
        record.labels[0].1 = "1".into();
        assert!(record.abilities().has(Ability::StateTransfer) && !record.abilities().has(Ability::ExactValues));
    }
}
