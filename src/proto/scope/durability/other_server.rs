//! Keeps the members of a scope from committing to two servers whose stores have the same id, such as a database and its copy (M5, M6).
//!
//! Each member renews its session only on the server that it uses, and every renewal returns all sessions there. A *witness* is a member
//! that says that it has a lease and that its store works.
//!
//! A new node commits nothing until it has a proof that it shares its server with a witness. It asks a witness to look for its new session,
//! which no earlier copy can have. It is also enough to see a witness renew its session, but that takes about a second.
//!
//! Running members may come apart later. A witness whose session stays missing is then on another server. The server of the witness that
//! has settled first is the scope's, and the nodes on other servers stop committing.
//!
//! What a witness says may be out of date, in two ways. A member that has lost its database still has its lease for a while, so only a
//! lease that outlasts its length shows renewals on another server. And a node that is cut off or was paused may still count nodes as
//! members that have left meanwhile, so the time in which members are silent does not count.
//!
//! - **M5** A node reports a settled member that says it has a lease, and whose session its renewals have not returned for 10 s, or for
//!   twice the longest suspicion. The time in which a member is silent does not count, because the missing one may have left unnoticed. The
//!   node's own session must also be a lease old, because a restore may have removed the session of a member that is cut off. If the
//!   missing member is the one that settled first among those with a working store, the node stops using its store and publishes that it
//!   has no lease. It keeps renewing, and goes on when it sees the first witness renew. If the missing member goes, the node needs a proof
//!   like a new node. Without this rule, nodes keep writing to a database and to its copy.
//! - **M6** While a settled member has a lease and a working store, a new node sends only probes and the requests of its session until it
//!   has a proof. After each answer or timeout of its session, it asks one such member to look for its session. That member renews at once,
//!   and answers if it finds the session. Seeing such a member renew is a proof too. Without a proof the node publishes no lease, and
//!   settles only if its own store fails. When no member has been silent for that member's lease, and at least for the time of M5, the node
//!   reports that member as on another server. That refusal ends with a proof, or when the member is gone. Without this rule, a node that
//!   reaches a copy of the database acknowledges writes there.

use std::sync::Arc;
use std::time::Duration;

use super::Durability;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::base::store_gate::store_only;
use crate::proto::context::Context;
use crate::proto::scope::roster::{Member, Roster};
use crate::proto::scope::store_client::StoreState;
use crate::proto::wire::ScopeMessage;
use crate::proto::{InstanceId, Rule, Time};

/// How long a session must be missing. A member needs some seconds to follow a failover, or to tell the others that it has lost its lease.
const MISSING_MIN: Duration = Duration::from_secs(10);
/// For how long a pulled state is recent enough to settle with when the proof comes. After that, the next pull settles the node.
const PULL_AGE_MAX: Duration = Duration::from_secs(1);

/// A witness that seems to use another server than this node.
#[derive(Clone, Debug)]
struct Witness {
    instance: InstanceId,
    name: Arc<str>,
}

impl Witness {
    fn new(instance: InstanceId, member: &Member) -> Self {
        Witness { instance, name: member.record.name.clone() }
    }
}

/// A witness whose session was missing in each of the last renewals.
#[derive(Debug)]
struct Missing {
    witness: Witness,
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

/// What a node has done to get its proof.
#[derive(Clone, Copy, Debug, Default)]
struct Search {
    /// Whether its store may have written its session since it last asked a witness.
    is_worth_asking: bool,
    /// Since when its store has answered, there has been a witness, and no member has been silent.
    since: Option<Time>,
    /// When it would last have settled if it had had the proof.
    held_at: Option<Time>,
}

/// Whether this node shares its server with the witnesses.
#[derive(Debug)]
enum State {
    /// It has no proof yet, and holds its requests back while there is a witness (M6).
    Seeking(Search),
    /// It has had no proof while this witness renewed its lease. It refuses its requests, and goes on seeking (M6).
    Refused(Search, Witness),
    /// It has had its proof, or has found no witness. It watches the first witness whose session is missing, if there is one (M5).
    Committing(Option<Missing>),
    /// It has stopped committing, because this witness had settled first and uses another server (M5).
    Yielding(Witness),
}

impl State {
    fn search_mut(&mut self) -> Option<&mut Search> {
        match self {
            State::Seeking(search) | State::Refused(search, _) => Some(search),
            State::Committing(_) | State::Yielding(_) => None,
        }
    }

    fn lacks_proof(&self) -> bool {
        matches!(self, State::Seeking(_) | State::Refused(..))
    }

    /// Returns the witness because of which this node refuses its requests.
    fn refused_for(&self) -> Option<&Witness> {
        match self {
            State::Refused(_, witness) | State::Yielding(witness) => Some(witness),
            State::Seeking(_) | State::Committing(_) => None,
        }
    }
}

/// What this node knows of the servers that it and its members use.
#[derive(Debug)]
pub(super) struct OtherServer {
    state: State,
    /// Until when a member may have a lease from before this node's session. A restore may have removed the session of such a lease.
    earlier_leases_end: Time,
    /// The members whose sessions this node is to look for, and when they have asked.
    seekers: OrdMap<InstanceId, Time>,
}

impl OtherServer {
    pub(super) fn new() -> Self {
        OtherServer { state: State::Seeking(Search::default()), earlier_leases_end: Time::ZERO, seekers: OrdMap::new() }
    }

    /// Notes that this node has opened a session with a lease of this length. The members are taken to have the same length.
    pub(super) fn note_new_session(&mut self, now: Time, lease: Duration) {
        self.earlier_leases_end = now + lease;
    }

    /// Notes that the store has answered a request of the session, or that the request has timed out. A slow store has committed it then.
    pub(super) fn note_session_request(&mut self) {
        if let Some(search) = self.state.search_mut() {
            search.is_worth_asking = true;
        }
    }

    /// Returns a member on the scope's server, if this node must not commit because it uses another server.
    pub(super) fn yields_to(&self) -> Option<&Arc<str>> {
        self.state.refused_for().map(|witness| &witness.name)
    }

    /// Returns a member whose session has long been missing on this node's server.
    pub(super) fn missing_member(&self, cx: &Context) -> Option<&Arc<str>> {
        self.missing_witness(cx).map(|witness| &witness.name)
    }

    fn missing_witness(&self, cx: &Context) -> Option<&Witness> {
        let State::Committing(Some(missing)) = &self.state else { return None };
        let may_have_earlier_lease = missing.last_checked < self.earlier_leases_end;
        if may_have_earlier_lease && cx.obeys(Rule::OldLeasesAreNoOtherServer) {
            return None;
        }
        (missing.lasted >= missing_min(cx)).then_some(&missing.witness)
    }

    /// Whether this node may say that it has a lease, which makes it a witness for others.
    pub(super) fn is_on_server_of_scope(&self, cx: &Context) -> bool {
        match self.state {
            State::Committing(_) => true,
            State::Seeking(_) => cx.lacks(Rule::NewNodesProveTheirServer),
            State::Refused(..) | State::Yielding(_) => false,
        }
    }
}

fn missing_min(cx: &Context) -> Duration {
    // The session of a member that has crashed can expire before that member is declared down.
    MISSING_MIN.max(2 * cx.membership().suspicion_max())
}

/// Whether a witness that still has its lease after this time must have renewed it meanwhile.
fn must_have_renewed(cx: &Context, store: &StoreState, witness: InstanceId, waited: Duration) -> bool {
    if waited < missing_min(cx) {
        return false;
    }
    // Only the session has the length of the witness's lease. Without the session, this node's own length is the best guess.
    let session = store.lease.sessions().find(|session| session.instance == witness);
    let lease = session.map_or(store.lease.length(), |session| session.lease);
    waited >= lease || cx.lacks(Rule::OldLeasesAreNoOtherServer)
}

/// Whether a member must have a session in its store, by what it says of itself.
fn is_witness(member: &Member) -> bool {
    let has_lease = member.record.store.is_some_and(|store| store.has_lease && !store.is_failing);
    has_lease && member.record.settled && !member.record.left && !member.is_leaving()
}

fn other_witnesses(roster: &Roster) -> impl Iterator<Item = (InstanceId, &Member)> {
    roster.others().filter(|(_, member)| is_witness(member))
}

/// Returns the witness whose server counts before those of the others.
fn first_of<'a>(witnesses: impl Iterator<Item = (InstanceId, &'a Member)>) -> Option<(InstanceId, &'a Member)> {
    witnesses.min_by_key(|(instance, member)| (member.record.joined, *instance))
}

// The proof of a new node (M6).
impl Durability<'_> {
    /// Whether this node has to wait for its proof before it sends anything but probes and the requests of its session.
    pub(super) fn awaits_proof(&self, cx: &Context) -> bool {
        self.state.status.other_server.state.lacks_proof()
            && other_witnesses(self.roster).next().is_some()
            && cx.obeys(Rule::NewNodesProveTheirServer)
    }

    /// Whether the lack of a proof keeps this node from settling. A node whose store fails settles anyway, as it would run the children
    /// that need no store.
    pub(super) fn is_held_for_proof(&mut self, cx: &mut Context) -> bool {
        self.seek_proof(cx, true);
        let is_waiting = self.awaits_proof(cx) && self.store.lease.channel.failing(cx.now()).is_none();
        let state = &mut self.state.status.other_server.state;
        let is_held = is_waiting || state.refused_for().is_some();
        if let Some(search) = state.search_mut() {
            search.held_at = is_held.then_some(cx.now());
        }
        is_held
    }

    /// Takes the next step towards the proof. `knows_members` says whether this node has the state of the scope.
    pub(super) fn seek_proof(&mut self, cx: &mut Context, knows_members: bool) {
        self.end_refusal_without_witness(cx);
        let state = &self.state.status.other_server.state;
        if !state.lacks_proof() {
            return;
        }

        let lease = &self.store.lease;
        let witnesses = Vec::from_iter(other_witnesses(self.roster).map(|(instance, _)| instance));
        let may_be_first = knows_members && lease.is_fresh(cx.now()) && state.refused_for().is_none();
        let is_first = witnesses.is_empty() && may_be_first;
        if is_first || witnesses.iter().any(|witness| lease.last_renewal_of(*witness).is_some()) {
            self.end_search(cx);
        } else if cx.obeys(Rule::NewNodesProveTheirServer) {
            self.refuse_if_overdue(cx);
            self.ask_witness(cx, &witnesses);
        }
    }

    /// Begins a new search if the witness of a refusal is no longer a member. Any remaining witness still holds this node back.
    ///
    /// A witness whose store only fails is not gone. It may commit again at any time, and this node would have gone on from a state that
    /// lacks the witness's commits.
    fn end_refusal_without_witness(&mut self, cx: &Context) {
        let state = &mut self.state.status.other_server.state;
        let Some(witness) = state.refused_for() else { return };
        let is_gone = self.roster.get(witness.instance).is_none_or(|member| member.record.left);
        if is_gone && cx.obeys(Rule::RefusalsEndWithWitness) {
            *state = State::Seeking(Search::default());
        }
    }

    /// Refuses this node's requests if a witness has renewed its lease, although this node's server has shown no renewal.
    fn refuse_if_overdue(&mut self, cx: &Context) {
        let state = &mut self.state.status.other_server.state;
        let State::Seeking(search) = state else { return };
        let can_tell = self.store.lease.is_fresh(cx.now()) && !cx.membership().has_silent_member(cx.now());
        let witness = if can_tell { other_witnesses(self.roster).next() } else { None };
        let Some((instance, member)) = witness else {
            search.since = None;
            return;
        };
        let since = *search.since.get_or_insert(cx.now());
        if must_have_renewed(cx, self.store, instance, cx.now().since(since)) {
            *state = State::Refused(*search, Witness::new(instance, member));
        }
    }

    /// Asks one of the witnesses to look for this node's session, unless the store can't have written the session since the last time.
    fn ask_witness(&mut self, cx: &mut Context, witnesses: &[InstanceId]) {
        let Some(search) = self.state.status.other_server.state.search_mut() else { return };
        let active = Vec::from_iter(witnesses.iter().filter_map(|witness| cx.membership().identity_of(*witness)));
        if search.is_worth_asking && !active.is_empty() {
            search.is_worth_asking = false;
            let chosen = (cx.fraction() * active.len() as f64) as usize;
            cx.send_scoped(active[chosen], self.table.scope(), ScopeMessage::FindSession);
        }
    }

    fn end_search(&mut self, cx: &mut Context) {
        self.state.status.other_server.state = State::Committing(None);
        self.check_lease(cx);
    }

    /// Takes the proof that a witness has sent. Returns whether this node has only waited for that to settle.
    pub(crate) fn handle_session_found(&mut self, cx: &mut Context) -> bool {
        store_only!();
        let Some(search) = self.state.status.other_server.state.search_mut() else { return false };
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
        if self.state.status.other_server.state.lacks_proof() {
            self.state.status.other_server.note_session_request();
            self.seek_proof(cx, self.sync.is_settled());
        } else if self.sync.is_settled() {
            self.watch_missing(cx);
            self.review_yielding(cx);
        }
    }

    /// Watches the first of the witnesses whose sessions are missing. One is enough for the report.
    fn watch_missing(&mut self, cx: &Context) {
        let now = cx.now();
        let State::Committing(missing) = &mut self.state.status.other_server.state else { return };
        let with_session = OrdSet::from_iter(self.store.lease.sessions().map(|session| session.instance));
        let first = first_of(other_witnesses(self.roster).filter(|(instance, _)| !with_session.contains(instance)));
        // After a gap in this node's renewals, nothing is known of the time in between.
        let earlier = missing.take().filter(|earlier| now.since(earlier.last_checked) < MISSING_MIN);
        let Some((instance, member)) = first else { return };
        let watched = earlier.filter(|earlier| earlier.witness.instance == instance);
        let lasted = watched.map_or(Duration::ZERO, |watched| watched.lasted_by_now(cx));
        *missing = Some(Missing { witness: Witness::new(instance, member), lasted, last_checked: now });
    }

    /// Stops committing if the first witness is on another server, and goes on when this node sees the first witness renew.
    fn review_yielding(&mut self, cx: &Context) {
        let servers = &mut self.state.status.other_server;
        let Some((first, _)) = first_of(self.roster.iter().filter(|(_, member)| is_witness(member))) else { return };
        if matches!(servers.state, State::Yielding(_)) {
            if self.store.lease.last_renewal_of(first) == Some(cx.now()) {
                servers.state = State::Committing(None);
            }
        } else if let Some(witness) = servers.missing_witness(cx)
            && witness.instance == first
            && cx.obeys(Rule::OtherServersYield)
        {
            servers.state = State::Yielding(witness.clone());
        }
    }
}
