//! Decides from the members and the sessions whether this node may use its store and settle (M2, M3), and reports the status.

use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use super::{Durability, DurabilityState};
use crate::error::StoreError;
use crate::proto::context::Context;
use crate::proto::{Rule, Time};
use crate::status::{Event, StoreStatus};

/// Failures are reported once they have lasted this long. A single broken connection is not worth a warning.
const FAILING_MIN: Duration = Duration::from_secs(1);
/// How long commands wait for a node whose store keeps it from settling.
const BLOCKED_MAX: Duration = Duration::from_secs(30);

/// See the module.
#[derive(Debug)]
pub(super) struct Status {
    id: u64,
    /// A member whose store is the scope's and not this node's.
    other: Option<Arc<str>>,
    /// Whether that stays so when the member has gone. This node has pulled records from it, which must never reach its own store.
    is_final: bool,
    /// A member without a store.
    without: Option<Arc<str>>,
    /// Whether this is the member that compares its children with the store's.
    compares: bool,
    /// Whether another member stays that could do so.
    has_successor: bool,
    /// The comparison that a cold start waits for.
    loading: Option<u64>,
    reported: StoreStatus,
    reported_at: Time,
}

impl Status {
    pub(super) fn new(id: u64) -> Self {
        let (reported, reported_at) = (StoreStatus::Starting, Time::ZERO);
        Status {
            id,
            other: None,
            is_final: false,
            without: None,
            compares: false,
            has_successor: false,
            loading: None,
            reported,
            reported_at,
        }
    }

    /// Returns why this node must not use its store.
    pub(super) fn refusal(&self) -> Option<&'static StoreError> {
        self.other.as_ref().map(|_| &StoreError::OtherStore)
    }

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

    /// Whether the store has been in trouble for so long that commands should not wait for this node to settle.
    pub(crate) fn is_blocked(&self, now: Time) -> bool {
        self.status.reported != StoreStatus::Starting && now.since(self.status.reported_at) >= BLOCKED_MAX
    }
}

impl Durability<'_> {
    pub(crate) fn members_changed(&mut self, cx: &mut Context) {
        self.read_roster(cx);
        self.state.backfill.note_members(cx, self.roster);
        self.state.comparisons.is_suspicious = true;
        self.report_status(cx);
    }

    fn read_roster(&mut self, cx: &Context) {
        let (status, is_settled) = (&mut self.state.status, self.sync.is_settled());
        let present = self.roster.iter().filter(|(_, member)| !member.record.left);
        let with_store = present.clone().filter_map(|(instance, member)| Some((instance, member, member.store?)));
        let settled = with_store.clone().filter(|(_, member, _)| member.record.settled);
        // The member that settled first decides. Until one has, any disagreement stops everybody.
        let first = settled.clone().min_by_key(|(instance, member, _)| (member.record.joined, *instance));
        let other = first.or_else(|| with_store.clone().find(|(.., store)| store.id != status.id));
        let other = other.filter(|(.., store)| store.id != status.id && !cx.rules.lacks(Rule::OneStorePerScope));
        if !status.is_final {
            status.other = other.map(|(_, member, _)| member.record.name.clone());
            status.is_final = other.is_some() && first.is_some() && !is_settled;
        }
        let without = present.filter(|(_, member)| member.store.is_none());
        status.without = without.map(|(_, member)| &member.record.name).min().cloned();
        let able = settled.filter(|(.., store)| store.id == status.id && store.has_lease);
        status.has_successor = able.clone().any(|(it, member, _)| it != self.table.me() && !member.is_leaving());
        status.compares = able.map(|(instance, ..)| instance).min() == Some(self.table.me());
    }

    /// Whether this node may settle with the state of another member.
    pub(crate) fn may_settle(&mut self, cx: &mut Context) -> bool {
        self.members_changed(cx);
        self.state.status.other.is_none()
    }

    /// Whether this node may begin a cluster. It first reads the children from the store.
    pub(crate) fn may_settle_alone(&mut self, cx: &mut Context) -> bool {
        let may_settle = self.may_settle(cx);
        let (status, lease) = (&mut self.state.status, &self.store.lease);
        let is_awaiting = lease.awaited(cx).is_some() && !cx.rules.lacks(Rule::LiveClusterIsAwaited);
        if !may_settle || is_awaiting || !lease.is_fresh(cx.now) {
            status.loading = None;
            return false;
        }
        let comparisons = &mut self.state.comparisons;
        cx.rules.lacks(Rule::ColdStartLoads) || {
            let loading = *status.loading.get_or_insert_with(|| comparisons.request());
            comparisons.has_finished(loading)
        }
    }

    fn current_status(&self, cx: &Context) -> StoreStatus {
        let status = &self.state.status;
        let failures = self.channels().filter_map(|channel| channel.failing(cx.now));
        let failure = failures.filter(|(since, _)| cx.now.since(*since) >= FAILING_MIN).map(|(_, error)| error).next();
        match (&status.other, failure, &status.without) {
            (Some(node), ..) => StoreStatus::OtherStore { node: node.clone() },
            (_, Some(error), _) => StoreStatus::Failing(error.clone()),
            _ if !self.sync.is_settled() => match self.store.lease.awaited(cx) {
                Some((session, true)) => {
                    StoreStatus::ClusterUnreachable { node: session.name.clone(), addr: session.addr }
                }
                Some((_, false)) | None => StoreStatus::Starting,
            },
            (.., Some(without)) => StoreStatus::Partial { without: without.clone() },
            (.., None) if self.state.backfill.is_pending() => StoreStatus::Backfilling,
            (.., None) => StoreStatus::Durable,
        }
    }

    /// Updates the status, and emits an event if it is of another kind than before.
    pub(super) fn report_status(&mut self, cx: &mut Context) {
        let new = self.current_status(cx);
        let status = &mut self.state.status;
        if discriminant(&new) != discriminant(&status.reported) {
            status.reported_at = cx.now;
            cx.event(self.table.scope(), Event::Store(new.clone()));
        }
        status.reported = new;
    }
}
