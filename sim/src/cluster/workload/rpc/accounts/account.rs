//! One run of an account. It uses its [`Mailbox`] as the runtime does, with one request at a time, and handles further messages meanwhile.

use std::time::Duration;

use haulout::proto::store::mailbox::{Generation, Mailbox, StateChange};
use haulout::proto::store::messages::{Changes, Fetched, MessageId};
use haulout::proto::{ChildEvent, RunId, Time};
use haulout::{LoadError, SaveError};

use super::message_table::Rows;
use crate::checker::message_log::Books;

/// The delay before a failed load is repeated.
const LOAD_RETRY: Duration = Duration::from_millis(100);

/// A message that the run has taken.
pub(super) struct Credit {
    pub(super) generation: Generation,
    pub(super) id: MessageId,
    pub(super) index: usize,
    pub(super) cents: i64,
}

/// What becomes of a draft.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Intent {
    #[default]
    Save,
    Delete,
    Drop,
    Reload,
}

/// What the handlers have done since the last commit.
#[derive(Default)]
pub(super) struct Draft {
    pub(super) changes: Changes,
    pub(super) credits: Vec<Credit>,
    pub(super) intent: Intent,
    /// When it is to be committed.
    pub(super) due: Option<Time>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    LoadsAt(Time),
    Loading,
    Ready,
    Saving,
    Deleting,
    Ended,
}

/// A save that waits for its turn.
struct Queued {
    state: Option<Vec<u8>>,
    commit: Option<QueuedCommit>,
}

/// What a save commits besides its state.
struct QueuedCommit {
    generation: Generation,
    changes: Changes,
    change: StateChange,
}

/// What one run of an account holds in memory: its books, its mailbox, its uncommitted changes and its request to the store.
pub(super) struct Account {
    pub(super) run: RunId,
    pub(super) mailbox: Mailbox,
    pub(super) books: Books,
    pub(super) draft: Draft,
    pub(super) token: Option<u64>,
    /// `None` unless it keeps a table.
    pub(super) rows: Option<Rows>,
    /// When its current handler returns.
    pub(super) busy_until: Time,
    phase: Phase,
    is_fetching: bool,
    queued: Option<Queued>,
    /// The state that it has saved last, since it has loaded.
    saved: Option<Vec<u8>>,
    /// The messages that it keeps while it loads again.
    kept: Vec<Credit>,
}

impl Account {
    pub(super) fn new(run: RunId, mailbox: Mailbox, rows: Option<Rows>) -> Self {
        Account {
            run,
            mailbox,
            books: Books::default(),
            draft: Draft::default(),
            token: None,
            rows,
            busy_until: Time::ZERO,
            phase: Phase::LoadsAt(Time::ZERO),
            is_fetching: false,
            queued: None,
            saved: None,
            kept: Vec::new(),
        }
    }

    /// Whether it waits for its inbox.
    pub(super) fn is_reading(&self, now: Time) -> bool {
        matches!(self.phase, Phase::Ready | Phase::Saving)
            && self.draft.intent == Intent::Save
            && now >= self.busy_until
    }

    /// Whether it has loaded, and has nothing to commit.
    pub(super) fn is_at_rest(&self) -> bool {
        self.phase == Phase::Ready && self.draft.due.is_none() && self.queued.is_none() && !self.is_fetching
    }

    pub(super) fn end(&mut self) {
        self.phase = Phase::Ended;
        self.queued = None;
    }

    pub(super) fn apply(&mut self, credit: Credit) {
        self.books.cents += credit.cents;
        self.books.applied.push(credit.index);
        self.draft.credits.push(credit);
    }

    /// Returns the fetch that its inbox makes, if any.
    pub(super) fn poll_fetch(&mut self) -> Option<ChildEvent> {
        if self.phase != Phase::Ready || self.is_fetching {
            return None;
        }
        let fetch = self.mailbox.send_fetch()?;
        self.is_fetching = true;
        Some(ChildEvent::Commit(None, fetch))
    }

    /// Returns the load, save or commit that is due, if any.
    pub(super) fn poll_request(&mut self, now: Time, is_stopping: bool) -> Option<ChildEvent> {
        if self.phase == Phase::Ready && self.draft.due.is_some_and(|due| due <= now || is_stopping) {
            self.phase = self.build_commit().unwrap_or(Phase::LoadsAt(now));
        }
        if self.is_fetching {
            return None;
        }
        if matches!(self.phase, Phase::LoadsAt(at) if at <= now && !is_stopping) {
            self.phase = Phase::Loading;
            self.mailbox.begin_load();
            if let Some(rows) = &mut self.rows {
                rows.begin_load();
            }
            return Some(ChildEvent::Load);
        }

        let Queued { state, commit } = self.queued.take()?;
        let deletes = state.is_none();
        let state = state.map(Into::into);
        let exchange = match commit {
            Some(QueuedCommit { generation, changes, change }) => {
                Some(self.mailbox.send_commit(generation, changes, change, !is_stopping).expect("it has not loaded"))
            }
            None => self.mailbox.send_save(deletes, !is_stopping),
        };
        Some(match exchange {
            Some(exchange) => ChildEvent::Commit(state, exchange),
            None => ChildEvent::Save(state),
        })
    }

    /// Queues the draft, and returns the next phase. After an error, the run has to load.
    fn build_commit(&mut self) -> Result<Phase, SaveError> {
        let Draft { mut changes, credits, intent, .. } = std::mem::take(&mut self.draft);
        if intent == Intent::Reload {
            self.kept = credits;
            return Err(SaveError::NotLoaded);
        }

        let generation = self.mailbox.check_save()?;
        let deletes = intent == Intent::Delete;
        let books = if deletes { None } else { Some(&self.books) };
        changes.rows = match &mut self.rows {
            Some(rows) => rows.commit(books),
            None => None,
        };
        let is_open = !(credits.is_empty() && changes.is_empty());
        if is_open {
            self.mailbox.open_commit()?;
        }
        for credit in credits {
            if credit.generation != generation {
                return Err(SaveError::NotLoaded);
            }
            changes.done.insert(credit.id);
        }
        if deletes {
            changes.sends.retain(|send| send.content.alarm.is_none());
        }

        let state = (!deletes).then(|| self.books.encode());
        let before = std::mem::replace(&mut self.saved, state.clone());
        let commits = is_open && intent != Intent::Drop;
        let change = if deletes {
            StateChange::Delete
        } else if commits && before == state {
            StateChange::Keep
        } else {
            StateChange::Save
        };

        let commit = if commits {
            self.mailbox.await_commit(generation, &changes, change);
            Some(QueuedCommit { generation, changes, change })
        } else {
            self.mailbox.check_save()?;
            None
        };
        let state = if change == StateChange::Save { state } else { None };
        self.queued = Some(Queued { state, commit });
        if deletes {
            self.books = Books::default();
        }
        Ok(if deletes { Phase::Deleting } else { Phase::Saving })
    }

    /// Handles the result of a load. Returns when the run continues.
    pub(super) fn handle_loaded(&mut self, now: Time, result: Result<(u64, Books), LoadError>) -> Time {
        match result {
            Ok((token, books)) => {
                self.mailbox.set_token(token);
                self.mailbox.end_load(true);
                self.saved = None;
                if let Some(rows) = &mut self.rows {
                    rows.end_load(&books);
                }
                self.token = Some(token);
                self.books = books;
                self.phase = Phase::Ready;
                self.draft.due = (!self.kept.is_empty()).then_some(now);
                for credit in std::mem::take(&mut self.kept) {
                    self.apply(credit);
                }
                return now;
            }
            Err(LoadError::Store(_)) => self.phase = Phase::LoadsAt(now + LOAD_RETRY),
            Err(_) => self.end(),
        }
        now + LOAD_RETRY
    }

    /// Handles the result of a save, commit or fetch.
    pub(super) fn handle_saved(&mut self, now: Time, result: Result<Fetched, SaveError>) {
        let is_saved = result.is_ok();
        self.mailbox.handle_result(result.ok());
        let was_fetch = std::mem::take(&mut self.is_fetching);
        if was_fetch || self.phase == Phase::Ended {
            return;
        }

        if is_saved {
            if let Some(rows) = &mut self.rows {
                rows.confirm();
            }
            self.phase = Phase::Ready;
        } else {
            self.phase = Phase::LoadsAt(now);
            self.draft = Draft::default();
        }
    }
}
