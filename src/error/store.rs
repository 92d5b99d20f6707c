//! The errors of a store: reaching the database, durable commands, and saved state.

use std::sync::Arc;

use thiserror::Error;

use super::{SpecError, StateError};
use crate::debug_with_message::debug_with_message;

/// The reason why the store did not carry out a request. No message contains the password.
#[derive(Clone, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreError {
    /// The URL, an environment variable or a setting is invalid. The message names the part and the remedy.
    #[error("the store is not configured correctly: {0}")]
    Config(Arc<str>),
    /// No connection could be opened, or it broke. With several hosts, the text has the cause for each.
    #[error("cannot reach the database ({0}): check that it is running, and its address")]
    Unreachable(Arc<str>),
    /// The database did not answer in time, or a row stayed locked.
    #[error(
        "the database did not answer in time: check its load, the network, and paused processes with open transactions"
    )]
    Timeout,
    /// The TLS handshake failed, or the server's certificate was rejected.
    #[error("cannot secure the connection to the database ({0}): check sslmode and sslrootcert")]
    Tls(Arc<str>),
    /// The database rejected the user or the password.
    #[error("the database rejected the login ({0}): check the user, the password and pg_hba.conf")]
    Authentication(Arc<str>),
    /// The database, or the directory of the SQLite file, does not exist.
    #[error("the database does not exist ({0}): create it, or correct the URL")]
    NoDatabase(Arc<str>),
    /// The user may not create or use haulout's tables and functions. If connecting fails for that reason, the text has the SQL to run, and
    /// the database is unchanged.
    ///
    /// If you revoke a right while a node runs, the requests that need the right fail until you grant it again. After a restart of the
    /// server or a failover, the node checks all rights again. If the right is still missing then, all requests of that node fail.
    #[error("permission denied ({0}): grant it, or let an administrator run the SQL of Store::schema_sql")]
    Permission(Arc<str>),
    /// The database has no space left.
    #[error("the disk of the database is full ({0}): free some space")]
    DiskFull(Arc<str>),
    /// The database accepts no writes, for example because it is a standby. With several hosts, the text has the cause for each.
    #[error("the database accepts no writes ({0}): connect to the primary, or start or promote one")]
    ReadOnly(Arc<str>),
    /// A later version of haulout has created or migrated the tables.
    #[error("the store has schema version {found}, and this haulout knows only up to {supported}: upgrade haulout")]
    NewerSchema {
        /// The version in the database.
        found: u32,
        /// The latest version that this haulout supports.
        supported: u32,
    },
    /// The tables that this process connected to were dropped, or the URL now leads to another store.
    #[error(
        "the store's tables were dropped or replaced: wait for their restore, or restart all nodes to use another store"
    )]
    Replaced,
    /// The other members of the scope use a different store.
    #[error("the other members of the scope use a different store: give this node the same database and schema")]
    OtherStore,
    /// The database returned something that haulout has not written.
    #[error("the store contains invalid data ({0}): repair or delete that row, or restore a backup")]
    Corrupt(Arc<str>),
    /// Any other error of the database.
    #[error("the database reported an error ({0}): see its log")]
    Database(Arc<str>),
    /// The database or its pooler refused a login, because it has reached a limit on connections.
    #[error(
        "the database has too many connections ({0}): raise the limit or close other clients; each Store needs up to 8"
    )]
    TooManyConnections(Arc<str>),
    /// The function that was passed to `StoreBuilder::password` returned an error, panicked or timed out. No login was tried.
    #[error("cannot get the password for the database ({0}): check the function passed to StoreBuilder::password")]
    Password(Arc<str>),
    /// The wait for a synchronous standby was cancelled. The primary has committed the request, but a failover may lose it.
    #[error("the wait for a synchronous standby was cancelled, so a failover may lose the commit: check the standbys")]
    NotReplicated,
    /// The database has no store, and `StoreBuilder::existing_only` forbids creating one. Nothing was changed.
    #[error("the database has no store ({0}): correct the URL, or let a service or an import create the store")]
    NoStore(Arc<str>),
    /// Commits wait for a synchronous standby that is away or slow, so the request has timed out. It may still take effect.
    #[error(
        "commits wait for a synchronous standby that does not confirm them: start it, or correct synchronous_standby_names"
    )]
    NoStandby,
    /// A table of the store lacks this index. A restore creates the indexes last, so rows may be missing too. Nothing was read or changed.
    /// If the index was dropped, create it again. `haulout store schema` prints its definition.
    #[error(
        "the store is incomplete, because the index {0} is missing: wait for the restore to end, or create it as Store::schema_sql does"
    )]
    Incomplete(Arc<str>),
    /// A delete has erased the state of an exclusive child, but the node with this name can't be reached and still holds the child's lock.
    /// The run on that node may answer from the deleted state until the node learns of the delete.
    #[error(
        "the node {0} can't be reached and still holds the lock of the deleted child: check the network, and repeat the delete"
    )]
    LockHeld(Arc<str>),
    /// The members of the scope write to another database server than this node reaches, so one of the two is a copy. This node commits
    /// nothing. See [`manual::failovers`](crate::manual::failovers#when-nodes-use-different-servers).
    #[error(
        "the other members write to another database server, such as the original of a copy: make the store's URL lead all nodes to one \
         server, and restart those that used the other"
    )]
    OtherServer,
    /// The store has this scope for another cluster, but not for this node's cluster, which has no older data either. The node would
    /// begin with empty data, so it reads and writes nothing. If the clusters are meant to share the store, call
    /// `Store::shared_with_other_clusters`.
    #[error("{}", other_cluster(own, other))]
    OtherCluster {
        /// The name of this node's cluster.
        own: Arc<str>,
        /// The name of the other cluster.
        other: Arc<str>,
    },
}

pub(super) fn other_cluster(own: &str, other: &str) -> String {
    format!(
        "the store has this scope for the cluster {other:?}, but not for the cluster {own:?}: correct the name in HAULOUT_CLUSTER, or \
         move the data with `haulout store export` and `haulout store import --from-cluster`; for a second cluster with data of its own, \
         use another schema or file, or call Store::shared_with_other_clusters"
    )
}

debug_with_message!(
    StoreError: Config, Unreachable, Timeout, Tls, Authentication, NoDatabase, Permission, DiskFull, ReadOnly,
    NewerSchema, Replaced, OtherStore, Corrupt, Database, TooManyConnections, Password, NotReplicated, NoStore,
    NoStandby, Incomplete, LockHeld, OtherServer, OtherCluster
);

/// The error of a start, update, terminate or apply whose store has failed. The variant tells whether the command took effect.
///
/// Both are safe to retry, and a retry that succeeds makes the change durable.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum DurabilityError {
    /// The command has changed nothing.
    #[error("nothing was changed, because the store failed: {0}")]
    NotApplied(StoreError),
    /// The change is in effect, but would be lost if all nodes stopped now. The node keeps trying to store it.
    #[error("the change is in effect but not yet durable, because the store failed: {0}")]
    NotDurable(StoreError),
}

/// The error returned when a child cannot load its saved state. The saved state is unchanged, and this run may not save.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum LoadError {
    /// The scope was joined without a store on this node.
    #[error("this scope has no store on this node: pass one to ScopeBuilder::store")]
    NoStore,
    /// The child has the option `init_first`, so its `init` may run while the previous run still saves. Load in `run` instead.
    #[error("a child with init_first cannot load in init, because its previous run may still save: load in run")]
    InInit,
    /// This run may not use the state. Either it is outdated: a newer run has taken a token, the child was terminated or updated, or this
    /// run has already ended. Or the child is on demand and the state under its id belongs to another kind, so the child is removed.
    /// Return from the run.
    #[error("this run is outdated and may not load the child's state: return from it")]
    Superseded,
    /// The saved state does not deserialize as the requested type. Deploy a version that can read it. A default for a field that was
    /// renamed or split would lose that field's data with the next save.
    #[error(
        "cannot deserialize the saved state as {type_name}: {reason}; it is kept, so deploy the version that saved it, or one that \
         migrates it"
    )]
    Deserialize {
        /// The name of the requested type.
        type_name: &'static str,
        /// What went wrong.
        reason: String,
    },
    /// A later version of the service has saved the state, with a higher [`VERSION`](crate::actor::Actor::VERSION). It is kept. If the run
    /// returns this error, the child moves to another node, until one can read it.
    #[error(
        "the saved state has version {found}, and this node reads only up to version {supported}; it is kept, so deploy a version \
         of the service that reads it"
    )]
    NewerVersion {
        /// The version of the saved state.
        found: u32,
        /// The highest version that this node reads.
        supported: u32,
    },
    /// The [migration](crate::actor::Actor::migrate) of a state with a lower version has failed. The state is kept. If the run returns this
    /// error, the child moves to another node, which may still run the version that saved it.
    #[error(
        "the migration from version {found} has failed: {reason}; the state is kept, so correct the migration or roll back"
    )]
    Migration {
        /// The version of the saved state.
        found: u32,
        /// What went wrong.
        reason: String,
    },
    /// The store has failed for as long as the lease lasts. It is safe to load again.
    #[error("cannot load the saved state: {0}")]
    Store(#[from] StoreError),
    /// The child is a periodic job, whose state haulout keeps. Keep your own state in your database.
    #[error("the state of a periodic job belongs to haulout: keep your own state in your database")]
    Reserved,
}

/// The error returned when a child cannot save or delete its state.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum SaveError {
    /// The scope was joined without a store on this node. Nothing was saved.
    #[error("this scope has no store on this node: pass one to ScopeBuilder::store")]
    NoStore,
    /// This run has not loaded the state, or could not deserialize it. Or a commit with messages has not succeeded, or was built or
    /// delivered before the last load. Nothing was saved.
    #[error(
        "nothing was saved, because this run has not loaded the saved state, or not since a commit that did not succeed: call load first"
    )]
    NotLoaded,
    /// The state cannot be serialized. Nothing was saved.
    #[error(transparent)]
    State(#[from] StateError),
    /// The state is too large. Nothing was saved.
    #[error("nothing was saved, because the state is {len} bytes and at most {max} are allowed: split the child")]
    TooLarge {
        /// The serialized size in bytes.
        len: usize,
        /// The limit in bytes, 16 MiB.
        max: usize,
    },
    /// This run may not save any more. Either its token is outdated, because a newer run has taken one or the child was deleted, and it has
    /// received the stop signal. Or it has already ended, and the save comes from a task that outlived it. In that case no newer run need
    /// exist.
    #[error("{}, because this run is outdated or has ended: return from it", outcome(*may_be_saved))]
    Superseded {
        /// Whether the state may have been saved anyway: an earlier attempt went unanswered, or the run ended while the save was under way.
        may_be_saved: bool,
    },
    /// The store has failed for as long as the lease lasts. Save again, or return the error so that the next run loads what was saved.
    #[error("{}: {error}", outcome(*may_be_saved))]
    Store {
        /// The last failure.
        error: StoreError,
        /// Whether the save was sent. It may then still take effect, but not after a later load or save.
        may_be_saved: bool,
    },
    /// A message of a commit is invalid, or there are too many. Nothing was saved or sent.
    #[error("nothing was committed: {0}")]
    Message(#[from] MessageError),
}

/// The reason why a durable message or an alarm is refused.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageError {
    /// The scope was joined without durable messages on this node.
    #[error("durable messages are off in this scope: call ScopeBuilder::durable_messages")]
    Disabled,
    /// The request is larger than 64 KiB.
    #[error("a message is {len} bytes, and at most {max} are allowed: store the data elsewhere, and send its key")]
    TooLarge {
        /// The serialized size in bytes.
        len: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// The commit or the handler has more than 10,000 messages, alarms and cancellations, or more than 16 MiB of them.
    #[error("a commit takes up to 10,000 messages and 16 MiB of them: send a part, and set an alarm for the rest")]
    TooMany,
    /// The request cannot be serialized, or its own type could not deserialize it again.
    #[error("cannot serialize a message: {0}")]
    Unwritable(Arc<str>),
    /// The name of the request or the alarm is empty or longer than 255 bytes.
    #[error("the name of a request or an alarm is {len} bytes long: it must be 1 to 255 bytes")]
    Name {
        /// The length in bytes.
        len: usize,
    },
    /// The id or the spec of the receiver is invalid.
    #[error("the receiver of a message is invalid: {0}")]
    Receiver(#[from] SpecError),
    /// The receiver is in another scope than the sender.
    #[error("the receiver of a message is in another scope: take its handle from the sender's context")]
    OtherScope,
    /// The text is not the id of a message.
    #[error("this is not the id of a message, which is three numbers with hyphens, like 220534567000001-7-0")]
    Id,
    /// The idempotency key is empty or longer than 255 bytes.
    #[error("an idempotency key is {len} bytes long: it must be 1 to 255 bytes")]
    Key {
        /// The length in bytes.
        len: usize,
    },
}

/// The error returned when a message from outside is not known to be durable. Only [`InDoubt`](Self::InDoubt) may have sent it.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum SendError {
    /// The message is invalid.
    #[error("nothing was sent: {0}")]
    Message(#[from] MessageError),
    /// No node has joined the scope with [`outside_messages`](crate::ScopeBuilder::outside_messages).
    #[error(
        "nothing was sent, because no node has opted in to messages from outside: call ScopeBuilder::outside_messages"
    )]
    NotOptedIn,
    /// The store or the node has refused it, or no node was reached, for this reason.
    #[error("nothing was sent: {0}")]
    NotSent(Arc<str>),
    /// The time is up, and the last attempt has failed for this reason. The message may be durable, or may still become so. Send it again
    /// if it has a key.
    #[error("the message may or may not be sent: {0}")]
    InDoubt(Arc<str>),
}

fn outcome(may_be_saved: bool) -> &'static str {
    if may_be_saved { "the state may or may not be saved" } else { "the state was not saved" }
}
