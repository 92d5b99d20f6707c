//! The public handles and builders for nodes, scopes and supervisors.

// First, because rustdoc shows the `impl` blocks of `Supervisor` in the order of their modules, and this one has the common methods.
pub(crate) mod supervisor;

pub(crate) mod actors;
pub(crate) mod apply;
mod child_supervisor;
mod first_start;
pub(crate) mod node;
pub(crate) mod or_update;
mod rollout;
pub(crate) mod scope_builder;
pub(crate) mod send_to_actor;
mod serve;
mod shared_rates;
pub(crate) mod singletons;
pub(crate) mod stop_command;
mod task_scan;
