//! The documentation agrees with the code.

mod operations;
mod pages;
