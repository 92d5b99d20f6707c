//! Framing on TCP: a big-endian `u32` length, then that many bytes.

use bytes::{Buf, Bytes, BytesMut};

use crate::proto::{HELLO_BYTES_MAX, MAX_FRAME_BYTES};

const LENGTH_BYTES: usize = 4;

/// The size of one read, and the most that is reserved for a frame before its bytes arrive.
pub(crate) const READ_BYTES: usize = 64 * 1024;

/// The limit that replaces [`READ_BYTES`] until the peer has completed the handshake.
const UNTRUSTED_READ_BYTES: usize = LENGTH_BYTES + HELLO_BYTES_MAX;

/// Splits received bytes into frames.
///
/// Announced lengths are not trusted. One that is too large ends the connection before anything is allocated, and memory grows only with
/// the bytes received.
#[derive(Debug)]
pub(crate) struct Decoder {
    buffer: BytesMut,
    frame_bytes_max: usize,
    read_bytes: usize,
}

/// The peer announced a frame above the limit, which is lower before the handshake.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Oversized {
    pub(crate) announced: usize,
}

impl Decoder {
    /// Creates a decoder for a connection that this node dialled, or whose peer has completed the handshake.
    pub(crate) fn trusted() -> Self {
        Decoder { buffer: BytesMut::new(), frame_bytes_max: MAX_FRAME_BYTES, read_bytes: READ_BYTES }
    }

    /// Creates a decoder for an unknown peer. It accepts no frame larger than a Hello.
    pub(crate) fn untrusted() -> Self {
        Decoder { buffer: BytesMut::new(), frame_bytes_max: HELLO_BYTES_MAX, read_bytes: UNTRUSTED_READ_BYTES }
    }

    /// Raises the limit after the handshake, and keeps the buffered bytes.
    pub(crate) fn trust(&mut self) {
        *self = Decoder { buffer: std::mem::take(&mut self.buffer), ..Decoder::trusted() };
    }

    /// Returns the read buffer, with room for one read.
    pub(crate) fn buffer(&mut self) -> &mut BytesMut {
        self.buffer.reserve(self.read_bytes);
        &mut self.buffer
    }

    /// Returns the bytes that have not been decoded.
    pub(crate) fn into_rest(self) -> BytesMut {
        self.buffer
    }

    /// Creates a decoder that continues with the result of [`into_rest`](Self::into_rest).
    pub(crate) fn resume(buffer: BytesMut) -> Self {
        Decoder { buffer, ..Decoder::trusted() }
    }

    /// Returns the next frame, if it is complete.
    pub(crate) fn next(&mut self) -> Result<Option<Bytes>, Oversized> {
        let Some(length) = self.buffer.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let announced = u32::from_be_bytes(*length) as usize;
        if announced > self.frame_bytes_max {
            return Err(Oversized { announced });
        }
        if self.buffer.len() < LENGTH_BYTES + announced {
            return Ok(None);
        }
        self.buffer.advance(LENGTH_BYTES);
        Ok(Some(self.buffer.split_to(announced).freeze()))
    }
}

/// Returns the length prefix of a frame. The length was checked before the frame was queued.
pub(crate) fn head(frame: &[u8]) -> [u8; LENGTH_BYTES] {
    debug_assert!(frame.len() <= MAX_FRAME_BYTES);
    (frame.len() as u32).to_be_bytes()
}

/// Appends a frame with its prefix to `out`.
pub(crate) fn encode(frame: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&head(frame));
    out.extend_from_slice(frame);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode_in_pieces(bytes: &[u8], piece: usize) -> Result<Vec<Bytes>, Oversized> {
        let mut decoder = Decoder::trusted();
        let mut frames = Vec::new();
        for piece in bytes.chunks(piece) {
            decoder.buffer().extend_from_slice(piece);
            while let Some(frame) = decoder.next()? {
                frames.push(frame);
            }
        }
        Ok(frames)
    }

    #[test]
    fn frames_come_out_as_they_went_in_however_they_are_cut() {
        let frames = [vec![], vec![7], vec![1; 300], vec![9; 70_000], vec![]];
        let mut bytes = Vec::new();
        for frame in &frames {
            encode(frame, &mut bytes);
        }
        for piece in [1, 3, 4, 5, 1_000, bytes.len()] {
            assert_eq!(decode_in_pieces(&bytes, piece).unwrap(), frames, "in pieces of {piece}");
        }
    }

    #[test]
    fn the_largest_frame_passes_and_one_byte_more_is_refused() {
        let mut bytes = Vec::new();
        encode(&vec![5; MAX_FRAME_BYTES], &mut bytes);
        assert_eq!(decode_in_pieces(&bytes, READ_BYTES).unwrap()[0].len(), MAX_FRAME_BYTES);
        let announced = MAX_FRAME_BYTES + 1;
        let hostile = (announced as u32).to_be_bytes();
        assert_eq!(decode_in_pieces(&hostile, 4), Err(Oversized { announced }));
        assert!(decode_in_pieces(&[0xff; 4], 4).is_err());
    }

    #[test]
    fn an_announced_length_allocates_nothing() {
        let mut decoder = Decoder::trusted();
        decoder.buffer().extend_from_slice(&(MAX_FRAME_BYTES as u32).to_be_bytes());
        assert_eq!(decoder.next(), Ok(None));
        assert!(decoder.buffer().capacity() <= 2 * READ_BYTES + LENGTH_BYTES);
    }

    #[test]
    fn large_frames_are_accepted_only_after_the_handshake() {
        let mut bytes = Vec::new();
        let large = vec![3; HELLO_BYTES_MAX + 1];
        encode(&[1; HELLO_BYTES_MAX], &mut bytes);
        encode(&large, &mut bytes);
        let mut decoder = Decoder::untrusted();
        assert!(decoder.buffer().capacity() <= UNTRUSTED_READ_BYTES);
        decoder.buffer().extend_from_slice(&bytes);
        assert_eq!(decoder.next().unwrap().unwrap().len(), HELLO_BYTES_MAX);
        assert_eq!(decoder.next(), Err(Oversized { announced: large.len() }));
        decoder.trust();
        assert_eq!(decoder.next().unwrap().unwrap(), large);
    }
}
