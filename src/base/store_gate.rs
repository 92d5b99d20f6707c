//! Keeps the code that needs a store out of the builds that can't have one.
//!
//! All of it is type-checked in every build, and the interface is the same. But the compiler generates no machine code for a branch that
//! a constant rules out, nor for what only that branch calls. ARCHITECTURE.md says where a gate helps.

/// Whether this build can have a store. If not, no `Store` can be constructed, so no scope has one and no actor runs on this node.
///
/// Other members may still have one. The code that deals with them, their actors and their messages must not depend on this.
pub(crate) const CAN_HAVE_STORE: bool =
    cfg!(any(test, feature = "postgres-no-provider", feature = "sqlite", feature = "simulation", feature = "testing"));

/// States that the rest of a function is only reached in a scope with a store, and leaves it out of a build that can't have one.
///
/// It is a macro, because the compiler has to see the constant in the function itself.
macro_rules! store_only {
    () => {
        if !$crate::base::store_gate::CAN_HAVE_STORE {
            unreachable!("this build has no store");
        }
    };
}

pub(crate) use store_only;
