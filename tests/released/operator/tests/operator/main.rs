//! What operators and their scripts could do with 0.1.2, they can do with every later revision.
//!
//! The tests of PostgreSQL need the server that `.ci/postgres` starts.

mod console;
mod databases;
mod program;
mod recorded;
mod service;
