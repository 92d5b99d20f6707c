//! Writes and reads member records in the form of 0.2.0, in which most facts are text in reserved labels.
//!
//! That form has room for 16 labels and 8 KiB, including the reserved labels. A record that does not fit is sent in the tagged form, which
//! 0.2.0 can't read. So while a member runs 0.2.0, each node [fits](fit_record) its own record, and leaves out what 0.2.0 would leave out.

use std::fmt::{self, Write as _};
use std::sync::Arc;

use bytes::Bytes;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::proto::crdt::member_record::{LABELS_MAX, RECORD_BYTES_MAX, record_bytes};
use crate::proto::crdt::{KindSet, MemberRecord, MemberStore, Place};
use crate::proto::wire::tagged::{Tagged, fields_above};
use crate::spec::Kind;

/// The bytes of version, kinds and labels that always leave room for the essential facts. 0.2.0 has the same limit, and chooses the kinds
/// of periodic jobs by it.
#[cfg(any(test, feature = "runtime"))]
pub(crate) const USER_BYTES_MAX: usize = 8_000;

/// The hash of the start-up children.
const LIST: &str = "haulout:list";
/// The name of the place, which is empty while the member waits for one.
const PLACE: &str = "haulout:place";
const CONTESTED: &str = "haulout:contested";
const LEAVES: &str = "haulout:leaves";
/// Parts like `name=value,`, of which 0.2.0 ignores the unknown ones, and then flags in hexadecimal. [`DRAINED`] is in front of all.
const FEATURES: &str = "haulout:features";
const DRAINED: &str = "drained,";
/// The only flag that 0.2.0 reads from a member with a protocol number.
const QUARANTINE: u32 = 1 << 11;
/// The last tag of a fact that 0.2.0 knows. Later fields are in the part `tagged`, which 0.2.0 passes on.
const LAST_TAG: u16 = 27;

/// What follows the name in a record of 0.2.0. No member has the empty name, so that name marks the tagged form.
#[derive(Clone, Serialize, Deserialize)]
struct Body {
    weight: u16,
    kinds: Vec<Kind>,
    labels: Vec<(String, String)>,
    version: String,
    settled: bool,
    joined: u64,
    draining: bool,
    left: bool,
}

impl Serialize for MemberRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let body = write(self);
        let is_whole = !self.name.is_empty() && read(self.name.clone(), body.clone()) == *self;
        if is_whole {
            (&self.name, body).serialize(serializer)
        } else {
            ("", Bytes::from(self.to_fields())).serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for MemberRecord {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(2, EitherForm)
    }
}

struct EitherForm;

impl<'de> Visitor<'de> for EitherForm {
    type Value = MemberRecord;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a member record")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<MemberRecord, A::Error> {
        let ends_early = || A::Error::custom("a member record ends early");
        let name: Arc<str> = parts.next_element()?.ok_or_else(ends_early)?;
        if name.is_empty() {
            let fields: Bytes = parts.next_element()?.ok_or_else(ends_early)?;
            return MemberRecord::default().with_fields(&fields).ok_or_else(ends_early);
        }
        Ok(read(name, parts.next_element()?.ok_or_else(ends_early)?))
    }
}

/// Leaves out the facts for which the form of 0.2.0 has no room, so that the members of both releases know the same.
pub(crate) fn fit_record(record: &MemberRecord) -> MemberRecord {
    read(record.name.clone(), write(record))
}

/// Whether the form of 0.2.0 has room for the facts without which no member could work beside this one.
pub(crate) fn has_room_for_essentials(record: &MemberRecord) -> bool {
    let longest = |store| MemberStore { is_backfilling: true, is_failing: true, ..store };
    Labels::with_essentials(&MemberRecord { store: record.store.map(longest), ..record.clone() }).fit()
}

/// The labels of a record while they are written.
struct Labels<'a> {
    record: &'a MemberRecord,
    /// All but [`FEATURES`].
    plain: Vec<(String, String)>,
    features: String,
}

impl<'a> Labels<'a> {
    fn with_essentials(record: &'a MemberRecord) -> Self {
        let mut plain = record.labels.clone();
        if record.startup_hash != 0 {
            plain.push((LIST.into(), format!("{:016x}", record.startup_hash)));
        }
        let store = record.store.map(|store| format!("store={},", store_text(store))).unwrap_or_default();
        let flags = if record.has_quarantine { QUARANTINE } else { 0 };
        Labels { record, plain, features: format!("protocol={},{store}{flags:07x}", record.protocol) }
    }

    fn fit(&self) -> bool {
        let bytes = record_bytes(&self.record.version, &self.record.kinds, &self.plain);
        self.plain.len() < LABELS_MAX && bytes + FEATURES.len() + self.features.len() + 2 <= RECORD_BYTES_MAX
    }

    /// Adds a label, if there is room for it.
    fn add_label(&mut self, name: &str, value: Option<String>) {
        let Some(value) = value else { return };
        self.plain.push((name.into(), value));
        if !self.fit() {
            self.plain.pop();
        }
    }

    /// Puts a text in front of the parts, if there is room for it.
    fn prepend(&mut self, text: &str) {
        let at = if self.features.starts_with(DRAINED) { DRAINED.len() } else { 0 };
        self.features.insert_str(at, text);
        if !self.fit() {
            self.features.drain(at..at + text.len());
        }
    }

    fn add_part(&mut self, name: &str, value: Option<String>) {
        if let Some(value) = value {
            self.prepend(&format!("{name}={value},"));
        }
    }

    /// Adds a set as one hexadecimal digit for every four kinds.
    fn add_kinds(&mut self, name: &str, set: &KindSet) {
        let bit = |first: usize, offset: usize| u32::from(set.has_position(first + offset)) << offset;
        let digit = |first| char::from_digit((0..4).map(|offset| bit(first, offset)).sum(), 16);
        let digits = || (0..self.record.kinds.len()).step_by(4).filter_map(digit).collect();
        self.add_part(name, (!set.is_empty()).then(digits));
    }
}

/// Returns the record in the form of 0.2.0, with as many facts as fit. Those that decide who owns a child come first.
fn write(record: &MemberRecord) -> Body {
    let MemberRecord { weight, settled, joined, draining, left, .. } = *record;
    let body = |labels| {
        let kinds = record.kinds.clone();
        Body { weight, kinds, labels, version: record.version.clone(), settled, joined, draining, left }
    };
    // The record of an outdated member has kept its reserved labels.
    if record.protocol == 0 {
        return body(record.labels.clone());
    }

    let mut labels = Labels::with_essentials(record);
    let place = match &record.place {
        Place::Own => None,
        Place::Wanted => Some(String::new()),
        Place::Taken(name) => Some(name.to_string()),
    };
    labels.add_label(PLACE, place);
    if record.is_drained {
        labels.prepend(DRAINED);
    }
    labels.add_kinds("actors", &record.actors);
    labels.add_part("lingers", record.is_lingering.then(|| "1".into()));
    labels.add_part("flaps", record.is_flapping.then(|| "1".into()));
    labels.add_label(LEAVES, record.leave_stage.map(|stage| stage.to_string()));
    labels.add_part("appeared", record.version_appeared.map(|clock| format!("{clock:x}")));
    labels.add_part("permits", record.permit_waiters.map(|count| format!("{count:08x}")));
    labels.add_part("types", record.aliases.as_deref().map(aliases_text));
    labels.add_kinds("loads", &record.loading);
    labels.add_kinds("blamed", &record.blamed);
    labels.add_kinds("confirmed", &record.confirmed);
    labels.add_kinds("proven", &record.proven);
    labels.add_label(CONTESTED, record.contested.map(|hash| format!("{hash:016x}")));
    let later = fields_above(&record.to_fields(), LAST_TAG);
    labels.add_part("tagged", (!later.is_empty()).then(|| hex_text(&later)));

    labels.plain.push((FEATURES.into(), labels.features));
    body(labels.plain)
}

fn store_text(MemberStore { id, has_lease, is_backfilling, is_failing }: MemberStore) -> String {
    let lease = if has_lease { '+' } else { '-' };
    let backfill = if is_backfilling { "b" } else { "" };
    let failing = if is_failing { "f" } else { "" };
    format!("{id:016x}{lease}{backfill}{failing}")
}

fn aliases_text(aliases: &[(u16, u16)]) -> String {
    Vec::from_iter(aliases.iter().map(|(position, first)| format!("{position}:{first}"))).join(";")
}

fn hex_text(bytes: &[u8]) -> String {
    let mut text = String::new();
    for byte in bytes {
        _ = write!(text, "{byte:02x}");
    }
    text
}

/// Returns what a record in the form of 0.2.0 says. A part that can't be read counts as missing.
fn read(name: Arc<str>, body: Body) -> MemberRecord {
    let Body { weight, kinds, labels, version, settled, joined, draining, left } = body;
    let label = |name: &str| labels.iter().find(|(label, _)| label == name).map(|(_, value)| value.as_str());
    let features = label(FEATURES).unwrap_or_default();
    let part = |name: &str| features.split(',').find_map(|part| part.strip_prefix(name)?.strip_prefix('='));
    let number = |text: Option<&str>| u64::from_str_radix(text?, 16).ok();
    let kind_set = |name| kinds_of(part(name).unwrap_or_default(), kinds.len());
    let later = part("tagged").and_then(bytes_of).map(|fields| fields_above(&fields, LAST_TAG)).unwrap_or_default();

    let mut record = MemberRecord {
        name,
        weight,
        version,
        settled,
        joined,
        draining,
        left,
        protocol: part("protocol").and_then(|number| number.parse().ok()).unwrap_or(0),
        has_quarantine: number(features.rsplit(',').next()).is_some_and(|flags| flags & u64::from(QUARANTINE) != 0),
        store: part("store").and_then(store_of),
        startup_hash: number(label(LIST)).unwrap_or(0),
        contested: number(label(CONTESTED)),
        place: match label(PLACE) {
            None => Place::Own,
            Some("") => Place::Wanted,
            Some(name) => Place::Taken(name.into()),
        },
        is_drained: features.starts_with(DRAINED),
        leave_stage: label(LEAVES).and_then(|stage| stage.parse().ok()),
        is_lingering: part("lingers") == Some("1"),
        is_flapping: part("flaps") == Some("1"),
        version_appeared: number(part("appeared")),
        permit_waiters: number(part("permits")).and_then(|count| count.try_into().ok()),
        aliases: part("types").and_then(aliases_of),
        actors: kind_set("actors"),
        loading: kind_set("loads"),
        blamed: kind_set("blamed"),
        confirmed: kind_set("confirmed"),
        proven: kind_set("proven"),
        ..MemberRecord::default().with_fields(&later).unwrap_or_default()
    };
    record.kinds = kinds;
    record.labels = labels;
    // 0.2.0 tells the releases without a protocol number apart by their flags, so their labels are passed on as they are.
    if record.protocol != 0 {
        record.labels.retain(|(name, _)| ![FEATURES, LIST, PLACE, CONTESTED, LEAVES].contains(&name.as_str()));
    }
    record
}

fn store_of(text: &str) -> Option<MemberStore> {
    let (id, flags) = text.split_at_checked(16)?;
    Some(MemberStore {
        id: u64::from_str_radix(id, 16).ok()?,
        has_lease: flags.contains('+'),
        is_backfilling: flags.contains('b'),
        is_failing: flags.contains('f'),
    })
}

fn aliases_of(text: &str) -> Option<Vec<(u16, u16)>> {
    let pair_of = |pair: &str| {
        let (position, first) = pair.split_once(':')?;
        Some((position.parse().ok()?, first.parse().ok()?))
    };
    text.split_terminator(';').map(pair_of).collect()
}

fn kinds_of(digits: &str, count: usize) -> KindSet {
    let digit_at = |index: usize| char::from(*digits.as_bytes().get(index)?).to_digit(16);
    KindSet::of_positions(count, |position| {
        digit_at(position / 4).is_some_and(|digit| digit >> (position % 4) & 1 == 1)
    })
}

fn bytes_of(hex: &str) -> Option<Vec<u8>> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::crdt::UnknownFields;
    use crate::spec::NAME_BYTES_MAX;

    fn kinds(count: usize) -> Vec<Kind> {
        (100..100 + count).map(|number| Kind::new(format!("k{number}")).unwrap()).collect()
    }

    fn labels(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect()
    }

    /// Returns a record in which every field has another value than its default.
    fn with_all_facts(kinds: Vec<Kind>, labels: Vec<(String, String)>) -> MemberRecord {
        let set = |positions: &[usize]| KindSet::of_positions(kinds.len(), |position| positions.contains(&position));
        MemberRecord {
            name: "a".into(),
            weight: 100,
            labels,
            version: "7".into(),
            settled: true,
            joined: 9,
            draining: true,
            left: true,
            protocol: 2,
            has_quarantine: true,
            store: Some(MemberStore { id: 0xbf, has_lease: true, is_backfilling: false, is_failing: true }),
            startup_hash: 0x11,
            contested: Some(0x22),
            place: Place::Taken("b".into()),
            is_drained: true,
            leave_stage: Some(-1),
            is_lingering: true,
            is_flapping: true,
            version_appeared: Some(0xab),
            permit_waiters: Some(3),
            aliases: Some(vec![(0, 3), (1, 3)]),
            actors: set(&[0]),
            loading: set(&[0, 1, 4]),
            blamed: set(&[3, 4]),
            confirmed: set(&[4]),
            proven: set(&[2]),
            unknown: UnknownFields::default(),
            kinds,
        }
    }

    fn sent(record: &MemberRecord) -> MemberRecord {
        postcard::from_bytes(&postcard::to_vec(record).unwrap()).unwrap()
    }

    /// Returns what 0.2.0 gets, if it can decode the record and accepts its size.
    fn sent_to_previous(record: &MemberRecord) -> Option<Body> {
        let (name, body): (String, Body) = postcard::from_bytes(&postcard::to_vec(record).unwrap()).ok()?;
        let bytes = record_bytes(&body.version, &body.kinds, &body.labels);
        (!name.is_empty() && body.labels.len() <= LABELS_MAX && bytes <= RECORD_BYTES_MAX).then_some(body)
    }

    /// Goal: both releases read the same facts. Method: the labels that 0.2.0 writes for all facts, and those that this release writes.
    #[test]
    fn each_fact_has_the_text_of_the_previous_release() {
        let record = with_all_facts(kinds(5), labels(&[("zone", "b")]));
        let with_features = |features| {
            labels(&[
                ("zone", "b"),
                ("haulout:list", "0000000000000011"),
                ("haulout:place", "b"),
                ("haulout:leaves", "-1"),
                ("haulout:contested", "0000000000000022"),
                ("haulout:features", features),
            ])
        };
        let ours = "drained,proven=40,confirmed=01,blamed=81,loads=31,types=0:3;1:3,permits=00000003,appeared=ab,flaps=1,lingers=1,\
                    actors=10,protocol=2,store=00000000000000bf+f,0000800";
        let theirs = "drained,protocol=2,types=0:3;1:3,actors=10,appeared=ab,store=00000000000000bf+f,loads=31,blamed=81,confirmed=01,\
                      proven=40,flaps=1,lingers=1,permits=00000003,00fffff";
        let body = sent_to_previous(&record).unwrap();
        assert_eq!(body.labels, with_features(ours));
        assert_eq!(read("a".into(), Body { labels: with_features(theirs), ..body }), record);
        assert_eq!(sent(&record), record);
    }

    #[test]
    fn a_member_with_few_facts_has_few_labels() {
        let record = MemberRecord { name: "a".into(), protocol: 3, place: Place::Wanted, ..MemberRecord::default() };
        let expected = labels(&[("haulout:place", ""), ("haulout:features", "protocol=3,0000000")]);
        assert_eq!(sent_to_previous(&record).unwrap().labels, expected);
        assert_eq!(sent(&record), record);
    }

    /// Goal: no fact is left out for lack of room, unless the record is fitted. Method: the most labels, and the most bytes.
    #[test]
    fn a_full_record_arrives_whole_or_is_fitted_for_the_previous_release() {
        let many = Vec::from_iter((0..14).map(|number| (number.to_string(), String::new())));
        let long = labels(&[("x", &"x".repeat(USER_BYTES_MAX - 1_004))]);
        for labels in [many, long] {
            let place = Place::Taken("p".repeat(NAME_BYTES_MAX).into());
            let record = MemberRecord { place, ..with_all_facts(kinds(200), labels) };
            assert!(has_room_for_essentials(&record) && !record.is_too_large());
            assert_eq!(sent(&record), record);
            assert!(sent_to_previous(&record).is_none());

            let fitted = fit_record(&record);
            assert!(sent_to_previous(&fitted).is_some() && sent(&fitted) == fitted);
            assert_eq!((fitted.store, fitted.startup_hash, &fitted.place), (record.store, 0x11, &Place::Own));
            assert_eq!((&fitted.labels, &fitted.actors), (&record.labels, &record.actors));
        }
    }

    /// Goal: a fact that 0.2.0 does not know survives a node of that release, which passes the labels on unchanged.
    #[test]
    fn later_fields_pass_through_the_previous_release() {
        let record = MemberRecord { unknown: UnknownFields(vec![99, 1, 0xe7]), ..with_all_facts(kinds(5), Vec::new()) };
        assert_eq!(read("a".into(), sent_to_previous(&record).unwrap()), record);
    }

    #[test]
    fn the_record_of_an_outdated_member_is_passed_on_unchanged() {
        let labels = labels(&[("haulout:features", "00fffff"), ("haulout:place", "b")]);
        let body = Body { labels: labels.clone(), ..write(&MemberRecord::default()) };
        let record = read("a".into(), body);
        assert_eq!((record.protocol, &record.place), (0, &Place::Taken("b".into())));
        assert_eq!(sent_to_previous(&record).unwrap().labels, labels);
    }

    #[test]
    fn parts_that_cannot_be_read_count_as_missing() {
        let features = "protocol=3,store=é,loads=éz,types=1;x,appeared=,permits=1ffffffff,tagged=6é,tagged=,é";
        let labels = labels(&[("haulout:features", features), ("haulout:leaves", "999")]);
        let plain = MemberRecord { name: "a".into(), protocol: 3, kinds: kinds(9), ..MemberRecord::default() };
        assert_eq!(read("a".into(), Body { labels, ..write(&plain) }), plain);
    }
}
