//! The requests of operators: the methods of supervisors and clients that make them, and the task of each node that answers them.
//!
//! A request is an ordinary call, addressed to a node instead of a child. So it uses the connections for calls, passes through a client's
//! node like any other, and costs nothing while nobody asks. The asking side combines the answers of several nodes.

mod answers;
mod description;
mod handle;
mod history;
mod methods;
mod requests;
mod server;

pub use description::ChildDescription;
pub(super) use handle::Admin;
pub use history::History;
pub(super) use history::pass_on;
pub(super) use server::{Server, answer};
