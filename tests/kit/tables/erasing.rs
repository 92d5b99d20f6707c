//! Deleting idempotency keys, with their actor or one by one (O8).

use std::assert_matches;
use std::time::Duration;

use haulout::testing::{Cluster, Test};
use haulout::{BoxError, CallError, ChildId};

use super::clerk::{Clerk, Step, note, notes, start, steps};
use crate::{millis, secs, seeds};

/// Returns the stored keys of a clerk, in order. A generated one is `*`.
async fn stored_keys(cluster: &Cluster, clerk: char) -> Result<Vec<String>, BoxError> {
    let mut keys = cluster.store().handle().messages("haulout", "s").keys(None).await?;
    keys.retain(|key| key.to().to_string() == format!("clerk/{clerk}"));
    let name = |key: &haulout::messages::StoredKey| {
        if key.is_generated() { "*".into() } else { String::from_utf8_lossy(key.key()).into_owned() }
    };
    let mut names = Vec::from_iter(keys.iter().map(name));
    names.sort();
    Ok(names)
}

#[derive(Clone, Copy, Debug)]
enum Eraser {
    Call,
    Message,
    Node,
    Client,
    Store,
}

#[test]
fn a_delete_with_keys_leaves_only_those_that_guard_a_retry() {
    for eraser in [Eraser::Call, Eraser::Message, Eraser::Node, Eraser::Client, Eraser::Store] {
        seeds(1, async move |cluster| {
            let clerk = start(&cluster, 2).await?;
            let client = cluster.client("s").await?;
            client.actor::<Clerk>('b').call(note(1)).key("call").await?;
            clerk.call(note(1)).key("call").await?;
            clerk.send(note(2)).key("handled").await?;
            clerk.send(note(3)).await?;
            let later = cluster.now() + secs(60);
            clerk.send(note(4)).key("pending").at(later).await?;
            cluster.advance(secs(1)).await;

            let erase = || steps([Step::DeleteWithKeys]);
            match eraser {
                Eraser::Call => _ = clerk.call(erase()).key("erase").await?,
                Eraser::Message => clerk.send(erase()).key("erase").await?,
                Eraser::Node => cluster.nodes()[0].supervisor().delete_child_with_keys("clerk/a").await?,
                Eraser::Client => client.delete_child_with_keys("clerk/a").await?,
                Eraser::Store => {
                    // The actor stops when it is idle.
                    cluster.advance(secs(2)).await;
                    let states = cluster.store().handle().saved_states("haulout", "s");
                    assert!(states.delete_with_keys(&ChildId::new("clerk/a")?).await?);
                    assert!(!states.delete_with_keys(&ChildId::new("clerk/unknown")?).await?);
                }
            }
            cluster.advance(secs(1)).await;
            let mut expected = vec!["*", "erase", "pending"];
            expected.retain(|key| *key != "erase" || matches!(eraser, Eraser::Call | Eraser::Message));
            assert_eq!(stored_keys(&cluster, 'a').await?, expected, "{eraser:?}");
            assert_eq!(stored_keys(&cluster, 'b').await?, ["call"]);

            // The next actor gets the same events, and late repeats of the other requests.
            assert_eq!(clerk.call(note(1)).key("call").await?.0, [1]);
            clerk.send(note(2)).key("handled").await?;
            clerk.send(note(4)).key("pending").at(later).await?;
            match eraser {
                Eraser::Call => _ = clerk.call(erase()).key("erase").await?,
                Eraser::Message => clerk.send(erase()).key("erase").await?,
                Eraser::Node | Eraser::Client | Eraser::Store => {}
            }
            cluster.skip(secs(120)).await;
            assert_eq!(notes(&cluster, 'a'), [1, 2, 4], "{eraser:?}");
            Ok(())
        });
    }
}

/// Method: the calls wait behind one lookup, so the first answer for their key is from before the delete.
#[test]
fn a_call_that_is_queued_behind_the_delete_finds_its_key_gone() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        clerk.call(note(1)).key("old").await?;
        cluster.store().slow(millis(100));
        let requests = [
            (steps([Step::Sleep(50)]), "first"),
            (note(2), "new"),
            (steps([Step::DeleteWithKeys]), "erase"),
            (note(3), "old"),
            (note(4), "new"),
        ];
        let mut calls = Vec::new();
        for (request, key) in requests {
            calls.push(tokio::spawn(clerk.call(request).key(key).into_future()));
            cluster.advance(millis(5)).await;
        }
        for call in calls {
            call.await??;
        }
        assert_eq!(notes(&cluster, 'a'), [3, 4]);
        assert_eq!(stored_keys(&cluster, 'a').await?, ["erase", "new", "old"]);
        Ok(())
    });
}

/// Method: calls with a key and messages that become due go on while a client erases the actor, with a slow store.
#[test]
fn a_request_beside_a_delete_from_outside_keeps_both_its_effect_and_its_key_or_neither() {
    seeds(6, async |cluster| {
        let clerk = start(&cluster, 2).await?;
        let client = cluster.client("s").await?;
        let now = cluster.now();
        for number in 0..40 {
            clerk.send(note(number)).key(number).at(now + millis(20 * number)).await?;
        }
        cluster.store().slow(millis(cluster.random(5..40)));
        let calls = async {
            for number in 100..115 {
                _ = clerk.call(note(number)).key(number).await;
            }
        };
        let erase = async {
            cluster.advance(millis(cluster.random(0..500))).await;
            client.delete_child_with_keys("clerk/a").await
        };
        tokio::join!(calls, erase).1?;
        assert!(cluster.skip(secs(120)).await, "messages are left");
        let mut effects = Vec::from_iter(notes(&cluster, 'a').iter().map(u64::to_string));
        effects.sort();
        assert_eq!(stored_keys(&cluster, 'a').await?, effects, "clerk/a");
        Ok(())
    });
}

/// Goal: O10. Method: the node crashes when it has committed a call. Its retry waits until the actor has been erased.
#[test]
fn the_retry_of_a_call_from_before_the_erasure_does_not_run_again() {
    for (eraser, timeout) in [(Eraser::Call, secs(20)), (Eraser::Node, Duration::MAX)] {
        seeds(1, async move |cluster| {
            let clerk = start(&cluster, 3).await?;
            clerk.call(note(0)).await?;
            let mut others = cluster.nodes();
            others.retain(|node| node.name() != cluster.node_of("s", "clerk/a").name());
            cluster.store().crash_after_next_save("clerk/a");
            let sign_up = others[0].supervisor().actor::<Clerk>('a').call(note(1)).key("sign-up").within(timeout);
            let mut sign_up = sign_up.into_future();
            let crash = async {
                while cluster.nodes().iter().filter(|node| node.is_running()).count() == 3 {
                    cluster.advance(millis(1)).await;
                }
            };
            // A call is retried only while it is polled.
            tokio::select! {
                biased;
                () = crash => {}
                result = &mut sign_up => panic!("{result:?}"),
            }
            assert_eq!(notes(&cluster, 'a'), [0, 1]);
            let eraser_node = others[1].supervisor();
            cluster.advance(secs(2)).await;
            match eraser {
                Eraser::Call => _ = eraser_node.actor::<Clerk>('a').call(steps([Step::DeleteWithKeys])).await?,
                _ => eraser_node.delete_child_with_keys("clerk/a").await?,
            }
            cluster.advance(secs(6)).await;
            let signed_up = sign_up.await;
            assert_matches!(signed_up, Err(CallError::InDoubt(_)), "{eraser:?}: {signed_up:?}");
            assert!(cluster.store().saved::<Clerk>("clerk/a")?.is_none());

            assert_eq!(clerk.call(note(2)).key("sign-up").await?.0, [2], "a new call with that key is new");
            Ok(())
        });
    }
}

/// Goal: an erasure long ago does not keep a call from being retried.
#[test]
fn the_retry_of_a_call_from_after_the_erasure_runs() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 2).await?;
        clerk.call(steps([Step::DeleteWithKeys])).key("erase").await?;
        cluster.advance(secs(10)).await;
        cluster.store().crash_before_next_save("clerk/a");
        assert_eq!(clerk.call(note(1)).key("sign-up").within(secs(60 * 86_400)).await?.0, [1]);
        Ok(())
    });
}

/// Goal: O4. Method: the node crashes before it has committed a call. The retry looks up its key and then the last erasure in a slow
/// store, and the caller's own repeat arrives before, during or after those statements.
#[test]
#[ignore = "slow"]
fn a_repeat_that_waits_behind_the_retry_of_its_call_does_not_run_again() {
    for delay in (0..2_000).step_by(250) {
        seeds(1, async move |cluster| {
            let clerk = start(&cluster, 3).await?;
            clerk.call(note(0)).await?;
            cluster.store().slow(millis(200));
            cluster.store().crash_before_next_save("clerk/a");
            let call = async || clerk.call(note(1)).key("once").within(secs(20)).await;
            let repeat = async {
                cluster.advance(millis(delay)).await;
                call().await
            };
            let (first, repeat) = tokio::join!(call(), repeat);
            assert_eq!(notes(&cluster, 'a'), [0, 1], "after {delay} ms");
            assert_eq!(first?.0, repeat?.0, "after {delay} ms");
            Ok(())
        });
    }
}

/// Goal: O11. Method: one of its own messages is due in a minute, one is due with the erasure, and one is sent by the erasing handler.
#[test]
fn an_erased_actor_does_not_return_for_its_own_messages() {
    for eraser in [Eraser::Call, Eraser::Message, Eraser::Node, Eraser::Store] {
        seeds(1, async move |cluster| {
            let clerk = start(&cluster, 1).await?;
            let to_itself = |seconds, request| Step::SendIn('a', seconds, request);
            clerk.call(steps([Step::Note(1), to_itself(60, note(2)), Step::SendIn('b', 60, note(3))])).await?;
            let erase = steps([to_itself(0, note(4)), Step::DeleteWithKeys]);
            match eraser {
                Eraser::Call => _ = clerk.call(erase).await?,
                Eraser::Message => _ = clerk.call(steps([to_itself(2, erase), to_itself(2, note(5))])).await?,
                Eraser::Node | Eraser::Client => {
                    cluster.nodes()[0].supervisor().delete_child_with_keys("clerk/a").await?
                }
                Eraser::Store => {
                    // Nothing but its message is left of it then.
                    clerk.call(steps([Step::Delete])).await?;
                    cluster.advance(secs(2)).await;
                    let states = cluster.store().handle().saved_states("haulout", "s");
                    states.delete_with_keys(&ChildId::new("clerk/a")?).await?;
                }
            }
            cluster.advance(secs(3)).await;
            assert!(cluster.skip(secs(120)).await, "{eraser:?}: messages are left");
            assert!(cluster.store().saved::<Clerk>("clerk/a")?.is_none(), "{eraser:?}");
            assert_eq!(notes(&cluster, 'b'), [3], "{eraser:?}: what it has sent to others arrives");
            Ok(())
        });
    }
}

#[test]
fn a_handler_that_fails_deletes_no_key() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        clerk.call(note(1)).key("k").await?;
        clerk.call(steps([Step::DeleteWithKeys, Step::Fail])).await.unwrap_err();
        assert_eq!(clerk.call(note(1)).key("k").await?.0, [1]);
        Ok(())
    });
}

#[test]
fn a_freed_key_lets_the_corrected_message_through() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        let messages = cluster.store().handle().messages("haulout", "s");
        clerk.send(steps([Step::Fail])).key("event").await?;
        clerk.send(note(1)).key("other").await?;
        cluster.advance(secs(1)).await;
        messages.delete(messages.page(None, None).await?.iter().map(|message| message.id())).await?;
        for count in [1, 0] {
            assert_eq!(messages.delete_keys(&ChildId::new("clerk/a")?, &["event", "unknown"]).await?, count);
        }
        clerk.send(note(2)).key("event").await?;
        clerk.send(note(1)).key("other").await?;
        cluster.advance(secs(1)).await;
        assert_eq!(notes(&cluster, 'a'), [1, 2]);
        Ok(())
    });
}

/// Method: each round uses the same keys, and ends with an erasing call. Every call is repeated until its outcome is known.
async fn erasures_under_chaos(cluster: Cluster) -> Result<(), BoxError> {
    let clerk = start(&cluster, 3).await?;
    let call = async |step: Step, key: String| {
        for _ in 0..100 {
            match clerk.call(steps([step.clone()])).key(&key).await {
                Ok((notes, _)) => return notes,
                Err(error) => assert!(!error.is_key_conflict(), "clerk/a: {step:?}"),
            }
            cluster.advance(millis(100)).await;
        }
        panic!("clerk/a never answers {step:?}")
    };
    let rounds = async {
        for round in 0..15 {
            call(Step::Note(round), "first".into()).await;
            assert_eq!(call(Step::Note(round), "second".into()).await, [round, round], "clerk/a");
            call(Step::DeleteWithKeys, format!("erase {round}")).await;
            cluster.advance(millis(cluster.random(0..1_500))).await;
        }
    };
    tokio::join!(cluster.chaos(secs(15)), rounds);
    assert_eq!(stored_keys(&cluster, 'a').await?, ["erase 14"]);
    Ok(())
}

#[test]
#[ignore = "slow"]
fn erasing_is_exact_under_chaos() {
    Test::new().run(0..3, erasures_under_chaos);
}

#[test]
#[ignore = "slow"]
fn erasing_is_exact_for_many_seeds() {
    Test::new().run(crate::long_run(3..300), erasures_under_chaos);
}
