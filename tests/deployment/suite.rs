//! How a service is deployed: the files below `docs/deploy/` fit together, processes that run by them keep their promises, and
//! other crates can read the configuration.
//!
//! `.ci/run containers` runs the stories and shows their progress.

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
mod yaml;
