//! The fuzz targets, as plain functions of bytes. cargo-fuzz calls them with generated inputs, and `cargo test` with the inputs in
//! `corpus/`. Each function panics if it finds a violation.

mod cluster;
mod lone;
mod merge;
mod script;
mod text;
mod voices;

pub use cluster::{Deed, cluster};
pub use lone::{Lone, datagram, keyed, node, stream};
pub use merge::{Change, merge};
pub use script::{Report, Step, identity, read, write};
pub use text::{config, scenario};

/// The name and function of a target.
pub type Target = (&'static str, fn(&[u8]));

/// All targets.
pub const TARGETS: [Target; 8] = [
    ("datagram", datagram),
    ("stream", stream),
    ("node", node),
    ("keyed", keyed),
    ("cluster", cluster),
    ("merge", merge),
    ("config", config),
    ("scenario", scenario),
];
