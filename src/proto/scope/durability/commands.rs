//! Makes a start, update, terminate, suspend or resume durable.
//!
//! A reply that a user has got must still be true after a full stop, and the store may know more about a child than this node does. So a
//! command goes through three stages (D2, D3):
//!
//! 1. It is *unread* until its child's row has been read from the store and merged.
//! 2. It is *deciding* while the API carries it out, as it would without a store. That happens as a subcommand, so that the reply comes
//!    back here.
//! 3. It is *uncommitted* until the store has confirmed the child. Then the user gets the reply.
//!
//! The start of a new child is written to the store before the second stage (`first_writes`). The report of a completed child waits for the store in the same way (D4).
//!
//! - **D2** A command first reads its child. The node raises its clock, drops its version if the store has removed it, and merges the row.
//!   It reads again if another version has arrived meanwhile, or if an open pull holds the row back. An apply compares all children
//!   instead. Without this rule, an acknowledged start loses to an older row, or is answered from a version that is over.
//! - **D3** After its read (D2), a command is decided and gossiped as without a store. Its child stays in a journal until the store answers
//!   that it holds what the node holds, and the reply waits for that, even if it is "already there" or "not found". The write names the
//!   command's version even if another node has removed it meanwhile. Without this rule, a child is lost or resurrected by a full stop. See
//!   `Journal` in `src/proto/scope/store_client/journal.rs`.
//!
//! D2 also holds for the call that starts an actor, which could otherwise replace a child whose start another node has just acknowledged.
//! Equal checksums do not rule that out, because they are as old as the last renewal.

use std::collections::VecDeque;
use std::time::Duration;

use super::merge::{Merged, differences};
use super::{Durability, DurabilityState};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::base::store_gate::store_only;
use crate::error::{DurabilityError, StartError, StoreError, TerminateError, Unavailable, Undelivered, UpdateError};
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::store_client::{Channel, Journal, REQUEST_TIMEOUT};
use crate::proto::scope::waiters::Lookup;
use crate::proto::store::{Answer, Difference, Operation};
use crate::proto::{Command, Dot, InstanceId, Reply, RequestId, Rule, ScopeId, Time};
use crate::spec::Kind;
use crate::status::Event;

/// How long a command waits for a store that makes no progress. A client waits 5 s for the reply, and should learn the reason.
pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(4);
/// The most commands that share one read.
const READS_MAX: usize = 1_024;

/// Makes the reply for a command that the store has failed.
type Failure = fn(DurabilityError) -> Reply;

/// A command that waits for its child to be read.
#[derive(Debug)]
pub(super) struct Unread {
    pub(super) request: RequestId,
    pub(super) key: ChildKey,
    pub(super) command: Command,
    since: Time,
    /// Whether it was read before, and had to wait for the first write of another start.
    has_waited: bool,
    /// Whether it is the second terminate of a delete, which has nothing to do unless this node or the store knows of a new version.
    ends_delete: bool,
}

/// A reply that waits for the journal.
#[derive(Debug)]
struct Uncommitted {
    request: RequestId,
    reply: Reply,
    /// The barrier that the journal has to pass.
    barrier: u64,
    since: Time,
}

/// The commands in each stage, and the read in flight.
#[derive(Debug, Default)]
pub(super) struct Commands {
    pub(super) channel: Channel,
    /// The commands that a user still waits for, including applies, each with the function that makes its error reply.
    open: OrdMap<RequestId, Failure>,
    unread: VecDeque<Unread>,
    /// How many of the first unread commands the read in flight is for.
    reading: usize,
    /// The versions that the read in flight names, and the serial number of this node's next write when it was sent.
    asked: (OrdMap<ChildKey, Option<Dot>>, u64),
    /// The commands that are being carried out, by the number under which their subcommand is answered.
    deciding: OrdMap<u32, (RequestId, ChildKey)>,
    uncommitted: VecDeque<Uncommitted>,
    /// The reports of completed children, each with the barrier that it waits for.
    completions: VecDeque<(u64, Event)>,
    /// The deletes that have a terminate in one of the stages.
    deleting: OrdMap<RequestId, Deletion>,
    /// The deletes whose terminate is durable, until `deletions` takes them over.
    terminated: Vec<(RequestId, Deletion)>,
}

/// What a delete erases, and how far it has come.
#[derive(Debug)]
pub(super) struct Deletion {
    pub(super) key: ChildKey,
    pub(super) with_keys: bool,
    pub(super) began: Time,
    /// Whether the state is erased, so that its terminate is the second one.
    pub(super) is_erased: bool,
    /// The members that have acknowledged each of its terminates so far. `None` before the first has ended.
    pub(super) reached: Option<Vec<InstanceId>>,
}

impl Commands {
    /// Gives a command its reply, unless the user has stopped waiting. A delete whose child is now terminated goes on to its next step
    /// instead.
    pub(super) fn answer(&mut self, cx: &mut Context, request: RequestId, reply: Reply) {
        let deletion = self.deleting.remove(&request);
        if let Some(deletion) = deletion
            && promises(&reply)
        {
            self.terminated.push((request, deletion));
            // The child is terminated, so a later error must not say that nothing was applied.
            if let Some(failure) = self.open.get_mut(&request) {
                *failure = partly_deleted;
            }
        } else if self.open.remove(&request).is_some() {
            cx.reply(request, reply);
        }
    }

    pub(super) fn take_terminated(&mut self) -> Vec<(RequestId, Deletion)> {
        std::mem::take(&mut self.terminated)
    }

    /// Begins the last step of a delete, which ends any run that a call has started since the first.
    pub(super) fn terminate_again(&mut self, since: Time, scope: ScopeId, request: RequestId, deletion: Deletion) {
        let key = deletion.key.clone();
        let command = Command::Terminate { scope, id: key.id().clone(), replicated: 0 };
        self.deleting.insert(request, Deletion { is_erased: true, ..deletion });
        self.unread.push_back(Unread { request, key, command, since, has_waited: false, ends_delete: true });
    }

    pub(super) fn fail(&mut self, cx: &mut Context, request: RequestId, error: DurabilityError) {
        self.deleting.remove(&request);
        if let Some(failure) = self.open.remove(&request) {
            cx.reply(request, failure(error));
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.unread.is_empty() && self.uncommitted.is_empty() && self.terminated.is_empty()
    }

    pub(super) fn read_deadline(&self) -> Option<Time> {
        let due = if self.unread.is_empty() { None } else { Some(Time::ZERO) };
        self.channel.deadline(due)
    }

    /// Returns when the next command fails, unless the store answers.
    pub(super) fn expiry(&self, journal: &Journal) -> Option<Time> {
        // A reply may wait behind a long journal, so its timeout begins again with each successful write.
        let uncommitted = self.uncommitted.front().map(|first| first.since.max(journal.channel.succeeded()));
        let unread = self.unread.front().map(|first| first.since);
        let since = unread.into_iter().chain(uncommitted).min()?;
        Some(since + COMMAND_TIMEOUT)
    }

    /// Removes an unread command. If the read in flight is for it, that now covers one fewer, or its answer would release a command whose
    /// child was not read.
    fn remove_unread(&mut self, at: usize) -> Option<Unread> {
        if at < self.reading {
            self.reading -= 1;
        }
        self.unread.remove(at)
    }
}

impl DurabilityState {
    /// Drops the reply to a command. It is still carried out.
    pub(crate) fn cancel(&mut self, request: RequestId) {
        self.commands.open.remove(&request);
    }
}

/// Returns the reply to a call that could not start its child.
fn not_started(error: DurabilityError) -> Reply {
    let (DurabilityError::NotApplied(cause) | DurabilityError::NotDurable(cause)) = error;
    let reason = format!("the store has failed: {cause}").into();
    Reply::Found(Err(Undelivered::NotStarted { reason, is_temporary: true }))
}

/// Returns the reply to a delete that has failed after its first step.
fn partly_deleted(error: DurabilityError) -> Reply {
    let (DurabilityError::NotApplied(cause) | DurabilityError::NotDurable(cause)) = error;
    Reply::Terminated(Err(DurabilityError::NotDurable(cause).into()))
}

/// The answer to a read.
struct Read {
    /// The store's logical clock.
    top: u64,
    differences: OrdMap<ChildKey, Difference>,
    /// The kinds of the children's states, if those were asked for.
    kinds: Vec<Option<Kind>>,
}

fn read_of(answer: Answer) -> Result<Read, StoreError> {
    let (answer, kinds) = match answer {
        Answer::Inspected { top, differences, kinds } => (Answer::Compared { top, differences }, kinds),
        answer => (answer, Vec::new()),
    };
    let (top, differences) = differences(answer)?;
    Ok(Read { top, differences, kinds })
}

/// Whether a reply tells the user what state the child is in now, and so has to be true after a full stop.
fn promises(reply: &Reply) -> bool {
    matches!(
        reply,
        Reply::Started(Ok(_) | Err(StartError::AlreadyStarted { .. }))
            | Reply::Updated(Ok(_) | Err(UpdateError::NotFound))
            | Reply::Overridden(Ok(_))
            | Reply::Terminated(Ok(()) | Err(TerminateError::NotFound))
    )
}

impl Durability<'_> {
    /// Takes over the commands that the API has received.
    pub(super) fn take_commands(&mut self, cx: &mut Context) {
        for (request, command) in self.api.take_for_store() {
            let (id, failure): (_, Failure) = match &command {
                Command::Start { spec, .. } => (Some(spec.id()), |error| Reply::Started(Err(error.into()))),
                Command::Update { spec, .. } => (Some(spec.id()), |error| Reply::Updated(Err(error.into()))),
                Command::Terminate { id, .. } | Command::Delete { id, .. } => {
                    (Some(id), |error| Reply::Terminated(Err(error.into())))
                }
                Command::Override { id, .. } => (Some(id), |error| Reply::Overridden(Err(error.into()))),
                Command::SeekOrStart { id, .. } => (Some(id), not_started),
                _ => (None, |error| Reply::Applied(Err(error.into()))),
            };
            let key = id.cloned().map(ChildKey::new);
            let commands = &mut self.state.commands;
            commands.open.insert(request, failure);
            if let (Command::Delete { with_keys, .. }, Some(key)) = (&command, &key) {
                let deletion = Deletion {
                    key: key.clone(),
                    with_keys: *with_keys,
                    began: cx.now(),
                    is_erased: false,
                    reached: None,
                };
                commands.deleting.insert(request, deletion);
            }

            // A command reads its child first, or it could lose to an older row or be answered from a version that is over.
            match (self.state.status.refusal(), key) {
                (Some(error), _) => commands.fail(cx, request, DurabilityError::NotApplied(error.clone())),
                (None, None) => self.begin_apply(cx, request, command),
                (None, Some(key)) if cx.lacks(Rule::CommandsReadFirst) => self.decide(cx, request, key, command),
                (None, Some(_)) if commands.unread.len() >= cx.config().limits.children_max => {
                    cx.count().refused_limit += 1;
                    commands.answer(cx, request, Reply::Unavailable(Unavailable::Busy));
                }
                (None, Some(key)) => commands.unread.push_back(Unread {
                    request,
                    key,
                    command,
                    since: cx.now(),
                    has_waited: false,
                    ends_delete: false,
                }),
            }
        }
    }

    /// Reads the children of the oldest unread commands, unless a read is in flight.
    pub(super) fn send_reads(&mut self, cx: &mut Context) {
        let commands = &self.state.commands;
        if commands.unread.is_empty() || !commands.channel.is_ready(cx.now()) {
            return;
        }
        let reading = commands.unread.len().min(commands.channel.scale().of(READS_MAX));
        let asked: OrdMap<_, _> =
            commands.unread.range(..reading).map(|unread| (unread.key.clone(), self.held(&unread.key))).collect();
        // A call must not start a child on a state that another type has saved. Reading the kinds is needed only if the scope has such
        // types (S6).
        let others = self.roster.kinds().others();
        let needs_kind = |unread: &Unread| match &unread.command {
            Command::SeekOrStart { spec, .. } => others.contains_key(&spec.kind),
            _ => false,
        };
        let needs_kinds = commands.unread.range(..reading).any(needs_kind);
        let held = asked.clone().into_iter().collect();
        let read = if needs_kinds { Operation::Inspect(held) } else { Operation::Read(held) };

        let commands = &mut self.state.commands;
        commands.reading = reading;
        commands.asked = (asked, self.table.desired().next_dot().n);
        commands.channel.send(cx, self.table.scope(), commands.channel.stretched(REQUEST_TIMEOUT), read);
    }

    /// Carries out the commands whose children have been read, in their order.
    pub(super) fn handle_read(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let commands = &mut self.state.commands;
        let reading = std::mem::take(&mut commands.reading);
        let (asked, next) = std::mem::take(&mut commands.asked);
        let Some((_, Read { top, mut differences, kinds })) = commands.channel.finish(cx, result.and_then(read_of))
        else {
            return;
        };

        let mut saved_by = OrdMap::new();
        for (key, kind) in asked.keys().zip(kinds) {
            if let Some(kind) = kind {
                saved_by.insert(key.clone(), kind);
            }
        }
        let read: Vec<Unread> = commands.unread.drain(..reading).collect();
        // A version that a command writes must have a higher logical clock than every row, or it could lose to an older one.
        self.table.replicas().desired.note_top(top);

        // These children have to be read again before their commands can be decided.
        let mut unsure = OrdSet::new();
        let mut rows = OrdMap::new();
        for (key, asked) in asked {
            let (stored, merged) = match differences.remove(&key) {
                None => (asked, Merged::Done),
                Some(Difference { row, is_over, .. }) => {
                    let stored = row.as_ref().map(|row| row.record.dot);
                    let ended = if is_over { asked } else { None };
                    let merged = self.merge_row(cx, &key, row, ended);
                    (stored, merged)
                }
            };
            rows.extend(stored.map(|stored| (key.clone(), stored)));
            // A version that has arrived from another node since the request may be one that the store has removed. One that this node has
            // written since is too new for that.
            let is_checked = |held: Dot| {
                let is_written_since = held.writer == self.table.me() && held.n >= next;
                Some(held) == asked || Some(held) == stored || is_written_since
            };
            if merged == Merged::Later || !self.held(&key).is_none_or(is_checked) {
                unsure.insert(key);
            } else if merged == Merged::Done && self.held(&key) != stored {
                // The store lacks what this node holds. The reply may rely on that, so it has to wait for a write.
                self.store.journal.mark(&key, stored);
            }
        }

        let mut pauses = !unsure.is_empty();
        let mut again = Vec::new();
        for unread in read {
            if unsure.contains(&unread.key) {
                again.push(unread);
            } else if self.awaits_first_writes(cx, &unread) {
                // That write usually ends before the next read does. Later commands for the child must not overtake this one.
                pauses |= unread.has_waited;
                unsure.insert(unread.key.clone());
                again.push(Unread { has_waited: true, ..unread });
            } else if let Some(reply) = self.reply_without_change(cx, &unread, saved_by.get(&unread.key)) {
                self.state.commands.answer(cx, unread.request, reply);
            } else {
                let stored = rows.get(&unread.key).copied();
                if let Some(unread) = self.write_first(cx, unread, stored) {
                    self.decide(cx, unread.request, unread.key, unread.command);
                }
            }
        }

        let commands = &mut self.state.commands;
        // What holds these children up needs a moment to pass, such as an open pull.
        if pauses {
            commands.channel.pause(cx.now());
        }
        for unread in again.into_iter().rev() {
            commands.unread.push_front(unread);
        }
    }

    /// Returns the reply to a command that need not or must not be carried out: the last step of a delete whose child is still gone, or a
    /// call whose child has the state of another type. `saved_by` is the kind that has saved that state.
    fn reply_without_change(&mut self, cx: &Context, read: &Unread, saved_by: Option<&Kind>) -> Option<Reply> {
        let Command::SeekOrStart { spec, .. } = &read.command else {
            let is_deleted = read.ends_delete && self.table.live(&read.key).is_none();
            return is_deleted.then_some(Reply::Terminated(Ok(())));
        };

        // A run of another type would overwrite the saved state.
        let saved_by = saved_by?;
        let other_kinds = self.roster.kinds().others().get(&spec.kind)?;
        if !other_kinds.contains(saved_by) || cx.lacks(Rule::KindsDoNotMix) {
            return None;
        }
        // A child that exists is used whatever its spec is, so only a call that would start it is refused here.
        if !self.api().needs_start(&read.key, spec) {
            return None;
        }
        Some(Reply::Found(Err(Undelivered::other_kind("the saved state", saved_by))))
    }

    /// Tells the members of a child that a first write has created, and answers its start.
    pub(super) fn confirm_start(&mut self, cx: &mut Context, start: Unread) {
        let Command::Start { replicated, .. } = start.command else { return };
        let parent = cx.subcommands().begin();
        let subcommand = cx.subcommands().next(parent);
        self.state.commands.deciding.insert(parent, (start.request, start.key.clone()));
        self.api().announce_start(cx, subcommand, &start.key, replicated);
    }

    /// Carries out a command whose child has been read.
    pub(super) fn decide(&mut self, cx: &mut Context, request: RequestId, key: ChildKey, command: Command) {
        // A call promises nothing about the record, so it does not wait for the commit.
        if let Command::SeekOrStart { not, spec, is_wake_call, until, .. } = &command {
            if self.state.commands.open.remove(&request).is_some() {
                let lookup = Lookup { not: *not, is_wake_call: *is_wake_call, until: *until };
                self.api().start_on_demand(cx, request, key, lookup, spec);
            }
            return;
        }

        // Without a store, an update would search the members for a child that this node lacks. If all members have the store, that is not
        // needed: what they have and the store lacks was either never acknowledged, or has been terminated.
        let is_unknown = self.table.live(&key).is_none() && self.state.status.is_shared_by_all();
        let parent = cx.subcommands().begin();
        let subcommand = cx.subcommands().next(parent);
        self.state.commands.deciding.insert(parent, (request, key));
        match command {
            Command::Update { .. } if is_unknown => cx.reply(subcommand, Reply::Updated(Err(UpdateError::NotFound))),
            command => self.api().command(cx, subcommand, command),
        }
    }

    /// Takes the replies to subcommands and the reports of completions, and holds them if the store lacks their child.
    pub(super) fn collect_replies(&mut self, cx: &mut Context) {
        // The changes of these commands have to be in the journal before it is asked about their children.
        self.note_changes(cx);
        let commands = &mut self.state.commands;
        let journal = &mut self.store.journal;
        // A full stop before the commit would lose a child that was reported as started, or bring back one that has ended.
        let awaits_commits = cx.obeys(Rule::RepliesAwaitCommit);
        for (parent, reply) in cx.subcommands().take(|parent| commands.deciding.contains_key(&parent)) {
            let Some((request, key)) = commands.deciding.remove(&parent) else { continue };
            if promises(&reply) && awaits_commits && journal.contains(&key) {
                let uncommitted = Uncommitted { request, reply, barrier: journal.barrier(), since: cx.now() };
                commands.uncommitted.push_back(uncommitted);
            } else {
                commands.answer(cx, request, reply);
            }
        }

        for event in self.delivery.take_completions() {
            match &event {
                Event::ChildCompleted { id, .. } if awaits_commits && journal.contains(&ChildKey::new(id.clone())) => {
                    commands.completions.push_back((journal.barrier(), event));
                }
                _ => cx.event(self.table.scope(), event),
            }
        }
    }

    /// Releases what the store has confirmed, and fails the commands that have waited too long.
    pub(super) fn release_replies(&mut self, cx: &mut Context) {
        let commands = &mut self.state.commands;
        let journal = &self.store.journal;
        let now = cx.now();
        let is_late =
            |waiting: &Uncommitted| now.since(waiting.since.max(journal.channel.succeeded())) >= COMMAND_TIMEOUT;
        while let Some(first) =
            commands.uncommitted.pop_front_if(|first| journal.has_passed(first.barrier) || is_late(first))
        {
            if journal.has_passed(first.barrier) {
                commands.answer(cx, first.request, first.reply);
            } else {
                commands.fail(cx, first.request, DurabilityError::NotDurable(journal.channel.error(cx.now())));
            }
        }

        while let Some((_, event)) = commands.completions.pop_front_if(|(barrier, _)| journal.has_passed(*barrier)) {
            cx.event(self.table.scope(), event);
        }

        while commands.unread.front().is_some_and(|first| cx.now().since(first.since) >= COMMAND_TIMEOUT)
            && let Some(first) = commands.remove_unread(0)
        {
            commands.fail(cx, first.request, DurabilityError::NotApplied(commands.channel.error(cx.now())));
        }
    }

    /// Returns the error for a command whose user waits no longer, if the store is what it was waiting for.
    pub(crate) fn time_out(&mut self, cx: &mut Context, request: RequestId) -> Option<Reply> {
        store_only!();
        let commands = &mut self.state.commands;
        let journal = &self.store.journal;
        let failure = commands.open.remove(&request)?;
        if let Some(at) = commands.unread.iter().position(|unread| unread.request == request) {
            commands.remove_unread(at);
            commands.deleting.remove(&request);
            return Some(failure(DurabilityError::NotApplied(commands.channel.error(cx.now()))));
        }
        // If the store has the child already, the command waits for something else, and the caller reports an ordinary timeout.
        let is_confirmed =
            commands.deciding.values().any(|(deciding, key)| *deciding == request && !journal.contains(key));
        if is_confirmed {
            return None;
        }
        Some(failure(DurabilityError::NotDurable(journal.channel.error(cx.now()))))
    }

    /// Fails all commands, because the node has left. Call after the API has failed their subcommands.
    pub(crate) fn close(&mut self, cx: &mut Context) {
        store_only!();
        // This collects the replies to those subcommands, and releases what the store has confirmed.
        self.advance(cx);
        self.warn_of_unstored();
        let commands = &mut self.state.commands;
        let error = self.store.journal.channel.error(cx.now());
        for Uncommitted { request, .. } in std::mem::take(&mut commands.uncommitted) {
            commands.fail(cx, request, DurabilityError::NotDurable(error.clone()));
        }
        for request in std::mem::take(&mut commands.open).into_keys() {
            cx.reply(request, Reply::Unavailable(Unavailable::NodeGone));
        }
    }
}
