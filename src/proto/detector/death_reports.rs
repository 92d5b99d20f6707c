//! Verification of death reports.

pub(crate) mod reports;
