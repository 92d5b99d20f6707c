//! Messages from outside.

use std::assert_matches;

use haulout::BoxError;
use haulout::messages::{OutsideMessage, SendError};
use haulout::testing::{Cluster, Host, Test};

use super::clerk::{Clerk, RETENTION, Step, note, notes, service, start, steps};
use crate::actors::monitoring::warnings;
use crate::{millis, secs, seeds};

/// Sends the clerk `a` this JSON, as SQL would.
async fn send_json(cluster: &Cluster, body: &str) -> Result<(), SendError> {
    cluster.store().handle().messages("haulout", "s").send(OutsideMessage::json("clerk", "a", "do", body)?).await
}

#[test]
fn a_key_stops_repeats_for_its_retention_even_after_a_delete() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        for number in [1, 1, 2] {
            clerk.send(note(number)).key("k").await?;
        }
        cluster.client("s").await?.actor::<Clerk>('b').send(note(3)).key("k").await?;
        cluster.advance(millis(100)).await;
        assert_eq!((clerk.call(note(4)).key("k").await?.0, notes(&cluster, 'b')), (vec![1, 4], vec![3]));
        let stats = cluster.nodes()[0].supervisor().node().stats().await?;
        assert_eq!(
            [stats.outside_messages_moved, stats.outside_messages_repeated, stats.outside_messages_conflicting],
            [2, 2, 1]
        );

        clerk.call(steps([Step::Delete])).await?;
        for (skipped, expected) in [(RETENTION - secs(60), vec![]), (secs(120), vec![1])] {
            cluster.skip(skipped).await;
            clerk.send(note(1)).key("k").await?;
            cluster.advance(secs(1)).await;
            assert_eq!(notes(&cluster, 'a'), expected);
        }
        Ok(())
    });
}

#[test]
fn messages_keep_their_order_and_wait_until_they_are_due() {
    seeds(2, async |cluster| {
        let clerk = start(&cluster, 3).await?;
        clerk.send(note(99)).at(cluster.now() + secs(3_600)).await?;
        for number in 0..30 {
            cluster.nodes()[number % 3].supervisor().actor::<Clerk>('a').send(note(number as u64)).await?;
        }
        cluster.skip(secs(3_590)).await;
        assert_eq!(notes(&cluster, 'a'), Vec::from_iter(0..30));
        cluster.skip(secs(11)).await;
        assert_eq!(notes(&cluster, 'a').last(), Some(&99));
        Ok(())
    });
}

#[test]
fn json_is_handled_within_a_second_and_a_misfit_waits() {
    seeds(2, async |cluster| {
        start(&cluster, 2).await?;
        cluster.advance(millis(cluster.random(3_000..4_000))).await;
        for (number, within) in [(1, 1_100), (2, 50)] {
            send_json(&cluster, &format!(r#"[{{"Note": {number}}}]"#)).await?;
            cluster.advance(millis(within)).await;
            assert_eq!(notes(&cluster, 'a').last(), Some(&number));
        }
        send_json(&cluster, r#"[{"Note": "three"}]"#).await?;
        send_json(&cluster, r#"[{"Note": 4}]"#).await?;
        cluster.advance(secs(2)).await;
        let pending = cluster.store().handle().messages("haulout", "s").page(None, None).await?;
        assert!(pending.len() == 1 && pending[0].error().is_some_and(|it| it.contains("expected u64")), "{pending:?}");
        assert_eq!(notes(&cluster, 'a'), [1, 2, 4]);
        Ok(())
    });
}

#[test]
fn a_scope_has_to_opt_in_and_a_rollback_loses_nothing() {
    let without = async |host: Host| Ok(host.scope("s").await?.actor::<Clerk>().join().await?);
    seeds(1, async |cluster| {
        cluster.start(1, without).await?;
        let clerk = cluster.client("s").await?.actor::<Clerk>('a');
        assert_eq!(
            (clerk.send(note(1)).await, send_json(&cluster, "[]").await),
            (Err(SendError::NotOptedIn), Err(SendError::NotOptedIn))
        );
        cluster.deploy(service).await?;
        cluster.deploy(without).await?;
        clerk.send(note(2)).await?;
        cluster.skip(RETENTION * 2).await;
        assert_eq!(notes(&cluster, 'a'), [0; 0]);
        cluster.deploy(service).await?;
        assert!(cluster.skip(secs(1)).await);
        assert_eq!(notes(&cluster, 'a'), [2]);
        Ok(())
    });
}

#[test]
fn messages_that_no_node_moves_are_a_problem_and_keep_only_their_own_key() {
    let without =
        async |host: Host| Ok(host.scope("s").await?.actor::<Clerk>().key_retention(RETENTION).join().await?);
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        clerk.send(note(1)).key("repeated").await?;
        clerk.send(note(2)).key("other").await?;
        clerk.call(note(3)).key("repeated").await?;
        cluster.deploy(without).await?;
        warnings("");
        let client = cluster.client("s").await?;
        assert_eq!(client.status().await?.unmoved_messages(), None);
        clerk.send(note(1)).key("repeated").await?;
        cluster.advance(secs(30)).await;
        let status = client.status().await?;
        assert!(status.unmoved_messages().is_some_and(|it| it.count == 1 && it.oldest > secs(20)), "{status:?}");
        assert_matches!(&status.problems()[..], [problem] if problem.text.contains("waits to be moved"));
        let stats = cluster.nodes()[0].supervisor().stats().await?;
        assert!(stats.messages_unmoved == 1 && stats.unmoved_nanos_max > 0);
        assert_eq!(warnings("wait to be moved").len(), 1);

        cluster.skip(RETENTION * 2).await;
        cluster.advance(secs(70)).await;
        let keys = cluster.store().handle().messages("haulout", "s").keys(None).await?;
        assert_matches!(&keys[..], [key] if key.is_of_message() && key.key() == b"repeated");
        cluster.deploy(service).await?;
        cluster.advance(secs(10)).await;
        assert_eq!((notes(&cluster, 'a').len(), client.status().await?.problems()), (3, vec![]));
        Ok(())
    });
}

/// Goal: O3. Method: half of the messages have a key, and are sent until that succeeds, and once more.
async fn sends_under_chaos(cluster: Cluster) -> Result<(), BoxError> {
    start(&cluster, 3).await?;
    let client = cluster.client("s").await?;
    let mut results = Vec::new();
    let sends = async {
        for number in 0..60 {
            let send = || client.actor::<Clerk>(number % 3).send(note(number));
            results.push(if number % 2 == 0 { send().await } else { Ok(()) });
            let mut sent = 0;
            while number % 2 == 1 && sent < 2 {
                sent += u32::from(send().key(number).await.is_ok());
            }
            cluster.advance(millis(cluster.random(0..700))).await;
        }
    };
    tokio::join!(cluster.chaos(secs(20)), sends);
    assert!(cluster.skip(secs(3_600)).await, "messages are left");
    for (number, result) in (0..).zip(&results) {
        let times = notes(&cluster, number % 3).iter().filter(|it| **it == number).count();
        let is_right = matches!(
            (result, times),
            (Ok(()), 1) | (Err(SendError::InDoubt(_)), 0 | 1) | (Err(SendError::NotSent(_)), 0)
        );
        assert!(is_right, "clerk/{} has handled message {number} {times} times, after {result:?}", number % 3);
    }
    assert!(results.iter().filter(|it| it.is_ok()).count() >= 50);
    Ok(())
}

#[test]
#[ignore = "slow"]
fn each_send_counts_once_under_chaos() {
    Test::new().run(0..3, sends_under_chaos);
}

#[test]
#[ignore = "slow"]
fn each_send_counts_once_for_many_seeds() {
    Test::new().run(crate::long_run(3..500), sends_under_chaos);
}

#[test]
fn a_send_that_the_store_fails_blames_the_store_and_not_its_node() {
    seeds(2, async |cluster| {
        let through_node = start(&cluster, 1).await?;
        let through_client = cluster.client("s").await?.actor::<Clerk>('a');
        for is_silent in [false, true] {
            cluster.store().up();
            if is_silent {
                cluster.store().slow(secs(60));
            } else {
                cluster.store().down();
            }
            for clerk in [&through_node, &through_client] {
                let error = clerk.send(note(1)).await.expect_err("nothing can be stored").to_string();
                assert!(error.contains("database") && !error.contains("node did not answer"), "{error}");
            }
        }
        cluster.store().up();
        Ok(())
    });
}
