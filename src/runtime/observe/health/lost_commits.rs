//! The commits that the database has lost, for an hour after the last was found. Nothing else shows when an operator has dealt with them.

use std::time::{Duration, SystemTime};

use crate::admin::LostCommits;
use crate::spec::ChildId;

const NAMED_MAX: usize = 5;
const FORGET_AFTER: Duration = Duration::from_secs(3_600);

#[derive(Default)]
pub(crate) struct LostCommitsLog {
    lost: Option<LostCommits>,
    forget_at: Option<SystemTime>,
}

impl LostCommitsLog {
    pub(super) fn note(&mut self, now: SystemTime, children: &[ChildId]) {
        self.forget_old(now);
        self.forget_at = Some(now + FORGET_AFTER);
        let lost = self.lost.get_or_insert(LostCommits { since: now, children: Vec::new(), count: 0 });
        let room = NAMED_MAX - lost.children.len();
        lost.children.extend(children.iter().take(room).cloned());
        lost.count += children.len();
    }

    pub(crate) fn current(&mut self, now: SystemTime) -> Option<&LostCommits> {
        self.forget_old(now);
        self.lost.as_ref()
    }

    fn forget_old(&mut self, now: SystemTime) {
        if self.forget_at.is_some_and(|forget_at| now >= forget_at) {
            *self = LostCommitsLog::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_children_are_named_until_an_hour_after_the_last_loss() {
        let at = |secs| SystemTime::UNIX_EPOCH + Duration::from_secs(secs);
        let ids = Vec::from_iter((0..8).map(|n| ChildId::new(n.to_string()).unwrap()));
        let mut log = LostCommitsLog::default();
        log.note(at(0), &[]);
        log.note(at(1), &ids[..3]);
        log.note(at(2), &ids[3..]);
        assert_eq!(log.current(at(3_601)), Some(&LostCommits { since: at(0), children: ids[..5].to_vec(), count: 8 }));
        log.note(at(3_602), &ids[7..]);
        assert_eq!(
            log.current(at(3_602)),
            Some(&LostCommits { since: at(3_602), children: ids[7..].to_vec(), count: 1 })
        );
        assert_eq!(log.current(at(7_202)), None);
    }
}
