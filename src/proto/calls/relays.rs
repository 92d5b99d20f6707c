//! The node of a client: it makes each call of the client as one of its own, and tells the client how that has ended.
//!
//! To the client it looks like the node of every child. Like an inbox it holds only so much, and gives back in order what it has no room
//! for. The client keeps the time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::inboxes::RETURNING_MAX;
use super::lanes::Relayed;
use super::messages::{Answer, CallNo, Question, Returned, Target};
use super::{CallOutput, Calls, Lines, REQUESTS_MAX, WAITING_BYTES_MAX};
use crate::error::{CallError, Undelivered};
use crate::proto::{ConnId, Rule, Rules, Time};

/// A request counts for at least so many bytes, which bounds the number of requests too.
const LOAD_MIN: usize = WAITING_BYTES_MAX / REQUESTS_MAX;
/// What a client may have under way to one child: as much as an inbox holds.
const CHILD_LOAD_MAX: usize = WAITING_BYTES_MAX;
/// What it may to all together, so that a few busy children leave room for the others.
const CLIENT_LOAD_MAX: usize = 8 * CHILD_LOAD_MAX;

/// See the module.
#[derive(Debug)]
pub(super) struct Relays {
    clients: BTreeMap<ConnId, Client>,
    /// By the numbers that the calls have on this node.
    under_way: BTreeMap<CallNo, Relay>,
    rules: Rules,
}

#[derive(Debug)]
struct Relay {
    conn: ConnId,
    call: CallNo,
    to: Target,
    load: usize,
}

#[derive(Debug, Default)]
struct Client {
    /// Its numbers of calls, with those of this node.
    numbers: BTreeMap<CallNo, CallNo>,
    load: usize,
    loads: BTreeMap<Target, usize>,
    /// For which children its requests go back until it has heard of that.
    returning: BTreeSet<Target>,
    /// Children that wait until fewer of their own requests are under way.
    blocked: BTreeSet<Target>,
    /// Children that wait until fewer of all are.
    crowded_out: BTreeSet<Target>,
}

impl Client {
    fn load_of(&self, to: &Target) -> usize {
        self.loads.get(to).copied().unwrap_or_default()
    }

    /// Why a request goes back, if it does.
    fn refusal(&mut self, to: &Target, rules: Rules) -> Option<Returned> {
        if self.returning.contains(to) && !rules.lacks(Rule::ReturnsKeepOrder) {
            return Some(Returned::Behindhand);
        }
        if self.load < CLIENT_LOAD_MAX && self.load_of(to) < CHILD_LOAD_MAX {
            return None;
        }
        self.returning.insert(to.clone());
        Some(Returned::Full)
    }

    /// Lets requests for a child come again, now or when there is room.
    fn invite<W>(&mut self, conn: ConnId, to: Target, lines: &mut Lines<W>) {
        if self.load_of(&to) > CHILD_LOAD_MAX / 2 {
            self.blocked.insert(to);
        } else if self.load > CLIENT_LOAD_MAX - CHILD_LOAD_MAX {
            self.crowded_out.insert(to);
        } else {
            lines.answer(conn, Answer::Go { to });
        }
    }

    fn add(&mut self, no: CallNo, relay: &Relay) {
        self.numbers.insert(relay.call, no);
        self.load += relay.load;
        *self.loads.entry(relay.to.clone()).or_default() += relay.load;
    }

    fn remove<W>(&mut self, relay: &Relay, lines: &mut Lines<W>) {
        self.numbers.remove(&relay.call);
        self.load -= relay.load;
        match self.loads.get_mut(&relay.to) {
            Some(load) if *load > relay.load => *load -= relay.load,
            _ => drop(self.loads.remove(&relay.to)),
        }
        if let Some(to) = self.blocked.take(&relay.to) {
            self.invite(relay.conn, to, lines);
        }
        // One for each that ends, or most would come only to go back. All of them when that has not brought enough.
        let invited = if self.load > CLIENT_LOAD_MAX / 2 { 1 } else { usize::MAX };
        for to in std::iter::from_fn(|| self.crowded_out.pop_first()).take(invited) {
            lines.answer(relay.conn, Answer::Go { to });
        }
    }
}

impl Relays {
    pub(super) fn new(rules: Rules) -> Self {
        Relays { clients: BTreeMap::new(), under_way: BTreeMap::new(), rules }
    }

    pub(super) fn add(&mut self, conn: ConnId) {
        self.clients.insert(conn, Client::default());
    }

    /// Whether a stream is that of a client.
    pub(super) fn has(&self, conn: ConnId) -> bool {
        self.clients.contains_key(&conn)
    }
}

impl<C, W> Calls<C, W> {
    /// Takes a question of a client.
    pub(super) fn relay(&mut self, now: Time, conn: ConnId, question: Question) {
        let Calls { lanes, relays, lines, outputs, .. } = self;
        let Some(client) = relays.clients.get_mut(&conn) else { return };
        if client.returning.len() + client.crowded_out.len() > RETURNING_MAX {
            return lines.broken.push(conn);
        }
        match question {
            Question::Ask { call, .. } if client.numbers.contains_key(&call) => lines.broken.push(conn),
            Question::Ask { call, to, left_ms, seen, request } => {
                if let Some(why) = client.refusal(&to, relays.rules) {
                    return lines.answer(conn, Answer::Returned { call, why });
                }
                seen.into_iter().for_each(|seen| lanes.note_seen(&to, seen));
                let relay = Relay { conn, call, to, load: request.body.len().max(LOAD_MIN) };
                let until = now + Duration::from_millis(left_ms.into());
                let no = lanes.call(now, (&relay.to, request, until), None, lines, outputs);
                client.add(no, &relay);
                relays.under_way.insert(no, relay);
            }
            Question::Withdraw { call, .. } => {
                client.numbers.get(&call).into_iter().for_each(|no| lanes.withdraw(*no, lines, outputs));
            }
            Question::GiveUp { call, .. } => {
                client.numbers.get(&call).into_iter().for_each(|no| lanes.give_up(*no, lines, outputs));
            }
            Question::Again { to } => {
                client.returning.remove(&to);
                client.invite(conn, to, lines);
            }
            Question::Anew | Question::Ping => {}
        }
    }

    /// Tells a client how a call has ended.
    pub(super) fn end_relay(&mut self, no: CallNo, result: Relayed) {
        let Some(relay) = self.relays.under_way.remove(&no) else { return };
        let Some(client) = self.relays.clients.get_mut(&relay.conn) else { return };
        client.remove(&relay, &mut self.lines);
        let Relay { conn, call, to, .. } = relay;
        match result {
            Ok((run, body)) => self.lines.answer(conn, Answer::Replied { call, run, body }),
            Err(CallError::Undelivered(Undelivered::Unavailable(_))) => {
                client.returning.insert(to);
                Answer::ask_elsewhere(call).into_iter().for_each(|answer| self.lines.answer(conn, answer));
            }
            Err(error) => self.outputs.push_back(CallOutput::Failed { from: (conn, call), to, error }),
        }
    }

    /// A stream has ended. If it was that of a client, nobody waits for its calls any more.
    pub(super) fn forget_client(&mut self, conn: ConnId) {
        let Some(client) = self.relays.clients.remove(&conn) else { return };
        for no in client.numbers.into_values() {
            self.lanes.give_up(no, &mut self.lines, &mut self.outputs);
        }
    }
}

#[cfg(test)]
mod tests;
