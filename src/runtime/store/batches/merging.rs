//! Merges operations on single children or messages into one, and splits its answer again.

use crate::base::ordered::OrdSet;
use crate::error::StoreError;
use crate::proto::crdt::ChildKey;
use crate::proto::store::messages::{Commit, Committed};
use crate::proto::store::{ANSWER_BYTES_TARGET, Answer, Loaded, Operation, Save, Scale};
use crate::runtime::store::saved_states::unexpected_answer;

/// The most requests in one statement, and the size of their data at which it ends.
const COUNT_MAX: usize = 256;
const BYTES_TARGET: usize = 1 << 20;

/// Operations of one sort that are sent as one.
///
/// Each is a `Get`, `Save`, `Commit` or `Forget` for one child, a `Send` of one message, or a `Load` of the notice and then one child. All
/// loads share the notice and the instance of the first.
pub(super) struct Batch {
    operation: Operation,
    count: usize,
    bytes: usize,
    /// The children that it changes. A statement can change each only once.
    changed: OrdSet<ChildKey>,
}

impl Batch {
    pub(super) fn new(first: Operation) -> Self {
        let changed = changed_child(&first).into_iter().cloned().collect();
        Batch { count: 1, bytes: size(&first), changed, operation: first }
    }

    pub(super) fn is_full(&self, scale: Scale) -> bool {
        self.count >= scale.of(COUNT_MAX) || self.bytes >= scale.of(BYTES_TARGET)
    }

    /// Adds an operation if it can share the statement, and returns whether it has.
    pub(super) fn try_add(&mut self, other: &Operation) -> bool {
        let child = changed_child(other);
        if child.is_some_and(|child| self.changed.contains(child)) {
            return false;
        }
        match (&mut self.operation, other) {
            (Operation::Get(all), Operation::Get(more)) => all.extend_from_slice(more),
            (Operation::Load { loads, .. }, Operation::Load { loads: more, .. }) => loads.extend(more.last().cloned()),
            (Operation::Save(all), Operation::Save(more)) => all.extend_from_slice(more),
            (Operation::Commit(all), Operation::Commit(more)) => all.extend_from_slice(more),
            (Operation::Forget(all), Operation::Forget(more)) => all.extend_from_slice(more),
            (Operation::Send { messages, admission }, Operation::Send { messages: more, admission: needed })
                if admission == needed =>
            {
                messages.extend_from_slice(more);
            }
            _ => return false,
        }
        if let Some(child) = child {
            self.changed.insert(child.clone());
        }
        self.count += 1;
        self.bytes += size(other);
        true
    }

    pub(super) fn into_operation(self) -> Operation {
        self.operation
    }
}

fn changed_child(operation: &Operation) -> Option<&ChildKey> {
    match operation {
        Operation::Load { loads, .. } => loads.last().map(|load| &load.key),
        Operation::Save(saves) => saves.first().map(|save| &save.key),
        Operation::Commit(commits) => commits.first().map(|commit| &commit.save.key),
        Operation::Forget(slots) => slots.first().map(|(key, _)| key),
        _ => None,
    }
}

/// Returns the bytes of the data that an operation writes.
fn size(operation: &Operation) -> usize {
    let of_state = |save: &Save| save.state.as_ref().map_or(0, |state| state.len());
    let of_rows = |commit: &Commit| commit.exchange.changes.rows.as_ref().map_or(0, |rows| rows.size().1);
    match operation {
        Operation::Save(saves) => saves.iter().map(of_state).sum(),
        Operation::Commit(commits) => commits.iter().map(|commit| of_state(&commit.save) + of_rows(commit)).sum(),
        Operation::Send { messages, .. } => messages.iter().map(|message| message.body.len()).sum(),
        _ => 0,
    }
}

/// Returns the answer to each of the `count` operations of a batch, or `None` for one that the answer had no room for.
pub(super) fn split(answer: Answer, count: usize) -> Result<Vec<Option<Answer>>, StoreError> {
    let mut answers = Vec::with_capacity(count);
    match answer {
        Answer::Done => answers.resize(count, Some(Answer::Done)),
        Answer::Got(states) if !states.is_empty() => {
            answers.extend(states.into_iter().map(|state| Some(Answer::Got(vec![state]))));
            answers.resize(count, None);
        }
        Answer::Loaded(all) => answers = split_loaded(all),
        Answer::Saved(all) => answers.extend(all.into_iter().map(|saved| Some(Answer::Saved(vec![saved])))),
        Answer::SavedOrRejected(all) => answers.extend(all.into_iter().map(|result| Some(saved_or_rejected(result)))),
        Answer::Committed { now, results } => {
            answers.extend(results.into_iter().map(|result| Some(Answer::Committed { now, results: vec![result] })));
        }
        Answer::Sent { now, results } => {
            answers.extend(results.into_iter().map(|sent| Some(Answer::Sent { now, results: vec![sent] })));
        }
        _ => {}
    }
    if answers.len() == count { Ok(answers) } else { Err(unexpected_answer()) }
}

fn saved_or_rejected(result: Committed) -> Answer {
    if result.rejection.is_some() { Answer::SavedOrRejected(vec![result]) } else { Answer::Saved(vec![result.saved]) }
}

fn split_loaded(all: Vec<Loaded>) -> Vec<Option<Answer>> {
    let mut all = all.into_iter();
    let Some(notice) = all.next() else { return Vec::new() };
    let mut answers = Vec::new();
    let mut bytes = 0;
    for loaded in all {
        // A full answer reports the remaining loads as busy, which must not use up their attempts.
        if bytes > ANSWER_BYTES_TARGET && matches!(loaded, Loaded::Busy) {
            answers.push(None);
            continue;
        }
        if let Loaded::State(_, Some(state)) = &loaded {
            bytes += state.len();
        }
        answers.push(Some(Answer::Loaded(vec![notice.clone(), loaded])));
    }
    answers
}
