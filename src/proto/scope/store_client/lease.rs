//! This node's session in the store, the lease that its renewals extend, and the sessions of the other nodes.
//!
//! The locks of exclusive children belong to a session. They must become free when their node dies, but never while its runs may still be
//! alive, and no wall clocks are compared for that. So each node keeps renewing its session with a rising number, and each answer lists all
//! sessions. A node deletes another's session when its number has not changed for the length of its lease.
//!
//! Both sides err towards safety. The holder counts its lease from when it *sent* a renewal, and uses only nine tenths of it. An observer
//! counts from when the number *arrived*, and waits the whole length. So the holder has aborted its runs before any other node frees its
//! locks (L1 to L4).
//!
//! - **L3** The holder's lease ends nine tenths of its length after it sent the acknowledged request. The margin allows for clock rates
//!   that are 5 % off. Without this rule, two runs can be authorised at once.
//! - **L4** Another node deletes a session whose number has not changed for that session's lease, counted from when the number arrived, on
//!   condition that it is still the same. If an input is 100 ms late or more, the clock may have jumped, so that delay does not count.
//!   Without this rule, two runs can be authorised at once.
//! - **L8** The next renewal is sent when the last has been silent for one and a half times the last latency, within 15 to 35 % of the
//!   lease. A late answer still extends the lease, from when its own request was sent. Its changes of locks are repeated. While a renewal
//!   is overdue, later ones change no locks, because a grant waits for the counter. Without this rule, slow commits end every lease,
//!   although each renewal succeeds.

use std::time::Duration;

use super::channel::{Channel, InFlight};
use crate::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::store::{Renewed, Session};
use crate::proto::{InstanceId, Rule, Time};

/// The longest interval between two renewals. It bounds how late the last renewal of a dead node is noticed.
const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// A session that was not renewed while this node watched it for this long probably belongs to a dead node.
const WATCHED_MIN: Duration = Duration::from_millis(2_500);
/// The delay before an expiry is tried again. It fails if another transaction has locked the session's row.
const EXPIRY_RETRY: Duration = Duration::from_millis(50);

/// What the lease means for this node's exclusive children.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// Exclusive children may start.
    Valid,
    /// They have been told to stop.
    Ending,
    /// They have been aborted, or there has never been a lease.
    #[default]
    Lapsed,
}

/// This node's session.
#[derive(Clone, Copy, Debug)]
struct Own {
    id: u64,
    /// The number of the last request.
    sent: u64,
    /// The number of the last request that the store has acknowledged, or `u64::MAX` once it is known to have lost commits.
    acknowledged: u64,
}

/// Another session.
#[derive(Debug)]
struct Peer {
    session: Session,
    /// Since when this node has watched it.
    first_seen: Time,
    /// When it may be deleted, if its number is still the same.
    expires: Time,
    /// When this node last saw its number change.
    renewed: Option<Time>,
    /// Since when each answer has shown it as settled, while its node was not a member here.
    apart_since: Option<Time>,
}

/// A node that may have been alive, and was no member here, when this node's renewals were interrupted.
#[derive(Debug)]
struct Missed {
    session: Session,
    /// For how long the store has to work before the node counts as gone, and since when it has.
    wait: Duration,
    since: Time,
}

/// What an answer shows of the settled nodes that are not members here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strangers {
    /// No such node has a session.
    None,
    /// Some have sessions, which were not renewed since the answer before.
    MaybeDead,
    /// At least one has renewed its session.
    Alive,
}

/// Whether an instance is this node, or an active member.
fn is_member(cx: &Context, instance: InstanceId) -> bool {
    instance == cx.me().instance || cx.membership().identity_of(instance).is_some()
}

/// This node's session and lease, and what it has observed of the other sessions.
#[derive(Debug, Default)]
pub(crate) struct Lease {
    pub(crate) channel: Channel,
    /// The id of a session that this node has renewed as its own, although a restored store had given that id to another node. That session
    /// may have got this node's locks, so it is deleted before a new one is opened.
    pub(crate) shared: Option<u64>,
    length: Duration,
    /// `None` until a session is open, and after it has been abandoned.
    own: Option<Own>,
    /// The renewals that have timed out since the last acknowledged one, each with its number (L8). Their answers still count.
    late: Vec<(InFlight, u64)>,
    /// Until when this node's runs are authorised (L3).
    until: Time,
    phase: Phase,
    /// When the last acknowledged request was sent.
    renewed: Time,
    /// When the next request is due, for a renewal or an expiry.
    due: Time,
    /// The other sessions in the last answer, by id.
    peers: OrdMap<u64, Peer>,
    missed: Option<Missed>,
    /// The highest token or session id that this node has seen. Requests carry it, so that tokens do not fall after a restore (S5).
    floor: u64,
}

impl Lease {
    pub(super) fn new(length: Duration) -> Self {
        // The store keeps whole milliseconds, and the holder must not assume more than the others wait.
        Lease { length: Duration::from_millis(length.as_millis() as u64), ..Lease::default() }
    }

    pub(crate) fn length(&self) -> Duration {
        self.length
    }

    /// Returns the time between two renewals.
    pub(crate) fn interval(&self) -> Duration {
        (self.length / 10).min(INTERVAL_MAX)
    }

    /// Returns how long a renewal may be unanswered before the next is sent (L8). With the default lease and a fast database, a request
    /// that is lost at the end of a 4 s outage is repeated in time.
    pub(crate) fn timeout(&self) -> Duration {
        (self.channel.latency() * 3 / 2).clamp(self.length * 3 / 20, self.timeout_max())
    }

    /// Returns the longest timeout. Exclusive children stop 70 % of a lease after the last successful renewal was sent, and both that
    /// renewal and the next have to be answered by then.
    fn timeout_max(&self) -> Duration {
        self.length * 7 / 20
    }

    /// The timeout of a request of the session whose late answer is of no use.
    pub(crate) fn single_timeout(&self) -> Duration {
        self.channel.stretched(self.length * 3 / 20).min(self.timeout_max())
    }

    /// Remembers the renewal in flight, which is about to time out.
    pub(crate) fn keep_late(&mut self, cx: &Context) {
        // The answer to a renewal that is a whole lease old could not extend anything.
        self.late.retain(|(request, _)| cx.now().since(request.sent) < self.length);
        // Its answer may still extend the lease. Otherwise slow commits would end every lease, although each renewal succeeds.
        if cx.obeys(Rule::LateRenewalsCount)
            && let Some(request) = self.channel.in_flight()
            && let Some(own) = self.own
        {
            self.late.push((request, own.sent));
        }
    }

    /// Whether a renewal is overdue while exclusive children still depend on it.
    pub(crate) fn is_at_risk(&self, now: Time) -> bool {
        !self.late.is_empty() && self.is_valid(now)
    }

    /// Takes the late renewal with this ticket, and returns when it was sent and its number.
    pub(crate) fn take_late(&mut self, now: Time, ticket: u64, has_succeeded: bool) -> Option<(Time, u64)> {
        let at = self.late.iter().position(|(request, _)| request.ticket == ticket)?;
        let (request, number) = self.late.remove(at);
        if has_succeeded {
            self.channel.note_late_success(now, request, self.timeout_max());
        }
        Some((request.sent, number))
    }

    /// Returns the number of the last request.
    pub(crate) fn last_number(&self) -> u64 {
        self.own.map_or(0, |own| own.sent)
    }

    pub(crate) fn id(&self) -> Option<u64> {
        self.own.map(|own| own.id)
    }

    pub(crate) fn until(&self) -> Time {
        self.until
    }

    /// Returns when exclusive children are told to stop. That leaves them a fifth of the lease before they are aborted (L6).
    fn stop_at(&self) -> Time {
        self.until - self.length / 5
    }

    /// Whether an exclusive child may start.
    pub(crate) fn is_valid(&self, now: Time) -> bool {
        self.phase == Phase::Valid && now < self.stop_at()
    }

    /// Whether the lease is valid and the last renewal is no older than usual, which shows that the store answers this node now.
    pub(crate) fn is_fresh(&self, now: Time) -> bool {
        self.is_valid(now) && now.since(self.renewed) <= self.interval() + self.timeout() + self.channel.latency()
    }

    /// Returns `true` once, when exclusive children have to stop.
    pub(crate) fn begins_to_end(&mut self, now: Time) -> bool {
        self.enter(Phase::Ending, self.phase == Phase::Valid && now >= self.stop_at())
    }

    /// Returns `true` once after [`begins_to_end`](Self::begins_to_end), when exclusive children have to be aborted.
    pub(crate) fn lapses(&mut self, now: Time) -> bool {
        self.enter(Phase::Lapsed, self.phase == Phase::Ending && now >= self.until)
    }

    /// Enters a phase if that is due, and returns whether it was.
    fn enter(&mut self, phase: Phase, is_due: bool) -> bool {
        if is_due {
            self.phase = phase;
        }
        is_due
    }

    pub(crate) fn floor(&self) -> u64 {
        self.floor
    }

    pub(crate) fn note_token(&mut self, token: u64) {
        self.floor = self.floor.max(token);
    }

    /// Returns when the next request is due.
    pub(crate) fn due(&self) -> Time {
        self.due
    }

    pub(crate) fn renew_soon(&mut self) {
        self.due = Time::ZERO;
    }

    /// Returns when the phase changes, unless a renewal succeeds.
    pub(crate) fn next_phase(&self) -> Option<Time> {
        match self.phase {
            Phase::Valid => Some(self.stop_at()),
            Phase::Ending => Some(self.until),
            Phase::Lapsed => None,
        }
    }

    /// Returns the id of the session and the number of its next request.
    pub(crate) fn next_request(&mut self) -> Option<(u64, u64)> {
        let own = self.own.as_mut()?;
        own.sent += 1;
        Some((own.id, own.sent))
    }

    /// Returns the sessions that have not been renewed for their lease, with their numbers (L4).
    pub(crate) fn expired(&self, now: Time) -> Vec<(u64, u64)> {
        let expired = self.peers.values().filter(|peer| peer.expires <= now);
        expired.map(|peer| (peer.session.id, peer.session.number)).collect()
    }

    /// Postpones the expiry of other sessions by a time in which this node did not run (L4). If its clock has only jumped, their holders
    /// had no time to renew them, and are still authorised.
    pub(crate) fn skip(&mut self, unwatched: Duration) {
        for peer in self.peers.values_mut() {
            peer.expires = peer.expires + unwatched;
            // The pause must not count as a time in which a live node would have renewed.
            if peer.renewed.is_none() {
                peer.first_seen = peer.first_seen + unwatched;
            }
        }
    }

    pub(crate) fn open(&mut self, id: u64) {
        self.own = Some(Own { id, sent: 0, acknowledged: 0 });
    }

    /// Whether the store has forgotten an acknowledged renewal, or has forgotten the session and given its id to another node.
    pub(crate) fn has_lost_commits(&self, cx: &Context, renewed: &Renewed) -> bool {
        self.own.is_some_and(|own| renewed.previous < own.acknowledged) || self.is_taken(cx, renewed)
    }

    /// Returns a time before which the store has lost nothing that it had confirmed to this node.
    ///
    /// A database loses only its latest commits, so it has all that came before a renewal which it still has. If the previous renewal is
    /// one without an answer, that may have been committed after the loss, and proves nothing.
    pub(crate) fn intact_until(&self, renewed: &Renewed) -> Time {
        let has_last_renewal = self.own.is_some_and(|own| own.acknowledged > 0 && own.acknowledged == renewed.previous);
        if has_last_renewal { self.renewed } else { Time::ZERO }
    }

    /// Makes [`has_lost_commits`](Self::has_lost_commits) hold for every later answer. Only the first renewal after a restore finds the old
    /// number, so the loss would be missed if that answer is late.
    pub(crate) fn note_lost_commits(&mut self) {
        if let Some(own) = &mut self.own {
            own.acknowledged = u64::MAX;
        }
    }

    /// Whether the id of this node's session belongs to another node.
    pub(crate) fn is_taken(&self, cx: &Context, renewed: &Renewed) -> bool {
        renewed.sessions.iter().any(|session| Some(session.id) == self.id() && session.instance != cx.me().instance)
    }

    /// Ends the lease now. If the session still exists, it expires like that of any other node.
    pub(crate) fn abandon(&mut self, now: Time) {
        self.own = None;
        self.until = self.until.min(now);
        self.due = Time::ZERO;
        self.late.clear();
    }

    /// Extends the lease after the request with this number, sent at `sent`, has succeeded. Returns whether another session has ended.
    pub(crate) fn extend(&mut self, cx: &Context, sent: Time, number: u64, sessions: Vec<Session>) -> bool {
        // A store that is only slow answers every renewal, and those follow each other more closely.
        let has_lost_renewal = sent.since(self.renewed) > self.interval() + self.timeout();
        if has_lost_renewal && cx.obeys(Rule::OutagesProveNoDeath) {
            self.note_interruption(cx);
        }
        if let Some(own) = &mut self.own {
            own.acknowledged = number;
        }
        // The answers to earlier renewals would now shorten the lease.
        self.late.retain(|(_, late)| *late > number);

        // Other nodes may count from the commit, which can be long before the answer arrives but never before the sending.
        let from = if cx.lacks(Rule::LeaseCountsFromSending) { cx.now() } else { sent };
        // The margin allows for clocks that are 5 % slow here and 5 % fast on the observer.
        let usable = if cx.lacks(Rule::LeaseHasMargin) { self.length } else { self.length * 9 / 10 };
        self.until = from + usable;
        self.renewed = sent;
        // An answer can be so late that exclusive children would have to stop again at once.
        if cx.now() < self.stop_at() {
            self.phase = Phase::Valid;
        }

        let has_ended = self.observe(cx, sent, sessions);
        // Other sessions are deleted by a renewal, so the next one is brought forward if one of them expires sooner.
        self.due = sent + self.interval();
        for peer in self.peers.values() {
            self.due = self.due.min(peer.expires);
        }
        has_ended
    }

    /// Handles the first answer after a time without renewals (M2). The other nodes may have been unable to renew too, so neither their
    /// silence nor the expiry of their sessions shows that they are gone.
    fn note_interruption(&mut self, cx: &Context) {
        let wait_for = |peer: &Peer| match peer.renewed {
            Some(_) => Some(peer.session.lease),
            None => (self.renewed.since(peer.first_seen) < WATCHED_MIN).then_some(WATCHED_MIN),
        };
        let seen = self.strangers(cx).filter_map(|peer| Some((&peer.session, wait_for(peer)?)));
        let earlier = self.missed(cx).map(|missed| (&missed.session, missed.wait));
        let awaited = seen.chain(earlier).filter(|(session, _)| self.yields_to(session));
        let longest = awaited.max_by_key(|(session, wait)| (session.is_settled, *wait));
        self.missed = longest.map(|(session, wait)| Missed { session: session.clone(), wait, since: cx.now() });
    }

    /// Returns the node that was awaited before an interruption, until the store has worked for long enough.
    fn missed(&self, cx: &Context) -> Option<&Missed> {
        let missed = self.missed.as_ref().filter(|missed| self.renewed.since(missed.since) < missed.wait)?;
        (!is_member(cx, missed.session.instance)).then_some(missed)
    }

    /// Updates the other sessions from an answer, and returns whether one of them has ended.
    fn observe(&mut self, cx: &Context, sent: Time, sessions: Vec<Session>) -> bool {
        let mut before = std::mem::take(&mut self.peers);
        // A number may have been written just before it arrived. Counting from earlier could expire a lease that is still valid.
        let seen = if cx.lacks(Rule::ExpiryCountsFromArrival) { sent } else { cx.now() };
        for session in sessions {
            self.note_token(session.id);
            if Some(session.id) == self.id() {
                continue;
            }
            // The holder relies on the length of its own lease, which may be longer than this node's.
            let length = if cx.lacks(Rule::ExpiryUsesHoldersLease) { self.length } else { session.lease };
            let expires = seen + length;
            let is_apart = session.is_settled && !is_member(cx, session.instance);
            let mut peer = match before.remove(&session.id) {
                None => Peer { session, first_seen: cx.now(), expires, renewed: None, apart_since: None },
                Some(old) if old.session.number != session.number => {
                    Peer { session, expires, renewed: Some(cx.now()), ..old }
                }
                // The session had expired when the request was sent, and is still there. Without a delay, renewals would follow each other
                // without pause.
                Some(old) if old.expires <= sent => Peer { expires: cx.now() + EXPIRY_RETRY, ..old },
                Some(old) => old,
            };
            peer.apart_since = if is_apart { peer.apart_since.or(Some(cx.now())) } else { None };
            self.peers.insert(peer.session.id, peer);
        }
        !before.is_empty()
    }

    /// Returns what the answer that has just arrived shows of the settled nodes that are not members here.
    pub(crate) fn settled_strangers(&self, now: Time) -> Strangers {
        let mut strangers = Strangers::None;
        for peer in self.peers.values() {
            let Some(apart_since) = peer.apart_since else { continue };
            // The first answer after a node has gone may show a renewal from before its crash or its leave.
            if peer.renewed == Some(now) && apart_since < now {
                return Strangers::Alive;
            }
            strangers = Strangers::MaybeDead;
        }
        strangers
    }

    /// Returns when this node last saw the session of an instance being renewed.
    pub(crate) fn last_renewal_of(&self, instance: InstanceId) -> Option<Time> {
        self.peers.values().filter(|peer| peer.session.instance == instance).filter_map(|peer| peer.renewed).max()
    }

    /// Whether the other sessions are known from a request that was sent at this time or later.
    pub(crate) fn has_renewed_since(&self, time: Time) -> bool {
        self.renewed >= time
    }

    pub(crate) fn peer(&self, id: u64) -> Option<&Session> {
        self.peers.get(&id).map(|peer| &peer.session)
    }

    /// Returns the sessions of the other nodes.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = &Session> {
        self.peers.values().map(|peer| &peer.session)
    }

    /// Returns the sessions of the nodes that are not members here.
    fn strangers<'a>(&'a self, cx: &'a Context) -> impl Iterator<Item = &'a Peer> {
        self.peers.values().filter(move |peer| !is_member(cx, peer.session.instance))
    }

    /// Returns the sessions of the nodes that this one should try to join (M1).
    pub(crate) fn seeds<'a>(&'a self, cx: &'a Context) -> impl Iterator<Item = &'a Session> {
        self.strangers(cx).map(|peer| &peer.session)
    }

    /// Whether this node must join the node of a live session rather than begin a cluster.
    fn yields_to(&self, session: &Session) -> bool {
        session.is_settled || self.id().is_none_or(|id| session.id < id)
    }

    /// Returns the sessions of the nodes that this one must join, and that have renewed both recently and after `since`.
    pub(crate) fn still_awaited<'a>(&'a self, cx: &'a Context, since: Time) -> impl Iterator<Item = &'a Session> {
        let is_recent = move |renewed: Time| renewed >= since && cx.now().since(renewed) < WATCHED_MIN;
        let alive = self.strangers(cx).filter(move |peer| peer.renewed.is_some_and(is_recent));
        alive.map(|peer| &peer.session).filter(|session| self.yields_to(session))
    }

    /// Returns a node that may be alive and that this one must join rather than begin a cluster, and whether it is certainly alive (M2). Of
    /// two nodes that have not settled, the one with the older session may begin.
    pub(crate) fn awaited<'a>(&'a self, cx: &'a Context) -> Option<(&'a Session, bool)> {
        let mut awaited = self.missed(cx).map(|missed| (&missed.session, missed.wait > WATCHED_MIN));
        for peer in self.strangers(cx) {
            let goes_first = self.yields_to(&peer.session);
            let is_watched = self.renewed.since(peer.first_seen) >= WATCHED_MIN;
            let seems_dead = is_watched && peer.renewed.is_none();
            if !goes_first || seems_dead {
                continue;
            }
            let is_alive = is_watched && peer.renewed.is_some();
            let has_found_alive = matches!(awaited, Some((_, true)));
            // A node that is certainly alive is preferred, because only that one is reported to the operator.
            if is_alive || !has_found_alive {
                awaited = Some((&peer.session, is_alive));
            }
        }
        awaited
    }
}
