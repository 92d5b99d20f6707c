//! Placeholders for start-up children that a user has terminated. Without one, the members' lists would start the child again.
//!
//! A placeholder is stored like a child, with a kind that no node can run.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use twox_hash::XxHash3_64;

use super::records::Desired;
use super::replica::Record;
use crate::proto::ScopeId;
use crate::spec::{ChildSpec, Kind, NodeSelector, Restart, Shutdown, Spec};

const ENDED: &str = "haulout:ended";

/// Identifies an entry in a list of start-up children, by one hash for each encoding of its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryName {
    /// The hash without field names. It identifies the stored records whose arguments lack those names.
    pub plain: u64,
    /// The hash with field names, if the arguments have any.
    pub named: Option<u64>,
}

impl EntryName {
    /// Computes the hashes of an entry.
    pub fn of(scope: ScopeId, child: &ChildSpec) -> Self {
        let hash = |spec: &Spec| {
            let encoded = postcard::serialize_with_flavor(&(child.id(), spec), scope.get().to_be_bytes().to_vec());
            debug_assert!(encoded.is_ok(), "a spec can't fail to be encoded");
            XxHash3_64::oneshot(&encoded.unwrap_or_default())
        };
        let plain = Spec { names: Bytes::new(), ..child.spec().without_names_check().into_owned() };
        let named = match child.spec().names_check() {
            Some(check) => Some(Bytes::copy_from_slice(&check.identity.to_be_bytes())),
            None => child.forms().named.map(Bytes::copy_from_slice),
        };
        let named = named.map(|args| hash(&Spec { args, ..plain.clone() }));
        EntryName { plain: hash(&plain.without_order()), named }
    }

    /// Returns a hash that is the same on every node that lists the entry.
    pub fn hash(self) -> u64 {
        self.named.unwrap_or(self.plain)
    }

    /// Whether both identify the same entry. The names decide if both have them.
    pub fn is_same(self, other: EntryName) -> bool {
        match (self.named, other.named) {
            (Some(own), Some(other)) => own == other,
            _ => self.plain == other.plain,
        }
    }

    fn to_bytes(self) -> Bytes {
        self.plain.to_be_bytes().into_iter().chain(self.named.unwrap_or_default().to_be_bytes()).collect()
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (plain, named) = bytes.split_first_chunk::<8>()?;
        let named = u64::from_be_bytes(named.try_into().ok()?);
        Some(EntryName { plain: u64::from_be_bytes(*plain), named: (named != 0).then_some(named) })
    }
}

/// Returns the spec of a placeholder record.
pub(super) fn placeholder_spec(args: Bytes) -> Spec {
    Spec {
        kind: Kind::new(ENDED).expect("a short kind"),
        args,
        names: Bytes::new(),
        restart: Restart::Permanent,
        shutdown: Shutdown::Brutal,
        max_restarts: 0,
        max_restart_window: Duration::ZERO,
        node_selector: NodeSelector::default(),
    }
}

impl Desired {
    /// Creates a placeholder that suppresses a start-up child until its list entry changes.
    pub fn ended(entry: EntryName) -> Self {
        Desired { spec: Arc::new(placeholder_spec(entry.to_bytes())), run: 0 }
    }
}

impl Record<Desired> {
    /// Whether the record is a placeholder.
    pub fn is_ended(&self) -> bool {
        self.birth == 0 && self.value.spec.kind.as_str() == ENDED
    }

    /// Whether the record follows the lists of the members: it is a start-up child, also a suspended one, a placeholder or a revision.
    pub fn is_declared(&self) -> bool {
        self.birth == 0 || self.value.spec.suspension().is_some_and(|suspension| suspension.is_listed)
    }

    /// Whether the record is the placeholder for this entry.
    pub fn ends(&self, entry: EntryName) -> bool {
        self.is_ended() && EntryName::from_bytes(&self.value.spec.args).is_some_and(|ended| ended.is_same(entry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::{Dot, InstanceId};

    fn record(birth: u64, entry: EntryName) -> Record<Desired> {
        let dot = Dot { writer: InstanceId::new(7), n: 1 };
        Record { dot, birth, over: None, value: Desired::ended(entry) }
    }

    /// Goal: a placeholder is never mistaken for a child, and matches only its own entry, in either encoding.
    #[test]
    fn a_placeholder_matches_only_its_entry() {
        let entry = |plain, named| EntryName { plain, named };
        let ended = record(0, entry(7, Some(8)));
        assert!(ended.is_ended() && !record(1, entry(7, Some(8))).is_ended());
        assert!(ended.ends(entry(7, None)) && ended.ends(entry(9, Some(8))) && !ended.ends(entry(7, Some(9))));
        assert!(!record(0, entry(7, None)).ends(entry(8, None)));
    }
}
