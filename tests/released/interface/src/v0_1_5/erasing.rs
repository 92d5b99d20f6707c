//! Deletes with keys, the keys in a store, and requests for an existing actor only.

use std::time::SystemTime;

use haulout::actor::{ActorRef, SqlMessage};
use haulout::messages::StoredKey;
use haulout::testing::seeds;
use haulout::{CallError, ChildId, ClientError, DeleteStateError, TerminateError, Undelivered};

use super::fixture::{Diary, Erase, SCOPE, Share, note, notes, secs, service};

/// Method: all diaries get a call with the same key twice, with a delete in between. Its repeat is handled only if the key is gone.
#[test]
fn each_delete_with_keys_frees_them() {
    seeds(1, async |cluster| {
        let node = cluster.start(1, service).await?.remove(0);
        let supervisor = node.supervisor();
        let erased = ["by-handler", "by-node", "by-client", "by-store"];
        for key in erased.into_iter().chain(["keeps-keys"]) {
            supervisor.actor::<Diary>(key).call(note("old")).key("a").await?;
        }

        supervisor.actor::<Diary>("by-handler").call(Erase {}).await?;
        let by_node: Result<(), TerminateError> = supervisor.delete_child_with_keys("diary/by-node").await;
        by_node?;
        let client = cluster.client(SCOPE).await?;
        let by_client: Result<(), ClientError> = client.delete_child_with_keys("diary/by-client").await;
        by_client?;
        supervisor.delete_child("diary/keeps-keys").await?;
        node.leave().await?;
        let states = cluster.store().handle().saved_states(&cluster.config().cluster, SCOPE);
        let by_store: Result<bool, DeleteStateError> = states.delete_with_keys(&ChildId::new("diary/by-store")?).await;
        assert!(by_store?);

        node.restart().await?;
        for key in erased {
            let diary = node.supervisor().actor::<Diary>(key);
            assert_eq!(diary.call(note("new")).key("a").await?, 1, "{key}");
            assert_eq!(notes(&cluster, key), ["new"], "{key}");
        }
        let kept = node.supervisor().actor::<Diary>("keeps-keys").call(note("new")).key("a").await;
        assert!(kept.is_err_and(|error| error.is_key_conflict()));
        Ok(())
    });
}

#[test]
fn an_operator_lists_and_frees_keys() {
    seeds(1, async |cluster| {
        let diary = cluster.start(1, service).await?[0].supervisor().actor::<Diary>("ann");
        diary.call(note("called")).key("call").await?;
        diary.send(note("sent")).key("message").await?;
        diary.send(note("without a key")).await?;
        cluster.advance(secs(2)).await;

        let messages = cluster.store().handle().messages(&cluster.config().cluster, SCOPE);
        let mut keys: Vec<StoredKey> = messages.keys(None).await?;
        assert_eq!(keys.len(), 3);
        keys.retain(|key| !key.is_generated());
        keys.sort_by_key(StoredKey::is_of_message);
        let listed: Vec<(&[u8], bool)> = keys.iter().map(|key| (key.key(), key.is_of_message())).collect();
        assert_eq!(listed, [(&b"call"[..], false), (&b"message"[..], true)]);
        let expires: SystemTime = keys[0].expires();
        assert!(expires > cluster.now() + secs(3_500));

        let freed: usize = messages.delete_keys(&ChildId::new("diary/ann")?, &["call", "message", "unknown"]).await?;
        assert_eq!(freed, 2);
        assert_eq!(diary.call(note("called")).key("call").await?, 4);
        Ok(())
    });
}

#[test]
fn a_request_with_if_exists_creates_no_actor() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        let ann = supervisor.actor::<Diary>("ann");
        ann.call(note("first")).await?;
        let nobody: ActorRef<Diary> = supervisor.actor::<Diary>("nobody").if_exists();
        let called = nobody.call(note("called")).await;
        assert!(matches!(called, Err(CallError::Undelivered(Undelivered::NotFound))), "{called:?}");
        nobody.send(note("sent")).await?;
        ann.call(Share { with: "nobody".into() }).await?;

        ann.if_exists().call(note("called")).await?;
        ann.if_exists().send(note("sent")).await?;
        cluster.advance(secs(2)).await;
        ann.call(Share { with: "ann".into() }).await?;
        cluster.advance(secs(2)).await;
        assert_eq!(notes(&cluster, "ann"), ["first", "called", "sent", "shared"]);
        assert!(cluster.store().saved::<Diary>("diary/nobody")?.is_none());
        Ok(())
    });
}

/// The tests of `operator/` execute such statements.
#[test]
fn a_statement_with_if_exists_differs_from_a_plain_one() {
    let plain = || SqlMessage::<Diary>::new(SCOPE, "ann", note("sent"));
    let if_exists: SqlMessage<Diary> = plain().if_exists();
    assert_ne!(if_exists.to_postgres().unwrap(), plain().to_postgres().unwrap());
    assert_ne!(if_exists.to_sqlite().unwrap(), plain().to_sqlite().unwrap());
}
