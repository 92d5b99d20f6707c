//! The faults of the store.

use std::assert_matches;

use haulout::testing::{Test, seeds};
use haulout::{CallError, Store, StoreError, StoreStatus};

use crate::bank::{Deposit, Fee, account, accounts};
use crate::{millis, secs};

#[test]
fn a_fault_at_a_save_hits_its_side_of_the_commit() {
    seeds(2, async |cluster| {
        cluster.start(3, accounts).await?;
        let store = cluster.store();
        let account = cluster.client("bank").await?.on_demand(account("a"));
        let running = || cluster.nodes().iter().filter(|node| node.is_running()).count();
        store.lose_answer_to_next_save("a");
        assert_eq!((account.call(Fee { key: 1 }).await?, running()), (1, 3));
        store.crash_before_next_save("a");
        assert_matches!(account.call(Fee { key: 2 }).await, Err(CallError::InDoubt(_)));
        assert_eq!((store.saved("a")?, running()), (Some(vec![1]), 2));
        store.crash_after_next_save("a");
        assert_matches!(account.call(Fee { key: 3 }).await, Err(CallError::InDoubt(_)));
        assert_eq!((store.saved("a")?, running()), (Some(vec![1, 3]), 1));
        assert!(store.saved::<String>("a").is_err() && store.saved::<String>("b")?.is_none());
        Ok(())
    });
}

#[test]
fn a_store_is_slow_down_or_cut_off_until_it_is_up() {
    seeds(1, async |cluster| {
        let nodes = cluster.start(2, accounts).await?;
        let store = cluster.store();
        let account = cluster.client("bank").await?.on_demand(account("a"));
        let statuses = async || {
            cluster.advance(secs(8)).await;
            let of = async |at: usize| nodes[at].supervisor().store_status().await.unwrap().unwrap();
            [of(0).await, of(1).await]
        };
        account.call(Deposit { key: 1 }).await?;
        store.slow(millis(400));
        let began = cluster.elapsed();
        account.call(Deposit { key: 2 }).await?;
        assert!((millis(400)..millis(450)).contains(&(cluster.elapsed() - began)));
        store.down();
        assert!(statuses().await.iter().all(|it| matches!(it, StoreStatus::Failing(StoreError::Unreachable(_)))));
        store.up();
        store.cut_off(&nodes[1]);
        assert_eq!(statuses().await, [StoreStatus::Durable, StoreStatus::Failing(StoreError::Timeout)]);
        store.up();
        assert_eq!(statuses().await, [StoreStatus::Durable, StoreStatus::Durable]);
        Ok(())
    });
}

#[test]
fn a_test_can_put_a_state_into_the_store() {
    seeds(1, async |cluster| {
        let states = cluster.store().handle().saved_states("haulout", "bank");
        // MessagePack for [7, 8].
        states.put(account("a").id(), vec![0x92, 7, 8]).await?;
        cluster.start(1, accounts).await?;
        assert_eq!(cluster.client("bank").await?.on_demand(account("a")).call(Deposit { key: 9 }).await?, 3);
        Ok(())
    });
}

#[test]
fn a_fault_that_never_fires_fails_the_test() {
    let report = Test::new().run_seed(0, async |cluster| {
        cluster.store().crash_after_next_save("mistyped");
        Ok(())
    });
    assert!(report.failure().unwrap().contains("next save of mistyped never fired"), "{report}");
}

#[test]
fn a_real_database_is_refused() {
    seeds(1, async |cluster| {
        let service = async |host: haulout::testing::Host| {
            Ok(host.scope("bank").await?.store(Store::connect("sqlite::memory:").await?).join().await?)
        };
        let error = cluster.start(1, service).await.unwrap_err().to_string();
        assert!(error.starts_with("node-1 did not become ready") && error.ends_with("use host.store()"), "{error}");
        Ok(())
    });
}
