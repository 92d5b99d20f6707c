//! The requests of operators: how supervisors and clients make them, and how nodes answer them.
//!
//! A request is an ordinary call, addressed to a node instead of a child. So it uses the connections for calls, passes through a client's
//! node like any other, and costs nothing while nobody asks. The asking side combines the answers of several nodes.

mod abandoned_scopes;
mod activity;
mod actor_keys;
mod answers;
mod children;
mod description;
mod handle;
mod handlers;
mod history;
mod holds;
mod jobs;
mod overrides;
mod requests;
mod send_attempt;
mod stops;
mod stored;
mod tasks;

pub(super) use answers::answer;
pub use description::ChildDescription;
pub(super) use handle::{Admin, write_arguments};
pub use history::History;
pub(super) use history::pass_on;
pub(super) use requests::Attempt;
pub(super) use send_attempt::{SEND_WITHIN_MAX, attempt_send};
