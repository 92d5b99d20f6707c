//! A service whose books are right in the end, whatever happens to its nodes, and an example of how to write one: see [`account`] and
//! [`books`].

mod account;
mod books;
mod callers;
mod manual;
#[path = "../sockets/ports.rs"]
mod ports;
mod process;
mod rng;
mod story;
mod waiting;
