//! Messages between actors: their order, and what happens when they fail.

use std::assert_matches;

use super::puppet::Step::*;
use super::puppet::{Puppet, note, pending, saved, service, start, steps};
use super::stats;
use crate::{millis, secs, seeds};
use haulout::actor::ActorOptions;

#[test]
fn messages_keep_their_order_through_a_deploy_and_a_lost_answer() {
    seeds(2, async |cluster| {
        let a = start(&cluster, 2).await?;
        cluster.store().lose_answer_to_next_save("puppet/a");
        cluster.store().lose_answer_to_next_save("puppet/b");
        a.call(steps((0..300).map(|number| Send('b', steps([Sleep(10), Note(number)]))))).await?;
        cluster.advance(millis(200)).await;
        cluster.deploy(service::<Puppet>).await?;
        assert!(cluster.skip(secs(0)).await);
        assert_eq!((saved(&cluster, 'b'), cluster.failures()), (Some(Vec::from_iter(0..300)), vec![]));
        Ok(())
    });
}

#[test]
fn a_message_takes_effect_once_if_sender_and_receiver_crash() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 4).await?;
        cluster.store().crash_after_next_save("puppet/a");
        cluster.store().crash_before_next_save("puppet/b");
        cluster.store().crash_after_next_save("puppet/b");
        assert!(!a.call(steps([Note(1), Send('b', note(2))])).await.unwrap_err().is_safe_to_retry());
        assert!(cluster.skip(secs(0)).await);
        assert_eq!((saved(&cluster, 'a'), saved(&cluster, 'b')), (Some(vec![1]), Some(vec![2])));
        Ok(())
    });
}

#[test]
fn a_failing_message_backs_off_holds_up_no_other_and_is_reported() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        let messages = pending(&cluster);
        let requests = [steps([FailBefore(4), NoteDelay]), steps([FailBefore(7), Note(2)]), steps([Panic]), note(1)];
        a.call(steps(requests.map(|request| Send('b', request)))).await?;
        cluster.advance(secs(40)).await;
        assert_matches!(saved(&cluster, 'b').as_deref(), Some([1, 7_000..7_500]), "after 1, 2 and 4 s");
        let [second, third] = &messages.page(None, None).await?[..] else { panic!("two are left") };
        assert_eq!((second.attempts(), second.error(), second.overdue().is_some()), (6, Some("as asked"), true));
        let before = stats(&cluster).await;
        assert_eq!((before.scopes.messages_overdue, before.durable_messages_failed), (2, 3 + 6 + 6));
        let panics = cluster.failures().into_iter().filter(|it| it.contains("puppet/b") && it.contains("has panicked"));
        assert_eq!(panics.count(), 6);
        assert_eq!((messages.retry([second.id()]).await?, messages.delete([third.id()]).await?), (1, 1));
        cluster.advance(secs(7)).await;
        assert_eq!(
            (saved(&cluster, 'b').and_then(|mut it| it.pop()), stats(&cluster).await.scopes.messages_overdue),
            (Some(2), 0)
        );
        Ok(())
    });
}

#[test]
fn a_slow_handler_gets_its_message_once_and_calls_take_turns_with_a_backlog() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        a.call(steps((1..5).map(|number| Send('a', steps([Sleep(3_000), Note(number)]))))).await?;
        cluster.advance(secs(1)).await;
        assert_eq!(a.call(note(0)).await?, [1, 0]);
        assert!(cluster.skip(secs(0)).await);
        assert_eq!((saved(&cluster, 'a'), stats(&cluster).await.starts), (Some(vec![1, 0, 2, 3, 4]), 1));
        Ok(())
    });
}

#[test]
fn a_message_that_is_deleted_while_it_is_handled_has_no_effect() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        let messages = pending(&cluster);
        a.call(steps([Send('b', steps([Sleep(1_000), Note(1)])), Send('b', note(2))])).await?;
        cluster.advance(millis(500)).await;
        messages.delete([messages.page(None, None).await?[0].id()]).await?;
        assert!(cluster.skip(secs(0)).await);
        assert_eq!(saved(&cluster, 'b'), Some(vec![2]));
        Ok(())
    });
}

#[test]
fn messages_start_more_actors_than_a_node_has_wake_calls_or_room_for() {
    seeds(1, async |cluster| {
        cluster
            .start(1, async |host| {
                Ok(host.scope("s").await?.actor::<Puppet>().on_demand_max("puppet", 50).join().await?)
            })
            .await?;
        let a = cluster.client("s").await?.actor::<Puppet>('a');
        let keys = ('一'..).take(700);
        a.call(steps(keys.clone().map(|key| Send(key, note(1))))).await?;
        assert!(cluster.skip(secs(0)).await);
        for key in keys {
            assert_eq!(saved(&cluster, key), Some(vec![1]), "puppet/{key}");
        }
        Ok(())
    });
}

#[test]
fn a_message_arrives_although_every_start_takes_longer_than_a_wake_call() {
    seeds(1, async |cluster| {
        let options = || ActorOptions::default().idle_timeout(millis(1));
        cluster
            .start(1, async move |host| Ok(host.scope("s").await?.actor_with::<Puppet>(options()).join().await?))
            .await?;
        cluster.client("s").await?.actor::<Puppet>('a').call(steps([SendIn(60_000, 'b', note(1))])).await?;
        cluster.store().slow(millis(2_200));
        cluster.advance(secs(10)).await;
        assert!(cluster.skip(secs(60)).await);
        assert_eq!((saved(&cluster, 'b'), stats(&cluster).await.starts), (Some(vec![1]), 2));
        Ok(())
    });
}
