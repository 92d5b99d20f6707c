//! The traits that the new types implement. The compiler checks them.

use std::fmt::{Debug, Display};
use std::hash::Hash;

use haulout::{
    Applied, Apply, ApplyError, Blocked, CallChild, CallEach, CallError, ChildInfo, ChildRef, ChildState, ChildStatus,
    ChildWatch, Client, ClientError, HostPort, HostPortError, InDoubt, Inbox, Location, NotRunning, Outcome, Received,
    Replies, ReplyTo, SendToChild, Standing, StartOrUpdate, StartReason, StartedOrUpdated, StateError, StopReason,
    Unavailable, Undelivered, Unplaced, WatchError,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::fixture::Deposit;

/// Fails to compile unless each of the types satisfies the bounds.
macro_rules! implement {
    ([$($bounds:tt)*] $($type:ty),*) => {
        const _: () = {
            const fn check<T: $($bounds)*>() {}
            $(check::<$type>();)*
        };
    };
}
#[cfg(feature = "v0_1_2")]
pub(crate) use implement;

implement!([Debug + Send + 'static] CallChild<Deposit>, CallEach<Deposit>, CallEach<Deposit, ClientError>, ChildWatch);
implement!([Debug + Send + Sync + 'static] Apply, Inbox, Received, Replies<Deposit>, ReplyTo<Deposit>, ReplyTo<()>);
implement!([Debug + Send + Sync + 'static] SendToChild, StartOrUpdate);
implement!([IntoFuture<IntoFuture: Send + 'static>] Apply, CallChild<Deposit>, CallEach<Deposit>, SendToChild, StartOrUpdate);
implement!([Clone + Debug + Send + Sync + 'static] ChildRef, Client);
implement!([Clone + Debug + Eq + Send + Sync] ChildStatus, NotRunning, Standing, StartReason, StopReason);
implement!([Clone + Eq] ApplyError, CallError, ClientError, HostPortError, InDoubt, StateError, Undelivered, WatchError);
implement!([Copy + Debug + Default + Display + Eq + Send + Sync] Applied);
implement!([Copy + Debug + Eq + Hash + Send + Sync] Blocked, StartedOrUpdated);
implement!([Clone + Debug + Hash + Ord + Send + Sync] Blocked, HostPort);
implement!([Serialize + DeserializeOwned] ChildInfo, ChildState, Location, Outcome, Unplaced);
implement!([Serialize + DeserializeOwned] CallError, InDoubt, Unavailable, Undelivered);
