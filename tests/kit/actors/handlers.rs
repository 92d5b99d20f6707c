//! Handlers are atomic, share commits, and show nothing that is not committed.

use std::assert_matches;

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::testing::seeds;
use haulout::{BoxError, CallError, ChildSpec, Undelivered, Which};
use serde::{Deserialize, Serialize};

use super::puppet::Step::*;
use super::puppet::{Do, Puppet, note, pending, saved, service, start, steps};
use super::{begin, stats};
use crate::{millis, secs};

#[test]
fn a_failed_handler_leaves_no_trace_and_disturbs_no_other() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        a.call(steps([Alarm('k', 60_000, note(0))])).await?;
        let text = |bytes| Send('b', steps([Text("x".repeat(bytes))]));
        let failures = [
            (vec![FailBefore(9)], "as asked"),
            (vec![Delete, Sleep(1), Panic], "panicked: as asked"),
            (vec![text(65_536)], "at most 65536"),
            (vec![Cancel('c'); 9_998], "10,000 messages"),
            (vec![Ballast(16 << 20)], "at most 16777216"),
            (vec![Call('a', note(0))], "can't call itself"),
            (vec![Call('c', steps([Call('a', steps([]))]))], "timed out"),
        ];
        for (number, (failure, expected)) in (1..).zip(failures) {
            let effects = [Note(0), Send('b', note(0)), Alarm('x', 0, note(0)), Cancel('k')];
            let good = begin(a.call(note(number)));
            let bad = begin(a.call(steps(effects.into_iter().chain(failure))));
            let bad = bad.await?;
            assert_matches!(&bad, Err(CallError::Undelivered(Undelivered::Refused(why))) if why.contains(expected));
            assert_eq!(good.await??, Vec::from_iter(1..=number));
        }
        assert_eq!((Some(a.call(steps([])).await?), None), (saved(&cluster, 'a'), saved(&cluster, 'b')));
        assert_eq!(Vec::from_iter(pending(&cluster).page(None, None).await?.iter().map(|it| it.alarm())), [Some("k")]);
        assert_eq!(stats(&cluster).await.starts, 2, "one each for a and c");
        Ok(())
    });
}

#[test]
fn requests_share_commits_and_reads_need_none() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        a.call(steps([])).await?;
        assert_eq!(saved(&cluster, 'a'), None);
        for (number, call) in Vec::from_iter((0..64).map(|number| (number, begin(a.call(note(number)))))) {
            call.await??;
            assert!(saved(&cluster, 'a').unwrap_or_default().contains(&number));
        }
        let saves = stats(&cluster).await.states_saved;
        assert!(saves <= 4, "{saves} saves");
        assert!(a.call(steps([Note(0), FailBefore(9)])).await.is_err());
        assert_eq!((a.call(steps([])).await?.len(), stats(&cluster).await.states_saved), (64, saves));
        Ok(())
    });
}

#[allow(clippy::disallowed_types, reason = "its order changes when it is decoded")]
type Numbers = std::collections::HashSet<usize>;

#[derive(Default, Serialize, Deserialize)]
struct Unordered(Numbers);

impl Actor for Unordered {
    const KIND: &'static str = "unordered";
    type Requests = (Do,);
}

impl Handle<Do> for Unordered {
    async fn handle(&mut self, Do(all): Do, ctx: &mut ActorContext<Self>) -> Result<Vec<u64>, BoxError> {
        self.0.extend(self.0.len()..100);
        if all.is_empty() { Ok(Vec::new()) } else { ctx.resource() }
    }
}

#[test]
fn a_rollback_or_a_load_of_a_hash_set_is_no_change() {
    seeds(1, async |cluster| {
        cluster.start(1, service::<Unordered>).await?;
        let actor = cluster.client("s").await?.actor::<Unordered>(1);
        for _ in 0..2 {
            actor.call(steps([])).await?;
            assert!(
                actor.call(note(1)).await.unwrap_err().to_string().contains("no resource of type alloc::vec::Vec<u64>")
            );
            actor.call(steps([])).await?;
            cluster.advance(secs(2)).await;
        }
        let stats = stats(&cluster).await;
        assert_eq!((stats.states_loaded, stats.states_saved), (2, 1));
        Ok(())
    });
}

#[test]
fn nobody_learns_of_a_change_whose_commit_fails() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        a.call(steps([Call('b', steps([]))])).await?;
        cluster.store().down();
        let requests = [note(1), steps([]), steps([FailBefore(9)]), steps([Call('b', note(2))])];
        for call in requests.map(|request| begin(a.call(request).within(secs(30)))) {
            assert_eq!(call.await?, Err(haulout::InDoubt::Dropped.into()));
        }
        assert_eq!(stats(&cluster).await.requests_taken, 6, "b was not called again");
        cluster.store().up();
        assert_eq!(a.call(note(3)).await?, [3]);
        Ok(())
    });
}

#[test]
fn a_commit_proceeds_while_a_later_handler_waits() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        let first = begin(a.call(note(1)));
        let slow = begin(a.call(steps([Note(2), Sleep(3_000), Call('b', note(3))])));
        assert_eq!((first.await??, saved(&cluster, 'a'), slow.is_finished()), (vec![1], Some(vec![1]), false));
        assert_eq!(slow.await??, [1, 2, 3]);
        Ok(())
    });
}

#[test]
fn an_actor_takes_no_requests_while_its_next_commit_is_full() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        a.call(note(0)).await?;
        cluster.store().down();
        let large = |number| steps(vec![Cancel('c'); 5_001].into_iter().chain([Note(number)]));
        let calls = [1, 2, 3, 4].map(|number| begin(a.call(large(number))));
        cluster.advance(secs(1)).await;
        assert_eq!(stats(&cluster).await.requests_taken, 1 + 3);
        cluster.store().up();
        for call in calls {
            call.await??;
        }
        assert_eq!(saved(&cluster, 'a'), Some(vec![0, 1, 2, 3, 4]));
        Ok(())
    });
}

#[test]
fn a_plain_handle_reaches_an_actor() {
    seeds(1, async |cluster| {
        start(&cluster, 1).await?;
        let client = cluster.client("s").await?;
        let plain = client.on_demand(ChildSpec::raw("puppet/a", "puppet", "")?);
        assert_eq!(plain.call_raw("other", "", secs(5)).await, Err(Undelivered::UnknownRequest.into()));
        assert_matches!(
            plain.call_raw("do", "?", secs(5)).await,
            Err(CallError::Undelivered(Undelivered::Unreadable(_)))
        );
        assert_eq!(plain.call(note(1)).await?, [1]);
        let too_long = client.actor::<Puppet>("x".repeat(250)).call(note(1)).await;
        assert_matches!(too_long, Err(CallError::Undelivered(Undelivered::Spec(_))));
        Ok(())
    });
}

#[test]
fn an_alarm_from_before_an_actor_was_exclusive_runs_under_its_lock() {
    seeds(1, async |cluster| {
        start(&cluster, 1).await?.call(steps([Alarm('x', 60_000, steps([Sleep(3_000), Note(1)]))])).await?;
        cluster.advance(secs(2)).await;
        cluster.deploy(service::<Puppet<true>>).await?;
        let specs = async {
            cluster.advance(millis(2_900)).await;
            cluster.nodes()[0].supervisor().specs(Which::Global).await
        };
        let (is_done, specs) = tokio::join!(cluster.skip(secs(60)), specs);
        assert_eq!((is_done, saved(&cluster, 'a')), (true, Some(vec![1])));
        assert_eq!(Vec::from_iter(specs?.iter().map(|it| it.spec().is_exclusive())), [true]);
        Ok(())
    });
}
