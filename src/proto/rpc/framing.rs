//! Splits messages into frames for sending, and reassembles them at the other end.
//!
//! A frame holds many small messages and at most one chunk of a large message, so a large message does not block small ones. The exception
//! is later messages for the same child or stream, which wait so that they don't overtake it. A large message never overtakes a small one.
//!
//! A chunk consists of its payload length, the number of its message (0 for a complete message) and its payload. The payload of a large
//! message's first chunk begins with the total length.

use std::collections::VecDeque;

use bytes::{Buf, BufMut};
use postcard::ser_flavors::Flavor;
use postcard::{BufferFull, SerializerError};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Malformed;
use super::wire::{CallNo, Target};
use crate::base::ordered::OrdMap;

/// The largest message: a request or a reply with its metadata, which may include a spec.
pub const MESSAGE_BYTES_MAX: usize = super::BODY_BYTES_MAX + crate::ARGS_BYTES_MAX + 8_192;
/// Larger messages are split into chunks of this size, which takes about a millisecond on a slow network.
const CHUNK_BYTES: usize = 32 * 1024;
/// Small messages are added to a frame until it reaches this size.
const FRAME_BYTES: usize = 32 * 1024;
/// The initial capacity of a frame, enough for a few messages.
const FIRST_BYTES: usize = 512;
/// The most large messages in progress per connection and direction. Further ones wait.
const LARGE_MAX: usize = 8;
const HEAD_BYTES: usize = 8;
const LENGTH_BYTES: usize = 4;

/// A sequence of messages that keep their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Sequence<T> {
    /// The messages to a child.
    Child(T),
    /// The messages of a stream.
    Stream(CallNo),
}

impl Sequence<&Target> {
    fn cloned(&self) -> Sequence<Target> {
        match self {
            Sequence::Child(to) => Sequence::Child((*to).clone()),
            Sequence::Stream(call) => Sequence::Stream(*call),
        }
    }
}

/// The send queue of a connection.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    small: VecDeque<Vec<u8>>,
    /// The large messages in progress, followed by those that have not begun.
    large: VecDeque<Large>,
    /// How many frames of small messages were sent.
    small_sent: u64,
    numbered: u32,
    waiting_bytes: usize,
}

#[derive(Debug)]
struct Large {
    number: u32,
    bytes: Vec<u8>,
    sent: usize,
    /// It begins when `small_sent` has reached this, so that it follows the small messages that were queued before it.
    after: u64,
    /// Set if later messages must not overtake this one.
    to: Option<Sequence<Target>>,
    behind: Vec<Vec<u8>>,
}

impl Outgoing {
    /// Queues a message. Messages of the same sequence keep their order.
    pub(super) fn push<M: Serialize>(&mut self, message: &M, to: Option<Sequence<&Target>>) {
        if !self.large.is_empty()
            && let Some(sequence) = to.as_ref().map(Sequence::cloned)
            && let Some(large) = self.large.iter_mut().rev().find(|large| large.to.as_ref() == Some(&sequence))
        {
            // Serializing into memory fails only for sequences of unknown length, which no message has.
            let Ok(bytes) = encoded(message) else { return };
            self.waiting_bytes += bytes.len();
            large.behind.push(bytes);
            return;
        }

        // Nearly all messages are small, and are serialized directly into their frame.
        let is_small = self.add_small(|frame| {
            let end_max = frame.len() + CHUNK_BYTES;
            postcard::serialize_with_flavor(message, Appending { frame, end_max }).is_ok()
        });
        if !is_small && let Ok(bytes) = encoded(message) {
            self.waiting_bytes += bytes.len();
            self.add(bytes, to.as_ref().map(Sequence::cloned));
        }
    }

    /// Calls `write` to append a message to the last frame. Rolls back and returns `false` if that fails.
    fn add_small(&mut self, write: impl FnOnce(&mut Vec<u8>) -> bool) -> bool {
        if self.small.back().is_none_or(|last| last.len() >= FRAME_BYTES) {
            self.small.push_back(Vec::with_capacity(FIRST_BYTES));
        }
        let Some(frame) = self.small.back_mut() else { return false };

        let start = frame.len();
        put_head(frame, 0, 0);
        let is_written = write(frame);
        if is_written {
            let length = (frame.len() - start - HEAD_BYTES) as u32;
            frame[start..start + LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
            self.waiting_bytes += frame.len() - start;
        } else if start > 0 {
            frame.truncate(start);
        } else {
            self.small.pop_back();
        }
        is_written
    }

    /// Queues a message whose size is already counted in `waiting_bytes`.
    fn add(&mut self, bytes: Vec<u8>, to: Option<Sequence<Target>>) {
        if bytes.len() > CHUNK_BYTES {
            self.numbered = self.numbered % (u32::MAX - 1) + 1;
            let after = self.small_sent + self.small.len() as u64;
            self.large.push_back(Large { number: self.numbered, bytes, sent: 0, after, to, behind: Vec::new() });
        } else {
            self.waiting_bytes = self.waiting_bytes.saturating_sub(bytes.len());
            self.add_small(|frame| {
                frame.extend_from_slice(&bytes);
                true
            });
        }
    }

    /// Returns the approximate size of the queue in bytes.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Returns the next frame to send.
    pub(super) fn next_frame(&mut self) -> Option<Vec<u8>> {
        let mut frame = self.small.pop_front().unwrap_or_default();
        self.waiting_bytes = self.waiting_bytes.saturating_sub(frame.len());
        if !frame.is_empty() {
            self.small_sent += 1;
        }

        let is_due = self.large.front().is_some_and(|large| large.after <= self.small_sent);
        if is_due && let Some(mut large) = self.large.pop_front() {
            let end = large.bytes.len().min(large.sent + CHUNK_BYTES);
            let chunk = &large.bytes[large.sent..end];
            if large.sent == 0 {
                put_head(&mut frame, LENGTH_BYTES + chunk.len(), large.number);
                frame.put_u32(large.bytes.len() as u32);
            } else {
                put_head(&mut frame, chunk.len(), large.number);
            }
            frame.extend_from_slice(chunk);
            self.waiting_bytes = self.waiting_bytes.saturating_sub(chunk.len());
            large.sent = end;

            if large.sent < large.bytes.len() {
                // Round-robin among as many messages as the receiver accepts at once.
                self.large.insert(self.large.len().min(LARGE_MAX - 1), large);
            } else {
                self.release(large);
            }
        }
        (!frame.is_empty()).then_some(frame)
    }

    /// Queues the messages that waited behind a sent one. Those behind another large message keep waiting.
    fn release(&mut self, sent: Large) {
        let mut behind = sent.behind.into_iter();
        while let Some(bytes) = behind.next() {
            let is_large = bytes.len() > CHUNK_BYTES;
            self.add(bytes, sent.to.clone());
            if is_large && let Some(next) = self.large.back_mut() {
                next.behind.extend(behind);
                return;
            }
        }
    }
}

/// Uses the flavor of small messages, so that each serializer is compiled once.
fn encoded(message: &impl Serialize) -> Result<Vec<u8>, SerializerError<BufferFull, BufferFull>> {
    let mut bytes = Vec::new();
    postcard::serialize_with_flavor(message, Appending { frame: &mut bytes, end_max: usize::MAX })?;
    Ok(bytes)
}

/// A postcard flavor that appends to a frame, up to a size limit.
struct Appending<'a> {
    frame: &'a mut Vec<u8>,
    end_max: usize,
}

impl Flavor for Appending<'_> {
    type Output = ();
    type PushError = BufferFull;
    type FinalizeError = BufferFull;

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), BufferFull> {
        self.try_extend(&[byte])
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), BufferFull> {
        if self.frame.len() + bytes.len() > self.end_max {
            return Err(BufferFull);
        }
        self.frame.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> Result<(), BufferFull> {
        Ok(())
    }
}

fn put_head(frame: &mut Vec<u8>, length: usize, number: u32) {
    frame.put_u32(length as u32);
    frame.put_u32(number);
}

/// Reassembles the large messages of a connection.
#[derive(Debug, Default)]
pub struct Incoming {
    large: OrdMap<u32, (usize, Vec<u8>)>,
}

impl Incoming {
    /// Parses a frame and passes the completed messages to `take`, in order. Unknown messages from later versions are ignored.
    ///
    /// # Errors
    /// [`Malformed`] if the frame is invalid.
    pub fn read<M: DeserializeOwned>(&mut self, mut frame: &[u8], mut take: impl FnMut(M)) -> Result<(), Malformed> {
        while !frame.is_empty() {
            if frame.len() < HEAD_BYTES {
                return Err(Malformed);
            }
            let length = frame.get_u32() as usize;
            let number = frame.get_u32();
            let (chunk, rest) = frame.split_at_checked(length).ok_or(Malformed)?;
            frame = rest;
            let message = if number == 0 { postcard::from_bytes(chunk).ok() } else { self.collect(number, chunk)? };
            if let Some(message) = message {
                take(message);
            }
        }
        Ok(())
    }

    /// Adds a chunk of a large message. Memory grows only with the bytes received, not with the announced length.
    fn collect<M: DeserializeOwned>(&mut self, number: u32, mut chunk: &[u8]) -> Result<Option<M>, Malformed> {
        if !self.large.contains_key(&number) {
            if self.large.len() >= LARGE_MAX || chunk.len() < LENGTH_BYTES {
                return Err(Malformed);
            }
            let length = chunk.get_u32() as usize;
            if length > MESSAGE_BYTES_MAX {
                return Err(Malformed);
            }
            self.large.insert(number, (length, Vec::new()));
        }

        let Some((length, bytes)) = self.large.get_mut(&number) else { return Err(Malformed) };
        if bytes.len() + chunk.len() > *length || chunk.is_empty() {
            return Err(Malformed);
        }
        bytes.extend_from_slice(chunk);
        if bytes.len() < *length {
            return Ok(None);
        }
        let (_, bytes) = self.large.remove(&number).unwrap_or_default();
        Ok(postcard::from_bytes(&bytes).ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::rpc::tests::child;

    fn message(mark: u8, length: usize) -> Vec<u8> {
        vec![mark; length]
    }

    /// Goal: a large message does not block small ones, and messages to the same child keep their order. Method: a 1 MB message, followed
    /// by others to the same child and to another one.
    #[test]
    fn small_messages_pass_large_ones_but_not_to_the_same_child() {
        let a = child("a");
        let b = child("b");
        let mut out = Outgoing::default();
        let mut incoming = Incoming::default();
        let mut came = Vec::new();
        out.push(&message(1, 1_000_000), Some(Sequence::Child(&a)));
        out.push(&message(2, 10), Some(Sequence::Child(&a)));
        out.push(&message(3, 100_000), Some(Sequence::Child(&a)));
        out.push(&message(4, 10), Some(Sequence::Child(&a)));
        out.push(&message(5, 10), Some(Sequence::Child(&b)));
        out.push(&message(6, 200_000), None);
        while let Some(frame) = out.next_frame() {
            assert!(frame.len() <= FRAME_BYTES + 2 * CHUNK_BYTES);
            incoming.read(&frame, |message: Vec<u8>| came.push((message[0], message.len()))).unwrap();
        }
        assert!(incoming.large.is_empty());
        assert_eq!(out.waiting_bytes(), 0);
        assert_eq!(came, [(5, 10), (6, 200_000), (1, 1_000_000), (2, 10), (3, 100_000), (4, 10)]);
    }

    /// Goal: messages to one child keep their order whatever their sizes are. Method: every sequence of seven messages of three sizes to
    /// one child, between messages to another.
    #[test]
    fn messages_of_any_sizes_keep_their_order() {
        const SIZES: [usize; 3] = [10, FRAME_BYTES - 20, CHUNK_BYTES + 1];
        let a = child("a");
        let b = child("b");
        for sizes in 0..3_usize.pow(7) {
            let mut out = Outgoing::default();
            let mut incoming = Incoming::default();
            let mut came = Vec::new();
            for mark in 0..7_u8 {
                let body = |size: usize| bytes::Bytes::from(vec![0; SIZES[size % 3]]);
                out.push(&(Some(mark), body(sizes / 3_usize.pow(mark.into()))), Some(Sequence::Child(&a)));
                out.push(&(None::<u8>, body(sizes + usize::from(mark))), Some(Sequence::Child(&b)));
            }
            while let Some(frame) = out.next_frame() {
                incoming.read(&frame, |(mark, _): (Option<u8>, bytes::Bytes)| came.extend(mark)).unwrap();
            }
            assert_eq!((came, out.waiting_bytes()), ((0..7).collect(), 0), "sizes {sizes}");
        }
    }

    /// Goal: invalid frames are refused without allocating, and a later version's messages are ignored. Method: malformed frames, and an
    /// undecodable message between two valid ones.
    #[test]
    fn invalid_frames_are_refused_without_allocating() {
        let read = |frame: &[u8]| {
            let mut came = Vec::new();
            Incoming::default().read(frame, |message: String| came.push(message)).map(|()| came)
        };
        let chunk = |number, bytes: &[u8]| {
            let mut frame = Vec::new();
            put_head(&mut frame, bytes.len(), number);
            [&frame, bytes].concat()
        };
        assert_eq!(read(&[0, 0, 0]), Err(Malformed));
        assert_eq!(read(&chunk(0, b"abc")[..9]), Err(Malformed));
        assert_eq!(read(&chunk(1, &(MESSAGE_BYTES_MAX as u32 + 1).to_be_bytes())), Err(Malformed));
        assert_eq!(read(&chunk(1, &[0, 0, 0, 1, 7, 7])), Err(Malformed), "longer than it says");
        let many: Vec<u8> = (1..=9).flat_map(|number| chunk(number, &[0, 0, 0, 9, 7])).collect();
        assert_eq!(read(&many), Err(Malformed));
        let text = |text: &str| chunk(0, &postcard::to_vec(text).unwrap());
        let mixed = [text("a"), chunk(0, &[200, 200]), text("b")].concat();
        assert_eq!(read(&mixed), Ok(vec!["a".to_owned(), "b".to_owned()]));
    }
}
