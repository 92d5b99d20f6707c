//! Detection of silent members.

pub(crate) mod suspicion;
