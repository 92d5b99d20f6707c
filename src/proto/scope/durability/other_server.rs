//! Keeps the members of a scope from committing to two servers whose stores have the same id, such as a database and its copy (M5, M6).
//!
//! Each member renews its session only on the server that it uses, and every renewal returns all sessions there. A *witness* is a member
//! that says that it has a lease and that its store works.
//!
//! A new node commits nothing until it has a proof that it shares its server with a witness. It asks a witness to look for its new session,
//! which no earlier copy can have. It is also enough to see a witness renew its session, but that takes about a second. A node
//! that has long had no proof is on another server, and stays refused even if the witnesses go.
//!
//! Running members may come apart later. A witness whose session stays missing is then on another server. The server of the witness that
//! has settled first is the scope's, and the nodes on other servers stop committing.
//!
//! A node that is cut off or was paused may still count nodes as members that have left meanwhile, and whose sessions are rightly gone. So
//! the time in which members are silent does not count.
//!
//! - **M5** A node reports a settled member that says it has a lease, and whose session its renewals have not returned for 10 s, or for
//!   twice the longest suspicion. The time in which a member is silent does not count, because the missing one may have left unnoticed. If
//!   the missing member is the one that settled first among those with a working store, the node stops using its store and publishes that
//!   it has no lease. It keeps renewing, and goes on only when it sees that member renew. A member that commits on any server
//!   (`previous::commits_on_any_server`) counts as the first, because it never stops. Without this rule, nodes keep writing to a database
//!   and to its copy.
//! - **M6** While a settled member has a lease and a working store, a new node sends only probes and the requests of its session until it
//!   has a proof. After each answer or timeout of its session, it asks one such member to look for its session. That member renews at once,
//!   and answers if it finds the session. Seeing such a member renew is a proof too. Without a proof the node publishes no lease, and
//!   settles only if its own store fails. After 10 s without a silent member it reports that member as on another server, and from then on
//!   only a proof ends its refusal. Without this rule, a node that reaches a copy of the database acknowledges writes there.

use std::sync::Arc;
use std::time::Duration;

use super::Durability;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::base::store_gate::store_only;
use crate::proto::context::Context;
use crate::proto::scope::roster::{Member, Roster};
use crate::proto::wire::ScopeMessage;
use crate::proto::{InstanceId, Rule, Time, previous};

/// How long a session must be missing. A member needs some seconds to follow a failover, or to tell the others that it has lost its lease.
const MISSING_MIN: Duration = Duration::from_secs(10);
/// For how long a pulled state is recent enough to settle with when the proof comes. After that, the next pull settles the node.
const PULL_AGE_MAX: Duration = Duration::from_secs(1);

/// A witness whose session was missing in each of the last renewals.
#[derive(Debug)]
struct Missing {
    instance: InstanceId,
    name: Arc<str>,
    /// For how long it has been missing while no member was silent.
    lasted: Duration,
    last_checked: Time,
}

impl Missing {
    /// Adds the time since the last check, unless the member may have left without this node's knowledge.
    fn lasted_by_now(&self, cx: &Context) -> Duration {
        if cx.membership().has_silent_member(cx.now()) && cx.obeys(Rule::SilenceIsNoOtherServer) {
            return self.lasted;
        }
        self.lasted + cx.now().since(self.last_checked)
    }
}

/// What a new node has done to get its proof.
#[derive(Debug, Default)]
struct Search {
    /// Whether its store may have written its session since it last asked a witness.
    is_worth_asking: bool,
    /// Since when its store has answered, there has been a witness, and no member has been silent.
    since: Option<Time>,
    /// When it would last have settled if it had had the proof.
    held_at: Option<Time>,
}

/// What this node knows of the servers that it and its members use.
#[derive(Debug)]
pub(super) struct OtherServer {
    /// `None` once this node has its proof, or has found that there is no witness.
    search: Option<Search>,
    /// The first of the witnesses whose sessions are missing. One is enough for the report.
    missing: Option<Missing>,
    /// A witness on the scope's server, if this node uses another server.
    yields_to: Option<Arc<str>>,
    /// The members whose sessions this node is to look for, and when they have asked.
    seekers: OrdMap<InstanceId, Time>,
}

impl OtherServer {
    pub(super) fn new() -> Self {
        OtherServer { search: Some(Search::default()), missing: None, yields_to: None, seekers: OrdMap::new() }
    }

    /// Notes that the store has answered a request of the session, or that the request has timed out. A slow store has committed it then.
    pub(super) fn note_session_request(&mut self) {
        if let Some(search) = &mut self.search {
            search.is_worth_asking = true;
        }
    }

    /// Returns a member on the scope's server, if this node must not commit because it uses another server.
    pub(super) fn yields_to(&self) -> Option<&Arc<str>> {
        self.yields_to.as_ref()
    }

    /// Returns a member whose session has long been missing on this node's server.
    pub(super) fn missing_member(&self, cx: &Context) -> Option<&Arc<str>> {
        let missing = self.missing.as_ref()?;
        (missing.lasted >= missing_min(cx)).then_some(&missing.name)
    }

    /// Whether this node may say that it has a lease, which makes it a witness for others.
    pub(super) fn is_on_server_of_scope(&self, cx: &Context) -> bool {
        (self.search.is_none() || cx.lacks(Rule::NewNodesProveTheirServer)) && self.yields_to.is_none()
    }
}

fn missing_min(cx: &Context) -> Duration {
    // The session of a member that has crashed can expire before that member is declared down.
    MISSING_MIN.max(2 * cx.membership().suspicion_max())
}

/// Whether a member must have a session in its store, by what it says of itself.
fn is_witness(member: &Member) -> bool {
    let has_lease = member.store.is_some_and(|store| store.has_lease && !store.is_failing);
    has_lease && member.record.settled && !member.record.left && !member.is_leaving()
}

fn other_witnesses(roster: &Roster) -> impl Iterator<Item = (InstanceId, &Member)> {
    roster.others().filter(|(_, member)| is_witness(member))
}

/// Returns the witness whose server counts before those of the others.
fn first_of<'a>(witnesses: impl Iterator<Item = (InstanceId, &'a Member)>) -> Option<(InstanceId, &'a Member)> {
    witnesses.min_by_key(|(instance, member)| {
        (!previous::commits_on_any_server(member.protocol), member.record.joined, *instance)
    })
}

// The proof of a new node (M6).
impl Durability<'_> {
    /// Whether this node has to wait for its proof before it sends anything but probes and the requests of its session.
    pub(super) fn awaits_proof(&self, cx: &Context) -> bool {
        self.state.status.other_server.search.is_some()
            && other_witnesses(self.roster).next().is_some()
            && cx.obeys(Rule::NewNodesProveTheirServer)
    }

    /// Whether the lack of a proof keeps this node from settling. A node whose store fails settles anyway, as it would run the children
    /// that need no store.
    pub(super) fn is_held_for_proof(&mut self, cx: &mut Context) -> bool {
        self.seek_proof(cx, true);
        let is_waiting = self.awaits_proof(cx) && self.store.lease.channel.failing(cx.now()).is_none();
        let is_held = is_waiting || self.state.status.other_server.yields_to.is_some();
        if let Some(search) = &mut self.state.status.other_server.search {
            search.held_at = is_held.then_some(cx.now());
        }
        is_held
    }

    /// Takes the next step towards the proof. `knows_members` says whether this node has the state of the scope.
    pub(super) fn seek_proof(&mut self, cx: &mut Context, knows_members: bool) {
        let state = &mut self.state.status.other_server;
        let Some(search) = &mut state.search else { return };
        let lease = &self.store.lease;
        let witnesses = Vec::from_iter(other_witnesses(self.roster));
        let is_fresh = lease.is_fresh(cx.now());
        let is_first = witnesses.is_empty() && knows_members && is_fresh && state.yields_to.is_none();
        if is_first || witnesses.iter().any(|(instance, _)| lease.last_renewal_of(*instance).is_some()) {
            self.end_search(cx);
            return;
        }

        if cx.lacks(Rule::NewNodesProveTheirServer) {
            return;
        }
        match witnesses.first() {
            Some((_, witness)) if is_fresh && !cx.membership().has_silent_member(cx.now()) => {
                let since = *search.since.get_or_insert(cx.now());
                if cx.now().since(since) >= missing_min(cx) {
                    state.yields_to = Some(witness.record.name.clone());
                }
            }
            _ => search.since = None,
        }

        let able = witnesses.iter().filter(|(_, member)| previous::looks_for_sessions(member.protocol));
        let able = Vec::from_iter(able.filter_map(|(instance, _)| cx.membership().identity_of(*instance)));
        if search.is_worth_asking && !able.is_empty() {
            search.is_worth_asking = false;
            let chosen = (cx.fraction() * able.len() as f64) as usize;
            cx.send_scoped(able[chosen], self.table.scope(), ScopeMessage::FindSession);
        }
    }

    fn end_search(&mut self, cx: &mut Context) {
        let state = &mut self.state.status.other_server;
        state.search = None;
        state.yields_to = None;
        self.check_lease(cx);
    }

    /// Takes the proof that a witness has sent. Returns whether this node has only waited for that to settle.
    pub(crate) fn handle_session_found(&mut self, cx: &mut Context) -> bool {
        store_only!();
        let Some(search) = &self.state.status.other_server.search else { return false };
        let is_waiting = search.held_at.is_some_and(|held_at| cx.now().since(held_at) < PULL_AGE_MAX);
        self.end_search(cx);
        is_waiting
    }

    /// Looks for the session of a new member, with a renewal if the last one has not shown that session.
    pub(crate) fn handle_find_session(&mut self, cx: &mut Context, seeker: InstanceId) {
        store_only!();
        self.state.status.other_server.seekers.insert(seeker, cx.now());
        self.answer_seekers(cx, Time::ZERO);
    }

    /// Answers the members whose sessions this node has seen. `sent` is when the last renewal was sent. A member whose session that
    /// renewal had to show gets no answer, and asks again.
    fn answer_seekers(&mut self, cx: &mut Context, sent: Time) {
        let lease = &mut self.store.lease;
        let seekers = &mut self.state.status.other_server.seekers;
        for (seeker, asked) in std::mem::take(seekers) {
            let Some(member) = cx.membership().identity_of(seeker) else { continue };
            if lease.sessions().any(|session| session.instance == seeker) {
                cx.send_scoped(member, self.table.scope(), ScopeMessage::SessionFound);
            } else if asked > sent {
                seekers.insert(seeker, asked);
                lease.renew_soon();
            }
        }
    }
}

// Running members (M5).
impl Durability<'_> {
    /// Compares the members with the sessions that have just come in the answer to a request, which was sent at this time.
    pub(super) fn check_sessions(&mut self, cx: &mut Context, sent: Time) {
        self.answer_seekers(cx, sent);
        if self.state.status.other_server.search.is_some() {
            self.state.status.other_server.note_session_request();
            self.seek_proof(cx, self.sync.is_settled());
        } else if self.sync.is_settled() {
            self.watch_missing(cx);
            self.review_yielding(cx);
        }
    }

    fn watch_missing(&mut self, cx: &Context) {
        let now = cx.now();
        let state = &mut self.state.status.other_server;
        let with_session = OrdSet::from_iter(self.store.lease.sessions().map(|session| session.instance));
        let first = first_of(other_witnesses(self.roster).filter(|(instance, _)| !with_session.contains(instance)));
        // After a gap in this node's renewals, nothing is known of the time in between.
        let earlier = state.missing.take().filter(|earlier| now.since(earlier.last_checked) < MISSING_MIN);
        let Some((instance, member)) = first else { return };
        let watched = earlier.filter(|earlier| earlier.instance == instance);
        let lasted = watched.map_or(Duration::ZERO, |watched| watched.lasted_by_now(cx));
        state.missing = Some(Missing { instance, name: member.record.name.clone(), lasted, last_checked: now });
    }

    /// Stops committing if the first witness is on another server. That ends only when this node sees the first witness renew. If it also
    /// ended when the other side fails or goes, this node would go on from a state that lacks the other side's commits.
    fn review_yielding(&mut self, cx: &Context) {
        let state = &mut self.state.status.other_server;
        let Some((first, _)) = first_of(self.roster.iter().filter(|(_, member)| is_witness(member))) else { return };
        let is_first_missing = state.missing.as_ref().is_some_and(|missing| missing.instance == first);
        if self.store.lease.last_renewal_of(first) == Some(cx.now()) {
            state.yields_to = None;
        } else if is_first_missing
            && cx.obeys(Rule::OtherServersYield)
            && let Some(name) = state.missing_member(cx)
        {
            state.yields_to = Some(name.clone());
        }
    }
}
