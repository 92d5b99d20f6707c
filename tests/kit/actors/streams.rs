//! The streams of actors.

use haulout::testing::seeds;
use haulout::{StreamError, Subscription, Undelivered};

use super::puppet::Step::*;
use super::puppet::{Follow, note, start, steps};
use super::{begin, stats};
use crate::secs;

/// Returns all items, and the error with which the stream ends.
async fn collect(mut stream: Subscription<Follow>) -> (Vec<u64>, Option<StreamError>) {
    let mut items = Vec::new();
    loop {
        match stream.next().await {
            Some(Ok(item)) => items.push(item),
            end => return (items, end.and_then(Result::err)),
        }
    }
}

#[test]
fn a_stream_ends_with_its_handler() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        assert_eq!(a.subscribe(Follow::Fail).await.err(), Some(Undelivered::Refused("as asked".into()).into()));
        assert_eq!(collect(a.subscribe(Follow::Finish).await?).await, (vec![], None));
        a.call(note(0)).await?;
        assert_eq!(
            collect(a.subscribe(Follow::Fail).await?).await,
            (vec![0], Some(StreamError::Failed("as asked".into())))
        );
        a.call(steps((1..5_000).map(Note))).await?;
        assert_eq!(collect(a.subscribe(Follow::Finish).await?).await, (Vec::from_iter(0..5_000), None));
        Ok(())
    });
}

#[test]
fn subscribers_get_each_committed_item_once_and_no_other() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        let post = |number| steps([Note(number), Publish(number)]);
        let first = begin(a.call(post(1)));
        let stream = begin(a.subscribe(Follow::KeepOpen));
        let second = begin(a.call(post(2)));
        assert_eq!((first.await??, second.await??), (vec![1], vec![1, 2]));
        assert!(a.call(steps([Publish(0), FailBefore(9)])).await.is_err());
        cluster.advance(secs(3)).await;
        a.call(post(3)).await?;
        cluster.store().down();
        let lost = begin(a.call(post(4)));
        let late = begin(a.subscribe(Follow::KeepOpen));
        let (items, error) = collect(stream.await??).await;
        assert_eq!((items, error.is_some_and(|it| it.is_temporary())), (vec![1, 2, 3], true));
        assert!(lost.await?.is_err() && late.await?.is_err());
        Ok(())
    });
}

#[test]
fn a_subscriber_that_falls_behind_is_dropped_and_the_actor_becomes_idle() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        let stream = a.subscribe(Follow::KeepOpen).await?;
        for _ in 0..5 {
            a.call(steps((0..3_000).map(Publish))).await?;
            cluster.advance(secs(1)).await;
        }
        let (items, error) = collect(stream).await;
        assert!((4_096..15_000).contains(&items.len()) && error.is_some_and(|it| it.is_temporary()), "{}", items.len());
        drop(a.subscribe(Follow::KeepOpen).await?);
        cluster.advance(secs(3)).await;
        assert_eq!(stats(&cluster).await.scopes.children_desired, 0);
        Ok(())
    });
}

#[test]
fn a_prompt_subscriber_gets_any_number_of_items_of_one_commit() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        let mut stream = a.subscribe(Follow::KeepOpen).await?;
        for first in [0, 10_000] {
            let items = first..first + 10_000;
            let call = begin(a.call(steps(items.clone().map(Publish))));
            for expected in items {
                assert_eq!(stream.next().await.transpose()?, Some(expected));
            }
            call.await??;
            cluster.advance(secs(3)).await;
        }
        Ok(())
    });
}
