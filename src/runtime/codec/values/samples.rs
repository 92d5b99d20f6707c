//! Generates values that use the whole data model of serde and every way to nest it. `tests/sockets` includes this file, too.

#![allow(clippy::disallowed_types, reason = "values of users have maps and sets, whose order differs each time")]

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Value {
    Empty,
    Scalars(bool, i64, u64, f32, f64, char),
    Text(String),
    Bytes(bytes::Bytes),
    Wide { unsigned: u128, signed: i128 },
    Nothings { unit: Option<()>, marker: Option<Marker>, nested: Option<Option<Option<u8>>>, bare: Marker },
    Patch(Patch),
    Json(Option<serde_json::Value>),
    Addresses(Option<IpAddr>, SocketAddr),
    Set(HashSet<u16>),
    Optional(Option<Box<Value>>),
    List(Vec<Value>),
    Ordered(Ordered<Value>),
    Hashed(HashMap<i16, Value>),
    ByAddress(BTreeMap<IpAddr, Value>),
    Internal(Box<Internal>),
    Adjacent(Box<Adjacent>),
    Untagged(Box<Untagged>),
    Flat(Box<Flat>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Marker;

/// Both usual ways to distinguish "clear this field" from "leave it".
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Patch {
    pub(crate) derived: Option<Option<u32>>,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub(crate) by_hand: Option<Option<u32>>,
}

pub(crate) fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(from: D) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
pub(crate) enum Internal {
    Unit,
    Fields { addr: SocketAddr, value: Value },
    Newtype(Extra),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "t", content = "c")]
pub(crate) enum Adjacent {
    Direct(Value),
    Buffered(Untagged),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Untagged {
    Addr(IpAddr),
    Fields { inner: Value },
    Nothing,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Flat {
    direct: Value,
    #[serde(flatten)]
    extra: Extra,
    #[serde(flatten)]
    rest: Ordered<Value>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Extra {
    buffered: Value,
}

/// A map that keeps the order in which it is read, as `IndexMap` does.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Ordered<V>(pub(crate) Vec<(String, V)>);

impl<V: Serialize> Serialize for Ordered<V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for Ordered<V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Ordered(Vec::new()))
    }
}

impl<'de, V: Deserialize<'de>> Visitor<'de> for Ordered<V> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(entry) = map.next_entry()? {
            self.0.push(entry);
        }
        Ok(self)
    }
}

/// A generated value.
pub(crate) struct Sample {
    pub(crate) value: Value,
    /// Returns a copy with every ordered map reversed.
    pub(crate) reversed: Value,
    /// False if it has a 128-bit number where serde buffers.
    pub(crate) can_travel: bool,
    /// Whether it has a `HashSet`, which gives a different spec each time.
    pub(crate) has_set: bool,
}

/// Generates the sample for a seed.
pub(crate) fn sample(seed: u64) -> Sample {
    let [mut one, mut other] =
        [false, true].map(|is_reversed| Generator { state: seed, is_reversed, can_travel: true, has_set: false });
    Sample {
        value: one.value(3, false),
        reversed: other.value(3, false),
        can_travel: one.can_travel,
        has_set: one.has_set,
    }
}

struct Generator {
    state: u64,
    is_reversed: bool,
    can_travel: bool,
    has_set: bool,
}

impl Generator {
    /// SplitMix64.
    fn next(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ self.state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    /// Next to a power of two, where encodings change their width.
    fn edge(&mut self) -> u64 {
        (1_u64 << self.below(64)).wrapping_add(self.below(3)).wrapping_sub(1)
    }

    fn maybe<T>(&mut self, make: impl FnOnce(&mut Self) -> T) -> Option<T> {
        (self.below(3) > 0).then(|| make(self))
    }

    fn some<T, C: FromIterator<T>>(&mut self, mut make: impl FnMut(&mut Self) -> T) -> C {
        (0..self.below(4)).map(|_| make(self)).collect()
    }

    fn ip(&mut self) -> IpAddr {
        let bits = self.next();
        if bits & 1 == 0 { (bits as u32).to_be_bytes().into() } else { (u128::from(bits) << 64).to_be_bytes().into() }
    }

    fn leaf(&mut self, is_buffered: bool) -> Value {
        let len = [0, 1, 15, 16, 31, 32, 255, 256][self.below(8) as usize];
        match self.below(11) {
            0 => Value::Empty,
            1 => {
                let signed = (self.edge() as i64).wrapping_neg();
                let float = self.edge() as f64 / 3.0;
                Value::Scalars(len > 16, signed, self.edge(), float as f32, -float, ['a', 'ß', '🦭'][len % 3])
            }
            2 => Value::Text("x".repeat(len)),
            3 => Value::Bytes(vec![0xc1; len].into()),
            4 => {
                self.can_travel &= !is_buffered;
                Value::Wide { unsigned: u128::MAX >> self.below(128), signed: i128::MIN >> self.below(128) }
            }
            5 => Value::Nothings {
                unit: self.maybe(|_| ()),
                marker: self.maybe(|_| Marker),
                nested: self.maybe(|generator| generator.maybe(|generator| generator.maybe(|_| 7))),
                bare: Marker,
            },
            6 => {
                let [derived, by_hand] = [1, 2].map(|number| self.maybe(|generator| generator.maybe(|_| number)));
                Value::Patch(Patch { derived, by_hand })
            }
            7 => {
                let json =
                    if len < 32 { serde_json::Value::Null } else { serde_json::json!({ "b": [null, -1], "aa": 0.5 }) };
                Value::Json(self.maybe(|_| json))
            }
            8 => {
                self.has_set = true;
                Value::Set((0..len.min(17) as u16).collect())
            }
            _ => Value::Addresses(self.maybe(Self::ip), (self.ip(), self.edge() as u16).into()),
        }
    }

    fn ordered(&mut self, depth: u32, is_buffered: bool) -> Ordered<Value> {
        let steps = ["download", "unpack", "verify", "run"].into_iter().skip(self.below(5) as usize);
        let mut entries: Vec<_> = steps.map(|step| (step.to_owned(), self.value(depth, is_buffered))).collect();
        if self.is_reversed {
            entries.reverse();
        }
        Ordered(entries)
    }

    fn untagged(&mut self, depth: u32) -> Untagged {
        match self.below(4) {
            0 => Untagged::Addr(self.ip()),
            1 => Untagged::Nothing,
            _ => Untagged::Fields { inner: self.value(depth, true) },
        }
    }

    fn value(&mut self, depth: u32, is_buffered: bool) -> Value {
        let Some(depth) = depth.checked_sub(1) else { return self.leaf(is_buffered) };
        let inner = |generator: &mut Self| generator.value(depth, is_buffered);
        match self.below(18) {
            0 => Value::Optional(self.maybe(inner).map(Box::new)),
            1 => Value::List(self.some(inner)),
            2 | 3 => Value::Ordered(self.ordered(depth, is_buffered)),
            4 => Value::Hashed((0..self.below(4) as i16).map(|key| (-200 * key, inner(self))).collect()),
            5 => Value::ByAddress(self.some(|generator| (generator.ip(), inner(generator)))),
            6 => Value::Internal(Box::new(match self.below(4) {
                0 => Internal::Unit,
                1 => Internal::Newtype(Extra { buffered: self.value(depth, true) }),
                _ => Internal::Fields { addr: (self.ip(), 80).into(), value: self.value(depth, true) },
            })),
            7 => Value::Adjacent(Box::new(Adjacent::Direct(inner(self)))),
            8 => Value::Adjacent(Box::new(Adjacent::Buffered(self.untagged(depth)))),
            9 => Value::Untagged(Box::new(self.untagged(depth))),
            10 => {
                let direct = inner(self);
                let extra = Extra { buffered: self.value(depth, true) };
                Value::Flat(Box::new(Flat { direct, extra, rest: self.ordered(0, true) }))
            }
            _ => self.leaf(is_buffered),
        }
    }
}
