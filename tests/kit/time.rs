//! Virtual time, and real time outside a test of the kit.

use haulout::testing::seeds;
use haulout::{ChildSpec, Config, Node, Outcome, Restart};
use tokio::time::{Instant, interval, sleep};

use crate::bank::{Deposit, account, accounts};
use crate::{millis, secs};

#[test]
fn sleeps_and_intervals_are_exact_on_the_clock_of_their_node() {
    let timers = |_, _| async {
        let began = Instant::now();
        let mut interval = interval(millis(7));
        for tick in 0..100 {
            interval.tick().await;
            assert_eq!(began.elapsed(), millis(7 * tick));
        }
        sleep(secs(20)).await;
        assert_eq!(began.elapsed(), millis(20_693));
        Ok(())
    };
    seeds(1, async |cluster| {
        cluster
            .start(1, async move |host| Ok(host.scope("jobs").await?.kind_fn("timers", timers).join().await?))
            .await?;
        let client = cluster.client("jobs").await?;
        let began = cluster.elapsed();
        client.start_child(ChildSpec::raw("t", "timers", "")?.restart(Restart::Temporary)).await?;
        assert_eq!(client.child("t").ended().await?, Some(Outcome::Success));
        assert!((millis(20_693)..millis(20_800)).contains(&(cluster.elapsed() - began)));
        Ok(())
    });
}

#[test]
fn an_idle_timeout_passes_in_virtual_time() {
    seeds(1, async |cluster| {
        cluster.start(1, accounts).await?;
        let client = cluster.client("bank").await?;
        client.on_demand(account("a")).call(Deposit { key: 1 }).await?;
        cluster.advance(millis(1_900)).await;
        assert_eq!(client.which_children().await?.len(), 1);
        cluster.advance(millis(200)).await;
        assert_eq!(client.which_children().await?, []);
        Ok(())
    });
}

#[test]
fn a_short_idle_timeout_counts_from_the_first_request() {
    let brief = |ctx: haulout::ChildContext, _| async move {
        let mut inbox = ctx.inbox().idle_timeout(millis(1));
        while let Some((body, reply)) = inbox.next().await.and_then(|received| received.into_raw()) {
            reply.send_raw(body);
        }
        Ok(())
    };
    seeds(1, async |cluster| {
        cluster.start(1, async move |host| Ok(host.scope("jobs").await?.kind_fn("brief", brief).join().await?)).await?;
        let caller = cluster.start(1, async |host| Ok(host.scope("jobs").await?.join().await?)).await?[0].supervisor();
        caller.on_demand(ChildSpec::raw("b", "brief", "")?).call_raw("any", "", secs(5)).await?;
        cluster.advance(millis(100)).await;
        assert_eq!(caller.whereis("b").await?, None);
        Ok(())
    });
}

/// Goal: neither an idle runtime nor a pause that has ended counts as lateness.
#[test]
fn a_node_is_late_only_while_it_is_paused() {
    seeds(2, async |cluster| {
        let process = cluster.start(1, accounts).await?.remove(0);
        let node = process.supervisor().node().clone();
        for _ in 0..2 {
            for _ in 0..100 {
                cluster.advance(millis(130)).await;
                assert!(node.lateness()? < millis(20));
            }
            process.pause();
            cluster.advance(secs(20)).await;
            assert!(node.lateness()? > secs(10));
            process.resume();
        }
        Ok(())
    });
}

/// A typical short test.
#[test]
fn three_nodes_a_crash_and_a_minute() {
    seeds(1, async |cluster| {
        cluster.start(3, accounts).await?;
        let account = cluster.client("bank").await?.on_demand(account("a"));
        account.call(Deposit { key: 1 }).await?;
        cluster.node_of("bank", "a").crash();
        cluster.advance(secs(60)).await;
        assert_eq!(account.call(Deposit { key: 2 }).await?, 2);
        Ok(())
    });
}

#[test]
fn after_a_failed_run_its_thread_has_real_sockets_again() {
    let report = haulout::testing::Test::new()
        .run_seed(0, async |cluster| cluster.start(1, async |_| panic!("in the service")).await.map(drop));
    assert_eq!(report.failure(), Some("in the service"));
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let node = Node::builder(Config::default()).start().await.unwrap();
        drop(std::net::TcpStream::connect(node.addr()).unwrap());
        node.leave().await.unwrap();
    });
}

#[tokio::test]
#[should_panic = "use #[test], not #[tokio::test]"]
async fn a_test_inside_a_runtime_is_told_what_to_change() {
    seeds(1, async |_| Ok(()));
}
