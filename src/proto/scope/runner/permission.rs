//! What has to happen before the owner of a child may start it.
//!
//! Members can disagree for a while on who the owner is, and a child must not run twice because of that. So the owner asks every member
//! (`asking`, `sending`), and one that runs the child answers only when it has stopped it (`answering`). The other files keep that from
//! doing harm: a child is checked on its new node before the old run is stopped (`prepare`), and only so many rounds ask (`ask_queue`) or
//! children start (`start_slots`) at a time. A leaving member that is overloaded is asked less often (`backlogs`). An actor may do without
//! the answers of slow members (`skipping`).

mod answering;
pub(super) mod ask_queue;
pub(super) mod asking;
pub(super) mod backlogs;
pub(super) mod late_answers;
pub(super) mod prepare;
pub(super) mod progress;
mod sending;
pub(super) mod skipping;
pub(super) mod start_slots;
