//! The sets that are being applied on this node, and how a change of a set's revision record affects them. `api::apply` does the work.
//!
//! The revision of a set is stored in a record under the set's name. Before an apply changes anything, every settled member must have that
//! record. A member that has applied a lower revision acknowledges the record only when the applying node has all the writes of the lower
//! revision. So no write of a lower revision arrives after the higher one.

use std::time::Duration;

use super::recent_starts::{Acknowledgement, RecentStarts};
use crate::base::ordered::OrdMap;
use crate::error::ApplyError;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::{ChildKey, Desired, Record, Seen};
use crate::proto::scope::table::Table;
use crate::proto::{InstanceId, RequestId, ScopeId, Time, Wakeup};
use crate::spec::{Applied, ChildSet, Revision};

/// The progress of an apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Its revision is being sent to every settled member.
    Claim,
    /// Children that it does not list are terminated. The entries before this position remain to be checked.
    Terminate(Option<usize>),
    /// The listed children from this index on are started or updated.
    Start(usize),
    /// It only waits for the replies to its changes.
    Wait,
}

/// One apply in progress.
#[derive(Debug)]
pub(crate) struct Applying {
    /// `None` if the command was answered or cancelled.
    pub(crate) request: Option<RequestId>,
    pub(crate) set: ChildSet,
    /// The key of its revision record.
    pub(crate) mark: ChildKey,
    pub(crate) step: Step,
    pub(crate) unanswered: usize,
    pub(crate) applied: Applied,
    pub(crate) refusal: Option<ApplyError>,
    /// The children that it has started.
    pub(crate) started: Vec<ChildKey>,
}

impl Applying {
    pub(crate) fn new(request: RequestId, set: ChildSet) -> Self {
        Applying {
            request: Some(request),
            mark: ChildKey::new(set.mark().clone()),
            set,
            step: Step::Claim,
            unanswered: 0,
            applied: Applied::default(),
            refusal: None,
            started: Vec::new(),
        }
    }

    /// Returns why the stored revision of the set rules this one out.
    pub(crate) fn conflict(&self, table: &Table) -> Option<ApplyError> {
        let stored = table.record(&self.mark)?.revision()?;
        let mine = self.set.revision();
        match stored.number {
            higher if higher > mine.number => Some(ApplyError::Outdated { revision: higher }),
            same if same == mine.number && stored.digest != mine.digest => {
                Some(ApplyError::SameRevision { revision: same })
            }
            _ => None,
        }
    }

    /// Makes no further changes.
    pub(crate) fn stop(&mut self, refusal: ApplyError) {
        self.refusal.get_or_insert(refusal);
        self.step = Step::Wait;
    }
}

/// The applies that are in progress on this node or have just ended, and the revisions that it has to write again.
#[derive(Debug, Default)]
pub(crate) struct Sets {
    applying: OrdMap<u32, Applying>,
    recent: OrdMap<u32, RecentStarts>,
    /// Revisions that have lost against lower ones from the other side of a partition. They are written again.
    losers: Vec<(ChildKey, Revision)>,
    /// When the next turn is due, or the last one was.
    next_turn: Time,
}

impl Sets {
    /// The applies in progress, by the id of their subcommands.
    pub(crate) fn applying(&mut self) -> &mut OrdMap<u32, Applying> {
        &mut self.applying
    }

    /// The starts of the applies that have just ended, by the id of their subcommands.
    pub(crate) fn recent(&mut self) -> &mut OrdMap<u32, RecentStarts> {
        &mut self.recent
    }

    /// Whether the subcommands with this id belong to an apply.
    pub(crate) fn has_subcommands(&self, id: u32) -> bool {
        self.applying.contains_key(&id) || self.recent.contains_key(&id)
    }

    pub(crate) fn take_losers(&mut self) -> Vec<(ChildKey, Revision)> {
        std::mem::take(&mut self.losers)
    }

    /// Schedules the next turn, after any other pending input.
    pub(crate) fn schedule(&mut self, cx: &mut Context, scope: ScopeId) {
        // A timer for the present moment would fire before any other input is handled.
        const SOON: Duration = Duration::from_nanos(1);
        let is_scheduled = self.next_turn > cx.now();
        self.next_turn = cx.now() + SOON;
        if !is_scheduled {
            cx.set_scope_timer(scope, SOON, Wakeup::Call, ScopeTimer::Apply);
        }
    }

    /// Handles a record that has lost against the stored one. If it is a higher revision, it will be written again.
    pub(super) fn note_loser(&mut self, cx: &mut Context, table: &Table, key: &ChildKey, loser: &Record<Desired>) {
        if let Some(stored) = table.record(key).and_then(Record::revision)
            && let Some(loser) = loser.revision().filter(|loser| loser.number > stored.number)
        {
            self.losers.push((key.clone(), loser));
            self.schedule(cx, table.scope());
        }
    }

    /// Stops the applies that a new revision record has overtaken.
    pub(super) fn record_changed(
        &mut self,
        cx: &mut Context,
        table: &Table,
        key: &ChildKey,
        old: Option<&Record<Desired>>,
    ) {
        if let Some(old) = old {
            self.note_loser(cx, table, key, old);
        }
        let mut is_any = false;
        for applying in
            self.applying.values_mut().filter(|applying| applying.mark == *key && applying.step != Step::Claim)
        {
            if let Some(refusal) = applying.conflict(table) {
                applying.stop(refusal);
                is_any = true;
            }
        }
        if is_any {
            self.schedule(cx, table.scope());
        }
    }

    /// Decides whether to acknowledge a record that a member has sent. A revision has to wait while this node is finishing a lower one, has
    /// to write a higher one again, or has started children that the member may lack.
    pub(crate) fn acknowledgement(
        &mut self,
        cx: &mut Context,
        table: &Table,
        member: InstanceId,
        key: &ChildKey,
    ) -> Acknowledgement {
        let is_ending =
            |applying: &Applying| applying.mark == *key && applying.step == Step::Wait && applying.refusal.is_some();
        let is_busy = self.losers.iter().any(|(mark, _)| mark == key) || self.applying.values().any(is_ending);
        let mut acknowledgement = if is_busy { Acknowledgement::Withheld } else { Acknowledgement::Due };
        for recent in self.recent.values_mut() {
            let for_these_starts = recent.acknowledgement(table, member, key);
            acknowledgement = acknowledgement.max(for_these_starts);
        }
        self.schedule_resends(cx, table);
        acknowledgement
    }

    /// Takes the versions that a pull has shown a member to have seen.
    pub(crate) fn note_seen(&mut self, cx: &mut Context, table: &Table, member: InstanceId, seen: &Seen) {
        for recent in self.recent.values_mut() {
            recent.note_seen(member, seen);
        }
        self.schedule_resends(cx, table);
    }

    fn schedule_resends(&mut self, cx: &mut Context, table: &Table) {
        if self.recent.values().any(RecentStarts::is_resending) {
            self.schedule(cx, table.scope());
        }
    }
}
