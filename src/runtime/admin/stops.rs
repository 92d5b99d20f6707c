//! Waits until the runs that a command has ended are over.
//!
//! The home node does the waiting, after the command has been answered. It asks every member for its runs of the children, because a claim
//! may not have arrived. A member that does not answer is awaited only if it claims such a run, holds its lock, or was about to start it.
//! Starts take the same risk with a silent member.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::answers::{Answer, Answers, PART_MAX};
use super::handle::{Admin, BRIEF_TIMEOUT};
use super::requests::{AwaitStops, ListOwnRuns, ListOwners, Part};
use crate::base::backoff::Backoff;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::error::{AdminError, StopError};
use crate::proto::{Concerned, HeldRun, Listing, Reach, Witness};
use crate::proto::{InstanceId, ScopeId, Time};
use crate::runtime::rpc::{Access, PEEKED_MAX};
use crate::spec::ChildId;

/// The pause between two questions to the members.
const POLL: Backoff = Backoff { min: Duration::from_millis(2), max: Duration::from_millis(100) };
/// For how long one request waits. A leaving node would have to wait for a longer one.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// How many children one question to a member or to the store names.
const IDS_MAX: usize = 1_024;

/// The answer of the home node.
#[derive(Serialize, Deserialize)]
pub(super) enum Stops {
    Over,
    /// These runs may not have ended. The first one is on the node with this name.
    Pending(Vec<HeldRun>, Arc<str>),
    Unconfirmed(ChildId, Arc<str>),
    /// The store has not said who holds the locks.
    StoreFails(Arc<str>),
}

// The side that asks.
impl Admin {
    /// Runs a command, and waits until the runs that it has ended are over.
    pub(in crate::runtime) async fn until_stopped<T, E>(
        &self,
        of: Option<Concerned>,
        timeout: Duration,
        command: impl Future<Output = Result<T, E>>,
    ) -> Result<T, StopError<E>> {
        let mut progress = StopError::Unanswered("the time was up before the command was answered".into());
        let wait = async {
            // An invalid id or name is the error of the command.
            let Some(of) = of else { return command.await.map_err(StopError::Command) };
            // The command erases who the owners were. If this node can't answer, the wait fails for the same reason.
            let owners = self.ask_home(ListOwners { scope: self.access.scope, of: of.clone() }).await;
            let value = command.await.map_err(StopError::Command)?;
            progress = StopError::Unanswered("the time was up before the members had answered".into());
            self.await_stops(of, owners.unwrap_or_default(), &mut progress).await?;
            Ok(value)
        };
        let result = self.access.dispatcher.timers.timeout(timeout, wait).await;
        result.unwrap_or(Err(progress))
    }

    /// Asks the home node until the runs are over. `progress` is the error for the case that the time is up.
    async fn await_stops<E>(
        &self,
        of: Concerned,
        mut known: Vec<HeldRun>,
        progress: &mut StopError<E>,
    ) -> Result<(), StopError<E>> {
        // The first request returns after one look, so that even a short timeout can name the run.
        let mut waits = false;
        loop {
            let request = AwaitStops { scope: self.access.scope, of: of.clone(), known: known.clone(), waits };
            // A node answers only a few requests at once, and a wait must not keep out the questions that it asks itself.
            let answer = match self.home {
                Some(_) => Answers(&self.access.dispatcher)
                    .await_stops(request)
                    .await
                    .map_err(|why| AdminError::Refused(why.into())),
                None => self.ask_home(request).await,
            };
            match answer {
                Ok(Stops::Over) => return Ok(()),
                Ok(Stops::Unconfirmed(child, node)) => return Err(StopError::Unconfirmed { child, node }),
                Ok(Stops::Pending(runs, node)) => {
                    if let Some(run) = runs.first() {
                        *progress = StopError::StillRunning { child: run.id.clone(), node };
                    }
                    known = runs;
                }
                Ok(Stops::StoreFails(why)) => *progress = StopError::Unanswered(why),
                Err(AdminError::Unanswered { .. } | AdminError::NoNode(_)) => {}
                Err(error) => return Err(StopError::Unanswered(error.to_string().into())),
            }
            if waits {
                self.access.dispatcher.timers.sleep(POLL.max).await;
            }
            waits = true;
        }
    }

    /// Returns the runs that a member has of these children, or `None` if it does not answer.
    async fn runs_on(&self, member: InstanceId, of: Concerned) -> Option<Vec<HeldRun>> {
        let mut runs = Vec::new();
        let mut end = None;
        loop {
            let request = ListOwnRuns { scope: self.access.scope, of: of.clone(), end };
            let part = self.call(member, request, BRIEF_TIMEOUT).await.ok()?;
            // A faulty member must not keep this loop going.
            if end.is_some() && part.next >= end {
                return None;
            }
            runs.extend(part.items.into_iter().map(|run| HeldRun { member, ..run }));
            end = part.next;
            if end.is_none() {
                return Some(runs);
            }
        }
    }

    /// Asks members at once, and returns the answers that arrive.
    async fn runs_on_each(&self, questions: Vec<(InstanceId, Concerned)>) -> OrdMap<InstanceId, Vec<HeldRun>> {
        let mut calls = JoinSet::new();
        for (member, of) in questions {
            let admin = self.clone();
            calls.spawn_on(
                async move { Some((member, admin.runs_on(member, of).await?)) },
                &self.access.dispatcher.user,
            );
        }
        let mut answers = OrdMap::new();
        while let Some(ended) = calls.join_next().await {
            if let Ok(Some((member, runs))) = ended {
                answers.insert(member, runs);
            }
        }
        answers
    }
}

// The side that answers.
impl Answers<'_> {
    /// Returns runs from position `end` on, until there are `max` of them.
    async fn held_runs(
        &self,
        scope: ScopeId,
        query: Query,
        end: Option<usize>,
        max: usize,
    ) -> Answer<(Vec<HeldRun>, Option<usize>)> {
        if matches!(&query.of, Concerned::Ids(ids) if ids.len() > IDS_MAX) {
            return Err(format!("a request may name {IDS_MAX} children"));
        }
        let query = Arc::new(query);
        let page = move |node: &crate::proto::Node, end| {
            let Some(listing) = node.listing(scope) else {
                return Some(Ok(crate::proto::Page { children: Vec::new(), next: None }));
            };
            let mut page = listing.held_runs(&query.of, query.witness, end, PEEKED_MAX);
            if let Witness::Claims = query.witness {
                page.children.retain(|run| listing.is_outdated(run));
            }
            Some(Ok(page))
        };
        let mut runs = Vec::new();
        let take = |more: Vec<HeldRun>| {
            runs.extend(more);
            runs.len() < max
        };
        let next = self.walk(end, page, take).await?;
        Ok((runs, next))
    }

    pub(super) async fn own_runs(&self, ListOwnRuns { scope, of, end }: ListOwnRuns) -> Answer<Part<HeldRun>> {
        let (runs, next) = self.held_runs(scope, Query { of, witness: Witness::Local }, end, PART_MAX).await?;
        self.part(runs, 0, next).await
    }

    pub(super) async fn owners(&self, ListOwners { scope, of }: ListOwners) -> Answer<Vec<HeldRun>> {
        let (runs, _) = self.held_runs(scope, Query { of, witness: Witness::Owners }, None, PART_MAX).await?;
        Ok(runs)
    }

    pub(super) async fn await_stops(&self, AwaitStops { scope, of, known, waits }: AwaitStops) -> Answer<Stops> {
        let admin = Admin { access: Access::of_node(self.0, scope), home: None, by: None };
        let mut wait = Wait {
            answers: self,
            admin,
            scope,
            pending: Vec::new(),
            unread_locks: Vec::new(),
            answered: OrdSet::new(),
        };
        let until = self.0.clock.now() + if waits { WAIT_MAX } else { Duration::ZERO };
        wait.begin(of, known).await?;
        wait.finish(until).await
    }
}

/// Which runs are listed. Of claims, only those are listed whose runs have to end.
struct Query {
    of: Concerned,
    witness: Witness,
}

/// One request on the home node.
struct Wait<'a> {
    answers: &'a Answers<'a>,
    admin: Admin,
    scope: ScopeId,
    /// The runs that may not have ended.
    pending: Vec<HeldRun>,
    /// The children whose locks a node may hold that has not been heard of.
    unread_locks: Vec<ChildId>,
    /// The members that have listed all their runs.
    answered: OrdSet<InstanceId>,
}

impl Wait<'_> {
    async fn read<T: Send + 'static>(&self, read: impl Fn(Listing<'_>) -> T + Send + 'static) -> Answer<T> {
        let scope = self.scope;
        self.answers.read(move |node| node.listing(scope).map(&read)).await
    }

    /// Keeps the runs that have to end. A run that was told to stop may have taken over a later version with the same spec, so with
    /// `counts_stopping` it is kept too.
    async fn outdated(&self, runs: &[HeldRun], counts_stopping: bool) -> Answer<Vec<HeldRun>> {
        let mut outdated = Vec::new();
        for part in runs.chunks(PEEKED_MAX) {
            let part = part.to_vec();
            let select = move |listing: Listing<'_>| {
                let has_to_end = |run: &&HeldRun| counts_stopping && run.is_stopping || listing.is_outdated(run);
                Vec::from_iter(part.iter().filter(has_to_end).cloned())
            };
            outdated.extend(self.read(select).await?);
        }
        Ok(outdated)
    }

    async fn outdated_claims(&self, of: Concerned) -> Answer<Vec<HeldRun>> {
        let (runs, _) =
            self.answers.held_runs(self.scope, Query { of, witness: Witness::Claims }, None, usize::MAX).await?;
        Ok(runs)
    }

    /// Collects the runs that have to end. `known` are those that the asking side knows of.
    async fn begin(&mut self, of: Concerned, known: Vec<HeldRun>) -> Answer<()> {
        self.pending = self.outdated(&known, true).await?;
        self.pending.extend(self.outdated_claims(of.clone()).await?);
        let mut ids = OrdSet::from_iter(self.pending.iter().filter(|run| run.is_exclusive).map(|run| run.id.clone()));
        if let Concerned::Ids(named) = &of {
            ids.extend(named.iter().cloned());
        }
        self.unread_locks = ids.into_iter().collect();

        let members = self.read(|listing| listing.possible_runners()).await?;
        let questions = members.into_iter().map(|member| (member, of.clone())).collect();
        for (member, runs) in self.admin.runs_on_each(questions).await {
            self.answered.insert(member);
            let awaited = self.take_pending(member, |_| true);
            let (again, new): (Vec<_>, Vec<_>) = runs.into_iter().partition(|run| awaited.contains(&run.id));
            self.pending.extend(self.outdated(&again, true).await?);
            self.pending.extend(self.outdated(&new, false).await?);
        }
        Ok(())
    }

    /// Removes some pending runs of a member, and returns their children.
    fn take_pending(&mut self, member: InstanceId, is_taken: impl Fn(&HeldRun) -> bool) -> OrdSet<ChildId> {
        self.pending.extract_if(.., |run| run.member == member && is_taken(run)).map(|run| run.id).collect()
    }

    async fn finish(&mut self, until: Time) -> Answer<Stops> {
        let dispatcher = self.answers.0;
        let mut pause = POLL.min;
        loop {
            if let Some(run) = self.review_members().await? {
                return Ok(Stops::Unconfirmed(run.id, self.name_of(run.member).await?));
            }
            let mut failure = self.read_locks().await?;
            while failure.is_none() && !self.unread_locks.is_empty() {
                failure = self.read_locks().await?;
            }
            if self.pending.is_empty() && self.unread_locks.is_empty() {
                return Ok(Stops::Over);
            }
            if dispatcher.clock.now() >= until {
                self.pending.truncate(PART_MAX);
                // While locks are unread, the asking side has to keep the runs that it knows.
                return Ok(match self.pending.first().filter(|_| self.unread_locks.is_empty()) {
                    Some(first) => Stops::Pending(self.pending.clone(), self.name_of(first.member).await?),
                    None => Stops::StoreFails(failure.unwrap_or_default()),
                });
            }
            dispatcher.timers.sleep(pause).await;
            pause = POLL.after(pause);
            self.ask_again().await?;
        }
    }

    async fn name_of(&self, member: InstanceId) -> Answer<Arc<str>> {
        self.read(move |listing| listing.name_of(member)).await
    }

    async fn reach_of(&self, member: InstanceId) -> Answer<Reach> {
        self.read(move |listing| listing.reach_of(member)).await
    }

    /// Returns the members with pending runs, each with the first of their children.
    fn pending_by_member(&self) -> OrdMap<InstanceId, Vec<ChildId>> {
        let mut by_member = OrdMap::<_, Vec<_>>::new();
        for run in &self.pending {
            let ids = by_member.entry(run.member).or_default();
            if ids.len() < IDS_MAX {
                ids.push(run.id.clone());
            }
        }
        by_member
    }

    /// Settles the runs of the members that can't be asked. Returns a run of which no node can know the end.
    async fn review_members(&mut self) -> Answer<Option<HeldRun>> {
        for (member, ids) in self.pending_by_member() {
            match self.reach_of(member).await? {
                Reach::Answers => {}
                Reach::Ended => _ = self.take_pending(member, |run| !run.is_exclusive),
                Reach::Lost => {
                    if let Some(run) = self.pending.iter().find(|run| run.member == member && !run.is_exclusive) {
                        return Ok(Some(run.clone()));
                    }
                }
                Reach::Claims => {
                    let asked = OrdSet::from_iter(ids.iter().cloned());
                    let claims = self.outdated_claims(Concerned::Ids(ids)).await?;
                    let claimed =
                        OrdSet::from_iter(claims.into_iter().filter(|run| run.member == member).map(|run| run.id));
                    let mut unannounced = None;
                    self.pending.retain_mut(|run| {
                        if run.member != member || !asked.contains(&run.id) {
                            return true;
                        }
                        run.is_announced |= claimed.contains(&run.id);
                        if !run.is_announced && !run.is_exclusive {
                            unannounced = Some(run.clone());
                        }
                        claimed.contains(&run.id) || !run.is_announced
                    });
                    if unannounced.is_some() {
                        return Ok(unannounced);
                    }
                }
            }
        }
        Ok(None)
    }

    /// Asks the members with pending runs whether they still have them.
    async fn ask_again(&mut self) -> Answer<()> {
        let asked = self.pending_by_member();
        let mut questions = Vec::new();
        for (member, ids) in asked.iter() {
            if self.reach_of(*member).await? == Reach::Answers {
                questions.push((*member, Concerned::Ids(ids.clone())));
            }
        }
        for (member, runs) in self.admin.runs_on_each(questions).await {
            let ids = OrdSet::from_iter(asked[&member].iter().cloned());
            self.take_pending(member, |run| ids.contains(&run.id));
            self.pending.extend(self.outdated(&runs, true).await?);
        }
        Ok(())
    }

    /// Reads the locks that are in doubt. Exclusive runs of members that have not answered are over when their locks are, and a lock of
    /// such a member is a pending run. Returns the error of the store.
    async fn read_locks(&mut self) -> Answer<Option<Arc<str>>> {
        let scope = self.scope;
        let Some(store) = self.answers.in_loop(move |access| access.saved_states(scope)).await? else {
            self.unread_locks.clear();
            return Ok(None);
        };
        let mut silent = OrdSet::new();
        for member in self.pending_by_member().into_keys() {
            if !self.answered.contains(&member) || self.reach_of(member).await? != Reach::Answers {
                silent.insert(member);
            }
        }
        let is_in_doubt = |run: &HeldRun| run.is_exclusive && silent.contains(&run.member);
        let unread = self.unread_locks.iter().take(IDS_MAX / 2).cloned().collect::<OrdSet<_>>();
        let mut ids = unread.clone();
        ids.extend(self.pending.iter().filter(|run| is_in_doubt(run)).take(IDS_MAX / 2).map(|run| run.id.clone()));
        let ids = Vec::from_iter(ids);
        if ids.is_empty() {
            return Ok(None);
        }
        let holders = match self.answers.0.timers.timeout(BRIEF_TIMEOUT * 2, store.lock_holders(&ids)).await {
            Ok(Ok(holders)) => OrdMap::from_iter(ids.into_iter().zip(holders)),
            Ok(Err(error)) => return Ok(Some(format!("the store has failed: {error}").into())),
            Err(_) => return Ok(Some("the store is slow".into())),
        };

        let is_unlocked = |run: &HeldRun| holders.get(&run.id).is_some_and(|holder| *holder != Some(run.member));
        self.pending.retain(|run| !(is_in_doubt(run) && is_unlocked(run)));
        self.unread_locks.retain(|id| !unread.contains(id));
        for id in unread {
            let Some(member) = holders[&id].filter(|holder| !self.answered.contains(holder)) else { continue };
            // The claims of a member with the previous release have shown its runs.
            if self.reach_of(member).await? != Reach::Claims {
                self.pending.push(HeldRun::of_lock(id, member));
            }
        }
        Ok(None)
    }
}
