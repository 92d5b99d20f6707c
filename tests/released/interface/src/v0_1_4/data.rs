//! The new errors, names and traits, and snapshots of a store.

use std::fmt::{Debug, Display};

use haulout::actor::{
    ReadContext, ResourceType, SendToActor, SqlMessage, StoredRow, StoredRows, Table, TableError, TaskContext,
    TaskError, TaskOptions,
};
use haulout::admin::{HandlerError, HandlerStats, Handlers, ProblemKind, RunningHandler, TaskInfo, TaskState};
use haulout::messages::{MessageError, OutsideMessage, SendError, StoredKey};
use haulout::monitoring::HandlerMonitor;
use haulout::{ChildId, JoinScopeError, LoadError, Store, StoreError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::fixture::{Order, Payment, secs};
use crate::v0_1_1::errors::assert_distinct;
use crate::v0_1_1::traits::implement;

implement!([Clone + Debug + Eq + Send + Sync + Serialize + DeserializeOwned]
    HandlerError, HandlerStats, Handlers, RunningHandler, TaskError, TaskInfo, TaskState
);
implement!([Clone + Debug + Send + Sync + 'static] OutsideMessage, StoredKey, StoredRow, StoredRows);
implement!([Copy + Debug + Send + Sync] ResourceType, Table<u64, Payment>, TaskOptions, TaskState);
implement!([Debug + Send + Sync] ReadContext<Order>, SqlMessage<Order>, TaskContext<Order>);
implement!([Debug + Send] HandlerMonitor, SendToActor);
implement!([Clone + Eq] SendError, StoredRow, TableError, TaskOptions);
implement!([Default] Handlers, TaskOptions);
implement!([Display] TaskInfo);
implement!([IntoFuture<Output = Result<(), SendError>>] SendToActor);
implement!([From<MessageError>] SendError);

#[test]
fn every_new_error_can_be_built_and_has_its_own_message() {
    assert_distinct(&[
        SendError::Message(MessageError::Key { len: 0_usize }),
        SendError::NotOptedIn,
        SendError::NotSent("why".into()),
        SendError::InDoubt("why".into()),
    ]);
    assert_distinct(&[
        TableError::Deserialize { table: "a", key: "1".to_owned(), type_name: "u64", reason: "why".to_owned() },
        TableError::TooLarge { table: "a" },
        TableError::Forbidden(StoreError::NotReplicated),
    ]);
    assert_distinct(&[
        TaskError::Failed("why".to_owned()),
        TaskError::Panicked("why".to_owned()),
        TaskError::TimedOut(secs(1)),
        TaskError::Output("why".to_owned()),
    ]);
    assert_distinct(&[
        LoadError::NewerVersion { found: 2_u32, supported: 1_u32 },
        LoadError::Migration { found: 0_u32, reason: "why".to_owned() },
    ]);
    assert_distinct(&[
        JoinScopeError::UnknownTask { kind: "a".into(), task_type: "b".into() },
        JoinScopeError::MissingResource { kind: "a".into(), resource: "b".into() },
    ]);
}

#[test]
fn variants_keep_their_names() {
    assert_eq!(json!([ProblemKind::Handler, ProblemKind::Task]), json!(["handler", "task"]));
    let states = [TaskState::Running, TaskState::Finishing, TaskState::Waiting, TaskState::Stored];
    assert_eq!(states.map(TaskState::as_str), ["running", "finishing", "waiting", "stored"]);
    // A service may keep such an error in a state.
    let errors = [TaskError::Failed("a".into()), TaskError::Panicked("b".into()), TaskError::Output("c".into())];
    assert_eq!(json!(errors), json!([{"Failed": "a"}, {"Panicked": "b"}, {"Output": "c"}]));
    assert_eq!(json!(TaskError::TimedOut(secs(1))), json!({"TimedOut": {"secs": 1, "nanos": 0}}));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_does_not_see_later_changes() {
    let dir = std::env::temp_dir().join(format!("released-snapshot-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let url = format!("sqlite:{}/store.db", dir.display());
    let id = ChildId::new("a").unwrap();
    let states = Store::connect(&url).await.unwrap().saved_states("shop", "orders");
    states.put(&id, vec![1]).await.unwrap();

    let snapshot = Store::builder(&url).connect_snapshot().await.unwrap().saved_states("shop", "orders");
    assert_eq!(snapshot.get("a").await.unwrap().unwrap().decode(), Ok(1_u8));
    states.put(&id, vec![2]).await.unwrap();
    assert_eq!(snapshot.get("a").await.unwrap().unwrap().decode(), Ok(1_u8));
    std::fs::remove_dir_all(&dir).unwrap();
}
