//! The capabilities of a member, and the other parts of its record that were added after 0.1.0.
//!
//! They are stored as reserved labels, because 0.1.0 passes labels on unchanged but would reject a record with an extra field.

use serde::{Deserialize, Serialize};

use super::records::{MemberRecord, RECORD_BYTES_MAX, record_bytes};
use crate::spec::{EXCLUSIVE, KEEP_STATE, Kind, NAME_BYTES_MAX, ON_DEMAND, SUSPENDED, Spec};

/// The prefix of reserved labels. Users can neither see them nor select by them.
const RESERVED: &str = "haulout:";
/// One label with this name for each capability that 0.1.1 knows.
const CAN: &str = "haulout:can";
/// All later capabilities, as a hexadecimal bit set with bit 0 for the first of them. Unknown bits are ignored. In front of it are
/// parts like `name=value,`, of which unknown ones are ignored too, and in front of all [`DRAINED`] if the member is drained.
const FEATURES: &str = "haulout:features";
const DRAINED: &str = "drained,";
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

/// A feature that older versions lack. Add new variants at the end, because their order is part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capability {
    /// Reads arguments that include field names.
    NamedArguments,
    /// Keeps start-up children in line with the members' lists.
    FollowedLists,
    /// Transfers state in chunks, with flow control, and reports state that was lost.
    StateTransfer,
    /// Reads the encoding in which every value arrives exactly as it was written.
    ExactValues,
    /// Reports on request whether its connections for calls are being served, and when a request has been taken.
    CallChecks,
    /// Starts children that a call waits for in extra start slots.
    StartReserve,
    /// Runs on-demand children, and starts them for clients.
    OnDemand,
    /// Answers requests with streams, and relays those to clients.
    Streams,
    /// Answers the requests of operators, and passes the metadata of a request to its child.
    Admin,
    /// Refuses an on-demand call that is for another kind than its child.
    KindChecks,
    /// Answers the wake calls that announce durable messages.
    WakeCalls,
    /// Regards a member that lingers as the owner of the on-demand children that no other member may own.
    Lingering,
    /// Exchanges evidence of downs, regards a flapping member as a reserve, and spreads a group regardless of its declines.
    Evidence,
    /// Tries children apart that may have ended a process. A node lacks it if the user has turned the quarantine off.
    Quarantine,
    /// Tries suspects together on new processes while a deploy may be the cause, and takes convictions back after other crashes.
    LenientTrials,
    /// Knows the error for an overload, and takes the deadlines of the calls that wait for a start.
    Shedding,
    /// Sends its claims on a child directly to the members that follow it.
    Followers,
    /// Knows suspended children, and follows the preferences of moved ones.
    Overrides,
    /// Refuses no calls in front of a full inbox whose node has shedding off.
    OptionalShedding,
    /// Counts a child that has moved to it with its old load, until that shows.
    OldLoads,
    /// Reads the preference of a child that waits for its node as the name of a node.
    MovesByName,
    /// Knows that an unused actor may stay on a member that does not own it, and end with that member's leave.
    ParkedActors,
}

impl Capability {
    /// The newest capability.
    const LAST: Capability = Capability::ParkedActors;
    /// The newest capability of each release from 0.1.1 on. A release adds its entry here.
    const LAST_OF_RELEASES: [Capability; 8] = [
        Capability::FollowedLists,
        Capability::Admin,
        Capability::WakeCalls,
        Capability::WakeCalls,
        Capability::Lingering,
        Capability::Quarantine,
        Capability::Overrides,
        Capability::MovesByName,
    ];
    /// The capabilities of 0.1.1 with their label values, which must never change.
    const LABELLED: [(Capability, &str); 2] =
        [(Capability::NamedArguments, "named-arguments"), (Capability::FollowedLists, "followed-lists")];
}

/// A set of capabilities. A handshake carries it as a bit set, in which unknown bits are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities(u32);

impl Capabilities {
    /// All capabilities of this version.
    pub const ALL: Capabilities = Capabilities((2 << Capability::LAST as u8) - 1);
    /// The capabilities of 0.1.1.
    pub const V0_1_1: Capabilities = Capabilities((1 << Capability::LABELLED.len()) - 1);

    /// Returns the capabilities of the release 0.1.`patch`, or `None` if that is not an earlier release.
    pub fn of_release(patch: u8) -> Option<Capabilities> {
        let Some(index) = patch.checked_sub(1) else { return Some(Capabilities::default()) };
        let last = Capability::LAST_OF_RELEASES.get(usize::from(index))?;
        Some(Capabilities((2 << *last as u8) - 1))
    }

    /// Whether the set contains a capability.
    pub const fn has(self, capability: Capability) -> bool {
        self.0 & (1 << capability as u8) != 0
    }

    /// Returns the intersection of two sets.
    #[must_use]
    pub const fn and(self, other: Capabilities) -> Capabilities {
        Capabilities(self.0 & other.0)
    }

    /// Whether the member understands child options in a node selector. This has no label of its own, because it came in the same version
    /// as `FollowedLists` and the number of labels is limited.
    pub const fn knows_options(self) -> bool {
        self.has(Capability::FollowedLists)
    }

    /// Whether the member can run a child with the options of this spec. Always `false` for an option that this version does not know.
    pub(crate) fn knows_options_of(self, spec: &Spec) -> bool {
        // An exclusive child also needs a lease, which only members that know the option have.
        let knows = |option: &str| match option {
            EXCLUSIVE => true,
            KEEP_STATE => self.has(Capability::StateTransfer),
            ON_DEMAND => self.has(Capability::OnDemand),
            _ => option.starts_with(SUSPENDED) && self.has(Capability::Overrides),
        };
        !spec.has_options() || self.knows_options() && spec.shared_options().all(knows)
    }

    /// Returns the set without this capability.
    #[must_use]
    pub const fn without(self, capability: Capability) -> Capabilities {
        Capabilities(self.0 & !(1 << capability as u8))
    }
}

/// What a member publishes about its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreLabel {
    /// The id of the store, or [`ID_UNKNOWN`](crate::proto::store::ID_UNKNOWN).
    pub id: u64,
    /// Whether the member has a lease, and so may own exclusive children.
    pub has_lease: bool,
    /// Whether it may hold changes from a member without the store, which the store has not confirmed.
    pub is_backfilling: bool,
    /// Whether its loads and saves fail, or have not worked again for long enough. 0.1.2 never says so.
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

/// The labels that a record must have left for the capabilities and the store of a member.
pub(crate) const LABELS_FOR_STORE: usize = 4;
/// The bytes that it must have left for them.
pub(crate) const BYTES_FOR_STORE: usize = 192;

impl MemberRecord {
    /// Publishes the member's store. Call after [`add_capabilities`](Self::add_capabilities), with room for [`LABELS_FOR_STORE`] and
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
            let rest = value.strip_prefix(DRAINED).unwrap_or(value);
            *value = if is_drained && has_room { format!("{DRAINED}{rest:0>7}") } else { rest.into() };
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
            let (parts, bits) = features.rsplit_once(',').unwrap_or(("", features));
            let others = parts.split_terminator(',').filter(|part| !part.starts_with(name));
            let others: String = others.flat_map(|part| [part, ","]).collect();
            *features = format!("{others}{name}{value},{bits:0>7}");
        }
    }

    /// Whether the record has enough bytes left for all that its member may ever publish. Call it before the first part is set.
    pub(crate) fn has_room_for_all_parts(&self, types: &[Vec<Kind>]) -> bool {
        let digits = self.kinds.len().div_ceil(4);
        let of_kinds = [LOADS, ACTORS, BLAMED, CONFIRMED].map(|name| name.len() + digits + 1);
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

    /// Announces this node's capabilities and the hash of its start-up children. Returns whether all labels fit. For any that don't, other
    /// members treat the node like 0.1.0.
    pub fn add_capabilities(&mut self, mut capabilities: Capabilities, list: u64) -> bool {
        let wanted = capabilities;
        if capabilities.has(Capability::FollowedLists) && list != 0 {
            let is_added = self.add_reserved(LIST, &format!("{list:016x}"));
            if !is_added {
                capabilities = capabilities.without(Capability::FollowedLists);
            }
        }
        for (capability, value) in Capability::LABELLED {
            if capabilities.has(capability) {
                self.add_reserved(CAN, value);
            }
        }

        // The later capabilities build on those of 0.1.1.
        let later = capabilities.0 >> Capability::LABELLED.len();
        if later != 0 && self.capabilities() == Capabilities::V0_1_1 {
            self.add_reserved(FEATURES, &format!("{later:x}"));
        }
        self.capabilities() == wanted
    }

    /// Returns the member's capabilities.
    pub fn capabilities(&self) -> Capabilities {
        // A later version may have more bits than fit here. The last digits hold the known ones.
        let digits = self.label(FEATURES).and_then(|value| value.get(value.len().saturating_sub(7)..));
        let later = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok()).unwrap_or(0);

        let mut bits = later << Capability::LABELLED.len();
        for (capability, label) in Capability::LABELLED {
            if self.labels.iter().any(|(name, value)| name == CAN && value == label) {
                bits |= 1 << capability as u8;
            }
        }
        Capabilities(bits).and(Capabilities::ALL)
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

    /// Iterates over all labels but the one with the later capabilities, the store and the other parts.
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
    use crate::proto::crdt::records::LABELS_MAX;
    use crate::proto::testing::member_record;

    /// Goal: capabilities reach other members and are hidden from users. Method: a record with one user label, and one with so many that no
    /// other label fits.
    #[test]
    fn capabilities_are_labels_that_users_do_not_see() {
        let mut record = member_record();
        record.labels = vec![("zone".into(), "b".into())];
        record.add_capabilities(Capabilities::ALL, 7);
        assert_eq!((record.capabilities(), record.list()), (Capabilities::ALL, 7));
        assert_eq!(record.labels_of_user().count(), 1);
        assert!(!record.is_too_large());

        for stage in [Some(-1), Some(3), None] {
            record.set_leave_stage(stage);
            assert_eq!((record.leave_stage(), record.labels_of_user().count()), (stage, 1));
        }

        record.labels = (0..LABELS_MAX).map(|n| (n.to_string(), String::new())).collect();
        record.add_capabilities(Capabilities::ALL, 7);
        assert_eq!((record.capabilities(), record.labels.len()), (Capabilities::default(), LABELS_MAX));
        // A node that can't announce its list does not claim to follow lists.
        record.labels.pop();
        record.add_capabilities(Capabilities::ALL.without(Capability::NamedArguments), 7);
        assert_eq!((record.capabilities(), record.list()), (Capabilities::default(), 7));
    }

    /// Goal: the simulator can play every earlier release, with the bits that it has really sent.
    #[test]
    fn each_release_has_its_capabilities() {
        let this_patch: u8 = env!("CARGO_PKG_VERSION_PATCH").parse().unwrap();
        let bits: Vec<u32> = (0..this_patch).map(|patch| Capabilities::of_release(patch).unwrap().0).collect();
        assert_eq!(bits, [0, 0x3, 0x1ff, 0x7ff, 0x7ff, 0xfff, 0x3fff, 0x3_ffff, 0x1f_ffff]);
        assert_eq!(Capabilities::of_release(this_patch), None);
    }

    /// Goal: the parts of the label do not disturb each other, whatever their order. Method: all of them are set twice and read back.
    #[test]
    fn the_parts_of_the_features_label_are_independent() {
        let kinds = ["a", "b", "c", "d", "e"].map(|name| Kind::new(name).unwrap());
        let mut record = MemberRecord { kinds: kinds.to_vec(), draining: true, ..member_record() };
        record.add_capabilities(Capabilities::ALL, 0);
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
            assert_eq!((record.types(), record.capabilities()), (Some(vec![3, 1, 2, 3, 4]), Capabilities::ALL));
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
            record.add_capabilities(Capabilities::ALL, 1);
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

    /// Goal: capabilities after 0.1.1 share one label, and a later version can add more. Method: room for all but that label; then a value
    /// with more bits than this version knows.
    #[test]
    fn later_capabilities_share_one_label() {
        let mut record = member_record();
        record.labels = (2..LABELS_MAX).map(|n| (n.to_string(), String::new())).collect();
        assert!(!record.add_capabilities(Capabilities::ALL, 0));
        assert_eq!(record.capabilities(), Capabilities::V0_1_1);

        record.labels[0] = (FEATURES.into(), "ffffffffffffffffffffffffffffff".into());
        assert_eq!(record.capabilities(), Capabilities::ALL);
        record.labels[0].1 = "1".into();
        assert!(
            record.capabilities().has(Capability::StateTransfer) && !record.capabilities().has(Capability::ExactValues)
        );
    }
}
