//! Tables, calls with a key and messages from outside, through a clerk that does what its requests say.

mod clerk;
mod erasing;
mod existing;
mod keys;
mod limits;
mod model;
mod outside;
