//! The simulator from the user's side: the manual, the scenario files, and tests that embed it.

mod embedding;
mod readme;
#[cfg(feature = "cli")]
mod retired_settings;
mod scenario_files;
mod scenarios;
