//! Replicated state: a conflict-free replicated map, used for the desired children and for the records that members own.
//!
//! Deletes leave no tombstones. Every write has a unique id, its [`Dot`](crate::proto::Dot), and every node remembers as ranges which dots
//! it has *ever* seen. If a node has seen the dot of a record but does not hold the record, it was deleted. This is the observed-remove set
//! (Shapiro et al., 2011) with dotted version vectors (Preguiça et al., 2012). The ranges keep it small, and the rules of the exchange keep
//! it safe.
//!
//! This module does not read a clock, know which members are alive, or decide where children run.

pub mod bucket_map;
pub mod comparison;
pub(crate) mod member_record;
pub mod placeholders;
pub mod ranges;
pub mod records;
pub(crate) mod remarks;
pub mod replica;
pub mod revisions;
pub mod seen;
pub mod trie;

pub use bucket_map::{BucketMap, Key};
pub use comparison::Comparison;
pub(crate) use member_record::HostBlame;
pub use member_record::{KindSet, MemberRecord, MemberStore, Place};
pub use placeholders::EntryName;
pub use ranges::Ranges;
pub use records::{ChildKey, Claim, ClaimDetails, ClaimState, Desired, Owned, OwnedKey, UnknownFields};
pub use remarks::{ClaimWait, LoadFailure, Remark};
pub use replica::{Merge, Record, RecordStore, Replica};
pub use seen::Seen;
