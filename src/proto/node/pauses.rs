//! What a node does when its process has stood still: SIGSTOP, a suspended machine, an overloaded host.
//!
//! Others may have given it up and run its children by now. Until it hears that, it goes on: a snapshot that stops every machine for a
//! moment must cost nothing.

use std::time::Duration;

use super::Node;
use crate::logging::line;
use crate::proto::{Rule, Time};

/// A time in which this process stood still.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pause {
    from: Time,
    to: Time,
}

impl Pause {
    fn lasted(self) -> Duration {
        self.to.since(self.from)
    }

    /// Whether it may be why others have given this node up, if it hears of that now. What was suspected in the end was decided within
    /// `suspicion_max`. After a long one, the word may take long too: its host is busy, or it is the first of many who go on.
    fn explains(self, now: Time, suspicion_max: Duration) -> bool {
        now.since(self.to) <= self.lasted().max(suspicion_max)
    }
}

impl Node {
    /// Sets the clock. A call that comes later than the deadline asked for, by half the life of a permission, means that this process
    /// stood still. So does a turn that takes as long, since nobody was heard or answered in it either. Says whether it did.
    pub(super) fn pass_time(&mut self, now: Time) -> bool {
        // Most calls come at the time of the last one, or too soon after it.
        if now <= self.cx.now {
            return false;
        }
        let gap = now.since(self.cx.now);
        let (mut lateness, pause_min) = (gap, self.cx.config.profile.ask_ttl() / 2);
        if lateness >= pause_min {
            lateness = lateness.min(now.since(self.poll_timeout().map_or(now, |(due, _)| due)));
        }
        self.cx.now = now;
        let has_paused = lateness >= pause_min && !self.has_left;
        if has_paused {
            self.cx.stats.pauses += 1;
            line!(NODE, [lateness], warn!(?lateness, "this process stood still; check the load of its host"));
            self.begin_anew(lateness);
            self.hold_requests(gap);
        }
        has_paused
    }

    /// This process stood still: what it had found out of others counts no more, and nobody had a chance to be heard.
    fn begin_anew(&mut self, lasted: Duration) {
        let (now, rules) = (self.cx.now, self.cx.rules);
        self.cx.membership.handle_pause(now);
        if !rules.lacks(Rule::PauseRestartsWait) {
            self.cx.entry.restart(now);
        }
        if !rules.lacks(Rule::PauseEndsLooks) {
            self.end_looks();
        }
        if !rules.lacks(Rule::PauseRestartsDoubts) {
            self.suspicions.restart();
        }
        // Nobody is given up sooner. Where processor time is scarce, short pauses follow each other, and questions make them longer.
        let may_be_given_up = lasted >= self.cx.config.profile.suspicion_min();
        for scope in self.scopes.values_mut() {
            if !rules.lacks(Rule::PauseRestartsWait) {
                scope.wait_anew(now);
            }
            // What was permitted before a shorter pause expires before anybody can be given up.
            if may_be_given_up && !rules.lacks(Rule::PauseVoidsRounds) {
                scope.void_all_rounds(&mut self.cx);
            }
        }
        self.note_pause(Pause { from: now - lasted, to: now });
        if may_be_given_up && !rules.lacks(Rule::PauseAsks) {
            self.ask_whether_given_up();
        }
    }

    /// Where processor time is scarce, short pauses follow a long one, which is still the one that counts.
    fn note_pause(&mut self, pause: Pause) {
        let (now, suspicion_max) = (self.cx.now, self.cx.membership.suspicion_max());
        let is_longer = |earlier: &Pause| earlier.explains(now, suspicion_max) && earlier.lasted() > pause.lasted();
        self.pause = Some(self.pause.filter(is_longer).unwrap_or(pause));
    }

    /// Whoever has given this node up answers anything that it says with that. Several are asked, since the first may be silent; and
    /// with roots, because whoever has not may know news.
    fn ask_whether_given_up(&mut self) {
        let count = self.cx.fanout.max() as u32 / self.cx.membership.stretch();
        for member in self.cx.membership.sample(count as usize) {
            self.send_roots(member);
        }
    }

    /// The others had declared this node down. If that was while its process stood still, they have taken over its children, and it
    /// can't wait until it has compared states with them.
    pub(super) fn stop_what_was_taken_over(&mut self) {
        self.calls.hold = None;
        let Some(pause) = self.pause.take() else { return };
        let is_due_to_it = pause.explains(self.cx.now, self.cx.membership.suspicion_max());
        if is_due_to_it && !self.cx.rules.lacks(Rule::PauseEndsRuns) {
            for scope in self.scopes.values_mut() {
                scope.stop_what_was_taken_over(&mut self.cx, pause.from);
            }
        }
    }
}
