//! Everything that exists only because nodes and clients of the previous release, 0.2.0, may be in the cluster.
//!
//! After each release, empty this module and raise `Protocol::CURRENT`. The compiler then finds each use. Code that has to act
//! differently beside the previous release asks `Protocol::is_previous` or `Roster::has_previous`, and keeps its decision here.
//!
//! Member records and claims take two releases. This release reads their tagged form, and still writes the form of 0.2.0. The next release
//! writes only the tagged form, and keeps the readers in `claims` and `members`.

mod arguments;
mod claims;
mod members;

pub(crate) use self::arguments::{may_add_to, readable_spec};
#[cfg(feature = "runtime")]
pub(crate) use self::members::USER_BYTES_MAX;
pub(crate) use self::members::{fit_record, has_room_for_essentials};
use super::wire::Message;

/// Whether a reader of a handshake has to skip this message. On a connection for calls, 0.2.0 sends [`Message::Capabilities`] in front of
/// its protocol number. Once that release is outdated, the content of the variant can become `Unused`.
pub(crate) fn is_skipped_in_handshake(message: &Message) -> bool {
    matches!(message, Message::Capabilities(_))
}
