//! What 0.1.2 added to the simulator.

mod on_demand;
mod scenarios;
mod store;
