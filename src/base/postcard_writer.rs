//! Appends values to a buffer in postcard.

use serde::Serialize;

/// A postcard flavor that appends to a vector. Most writes are single bytes, for which postcard's own flavor calls `memcpy`.
struct Appender<'a>(&'a mut Vec<u8>);

impl postcard::ser_flavors::Flavor for Appender<'_> {
    type Output = ();
    type PushError = !;
    type FinalizeError = !;

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), !> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), !> {
        match bytes {
            [byte] => self.0.push(*byte),
            bytes => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> Result<(), !> {
        Ok(())
    }
}

/// Appends a value in postcard.
pub(crate) fn append(bytes: &mut Vec<u8>, message: &impl Serialize) {
    let start = bytes.len();
    // Serializing plain data into memory can't fail. If it does, a partial message must not be sent.
    if let Err(error) = postcard::serialize_with_flavor(message, Appender(bytes)) {
        debug_assert!(false, "message can't be encoded at {start}: {error}");
        bytes.clear();
    }
}
