//! The kit fails and reorders deliveries, and reports each of them.

use haulout::BoxError;
use haulout::actor::TaskOptions;
use haulout::testing::{Cluster, Test};

use super::foreman::Order::*;
use super::foreman::Step::*;
use super::foreman::{Do, orders, saved, start, task};
use crate::{millis, secs};

fn reserve_and_release(to: char) -> Do {
    orders(["reserve", "release"].map(|note| Send(to, orders([Note(note.into())]))))
}

#[test]
fn a_failed_delivery_is_overtaken_and_the_report_names_each_attempt() {
    let report = Test::new().run_seed(0, async |cluster: Cluster| {
        let (f, _) = start(&cluster, 1, TaskOptions::default()).await?;
        cluster.fail_next_delivery::<Do>("foreman/b");
        f.call(reserve_and_release('b')).await?;
        cluster.advance(secs(3)).await;
        assert_eq!((saved(&cluster, 'b'), cluster.failures()), (vec!["release".into(), "reserve".into()], vec![]));
        cluster.store().crash_before_next_save("foreman/c");
        f.call(orders([Send('c', orders([])), task('a', [Sleep(1_000)])])).await?;
        cluster.advance(millis(500)).await;
        cluster.restart_stopped().await?;
        cluster.advance(secs(5)).await;
        Ok(())
    });
    assert_eq!(report.failure(), None, "{report}");
    let text = report.to_string();
    let has = |parts: [&str; 2]| text.lines().any(|line| parts.iter().all(|part| line.contains(part)));
    assert!(has(["foreman/b is not given do, by a fault", "attempt 1)"]), "{text}");
    assert!(has(["foreman/b handles do (message ", "attempt 2)"]), "{text}");
    assert!(has(["foreman/c handles do again", "attempt 2)"]), "{text}");
    assert!(has(["foreman/f runs the task a (job) again", "attempt 2"]), "{text}");
}

#[test]
#[ignore = "slow"]
fn chaos_finds_a_service_that_depends_on_the_order_of_two_messages() {
    let depends_on_order = async |cluster: Cluster| -> Result<(), BoxError> {
        let (f, _) = start(&cluster, 1, TaskOptions::default()).await?;
        let send = async {
            for key in 'g'..='z' {
                _ = f.call(reserve_and_release(key)).within(secs(1)).await;
                cluster.advance(millis(500)).await;
            }
        };
        tokio::join!(cluster.chaos(secs(10)), send);
        let is_overtaken = ('g'..='z').any(|key| saved(&cluster, key) == ["release", "reserve"]);
        if is_overtaken { Err("a release has overtaken its reservation".into()) } else { Ok(()) }
    };
    let found = Test::new().find_failure(0..10, depends_on_order).expect("one of ten seeds finds it");
    assert!(found.failure().is_some_and(|why| why.contains("overtaken")), "{found}");
}
