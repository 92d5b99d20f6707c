//! The members that have gone without leaving, until something replaces them.

use std::time::{Duration, SystemTime};

use crate::admin::LostMember;
use crate::status::MemberInfo;

const LOST_MAX: usize = 64;
const FORGET_AFTER: Duration = Duration::from_hours(1);

/// The oldest first.
#[derive(Default)]
pub(crate) struct Losses(Vec<LostMember>);

/// Whether two members are instances of the same node, or one has the place of the other.
fn is_same_node(one: &MemberInfo, other: &MemberInfo) -> bool {
    one.name == other.name || one.addr == other.addr || one.place == other.place
}

impl Losses {
    /// `members` lists the live ones.
    pub(super) fn note_down(
        &mut self,
        at: SystemTime,
        info: &MemberInfo,
        has_crashed: bool,
        members: impl Fn() -> Vec<MemberInfo>,
    ) {
        let is_planned = info.left || info.draining || info.waits_for_place;
        if is_planned {
            return;
        }
        let current = self.current(at);
        if current.len() >= LOST_MAX || current.iter().any(|lost| lost.info.instance == info.instance) {
            return;
        }

        let replaces =
            |live: &MemberInfo| live.instance != info.instance && (live.waits_for_place || is_same_node(live, info));
        if !members().iter().any(replaces) {
            self.0.push(LostMember { info: info.clone(), at, has_crashed });
        }
    }

    /// A member ends its own loss. A new one ends the oldest, unless it is the restart of one that is about to be declared down.
    pub(super) fn note_up(&mut self, now: SystemTime, info: &MemberInfo, members: impl Fn() -> Vec<MemberInfo>) {
        let is_restart = || members().iter().any(|live| live.instance != info.instance && is_same_node(live, info));
        let own = self.current(now).iter().position(|lost| is_same_node(&lost.info, info));
        if let Some(at) = own {
            self.0.remove(at);
        } else if !self.0.is_empty() && !is_restart() {
            self.0.remove(0);
        }
    }

    pub(crate) fn current(&mut self, now: SystemTime) -> &[LostMember] {
        self.0.retain(|lost| now < lost.at + FORGET_AFTER);
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::InstanceId;

    fn member(node: u16, instance: u64) -> MemberInfo {
        let (kinds, labels, version, draining, drained, left, waits_for_place) = Default::default();
        let name = node.to_string().into();
        let place = node.to_string().into();
        let addr = ([127, 0, 0, 1], node).into();
        let instance = InstanceId::new(instance);
        let weight = 1;
        let settled = true;
        MemberInfo {
            name,
            addr,
            instance,
            weight,
            kinds,
            labels,
            version,
            settled,
            draining,
            drained,
            left,
            place,
            waits_for_place,
            flapping: false,
        }
    }

    #[test]
    fn losses_are_bounded_and_end_after_an_hour() {
        let mut losses = Losses::default();
        let at = |secs| SystemTime::UNIX_EPOCH + Duration::from_secs(secs);
        for node in 1..100 {
            losses.note_down(at(0), &member(node, node.into()), true, Vec::new);
        }
        assert_eq!([3_599, 3_600].map(|secs| losses.current(at(secs)).len()), [LOST_MAX, 0]);
    }

    #[test]
    fn a_restart_that_is_seen_before_its_crash_is_no_loss_and_ends_no_other() {
        let mut losses = Losses::default();
        let now = SystemTime::UNIX_EPOCH;
        losses.note_down(now, &member(1, 1), true, Vec::new);
        losses.note_up(now, &member(2, 3), || vec![member(2, 2), member(2, 3)]);
        losses.note_down(now, &member(2, 2), false, || vec![member(2, 3)]);
        assert_eq!(Vec::from_iter(losses.current(now).iter().map(|lost| &*lost.info.name)), ["1"]);
    }
}
