//! The types that can be the key of a row.
//!
//! The store compares keys as bytes, and users expect ranges in the order of their Rust values. So only types with an encoding that keeps
//! that order can be keys, and the trait is sealed. A tuple is its parts one after the other.

use std::ops::Bound;

use bytes::Bytes;

use crate::for_actors::row_keys::{self, KeyPart, take_part};
use crate::for_actors::rows::{Range, successor};

/// The key of a row in a [`Table`](super::Table): an integer, `String`, `Vec<u8>`, `[u8; N]`, or a tuple of up to five of those. Rows are in
/// the order that these have in Rust. haulout implements it.
///
/// A table's integer may be changed to any other that holds its values. A key may take 1,024 bytes: text and bytes take their length and
/// two more, and one more for each NUL. For a UUID, use its `[u8; 16]`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be the key of a table",
    note = "use an integer, `String`, `Vec<u8>`, `[u8; N]`, or a tuple of up to five of those"
)]
pub trait TableKey: private::Key {}

/// What public items mention, and users need not name.
mod private {
    pub trait Key {
        fn write(&self, to: &mut Vec<u8>);
        fn take(from: &mut &[u8]) -> Option<Self>
        where
            Self: Sized;
    }

    #[diagnostic::on_unimplemented(message = "`with_prefix` needs a table whose key is a tuple, and `{Self}` is none")]
    pub trait Prefixed {
        type First;
    }
}
use private::Key;
pub(super) use private::Prefixed;

pub(super) fn encode<K: TableKey + ?Sized>(key: &K) -> Bytes {
    let mut bytes = Vec::with_capacity(16);
    key.write(&mut bytes);
    bytes.into()
}

pub(super) fn decode<K: TableKey>(mut bytes: &[u8]) -> Option<K> {
    let key = K::take(&mut bytes)?;
    if bytes.is_empty() { Some(key) } else { None }
}

/// Converts Rust's bounds to a range that includes its start and excludes its end.
pub(super) fn range(start: Bound<Bytes>, end: Bound<Bytes>) -> Range {
    let from = match start {
        Bound::Included(key) => key,
        Bound::Excluded(key) => successor(&key),
        Bound::Unbounded => Range::all().from,
    };
    let to = match end {
        Bound::Included(key) => successor(&key),
        Bound::Excluded(key) => key,
        Bound::Unbounded => Range::all().to,
    };
    Range { from, to, is_reversed: false }
}

/// Returns the range of all keys that begin with this encoded part.
pub(super) fn prefixed(first: Bytes) -> Range {
    Range { to: [first.clone(), Range::all().to].concat().into(), from: first, is_reversed: false }
}

macro_rules! integers {
    ($write:ident: $($type:ty),*) => {$(
        impl TableKey for $type {}

        impl Key for $type {
            fn write(&self, to: &mut Vec<u8>) {
                row_keys::$write(to, *self as _);
            }

            fn take(from: &mut &[u8]) -> Option<Self> {
                match take_part(from)? {
                    KeyPart::Negative(number) => Self::try_from(number).ok(),
                    KeyPart::Unsigned(number) => Self::try_from(number).ok(),
                    _ => None,
                }
            }
        }
    )*};
}

integers!(write_unsigned: u8, u16, u32, u64, u128, usize);
integers!(write_signed: i8, i16, i32, i64, i128, isize);

impl TableKey for str {}
impl TableKey for String {}
impl TableKey for [u8] {}
impl TableKey for Vec<u8> {}
impl<const N: usize> TableKey for [u8; N] {}

impl Key for String {
    fn write(&self, to: &mut Vec<u8>) {
        row_keys::write_text(to, self);
    }

    fn take(from: &mut &[u8]) -> Option<Self> {
        if let KeyPart::Text(text) = take_part(from)? { Some(text) } else { None }
    }
}

impl Key for Vec<u8> {
    fn write(&self, to: &mut Vec<u8>) {
        row_keys::write_bytes(to, self);
    }

    fn take(from: &mut &[u8]) -> Option<Self> {
        if let KeyPart::Bytes(bytes) = take_part(from)? { Some(bytes) } else { None }
    }
}

impl<const N: usize> Key for [u8; N] {
    fn write(&self, to: &mut Vec<u8>) {
        row_keys::write_bytes(to, self);
    }

    fn take(from: &mut &[u8]) -> Option<Self> {
        Vec::take(from)?.try_into().ok()
    }
}

impl Key for str {
    fn write(&self, to: &mut Vec<u8>) {
        row_keys::write_text(to, self);
    }
}

impl Key for [u8] {
    fn write(&self, to: &mut Vec<u8>) {
        row_keys::write_bytes(to, self);
    }
}

macro_rules! tuples {
    ($($first:ident $($part:ident $at:tt)+;)*) => {$(
        impl<$first: TableKey, $($part: TableKey),+> TableKey for ($first, $($part),+) {}

        impl<$first: TableKey, $($part: TableKey),+> Key for ($first, $($part),+) {
            fn write(&self, to: &mut Vec<u8>) {
                self.0.write(to);
                $(self.$at.write(to);)+
            }

            fn take(from: &mut &[u8]) -> Option<Self> {
                Some(($first::take(from)?, $($part::take(from)?),+))
            }
        }

        impl<$first, $($part),+> Prefixed for ($first, $($part),+) {
            type First = $first;
        }
    )*};
}

tuples!(A B 1; A B 1 C 2; A B 1 C 2 D 3; A B 1 C 2 D 3 E 4;);

#[cfg(test)]
mod tests {
    use super::*;

    fn check<K: TableKey + Ord + std::fmt::Debug>(keys: Vec<K>) {
        for (one, other) in keys.iter().flat_map(|one| keys.iter().map(move |other| (one, other))) {
            assert_eq!(encode(one).cmp(&encode(other)), one.cmp(other), "{one:?} {other:?}");
            assert_eq!(decode(&encode(one)).as_ref(), Some(one));
        }
    }

    /// Method: every pair of the values at the edges of each form, alone and in tuples.
    #[test]
    fn encoded_keys_sort_as_in_rust_and_come_back() {
        let numbers = [i128::MIN, -65_537, -65_536, -257, -256, -255, -2, -1, 0, 1, 255, 256, 65_535, i128::MAX];
        let bytes = [&[][..], &[0], &[0, 0], &[0, 1], &[0, 255], &[1], &[1, 0], &[255], &[255, 0]].map(Vec::from);
        let texts = ["", "\0", "\0\0", "a", "a\0", "a\0b", "ab", "é", "\u{10ffff}"].map(String::from);
        check(numbers.into());
        check(vec![0, 1 << 64, u128::MAX]);
        check(bytes.iter().flat_map(|one| bytes.iter().map(|other| (one.clone(), other.clone()))).collect());
        check(texts.iter().flat_map(|text| numbers.map(|number| (text.clone(), number))).collect());
        check(numbers.iter().flat_map(|number| texts.clone().map(|text| (*number, text, [0u8, 255]))).collect());
    }

    #[test]
    fn an_integer_can_be_widened_and_no_other_type_fits() {
        assert_eq!((decode(&encode(&7u8)), decode(&encode(&-7i8))), (Some(7i64), Some(-7i128)));
        assert_eq!((decode::<u8>(&encode(&256)), decode::<u64>(&encode(&-1))), (None, None));
        assert_eq!((decode::<u8>(&encode(&(1, 2))), decode::<Vec<u8>>(&encode("a"))), (None, None));
    }
}
