//! Entering the cluster: seeds are visited, and joined where this node fits in and datagrams pass. What follows for this node is
//! its [`Standing`].
//!
//! May not: decide whether this node is let in. That is done in `entry`.

use std::net::SocketAddr;
use std::time::Duration;

use rand_core::Rng;

use super::Node;
use crate::logging::line;
use crate::proto::admission::{ASK_AGAIN, Lookup, Said};
use crate::proto::context::Alarm;
use crate::proto::transport::packet::Stamp;
use crate::proto::wire::{Message, TableEntry, TableState, encode, encode_sender};
use crate::proto::{ConnId, Identity, Output, Rule, Time, Wakeup};
use crate::status::{Event, Standing};

/// How often the log says what keeps this node from running anything.
const TOLD_EVERY: Duration = Duration::from_secs(60);
/// Filling behind a question: its answer is longer, and must not be longer than the question.
const FILLING: [u8; 32] = [0; 32];

impl Node {
    /// The name service answered about one seed, by its place in the configuration. Each is used as soon as it is known.
    pub fn handle_seed(&mut self, now: Time, seed: usize, lookup: Lookup) {
        self.advance(now);
        self.awaits_names = false;
        self.cx.entry.note_lookup(seed, lookup);
        self.visit_seeds();
        self.after_input();
    }

    /// All seeds were looked up, and these are their addresses.
    pub fn handle_seeds(&mut self, now: Time, addrs: &[SocketAddr]) {
        self.advance(now);
        self.awaits_names = false;
        self.cx.entry.note_all_lookups(addrs);
        self.visit_seeds();
        self.after_input();
    }

    /// How this node stands to its cluster.
    pub fn standing(&self) -> Standing {
        let (cx, is_member) = (&self.cx, !self.cx.membership.active().is_empty());
        let standing = cx.entry.standing(cx.now, is_member);
        // Seeds that say the same answer in any order.
        if standing.says_the_same(&cx.standing) { cx.standing.clone() } else { standing }
    }

    /// Has the seeds looked up, and visits them when the answer comes. While none comes, the addresses of the last one serve.
    pub(super) fn seek_seeds(&mut self) {
        self.cx.outputs.push_back(Output::ResolveSeeds);
        if std::mem::replace(&mut self.awaits_names, true) && !self.cx.rules.lacks(Rule::KnownSeedsAreVisited) {
            self.visit_seeds();
        }
    }

    /// Visits seeds at which no member is known: a few at a time.
    fn visit_seeds(&mut self) {
        let cx = &mut self.cx;
        cx.membership.set_seeds(cx.entry.found());
        let active = cx.membership.active();
        let is_missing = |addr: &SocketAddr| {
            !active.values().any(|member| member.addr == *addr)
                && !cx.entry.leads_to(*addr, |instance| active.contains_key(&instance))
        };
        if !cx.entry.due().any(|addr| is_missing(&addr)) {
            return;
        }
        let missing = cx.entry.addrs().into_iter().filter(is_missing).collect();
        let rng = &mut cx.rng;
        let chosen = cx.entry.choose(cx.now, missing, |bound| (rng.next_u64() % bound as u64) as usize);
        chosen.into_iter().for_each(|addr| self.visit(addr));
    }

    fn visit(&mut self, addr: SocketAddr) {
        let cx = &mut self.cx;
        let conn = cx.links.examine(cx.now, addr, &mut cx.outputs, &mut cx.stats);
        let number = cx.rng.next_u64();
        cx.entry.begin(cx.now, addr, conn, number);
        self.set_sweep();
        self.set_visit_alarm();
    }

    fn set_visit_alarm(&mut self) {
        if !std::mem::replace(&mut self.is_visit_set, true) {
            self.cx.set_timer(ASK_AGAIN, Wakeup::Membership, Alarm::Visit);
        }
    }

    /// Time to go on with the visits.
    pub(super) fn go_on_visiting(&mut self) {
        self.is_visit_set = false;
        self.enter();
        if self.cx.entry.is_visiting(self.cx.now) {
            self.set_visit_alarm();
        }
    }

    /// Does whatever the visits have led to.
    pub(super) fn enter(&mut self) {
        if self.has_left {
            return;
        }
        let is_member = !self.cx.membership.active().is_empty();
        let steps = self.cx.entry.steps(self.cx.now, is_member, self.cx.rules);
        for (addr, number) in steps.ask {
            self.ask_whether_heard(addr, number);
        }
        if let Some(gone) = steps.gone {
            self.come_anew(gone);
        }
        for addr in steps.join {
            let cx = &mut self.cx;
            cx.links.join(cx.now, addr, &mut cx.outputs, &mut cx.stats);
        }
        steps.visit.into_iter().for_each(|addr| self.visit(addr));
        steps.present.into_iter().for_each(|host| self.present_to(host));
        self.set_sweep();
    }

    pub(super) fn ask_whether_heard(&mut self, to: SocketAddr, number: u64) {
        let mut question = Vec::new();
        self.cx.codec.begin(&mut question, &[]);
        encode_sender(&mut question, self.cx.me());
        encode(&mut question, &Message::Examine(number));
        question.extend_from_slice(&FILLING);
        self.transmits.push(&mut self.cx.codec, to, &question);
    }

    /// A seed has answered a visit: this node fits in there.
    pub(super) fn visit_welcomed(
        &mut self,
        conn: ConnId,
        who: Identity,
        stamp: Option<Stamp>,
        settled: Option<bool>,
        table: &[TableEntry],
    ) {
        let me = self.cx.me();
        // Nodes of the first release say nothing of themselves. They count as settled, and do not call back.
        let (is_settled, calls_back) = (settled.unwrap_or(true), settled.is_some());
        let said = if who.instance == me.instance {
            Said::Myself
        } else if who.addr == me.addr {
            let reason =
                format!("another node advertises the address of this one, {}: give each its own `advertise`", me.addr);
            Said::Refuses { is_settled, reason: reason.into() }
        } else {
            if let Some(stamp) = stamp {
                self.admit_sender(stamp);
            }
            self.cx.membership.note_seed(who.instance);
            if !calls_back {
                let is_other = |entry: &&TableEntry| entry.state == TableState::Alive && entry.identity.addr != me.addr;
                let members = table.iter().filter(is_other).map(|entry| entry.identity).collect();
                let rng = &mut self.cx.rng;
                self.cx.entry.note_members(who, members, &mut |bound| (rng.next_u64() % bound as u64) as usize);
            }
            Said::Fits { who, is_settled, calls_back }
        };
        self.hear_visit(conn, said);
    }

    /// A seed has answered a visit: it does not want this node.
    pub(super) fn visit_refused(&mut self, conn: ConnId, by: SocketAddr, settled: Option<bool>, reason: &str) {
        let said = Said::Refuses { is_settled: settled.unwrap_or(true), reason: reason.into() };
        self.hear_visit(conn, said);
        self.follow_standing();
        self.join_refused(by, reason);
    }

    /// A stream has ended. If a seed was to be visited on it, it has said nothing.
    pub(super) fn visit_ended(&mut self, conn: ConnId) {
        if self.cx.entry.number_of(conn).is_some() {
            self.hear_visit(conn, Said::Nothing);
        }
    }

    fn hear_visit(&mut self, conn: ConnId, said: Said) {
        self.cx.entry.hear(self.cx.now, conn, said);
        self.enter();
    }

    /// A datagram came that answers a visit or a question to a dialler, or that a visited seed has sent unasked.
    /// Says whether it is any of these.
    pub(super) fn take_examined(&mut self, number: u64) -> bool {
        let is_known = self.cx.entry.take_number(self.cx.now, number);
        if is_known {
            self.enter();
        }
        is_known || self.dialler_answered(number)
    }

    /// Somebody who visits this node wants to know whether datagrams reach it that it did not ask for.
    pub(super) fn call_back(&mut self, visitor: Identity, number: u64) {
        if visitor.addr != self.cx.me().addr && self.examinations.allows(self.cx.now) {
            let wall_ms = self.cx.wall_ms();
            self.send_alone(visitor.addr, &Message::Examined(number, wall_ms));
        }
    }

    /// Whether this node has the state of any scope.
    pub(super) fn has_settled(&self) -> bool {
        self.scopes.values().any(|scope| scope.is_settled())
    }

    /// Takes note of how this node stands now, and tells its users and its operator.
    pub(super) fn follow_standing(&mut self) {
        // This is asked after every input, and nearly always of a node that has members.
        if self.cx.standing == Standing::Member
            && self.cx.entry.has_settled()
            && !self.cx.membership.active().is_empty()
        {
            return;
        }
        let standing = self.standing();
        let cx = &mut self.cx;
        let has_changed = standing != cx.standing;
        if has_changed {
            cx.shut_out_since = match standing {
                Standing::Refused { .. } | Standing::Unheard { .. } | Standing::OtherIpVersion { .. } => {
                    cx.shut_out_since.or(Some(cx.now))
                }
                Standing::Looking => cx.shut_out_since,
                Standing::Alone | Standing::Member => None,
            };
            self.has_had_members |= standing == Standing::Member;
            cx.standing = standing.clone();
            cx.outputs.push_back(Output::Standing(standing.clone()));
            for scope in self.scopes.keys() {
                self.cx.outputs.push_back(Output::Event { scope: *scope, event: Event::Standing(standing.clone()) });
            }
        }
        if has_changed || self.cx.now.since(self.standing_told) >= TOLD_EVERY {
            self.standing_told = self.cx.now;
            self.tell_standing();
        }
    }

    /// Says what keeps this node from being one of many, and what to do.
    fn tell_standing(&self) {
        let seeds = &self.cx.config.seeds;
        match &self.cx.standing {
            Standing::Refused { by, reason } => {
                line!(
                    MEMBERSHIP,
                    [by, reason],
                    warn!(seed = %by, %reason, "a node refused this one, so it runs no children; see the reason")
                );
            }
            Standing::Unheard { seed } => line!(
                MEMBERSHIP,
                [seed],
                warn!(
                    %seed,
                    "a seed answers by TCP, but no datagram comes through, so this node runs no children; open the port for \
                     UDP too, both ways"
                )
            ),
            Standing::OtherIpVersion { seed } => line!(
                MEMBERSHIP,
                [seed, addr = self.cx.me().addr],
                warn!(
                    %seed,
                    %addr,
                    "the seeds name other nodes only by addresses of another IP version, so this node runs no children; bind all \
                     nodes to IPv4 or all to IPv6"
                )
            ),
            Standing::Alone if !seeds.is_empty() && self.has_had_members => line!(
                MEMBERSHIP,
                [seeds],
                warn!(
                    ?seeds,
                    "no other member is left, so this node runs alone; it goes on looking for its seeds. If others still run, \
                     check the network"
                )
            ),
            Standing::Alone if !seeds.is_empty() => line!(
                MEMBERSHIP,
                [seeds],
                warn!(
                    ?seeds,
                    "no seed answered, so this node begins a cluster of its own; it goes on trying. If there is a cluster, \
                     check the seeds and that their port is open for UDP and TCP"
                )
            ),
            Standing::Alone => {
                line!(MEMBERSHIP, [], info!("this node has no seeds, and is alone until others join it"))
            }
            Standing::Looking => line!(MEMBERSHIP, [seeds], info!(?seeds, "this node looks for its seeds")),
            Standing::Member => {}
        }
    }
}
