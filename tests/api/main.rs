//! The public API, as far as it needs no second node.

mod blocked_runtime;
mod config;
mod one_node;
mod own_trouble;
mod printed_errors;
mod specs;
