//! Decides whether this node may use its store and settle, and reports the status of the store.
//!
//! Two databases in one scope would grant each lock twice. So members publish the id of their store, and a node whose id is not that of the
//! member that settled first stops using its own (M3). Two clusters on one database are prevented too: a node does not settle alone while
//! the store has the live session of a node that it should join (M2).
//!
//! - **M1** A session has its node's name and address. Nodes visit those that are not members as they visit seeds. Without this rule, a
//!   cluster needs a seed list. See `handle_store_seeds` in `src/proto/joining.rs`.
//! - **M2** A node does not settle alone while it can't reach a node that has settled or has an older session, and whose session is renewed
//!   or has been watched for less than 2.5 s. If its own renewals were interrupted, the node waits for such a live node until the store has
//!   worked for that node's whole lease, even if the session is gone. Without this rule, the node forms a second cluster. See `awaited` in
//!   `src/proto/scope/store_client/lease.rs`.
//! - **M3** Members publish the id of their store. A node whose id is not that of the member that settled first does not settle, and stops
//!   using its store. Without this rule, two databases each grant the same lock.
//! - **M4** A node whose store connects lazily publishes an unknown id, and sends only `Operation::Identify` until it knows the id. It may
//!   settle by pulling from a member meanwhile. If the id then differs from that member's, it never uses its store. Without this rule, a
//!   node can't join during an outage, or writes the cluster's records into another database.

use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use super::other_server::OtherServer;
use super::{Durability, DurabilityState, loopback};
use crate::base::store_gate::store_only;
use crate::config::key::HOW_TO_MAKE;
use crate::error::{StoreError, Unavailable};
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::scope::store_client::unexpected;
use crate::proto::store::{Answer, ID_UNKNOWN};
use crate::proto::{Rule, Time};
use crate::status::{Event, StoreStatus};

/// Failures are reported once they have lasted this long. A single broken connection is not worth a warning.
const FAILING_MIN: Duration = Duration::from_secs(1);
/// How long commands wait for a node whose store keeps it from settling.
const BLOCKED_MAX: Duration = Duration::from_secs(30);
/// How long an unreachable node must go on renewing before loopback is blamed. A process that this one replaces may be about to end.
const OVERLAP_MAX: Duration = Duration::from_millis(2_500);

/// What this node has concluded about its store from the members, and the status that it has reported.
#[derive(Debug)]
pub(super) struct Status {
    /// The id of this node's store, or [`ID_UNKNOWN`] until that has been reached.
    id: u64,
    /// While the id is unknown, a settled member and the id of its store. This node may settle with that member's children, so its own
    /// store must turn out to be the same (M4).
    trusted: Option<(Arc<str>, u64)>,
    /// How many other members say that their loads and saves fail.
    failing_others: usize,
    /// How many kinds this node has published as using the store.
    published_kinds: usize,
    /// A member that has the scope's store, if this node has another one.
    other_store: Option<Arc<str>>,
    /// Whether `other_store` stays when that member has gone. This node may have pulled records from it, which must never reach its own
    /// store.
    is_final: bool,
    pub(super) other_server: OtherServer,
    /// The error for commands, while the store has this scope only for another cluster.
    other_cluster: Option<Unavailable>,
    /// A member without a store.
    without: Option<Arc<str>>,
    /// Whether this is the member that compares its children with the store's.
    compares: bool,
    /// Whether another member stays that could compare them, so that this one need not before it leaves (D7).
    has_successor: bool,
    /// The comparison that a cold start waits for.
    cold_start: Option<u64>,
    reported: StoreStatus,
    /// Since when the status has been of this variant.
    reported_at: Time,
    /// Whether the last event has named a timeout, whose cause may be found later.
    lacks_cause: bool,
    /// Whether a loopback address keeps this node from a cluster that is still running.
    is_loopback_at_fault: bool,
}

impl Status {
    pub(super) fn new(id: u64) -> Self {
        Status {
            id,
            trusted: None,
            failing_others: 0,
            published_kinds: 0,
            other_store: None,
            is_final: false,
            other_server: OtherServer::new(),
            other_cluster: None,
            without: None,
            compares: false,
            has_successor: false,
            cold_start: None,
            reported: StoreStatus::Starting,
            reported_at: Time::ZERO,
            lacks_cause: false,
            is_loopback_at_fault: false,
        }
    }

    pub(super) fn knows_id(&self) -> bool {
        self.id != ID_UNKNOWN
    }

    /// Returns why this node must not read or commit anything.
    pub(super) fn refusal(&self) -> Option<&'static StoreError> {
        let other_server = self.other_server.yields_to().map(|_| &StoreError::OtherServer);
        self.other_store.as_ref().map(|_| &StoreError::OtherStore).or(other_server)
    }

    /// Whether this node may have a session. On another server it keeps its session, because only renewals show when that is over.
    pub(super) fn may_renew(&self) -> bool {
        self.other_store.is_none()
    }

    /// Notes whether the store has refused a request of the session because of the cluster's name (M7).
    pub(super) fn note_cluster_check(&mut self, result: &Result<Answer, StoreError>) {
        match result {
            Ok(_) => self.other_cluster = None,
            Err(StoreError::OtherCluster { own, other }) if self.other_cluster.is_none() => {
                // The error is `Copy`, so its names are leaked. That happens once, because a check that has passed is not repeated.
                let [own, other] = [own, other].map(|name| &*name.to_string().leak());
                self.other_cluster = Some(Unavailable::OtherCluster { own, other });
            }
            Err(_) => {}
        }
    }

    /// Whether all members have a store, so that every change goes into some journal.
    pub(super) fn is_shared_by_all(&self) -> bool {
        self.without.is_none()
    }

    pub(super) fn compares(&self) -> bool {
        self.compares
    }

    pub(super) fn has_successor(&self) -> bool {
        self.has_successor
    }
}

impl DurabilityState {
    pub(crate) fn status(&self) -> &StoreStatus {
        &self.status.reported
    }

    /// Returns the error for commands, if they should no longer wait for the store to let this node settle.
    pub(crate) fn unavailable(&self, cx: &Context) -> Option<Unavailable> {
        let status = &self.status;
        let other_server = status.other_server.yields_to().map(|_| Unavailable::OtherServer);
        if let Some(error) = status.other_cluster.or(other_server) {
            return Some(error);
        }
        let has_waited = status.reported != StoreStatus::Starting && cx.now().since(status.reported_at) >= BLOCKED_MAX;
        if !status.is_loopback_at_fault {
            return has_waited.then_some(Unavailable::Store);
        }
        // A node with a routable address may belong to the deploy that corrects the mistake, and one with members may settle through them.
        let is_isolated = loopback::is_local_only(cx) && cx.membership().active().is_empty();
        (has_waited || is_isolated).then_some(Unavailable::Loopback)
    }
}

impl Durability<'_> {
    pub(crate) fn members_changed(&mut self, cx: &mut Context) {
        store_only!();
        self.read_roster(cx);
        self.state.backfill.note_members(cx, self.roster);
        // A member that has gone may have taken unwritten changes with it.
        self.state.comparisons.is_suspicious = true;
        // If another member begins to fail, the database may be at fault. That member takes this node for healthy unless it says otherwise,
        // and would pass its children on. So this node probes (F1).
        let failing = self.roster.others().filter(|(_, member)| member.is_store_failing()).count();
        let failing_before = std::mem::replace(&mut self.state.status.failing_others, failing);
        if failing > failing_before {
            self.store.saves.health.probe_at(cx.now());
        }
        self.runner().review_store(cx);
        self.report_status(cx);
    }

    /// Takes the id of a store that had not been reached when this node joined the scope (M3).
    pub(super) fn handle_identity(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let channel = &mut self.store.lease.channel;
        let status = &mut self.state.status;
        let sent = channel.in_flight().map_or(cx.now(), |request| request.sent);
        status.note_cluster_check(&result);
        let id = result.and_then(|answer| match answer {
            Answer::Identity(id) if id != ID_UNKNOWN => Ok(id),
            _ => Err(unexpected()),
        });
        let Some((_, id)) = channel.finish(cx, id) else {
            // Loads and saves are not sent before the id is known, so this failure counts as a failure of loads and saves.
            let findings = self.store.saves.note_blocked(cx, sent, &channel.error(cx.now()));
            self.runner().handle_findings(cx, findings);
            return;
        };

        self.store.saves.note_unblocked(cx);
        status.id = id;
        match status.trusted.take() {
            // This node has the wrong store. It does not publish that id: it may by now be the member that settled first, and all others
            // would then stop using the right store.
            Some((node, trusted)) if trusted != id && cx.obeys(Rule::OneStorePerScope) => {
                status.other_store = Some(node);
                status.is_final = true;
            }
            _ => self.roster.change_store(cx, self.table, |store| store.id = id),
        }
    }

    /// Publishes the kinds of which a run has loaded here, if there is a new one.
    pub(super) fn publish_loading_kinds(&mut self, cx: &mut Context) {
        let kinds = &self.store.loading_kinds;
        let published = std::mem::replace(&mut self.state.status.published_kinds, kinds.len());
        if published < kinds.len() {
            self.roster.publish_loading(cx, self.table, kinds);
        }
    }

    /// Updates what follows from the members' records: whose store counts, who lacks one, and who compares.
    fn read_roster(&mut self, cx: &Context) {
        let status = &mut self.state.status;
        let is_settled = self.sync.is_settled();
        let present = self.roster.iter().filter(|(_, member)| !member.record.left);
        let with_store =
            present.clone().filter_map(|(instance, member)| Some((instance, member, member.record.store?)));
        let with_store = with_store.filter(|(.., store)| store.id != ID_UNKNOWN);
        let settled = with_store.clone().filter(|(_, member, _)| member.record.settled);

        // The store of the member that settled first is the scope's. Until one has settled, any disagreement stops all nodes.
        let first = settled.clone().min_by_key(|(instance, member, _)| (member.record.joined, *instance));
        let other = first.or_else(|| with_store.clone().find(|(.., store)| store.id != status.id));
        let other = other.filter(|(.., store)| store.id != status.id && cx.obeys(Rule::OneStorePerScope));
        if !status.knows_id() {
            if status.trusted.is_none() {
                status.trusted = first.map(|(_, member, store)| (member.record.name.clone(), store.id));
            }
        } else if !status.is_final {
            status.other_store = other.map(|(_, member, _)| member.record.name.clone());
            status.is_final = other.is_some() && first.is_some() && !is_settled;
        }

        let without = present.filter(|(_, member)| member.record.store.is_none());
        status.without = without.map(|(_, member)| &member.record.name).min().cloned();

        // Of the settled members that can use this store, the one with the lowest instance compares.
        let able = settled.filter(|(.., store)| store.id == status.id && store.has_lease);
        status.has_successor =
            able.clone().any(|(instance, member, _)| instance != self.table.me() && !member.is_leaving());
        status.compares = able.map(|(instance, ..)| instance).min() == Some(self.table.me());
    }

    /// Whether this node may settle with the state of another member.
    pub(crate) fn may_settle(&mut self, cx: &mut Context) -> bool {
        self.members_changed(cx);
        self.state.status.other_store.is_none()
            && self.state.status.other_cluster.is_none()
            && !self.is_held_for_proof(cx)
    }

    /// Whether this node may begin a cluster. It first reads the children from the store.
    pub(crate) fn may_settle_alone(&mut self, cx: &mut Context) -> bool {
        let may_settle = self.may_settle(cx);
        let status = &mut self.state.status;
        let lease = &self.store.lease;
        // A live session may belong to a cluster that this node has not reached yet, and settling would start a second one.
        let is_awaiting = lease.awaited(cx).is_some() && cx.obeys(Rule::LiveClusterIsAwaited);
        if !may_settle || is_awaiting || !lease.is_fresh(cx.now()) {
            // The store may change while this node waits, so it reads the children again when it may go on.
            status.cold_start = None;
            return false;
        }

        if cx.lacks(Rule::ColdStartLoads) {
            return true;
        }
        // After a full stop only the store knows the children. Without this comparison they would be missing (D5).
        let comparisons = &mut self.state.comparisons;
        let loading = *status.cold_start.get_or_insert_with(|| comparisons.request());
        comparisons.has_finished(loading)
    }

    /// Returns the error with which requests of any sort have kept failing, if there is one.
    fn lasting_failure(&self, now: Time) -> Option<&StoreError> {
        // The notices are read so seldom that their failures would come and go.
        let channels = self.channels().filter(|channel| !std::ptr::eq(*channel, &self.store.notices.channel));
        let of_channels = channels.filter_map(|channel| channel.failing_for(now, FAILING_MIN));
        let of_saves = self.store.saves.health.failing().map(|(error, _)| error);
        // Any error but a timeout is preferred. It names a cause, which is probably that of the timeouts too.
        of_channels.chain(of_saves).min_by_key(|error| **error == StoreError::Timeout)
    }

    /// Returns the first status that applies, with faults before the normal stages of a start or a deploy.
    fn current_status(&self, cx: &Context) -> StoreStatus {
        let status = &self.state.status;
        if let Some(node) = &status.other_store {
            return StoreStatus::OtherStore { node: node.clone() };
        }
        if let Some(node) = status.other_server.yields_to() {
            return StoreStatus::OtherServer { node: node.clone() };
        }
        if let Some(error) = self.lasting_failure(cx.now()) {
            return StoreStatus::Failing(error.clone());
        }
        if let Some(node) = status.other_server.missing_member(cx) {
            return StoreStatus::OtherServer { node: node.clone() };
        }
        if !self.sync.is_settled() {
            // A session that may still turn out to be a dead node's is normal after a full stop, and is not reported.
            return match self.store.lease.awaited(cx) {
                Some((session, true)) => {
                    StoreStatus::ClusterUnreachable { node: session.name.clone(), addr: session.addr }
                }
                Some((_, false)) | None => StoreStatus::Starting,
            };
        }
        if let Some(without) = &status.without {
            return StoreStatus::Partial { without: without.clone() };
        }
        if self.state.backfill.is_pending() { StoreStatus::Backfilling } else { StoreStatus::Durable }
    }

    /// Publishes whether loads and saves work, and updates the status. It emits an event only if the status is of another variant than
    /// before, or names the cause of what was reported as a timeout.
    pub(super) fn report_status(&mut self, cx: &mut Context) {
        let is_failing = self.store.saves.health.failing().is_some() || self.runner.fitness.is_unfit_for_store();
        self.roster.change_store(cx, self.table, |store| store.is_failing = is_failing);

        let new = self.current_status(cx);
        let status = &mut self.state.status;
        let is_other_kind = discriminant(&new) != discriminant(&status.reported);
        let is_timeout = new == StoreStatus::Failing(StoreError::Timeout);
        if is_other_kind {
            status.reported_at = cx.now();
        }
        if is_other_kind || (status.lacks_cause && !is_timeout) {
            status.lacks_cause = is_timeout;
            cx.event(self.table.scope(), Event::Store(new.clone()));
        }
        status.reported = new;
        self.check_loopback(cx);
    }

    /// Finds out whether a loopback address makes the cluster unreachable, and logs the remedy once.
    fn check_loopback(&mut self, cx: &Context) {
        let status = &mut self.state.status;
        let was_at_fault = std::mem::take(&mut status.is_loopback_at_fault);
        if !matches!(status.reported, StoreStatus::ClusterUnreachable { .. }) {
            return;
        }
        let mut awaited = self.store.lease.still_awaited(cx, status.reported_at + OVERLAP_MAX);
        let Some(other) = awaited.find(|session| loopback::separates(cx, session.addr)) else { return };
        status.is_loopback_at_fault = true;
        if !was_at_fault {
            line!(
                SCOPE,
                [scope = self.table.scope_name(), own = cx.me().addr, other = other.addr],
                warn!(
                    scope = &*scope, %own, %other, make_key = HOW_TO_MAKE,
                    "replicas on different hosts can't meet on loopback; give each HAULOUT_BIND=0.0.0.0:7946 and the same \
                     HAULOUT_SECURITY_KEYS"
                )
            );
        }
    }
}
