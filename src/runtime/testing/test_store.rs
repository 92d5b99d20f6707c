//! The test's handle to the store: its faults and its contents.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;

use super::node::TestNode;
use super::world::database::{Database, Outage, SaveFault};
use super::world::journal::Journal;
use super::world::schedule::millis;
use crate::actor::{Table, TableKey};
use crate::error::LoadError;
use crate::runtime::codec::stored_state;
use crate::runtime::store::Store;
use crate::runtime::sync::lock;
use crate::spec::ChildId;

/// The store of a [`Cluster`](super::Cluster). It is in memory, begins empty in each run, and keeps what it has committed. A request takes
/// 2 to 10 ms. Cheap to clone.
///
/// A fault for the *next save* of a child fires once, in whichever scope has that id. If it has not fired when the body returns, the
/// test fails, so that a wrong id can't go unnoticed. Methods panic if an id is empty or longer than 255 bytes.
///
/// # Example
/// ```
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Deposit { key: u64, cents: u64 }
/// # impl haulout::Request for Deposit { const NAME: &'static str = "deposit"; const IDEMPOTENT: bool = true; type Reply = (); }
/// # #[derive(serde::Deserialize)] struct Books { cents: u64 }
/// # async fn example(cluster: haulout::testing::Cluster, account: haulout::ChildRef) -> Result<(), haulout::BoxError> {
/// cluster.store().crash_after_next_save("a");
/// account.call(Deposit { key: 1, cents: 5 }).await?; // sent again, because it is idempotent
/// assert_eq!(cluster.store().saved::<Books>("a")?.map(|books| books.cents), Some(5));
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct TestStore {
    pub(super) database: Arc<Database>,
    pub(super) journal: Arc<Journal>,
    pub(super) handle: Store,
}

impl TestStore {
    /// Refuses all requests, until [`up`](Self::up).
    pub fn down(&self) {
        self.journal.action("the store goes down");
        lock(&self.database.outage).is_down = true;
    }

    /// Adds this delay to every request, until [`up`](Self::up). A request that times out is still carried out.
    pub fn slow(&self, delay: Duration) {
        self.journal.action(format_args!("the store takes {delay:?} longer for each request"));
        lock(&self.database.outage).delay = millis(delay);
    }

    /// Drops the requests of one node, so that they time out, until [`up`](Self::up). A restart of the node does not end it.
    #[track_caller]
    pub fn cut_off(&self, node: &TestNode) {
        node.assert_current();
        self.journal.action(format_args!("the store is cut off from {}", node.name()));
        lock(&self.database.outage).cut_off.insert(node.host);
    }

    /// Ends [`down`](Self::down), [`slow`](Self::slow) and [`cut_off`](Self::cut_off).
    pub fn up(&self) {
        let outage = std::mem::take(&mut *lock(&self.database.outage));
        if outage != Outage::default() {
            self.journal.action("the store is repaired");
        }
    }

    /// Drops the next save of this child, and [crashes](TestNode::crash) its node. This finds a child that replies before it has saved.
    #[track_caller]
    pub fn crash_before_next_save(&self, id: impl AsRef<[u8]>) {
        self.arm(SaveFault::CrashBefore, Some(child_id(id.as_ref())));
    }

    /// Commits the next save of this child, and [crashes](TestNode::crash) its node before the child learns of that. This finds a request
    /// that is retried and is not idempotent.
    #[track_caller]
    pub fn crash_after_next_save(&self, id: impl AsRef<[u8]>) {
        self.arm(SaveFault::CrashAfter, Some(child_id(id.as_ref())));
    }

    /// Commits the next save of this child, and breaks the connection before the answer. The node sends the save again.
    #[track_caller]
    pub fn lose_answer_to_next_save(&self, id: impl AsRef<[u8]>) {
        self.arm(SaveFault::LoseAnswer, Some(child_id(id.as_ref())));
    }

    /// Returns the state that is committed for this child, or `None` if there is none. It takes no virtual time, and works during faults.
    /// An actor's state is read in the form of the version that has saved it, without a migration.
    ///
    /// # Errors
    /// [`LoadError::Deserialize`] if the state is not a `T`.
    ///
    /// # Panics
    /// If several scopes have a state with this id. Read those through [`handle`](Self::handle).
    #[track_caller]
    pub fn saved<T: DeserializeOwned>(&self, id: impl AsRef<[u8]>) -> Result<Option<T>, LoadError> {
        let states = self.database.states(child_id(id.as_ref()));
        assert!(states.len() <= 1, "several scopes have a state with this id: use store.handle().saved_states(..)");
        states.first().map(|state| stored_state::decode(state)).transpose()
    }

    /// Returns the committed rows of an actor's table, in the order of their keys. `id` is `KIND/key`. It takes no virtual time, and works
    /// during faults.
    ///
    /// # Panics
    /// If a row does not have the table's types, or if several scopes have such rows.
    #[track_caller]
    pub fn rows<K: TableKey, V: DeserializeOwned>(&self, id: impl AsRef<[u8]>, table: Table<K, V>) -> Vec<(K, V)> {
        let mut tables = self.database.rows(child_id(id.as_ref()), table.name());
        assert!(tables.len() <= 1, "several scopes have rows with this id: use store.handle().rows(..)");
        match tables.pop().unwrap_or_default().iter().map(|(key, value)| table.decode(key, value)).collect() {
            Ok(rows) => rows,
            Err(error) => panic!("{error}"),
        }
    }

    /// Returns the test's own connection, for example to [put](crate::SavedStates::put) a state from production into the store, or to
    /// [send](crate::messages::PendingMessages::send) a message as SQL would. Give nodes [their own](super::Host::store), or faults will miss them.
    pub fn handle(&self) -> Store {
        self.handle.clone()
    }

    pub(super) fn arm(&self, fault: SaveFault, child: Option<ChildId>) {
        lock(&self.database.armed).push((fault, child));
    }

    /// Removes the faults that wait for the save of any child.
    pub(super) fn disarm_untargeted(&self) {
        lock(&self.database.armed).retain(|(_, child)| child.is_some());
    }

    pub(super) fn check_fired(&self) -> Result<(), String> {
        match lock(&self.database.armed).iter().find_map(|(_, child)| child.as_ref()) {
            Some(id) => {
                Err(format!("the fault for the next save of {id} never fired: check the id, or wait for the save"))
            }
            None => Ok(()),
        }
    }
}

#[track_caller]
pub(super) fn child_id(id: &[u8]) -> ChildId {
    match ChildId::new(id) {
        Ok(id) => id,
        Err(error) => panic!("{error}"),
    }
}

impl fmt::Debug for TestStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestStore").finish_non_exhaustive()
    }
}
