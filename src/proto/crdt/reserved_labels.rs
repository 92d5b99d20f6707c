//! The parts of a member record that haulout stores as reserved labels.
//!
//! A node passes unknown labels on unchanged, but would reject a record with an extra field. So a new fact about a member is a new part.

use super::records::{MemberRecord, RECORD_BYTES_MAX, record_bytes};
use crate::spec::{Kind, NAME_BYTES_MAX};

/// The prefix of reserved labels. Users can neither see them nor select by them.
const RESERVED: &str = "haulout:";
/// Parts like `name=value,`, of which unknown ones are ignored, and then the member's flags in hexadecimal. [`DRAINED`] is in front of
/// all, if the member is drained.
const FEATURES: &str = "haulout:features";
/// The only flag, which says that the member tries children apart that may have ended a process. The user can turn that off. The other bits
/// are ignored, and the previous release sets them.
const QUARANTINE: u32 = 1 << 11;
const DRAINED: &str = "drained,";
/// The part with the member's protocol number.
const PROTOCOL: &str = "protocol=";
/// The part with the member's [`StoreLabel`].
const STORE: &str = "store=";
/// The part with one hexadecimal digit for every four of the member's kinds, whose bits say which of them use the store.
const LOADS: &str = "loads=";
/// The part with the kinds that a member registers as actors, in the form of [`LOADS`]. It is missing if there are none.
const ACTORS: &str = "actors=";
/// The part that says that the member's kinds are different types, except for pairs of positions like `3:1;4:1`.
const TYPES: &str = "types=";
/// The part that is 1 while a leaving member waits for the work of its runs.
const LINGERS: &str = "lingers=";
/// The part that is 1 while a member is flapping: its name has gone down repeatedly, and has not been steady for long enough since.
const FLAPS: &str = "flaps=";
/// The part with the kinds for which a member blames its own host, in the form of [`LOADS`].
const BLAMED: &str = "blamed=";
/// The part with the blamed kinds of which a child has failed on the member and then worked on another, in the form of [`LOADS`].
const CONFIRMED: &str = "confirmed=";
/// The part with the kinds that have worked on a member while its service version was being deployed, in the form of [`LOADS`]. It is
/// missing if there are none.
const PROVEN: &str = "proven=";
/// The part with the logical clock at which the member's service version appeared in the scope, in hexadecimal.
const APPEARED: &str = "appeared=";
/// The part with the number of moved children that wait on a member for their first permit, as eight hexadecimal digits.
const PERMITS: &str = "permits=";
/// The bytes that other parts leave for those that must fit.
const SPARE_BYTES: usize = 64;
/// An upper bound for the parts and later labels that do not grow with the kinds. Most of it is the name in [`PLACE`].
const OTHER_BYTES_MAX: usize = NAME_BYTES_MAX + 193;
/// A hash of the member's list of start-up children, if it has any.
const LIST: &str = "haulout:list";

/// The name of the member whose place this one has taken. It is empty while the member waits for a place.
const PLACE: &str = "haulout:place";

/// A hash of the id of one of the member's start-up children, if another service's child runs under that id.
const CONTESTED: &str = "haulout:contested";

/// The stage up to which a leaving member drains its children, while later stages have to wait.
const LEAVES: &str = "haulout:leaves";

/// What a member publishes about its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreLabel {
    /// The id of the store, or [`ID_UNKNOWN`](crate::proto::store::ID_UNKNOWN).
    pub id: u64,
    /// Whether the member has a lease, and so may own exclusive children.
    pub has_lease: bool,
    /// Whether it may hold changes from a member without the store, which the store has not confirmed.
    pub is_backfilling: bool,
    /// Whether its loads and saves fail, or have not worked again for long enough.
    pub is_failing: bool,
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

/// The labels that a record must have left for the reserved labels of a member with a store.
pub(crate) const LABELS_FOR_STORE: usize = 2;
/// The bytes that it must have left for them.
pub(crate) const BYTES_FOR_STORE: usize = 192;

impl MemberRecord {
    /// Publishes the member's store. Call after [`add_features`](Self::add_features), with room for [`LABELS_FOR_STORE`] and
    /// [`BYTES_FOR_STORE`].
    pub(crate) fn set_store(&mut self, store: StoreLabel) {
        let StoreLabel { id, has_lease, is_backfilling, is_failing } = store;
        let lease = if has_lease { '+' } else { '-' };
        let backfill = if is_backfilling { "b" } else { "" };
        let failing = if is_failing { "f" } else { "" };
        self.set_part(STORE, &format!("{id:016x}{lease}{backfill}{failing}"));
    }

    /// Publishes whether the member is draining on request, and not because it leaves. Without room for that, it looks like one that
    /// leaves.
    pub(crate) fn set_drained(&mut self, is_drained: bool) {
        let has_room = record_bytes(&self.version, &self.kinds, &self.labels) + 2 * DRAINED.len() <= RECORD_BYTES_MAX;
        if let Some((_, value)) = self.labels.iter_mut().find(|(name, _)| name == FEATURES) {
            let rest = value.trim_prefix(DRAINED);
            *value = if is_drained && has_room { format!("{DRAINED}{rest}") } else { rest.into() };
        }
    }

    /// Returns the value that [`set_drained`](Self::set_drained) has set.
    pub(crate) fn is_drained(&self) -> bool {
        self.draining && self.labels.iter().any(|(name, value)| name == FEATURES && value.starts_with(DRAINED))
    }

    /// Publishes whether this leaving member waits for the work of its runs, if there is room for that.
    pub(crate) fn set_lingering(&mut self, is_lingering: bool) {
        if is_lingering != self.is_lingering() {
            self.set_part_if_room(LINGERS, if is_lingering { "1" } else { "0" });
        }
    }

    /// Returns the value that [`set_lingering`](Self::set_lingering) has set.
    pub(crate) fn is_lingering(&self) -> bool {
        self.part(LINGERS) == Some("1")
    }

    /// Publishes whether the member is flapping, if there is room for that.
    pub(crate) fn set_flapping(&mut self, is_flapping: bool) {
        if is_flapping != self.is_flapping() {
            self.set_part_if_room(FLAPS, if is_flapping { "1" } else { "0" });
        }
    }

    /// Returns the value that [`set_flapping`](Self::set_flapping) has set.
    pub(crate) fn is_flapping(&self) -> bool {
        self.part(FLAPS) == Some("1")
    }

    /// Publishes when the first member with this service version has settled, if there is room for that. Call it only once.
    pub(crate) fn set_version_appeared(&mut self, clock: u64) {
        self.set_part_if_room(APPEARED, &format!("{clock:x}"));
    }

    /// Returns the value that [`set_version_appeared`](Self::set_version_appeared) has set, or else when this member has settled.
    pub(crate) fn version_appeared(&self) -> u64 {
        let inherited = self.part(APPEARED).and_then(|clock| u64::from_str_radix(clock, 16).ok());
        inherited.unwrap_or(self.joined)
    }

    /// Publishes how many moved children wait for their first permit of a shared rate, if there is room for that.
    pub(crate) fn set_permit_waiters(&mut self, count: u32) {
        self.set_part_if_room(PERMITS, &format!("{count:08x}"));
    }

    /// Returns the value that [`set_permit_waiters`](Self::set_permit_waiters) has set, if it has ever been called.
    pub(crate) fn permit_waiters(&self) -> Option<u32> {
        u32::from_str_radix(self.part(PERMITS)?, 16).ok()
    }

    /// Publishes what the member has concluded from the failures of each of its kinds, if there is room for that.
    pub(crate) fn set_host_blame(&mut self, blame: impl Fn(&Kind) -> HostBlame) {
        self.set_kinds_part(BLAMED, |kind| blame(kind) >= HostBlame::Suspected);
        self.set_kinds_part(CONFIRMED, |kind| blame(kind) == HostBlame::Confirmed);
    }

    /// Returns the value that [`set_host_blame`](Self::set_host_blame) has set for a kind.
    pub(crate) fn host_blame(&self, kind: &Kind) -> HostBlame {
        let is_in = |part| self.kinds_in(part).any(|listed| listed == kind);
        if is_in(CONFIRMED) {
            HostBlame::Confirmed
        } else if is_in(BLAMED) {
            HostBlame::Suspected
        } else {
            HostBlame::None
        }
    }

    /// Publishes which kinds have proved the member's service version, if any has and there is room for that.
    pub(crate) fn set_proven_kinds(&mut self, is_proven: impl Fn(&Kind) -> bool) {
        if self.kinds.iter().any(&is_proven) {
            self.set_kinds_part(PROVEN, is_proven);
        }
    }

    /// Whether [`set_proven_kinds`](Self::set_proven_kinds) has named a kind.
    #[cfg(feature = "runtime")]
    pub(crate) fn has_proven(&self, kind: &Kind) -> bool {
        self.kinds_in(PROVEN).any(|proven| proven == kind)
    }

    /// Returns the member's store.
    pub fn store(&self) -> Option<StoreLabel> {
        let (id, flags) = self.part(STORE)?.split_at_checked(16)?;
        Some(StoreLabel {
            id: u64::from_str_radix(id, 16).ok()?,
            has_lease: flags.contains('+'),
            is_backfilling: flags.contains('b'),
            is_failing: flags.contains('f'),
        })
    }

    /// Publishes which of the member's kinds use the store, if there is room for that.
    pub(crate) fn set_loading_kinds(&mut self, loads: impl Fn(&Kind) -> bool) {
        self.set_kinds_part(LOADS, loads);
    }

    /// Returns the kinds that the member has seen to use the store.
    pub(crate) fn loading_kinds(&self) -> impl Iterator<Item = &Kind> {
        self.kinds_in(LOADS)
    }

    /// Publishes which of the member's kinds are actors, if it has any and there is room for that.
    pub(crate) fn set_actor_kinds(&mut self, is_actor: impl Fn(&Kind) -> bool) {
        if self.kinds.iter().any(&is_actor) {
            self.set_kinds_part(ACTORS, is_actor);
        }
    }

    /// Returns the kinds that the member registers as actors.
    pub(crate) fn actor_kinds(&self) -> impl Iterator<Item = &Kind> {
        self.kinds_in(ACTORS)
    }

    fn set_kinds_part(&mut self, name: &str, is_listed: impl Fn(&Kind) -> bool) {
        let digit = |kinds: &[Kind]| kinds.iter().rev().fold(0, |bits, kind| bits << 1 | u32::from(is_listed(kind)));
        let digits: String = self.kinds.chunks(4).filter_map(|kinds| char::from_digit(digit(kinds), 16)).collect();
        self.set_part_if_room(name, &digits);
    }

    fn kinds_in(&self, name: &str) -> impl Iterator<Item = &Kind> {
        let digits = self.part(name).unwrap_or_default().chars().map(|digit| digit.to_digit(16).unwrap_or(0));
        let bits = digits.flat_map(|digit| (0..4).map(move |bit| digit >> bit & 1 == 1));
        self.kinds.iter().zip(bits).filter_map(|(kind, is_listed)| is_listed.then_some(kind))
    }

    /// Publishes which of the member's kinds are names of one type, if it has several types and there is room for that.
    pub(crate) fn set_types(&mut self, types: &[Vec<Kind>]) {
        if types.len() > 1 {
            self.set_part_if_room(TYPES, &self.describe_types(types));
        }
    }

    fn describe_types(&self, types: &[Vec<Kind>]) -> String {
        let pairs_of = |names: &Vec<Kind>| {
            let positions: Vec<_> = names.iter().filter_map(|kind| self.kinds.binary_search(kind).ok()).collect();
            positions.iter().skip(1).map(|at| format!("{at}:{}", positions[0])).collect::<Vec<_>>()
        };
        let pairs: Vec<String> = types.iter().flat_map(pairs_of).collect();
        pairs.join(";")
    }

    /// Returns a number for each of the member's kinds, which is the same for the names of one type. `None` if it has not said.
    pub(crate) fn types(&self) -> Option<Vec<usize>> {
        let pairs = self.part(TYPES)?;
        let mut types = Vec::from_iter(0..self.kinds.len());
        for pair in pairs.split_terminator(';') {
            let (at, first) = pair.split_once(':')?;
            let at: usize = at.parse().ok()?;
            *types.get_mut(at)? = first.parse().ok()?;
        }
        Some(types)
    }

    fn label(&self, name: &str) -> Option<&str> {
        self.labels.iter().find(|(label, _)| label == name).map(|(_, value)| value.as_str())
    }

    fn part(&self, name: &str) -> Option<&str> {
        self.label(FEATURES)?.split(',').find_map(|part| part.strip_prefix(name))
    }

    fn set_part(&mut self, name: &str, value: &str) {
        if let Some((_, features)) = self.labels.iter_mut().find(|(label, _)| label == FEATURES) {
            let (parts, flags) = features.rsplit_once(',').unwrap_or(("", features));
            let others = parts.split_terminator(',').filter(|part| !part.starts_with(name));
            let others: String = others.flat_map(|part| [part, ","]).collect();
            *features = format!("{others}{name}{value},{flags}");
        }
    }

    /// Whether the record has enough bytes left for all that its member may ever publish. Call it right after
    /// [`add_features`](Self::add_features).
    pub(crate) fn has_room_for_all_parts(&self, types: &[Vec<Kind>]) -> bool {
        let digits = self.kinds.len().div_ceil(4);
        let of_kinds = [LOADS, ACTORS, BLAMED, CONFIRMED, PROVEN].map(|name| name.len() + digits + 1);
        let of_types = TYPES.len() + self.describe_types(types).len() + 1;
        let needed = of_kinds.iter().sum::<usize>() + of_types + OTHER_BYTES_MAX + SPARE_BYTES;
        record_bytes(&self.version, &self.kinds, &self.labels) + needed <= RECORD_BYTES_MAX
    }

    /// Leaves the part out only in a record without [room for all](Self::has_room_for_all_parts), which its scope has reported.
    fn set_part_if_room(&mut self, name: &str, value: &str) {
        let needed = if self.part(name).is_some() { 0 } else { name.len() + value.len() + SPARE_BYTES };
        if record_bytes(&self.version, &self.kinds, &self.labels) + needed <= RECORD_BYTES_MAX {
            self.set_part(name, value);
        }
    }

    /// Adds a reserved label if the user's labels leave room for it. Returns whether it was added.
    fn add_reserved(&mut self, name: &str, value: &str) -> bool {
        self.labels.push((name.into(), value.into()));
        if self.is_too_large() {
            self.labels.pop();
            return false;
        }
        true
    }

    /// Adds the labels that every record needs. `list` is the hash of the member's start-up children. The caller checks that they fit.
    pub(crate) fn add_features(&mut self, protocol_number: u16, has_quarantine: bool, list: u64) {
        if list != 0 {
            self.labels.push((LIST.into(), format!("{list:016x}")));
        }
        let flags = if has_quarantine { QUARANTINE } else { 0 };
        self.labels.push((FEATURES.into(), format!("{PROTOCOL}{protocol_number},{flags:07x}")));
    }

    /// Returns the member's protocol number, if it has published one.
    pub(crate) fn protocol_number(&self) -> Option<u16> {
        self.part(PROTOCOL)?.parse().ok()
    }

    /// Returns the member's flags.
    fn flags(&self) -> u32 {
        let digits = self.label(FEATURES).and_then(|features| features.rsplit(',').next());
        digits.and_then(|digits| u32::from_str_radix(digits, 16).ok()).unwrap_or(0)
    }

    /// Whether the member tries children apart that may have ended a process.
    pub(crate) fn has_quarantine(&self) -> bool {
        self.flags() & QUARANTINE != 0
    }

    /// Returns the hash of the member's start-up children, or 0 if it has none.
    pub fn list(&self) -> u64 {
        self.hash_in(LIST).unwrap_or(0)
    }

    /// Sets the member whose place this one has taken. An empty name means that it is waiting for a place. Returns whether the label fit.
    pub fn set_place(&mut self, place: Option<&str>) -> bool {
        self.labels.retain(|(name, _)| name != PLACE);
        match place {
            Some(place) => self.add_reserved(PLACE, place),
            None => true,
        }
    }

    /// Returns the value that [`set_place`](Self::set_place) has set.
    pub fn place(&self) -> Option<&str> {
        self.label(PLACE)
    }

    /// Announces that another service's child runs under the id of a start-up child. `hash` is the hash of that id.
    pub fn add_contested(&mut self, hash: u64) {
        self.add_reserved(CONTESTED, &format!("{hash:016x}"));
    }

    /// Returns the hash that [`add_contested`](Self::add_contested) has added, if any.
    pub fn contested(&self) -> Option<u64> {
        self.hash_in(CONTESTED)
    }

    /// Sets the stage up to which this node drains its children, or `None` for all stages. If the label does not fit, other members ask for
    /// all children and are told to wait.
    pub fn set_leave_stage(&mut self, stage: Option<i8>) {
        self.labels.retain(|(label, _)| label != LEAVES);
        if let Some(stage) = stage {
            self.add_reserved(LEAVES, &stage.to_string());
        }
    }

    /// Returns the stage up to which the member drains its children, or `None` for all stages.
    pub fn leave_stage(&self) -> Option<i8> {
        self.label(LEAVES)?.parse().ok()
    }

    fn hash_in(&self, name: &str) -> Option<u64> {
        u64::from_str_radix(self.label(name)?, 16).ok()
    }

    /// Iterates over all labels but the one with the flags and the parts.
    pub(crate) fn labels_but_features(&self) -> impl Iterator<Item = &(String, String)> {
        self.labels.iter().filter(|(name, _)| name != FEATURES)
    }

    /// Iterates over the labels that the user has set.
    pub fn labels_of_user(&self) -> impl Iterator<Item = &(String, String)> {
        self.labels.iter().filter(|(name, _)| !name.starts_with(RESERVED))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::member_record;

    /// Goal: reserved labels reach other members and are hidden from users.
    #[test]
    fn users_do_not_see_reserved_labels() {
        for has_quarantine in [true, false] {
            let mut record = member_record();
            record.labels = vec![("zone".into(), "b".into())];
            record.add_features(2, has_quarantine, 7);
            assert_eq!((record.protocol_number(), record.list()), (Some(2), 7));
            assert_eq!(record.has_quarantine(), has_quarantine);
            assert_eq!(record.labels_of_user().count(), 1);

            for stage in [Some(-1), Some(3), None] {
                record.set_leave_stage(stage);
                assert_eq!((record.leave_stage(), record.labels_of_user().count()), (stage, 1));
            }
        }
    }

    /// Goal: members of adjacent releases find each other's number and quarantine. Method: the texts that this release and 0.2.0 publish.
    #[test]
    fn the_features_label_keeps_its_form() {
        for (has_quarantine, written, of_previous) in
            [(true, "protocol=3,0000800", "protocol=2,00fffff"), (false, "protocol=3,0000000", "protocol=2,00ff7ff")]
        {
            let mut record = MemberRecord { labels: Vec::new(), ..member_record() };
            record.add_features(3, has_quarantine, 0);
            assert_eq!(record.labels, [(FEATURES.into(), written.into())]);

            record.labels = vec![(FEATURES.into(), of_previous.into())];
            assert_eq!((record.protocol_number(), record.has_quarantine()), (Some(2), has_quarantine));
        }
    }

    /// Goal: the parts of the label do not disturb each other, whatever their order. Method: all of them are set twice and read back.
    #[test]
    fn the_parts_of_the_features_label_are_independent() {
        let kinds = ["a", "b", "c", "d", "e"].map(|name| Kind::new(name).unwrap());
        let mut record = MemberRecord { kinds: kinds.to_vec(), draining: true, ..member_record() };
        record.add_features(2, true, 0);
        assert_eq!((record.types(), record.loading_kinds().count()), (None, 0));
        assert_eq!(record.version_appeared(), record.joined);
        record.set_version_appeared(0xab);
        for is_set in [true, false] {
            let store = StoreLabel { id: 0xbf, has_lease: is_set, is_backfilling: !is_set, is_failing: is_set };
            record.set_store(store);
            record.set_drained(is_set);
            record.set_lingering(is_set);
            record.set_flapping(is_set);
            let blame = if is_set { HostBlame::Confirmed } else { HostBlame::Suspected };
            record.set_host_blame(|kind| if *kind == kinds[4] { blame } else { HostBlame::None });
            record.set_loading_kinds(|kind| kinds[..2].contains(kind) || is_set && *kind == kinds[4]);
            record.set_types(&[vec![kinds[3].clone(), kinds[0].clone()], vec![kinds[1].clone()]]);
            assert_eq!((record.store(), record.is_drained()), (Some(store), is_set));
            assert_eq!((record.is_lingering(), record.is_flapping()), (is_set, is_set));
            assert_eq!((record.host_blame(&kinds[0]), record.host_blame(&kinds[4])), (HostBlame::None, blame));
            assert_eq!(record.loading_kinds().count(), 2 + usize::from(is_set));
            assert_eq!(record.version_appeared(), 0xab);
            assert_eq!(record.types(), Some(vec![3, 1, 2, 3, 4]));
            assert_eq!((record.protocol_number(), record.flags()), (Some(2), QUARANTINE));
        }
    }

    /// Goal: no part is left out of a record that was said to have room. Method: the fullest such record gets the longest value of each.
    #[test]
    fn a_record_with_room_loses_no_part() {
        let kinds: Vec<Kind> = (100..300).map(|number| Kind::new(format!("k{number}")).unwrap()).collect();
        let types: Vec<Vec<Kind>> = kinds.chunks(2).map(<[Kind]>::to_vec).collect();
        let filled = |bytes: usize| {
            let labels = vec![("filler".to_owned(), "x".repeat(bytes))];
            let mut record = MemberRecord { kinds: kinds.clone(), labels, draining: true, ..member_record() };
            record.add_features(2, true, 1);
            record
        };
        let sizes = Vec::from_iter(0..RECORD_BYTES_MAX);
        let too_many = sizes.partition_point(|bytes| filled(*bytes).has_room_for_all_parts(&types));
        assert!((5_000..7_000).contains(&too_many), "{too_many}");

        let mut record = filled(too_many - 1);
        let place = "p".repeat(NAME_BYTES_MAX);
        let store = StoreLabel { id: u64::MAX, has_lease: true, is_backfilling: true, is_failing: true };
        record.set_place(Some(&place));
        record.add_contested(7);
        record.set_leave_stage(Some(i8::MIN));
        record.set_store(store);
        record.set_drained(true);
        record.set_types(&types);
        record.set_actor_kinds(|_| true);
        record.set_loading_kinds(|_| true);
        record.set_host_blame(|_| HostBlame::Confirmed);
        record.set_version_appeared(u64::MAX - 1);
        record.set_flapping(true);
        record.set_lingering(true);
        record.set_permit_waiters(u32::MAX);

        assert!(!record.is_too_large());
        assert_eq!(record.permit_waiters(), Some(u32::MAX));
        assert_eq!((record.place(), record.contested()), (Some(&*place), Some(7)));
        assert_eq!((record.leave_stage(), record.store()), (Some(i8::MIN), Some(store)));
        assert!(record.is_drained() && record.is_flapping() && record.is_lingering() && record.types().is_some());
        assert_eq!((record.actor_kinds().count(), record.loading_kinds().count()), (200, 200));
        assert_eq!((record.host_blame(&kinds[199]), record.version_appeared()), (HostBlame::Confirmed, u64::MAX - 1));
    }
}
