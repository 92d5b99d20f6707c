//! Whether this node is let into its cluster: what its seeds say when they are visited, and what follows from all of it.
//!
//! A visit asks a seed whether this node fits in, and whether datagrams pass both ways, before it joins anybody. Whoever was
//! joined would ask this node before every start, and miss it when it does not answer.
//!
//! May not: send anything, or look names up. That is done in `node/entering`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::compat::greeting::Greeting;
use super::{ConnId, Identity, InstanceId, Rule, Rules, Time};
use crate::config::Config;
use crate::status::Standing;

mod ip_versions;
pub(crate) mod joining;
pub(crate) mod member_gate;
pub(crate) mod member_tables;
pub(crate) mod status;
pub(crate) mod udp_check;

use ip_versions::IpVersions;

/// Addresses that are visited at once. A name may have hundreds: all have their turn, those first that had none.
const VISITS_MAX: usize = 16;
/// A node that has found nobody by then begins without, although some name may still not have been answered.
const LOOKING_MAX: Duration = Duration::from_secs(30);
/// How long datagrams have to come through, once a seed has answered on a stream. Some are lost, and a busy seed is late.
const HEARD_WITHIN: Duration = Duration::from_secs(3);
/// How long a node that has not settled waits for what the other seeds say before it joins one that has not either: whoever is
/// refused by a cluster must not begin another one with those that are refused too.
const ROUND_MAX: Duration = Duration::from_millis(500);
/// Whoever has not answered on its stream by then says nothing.
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);
/// How long a node does without a seed on which it fits, and which is silent now: streams break too where many datagrams are lost.
const MISSED_FOR: Duration = Duration::from_secs(10);
/// A seed that has let nobody in for so many times is not waited for.
const JOINS_MAX: u32 = 3;
/// A question that was not answered is repeated after this time.
pub(crate) const ASK_AGAIN: Duration = Duration::from_millis(100);
/// How long a seed has to call back after it has answered on a stream, before it is visited again.
const CALL_WITHIN: Duration = Duration::from_millis(400);

/// What is known of the addresses of one seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// These were found.
    Found(Vec<SocketAddr>),
    /// The same, where some of the other IP version may be this node's own.
    FoundWithLocal {
        /// All that were found.
        addrs: Vec<SocketAddr>,
        /// Those of the other IP version that belong to this host, have this node's port, and are not used by another process.
        local: Vec<SocketAddr>,
    },
    /// The name service says that there is no such name. It may come: names of containers do.
    Missing,
}

/// What an address said when it was visited last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SeedReply {
    /// Nothing.
    Nothing,
    /// That it leads to this very instance: a service address, or one that this node has listed itself.
    Myself,
    /// This node fits in.
    Accepts {
        /// Who answered.
        who: Identity,
        /// Whether that one has the state of a scope.
        is_settled: bool,
        /// Whether it calls back: nodes of the first release do not.
        calls_back: bool,
    },
    /// This node does not.
    Refuses {
        /// Whether whoever says so has the state of a scope.
        is_settled: bool,
        /// Why, and what to do.
        reason: Arc<str>,
    },
}

/// One address of a seed, as it was visited last.
#[derive(Debug)]
struct Visit {
    /// The stream on which it is asked, while it has not answered.
    conn: Option<ConnId>,
    began: Time,
    /// What it calls back with, and is asked for.
    number: u64,
    reply: SeedReply,
    /// Since when it says that this node fits, and has not been heard.
    unheard_since: Option<Time>,
    /// Whether a datagram came for which this node had not asked.
    has_called: bool,
    /// Whether it answered a datagram of this node.
    has_answered: bool,
    /// When it was asked by a datagram last.
    asked: Option<Time>,
    /// Whether this node has asked to join it.
    is_joined: bool,
    /// How often that was in vain, since it let this node in last.
    failed_joins: u32,
}

impl Visit {
    /// Whether it may still say something.
    fn is_open(&self, now: Time) -> bool {
        self.conn.is_some() && now.since(self.began) < ANSWERED_WITHIN
    }

    fn note(&mut self, reply: SeedReply) -> bool {
        self.reply = reply;
        true
    }

    /// Who answered, if this node fits there.
    fn who(&self) -> Option<SocketAddr> {
        match self.reply {
            SeedReply::Accepts { who, .. } => Some(who.addr),
            SeedReply::Nothing | SeedReply::Myself | SeedReply::Refuses { .. } => None,
        }
    }

    /// Whom to send a question, if that is the next step.
    fn to_ask(&self) -> Option<(SocketAddr, u64)> {
        match self.reply {
            SeedReply::Accepts { who, calls_back, .. } if !self.has_answered && (self.has_called || !calls_back) => {
                Some((who.addr, question(self.number)))
            }
            _ => None,
        }
    }
}

/// What is to be done next.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Steps {
    /// Addresses that are to be asked by a datagram, and for which number.
    pub(crate) ask: Vec<(SocketAddr, u64)>,
    /// Seeds that are to be joined.
    pub(crate) join: Vec<SocketAddr>,
    /// Seeds that have not called back and are to be visited again.
    pub(crate) visit: Vec<SocketAddr>,
    /// The identity that this node has to give up before it joins.
    pub(crate) gone: Option<Identity>,
    /// Members to which this node is to be presented.
    pub(crate) present: Vec<Identity>,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Admission {
    /// By the order of the configuration; `None` until the first answer of the name service.
    lookups: Vec<Option<Lookup>>,
    visits: BTreeMap<SocketAddr, Visit>,
    greeting: Greeting,
    ip_versions: IpVersions,
    began: Time,
    /// When the first address was known.
    found: Option<Time>,
    /// When an address was visited for the first time last, or another node answered last.
    last_progress: Time,
    /// When a seed said last that this node fits.
    accepted_at: Option<Time>,
    settle_timeout: Option<Duration>,
    /// Whether only this machine is concerned, whose names do not come late.
    is_on_loopback: bool,
    /// Whether nobody can know of this node: it has no seeds, and a port that the system chose.
    is_unknown: bool,
    has_settled: bool,
}

impl Admission {
    pub(crate) fn new(now: Time, config: &Config) -> Self {
        let has_any_port = config.bind.port() == 0 && config.advertise.is_none_or(|addr| addr.port() == 0);
        Admission {
            lookups: vec![None; config.seeds.len()],
            visits: BTreeMap::new(),
            greeting: Greeting::default(),
            ip_versions: IpVersions::new(config.bind, true),
            began: now,
            found: None,
            last_progress: now,
            accepted_at: None,
            settle_timeout: config.settle_timeout,
            is_on_loopback: config.bind.ip().is_loopback(),
            is_unknown: config.seeds.is_empty() && has_any_port,
            has_settled: false,
        }
    }

    /// The same for a node that advertises this address.
    pub(crate) fn advertising(self, addr: SocketAddr, rules: Rules) -> Self {
        Admission { ip_versions: IpVersions::new(addr, !rules.lacks(Rule::UnusableSeedsAreAwaited)), ..self }
    }

    /// The name service has answered about one seed.
    pub(crate) fn note_lookup(&mut self, seed: usize, lookup: Lookup) {
        if let Some(known) = self.lookups.get_mut(seed) {
            *known = Some(lookup);
        }
    }

    /// The name service has answered about all of them, and these are their addresses.
    pub(crate) fn note_all_lookups(&mut self, addrs: &[SocketAddr]) {
        if !matches!(&self.lookups[..], [Some(Lookup::Found(known))] if known == addrs) {
            self.lookups = vec![Some(Lookup::Found(addrs.to_vec()))];
        }
    }

    /// Whether an address leads to this node itself, or to an instance that is active.
    pub(crate) fn leads_to(&self, addr: SocketAddr, is_active: impl Fn(InstanceId) -> bool) -> bool {
        match self.visits.get(&addr).map(|visit| &visit.reply) {
            Some(SeedReply::Myself) => true,
            Some(SeedReply::Accepts { who, .. }) => is_active(who.instance),
            Some(SeedReply::Nothing | SeedReply::Refuses { .. }) | None => false,
        }
    }

    /// The addresses that were found and that this node can use, one seed after the other.
    pub(crate) fn found(&self) -> impl Iterator<Item = SocketAddr> {
        self.lookups.iter().flatten().flat_map(Lookup::addrs).copied().filter(|addr| self.ip_versions.is_usable(*addr))
    }

    /// Every address that has its turn, some of them twice: those that were found, and those that turn this node away. The name
    /// service may have forgotten these, and only they can take back what they said, if only by being gone.
    pub(crate) fn due(&self) -> impl Iterator<Item = SocketAddr> {
        let refuses = |visit: &Visit| !self.has_settled && matches!(visit.reply, SeedReply::Refuses { .. });
        let refusing = self.visits.iter().filter(move |(_, visit)| refuses(visit)).map(|(addr, _)| *addr);
        self.found().chain(refusing)
    }

    /// The same, in order and once.
    pub(crate) fn addrs(&self) -> Vec<SocketAddr> {
        let mut addrs: Vec<SocketAddr> = self.due().collect();
        addrs.sort_unstable();
        addrs.dedup();
        addrs
    }

    /// This process stood still: nobody had a chance to be heard.
    pub(crate) fn restart(&mut self, now: Time) {
        self.last_progress = now;
        for visit in self.visits.values_mut() {
            visit.unheard_since = visit.unheard_since.map(|_| now);
        }
    }

    /// Since when this node can meet others by its seeds: names may come late, and mostly do so for all nodes of a new cluster at once.
    pub(crate) fn found_since(&self) -> Option<Time> {
        self.found
    }

    /// Whether nobody can know of this node, so that it need not wait for anybody.
    pub(crate) fn is_unknown(&self) -> bool {
        self.is_unknown
    }

    /// Whether this node belongs to a cluster, be it one of its own, and can't be refused any more.
    pub(crate) fn has_settled(&self) -> bool {
        self.has_settled
    }

    /// A scope has settled: from now on this node belongs to a cluster, be it one of its own.
    pub(crate) fn note_settled(&mut self) {
        self.has_settled = true;
    }

    /// Which of these addresses are to be visited now. `draw` gives random numbers below a bound.
    pub(crate) fn choose(
        &self,
        now: Time,
        addrs: Vec<SocketAddr>,
        mut draw: impl FnMut(usize) -> usize,
    ) -> Vec<SocketAddr> {
        let is_free = |addr: &SocketAddr| self.visits.get(addr).is_none_or(|visit| !visit.is_open(now));
        let (mut new, mut others): (Vec<_>, Vec<_>) =
            addrs.into_iter().filter(is_free).partition(|addr| !self.visits.contains_key(addr));
        let mut chosen = Vec::new();
        for group in [&mut new, &mut others] {
            while chosen.len() < VISITS_MAX && !group.is_empty() {
                let at = if group.len() + chosen.len() > VISITS_MAX { draw(group.len()) } else { 0 };
                chosen.push(group.remove(at));
            }
        }
        chosen
    }

    /// An address is asked on this stream. It keeps the number that it got first, so that a late answer is one.
    pub(crate) fn begin(&mut self, now: Time, addr: SocketAddr, conn: ConnId, number: u64) {
        let before = self.visits.remove(&addr);
        self.found.get_or_insert(now);
        if before.is_none() {
            self.last_progress = now;
        }
        let unheard_since = before.as_ref().and_then(|visit| visit.unheard_since);
        let failed_joins = before.as_ref().map_or(0, |visit| visit.failed_joins);
        let number = before.as_ref().map_or(number, |visit| visit.number);
        let reply = before.map_or(SeedReply::Nothing, |visit| visit.reply);
        let visit = Visit {
            conn: Some(conn),
            began: now,
            number,
            reply,
            unheard_since,
            has_called: false,
            has_answered: false,
            asked: None,
            is_joined: false,
            failed_joins,
        };
        self.visits.insert(addr, visit);
    }

    /// The number that is asked for on a stream, if that is a visit.
    pub(crate) fn number_of(&self, conn: ConnId) -> Option<u64> {
        self.visits.values().find(|visit| visit.conn == Some(conn)).map(|visit| visit.number)
    }

    /// What a seed said, or that its stream ended without a word. Says whether it was a visit.
    pub(crate) fn note_reply(&mut self, now: Time, conn: ConnId, reply: SeedReply) -> bool {
        let Some(visit) = self.visits.values_mut().find(|visit| visit.conn == Some(conn)) else { return false };
        visit.conn = None;
        match reply {
            // It lets nobody in, because nobody lets it in. Others are not kept waiting by that.
            SeedReply::Accepts { .. } if visit.failed_joins >= JOINS_MAX => return visit.note(reply),
            SeedReply::Accepts { .. } => {
                visit.unheard_since.get_or_insert(now);
                self.accepted_at = Some(now);
            }
            SeedReply::Nothing | SeedReply::Myself | SeedReply::Refuses { .. } => visit.unheard_since = None,
        }
        if !matches!(reply, SeedReply::Nothing | SeedReply::Myself) {
            self.last_progress = now;
        }
        visit.note(reply)
    }

    /// This seed has let this node in.
    pub(crate) fn note_joined(&mut self, seed: SocketAddr) {
        if let Some(visit) = self.visits.get_mut(&seed) {
            visit.failed_joins = 0;
        }
    }

    /// A datagram with this number came: a seed calls back, or answers. Says whether it is of one that was visited.
    pub(crate) fn take_number(&mut self, now: Time, number: u64) -> bool {
        let is_known = |visit: &&mut Visit| number == visit.number || number == question(visit.number);
        let visits: Vec<&mut Visit> = self.visits.values_mut().filter(is_known).collect();
        let is_any = !visits.is_empty();
        let is_reached = self.greeting.is_heard();
        let mut has_called = false;
        for visit in visits {
            // It may overtake the answer on the stream.
            visit.has_called |= number == visit.number;
            has_called |= visit.has_called;
            if number == question(visit.number) {
                visit.has_answered = true;
                self.greeting.note_answer(now);
                if visit.has_called || is_reached {
                    visit.unheard_since = None;
                }
                if visit.failed_joins < JOINS_MAX {
                    self.last_progress = now;
                }
            }
        }
        if has_called && !is_reached {
            self.greeting.hear_call(now);
            self.note_reached(now);
        }
        is_any
    }

    /// A seed that does not call back tells of the members, itself among them.
    pub(crate) fn note_members(
        &mut self,
        seed: Identity,
        members: Vec<Identity>,
        draw: &mut dyn FnMut(usize) -> usize,
    ) {
        if !self.greeting.is_heard() {
            self.greeting.choose_hosts(seed, members, draw);
        }
    }

    /// Whether this node takes part in nothing, because it waits for a greeting or is about to join after one.
    pub(crate) fn defers_membership(&self, now: Time) -> bool {
        self.greeting.defers_membership(now)
    }

    /// This node presents itself, and says of its identity that it is gone.
    pub(crate) fn note_gone(&mut self, me: Identity) {
        self.greeting.note_gone(me);
    }

    /// A datagram of a member came. Says whether it is the greeting that this node waits for.
    pub(crate) fn take_greeting(&mut self, now: Time, member: Identity) -> bool {
        let is_greeting = self.greeting.is_awaited() && self.greeting.is_of_host(member);
        if is_greeting {
            self.greeting.hear(now);
            self.note_reached(now);
        }
        is_greeting
    }

    /// Datagrams come for which this node had not asked. Answers are enough from now on.
    fn note_reached(&mut self, now: Time) {
        self.last_progress = now;
        self.visits.values_mut().filter(|visit| visit.has_answered).for_each(|visit| visit.unheard_since = None);
    }

    /// What is to be done now. `is_member`: whether another node is active.
    pub(crate) fn steps(&mut self, now: Time, is_member: bool, rules: Rules) -> Steps {
        let mut steps = Steps::default();
        let is_refused = self.refusal().is_some();
        let is_over = self.visits.values().all(|visit| !visit.is_open(now) || now.since(visit.began) >= ROUND_MAX);
        let joins_unheard = rules.lacks(Rule::DatagramsBeforeJoin);
        let is_greeted = self.greeting.is_heard() || is_member || joins_unheard || rules.lacks(Rule::GreetedBeforeJoin);
        let mut has_to_present = false;
        for (&addr, visit) in &mut self.visits {
            let SeedReply::Accepts { is_settled, calls_back, .. } = visit.reply else { continue };
            if visit.is_open(now) || visit.is_joined {
                continue;
            }
            let may_join = is_settled || self.has_settled || is_member || is_over && !is_refused;
            if visit.has_answered && !calls_back && !is_greeted {
                has_to_present = true;
            } else if visit.has_answered && is_greeted || joins_unheard {
                if may_join {
                    visit.is_joined = true;
                    visit.failed_joins += 1;
                    steps.join.push(addr);
                }
            } else if let Some(question) = visit.to_ask() {
                let may_ask = calls_back || is_greeted || self.greeting.may_ask(now, question.0);
                if may_ask && visit.asked.is_none_or(|asked| now.since(asked) >= ASK_AGAIN) {
                    visit.asked = Some(now);
                    steps.ask.push(question);
                }
            } else if calls_back && now.since(visit.began) >= CALL_WITHIN {
                steps.visit.push(addr);
            }
        }
        if has_to_present {
            steps.present = self.greeting.present(now);
        }
        steps.gone = if steps.join.is_empty() { None } else { self.greeting.take_gone() };
        steps
    }

    /// Whether something is still to be heard, so that there may be more steps soon.
    pub(crate) fn is_visiting(&self, now: Time) -> bool {
        let goes_on =
            |visit: &Visit| visit.is_open(now) || matches!(visit.reply, SeedReply::Accepts { .. }) && !visit.is_joined;
        self.visits.values().any(goes_on)
    }

    /// Who turns this node away, and why, if the cluster does: no settled node welcomes it, and at least as many settled ones
    /// turn it away as others fit. One odd node must not keep all others from starting, and new ones that share a wrong key
    /// must not become a cluster beside the one that refuses them.
    fn refusal(&self) -> Option<(SocketAddr, Arc<str>)> {
        // Asked after every input of a node, most of which have settled.
        if self.has_settled {
            return None;
        }
        let count = |is_one: fn(&SeedReply) -> bool| self.visits.values().filter(|visit| is_one(&visit.reply)).count();
        let accepts = count(|reply| matches!(reply, SeedReply::Accepts { is_settled: false, .. }));
        let refuse = count(|reply| matches!(reply, SeedReply::Refuses { is_settled: true, .. }));
        let is_welcome = count(|reply| matches!(reply, SeedReply::Accepts { is_settled: true, .. })) > 0;
        if is_welcome || accepts > refuse || accepts > 0 && refuse == 0 {
            return None;
        }
        let refusals = self.visits.iter().filter_map(|(addr, visit)| match &visit.reply {
            SeedReply::Refuses { is_settled, reason } => Some((!is_settled, *addr, reason)),
            _ => None,
        });
        refusals.min().map(|(_, addr, reason)| (addr, reason.clone()))
    }

    /// A seed on which this node fits, and that it can't hear, or that can't hear it, for longer than lost datagrams explain.
    fn unheard(&self, now: Time) -> Option<SocketAddr> {
        let is_overdue = |since: Time| now.since(since) >= HEARD_WITHIN;
        let overdue = self.visits.values().filter(|visit| visit.unheard_since.is_some_and(is_overdue));
        overdue.filter_map(|visit| visit.who()).next()
    }

    /// An address of another node, if the seeds name other nodes and all of their addresses are of the other IP version.
    fn unusable(&self, now: Time) -> Option<SocketAddr> {
        let is_complete = self.lookups.iter().all(Option::is_some) || now.since(self.began) >= LOOKING_MAX;
        let is_myself = |addr| self.visits.get(&addr).is_some_and(|visit| visit.reply == SeedReply::Myself);
        self.ip_versions.only_unusable(self.lookups.iter().flatten(), is_myself).filter(|_| is_complete)
    }

    /// Whether every address of every seed had its turn, or it has taken too long.
    fn has_tried_all(&self, now: Time) -> bool {
        let is_tried = |lookup: &Option<Lookup>| match lookup {
            None => false,
            Some(Lookup::Missing) => self.is_on_loopback,
            Some(found) => {
                found.addrs().iter().all(|addr| !self.ip_versions.is_usable(*addr) || self.visits.contains_key(addr))
            }
        };
        now.since(self.began) >= LOOKING_MAX || self.lookups.iter().all(is_tried)
    }

    /// How this node stands to its cluster.
    pub(crate) fn standing(&self, now: Time, is_member: bool) -> Standing {
        if let Some((by, reason)) = self.refusal() {
            return Standing::Refused { by, reason };
        }
        if is_member {
            return Standing::Member;
        }
        if self.has_settled || self.is_unknown {
            return Standing::Alone;
        }
        if let Some(seed) = self.unusable(now) {
            return Standing::OtherIpVersion { seed };
        }
        if let Some(seed) = self.unheard(now) {
            return Standing::Unheard { seed };
        }
        let has_waited = self.settle_timeout.is_some_and(|timeout| now.since(self.last_progress) >= timeout);
        let is_missed = self.accepted_at.is_some_and(|at| now.since(at) < MISSED_FOR);
        let is_hearing = is_missed || self.visits.values().any(|visit| visit.unheard_since.is_some());
        if has_waited && !is_hearing && self.has_tried_all(now) { Standing::Alone } else { Standing::Looking }
    }
}

/// The number that a seed is asked for, where it calls back with this one.
fn question(number: u64) -> u64 {
    !number
}

impl Lookup {
    fn addrs(&self) -> &[SocketAddr] {
        match self {
            Lookup::Found(addrs) | Lookup::FoundWithLocal { addrs, .. } => addrs,
            Lookup::Missing => &[],
        }
    }
}

#[cfg(test)]
mod tests;
