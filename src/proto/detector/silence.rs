//! Detection of members that fall silent. A watcher that misses a heartbeat probes the member, and suspects it if it does not answer.
//! Then a few members, its jurors, ask it to refute the suspicion and declare it down together. [`suspicion`] has the timing.
//!
//! SWIM runs alongside and finds what this misses.

use std::time::Duration;

use super::watchers::{WATCHERS, first_by_rendezvous};
use crate::proto::context::{Context, Timer};
use crate::proto::membership::SuspectedMember;
use crate::proto::wire::Message;
use crate::proto::{Identity, InstanceId, Rule, Time, Wakeup};

mod suspicion;

pub(super) use suspicion::LATE_AFTER;
use suspicion::{JURORS, Suspicion, Suspicions};

/// How late a heartbeat may be, in question periods. Datagrams and processes are sometimes delayed that long.
const GRACE: u32 = 2;
/// The longest heartbeat interval that a member can announce.
const EXPECTED_WITHIN_MAX: Duration = Duration::from_mins(1);

/// Tracks the heartbeats that this node expects and the members that it suspects.
#[derive(Debug, Default)]
pub(crate) struct SilenceDetector {
    suspicions: Suspicions,
}

impl SilenceDetector {
    /// Returns when to call [`probe_overdue`](Self::probe_overdue).
    pub(crate) fn poll_timeout(&self) -> Option<(Time, Wakeup)> {
        self.suspicions.next_deadline().map(|at| (at, Wakeup::Membership))
    }

    /// Handles a heartbeat that announces the next one within `millis`.
    pub(crate) fn handle_heartbeat(&mut self, cx: &mut Context, from: Identity, millis: u32) {
        let grace = cx.config().profile.question_period() * GRACE * cx.membership_mut().health().factor();
        let promised = Duration::from_millis(millis.into()).min(EXPECTED_WITHIN_MAX);
        // A member that has slowed its heartbeats down is probed in between, unless this node is overloaded as well.
        let usual = cx.config().profile.pulse_period() * WATCHERS as u32 * cx.membership().stretch().pow(2);
        let within = promised.min(usual);
        self.suspicions.expect(from.instance, cx.now(), within + grace, promised);
    }

    /// Probes the members whose heartbeat is overdue.
    pub(crate) fn probe_overdue(&mut self, cx: &mut Context) {
        let now = cx.now();
        let period = cx.config().profile.question_period();
        let Some(at) = self.suspicions.next_deadline().filter(|at| *at <= now) else { return };
        if now.since(at) > period * LATE_AFTER {
            // This node was delayed itself, so it first reads what has arrived meanwhile.
            note_late_timer(cx);
            self.suspicions.not_before = now + period;
            return;
        }

        for instance in self.suspicions.take_overdue(now) {
            let Some(member) = cx.membership().identity_of(instance) else { continue };
            if self.suspicions.get(instance).is_none() {
                cx.count().pulses_missed += 1;
                let number = self.begin(cx, member);
                cx.send_datagram(member.addr, &Message::Probe(number));
            }
        }
    }

    /// Begins to track a member that does not answer. Returns the number for its probes.
    fn begin(&mut self, cx: &mut Context, member: Identity) -> u64 {
        let period = cx.config().profile.question_period();
        cx.set_timer(period, Wakeup::Membership, Timer::Suspicion(member.instance));
        let number = cx.random();
        self.suspicions.insert(Suspicion::new(member, number, cx.now(), period));
        number
    }

    /// Handles the answer to a probe. Probes are sent only until the member is suspected.
    pub(crate) fn handle_echo(&mut self, cx: &Context, from: Identity, number: u64) {
        let Some(suspicion) = self.suspicions.get(from.instance) else { return };
        if suspicion.suspected_at.is_none() && suspicion.number == number {
            self.suspicions.remove(from.instance);
            self.suspicions.expect_again(from.instance, cx.now());
        }
    }

    /// Counts an unanswered question and asks again.
    ///
    /// Returns the member if its time is up. The caller declares it down and then calls [`schedule`](Self::schedule).
    #[must_use]
    pub(crate) fn handle_timer(&mut self, cx: &mut Context, instance: InstanceId) -> Option<Identity> {
        let suspicion = self.suspicions.get(instance).filter(|suspicion| suspicion.next <= cx.now())?;
        let is_late = suspicion.tick(cx.now(), answer_timeout(cx));
        if cx.membership().withholds_judgement(cx.now()) {
            suspicion.restart();
        }

        let Suspicion { member, number, suspected_at, .. } = *suspicion;
        if is_late {
            note_late_timer(cx);
        }
        match suspected_at {
            None => self.probe_or_accuse(cx, member, number),
            Some(_) if self.end_if_refuted(cx, member) => {}
            Some(incarnation) => {
                let suspicion = self.suspicions.get(instance)?;
                if has_expired(cx, suspicion) {
                    self.suspicions.remove(instance);
                    return Some(member);
                }
                if suspicion.is_report_due() {
                    notify_jurors(cx, member, incarnation);
                }
                notify_suspect(cx, member, incarnation);
            }
        }
        self.schedule(cx, instance);
        None
    }

    /// Sets the timer for the next question to a member, if it is still tracked.
    pub(crate) fn schedule(&mut self, cx: &mut Context, instance: InstanceId) {
        if self.suspicions.get(instance).is_some() {
            cx.set_timer(answer_timeout(cx), Wakeup::Membership, Timer::Suspicion(instance));
        }
    }

    /// Takes the next step for a member that only this node misses so far.
    fn probe_or_accuse(&mut self, cx: &mut Context, member: Identity, number: u64) {
        let health = cx.membership_mut().health().factor();
        let is_suspicious =
            self.suspicions.get(member.instance).is_some_and(|suspicion| suspicion.is_suspicious(health));
        match cx.membership().incarnation_of(member) {
            Some((incarnation, _)) if is_suspicious => {
                cx.count().silences_suspected += 1;
                cx.update_members(|members, now, stats| members.suspect(now, member, incarnation, stats));
                self.accuse(cx, member, incarnation);
            }
            Some(_) => cx.send_datagram(member.addr, &Message::Probe(number)),
            None => {
                self.suspicions.remove(member.instance);
            }
        }
    }

    /// Reports to the jurors that a member does not answer this node.
    fn accuse(&mut self, cx: &mut Context, member: Identity, incarnation: u16) {
        notify_jurors(cx, member, incarnation);
        if let Some(suspicion) = self.join_jury(cx, member, incarnation) {
            suspicion.is_mine = true;
        }
    }

    /// Handles a suspicion that SWIM has raised or learned of.
    pub(crate) fn handle_swim_suspect(&mut self, cx: &mut Context, suspect: SuspectedMember) {
        let SuspectedMember { member, incarnation, is_mine, should_notify } = suspect;
        let known = self.suspicions.get(member.instance).and_then(|suspicion| suspicion.suspected_at);
        if known == Some(incarnation) || cx.membership().incarnation_of(member) != Some((incarnation, true)) {
            return;
        }
        if is_mine {
            self.accuse(cx, member, incarnation);
            return;
        }
        let is_juror = self.join_jury(cx, member, incarnation).is_some();
        if !is_juror && should_notify {
            notify_suspect(cx, member, incarnation);
        }
    }

    /// Starts asking a suspect if this node is one of its jurors. Returns the suspicion if so.
    fn join_jury(&mut self, cx: &mut Context, member: Identity, incarnation: u16) -> Option<&mut Suspicion> {
        let me = cx.me().instance;
        if !jurors_of(cx, member.instance).iter().any(|juror| juror.instance == me) {
            self.suspicions.remove(member.instance);
            return None;
        }

        if self.suspicions.get(member.instance).is_none() {
            self.begin(cx, member);
        }
        let suspicion = self.suspicions.get(member.instance)?;
        if suspicion.suspected_at.is_none_or(|known| known < incarnation) {
            suspicion.suspect(cx.now(), incarnation);
            self.schedule(cx, member.instance);
            notify_suspect(cx, member, incarnation);
        }
        self.suspicions.get(member.instance)
    }

    /// Handles the report of a member that `who` does not answer it.
    pub(crate) fn handle_silent(&mut self, cx: &mut Context, from: Identity, who: Identity, incarnation: u16) {
        if who == cx.me() {
            refute(cx, from, who, incarnation);
            return;
        }
        let Some((known, _)) = cx.membership().incarnation_of(who) else { return };
        if known > incarnation {
            cx.send_datagram(from.addr, &Message::Lives(who, known));
            return;
        }

        let is_suspected = cx.update_members(|members, now, stats| members.suspect(now, who, incarnation, stats));
        if !is_suspected {
            return;
        }
        let Some(suspicion) = self.join_jury(cx, who, incarnation) else { return };
        if suspicion.suspected_at == Some(incarnation) {
            suspicion.confirm(from.instance);
        }
    }

    /// Handles the refutation of a suspicion.
    pub(crate) fn handle_alive(&mut self, cx: &mut Context, who: Identity, incarnation: u16) {
        cx.update_members(|members, now, stats| members.refute(now, who, incarnation, stats));
        self.end_if_refuted(cx, who);
    }

    /// Ends a suspicion if the member is no longer suspected at that incarnation. Returns whether the suspicion is over.
    fn end_if_refuted(&mut self, cx: &mut Context, member: Identity) -> bool {
        let Some(suspicion) = self.suspicions.get(member.instance) else { return true };
        let Some(suspected_at) = suspicion.suspected_at else { return false };
        let known = cx.membership().incarnation_of(member);
        if known == Some((suspected_at, true)) {
            return false;
        }

        if suspicion.is_mine && known.is_some() {
            cx.count().accusations_refuted += 1;
            cx.membership_mut().health().note_wrong_accusation(member.instance);
        }
        self.suspicions.remove(member.instance);
        match known {
            Some((incarnation, true)) => {
                self.join_jury(cx, member, incarnation);
            }
            _ => self.suspicions.expect_again(member.instance, cx.now()),
        }
        true
    }

    /// Whether a member has been silent for long enough to confirm a report of its death.
    pub(super) fn confirms_death(&mut self, cx: &Context, instance: InstanceId) -> bool {
        self.suspicions.get(instance).is_some_and(|suspicion| suspicion.confirms_death(cx.config().profile))
    }

    /// Restarts all suspicions after this process was paused.
    pub(crate) fn handle_pause(&mut self, cx: &Context) {
        if cx.obeys(Rule::PauseRestartsDoubts) {
            self.suspicions.restart();
        }
    }

    /// Forgets the members that are down or have a new identity.
    pub(crate) fn forget_inactive(&mut self, cx: &Context) {
        self.suspicions.retain(cx.membership().active());
    }
}

/// Refutes a suspicion of this node, and answers the member that reported it.
pub(crate) fn refute(cx: &mut Context, from: Identity, who: Identity, incarnation: u16) {
    if who != cx.me() || cx.membership().has_left() {
        return;
    }
    let before = cx.membership().incarnation();
    cx.update_members(|members, now, stats| members.handle_suspected(now, who, incarnation, stats));
    let refuted_at = cx.membership().incarnation();
    if refuted_at != before {
        cx.membership_mut().health().worsen();
    }
    cx.send_datagram(from.addr, &Message::Lives(cx.me(), refuted_at));
}

/// Returns how long a member has to answer one question under the current load.
fn answer_timeout(cx: &Context) -> Duration {
    cx.membership().stretched(cx.config().profile.question_period())
}

fn has_expired(cx: &Context, suspicion: &Suspicion) -> bool {
    let profile = cx.config().profile;
    // An unconfirmed suspicion lasts longer, because the fault may be that this node can't receive.
    let max =
        if cx.lacks(Rule::SilenceIsConfirmed) { profile.suspicion_min() } else { cx.membership().suspicion_max() };
    let others = cx.membership().active().len().saturating_sub(1);
    suspicion.is_over(profile, max, others)
}

fn note_late_timer(cx: &mut Context) {
    cx.count().turns_late += 1;
    cx.membership_mut().health().worsen();
}

/// Returns the members that ask a suspect: its watchers and a few more, possibly including this node.
fn jurors_of(cx: &Context, suspect: InstanceId) -> Vec<Identity> {
    first_by_rendezvous(suspect, JURORS, cx.membership().active().values().copied().chain([cx.me()]))
}

fn notify_suspect(cx: &mut Context, member: Identity, incarnation: u16) {
    // SWIM alone would let the suspect learn of the suspicion only by chance, perhaps too late to refute it.
    if cx.obeys(Rule::BuddyMessages) {
        cx.count().buddy_messages += 1;
        cx.send_datagram(member.addr, &Message::Suspected(member, incarnation));
    }
}

fn notify_jurors(cx: &mut Context, member: Identity, incarnation: u16) {
    let me = cx.me().instance;
    for juror in jurors_of(cx, member.instance).into_iter().filter(|juror| juror.instance != me) {
        cx.send_datagram(juror.addr, &Message::Silent(member, incarnation));
    }
}
