//! The actors that have failed on this node, and whose saved state may be the cause.
//!
//! An actor that keeps failing is removed, so nothing else would remember it. A status has the states of the first few checked, which
//! tells an unreadable state from any other failure, and notices a repair at once.

use std::time::SystemTime;

use crate::spec::ChildId;

const SUSPECTS_MAX: usize = 64;

struct FailedActor {
    id: ChildId,
    since: SystemTime,
    /// Whether a check has failed too.
    is_confirmed: bool,
}

/// The oldest first.
#[derive(Default)]
pub(crate) struct Suspects(Vec<FailedActor>);

impl Suspects {
    pub(crate) fn note_failure(&mut self, now: SystemTime, id: &ChildId) {
        if self.0.iter().any(|suspect| suspect.id == *id) {
            return;
        }
        if self.0.len() == SUSPECTS_MAX {
            let unconfirmed = self.0.iter().position(|suspect| !suspect.is_confirmed);
            self.0.remove(unconfirmed.unwrap_or(0));
        }
        self.0.push(FailedActor { id: id.clone(), since: now, is_confirmed: false });
    }

    pub(crate) fn note_check(&mut self, id: &ChildId, has_failed: bool) {
        let Some(at) = self.0.iter().position(|suspect| suspect.id == *id) else { return };
        if has_failed {
            self.0[at].is_confirmed = true;
        } else {
            self.0.remove(at);
        }
    }

    /// Returns each with its first failure: the confirmed ones, and then the newest.
    pub(crate) fn by_likelihood(&self) -> impl Iterator<Item = (ChildId, SystemTime)> {
        let confirmed = self.0.iter().filter(|suspect| suspect.is_confirmed);
        let others = self.0.iter().filter(|suspect| !suspect.is_confirmed);
        confirmed.chain(others.rev()).map(|suspect| (suspect.id.clone(), suspect.since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_other_failures_does_not_displace_an_unreadable_state() {
        let mut suspects = Suspects::default();
        let id = |n: usize| ChildId::new(n.to_string()).unwrap();
        suspects.note_failure(SystemTime::UNIX_EPOCH, &id(0));
        suspects.note_check(&id(0), true);
        for n in 0..1_000 {
            suspects.note_failure(SystemTime::UNIX_EPOCH, &id(n));
        }
        suspects.note_check(&id(999), false);
        let ids = Vec::from_iter(suspects.by_likelihood().map(|(id, _)| id));
        assert_eq!((ids.len(), &ids[..2]), (SUSPECTS_MAX - 1, &[id(0), id(998)][..]));
    }
}
