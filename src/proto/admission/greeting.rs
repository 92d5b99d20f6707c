//! For seeds of 0.1.0: tests whether this node can receive unsolicited UDP. Those seeds do not call back, they only answer, and answers
//! pass many firewalls that block everything else.
//!
//! Members greet a new member with datagrams. So this node presents itself to a few members, its *hosts*, over TCP, and reports itself as
//! down in the same frame. No member then waits for it, whether or not the greetings arrive.
//!
//! This file only decides. [`greeting_packets`](crate::proto::compat::greeting_packets) sends.

use std::net::SocketAddr;
use std::time::Duration;

use crate::proto::{Identity, Time};

/// Hosts per attempt. A single one may be down, or unable to reach this node.
const HOSTS_MAX: usize = 3;
/// How long to wait for a greeting before presenting again, since datagrams get lost.
const PRESENT_AGAIN: Duration = Duration::from_millis(400);
/// How long joining may take after a greeting. Until then, members that know this node's old identity get no answer.
const JOINED_WITHIN: Duration = Duration::from_millis(500);
/// If its seed has not answered for this long, a node stops waiting for a greeting, so that others may join it.
const DEFERRED_MAX: Duration = Duration::from_secs(5);
/// How long a seed may leave questions unanswered before another is asked. Longer than the interval between visits.
const ASKED_ALONE: Duration = Duration::from_secs(2);

/// The state of the test.
#[derive(Debug, Default)]
pub(crate) struct Greeting {
    /// When the first unsolicited datagram arrived.
    heard: Option<Time>,
    /// The seed that is asked over UDP, and when it was first asked or last answered. A firewall lets in whatever comes from there, so no
    /// other seed is contacted.
    asked: Option<(SocketAddr, Time)>,
    hosts: Vec<Identity>,
    presented: Option<Time>,
    /// The identity that this node has reported as down.
    gone: Option<Identity>,
}

impl Greeting {
    /// Whether an unsolicited datagram has arrived.
    pub(crate) fn is_heard(&self) -> bool {
        self.heard.is_some()
    }

    /// Whether the test has begun and has no result yet.
    pub(crate) fn is_awaited(&self) -> bool {
        self.heard.is_none() && self.asked.is_some()
    }

    /// Whether this node accepts no members yet: it waits for a greeting, or is about to join after one.
    pub(crate) fn defers_membership(&self, now: Time) -> bool {
        self.asked.is_some_and(|(_, since)| match self.heard {
            None => now.since(since) < DEFERRED_MAX,
            Some(heard) => now.since(heard) < JOINED_WITHIN,
        })
    }

    /// Notes an unsolicited datagram.
    pub(crate) fn hear(&mut self, now: Time) {
        self.heard = Some(now);
        self.hosts = Vec::new();
    }

    /// Notes that a seed has called back, which makes a greeting unnecessary.
    pub(crate) fn hear_call(&mut self, now: Time) {
        self.hear(now);
        if self.gone.is_none() {
            self.asked = None;
        }
    }

    /// Notes that this node has reported its identity as down.
    pub(crate) fn note_gone(&mut self, me: Identity) {
        self.gone = Some(me);
    }

    /// Takes the identity under which this node can no longer join.
    pub(crate) fn take_gone(&mut self) -> Option<Identity> {
        self.gone.take()
    }

    /// Returns whether a seed may be asked over UDP. One is asked at a time, for as long as it answers.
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

    /// Notes that a seed has answered a datagram.
    pub(crate) fn note_answer(&mut self, now: Time) {
        if let Some((_, since)) = &mut self.asked {
            *since = now;
        }
    }

    /// Chooses hosts among the members that a seed lists, which include the seed. `draw` returns a random number below a bound.
    pub(crate) fn choose_hosts(
        &mut self,
        seed: Identity,
        mut others: Vec<Identity>,
        draw: &mut dyn FnMut(usize) -> usize,
    ) {
        let asked = self.asked.map_or(seed.addr, |(asked, _)| asked);
        others.retain(|member| member.addr != asked);
        self.hosts.clear();
        while self.hosts.len() < HOSTS_MAX && !others.is_empty() {
            let chosen = draw(others.len());
            self.hosts.push(others.swap_remove(chosen));
        }
        if self.hosts.is_empty() {
            // A greeting from the seed at least shows whether this node is reachable at its advertised address.
            self.hosts.push(seed);
        }
    }

    /// Returns the hosts to which this node presents itself now.
    pub(crate) fn present(&mut self, now: Time) -> Vec<Identity> {
        if self.presented.is_some_and(|presented| now.since(presented) < PRESENT_AGAIN) {
            return Vec::new();
        }
        self.presented = Some(now);
        self.hosts.clone()
    }

    /// Whether a datagram from this member is a greeting rather than an answer.
    pub(crate) fn is_of_host(&self, member: Identity) -> bool {
        let is_asked = self.asked.is_some_and(|(asked, _)| asked == member.addr);
        !is_asked || self.hosts.iter().any(|host| host.instance == member.instance)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::{at, member};

    /// Goal: a firewall that lets in answers can't hide that it blocks everything else. Method: one of five members is asked. Whichever
    /// seed lists the members, this node presents itself only to the other four.
    #[test]
    fn the_seed_that_is_asked_over_udp_is_not_a_host() {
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

    /// Goal: with a single seed, the test at least shows whether this node is reachable at its advertised address.
    #[test]
    fn a_lone_seed_is_the_host() {
        let mut greeting = Greeting::default();
        greeting.choose_hosts(member(1), vec![member(1)], &mut |_| 0);
        assert!(greeting.may_ask(at(0), member(1).addr));
        assert_eq!(greeting.present(at(1)), [member(1)]);
        assert!(greeting.is_of_host(member(1)));
    }

    /// Goal: while a seed answers, no other is asked. One that does not answer does not block the join.
    #[test]
    fn seeds_are_asked_one_after_the_other() {
        let mut greeting = Greeting::default();
        let [one, other] = [member(1).addr, member(2).addr];
        assert!(greeting.may_ask(at(0), one) && !greeting.may_ask(at(0), other));
        greeting.note_answer(at(1_500));
        assert!(!greeting.may_ask(at(3_499), other) && greeting.may_ask(at(3_499), one));
        assert!(greeting.may_ask(at(3_500), other) && !greeting.may_ask(at(3_500), one));
    }
}
