//! Every public item that 0.1.3 added to 0.1.2. `run.sh` enables the feature `testing`, which earlier releases lack.

mod actors;
mod admin;
mod data;
mod fixture;
mod kit;
mod messages;
