//! The simulator as its users meet it: the manual, the scenario files, and tests that embed it.

mod embedding;
mod readme;
mod scenario_files;
mod scenarios;
