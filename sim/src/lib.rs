//! A deterministic simulator for haulout. It runs a cluster of real nodes in virtual time, in one thread and without sockets, clocks or
//! tasks. Every run can be repeated from its seed.
//!
//! # Runs
//!
//! A [`Scenario`] describes a run completely: the nodes and their configuration, the links, how children behave, which faults and
//! commands happen when, and what is expected. You can build it in code, read it from a file, or generate it from a seed with a
//! [`Draw`](scenario::Draw).
//!
//! [`Scenario::run`] applies the faults and commands for the scenario's duration. Then all faults heal, and the cluster must converge,
//! handle a planned change and become idle. The result is a [`Ran`], with the [`Verdict`], the metrics and the final [`Cluster`].
//!
//! ```
//! use std::time::Duration;
//! use haulout_sim::{Scenario, for_each_seed, scenario::{Act, Expect}};
//!
//! let secs = Duration::from_secs;
//! for_each_seed(1..=3, |seed| {
//!     let ran = Scenario::new(seed)
//!         .with_nodes(4)
//!         .at(secs(2), Act::start_many("mailer", 10, "mailer", "node-0"))
//!         .at(secs(10), Act::crash("node-1", secs(5)))
//!         .lasting(secs(30))
//!         .expecting(Expect { count: Some(10), duplicate_max: Some(Duration::ZERO), ..Expect::default() })
//!         .run();
//!     ran.assert_passed();
//!     assert!(ran.tally.orphans.iter().all(|&nowhere| nowhere < secs(8)));
//! });
//! ```
//!
//! # What is checked
//!
//! The [`invariants`] use the [`journal`] of the children's runs and the [`history`] of commands and faults, never the internal state
//! of a node. Simulated children are plans: how long they take to start and stop, and when and how they fail.
//!
//! # Step by step
//!
//! For anything that a scenario can't express, drive a [`Cluster`] directly. It holds the nodes (the same state machine as in
//! production), a [`network`] with its faults, TCP connections ([`streams`]) and [`children`]. You can send commands to nodes, wait in
//! virtual time, and hold, drop or replay single packets.
//!
//! The README has a quick start for the binary, and SCENARIOS.md describes every key of scenario files.
//!
//! # Features
//!
//! `cli` (default) enables the binary, JSON and HTML reports, and the benchmarks. Tests that embed the simulator do not need it.

mod base;
mod checker;
pub mod children;
pub mod cluster;
mod experiments;
pub mod invariants;
pub mod network;
pub mod report;
mod results;
pub mod run;
pub mod scenario;
pub mod streams;

use std::fmt;

// The released paths of these modules are at the top of the crate, and some use an older name.
pub use base::{event_queue as queue, parallel as crew, percentiles as figures, random, trace, wall_clock as wall};
pub use checker::{
    availability as measures, convergence as converge, history, journal, knowledge, minimise,
    reference_model as reference, scope_view as view, store_log, time_bounds as bounds, verdict,
};
#[cfg(feature = "cli")]
pub use experiments::bench;
pub use experiments::{deploys, detection, groups, on_demand, plans, sweep};
pub use results::{explain, metrics as tally, recording};

pub use base::parallel::for_each_seed;
pub use base::random::Range;
pub use checker::time_bounds::Bounds;
pub use checker::verdict::{Class, Verdict, Violation};
pub use children::{Plan, Start};
pub use cluster::{
    Ask, Backup, CHECKS, Cluster, Datagram, Firewall, NameService, NodeOptions, NodeState, ONLY_LOADS, Options, Packet,
    Passage, Request, Resume, SAVES, SAVES_MUCH, STORE, StoreMessage, StorePath, StreamPlan, Subscription, Traffic,
    Treatment, Watch,
};
pub use invariants::{CaseCounts, Cases, Evidence, Invariant};
pub use network::{Class as PacketClass, Link};
pub use results::recording::Recording;
pub use run::{Ran, Settings, run, run_with_cases};
pub use scenario::{Scenario, ScenarioError};

/// The index of a node in a simulated cluster. Nodes are numbered in the order in which they were added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeIdx(pub usize);

impl fmt::Display for NodeIdx {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// Runs the examples of the README as doctests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Manual;
