//! The tagged form of member records and claims, which can gain fields from one release to the next.
//!
//! Each field is its tag, its length and its value in postcard. A field that has its default is left out. A reader keeps the fields that it
//! does not know or can't decode, and writes them again when it passes the record on.
//!
//! A tag is never used again for something else. A value can't grow, so another fact gets another tag.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::base::postcard_writer::append;
use crate::proto::crdt::{Claim, ClaimDetails, ClaimState, MemberRecord};
use crate::proto::{Dot, Epoch};

/// A struct whose fields have tags.
pub(crate) trait Tagged: Default {
    /// Returns the fields, with the unknown ones last.
    fn to_fields(&self) -> Vec<u8>;

    /// Sets a field. Returns `false` if the field is unknown, or its value does not decode.
    fn set_field(&mut self, tag: u16, value: &[u8]) -> bool;

    fn unknown_mut(&mut self) -> &mut Vec<u8>;

    /// Adds these fields. Returns `None` if they end early.
    fn with_fields(mut self, mut fields: &[u8]) -> Option<Self> {
        while !fields.is_empty() {
            let Field { tag, value, encoded } = take_field(&mut fields)?;
            if !self.set_field(tag, value) {
                self.unknown_mut().extend_from_slice(encoded);
            }
        }
        Some(self)
    }
}

struct Field<'a> {
    tag: u16,
    value: &'a [u8],
    /// The whole field.
    encoded: &'a [u8],
}

fn take_field<'a>(fields: &mut &'a [u8]) -> Option<Field<'a>> {
    let ((tag, value), rest) = postcard::take_from_bytes(fields).ok()?;
    let encoded = fields.split_off(..fields.len() - rest.len())?;
    Some(Field { tag, value, encoded })
}

/// Returns those of some fields whose tags are above a number.
pub(crate) fn fields_above(mut fields: &[u8], tag: u16) -> Vec<u8> {
    let mut later = Vec::new();
    while let Some(field) = take_field(&mut fields) {
        if field.tag > tag {
            later.extend_from_slice(field.encoded);
        }
    }
    later
}

fn write_field<T: Serialize + Default + PartialEq>(fields: &mut Vec<u8>, tag: u16, value: &T) {
    if *value == T::default() {
        return;
    }
    let mut encoded = Vec::new();
    append(&mut encoded, value);
    append(fields, &(tag, Bytes::from(encoded)));
}

fn read_field<T: DeserializeOwned>(field: &mut T, value: &[u8]) -> bool {
    let Ok((decoded, [])) = postcard::take_from_bytes(value) else { return false };
    *field = decoded;
    true
}

/// Implements [`Tagged`]. It does not compile unless every field but `unknown` has a tag.
macro_rules! tags {
    ($record:ident { $($tag:literal => $field:ident,)* }) => {
        impl Tagged for $record {
            fn to_fields(&self) -> Vec<u8> {
                let $record { $($field,)* unknown } = self;
                let mut fields = Vec::new();
                $(write_field(&mut fields, $tag, $field);)*
                fields.extend_from_slice(&unknown.0);
                fields
            }

            fn set_field(&mut self, tag: u16, value: &[u8]) -> bool {
                match tag {
                    $($tag => read_field(&mut self.$field, value),)*
                    _ => false,
                }
            }

            fn unknown_mut(&mut self) -> &mut Vec<u8> {
                &mut self.unknown.0
            }
        }
    };
}

tags!(MemberRecord {
    1 => name,
    2 => weight,
    3 => kinds,
    4 => labels,
    5 => version,
    6 => settled,
    7 => joined,
    8 => draining,
    9 => left,
    10 => protocol,
    11 => has_quarantine,
    12 => store,
    13 => startup_hash,
    14 => contested,
    15 => place,
    16 => is_drained,
    17 => leave_stage,
    18 => is_lingering,
    19 => is_flapping,
    20 => version_appeared,
    21 => permit_waiters,
    22 => aliases,
    23 => actors,
    24 => loading,
    25 => blamed,
    26 => confirmed,
    27 => proven,
});

tags!(ClaimDetails {
    1 => remark,
});

/// A claim in the tagged form. What every claim has needs no tags, which would make the most frequent message a third larger.
#[derive(Serialize, Deserialize)]
pub(crate) struct TaggedClaim {
    state: ClaimState,
    version: Dot,
    epoch: Epoch,
    since_ms: u64,
    restarts: u32,
    details: Bytes,
}

impl TaggedClaim {
    pub(crate) fn of(claim: &Claim) -> Self {
        let Claim { state, version, epoch, since_ms, restarts, ref details } = *claim;
        let details = details.as_deref().map(Tagged::to_fields).unwrap_or_default().into();
        TaggedClaim { state, version, epoch, since_ms, restarts, details }
    }

    /// Returns `None` if the fields end early.
    pub(crate) fn into_claim(self) -> Option<Claim> {
        let TaggedClaim { state, version, epoch, since_ms, restarts, details } = self;
        let details = if details.is_empty() { None } else { Some(ClaimDetails::default().with_fields(&details)?) };
        Some(Claim { state, version, epoch, since_ms, restarts, details: details.map(Arc::new) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::crdt::{ClaimWait, Remark};

    const ROOM: &[u8] = &[1, 3, 1, 2, 1];

    #[test]
    fn a_field_is_its_tag_its_length_and_its_value() {
        let details = Remark::Wait(ClaimWait::Room).into_details();
        assert_eq!(details.to_fields(), ROOM);
        assert_eq!(ClaimDetails::default().with_fields(ROOM).as_ref(), Some(&*details));
        assert!(ClaimDetails::default().to_fields().is_empty());
    }

    /// Goal: what a later release adds is skipped, and passed on. Method: a new tag, a new variant, and a value that has grown.
    #[test]
    fn unknown_fields_are_skipped_and_written_again() {
        let new_tag: &[u8] = &[99, 2, 7, 7];
        let details = ClaimDetails::default().with_fields(&[new_tag, ROOM].concat()).unwrap();
        assert_eq!(details.remark, Some(Remark::Wait(ClaimWait::Room)));
        assert_eq!(details.to_fields(), [ROOM, new_tag].concat());

        for fields in [&[1, 3, 1, 2, 99][..], &[1, 4, 1, 2, 1, 0]] {
            let details = ClaimDetails::default().with_fields(fields).unwrap();
            assert_eq!((&details.remark, &details.to_fields()[..]), (&None, fields));
        }
    }

    #[test]
    fn fields_that_end_early_are_refused() {
        for len in 1..ROOM.len() {
            assert_eq!(ClaimDetails::default().with_fields(&ROOM[..len]), None);
        }
        assert_eq!(ClaimDetails::default().with_fields(&[1, 0xff, 0xff, 0xff, 0xff, 0x0f]), None);
    }
}
