//! A queue of loads or saves that is fair by bytes, between kinds and between sizes.
//!
//! In a single line, a takeover of many large states would time out the first calls to all other children. So each kind and size has a line
//! of its own, called a *flow*, and the flow that has been served the fewest bytes goes next (T4).
//!
//! - **T4** Queued loads and saves are served fairly by bytes, between kinds and sizes. Large ones have two requests of their own: saves
//!   above 80 KiB, and loads whose state the store has left out of its first answer. Without this rule, a takeover of large states times
//!   out the first calls to all other children. See `leaves_out` in `src/proto/store.rs`.

use std::collections::VecDeque;

use super::Pending;
use crate::spec::Kind;

/// What a load or save costs beside its bytes. Without it, a flow of loads, which have no size yet, would never use up its turn.
const REQUEST_BYTES: usize = 1_024;

/// The requests of one kind whose sizes are within a factor of four, in order of arrival. It is never empty.
#[derive(Debug)]
struct Flow {
    kind: Option<Kind>,
    size_class: u32,
    /// How many bytes have been taken from it. The flow with the fewest goes next.
    served: u64,
    waiting: VecDeque<Pending>,
}

/// The flows that have requests waiting.
#[derive(Debug, Default)]
pub(super) struct Queue(Vec<Flow>);

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Pending> {
        self.0.iter().flat_map(|flow| &flow.waiting)
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Pending> + use<> {
        std::mem::take(&mut self.0).into_iter().flat_map(|flow| flow.waiting)
    }

    pub(super) fn push_back(&mut self, pending: Pending) {
        self.flow_of(&pending).push_back(pending);
    }

    pub(super) fn push_front(&mut self, pending: Pending) {
        self.flow_of(&pending).push_front(pending);
    }

    /// Returns the line in which a request waits, and creates it if needed. The caller must add the request, because no flow may be empty.
    fn flow_of(&mut self, pending: &Pending) -> &mut VecDeque<Pending> {
        let size_class = (pending.bytes + REQUEST_BYTES).ilog2() / 2;
        let at = self.0.iter().position(|flow| flow.size_class == size_class && flow.kind == pending.kind);
        if let Some(at) = at {
            return &mut self.0[at].waiting;
        }

        let at = self.0.len();
        // A new flow begins level with the one that is next. Beginning at 0, it would have the queue to itself until it had caught up.
        let served = self.0.iter().map(|flow| flow.served).min().unwrap_or(0);
        self.0.push(Flow { kind: pending.kind.clone(), size_class, served, waiting: VecDeque::new() });
        &mut self.0[at].waiting
    }

    pub(super) fn pop(&mut self) -> Option<Pending> {
        let (at, flow) = self.0.iter_mut().enumerate().min_by_key(|(_, flow)| flow.served)?;
        let pending = flow.waiting.pop_front()?;
        flow.served += (pending.bytes + REQUEST_BYTES) as u64;
        if flow.waiting.is_empty() {
            self.0.remove(at);
        }
        Some(pending)
    }
}
