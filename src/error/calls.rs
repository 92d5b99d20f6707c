//! Why a call to a child has brought no reply.
//!
//! These errors travel to clients: a new variant goes behind the last one that is serialized.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{SpecError, Unavailable};
use crate::status::NotRunning;

/// A call to a child that has brought no reply. It says whether the child may have carried out the request.
///
/// # Example
/// ```no_run
/// # use haulout::{CallError, Request};
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Deposit { amount: u64 }
/// # impl Request for Deposit { const NAME: &'static str = "deposit"; type Reply = u64; }
/// # async fn example(account: haulout::ChildRef) {
/// match account.call(Deposit { amount: 5 }).await {
///     Ok(balance) => println!("{balance} now"),
///     Err(CallError::Undelivered(why)) => println!("nothing was done, so try again: {why}"),
///     Err(CallError::InDoubt(why)) => println!("look whether it was done: {why}"),
/// }
/// # }
/// ```
#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallError {
    /// The child has not carried out the request, and will not. It is safe to call again.
    #[error("nothing was done: {0}")]
    Undelivered(#[from] Undelivered),
    /// The child may have carried out the request, or be about to. Ask it before you call again.
    #[error("it may have been done: {0}")]
    InDoubt(#[from] InDoubt),
}

/// Why a child has not carried out a request.
#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Undelivered {
    /// No child with this id is known. Start it.
    #[error("there is no such child")]
    NotFound,
    /// It does not run, and either can run nowhere or did not run before the time of the call was up.
    #[error("the child does not run: {0}")]
    NotRunning(NotRunning),
    /// It was not reached before the time of the call was up: it moves, or its node can't be reached. Call again.
    #[error("the child was not reached in time: it moves, or its node can't be reached")]
    NotReached,
    /// It has not begun to take requests before the time of the call was up. It is about to start or to move, so give it more time; or it
    /// never reads its inbox, by `ctx.inbox()` and `next`.
    #[error("the child did not take requests in time: it starts or moves, or never reads its inbox (ctx.inbox())")]
    NoInbox,
    /// Its inbox was full until the time of the call was up. Call less often, or give the child less to do.
    #[error("the inbox of the child stayed full")]
    InboxFull,
    /// It waited in the inbox until the time of the call was up. The child is busy: give it more time.
    #[error("the child was busy and had not taken the request when the time was up")]
    NotTaken,
    /// The child does not know requests of this name. A later version of the service may.
    #[error("the child does not take such requests")]
    UnknownRequest,
    /// The child could not read the request. Its type has changed between the versions of the service.
    #[error("the child could not read the request: {0}")]
    Unreadable(Arc<str>),
    /// The child has refused it, for this reason.
    #[error("the child has refused: {0}")]
    Refused(Arc<str>),
    /// The request does not serialize, or its own type could not read it back. The text names the field.
    #[error("the request does not serialize: {0}")]
    Unwritable(Arc<str>),
    /// The request is larger than 16 MiB, or than `NodeBuilder::call_bytes_max` allows. Send it in parts.
    #[error("the request has {bytes} bytes, and {max} are the most: send it in parts")]
    TooLarge {
        /// How large it is.
        bytes: usize,
        /// The most.
        max: usize,
    },
    /// The name of the request is empty or longer than 255 bytes.
    #[error("the name of a request has 1 to 255 bytes, and not {bytes}")]
    Name {
        /// How many bytes it has.
        bytes: usize,
    },
    /// The child runs on a node of haulout 0.1.0. Deploy a later one there.
    #[error("{node}, where the child runs, is too old to take calls")]
    NodeTooOld {
        /// The name of that node.
        node: Arc<str>,
    },
    /// The call did not reach the supervisor.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// No node has let this client in before the time of the call was up. The text names each seed, and what is wrong with it.
    #[error("no node lets this client in: {0}")]
    NoNode(Arc<str>),
    /// The id of the child can't be one. Unlike the others, this variant can't be serialized.
    #[error(transparent)]
    #[serde(skip)]
    Spec(#[from] SpecError),
}

/// Why it is not known whether a child has carried out a request.
#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum InDoubt {
    /// The child has taken the request and had not replied when the time of the call was up.
    #[error("the child had not replied when the time was up")]
    TimeUp,
    /// The child has dropped the request without a reply.
    #[error("the child dropped the request without a reply")]
    Dropped,
    /// The child has panicked over the request.
    #[error("the child panicked over the request")]
    Crashed,
    /// The stream to the node of the child has ended: that node was killed, left, or was cut off.
    #[error("the connection to the node of the child has ended")]
    Lost,
    /// The reply came from a run of the child that is over, after one from a later run.
    #[error("a later run of the child has replied meanwhile")]
    Superseded,
    /// The reply can't be read: its type has changed between the versions of the service. The request was carried out.
    #[error("the reply can't be read: {0}")]
    Unreadable(Arc<str>),
    /// The reply is larger than the node of the child allows, or does not serialize. The request was carried out.
    #[error("the child could not send its reply: {0}")]
    Unsent(Arc<str>),
}

impl From<SpecError> for CallError {
    fn from(error: SpecError) -> Self {
        Undelivered::from(error).into()
    }
}

impl From<Unavailable> for CallError {
    fn from(error: Unavailable) -> Self {
        Undelivered::from(error).into()
    }
}
