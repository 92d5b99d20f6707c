//! The last applied revision of a set of children.
//!
//! It is stored as a placeholder record, under an id that no child of the set can have. No node runs it, and listings omit it.

use std::sync::Arc;

use super::placeholders::placeholder_spec;
use super::records::Desired;
use super::replica::Record;
use crate::spec::Revision;

/// The tag byte before a revision. A revision is also longer than the arguments of any other placeholder.
const REVISION: u8 = 1;
const BYTES: usize = 17;

impl Desired {
    /// Creates the record value that stores the revision of a set.
    pub fn revision(revision: Revision) -> Self {
        let number = revision.number.to_be_bytes();
        let digest = revision.digest.to_be_bytes();
        let args = [&[REVISION][..], &number, &digest].concat();
        Desired { spec: Arc::new(placeholder_spec(args.into())), run: 0 }
    }
}

impl Record<Desired> {
    /// Returns the revision that the record stores, if any.
    pub fn revision(&self) -> Option<Revision> {
        let args: &[u8; BYTES] = self.value.spec.args.as_ref().try_into().ok()?;
        if !self.is_ended() || args[0] != REVISION {
            return None;
        }
        let number = u64::from_be_bytes(*args[1..].first_chunk()?);
        let digest = u64::from_be_bytes(*args.last_chunk()?);
        Some(Revision { number, digest })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::crdt::EntryName;
    use crate::proto::{Dot, InstanceId};

    /// Goal: a revision survives a round trip, and the placeholder of a child is never read as one.
    #[test]
    fn revisions_are_read_back() {
        let record = |value| Record { dot: Dot { writer: InstanceId::new(7), n: 1 }, birth: 0, over: None, value };
        let revision = Revision { number: 7, digest: u64::MAX };
        let kept = record(Desired::revision(revision));
        assert_eq!(kept.revision(), Some(revision));
        let entry = EntryName { plain: 0x0100_0000_0000_0000, named: Some(7) };
        assert!(kept.is_ended() && !kept.ends(entry));
        assert_eq!(record(Desired::ended(entry)).revision(), None);
        assert_eq!(Record { birth: 1, ..kept }.revision(), None);
    }
}
