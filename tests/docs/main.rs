//! The documentation agrees with the code.

mod definitions;
mod excerpts;
mod golden;
mod layers;
mod operations;
mod packages;
mod pages;
mod rules;
mod schema;
