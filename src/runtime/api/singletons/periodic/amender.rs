//! Dismisses the ticks and cancels the manual runs of a job that is suspended or terminated, and so has no run that could do that.

use std::sync::Arc;
use std::time::SystemTime;

use tokio::sync::mpsc;

use super::ticks::Ticks;
use super::{Job, copies};
use crate::Epoch;
use crate::admin::Condition;
use crate::base::ordered::OrdMap;
use crate::proto::{Node, ScopeId};
use crate::runtime::child::kinds::guarded;
use crate::runtime::child::state::state_codec;
use crate::runtime::job_orders::{Amendment, JobChange, Order, Ordered};
use crate::runtime::observe::jobs::Source;
use crate::runtime::rpc::Dispatcher;
use crate::runtime::store::{DeleteStateError, SavedStates};
use crate::spec::ChildId;

pub(super) struct Amender<'a> {
    pub(super) dispatcher: &'a Dispatcher,
    pub(super) scope: ScopeId,
    pub(super) jobs: &'a OrdMap<ChildId, Arc<Job>>,
    pub(super) states: Option<&'a SavedStates>,
}

/// Whether a job has no run, and gets none until an operator asks for that.
fn is_stopped(node: &Node, scope: ScopeId, id: &ChildId) -> bool {
    if node.store_objection(scope).is_some() {
        return false;
    }
    match node.explanation(scope, id) {
        Some(Some(explanation)) => explanation.child.condition == Condition::Suspended,
        Some(None) => true,
        None => false,
    }
}

impl Amender<'_> {
    pub(super) async fn serve(&self, mut orders: mpsc::Receiver<Order>) {
        while let Some(Order { id, change, receipt }) = orders.recv().await {
            if let JobChange::Amend(amendment) = change
                && !receipt.is_closed()
            {
                _ = receipt.send(self.amend(&id, amendment).await);
            }
        }
    }

    async fn is_stopped(&self, id: &ChildId) -> bool {
        let scope = self.scope;
        let id = id.clone();
        self.dispatcher.read(move |node| is_stopped(node, scope, &id)).await.unwrap_or(false)
    }

    async fn amend(&self, id: &ChildId, amendment: Amendment) -> Result<Ordered, String> {
        let found = self.read(id).await?;
        // This is checked after the read, which may have taken long.
        if !self.is_stopped(id).await {
            return Ok(Ordered::NotHere);
        }
        let scope = self.scope;
        let Some((epoch, mut ticks)) = found else {
            // The job may have been deleted since this node has last seen its progress.
            let id = id.clone();
            self.dispatcher.tell_loop(move |access| access.with_jobs(scope, |jobs, _| jobs.forget_progress(&id)));
            return Ok(Ordered::Amended(0));
        };
        let now = self.dispatcher.in_loop(move |access| access.clocks(scope).store).await;
        let now = now.map_err(|error| error.to_string())?;

        // The last run may have handed over a state in which that attempt has ended. The amended state has to be ahead of that state.
        ticks.end_abandoned_attempt();
        let count = ticks.amend(amendment, now);
        if count > 0
            && let Some(copy) = copies::encode(id, epoch, &ticks)
        {
            match self.states {
                Some(states) => match states.put(id, copy.progress).await {
                    Ok(()) => {}
                    Err(DeleteStateError::Locked) => return Ok(Ordered::NotHere),
                    Err(_) => return Ok(Ordered::Unconfirmed),
                },
                None => self.dispatcher.tell_loop(move |access| access.with_jobs(scope, |jobs, _| jobs.hold(copy))),
            }
        }
        self.publish(id, ticks, now);
        Ok(Ordered::Amended(count))
    }

    /// Returns the progress of a job. Only a copy has an epoch.
    async fn read(&self, id: &ChildId) -> Result<Option<(Epoch, Ticks)>, String> {
        let Some(states) = self.states else {
            return Ok(copies::latest(copies::held_here(self.dispatcher, self.scope, id).await));
        };
        let state = states.get(id.as_bytes()).await;
        let state = state.map_err(|error| format!("the job's progress can't be read, so try again later: {error}"))?;
        let ticks = state.and_then(|state| state_codec::read(state.bytes()).ok());
        Ok(ticks.map(|ticks| (Epoch::default(), ticks)))
    }

    /// Replaces the progress that this node shows, even if another node has made the change.
    fn publish(&self, id: &ChildId, mut ticks: Ticks, now: SystemTime) {
        let Some(job) = self.jobs.get(id) else { return };
        if guarded(|| Ok(ticks.take_over(&job.schedule, now)?)).is_err() {
            return;
        }
        let progress = ticks.progress(&job.schedule);
        let scope = self.scope;
        let id = id.clone();
        self.dispatcher
            .tell_loop(move |access| access.with_jobs(scope, |jobs, _| jobs.note(&id, progress, Source::Amendment)));
    }
}
