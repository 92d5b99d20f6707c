//! Every public item that 0.1.5 added to 0.1.4.

mod actors;
mod data;
mod erasing;
mod fixture;
mod tables;
mod tasks;
