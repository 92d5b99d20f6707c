//! Encodes foca's datagrams in postcard. The codec that comes with foca writes the same bytes, but would add a second version of postcard
//! to every program.

use bytes::{Buf, BufMut};
use foca::{Header, Member};
use postcard::BufferFull;
use postcard::ser_flavors::Flavor;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The codec for foca.
#[derive(Debug, Clone, Copy)]
pub struct FocaCodec;

/// Why a part of a datagram could not be written or read.
#[derive(Debug, thiserror::Error)]
pub enum FocaCodecError {
    /// The datagram has no room for the part.
    #[error("the datagram is full")]
    Full,
    /// The bytes are not a header or a member.
    #[error("the datagram is malformed")]
    Malformed,
}

impl<T: Serialize + DeserializeOwned> foca::Codec<T> for FocaCodec {
    type Error = FocaCodecError;

    fn encode_header(&mut self, header: &Header<T>, datagram: impl BufMut) -> Result<(), FocaCodecError> {
        write(header, datagram)
    }

    fn decode_header(&mut self, datagram: impl Buf) -> Result<Header<T>, FocaCodecError> {
        read(datagram)
    }

    fn encode_member(&mut self, member: &Member<T>, datagram: impl BufMut) -> Result<(), FocaCodecError> {
        write(member, datagram)
    }

    fn decode_member(&mut self, datagram: impl Buf) -> Result<Member<T>, FocaCodecError> {
        read(datagram)
    }
}

fn write(part: &impl Serialize, datagram: impl BufMut) -> Result<(), FocaCodecError> {
    postcard::serialize_with_flavor(part, Limited(datagram)).map_err(|_| FocaCodecError::Full)
}

/// foca passes a datagram as one chunk.
fn read<T: DeserializeOwned>(mut datagram: impl Buf) -> Result<T, FocaCodecError> {
    let chunk = datagram.chunk();
    let (part, rest) = postcard::take_from_bytes(chunk).map_err(|_| FocaCodecError::Malformed)?;
    let taken = chunk.len() - rest.len();
    datagram.advance(taken);
    Ok(part)
}

/// A postcard flavor that fails at the end of the datagram, where `BufMut` would panic.
struct Limited<B>(B);

impl<B: BufMut> Flavor for Limited<B> {
    type Output = ();
    type PushError = BufferFull;
    type FinalizeError = BufferFull;

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), BufferFull> {
        self.try_extend(&[byte])
    }

    /// Most writes have a constant length, for which an inlined copy needs no call of `memcpy`.
    #[inline(always)]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), BufferFull> {
        if self.0.remaining_mut() < bytes.len() {
            return Err(BufferFull);
        }
        self.0.put_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> Result<(), BufferFull> {
        Ok(())
    }
}
