//! How silence is noticed: each node sends its watchers a heartbeat now and then, whoever misses one asks, and suspects a
//! member that does not answer; then a few others ask it too, and give it up together.
//!
//! SWIM goes on beside this and finds what this does not see. All messages go in datagrams of their own: in a batch they
//! would wait, or take a stream that does not open.
//!
//! May not: decide how long a member may be silent, or what a death means to children.

use std::time::Duration;

use rand_core::Rng;

use crate::proto::context::Alarm;
use crate::proto::detector::silence::suspicion::{LATE_AFTER, Suspicion};
use crate::proto::membership::Suspect;
use crate::proto::node::Node;
use crate::proto::node::deaths::crashes::WATCHERS;
use crate::proto::wire::Message;
use crate::proto::{Identity, InstanceId, Rule, Wakeup};

/// How much later than it was told a heartbeat may come, in questions: so much do datagrams and processes wait at times.
const GRACE: u32 = 2;
/// Nobody is waited for longer, whatever it says.
const EXPECTED_WITHIN_MAX: Duration = Duration::from_secs(60);

impl Node {
    /// Sends the next watcher a heartbeat: each in its turn, so that every one of the three hears a third of them.
    pub(crate) fn send_heartbeat(&mut self) {
        let period = self.cx.membership.stretched(self.cx.config.profile.pulse_period());
        self.cx.set_timer(period, Wakeup::Membership, Alarm::Heartbeat);
        if self.cx.membership.is_muted(self.cx.now) {
            return;
        }
        let count = self.choice.watchers.len();
        let turn = (self.cx.stats.pulses_sent as usize).checked_rem(count);
        if let Some(&watcher) = turn.and_then(|turn| self.choice.watchers.get(turn)) {
            self.cx.stats.pulses_sent += 1;
            let next = period * count as u32;
            self.send_alone(watcher.addr, &Message::Heartbeat(next.as_millis() as u32));
        }
    }

    /// This node has a new identity, of which its watchers expect nothing yet. Its next heartbeat may be far off.
    pub(crate) fn renew_heartbeats(&mut self) {
        let period = self.cx.membership.stretched(self.cx.config.profile.pulse_period());
        let next = period * self.choice.watchers.len() as u32;
        for watcher in self.choice.watchers.clone() {
            self.send_alone(watcher.addr, &Message::Heartbeat(next.as_millis() as u32));
        }
    }

    pub(crate) fn take_heartbeat(&mut self, from: Identity, millis: u32) {
        let grace = self.question_period() * GRACE * self.cx.membership.health().factor();
        let promised = Duration::from_millis(millis.into()).min(EXPECTED_WITHIN_MAX);
        // A member that has slowed its heartbeats down is probed in between, unless this node is overloaded as well.
        let usual = self.cx.config.profile.pulse_period() * WATCHERS as u32 * self.cx.membership.stretch().pow(2);
        let within = if self.cx.rules.lacks(Rule::HeartbeatsAreExpectedSoon) { promised } else { promised.min(usual) };
        self.suspicions.expect(from.instance, self.cx.now, within + grace, promised);
    }

    pub(crate) fn question_period(&self) -> Duration {
        self.cx.config.profile.question_period()
    }

    /// How long a member has for an answer, as late as things are at present.
    fn turn(&self) -> Duration {
        self.cx.membership.stretched(self.question_period())
    }

    pub(crate) fn look_who_is_overdue(&mut self) {
        let now = self.cx.now;
        let Some(at) = self.suspicions.next_look().filter(|at| *at <= now) else { return };
        if now.since(at) > self.question_period() * LATE_AFTER {
            // Held up itself: first let it hear what has come meanwhile.
            self.note_lateness();
            self.suspicions.looks_from = now + self.question_period();
            return;
        }
        for instance in self.suspicions.take_overdue(now) {
            let Some(member) = self.cx.membership.identity_of(instance) else { continue };
            if self.suspicions.get(instance).is_none() {
                self.cx.stats.pulses_missed += 1;
                let suspicion = self.suspicion(member);
                let number = suspicion.number;
                self.suspicions.insert(suspicion);
                self.send_alone(member.addr, &Message::Probe(number));
            }
        }
    }

    fn note_lateness(&mut self) {
        self.cx.stats.turns_late += 1;
        self.cx.membership.health().worsen();
    }

    fn suspicion(&mut self, member: Identity) -> Suspicion {
        let period = self.question_period();
        self.cx.set_timer(period, Wakeup::Membership, Alarm::Suspicion(member.instance));
        Suspicion::new(member, self.cx.rng.next_u64(), self.cx.now, period)
    }

    /// An answer to a probe; only a suspicion that is this node's alone sends them.
    pub(crate) fn suspicion_answered(&mut self, from: Identity, number: u64) {
        let is_it = |suspicion: &&mut Suspicion| suspicion.suspected_at.is_none() && suspicion.number == number;
        if self.suspicions.get(from.instance).filter(is_it).is_some() {
            self.suspicions.remove(from.instance);
            self.suspicions.expect_again(from.instance, self.cx.now);
        }
    }

    /// The next turn of a suspicion: the member has not answered the last question.
    pub(crate) fn ask_again_whether_alive(&mut self, instance: InstanceId) {
        let now = self.cx.now;
        let turn = self.turn();
        let Some(suspicion) = self.suspicions.get(instance).filter(|suspicion| suspicion.next <= now) else { return };
        let is_late = suspicion.turn(now, turn);
        if self.cx.membership.withholds_judgement(now) {
            suspicion.restart();
        }
        let (member, number, suspected_at) = (suspicion.member, suspicion.number, suspicion.suspected_at);
        if is_late {
            self.note_lateness();
        }
        match suspected_at {
            None => self.ask_missed(member, number),
            Some(incarnation) => self.ask_suspect(member, incarnation),
        }
        if self.suspicions.get(instance).is_some() {
            self.cx.set_timer(self.turn(), Wakeup::Membership, Alarm::Suspicion(instance));
        }
    }

    /// Only this node misses it so far.
    fn ask_missed(&mut self, member: Identity, number: u64) {
        let health = self.cx.membership.health().factor();
        let is_suspicious =
            self.suspicions.get(member.instance).is_some_and(|suspicion| suspicion.is_suspicious(health));
        match self.cx.membership.incarnation_of(member) {
            Some((incarnation, _)) if is_suspicious => {
                self.cx.stats.silences_suspected += 1;
                self.cx.membership.suspect(self.cx.now, member, incarnation, &mut self.cx.stats);
                self.accuse(member, incarnation);
            }
            Some(_) => self.send_alone(member.addr, &Message::Probe(number)),
            None => drop(self.suspicions.remove(member.instance)),
        }
    }

    /// It is suspected: it hears so, and so do those that ask it too.
    fn ask_suspect(&mut self, member: Identity, incarnation: u16) {
        if self.end_refuted(member) {
            return;
        }
        let profile = self.cx.config.profile;
        let max = match self.cx.rules.lacks(Rule::SilenceIsConfirmed) {
            true => profile.suspicion_min(),
            false => self.cx.membership.suspicion_max(),
        };
        let others = self.cx.membership.active().len().saturating_sub(1);
        let Some(suspicion) = self.suspicions.get(member.instance) else { return };
        let (is_over, is_telling) = (suspicion.is_over(profile, max, others), suspicion.is_telling());
        if is_over {
            self.declare_silent(member);
            return;
        }
        if is_telling {
            self.tell_jurors(member, incarnation);
        }
        self.tell_suspect(member, incarnation);
    }

    /// It does not answer this node, which tells those who ask it then.
    fn accuse(&mut self, member: Identity, incarnation: u16) {
        self.tell_jurors(member, incarnation);
        if self.join_suspicion(member, incarnation)
            && let Some(suspicion) = self.suspicions.get(member.instance)
        {
            suspicion.is_mine = true;
        }
    }

    /// SWIM has found somebody silent, or heard so.
    pub(crate) fn take_suspect(&mut self, suspect: Suspect) {
        let Suspect { member, incarnation, is_mine, is_told } = suspect;
        let known = self.suspicions.get(member.instance).and_then(|suspicion| suspicion.suspected_at);
        if known == Some(incarnation) || self.cx.membership.incarnation_of(member) != Some((incarnation, true)) {
            return;
        }
        if is_mine {
            self.accuse(member, incarnation);
        } else if !self.join_suspicion(member, incarnation) && is_told {
            self.tell_suspect(member, incarnation);
        }
    }

    /// If this node is one of those who ask this suspect, it does so from now on.
    fn join_suspicion(&mut self, member: Identity, incarnation: u16) -> bool {
        let me = self.cx.me().instance;
        if !self.jurors_of(member.instance).iter().any(|juror| juror.instance == me) {
            self.suspicions.remove(member.instance);
            return false;
        }
        if self.suspicions.get(member.instance).is_none() {
            let suspicion = self.suspicion(member);
            self.suspicions.insert(suspicion);
        }
        let now = self.cx.now;
        if let Some(suspicion) = self.suspicions.get(member.instance)
            && suspicion.suspected_at.is_none_or(|known| known < incarnation)
        {
            suspicion.suspect(now, incarnation);
            self.cx.set_timer(self.turn(), Wakeup::Membership, Alarm::Suspicion(member.instance));
            self.tell_suspect(member, incarnation);
        }
        true
    }

    fn tell_suspect(&mut self, member: Identity, incarnation: u16) {
        if !self.cx.rules.lacks(Rule::BuddyMessages) {
            self.cx.stats.buddy_messages += 1;
            self.send_alone(member.addr, &Message::Suspected(member, incarnation));
        }
    }

    fn tell_jurors(&mut self, member: Identity, incarnation: u16) {
        let me = self.cx.me().instance;
        for juror in self.jurors_of(member.instance).into_iter().filter(|juror| juror.instance != me) {
            self.send_alone(juror.addr, &Message::Silent(member, incarnation));
        }
    }

    /// This node is suspected: it refutes, and says so to whoever told it.
    pub(crate) fn take_suspected(&mut self, from: Identity, who: Identity, incarnation: u16) {
        if who != self.cx.me() || self.has_left {
            return;
        }
        let before = self.cx.membership.incarnation();
        self.cx.membership.handle_suspected(self.cx.now, who, incarnation, &mut self.cx.stats);
        let me = self.cx.me();
        let refuted_at = self.cx.membership.incarnation();
        if refuted_at != before {
            self.cx.membership.health().worsen();
        }
        self.send_alone(from.addr, &Message::Lives(me, refuted_at));
    }

    /// Another member hears nothing of a third.
    pub(crate) fn take_silent(&mut self, from: Identity, who: Identity, incarnation: u16) {
        if who == self.cx.me() {
            return self.take_suspected(from, who, incarnation);
        }
        match self.cx.membership.incarnation_of(who) {
            Some((known, _)) if known > incarnation => self.send_alone(from.addr, &Message::Lives(who, known)),
            Some(_) if self.cx.membership.suspect(self.cx.now, who, incarnation, &mut self.cx.stats) => {
                if self.join_suspicion(who, incarnation)
                    && let Some(suspicion) = self.suspicions.get(who.instance)
                    && suspicion.suspected_at == Some(incarnation)
                {
                    suspicion.confirm(from.instance);
                }
            }
            _ => {}
        }
    }

    /// Somebody that was suspected has said that it lives.
    pub(crate) fn take_lives(&mut self, who: Identity, incarnation: u16) {
        self.cx.membership.refute(self.cx.now, who, incarnation, &mut self.cx.stats);
        self.end_refuted(who);
    }

    /// Whether it is not suspected any more, at least not of the same.
    fn end_refuted(&mut self, member: Identity) -> bool {
        let Some(suspicion) = self.suspicions.get(member.instance) else { return true };
        let Some(suspected_at) = suspicion.suspected_at else { return false };
        let known = self.cx.membership.incarnation_of(member);
        if known == Some((suspected_at, true)) {
            return false;
        }
        if suspicion.is_mine && known.is_some() {
            self.cx.stats.accusations_refuted += 1;
            self.cx.membership.health().note_wrong_accusation(member.instance);
        }
        self.suspicions.remove(member.instance);
        match known {
            Some((incarnation, true)) => drop(self.join_suspicion(member, incarnation)),
            _ => self.suspicions.expect_again(member.instance, self.cx.now),
        }
        true
    }

    /// It has not answered this node, nor enough others. SWIM spreads it like any other death.
    fn declare_silent(&mut self, member: Identity) {
        self.suspicions.remove(member.instance);
        if self.cx.membership.declare_down(self.cx.now, member, &mut self.cx.stats) {
            self.cx.stats.silences_declared += 1;
            self.follow_membership();
            self.tell_down(member);
        }
    }

    /// Whoever went, or has another identity, is not asked any more.
    pub(crate) fn end_suspicions_of_the_gone(&mut self) {
        let membership = &self.cx.membership;
        self.suspicions.retain(|instance, member| {
            let known = membership.identity_of(instance);
            known.is_some() && member.is_none_or(|member| known == Some(member))
        });
    }
}
