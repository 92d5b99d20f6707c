//! The store of a simulated cluster: which nodes use it, and what they do with their outputs for it.
//!
//! `database` carries out requests, `transport` takes them there and back, `authority` follows the leases of exclusive runs, and
//! `saved_state` makes children load and save. `token_checks` makes them check their tokens. `messages` records what happens to durable
//! messages, and `lost_commits` which runs are ahead of the store. Each of them owns its state, or works on a short-lived view that borrows
//! only what it touches. The methods of [`Cluster`] pass the outputs of nodes to them, and their events back to the nodes.

mod authority;
mod database;
mod lost_commits;
mod messages;
mod saved_state;
mod token_checks;
mod transport;

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::store::{Answer, ID_UNKNOWN, LEASE_DEFAULT, StoreSetup};
use haulout::proto::{Command, InstanceId, Output, RunId, ScopeId, ScopeSetup, Time};
use haulout::{Event, Shutdown, StopReason, StoreError};

pub use database::Backup;
pub(super) use database::DatabaseView;
pub use saved_state::{ONLY_LOADS, SAVES, SAVES_MUCH};
pub use token_checks::CHECKS;
pub use transport::{Passage, StoreMessage, StorePath};

use super::{Cluster, Input, Scheduled};
use crate::NodeIdx;
use crate::checker::store_log::{Founding, StoreLog};

/// The usual store, with the default lease.
pub const STORE: StoreSetup = StoreSetup { id: 1, lease: LEASE_DEFAULT };

/// Everything about the stores of a cluster.
pub(super) struct Stores {
    /// The store of nodes that start now, and the exceptions by name.
    default: Option<StoreSetup>,
    by_name: BTreeMap<String, Option<StoreSetup>>,
    databases: database::Databases,
    transport: transport::Transport,
    leases: authority::Leases,
    savers: saved_state::Savers,
    checkers: token_checks::Checkers,
    confirmations: lost_commits::Confirmations,
    log: StoreLog,
}

impl Stores {
    pub(super) fn new(seed: u64) -> Self {
        Stores {
            default: None,
            by_name: BTreeMap::new(),
            databases: database::Databases::default(),
            transport: transport::Transport::new(seed),
            leases: authority::Leases::default(),
            savers: saved_state::Savers::new(seed),
            checkers: token_checks::Checkers::new(seed),
            confirmations: lost_commits::Confirmations::default(),
            log: StoreLog::default(),
        }
    }
}

/// An event in the simulator's queue.
pub(super) enum StoreEvent {
    Arrival(transport::Message),
    Input(NodeIdx, u32, StoreInput),
    /// The children of the node of this founding are listed.
    List(NodeIdx, usize),
}

/// An input of a node.
pub(super) enum StoreInput {
    Result(ScopeId, u64, Result<Answer, StoreError>),
    /// The request with this ticket, or its answer, is being transferred or waits behind one that is.
    Progress(ScopeId, u64),
    /// A run loads or saves.
    Access(RunId),
    /// A run checks its token.
    CheckToken(RunId),
}

impl Cluster {
    /// Gives this store to the nodes that start from now on, in all their scopes. Default: none.
    ///
    /// Setups with the same id share a database. The faults of the database and the invariants concern the first one that is given here.
    /// A node whose setup has the id 0 uses that one too, but has not connected to it when it starts.
    ///
    /// ```
    /// use std::time::Duration;
    /// use haulout::ChildSpec;
    /// use haulout_sim::{Cluster, Options, STORE};
    ///
    /// let mut cluster = Cluster::new(Options::seeded(7));
    /// cluster.use_store(Some(STORE));
    /// let node = cluster.add_node("a");
    /// let start = cluster.start(node, ChildSpec::raw("billing", "kind", Vec::new())?.exclusive()?);
    /// cluster.wait(start);
    /// cluster.crash(node);
    /// cluster.restart(node);
    /// cluster.converge_to(Duration::from_secs(30), &["billing"]);
    /// # Ok::<(), haulout::SpecError>(())
    /// ```
    pub fn use_store(&mut self, store: Option<StoreSetup>) {
        self.stores.default = store;
        if let Some(store) = store
            && self.stores.databases.main.is_none()
        {
            self.stores.databases.main = Some(self.connected(store).id);
        }
    }

    /// Makes an exception from [`use_store`](Self::use_store) for the node with this name, from its next start on.
    pub fn use_store_on(&mut self, name: &str, store: Option<StoreSetup>) {
        self.stores.by_name.insert(name.into(), store);
    }

    /// Returns what was recorded about the store.
    pub fn store_log(&self) -> &StoreLog {
        &self.stores.log
    }

    /// Whether any node was given a store.
    pub(crate) fn has_store(&self) -> bool {
        !self.stores.log.setups.is_empty()
    }

    /// Returns the lease of an instance, if it uses the store of the cluster.
    pub(crate) fn lease_of(&self, instance: InstanceId) -> Option<Duration> {
        let setup = self.stores.log.setups.get(&instance)?;
        self.stores.databases.is_main(setup.id).then_some(setup.lease)
    }

    /// Returns a setup with the id that its node will find.
    fn connected(&self, store: StoreSetup) -> StoreSetup {
        let id = if store.id == ID_UNKNOWN { self.stores.databases.main.unwrap_or(STORE.id) } else { store.id };
        StoreSetup { id, ..store }
    }

    /// Returns the command with which a node joins a scope.
    pub(super) fn join_command(&mut self, node: NodeIdx, setup: ScopeSetup) -> Command {
        let store = self.stores.by_name.get(self.name(node)).copied().unwrap_or(self.stores.default);
        let (Some(store), Some(instance)) = (store, self.instance(node)) else {
            return Command::JoinScope(setup);
        };
        self.stores.log.setups.insert(instance, self.connected(store));
        Command::JoinScopeWithStore(setup, store)
    }

    /// Carries out an output that concerns the store. Any other is passed on to the calls to children.
    pub(super) fn follow_store(&mut self, at: NodeIdx, boot: u32, output: Output) {
        match output {
            Output::Store(request) => self.send_to_store(at, boot, *request),
            Output::Lease { scope, until } => self.set_lease(at, scope, until),
            Output::RevokeChild { run } => self.revoke(at, boot, run),
            Output::Loaded { run, result } => {
                if result.is_ok() {
                    self.begin_checking(at, boot, run);
                }
                if let Some(mut savers) = self.savers_on(at) {
                    savers.loaded(run, result);
                }
            }
            Output::Saved { run, result } => self.saved(at, boot, run, &result),
            Output::TokenChecked { run, result } => self.token_checked(at, boot, run, result),
            Output::SetShutdownTimeout { run, timeout } => {
                self.trace.show(self.now, at, "shutdown timeout", &(run, timeout));
                self.change_stop(at, run, |simulated, now| simulated.set_shutdown_timeout(now, timeout));
            }
            calls => self.follow_calls(at, boot, calls),
        }
    }

    pub(super) fn store_event(&mut self, event: StoreEvent) {
        match event {
            StoreEvent::Arrival(message) => self.store_message_arrives(message),
            StoreEvent::Input(node, boot, input) => self.feed(node, boot, Input::Store(Box::new(input))),
            StoreEvent::List(node, founding) => {
                let Founding { scope, instance, .. } = self.stores.log.foundings[founding];
                if self.instance(node) == Some(instance) {
                    self.stores.log.foundings[founding].children = self.listing_in(node, scope);
                }
            }
        }
    }

    pub(super) fn store_input(&mut self, at: NodeIdx, input: StoreInput) {
        match input {
            StoreInput::Access(run) => {
                if let Some(mut savers) = self.savers_on(at) {
                    savers.access(run);
                }
            }
            StoreInput::CheckToken(run) => self.check_token(at, run),
            StoreInput::Progress(scope, ticket) => {
                if let Some(process) = &mut self.slots[at.0].process {
                    process.node.handle_store_progress(process.local(self.now), scope, ticket);
                }
            }
            StoreInput::Result(scope, ticket, result) => {
                self.trace.numbered(self.now, at, "store answer", ticket, &result);
                if let Some(process) = &mut self.slots[at.0].process {
                    if matches!(result, Ok(Answer::Saved(_) | Answer::Committed { .. } | Answer::Done)) {
                        self.stores.log.last_commits.insert((scope, process.instance), self.now);
                    }
                    process.node.handle_store(process.local(self.now), scope, ticket, result);
                }
            }
        }
    }

    /// Authorises the run that has just begun, if it has a token.
    pub(super) fn authorise(&mut self, token: Option<u64>) {
        if let Some(token) = token {
            self.stores.leases.authorise(self.now, token, &self.journal, &mut self.stores.log.authorities);
        }
    }

    /// Whether the code of the run at this index of the journal may execute.
    pub(super) fn is_authorised(&self, entry: usize) -> bool {
        self.stores.leases.is_authorised(self.now, entry, &self.journal)
    }

    /// Moves the end of a node's lease to `until`, which is a time on that node's clock.
    fn set_lease(&mut self, at: NodeIdx, scope: ScopeId, until: Time) {
        let Some(process) = &self.slots[at.0].process else { return };
        let until = process.clock.when(until);
        let authorities = &mut self.stores.log.authorities;
        self.stores.leases.set_end(self.now, process.instance, scope, until, &self.journal, authorities);
    }

    fn revoke(&mut self, at: NodeIdx, boot: u32, run: RunId) {
        let Some(entry) = self.entry_of(at, run) else { return };
        self.stores.leases.revoke(self.now, entry, &self.journal, &mut self.stores.log.authorities);
        self.stop_run(at, boot, run, Shutdown::Brutal, &StopReason::LeaseEnding);
    }

    /// Records that a node with the store has settled alone.
    pub(super) fn note_founding(&mut self, node: NodeIdx, scope: ScopeId, event: &Event) {
        let (Some(instance), Some(machine)) = (self.instance(node), self.node(node)) else { return };
        if !matches!(event, Event::Settled) || self.lease_of(instance).is_none() {
            return;
        }

        let foundings = &self.stores.log.foundings;
        let recorded = foundings.iter().filter(|founding| founding.instance == instance).count();
        if machine.stats().settled_alone > recorded as u64 {
            let had_members = machine.members(scope).iter().any(|member| member.settled && member.instance != instance);
            let list = StoreEvent::List(node, foundings.len());
            self.queue.push(self.now, Scheduled::Store(Box::new(list)));
            self.stores.log.foundings.push(Founding { scope, instance, at: self.now, had_members, children: None });
        }
    }
}
