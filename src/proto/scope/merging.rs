//! Merges the chunks of a pull, in steps if they remove many records.
//!
//! The size of a chunk limits how many records it adds, but not how many it removes: an empty listing can cover a million children that
//! were terminated while this node was away. So such a span is split, and the rest of its chunk joins the scope's backlog.

use std::collections::VecDeque;

use super::Scope;
use super::sync::Chunk;
use crate::proto::context::Context;
use crate::proto::crdt::replica::Span;

/// Puts spans in front of the others, in their order.
fn prepend<K, V>(spans: &mut VecDeque<Span<K, V>>, parts: Vec<Span<K, V>>) {
    for part in parts.into_iter().rev() {
        spans.push_front(part);
    }
}

impl Scope {
    /// Merges as much of a chunk as one step allows. Once nothing is left of it, the pull goes on.
    pub(super) fn merge_chunk(&mut self, cx: &mut Context, mut chunk: Chunk) {
        let from = chunk.from;
        let is_valid = self.merge_step(cx, &mut chunk);
        if is_valid && !chunk.is_empty() {
            self.syncer().postpone_chunk(cx, chunk);
            self.schedule_backlog(cx);
        } else if is_valid && chunk.is_last {
            if self.syncer().finish_pull(cx) {
                self.settle(cx);
            }
            self.syncer().next_pull(cx);
        } else if is_valid {
            self.syncer().continue_pull(cx, from);
        }
        self.syncer().end_step(cx, from, is_valid);
    }

    /// Merges spans until the table has shrunk by a step. Stops and returns `false` at the first invalid one.
    fn merge_step(&mut self, cx: &mut Context, chunk: &mut Chunk) -> bool {
        let len_before = self.table.records_len() + self.table.owned_len();
        while len_before.saturating_sub(self.table.records_len() + self.table.owned_len()) < self.table.step_len() {
            let is_valid = if let Some(span) = chunk.desired.pop_front() {
                match self.table.parts_of_desired(&span) {
                    1 => self.writer().merge_span(cx, span),
                    parts => {
                        prepend(&mut chunk.desired, span.split(parts));
                        true
                    }
                }
            } else if let Some(span) = chunk.owned.pop_front() {
                match self.table.parts_of_owned(&span) {
                    1 => self.merge_owned_span(cx, span),
                    parts => {
                        prepend(&mut chunk.owned, span.split(parts));
                        true
                    }
                }
            } else {
                break;
            };
            if !is_valid {
                return false;
            }
        }
        true
    }
}
