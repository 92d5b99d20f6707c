//! Every public item that 0.1.4 added to 0.1.3.

mod actors;
mod admin;
mod children;
mod data;
mod fixture;
mod keys;
mod tables;
mod tasks;
