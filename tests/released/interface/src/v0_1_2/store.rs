//! Durable and exclusive children, saved state, and the store without a node.

use std::time::Duration;

use haulout::{
    ChildId, Config, DeleteStateError, Imported, JoinScopeError, LoadError, SaveError, SavedState, SavedStates,
    StateStatus, Store, StoreError, StoredChild,
};

use super::fixture::{Add, SCOPE, cart, join, memory, puppet, scope, start_puppet, with_puppets};
use crate::service::LONG;

fn states(store: &Store) -> SavedStates {
    store.saved_states(&Config::default().cluster, SCOPE)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_loads_saves_and_deletes_its_state() {
    let store = memory().await;
    let (supervisor, mut contexts) = with_puppets("saves", &store).await;
    let ctx = start_puppet(&supervisor, &mut contexts, puppet("a").keep_state().unwrap()).await;
    let _: StateStatus = ctx.state_status();
    assert_eq!((ctx.token(), ctx.save(&1_u64).await), (None, Err(SaveError::NotLoaded)));
    assert_eq!(ctx.load::<u64>().await, Ok(None));
    assert_eq!(ctx.save(&7_u64).await, Ok(()));
    assert_eq!(ctx.load::<u64>().await, Ok(Some(7)));
    assert!(matches!(ctx.load::<Vec<String>>().await, Err(LoadError::Deserialize { .. })));
    assert_eq!(ctx.delete_saved().await, Ok(()));
    assert_eq!(states(&store).get("a").await, Ok(None));

    assert_eq!(ctx.load::<u64>().await, Ok(None));
    states(&store).put(ctx.id(), vec![9]).await.unwrap();
    assert!(matches!(ctx.save(&8_u64).await, Err(SaveError::Superseded { .. })));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exclusive_run_has_a_lock_and_a_rising_token() {
    let store = memory().await.lease(Duration::from_secs(60));
    let (supervisor, mut contexts) = with_puppets("exclusive", &store).await;
    let first = start_puppet(&supervisor, &mut contexts, puppet("a").exclusive().unwrap()).await;
    first.abort_process_on_overrun();
    let token: u64 = first.token().unwrap();
    assert!(first.is_authorised());
    assert_eq!((first.load::<u64>().await, first.save(&1_u64).await), (Ok(None), Ok(())));
    assert_eq!(states(&store).delete("a").await, Err(DeleteStateError::Locked));
    supervisor.terminate_child("a").await.unwrap();
    let second = start_puppet(&supervisor, &mut contexts, puppet("a").exclusive().unwrap()).await;
    assert!(second.token().unwrap() > token && second.is_authorised() && !first.is_authorised());
}

/// Goal: children and states outlive their cluster. Method: a new node runs on a copy of the store of one that has left.
#[tokio::test(flavor = "multi_thread")]
async fn a_store_is_exported_and_imported() {
    let (store, copy, cluster) = (memory().await, memory().await, Config::default().cluster);
    let supervisor = join(scope("exported", None, &store).await).await;
    supervisor.start_child(cart("a")).await.unwrap();
    assert_eq!(supervisor.child("a").call(Add(5)).within(LONG).await, Ok(5));
    supervisor.node().leave().await.unwrap();

    assert_eq!(store.scopes(&cluster).await.unwrap(), [SCOPE]);
    let [child]: [StoredChild; 1] = store.export_children(&cluster, SCOPE).await.unwrap().try_into().unwrap();
    assert_eq!(child.spec().unwrap().spec(), cart("a").spec());
    let read = StoredChild::from_bytes(child.id().clone(), &child.to_bytes()).unwrap();
    let Imported { added, unchanged, conflicts, .. } = copy.import_children(&cluster, SCOPE, vec![read]).await.unwrap();
    assert_eq!((added, unchanged, conflicts), (1_usize, 0_usize, Vec::<ChildId>::new()));
    let [state]: [SavedState; 1] = states(&store).page(None).await.unwrap().try_into().unwrap();
    assert_eq!(state.decode::<u64>(), Ok(5));
    assert_eq!(states(&store).page(Some(state.id())).await, Ok(Vec::new()));
    states(&copy).put(state.id(), state.bytes().to_vec()).await.unwrap();
    assert_eq!([states(&store).delete("a").await, states(&store).delete("a").await], [Ok(true), Ok(false)]);

    let supervisor = join(scope("imported", None, &copy).await).await;
    assert_eq!(supervisor.child("a").call(Add(1)).within(LONG).await, Ok(6));
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_settings_are_refused() {
    assert!(matches!(Store::connect("mysql://127.0.0.1/shop").await, Err(StoreError::Config(_))));
    assert!(Store::schema_sql("jobs").unwrap().contains("jobs"));
    assert!(matches!(Store::schema_sql("two words"), Err(StoreError::Config(_))));
    let joined = scope("lease", None, &memory().await.lease(Duration::ZERO)).await.join().await;
    assert!(matches!(joined, Err(JoinScopeError::Store(StoreError::Config(_)))));
    // The scenario with saves runs it.
    let _ = async || -> Result<Store, StoreError> { Store::from_env().await };
}
