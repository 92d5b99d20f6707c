//! The order of the releases of the user's service, as the store keeps it.
//!
//! A node can't compare two values of `ScopeBuilder::version`, which are any text. So each version gets a number when a node first starts
//! with it, and a rollback finds the number that its version already has. Saved values record these numbers (H11).
//!
//! The list is stored as the idempotency keys of an actor that does not exist. Those can be added without a race between two nodes, and
//! every release of haulout keeps, exports and imports them.

use bytes::Bytes;
use twox_hash::XxHash3_64;

use super::request_keys::{Digest, KeyRow, RecordedCall, RequestKey};
use crate::base::sort::sort_by;
use crate::base::store_time::TIME_MAX;
use crate::proto::crdt::ChildKey;
use crate::spec::ChildId;

/// The id under which the list is stored.
pub const RELEASES_ID: &str = "haulout:versions";

/// The most versions in the list. They fit into one page of keys, even while several nodes add theirs.
pub const RELEASES_MAX: usize = 500;

/// The most characters of a version that are stored for operators to read. Versions are compared by their hashes.
const SHOWN_CHARS_MAX: usize = 128;

/// The beginning of 2020, in hours since 1970.
const EPOCH_HOURS: u64 = 438_288;

/// The place of a node's code among the releases of its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    /// A release that was first started later has a higher number.
    pub number: u32,
    /// Without a version, the node may have any code. Its number is then that of the newest version at its start, so that only versions
    /// which come later take its fields for leftovers.
    pub has_version: bool,
}

impl Release {
    /// The number for a value that records none, such as those of haulout 0.2.0.
    pub const UNSTAMPED: u32 = 0;

    /// A node without a version, in a scope that has never had one.
    pub const WITHOUT_VERSIONS: Release = Release { number: 1, has_version: false };

    /// Whether this release is known to be newer than the release with that number.
    pub fn is_after(self, number: u32) -> bool {
        number == Release::UNSTAMPED || (self.has_version && number < self.number)
    }
}

/// The stored list of a scope.
#[derive(Debug)]
pub struct Releases(Vec<KeyRow>);

/// Returns the key of the actor that has the list.
pub fn releases_key() -> ChildKey {
    ChildKey::new(ChildId::new(RELEASES_ID).expect("the id has a valid length"))
}

fn key_of(version: &str) -> RequestKey {
    RequestKey::of_message(format!("{:016x}", XxHash3_64::oneshot(version.as_bytes())).as_bytes())
}

fn number_of(row: &KeyRow) -> u32 {
    u32::try_from(row.call.digest.0).unwrap_or(u32::MAX)
}

impl Releases {
    /// Takes the page of keys that begins with those of [`releases_key`].
    pub fn new(mut page: Vec<KeyRow>) -> Self {
        page.retain(|row| row.to.id().as_bytes() == RELEASES_ID.as_bytes());
        Releases(page)
    }

    fn newest(&self) -> u32 {
        self.0.iter().map(number_of).fold(Release::WITHOUT_VERSIONS.number, u32::max)
    }

    /// Returns the release of a node with this version, which may be empty. Returns `None` if the version has to be added.
    pub fn find(&self, version: &str) -> Option<Release> {
        if version.is_empty() {
            return Some(Release { number: self.newest(), has_version: false });
        }
        let key = key_of(version);
        let row = self.0.iter().find(|row| row.key == key)?;
        Some(Release { number: number_of(row), has_version: true })
    }

    /// Returns the row for a new version. `now_ms` is the time since 1970.
    ///
    /// The number is at least the hours since 2020. So a version is also newer than the values that were copied from another store, and
    /// than the versions that an import adds later.
    pub fn row_for(&self, version: &str, now_ms: u64) -> KeyRow {
        let hours = (now_ms / 3_600_000).saturating_sub(EPOCH_HOURS);
        let number = hours.max(u64::from(self.newest()) + 1);
        let shown = String::from_iter(version.chars().take(SHOWN_CHARS_MAX));
        let call = RecordedCall { digest: Digest(number), reply: Bytes::from(shown) };
        KeyRow { to: releases_key(), key: key_of(version), call, expires: TIME_MAX }
    }

    /// Returns the keys of the oldest versions, which have to go so that a new version has room.
    pub fn surplus(&self) -> Vec<RequestKey> {
        let mut rows = Vec::from_iter(&self.0);
        sort_by(&mut rows, |a, b| number_of(b).cmp(&number_of(a)));
        rows.iter().skip(RELEASES_MAX - 1).map(|row| row.key.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = (EPOCH_HOURS + 1_000) * 3_600_000;

    fn start(releases: &mut Releases, version: &str, now_ms: u64) -> Release {
        if releases.find(version).is_none() {
            let surplus = releases.surplus();
            let row = releases.row_for(version, now_ms);
            releases.0.retain(|row| !surplus.contains(&row.key));
            releases.0.push(row);
        }
        releases.find(version).unwrap()
    }

    /// Goal: the order is that of the first starts, whatever the texts and the clocks say.
    #[test]
    fn a_version_keeps_the_number_of_its_first_start() {
        let releases = &mut Releases::new(Vec::new());
        let starts = [("", NOW_MS), ("b", NOW_MS), ("a", NOW_MS), ("b", NOW_MS), ("c", 0), ("", 0)];
        let numbers = starts.map(|(version, now_ms)| start(releases, version, now_ms).number);
        assert_eq!(numbers, [1, 1_000, 1_001, 1_000, 1_002, 1_002]);
    }

    #[test]
    fn a_node_without_a_version_is_only_after_values_without_a_number() {
        let release = Release { number: 7, has_version: false };
        assert_eq!([0, 6, 7, 8].map(|number| release.is_after(number)), [true, false, false, false]);
        let release = Release { has_version: true, ..release };
        assert_eq!([0, 6, 7, 8].map(|number| release.is_after(number)), [true, true, false, false]);
    }

    #[test]
    fn the_oldest_versions_make_room() {
        let releases = &mut Releases::new(Vec::new());
        for version in 0..RELEASES_MAX + 2 {
            start(releases, &version.to_string(), NOW_MS);
        }
        assert_eq!(releases.0.len(), RELEASES_MAX);
        assert_eq!(["1", "2"].map(|version| releases.find(version).is_some()), [false, true]);
    }
}
