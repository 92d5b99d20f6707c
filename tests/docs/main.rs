//! The documentation agrees with the code.

mod layers;
mod operations;
mod packages;
mod pages;
