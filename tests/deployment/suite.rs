//! Deployment tests: the files in `docs/deploy/` are consistent, processes that run with them keep the guarantees, and other crates can
//! read the configuration.
//!
//! `.ci/run containers` runs the tests in `story` and shows their progress.

mod cluster;
mod dns;
#[path = "../../examples/jobs.rs"]
mod jobs;
mod journal;
mod layered_config;
mod manifests;
mod namespace;
mod pod;
mod settings;
mod story;
mod watchdog;
mod yaml;
