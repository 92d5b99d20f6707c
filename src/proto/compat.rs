//! Code that exists only to work with nodes of versions 0.1.0 and 0.1.1. Each module names the version that needs it, and can be
//! deleted when support for that version ends.

pub(crate) mod greeting;
