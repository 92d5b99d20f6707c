//! What a start needs first: its preparation, the permission of every member, and a slot of the node's budget.

mod answering;
pub(super) mod ask_queue;
mod asking;
pub(super) mod prepare;
pub(super) mod progress;
pub(super) mod start_slots;
