//! One kind's trouble is its own, and a backlog keeps its order through stops.

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle};
use haulout::testing::Host;
use haulout::{BoxError, ChildContext, ChildSpec, Request, Supervisor};
use serde::{Deserialize, Serialize};

use super::puppet::Step::*;
use super::puppet::{Puppet, note, pending, saved, service, start, steps};
use super::{begin, stats};
use crate::{millis, secs, seeds};

#[derive(Default, Serialize, Deserialize)]
struct Trial {
    renewed: u64,
}

#[derive(Serialize, Deserialize)]
enum Renew {
    /// Takes this many milliseconds.
    Own(u64),
    /// Sends that to this many other trials, due in a second.
    All(u64, u64),
}

impl Request for Renew {
    const NAME: &'static str = "renew";
    type Reply = ();
}

impl Actor for Trial {
    const KIND: &'static str = "trial";
    type Requests = (Renew,);
}

impl Handle<Renew> for Trial {
    async fn handle(&mut self, renew: Renew, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        match renew {
            Renew::Own(time) => tokio::time::sleep(millis(time)).await,
            Renew::All(count, time) => {
                for key in 0..count {
                    ctx.actor::<Self>(key).send_at(ctx.now() + secs(1), Renew::Own(time));
                }
            }
        }
        self.renewed += 1;
        Ok(())
    }
}

async fn with_limit(host: Host) -> Result<Supervisor, BoxError> {
    let scope = host.scope("s").await?.actor::<Puppet>().actor::<Trial>();
    Ok(scope.on_demand_max("trial", 10).join().await?)
}

#[test]
#[ignore = "slow"]
fn a_backlog_at_the_limit_delays_neither_callers_nor_other_kinds() {
    seeds(1, async |cluster| {
        cluster.start(1, with_limit).await?;
        let client = cluster.client("s").await?;
        client.actor::<Trial>("all").call(Renew::All(1_300, 200)).await?;
        let alarms =
            [('x', 1_100), ('y', 2_000), ('z', 4_000)].map(|(name, delay)| Alarm(name, delay, steps([NoteDelay])));
        client.actor::<Puppet>('a').call(steps(alarms)).await?;
        for key in 0..8 {
            cluster.advance(millis(500)).await;
            client.actor::<Trial>(format!("person-{key}")).call(Renew::Own(0)).within(millis(600)).await?;
        }
        let delays = saved(&cluster, 'a').unwrap();
        let done = stats(&cluster).await.durable_messages_done;
        assert!(delays.len() == 3 && delays.iter().all(|delay| *delay < 300), "{delays:?}");
        assert!(done > 100, "the backlog progresses: {done}");
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_kind_that_cannot_load_delays_no_other_and_starts_a_bounded_number_of_runs() {
    async fn fail(_: ChildContext) -> Result<(), BoxError> {
        Err("the state can't be read".into())
    }
    seeds(1, async |cluster| {
        cluster.start(1, service::<Trial>).await?;
        let client = cluster.client("s").await?;
        client.actor::<Trial>("all").call(Renew::All(1_300, 0)).await?;
        cluster.crash_all();
        cluster
            .deploy(async |host| {
                Ok(host.scope("s").await?.actor::<Puppet>().kind_fn("trial", |ctx, _| fail(ctx)).join().await?)
            })
            .await?;
        let a = cluster.client("s").await?.actor::<Puppet>('a');
        a.call(steps([Alarm('x', 600, steps([NoteDelay])), Alarm('y', 1_200, steps([NoteDelay]))])).await?;
        cluster.advance(millis(1_500)).await;
        let delays = saved(&cluster, 'a').unwrap();
        let started = stats(&cluster).await.starts_on_demand;
        assert!(delays.len() == 2 && delays.iter().all(|delay| *delay < 300), "{delays:?}");
        assert!((500..1_200).contains(&started), "{started}");
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_backlog_keeps_its_order_through_deploys_with_no_attempt_counted() {
    seeds(2, async |cluster| {
        let a = start(&cluster, 2).await?;
        let slow = |number| Send('b', steps([Sleep(1_200), Note(number), NoteAttempt]));
        a.call(steps((0..30).map(slow))).await?;
        for _ in 0..3 {
            cluster.advance(millis(1_500)).await;
            cluster.deploy(service::<Puppet>).await?;
        }
        assert!(saved(&cluster, 'b').unwrap().len() < 60, "the deploys have met the backlog");
        cluster.advance(secs(40)).await;
        assert_eq!(
            (saved(&cluster, 'b'), cluster.failures()),
            (Some((0..30).flat_map(|it| [it, 1]).collect()), vec![])
        );
        Ok(())
    });
}

#[test]
fn a_message_that_a_restart_aborts_has_failed_so_that_others_go_ahead() {
    seeds(1, async |cluster| {
        let a = start(&cluster, 1).await?;
        let client = cluster.client("s").await?;
        a.call(steps([steps([Sleep(3_600_000)]), steps([Note(7), NoteAttempt])].map(|request| Send('b', request))))
            .await?;
        cluster.advance(secs(1)).await;
        client.restart_child("puppet/b").await?;
        cluster.advance(millis(5_500)).await;
        let [hung] = &pending(&cluster).page(None, None).await?[..] else { panic!("one is left") };
        assert_eq!((saved(&cluster, 'b'), hung.attempts()), (Some(vec![7, 1]), 1));
        assert_eq!(hung.error(), Some("the child was restarted before it had handled the message"));
        Ok(())
    });
}

/// The plain child sets the alarm in one case, and the actor in the other.
#[test]
fn the_alarms_of_a_former_plain_child_start_the_actor() {
    async fn plain(ctx: ChildContext) -> Result<(), BoxError> {
        let state: Puppet = ctx.load().await?.unwrap_or_default();
        let commit = ctx.commit(&state);
        let is_early = ctx.id().as_bytes() == b"puppet/b";
        if is_early { commit.alarm("x", ctx.now() + secs(20), note(2)) } else { commit }.await?;
        ctx.stopping().await;
        Ok(())
    }
    seeds(1, async |cluster| {
        let old = async |host: Host| {
            Ok(host.scope("s").await?.durable_messages().kind_fn("puppet", |ctx, _| plain(ctx)).join().await?)
        };
        let old = cluster.start(1, old).await?[0].supervisor();
        for id in ["puppet/a", "puppet/b"] {
            old.start_child(ChildSpec::raw(id, "puppet", "")?).running(secs(5)).await?;
        }
        cluster.advance(secs(1)).await;
        old.terminate_child("puppet/b").await?;
        cluster.deploy(service::<Puppet>).await?;
        cluster.client("s").await?.actor::<Puppet>('a').call(steps([Alarm('x', 10_000, note(1))])).await?;
        cluster.advance(secs(5)).await;
        assert_eq!(stats(&cluster).await.scopes.children_desired, 0);
        cluster.advance(secs(15)).await;
        assert_eq!((saved(&cluster, 'a'), saved(&cluster, 'b')), (Some(vec![1]), Some(vec![2])));
        Ok(())
    });
}

#[derive(Default, Serialize, Deserialize)]
struct Chain {
    links: u64,
}

#[derive(Serialize, Deserialize)]
struct Link {
    is_next: bool,
}

impl Request for Link {
    const NAME: &'static str = "link";
    type Reply = ();
}

impl Actor for Chain {
    const KIND: &'static str = "chain";
    type Requests = (Link,);
}

impl Handle<Link> for Chain {
    async fn handle(&mut self, link: Link, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        if link.is_next && self.links < 200 {
            self.links += 1;
            ctx.alarm("next", ctx.now() - secs(1), Link { is_next: true });
        }
        Ok(())
    }
}

/// Goal: a commit's answer brings the new alarm before the commit's future is ready, and it is not taken for the one that it replaces.
/// Method: calls wake the actor at any moment.
#[test]
fn an_alarm_that_replaces_itself_is_never_lost() {
    seeds(3, async |cluster| {
        let service =
            async |host: Host| Ok(host.scope("s").await?.actor_with::<Chain>(ActorOptions::default()).join().await?);
        let chain = cluster.start(1, service).await?[0].supervisor().actor::<Chain>("a");
        chain.call(Link { is_next: true }).await?;
        for _ in 0..2_500 {
            drop(begin(chain.call(Link { is_next: false })));
            cluster.advance(millis(1)).await;
        }
        cluster.advance(secs(10)).await;
        assert_eq!(cluster.store().saved::<Chain>("chain/a")?.map(|it| it.links), Some(200));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn small_loads_and_saves_do_not_wait_for_large_ones() {
    seeds(1, async |cluster| {
        let (_, client) = (start(&cluster, 1).await?, cluster.client("s").await?);
        let all = |request: haulout::actor::ActorRef<Puppet>, it| begin(request.call(it).within(secs(60)));
        cluster.store().slow(millis(100));
        for request in [steps([Ballast(700_000)]), steps([])] {
            let large = Vec::from_iter((0..100).map(|key| all(client.actor(key), request.clone())));
            cluster.advance(millis(300)).await;
            client.actor::<Puppet>("small").call(note(1)).within(millis(600)).await?;
            assert!(large.iter().any(|call| !call.is_finished()), "the backlog is still there");
            for call in large {
                call.await??;
            }
            cluster.advance(secs(5)).await;
        }
        Ok(())
    });
}
