//! What a node does with its children after its process was paused, by SIGSTOP, a suspended machine or an overloaded host.
//!
//! The others may have declared it down and taken its children over. Until it learns that, its children keep running: a snapshot that
//! stops every machine for a moment must cost nothing.
//!
//! The node's observations of other members are stale after a pause too. Each kind of observation has its own rule for that, because each
//! is measured differently. `Rule::DeafAccusesNobody` often masks the absence of one of those rules, but not after a third member has
//! responded, and not in a cluster of two.

use std::time::Duration;

use super::scopes::{self, Scopes};
use crate::proto::context::Context;
use crate::proto::{Rule, Time};

#[derive(Clone, Copy, Debug)]
struct Pause {
    from: Time,
    to: Time,
}

impl Pause {
    fn duration(self) -> Duration {
        self.to.since(self.from)
    }

    /// Whether this pause can be why the node was declared down, if it learns of that now. Suspicions raised during the pause end within
    /// `suspicion_max`. After a long pause that report may be slow too: the host is busy, or this node is the first of many to resume.
    fn explains_down(self, cx: &Context) -> bool {
        cx.now().since(self.to) <= self.duration().max(cx.membership().suspicion_max())
    }
}

/// Remembers the last pause until this node learns that it was declared down.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    last: Option<Pause>,
}

impl Pauses {
    /// Handles a pause that has just ended.
    pub(super) fn handle_pause(&mut self, cx: &mut Context, scopes: &mut Scopes, duration: Duration) {
        // No member is declared down after a pause shorter than `suspicion_min`. A starved process has many short pauses, and asking after
        // each would make them longer.
        let may_be_down = duration >= cx.config().profile.suspicion_min();
        if may_be_down {
            cx.set_resumed(Some(cx.now()));
        }

        for scope in scopes.values_mut() {
            // A new node heard nothing during the pause, so it could otherwise settle alone beside a settled cluster.
            if cx.obeys(Rule::PauseRestartsWait) {
                scope.syncer().restart_settling(cx.now());
            }
            // After a shorter pause, start permissions expire before any member can be declared down.
            if may_be_down && cx.obeys(Rule::PauseVoidsRounds) {
                scope.runner().void_rounds(cx);
            }
        }

        // Short pauses often follow a long one, which is still the one that counts.
        let pause = Pause { from: cx.now() - duration, to: cx.now() };
        let longer = self.last.filter(|earlier| earlier.explains_down(cx) && earlier.duration() > pause.duration());
        self.last = Some(longer.unwrap_or(pause));
        if may_be_down && cx.obeys(Rule::PauseAsks) {
            // A member that has declared this node down answers any message by saying so, and the others may have newer state.
            // Several are asked, because one may be silent.
            let count = cx.fanout().max() as u32 / cx.membership().stretch();
            for member in cx.membership_mut().sample(count as usize) {
                scopes::send_roots(cx, scopes, member);
            }
        }
    }

    /// Handles a sign that this node may have been declared down. If a pause was the cause, the others have taken its children over, so
    /// they are stopped without waiting for a comparison of states.
    pub(super) fn handle_declared_down(&mut self, cx: &mut Context, scopes: &mut Scopes) {
        let Some(pause) = self.last.take().filter(|pause| pause.explains_down(cx)) else { return };
        for scope in scopes.values_mut() {
            scope.evidence().note_stall(cx);
        }
        if cx.obeys(Rule::PauseEndsRuns) {
            for scope in scopes.values_mut() {
                scope.stop_taken_over(cx, pause.from);
            }
            cx.set_resumed(None);
        }
    }
}

/// Returns the delay that counts as a pause: half the lifetime of a start permission.
pub(super) fn pause_min(cx: &Context) -> Duration {
    cx.config().profile.ask_ttl() / 2
}
