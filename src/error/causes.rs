//! The causes of the errors whose public variants hold only a text.
//!
//! Users match those variants and build them, so the variants can't gain a field, and the cause has to travel in the text. The code that
//! fails names a cause from this file, and the code that decides gets that cause back from this file. No other code knows the words. A
//! user's text is escaped if it reads like another cause.
//!
//! The causes of calls pass between nodes and clients of adjacent releases, so their words must not change.
#![cfg_attr(not(feature = "runtime"), allow(dead_code, reason = "most causes arise in the runtime"))]

use std::fmt::{self, Display};

use crate::base::escaping::{escape, unescape};

const OWN: &str = "haulout: ";
const PANIC: &str = "the actor has panicked: ";
const STREAM_LIMIT: &str = "a client may have 65536 open streams: drop some";
const SELF_CALL: &str = "an actor can't call itself: send it a message instead";
const UNREAD: &str = "it has failed without reading the request";
const NO_SUCH_ACTOR: &str = "haulout: the actor has no saved state";
const KEY_CONFLICT: &str = "haulout: a request with this key was processed, and this one differs from it and had no effect: if it was \
                            meant as a repeat, do not send it again under a new key";

/// The cause of an [`Undelivered::Refused`](super::Undelivered::Refused).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal<Text = String> {
    /// A handler has returned this error, or a plain child has refused with it.
    ByUser(Text),
    /// The code of an actor has panicked with this message.
    Panic(Text),
    /// The key of the call has come with another request.
    KeyConflict,
    /// The call is only for an existing actor.
    NoSuchActor,
    /// The run has failed while it held the request unread.
    Unread,
    /// The client has too many open streams.
    StreamLimit,
    /// An actor has called itself.
    SelfCall,
    /// haulout refuses the request for this other reason.
    Other(Text),
}

impl Refusal {
    /// Returns the text of the public variant.
    pub(crate) fn encode(&self) -> String {
        match self {
            Refusal::ByUser(text) => escape(text, is_own_refusal),
            own => own.to_string(),
        }
    }
}

impl<'a> Refusal<&'a str> {
    /// Reverses [`encode`](Refusal::encode).
    pub(crate) fn decode(text: &'a str) -> Self {
        own_refusal(text).unwrap_or_else(|| Refusal::ByUser(unescape(text, is_own_refusal)))
    }
}

fn own_refusal(text: &str) -> Option<Refusal<&str>> {
    match text {
        KEY_CONFLICT => Some(Refusal::KeyConflict),
        NO_SUCH_ACTOR => Some(Refusal::NoSuchActor),
        UNREAD => Some(Refusal::Unread),
        STREAM_LIMIT => Some(Refusal::StreamLimit),
        SELF_CALL => Some(Refusal::SelfCall),
        _ => text.strip_prefix(PANIC).map(Refusal::Panic).or_else(|| text.strip_prefix(OWN).map(Refusal::Other)),
    }
}

fn is_own_refusal(text: &str) -> bool {
    own_refusal(text).is_some()
}

/// The text for a log or a failed message. Nothing decides by that text, so it is not escaped.
impl<Text: Display> Display for Refusal<Text> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::ByUser(text) => text.fmt(f),
            Refusal::Panic(message) => write!(f, "{PANIC}{message}"),
            Refusal::KeyConflict => f.write_str(KEY_CONFLICT),
            Refusal::NoSuchActor => f.write_str(NO_SUCH_ACTOR),
            Refusal::Unread => f.write_str(UNREAD),
            Refusal::StreamLimit => f.write_str(STREAM_LIMIT),
            Refusal::SelfCall => f.write_str(SELF_CALL),
            Refusal::Other(why) => write!(f, "{OWN}{why}"),
        }
    }
}

impl std::error::Error for Refusal {}

/// Returns the message that a caller sees for the text of a refusal.
pub(super) fn describe_refusal(text: &str) -> String {
    match Refusal::decode(text) {
        Refusal::ByUser(text) => format!("the child refused the request: {text}"),
        _ => format!("the child could not handle the request: {}", text.trim_prefix(OWN)),
    }
}

const UNAUTHORISED: &str = "the exclusive run no longer holds its lock";
const UNCONFIRMED: &str = "the database has not confirmed in time that this copy of the actor is current, and the handler has committed \
                           nothing";
const NOT_DURABLE: &str = "not durable: ";

/// The cause of an [`InDoubt::Unsent`](super::InDoubt::Unsent).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unsent<'a> {
    /// The reply is too large or can't be serialized. The text may come from the user's `Serialize`.
    Unwritable(&'a str),
    /// The exclusive run has lost its lock.
    Unauthorised,
    /// The reply may have come from an outdated copy of the actor.
    Unconfirmed,
    /// The command of a client is in effect, but the store has failed with this error.
    NotDurable(&'a str),
}

impl<'a> Unsent<'a> {
    /// Returns the text of the public variant.
    pub(crate) fn encode(self) -> String {
        match self {
            Unsent::Unwritable(why) => escape(why, is_own_unsent),
            Unsent::Unauthorised => UNAUTHORISED.into(),
            Unsent::Unconfirmed => UNCONFIRMED.into(),
            Unsent::NotDurable(why) => format!("{NOT_DURABLE}{why}"),
        }
    }

    pub(crate) fn decode(text: &'a str) -> Self {
        own_unsent(text).unwrap_or_else(|| Unsent::Unwritable(unescape(text, is_own_unsent)))
    }
}

fn own_unsent(text: &str) -> Option<Unsent<'_>> {
    match text {
        UNAUTHORISED => Some(Unsent::Unauthorised),
        UNCONFIRMED => Some(Unsent::Unconfirmed),
        _ => text.strip_prefix(NOT_DURABLE).map(Unsent::NotDurable),
    }
}

fn is_own_unsent(text: &str) -> bool {
    own_unsent(text).is_some()
}

const MISMATCH: &str = "its settings differ from a node's: ";
const UNKNOWN_SCOPE: &str = "none has joined the scope ";

/// The cause of a [`ConnectError::NoNode`](super::ConnectError::NoNode).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoNode {
    /// The seeds are down, or not ready. Its details begin with an address, so they can't be taken for another cause.
    Unavailable,
    /// A seed has other keys, or belongs to another cluster.
    Mismatch,
    /// The cluster has answered, and no member has joined the scope.
    UnknownScope,
}

impl NoNode {
    /// Returns the text of the public variant.
    pub(crate) fn encode(self, details: impl Display) -> String {
        match self {
            NoNode::Unavailable => details.to_string(),
            NoNode::Mismatch => format!("{MISMATCH}{details}"),
            NoNode::UnknownScope => format!("{UNKNOWN_SCOPE}{details}"),
        }
    }

    pub(crate) fn decode(text: &str) -> Self {
        if text.starts_with(MISMATCH) {
            NoNode::Mismatch
        } else if text.starts_with(UNKNOWN_SCOPE) {
            NoNode::UnknownScope
        } else {
            NoNode::Unavailable
        }
    }
}

const OLDER_SCHEMA: &str = "to change a store with the schema of an earlier release; nothing was changed: migrate the schema first, by \
                            starting a node of this release";

impl super::StoreError {
    /// Returns the error for an operation that needs an addition which the store lacks, and which may not be installed.
    pub(crate) fn older_schema() -> Self {
        Self::Permission(OLDER_SCHEMA.into())
    }

    /// Whether a store with the schema of an earlier release has refused the operation. The program `haulout` asks this.
    #[doc(hidden)]
    pub fn is_older_schema(&self) -> bool {
        *self == Self::older_schema()
    }

    /// Returns a `Database` error with the database's own code for it, such as an SQLSTATE.
    #[allow(dead_code, reason = "only the back ends have codes")]
    pub(crate) fn with_code(code: &str, message: &str) -> Self {
        Self::Database(format!("{code}: {message}").into())
    }

    /// Returns the code that [`with_code`](Self::with_code) has added.
    pub(crate) fn code(&self) -> Option<&str> {
        let Self::Database(text) = self else { return None };
        let (code, _) = text.split_once(": ")?;
        code.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_')).then_some(code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::StoreError;

    /// Goal: adjacent releases recognise each other's refusals, and no user's text passes for one. Method: the texts that 0.2.0 sends.
    #[test]
    fn each_refusal_has_its_text_and_no_user_can_imitate_it() {
        let key_conflict = "haulout: a request with this key was processed, and this one differs from it and had no effect: if it was \
                            meant as a repeat, do not send it again under a new key";
        let table = [
            (Refusal::KeyConflict, key_conflict),
            (Refusal::NoSuchActor, "haulout: the actor has no saved state"),
            (Refusal::Unread, "it has failed without reading the request"),
            (Refusal::StreamLimit, "a client may have 65536 open streams: drop some"),
            (Refusal::SelfCall, "an actor can't call itself: send it a message instead"),
            (Refusal::Panic("oops"), "the actor has panicked: oops"),
            (Refusal::Other("too large"), "haulout: too large"),
            (Refusal::ByUser(" no money"), " no money"),
        ];
        for (refusal, text) in table {
            assert_eq!((refusal.to_string().as_str(), Refusal::decode(text)), (text, refusal));
            assert_eq!(Refusal::decode(&Refusal::ByUser(text.to_owned()).encode()), Refusal::ByUser(text));
        }
    }

    #[test]
    fn each_unsent_reply_has_its_text_and_no_user_can_imitate_it() {
        let unconfirmed = "the database has not confirmed in time that this copy of the actor is current, and the handler has committed \
                           nothing";
        let table = [
            (Unsent::Unauthorised, "the exclusive run no longer holds its lock"),
            (Unsent::Unconfirmed, unconfirmed),
            (Unsent::NotDurable("timeout"), "not durable: timeout"),
            (Unsent::Unwritable("too deep"), "too deep"),
        ];
        for (cause, text) in table {
            assert_eq!((cause.encode().as_str(), Unsent::decode(text)), (text, cause));
            assert_eq!(Unsent::decode(&Unsent::Unwritable(text).encode()), Unsent::Unwritable(text));
        }
    }

    #[test]
    fn the_details_of_a_failed_connection_do_not_change_its_cause() {
        let details = "127.0.0.1:1: it has not settled: the keys differ, and none has joined the scope app";
        for cause in [NoNode::Unavailable, NoNode::Mismatch, NoNode::UnknownScope] {
            assert_eq!(NoNode::decode(&cause.encode(details)), cause);
        }
    }

    #[test]
    fn only_an_error_with_a_code_has_one() {
        assert_eq!(StoreError::with_code("40001", "try: again").code(), Some("40001"));
        assert_eq!(StoreError::Database("cannot encode a spec: 40001".into()).code(), None);
        assert_eq!(StoreError::Timeout.code(), None);
    }
}
