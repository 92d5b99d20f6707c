//! The new errors, names, traits, modules and options.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;

use haulout::actor::{ActorContext, ActorOptions, ActorRef, Subscriber};
use haulout::admin::{
    Activity, BusyChildren, ChildLoad, ChildOrder, Failures, HistoryEvent, LostMember, Minute, OverdueMessages,
    ProblemKind,
};
use haulout::calls::CallError;
use haulout::children::SpecError;
use haulout::clients::ClientError;
use haulout::commands::StartError;
use haulout::messages::{
    COMMIT_BYTES_MAX, COMMIT_MESSAGES_MAX, Commit, Delivery, EncodedState, Message, MessageError, MessageId,
    PendingMessage, PendingMessages,
};
use haulout::monitoring::Stats;
use haulout::nodes::LeaveError;
use haulout::store::{SaveError, Store, StoreBuilder, StoreError};
use haulout::testing::{Cluster, Host, Report, Test, TestNode, TestStore};
use haulout::{BoxError, ChildId};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::fixture::{Account, Watch};
use crate::programs::assert_accepted;
use crate::v0_1_1::errors::assert_distinct;
use crate::v0_1_1::traits::implement;

implement!([Clone + Debug + Eq + Send + Sync + Serialize + DeserializeOwned]
    Activity, BusyChildren, ChildLoad, ChildOrder, Failures, LostMember, Minute, OverdueMessages, ProblemKind
);
implement!([Clone + Debug + Send + Sync + 'static]
    ActorOptions, ActorRef<Account>, EncodedState, Message, PendingMessage, PendingMessages, StoreBuilder
);
implement!([Debug + Send] ActorContext<Account>, Commit, Delivery, Subscriber<Watch>);
implement!([Sync] ActorContext<Account>);
implement!([Clone + Debug] Cluster, Host, Report, Test, TestNode, TestStore);
implement!([Copy] ChildOrder, Failures, Minute, OverdueMessages, ProblemKind, Test);
implement!([Copy + Debug + Display + FromStr + Hash + Ord] MessageId);
implement!([Clone + Eq] EncodedState, MessageError, TestNode);
implement!([Default] Activity, BusyChildren, ChildOrder, ProblemKind);
implement!([Display] OverdueMessages);
implement!([IntoFuture<Output = Result<(), SaveError>>] Commit);
implement!([Debug] CallError, ClientError, StartError, Stats);

const _: () = assert!(COMMIT_BYTES_MAX >= 16 << 20 && COMMIT_MESSAGES_MAX >= 10_000);

#[test]
fn every_new_error_can_be_built_and_has_its_own_message() {
    assert_distinct(&[
        MessageError::Disabled,
        MessageError::TooLarge { len: 2_usize, max: 1_usize },
        MessageError::TooMany,
        MessageError::Unwritable("why".into()),
        MessageError::Name { len: 0_usize },
        MessageError::Receiver(SpecError::IdLength { len: 0 }),
        MessageError::OtherScope,
        MessageError::Id,
    ]);
    assert_distinct(&[
        StoreError::TooManyConnections("why".into()),
        StoreError::Password("why".into()),
        StoreError::NotReplicated,
    ]);
    assert_distinct(&[SaveError::Message(MessageError::TooMany), SaveError::NotLoaded]);
    assert_distinct(&[LeaveError::SavesUnfinished { children: vec![ChildId::new("a").unwrap()] }]);
}

#[test]
fn variants_keep_their_serialized_names() {
    use ChildOrder::{Condition, Id, Kind, Node, Restarts, Since};
    use ProblemKind::{Child, Inbox, Member, MemberLost, Messages, Refused, Store, Unknown};
    assert_eq!(
        json!([Id, Condition, Kind, Node, Restarts, Since]),
        json!(["id", "condition", "kind", "node", "restarts", "since"])
    );
    assert_eq!(
        json!([Store, MemberLost, Member, Refused, Child, Inbox, Messages, Unknown]),
        json!(["store", "member_lost", "member", "refused", "child", "inbox", "messages", "unknown"])
    );
    assert_eq!(json!([HistoryEvent::Removed, HistoryEvent::StateLost]), json!(["removed", "state_lost"]));
}

#[tokio::test]
async fn a_builder_connects_now_or_later() {
    let builder = Store::builder("sqlite::memory:").password(|| async { Ok::<_, BoxError>("secret".to_owned()) });
    for store in [builder.clone().connect().await, builder.connect_lazy()] {
        assert_eq!(store.unwrap().scopes("shop").await, Ok(Vec::new()));
    }
    let _: fn() -> StoreBuilder = Store::builder_from_env;
}

#[test]
fn every_new_option_is_accepted() {
    assert_accepted(include_str!("../../files/0.1.3/commands.txt"));
}
