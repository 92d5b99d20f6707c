//! Asks other members for a child that this node does not know, before a command is answered with `NotFound`.

use std::sync::Arc;
use std::time::Duration;

use super::Api;
use crate::base::instance_set::InstanceSet;
use crate::error::{AdminError, TerminateError, Undelivered, UpdateError, WaitError};
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::scope::delivery::{Acks, Notice};
use crate::proto::scope::waiters::Lookup;
use crate::proto::wire::ScopeMessage;
use crate::proto::{Dot, InstanceId, Override, Reply, RequestId, Wakeup};
use crate::spec::{ChildSpec, Spec};

/// How many likely owners are asked in a large cluster, for a command that changes nothing.
const LIKELY_OWNERS: usize = 3;

/// One search in progress.
#[derive(Debug)]
pub(super) struct Search {
    request: RequestId,
    key: ChildKey,
    purpose: Purpose,
    acks: Acks,
}

/// The command that continues if the child is found.
#[derive(Debug)]
pub(super) enum Purpose {
    Terminate {
        replicated: usize,
    },
    Update {
        spec: Box<ChildSpec>,
        replicated: usize,
    },
    Override {
        change: Override,
        by: Arc<str>,
    },
    Wait,
    Lookup(Lookup),
    /// A lookup that starts the child on demand if it is not found. `expected` is the unmerged version that it looks for.
    Start {
        spec: Arc<Spec>,
        lookup: Lookup,
        expected: Option<Dot>,
    },
}

impl Purpose {
    fn is_change(&self) -> bool {
        matches!(self, Purpose::Terminate { .. } | Purpose::Update { .. } | Purpose::Override { .. })
    }

    fn not_found(&self) -> Reply {
        match self {
            Purpose::Terminate { .. } => Reply::Terminated(Err(TerminateError::NotFound)),
            Purpose::Update { .. } => Reply::Updated(Err(UpdateError::NotFound)),
            Purpose::Override { .. } => Reply::Overridden(Err(AdminError::NotFound)),
            Purpose::Wait => Reply::Running(Err(WaitError::NotFound)),
            Purpose::Lookup(_) | Purpose::Start { .. } => Reply::Found(Err(Undelivered::NotFound)),
        }
    }
}

impl Search {
    pub(super) fn request(&self) -> RequestId {
        self.request
    }

    /// Whether cancelling this command ends the search.
    pub(super) fn ends_with(&self, request: RequestId) -> bool {
        self.request == request && !self.purpose.is_change()
    }
}

impl Api<'_> {
    /// Begins a search. For a change every settled member is asked, because none may still hold the child after a `NotFound`.
    pub(super) fn search(&mut self, cx: &mut Context, request: RequestId, key: ChildKey, purpose: Purpose) {
        let mut pending: InstanceSet = if cx.is_small() {
            cx.membership().active().keys().copied().collect()
        } else if purpose.is_change() {
            self.roster.settled_others().collect()
        } else {
            self.owners().likely(&key, LIKELY_OWNERS).into_iter().collect()
        };
        if let Purpose::Start { expected: Some(version), .. } = purpose
            && let Some(writer) = cx.membership().identity_of(version.writer)
        {
            pending.insert(writer.instance);
        }

        if !pending.is_empty() {
            cx.count().finds += 1;
        }
        let token = self.delivery.next_token();
        self.state.searches.insert(token, Search { request, key, purpose, acks: Acks::new(cx.now(), pending) });
        self.retry_search(cx, token);
    }

    /// Asks the members that have not answered.
    pub(crate) fn retry_search(&mut self, cx: &mut Context, token: u64) {
        let Some(search) = self.state.searches.get_mut(&token) else { return };
        search.acks.prune(cx, self.delivery.silence(), true);
        if search.acks.is_complete() {
            self.end_search(cx, token);
            return;
        }

        let to = search.acks.next_try(cx, self.delivery.silence());
        cx.ask_all(to.into_iter(), self.table.scope(), &[ScopeMessage::Find(token, search.key.clone())]);
        let retry = search.acks.retry_delay(cx, Duration::ZERO, 0);
        cx.set_scope_timer(self.table.scope(), retry, Wakeup::Call, ScopeTimer::Search(token));
    }

    /// Handles a member's answer to a search.
    pub(crate) fn handle_found(
        &mut self,
        cx: &mut Context,
        from: InstanceId,
        token: u64,
        key: &ChildKey,
        record: Option<Record<Desired>>,
    ) {
        let Some(search) = self.state.searches.get_mut(&token).filter(|search| search.key == *key) else { return };
        search.acks.receive(from);
        let is_last = search.acks.is_complete();
        if let Some(record) = record {
            let Record { dot, birth, .. } = record;
            self.writer().merge(cx, key, record);
            if self.table.live(key).is_none() && self.handle_unmerged(cx, from, token, dot, birth) {
                return;
            }
        }
        if self.table.live(key).is_some() || is_last {
            self.end_search(cx, token);
        }
    }

    /// Handles a version that a member holds and this node can't merge. Returns `false` if that member's answer simply counts as "no".
    fn handle_unmerged(&mut self, cx: &mut Context, from: InstanceId, token: u64, dot: Dot, birth: u64) -> bool {
        let is_removed = self.table.has_seen(dot);
        let Some(search) = self.state.searches.get_mut(&token) else { return true };
        let notice = match search.purpose {
            Purpose::Wait | Purpose::Lookup(_) | Purpose::Start { .. } if is_removed => return false,
            // The child is gone only when its removal has reached that member too.
            _ if is_removed => Notice::Reply(search.request, Box::new(search.purpose.not_found())),
            Purpose::Terminate { replicated } => Notice::Terminated { request: search.request, replicated },
            // The open pull will bring the version.
            Purpose::Update { .. }
            | Purpose::Override { .. }
            | Purpose::Wait
            | Purpose::Lookup(_)
            | Purpose::Start { .. } => {
                search.acks.reject(from);
                return true;
            }
        };

        let Some(Search { request, key, .. }) = self.state.searches.remove(&token) else { return true };
        self.waiters.add(request, &key);
        self.writer().merge_removal(cx, &key, dot, birth);
        self.delivery().queue_removal(cx, &key, dot, [notice].into());
        true
    }

    fn end_search(&mut self, cx: &mut Context, token: u64) {
        let Some(Search { request, key, purpose, .. }) = self.state.searches.remove(&token) else { return };
        // This node may have permitted a start during the search.
        if let Purpose::Start { spec, lookup, expected } = &purpose
            && self.expected_version(&key).is_some_and(|version| Some(version) != *expected)
        {
            self.start_on_demand(cx, request, key, *lookup, spec);
            return;
        }

        self.state.unmerged.forget(&key);
        match purpose {
            Purpose::Start { spec, lookup, .. } if self.needs_start(&key, &spec) => {
                self.write_on_demand(cx, request, key, lookup, &spec)
            }
            _ if self.table.live(&key).is_none() => cx.reply(request, purpose.not_found()),
            Purpose::Terminate { replicated } => self.terminate_child(cx, request, key, replicated),
            Purpose::Update { spec, replicated } => self.update_child(cx, request, *spec, replicated),
            Purpose::Override { change, by } => self.override_child(cx, request, key, change, by),
            Purpose::Wait => self.wait_until_running(cx, request, key),
            Purpose::Lookup(lookup) | Purpose::Start { lookup, .. } => self.look_up(cx, request, key, lookup),
        }
    }
}
