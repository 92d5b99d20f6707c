//! Tests of the runner on a few nodes without sockets.

mod asking;
mod declines;
mod reasons;
mod restarts;
mod waits;
