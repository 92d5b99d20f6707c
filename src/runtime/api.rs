//! The handles and builders that users call: the node, scopes and supervisors.

pub(crate) mod apply;
pub(crate) mod node;
pub(crate) mod node_options;
pub(crate) mod or_update;
pub(crate) mod scope_builder;
pub(crate) mod supervisor;
