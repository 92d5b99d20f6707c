//! The header that gives a saved state its version. A state of version 0 has none.
//!
//! The header begins with the one byte that MessagePack never uses, so no state without a version begins like it.

use bytes::Bytes;

/// The second byte is not that of a mark or of an extended value. The version follows in 4 bytes, big-endian.
const PREFIX: [u8; 3] = [0xc1, 0x00, b'v'];

/// Returns the version of a saved state, and its encoded value.
pub fn split(state: &[u8]) -> (u32, &[u8]) {
    let header = state.strip_prefix(&PREFIX).and_then(<[u8]>::split_first_chunk);
    match header {
        Some((version, value)) => (u32::from_be_bytes(*version), value),
        None => (0, state),
    }
}

/// Reverses [`split`]. It copies the value unless the version is 0.
pub fn join(version: u32, value: Bytes) -> Bytes {
    if version == 0 { value } else { [&PREFIX[..], &version.to_be_bytes(), &value].concat().into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the stored format stays as it is. Method: the bytes of versions 0 and 258, and a header that ends early.
    #[test]
    fn a_version_is_stored_in_front_of_the_value() {
        assert_eq!(join(0, Bytes::from_static(b"\x80")), b"\x80"[..]);
        assert_eq!(join(258, Bytes::from_static(b"\x80")), b"\xc1\x00v\x00\x00\x01\x02\x80"[..]);
        assert_eq!(split(b"\xc1\x00v\x00\x00\x01\x02\x80"), (258, &b"\x80"[..]));
        assert_eq!(split(b"\x80"), (0, &b"\x80"[..]));
        assert_eq!(split(b"\xc1\x00v\x01"), (0, &b"\xc1\x00v\x01"[..]));
    }
}
