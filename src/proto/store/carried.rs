//! A durable message that travels in the wake call for it, so that its receiver needs no fetch (A19).
//!
//! The store has counted no attempt for it, and may hand it out at any time. So only the run for which the sender's transaction has
//! found it next in line may take it, and only while that is still true. [`Mailbox::offer`](super::mailbox::Mailbox::offer) decides.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::messages::{Carried, Commit, Content, MessageId, MessageRow, Outgoing, TIME_MAX};
use crate::proto::crdt::ChildKey;

/// The largest message that is carried. A node may have hundreds of open wake calls for each kind.
pub const CARRIED_BYTES_MAX: usize = 4 << 10;
/// The most messages of one commit that are carried. The store looks at the receiver of each.
const CARRIED_PER_COMMIT_MAX: usize = 64;
/// The size of such a message with its name and its numbers.
const ENCODED_BYTES_MAX: usize = CARRIED_BYTES_MAX + 512;

/// The body of a wake call. Later releases may append fields.
#[derive(Serialize, Deserialize)]
struct Body<'a> {
    token: u64,
    number: u64,
    id: [u8; 20],
    due: u64,
    name: &'a str,
    request: &'a [u8],
}

impl Commit {
    /// Returns the messages that it sends and that a wake call could carry, with their ids.
    pub fn carriable(&self) -> impl Iterator<Item = (MessageId, &Outgoing)> {
        let carriable = self.sends().filter(|(_, send)| {
            send.due.is_none() && send.to != self.save.key && send.content.body.len() <= CARRIED_BYTES_MAX
        });
        carriable.take(CARRIED_PER_COMMIT_MAX)
    }
}

impl Carried {
    /// Describes a message that was stored at the time `now`, for a receiver whose slot has this token and number.
    pub fn new(id: MessageId, send: &Outgoing, now: u64, token: u64, number: u64) -> Self {
        Carried { row: first_attempt(id, send.to.clone(), send.content.clone(), now), token, number }
    }

    /// Returns the body of the wake call. An empty one carries nothing.
    pub fn encode(&self) -> Bytes {
        let MessageRow { id, content, due, .. } = &self.row;
        let body = Body {
            token: self.token,
            number: self.number,
            id: id.0,
            due: *due,
            name: &content.name,
            request: &content.body,
        };
        postcard::to_vec(&body).unwrap_or_default().into()
    }

    /// Reads the body of a wake call to a child. Returns `None` if it is empty or invalid, so that the child fetches.
    pub fn decode(to: &ChildKey, bytes: &Bytes) -> Option<Self> {
        if bytes.is_empty() || bytes.len() > ENCODED_BYTES_MAX {
            return None;
        }
        let body: Body<'_> = postcard::from_bytes(bytes).ok()?;
        // Copied, because a slice would keep the buffer of the connection.
        let content = Content { alarm: None, name: body.name.into(), body: Bytes::copy_from_slice(body.request) };
        let row = first_attempt(MessageId(body.id), to.clone(), content, body.due.min(TIME_MAX));
        Some(Carried { row, token: body.token, number: body.number })
    }
}

fn first_attempt(id: MessageId, to: ChildKey, content: Content, due: u64) -> MessageRow {
    MessageRow { id, to, content, due, next_at: due, attempts: 1, error: None, fetched: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn carried(request: &[u8]) -> Carried {
        let content = Content { alarm: None, name: "pay".into(), body: Bytes::copy_from_slice(request) };
        let to = ChildKey::new("account".try_into().unwrap());
        Carried { row: first_attempt(MessageId::new(1, 2, 3), to, content, 9), token: 300, number: 5 }
    }

    /// Goal: other releases read these bytes.
    #[test]
    fn the_encoding_is_fixed() {
        let id = [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 3];
        let expected = [&[0xac, 2, 5][..], &id, &[9, 3], b"pay", &[1, 7]].concat();
        assert_eq!(carried(&[7]).encode(), expected);
    }

    #[test]
    fn only_a_whole_body_of_a_valid_size_is_read() {
        let largest = carried(&[7; CARRIED_BYTES_MAX]);
        let to = &largest.row.to;
        let bytes = largest.encode();
        assert_eq!(Carried::decode(to, &bytes).as_ref(), Some(&largest));
        assert_eq!(Carried::decode(to, &[&bytes[..], b"later"].concat().into()).as_ref(), Some(&largest));
        for len in 0..bytes.len() {
            assert_eq!(Carried::decode(to, &bytes.slice(..len)), None, "{len}");
        }
        assert_eq!(Carried::decode(to, &carried(&[7; 2 * CARRIED_BYTES_MAX]).encode()), None);
    }
}
