//! How the deaths of other members are noticed: [`crashes`] by what a kernel says for a dying process, [`silence`] by what
//! does not come, [`hearsay`] by what others tell. Each drives what lies beside it: a pure state machine that judges.
//!
//! May not: decide what a death means to children.

mod crashes;
mod hearsay;
mod silence;

pub(super) use crate::proto::detector::crashes::checks::{LOOKS_MAX, Looks};
pub(super) use crate::proto::detector::death_reports::reports::Obituaries;
pub(super) use crate::proto::detector::silence::suspicion::Suspicions;
pub(super) use crashes::Choice;
