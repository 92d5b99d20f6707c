//! What runs an actor. Nothing here is exported.
//!
//! `registration` makes an actor a kind of `child`, whose loop passes each request to a `run`. A handler changes the `state` and collects
//! its `effects`, and `commits` writes both to the store. If there is nothing to write, its reply waits in `acknowledgements`.

mod acknowledgements;
pub(super) mod actor_type;
mod checks;
mod child;
mod commits;
pub(super) mod confirmation;
pub(super) mod effects;
pub(super) mod erased;
mod if_exists;
mod kept_fields;
mod keyed;
pub(super) mod kind;
mod migration;
pub(super) mod panics;
mod registration;
mod run;
pub(super) mod run_context;
mod state;
pub(super) mod trace;
