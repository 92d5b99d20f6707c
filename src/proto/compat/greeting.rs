//! Whether datagrams reach this node for which it has not asked, where its seeds do not call back: those of the first release
//! only answer, and answers pass many a firewall that lets in nothing else.
//!
//! Members greet whoever is new by datagrams. So this node presents itself to a few of them, on a stream, and says in the same
//! frame that it is gone: nobody asks it or waits for it, whether their greetings arrive or not.
//!
//! May not: send anything. That is done in `node/greetings`.

use std::net::SocketAddr;
use std::time::Duration;

use crate::proto::{Identity, Time};

/// To so many members this node presents itself at once: one of them may have ended, or may not reach it.
const HOSTS_MAX: usize = 3;
/// How long a greeting may take before this node presents itself again. Some are lost.
const PRESENT_AGAIN: Duration = Duration::from_millis(400);
/// How long joining may take after a greeting. Until then, those who know this node under its old identity are not answered.
const JOINED_WITHIN: Duration = Duration::from_millis(500);
/// A node whose seed has not answered for so long waits for no greeting: whoever else comes may join it.
const DEFERRED_MAX: Duration = Duration::from_secs(5);
/// For how long a seed may leave questions unanswered until another one is asked too. Longer than it takes until seeds are
/// visited again.
const ASKED_ALONE: Duration = Duration::from_secs(2);

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Greeting {
    /// Since when it is known that datagrams come for which this node had not asked.
    heard: Option<Time>,
    /// The seed that is asked by datagrams, and when it was asked first or answered last. A firewall lets in whatever comes from
    /// there, so the others are left alone.
    asked: Option<(SocketAddr, Time)>,
    /// Members to which this node presents itself.
    hosts: Vec<Identity>,
    presented: Option<Time>,
    /// The identity of which this node has said that it is gone.
    gone: Option<Identity>,
}

impl Greeting {
    /// Whether datagrams came for which this node had not asked.
    pub(crate) fn is_heard(&self) -> bool {
        self.heard.is_some()
    }

    /// Whether this node has begun to find that out, and does not know it yet.
    pub(crate) fn is_awaited(&self) -> bool {
        self.heard.is_none() && self.asked.is_some()
    }

    /// Whether this node takes part in nothing yet: it waits for a greeting, or is about to join after one.
    pub(crate) fn defers_membership(&self, now: Time) -> bool {
        self.asked.is_some_and(|(_, since)| match self.heard {
            None => now.since(since) < DEFERRED_MAX,
            Some(heard) => now.since(heard) < JOINED_WITHIN,
        })
    }

    /// One came.
    pub(crate) fn hear(&mut self, now: Time) {
        self.heard = Some(now);
        self.hosts = Vec::new();
    }

    /// A seed called back, so that no greeting is needed.
    pub(crate) fn hear_call(&mut self, now: Time) {
        self.hear(now);
        self.asked.take_if(|_| self.gone.is_none());
    }

    /// This node says of its identity that it is gone.
    pub(crate) fn note_gone(&mut self, me: Identity) {
        self.gone = Some(me);
    }

    /// The identity under which this node can't join.
    pub(crate) fn take_gone(&mut self) -> Option<Identity> {
        self.gone.take()
    }

    /// Whether a seed may be asked by a datagram: one at a time, as long as it answers.
    pub(crate) fn may_ask(&mut self, now: Time, seed: SocketAddr) -> bool {
        match self.asked {
            Some((asked, since)) if asked != seed && now.since(since) < ASKED_ALONE => false,
            Some((asked, _)) if asked == seed => true,
            _ => {
                self.asked = Some((seed, now));
                true
            }
        }
    }

    /// A seed has answered a datagram.
    pub(crate) fn note_answer(&mut self, now: Time) {
        self.asked = self.asked.map(|(seed, _)| (seed, now));
    }

    /// A seed tells of the members, itself among them. `draw` gives random numbers below a bound.
    pub(crate) fn choose_hosts(
        &mut self,
        seed: Identity,
        members: Vec<Identity>,
        draw: &mut dyn FnMut(usize) -> usize,
    ) {
        let asked = self.asked.map_or(seed.addr, |(asked, _)| asked);
        let mut others = members;
        others.retain(|member| member.addr != asked);
        self.hosts.clear();
        while self.hosts.len() < HOSTS_MAX && !others.is_empty() {
            self.hosts.push(others.swap_remove(draw(others.len())));
        }
        if self.hosts.is_empty() {
            // It shows at least whether this node can be reached where it says.
            self.hosts.push(seed);
        }
    }

    /// To whom this node presents itself now.
    pub(crate) fn present(&mut self, now: Time) -> Vec<Identity> {
        if self.presented.is_some_and(|presented| now.since(presented) < PRESENT_AGAIN) {
            return Vec::new();
        }
        self.presented = Some(now);
        self.hosts.clone()
    }

    /// Whether a datagram of this member is a greeting, and no answer.
    pub(crate) fn is_of_host(&self, member: Identity) -> bool {
        let is_asked = self.asked.is_some_and(|(asked, _)| asked == member.addr);
        !is_asked || self.hosts.iter().any(|host| host.instance == member.instance)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::InstanceId;

    fn at(millis: u64) -> Time {
        Time::ZERO + Duration::from_millis(millis)
    }

    fn member(number: u8) -> Identity {
        let addr = SocketAddr::from(([10, 0, 0, number], 7946));
        Identity { addr, bump: 0, instance: InstanceId::new(number.into()) }
    }

    /// Goal: a firewall that lets in answers can't hide that it lets in nothing else. Method: of five members one is asked, whichever
    /// tells of the others; this node presents itself to the others alone.
    #[test]
    fn whoever_is_asked_by_datagrams_is_no_host() {
        let members: Vec<Identity> = (1..=5).map(member).collect();
        for seed in [1, 2] {
            let mut greeting = Greeting::default();
            assert!(greeting.may_ask(at(0), member(1).addr) && greeting.is_awaited());
            greeting.choose_hosts(member(seed), members.clone(), &mut |_| 0);
            let hosts = greeting.present(at(0));
            assert!(hosts.len() == HOSTS_MAX && !hosts.contains(&member(1)), "{hosts:?}");
            assert!(greeting.present(at(399)).is_empty() && greeting.present(at(400)) == hosts);
            assert!(greeting.is_of_host(member(5)) && !greeting.is_of_host(member(1)));
        }
    }

    /// Goal: where nobody else is there, it is found out at least whether this node can be reached where it says.
    #[test]
    fn a_lone_seed_is_the_host() {
        let mut greeting = Greeting::default();
        greeting.choose_hosts(member(1), vec![member(1)], &mut |_| 0);
        assert!(greeting.may_ask(at(0), member(1).addr));
        assert_eq!(greeting.present(at(1)), [member(1)]);
        assert!(greeting.is_of_host(member(1)));
    }

    /// Goal: a seed that answers is asked alone; one that does not keeps nobody out.
    #[test]
    fn seeds_are_asked_one_after_the_other() {
        let (mut greeting, [one, other]) = (Greeting::default(), [member(1).addr, member(2).addr]);
        assert!(greeting.may_ask(at(0), one) && !greeting.may_ask(at(0), other));
        greeting.note_answer(at(1_500));
        assert!(!greeting.may_ask(at(3_499), other) && greeting.may_ask(at(3_499), one));
        assert!(greeting.may_ask(at(3_500), other) && !greeting.may_ask(at(3_500), one));
    }
}
