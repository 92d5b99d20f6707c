//! What 0.1.1 added to the simulator, and the types of its checker and results as 0.1.1 has them.

mod checker;
mod cluster;
mod results;
mod scenarios;
