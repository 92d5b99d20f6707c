//! The latest loss of commits, for an hour. Nothing shows when an operator has dealt with it.

use std::time::{Duration, SystemTime};

use crate::admin::LostCommits;
use crate::spec::ChildId;

const NAMED_MAX: usize = 5;
/// A report that follows the last one within this time is about the same loss.
const SAME_LOSS_WITHIN: Duration = Duration::from_secs(30);
const FORGET_AFTER: Duration = Duration::from_hours(1);

/// The loss, and when it was last reported.
#[derive(Default)]
pub(crate) struct LostCommitsLog(Option<(LostCommits, SystemTime)>);

impl LostCommitsLog {
    pub(super) fn note(&mut self, now: SystemTime, affected: &[ChildId]) {
        let mut lost = match self.0.take() {
            Some((lost, reported)) if now < reported + SAME_LOSS_WITHIN => lost,
            _ => LostCommits { since: now, children: Vec::new(), count: 0 },
        };
        let room = NAMED_MAX - lost.children.len();
        lost.children.extend(affected.iter().take(room).cloned());
        lost.count += affected.len();
        self.0 = Some((lost, now));
    }

    pub(crate) fn current(&self, now: SystemTime) -> Option<&LostCommits> {
        let (lost, reported) = self.0.as_ref()?;
        (now < *reported + FORGET_AFTER).then_some(lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_children_of_the_latest_loss_are_named_for_an_hour() {
        let at = |secs| SystemTime::UNIX_EPOCH + Duration::from_secs(secs);
        let ids = Vec::from_iter((0..8).map(|n| ChildId::new(n.to_string()).unwrap()));
        let mut log = LostCommitsLog::default();
        log.note(at(0), &[]);
        log.note(at(1), &ids[..3]);
        log.note(at(2), &ids[3..]);
        assert_eq!(log.current(at(2)), Some(&LostCommits { since: at(0), children: ids[..5].to_vec(), count: 8 }));
        log.note(at(60), &ids[7..]);
        assert_eq!(log.current(at(3_659)), Some(&LostCommits { since: at(60), children: ids[7..].to_vec(), count: 1 }));
        assert_eq!(log.current(at(3_660)), None);
    }
}
