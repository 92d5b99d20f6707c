//! Calls with an idempotency key, and the listing of actors.

use std::assert_matches;

use haulout::testing::Host;
use haulout::{BoxError, CallError, ChildContext, ChildId, ChildSpec, Undelivered};

use super::clerk::{Clerk, Do, RETENTION, Step, note, notes, start, steps};
use crate::{millis, secs, seeds};

fn refusal<T: std::fmt::Debug>(result: Result<T, CallError>) -> String {
    match result {
        Err(CallError::Undelivered(why)) => why.to_string(),
        other => panic!("{other:?}"),
    }
}

#[test]
#[ignore = "slow"]
fn a_repeat_gets_the_first_reply_until_its_key_expires() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 2).await?;
        cluster.store().slow(millis(50));
        let [first, second, other] =
            ["k", "k", "other"].map(|key| tokio::spawn(clerk.call(note(1)).key(key).into_future()));
        assert_eq!([first.await??.0, second.await??.0, other.await??.0], [vec![1], vec![1], vec![1, 1]]);
        let conflict = clerk.call(note(2)).key("k").await.unwrap_err();
        assert!(conflict.is_key_conflict() && conflict.to_string().contains("was processed"), "{conflict}");
        assert_eq!(cluster.client("s").await?.actor::<Clerk>('b').call(note(2)).key("k").await?.0, [2]);

        clerk.call(steps([Step::Delete])).await?;
        cluster.skip(RETENTION - secs(60)).await;
        assert_eq!((clerk.call(note(1)).key("k").await?.0, notes(&cluster, 'a')), (vec![1], vec![]));
        cluster.skip(secs(120)).await;
        assert_eq!(clerk.call(note(3)).key("k").await?.0, [3]);

        cluster.skip(RETENTION * 2).await;
        cluster.advance(secs(70)).await;
        assert_eq!(cluster.store().handle().messages("haulout", "s").keys(None).await?.len(), 0);
        Ok(())
    });
}

/// Method: the caller and the nodes get the new field one after the other.
#[test]
fn a_repeat_gets_the_first_reply_after_its_request_has_gained_a_field() {
    macro_rules! wallet {
        ($version:ident, { $($field:tt)* }) => {
            mod $version {
                use haulout::actor::{Actor, ActorContext, Handle};
                #[derive(Default, serde::Serialize, serde::Deserialize)]
                pub(super) struct Wallet(u64);
                #[derive(Default, serde::Serialize, serde::Deserialize)]
                pub(super) struct Pay { $($field)* pub(super) cents: u64 }
                haulout::impl_request!(Pay as "pay" => u64);
                impl Actor for Wallet {
                    const KIND: &'static str = "wallet";
                    type Requests = (Pay,);
                }
                impl Handle<Pay> for Wallet {
                    async fn handle(&mut self, pay: Pay, _: &mut ActorContext<Self>) -> Result<u64, haulout::BoxError> {
                        self.0 += pay.cents;
                        Ok(self.0)
                    }
                }
            }
        };
    }
    wallet!(old, {});
    wallet!(new, { #[serde(default)] pub(super) memo: String, });
    seeds(1, async |cluster| {
        cluster.start(1, async |host: Host| Ok(host.scope("s").await?.actor::<old::Wallet>().join().await?)).await?;
        let client = cluster.client("s").await?;
        let pay_old = async |key: u8, cents| client.actor::<old::Wallet>('a').call(old::Pay { cents }).key(key).await;
        let pay_new = async |key: u8, cents| {
            client.actor::<new::Wallet>('a').call(new::Pay { cents, memo: "rent".into() }).key(key).await
        };
        assert_eq!([pay_old(1, 5).await?, pay_new(1, 5).await?], [5, 5]);
        cluster.deploy(async |host: Host| Ok(host.scope("s").await?.actor::<new::Wallet>().join().await?)).await?;
        assert_eq!([pay_old(1, 5).await?, pay_new(1, 5).await?], [5, 5]);
        assert_eq!([pay_new(2, 5).await?, pay_old(2, 5).await?], [10, 10]);
        assert!(pay_new(1, 6).await.unwrap_err().is_key_conflict());
        let wallet = client.actor::<new::Wallet>('a');
        let unreadable = wallet.child().call_raw_with_key("pay", vec![0x80], "1", secs(5)).await.unwrap_err();
        assert!(!unreadable.is_key_conflict() && unreadable.to_string().contains("with the same key"), "{unreadable}");
        Ok(())
    });
}

#[test]
fn the_same_items_in_another_order_are_another_request() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        clerk.call(steps([Step::Note(1), Step::Note(2)])).key("k").await?;
        assert!(clerk.call(steps([Step::Note(2), Step::Note(1)])).key("k").await.unwrap_err().is_key_conflict());
        assert!(!clerk.call(steps([Step::Fail])).key("other").await.unwrap_err().is_key_conflict());
        Ok(())
    });
}

/// Method: each key comes three times in one burst, and some have come before. A lookup for each call would take 30 s.
#[test]
fn queued_calls_share_a_lookup_and_each_key_still_counts_once() {
    seeds(2, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        for number in 0..10 {
            clerk.call(note(number)).key(number).await?;
        }
        cluster.store().slow(millis(100));
        let began = cluster.elapsed();
        let numbers = Vec::from_iter((0..100).chain(0..100).chain((0..100).rev()));
        let call = |number: &u64| tokio::spawn(clerk.call(note(*number)).key(number).within(secs(60)).into_future());
        let calls = Vec::from_iter(numbers.iter().map(call));
        for (number, call) in numbers.iter().zip(calls) {
            assert_eq!(call.await??.0.last(), Some(number));
        }
        assert!(cluster.elapsed() - began < secs(3), "{:?}", cluster.elapsed() - began);
        let mut all = notes(&cluster, 'a');
        all.sort_unstable();
        assert_eq!(all, Vec::from_iter(0..100));
        Ok(())
    });
}

#[test]
fn a_call_with_a_key_outlasts_crashes_at_its_commit() {
    seeds(3, async |cluster| {
        let clerk = start(&cluster, 3).await?;
        let store = cluster.store();
        store.crash_before_next_save("clerk/a");
        assert_eq!(clerk.call(note(1)).key(1).await?.0, [1]);
        store.crash_after_next_save("clerk/a");
        assert_eq!(clerk.call(note(2)).key(2).await?.0, [1, 2]);
        store.lose_answer_to_next_save("clerk/a");
        assert_eq!((clerk.call(note(3)).key(3).await?.0, notes(&cluster, 'a')), (vec![1, 2, 3], vec![1, 2, 3]));
        Ok(())
    });
}

/// Goal: O4 and O7.
#[test]
fn a_failure_records_nothing_and_does_not_end_a_doubt() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 2).await?;
        assert!(refusal(clerk.call(steps([Step::Note(1), Step::Fail])).key("k").await).contains("as asked"));
        clerk.call(steps([Step::Texts(0..9_000, Some(0))])).await?;
        let large = steps([Step::Note(1), Step::ReadTexts(9_000), Step::ReadTexts(9_000)]);
        assert!(refusal(clerk.call(large).key("k").await).contains("the limit is 65536"));
        assert!(refusal(clerk.call(note(1)).key("").await).contains("1 to 255"));
        assert_eq!(clerk.call(note(2)).key("k").await?.0, [2]);

        let call = tokio::spawn(clerk.call(steps([Step::Sleep(500), Step::Fail])).key("late").into_future());
        cluster.advance(millis(100)).await;
        cluster.node_of("s", "clerk/a").crash();
        assert_matches!(call.await?, Err(CallError::InDoubt(_)));
        Ok(())
    });
}

/// Goal: O6. A plain child reads its inbox itself, and can't record a key.
#[test]
fn a_plain_child_refuses_a_key() {
    async fn plain(ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            match received.read::<Do>() {
                Some((_, reply)) => reply.send(Default::default()),
                None => assert!(received.into_raw().is_none()),
            }
        }
        Ok(())
    }
    seeds(1, async |cluster| {
        cluster
            .start(1, async |host: Host| {
                Ok(host.scope("s").await?.kind_fn("plain", |ctx, _| plain(ctx)).join().await?)
            })
            .await?;
        let child = cluster.client("s").await?.on_demand(ChildSpec::raw("p", "plain", "")?);
        child.call(note(1)).await?;
        let result = child.call(note(1)).key("k").await;
        assert_matches!(&result, Err(CallError::Undelivered(Undelivered::Refused(why))) if why.contains("not an actor"));
        Ok(())
    });
}

#[test]
fn the_keys_of_a_kind_are_listed_in_pages() {
    seeds(1, async |cluster| {
        let states = cluster.store().handle().saved_states("haulout", "s");
        let keys = Vec::from_iter([String::new()].into_iter().chain((0..1_200).map(|number| format!("{number:04}"))));
        for id in keys.iter().map(|key| format!("clerk/{key}")).chain(["clerk", "clerk0", "clerks/a"].map(String::from))
        {
            states.put(&ChildId::new(id)?, vec![0x80]).await?;
        }
        start(&cluster, 1).await?;
        let first = cluster.nodes()[0].supervisor().actor_keys::<Clerk>(None).await?;
        let client = cluster.client("s").await?;
        let second = client.actor_keys::<Clerk>(first.last().map(String::as_str)).await?;
        assert_eq!(client.actor_keys::<Clerk>(second.last().map(String::as_str)).await?, [""; 0]);
        assert_eq!((first.len(), [first, second].concat()), (1_000, keys));
        Ok(())
    });
}
