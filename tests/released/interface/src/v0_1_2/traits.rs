//! The traits that the new types implement. The compiler checks them.

use std::fmt::{Debug, Display};

use haulout::admin::{
    Candidate, ChildDescription, ChildFilter, ChildSummary, Condition, DrainProgress, Explanation, FoundChildren,
    History, HistoryEntry, HistoryEvent, MemberStatus, NodeReport, Plan, PlannedMove, Problem, Report, ScopeStatus,
    StuckChild, Verdict,
};
use haulout::{
    AdminError, DeleteStateError, DurabilityError, Imported, LoadError, MemberInfo, SaveError, SavedState, SavedStates,
    SendItemError, StateStatus, Store, StoreError, StoreStatus, StoredChild, StreamError, StreamSender, Subscribe,
    Subscription,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::fixture::Add;
use crate::v0_1_1::traits::implement;

implement!([Clone + Debug + Eq + Send + Sync + Serialize + DeserializeOwned]
    Candidate, ChildFilter, ChildSummary, Condition, DrainProgress, Explanation, FoundChildren, HistoryEntry, HistoryEvent,
    MemberInfo, MemberStatus, NodeReport, Plan, PlannedMove, Problem, Report, ScopeStatus, StreamError, StuckChild, Verdict
);
implement!([Clone + Debug + Eq + Send + Sync] Imported, SavedState, StateStatus, StoreStatus, StoredChild);
implement!([Clone + Eq] AdminError, DeleteStateError, DurabilityError, LoadError, SaveError, SendItemError, StoreError);
implement!([Clone + Debug + Send + Sync + 'static] ChildDescription, SavedStates, Store);
implement!([Debug + Send + Unpin + 'static] History, StreamSender<Add>, Subscribe<Add>, Subscription<Add>);
implement!([Copy + Ord] Condition, HistoryEvent);
implement!([Copy] StateStatus);
implement!([Default] ChildFilter, DrainProgress, FoundChildren, Imported, Plan);
implement!([Display] Condition, HistoryEntry, StoreStatus, Verdict);
