//! Every public item that 0.1.2 added to 0.1.1. The package `released-operator` enables the features for the store.

mod admin;
mod data;
mod errors;
mod fixture;
mod metrics;
mod on_demand;
mod programs;
mod store;
mod streams;
mod traits;
