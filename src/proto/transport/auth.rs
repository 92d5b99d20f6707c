//! Authentication of senders.

pub(crate) mod senders;
