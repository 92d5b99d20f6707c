//! The fuzz targets, as plain functions of bytes. cargo-fuzz calls them with generated inputs, and `cargo test` with the inputs in
//! `corpus/`. Each function panics if it finds a violation.

mod cluster;
mod merge;
mod peers;
mod script;
mod single_node;
mod text;

pub use cluster::{ClusterStep, cluster};
pub use merge::{Change, merge};
pub use script::{Report, Step, identity, read, write};
pub use single_node::{SingleNode, datagram, keyed, node, stream};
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
