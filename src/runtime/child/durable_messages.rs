//! A child's side of durable messages: writing them, committing them with its state, and receiving them.

mod commit;
mod delivery;
mod message;
mod stopping;
mod trailer;

pub use commit::Commit;
pub use delivery::Delivery;
pub use message::Message;
