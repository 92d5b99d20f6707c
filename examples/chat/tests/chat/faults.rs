//! The room under faults, in virtual time. `docs/testing.md` builds these tests.

use std::time::Duration;

use haulout::actor::{Actor, ActorRef};
use haulout::testing::{Cluster, Host, Test, seeds};
use haulout::{BoxError, ChildContext, Supervisor};

use crate::next_room;
use crate::room::{Follow, Message, Post, Room};

async fn service<R: Actor>(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("chat").await?.actor::<R>().join().await?)
}

async fn lobby(cluster: &Cluster) -> Result<ActorRef<Room>, BoxError> {
    Ok(cluster.client("chat").await?.actor("lobby"))
}

fn post(key: u64) -> Post {
    Post { key: key.to_string(), text: "hello".into() }
}

#[test]
fn a_post_gets_a_number() {
    seeds(1, async |cluster| {
        cluster.start(1, service::<Room>).await?;
        assert_eq!(lobby(&cluster).await?.call(post(1)).await?.number, 1);
        Ok(())
    });
}

#[test]
fn a_post_survives_a_crash_and_a_deploy() {
    seeds(3, async |cluster| {
        cluster.start(3, service::<Room>).await?;
        let lobby = lobby(&cluster).await?;
        cluster.store().crash_after_next_save("room/lobby");
        assert_eq!(lobby.call(post(1)).await?.number, 1);
        cluster.deploy(service::<next_room::Room>).await?;
        assert_eq!(lobby.call(post(2)).await?.number, 2);
        let first = lobby.subscribe(Follow { after: 0 }).await?.next().await.ok_or("no message")??;
        assert_eq!(first.key, "1");
        assert_eq!([cluster.failures(), cluster.unhandled()].concat(), [""; 0]);
        Ok(())
    });
}

async fn each_post_is_saved_once(cluster: Cluster) -> Result<(), BoxError> {
    let (lobby, mut posted, mut acknowledged) = (lobby(&cluster).await?, 0, Vec::new());
    let posting = async {
        while acknowledged.len() < 30 && posted < 100 {
            acknowledged.extend(lobby.call(post(posted)).await.is_ok().then_some(posted));
            posted += 1;
            cluster.advance(Duration::from_millis(cluster.random(0..1_500))).await;
        }
    };
    tokio::join!(cluster.chaos(Duration::from_secs(20)), posting);
    assert_eq!(acknowledged.len(), 30, "room/lobby has failed too many posts");
    let room: Room = cluster.store().saved("room/lobby")?.unwrap_or_default();
    for key in 0..posted {
        let times = room.messages.iter().filter(|message| message.key == key.to_string()).count();
        assert!(times > 0 || !acknowledged.contains(&key), "room/lobby has lost post {key}");
        assert!(times < 2, "room/lobby has doubled post {key}");
    }
    Ok(())
}

#[test]
#[ignore = "slow"]
fn posts_survive_chaos() {
    seeds(100, async |cluster| {
        cluster.start(3, service::<Room>).await?;
        each_post_is_saved_once(cluster).await
    });
}

/// A room with a loop of its own and a planted bug: it replies before it saves, or else it ignores the keys of posts.
async fn faulty_room(ctx: ChildContext, replies_early: bool) -> Result<(), BoxError> {
    let (mut history, mut inbox) = (ctx.load::<Room>().await?.unwrap_or_default(), ctx.inbox());
    while let Some((Post { key, text }, reply)) = inbox.next().await.and_then(|mut received| received.read()) {
        let message = Message { number: history.messages.len() as u64 + 1, key, text };
        if replies_early {
            history.messages.retain(|known| known.key != message.key);
            history.messages.push_back(message.clone());
            reply.send(message);
            ctx.save(&history).await?;
        } else {
            history.messages.push_back(message.clone());
            ctx.save(&history).await?;
            reply.send(message);
        }
    }
    Ok(())
}

fn find_failure(replies_early: bool) -> String {
    let service = async move |host: Host| {
        Ok(host.scope("chat").await?.kind_fn("room", move |ctx, _| faulty_room(ctx, replies_early)).join().await?)
    };
    let report = Test::new().find_failure(0..100, async |cluster| {
        cluster.start(3, service).await?;
        each_post_is_saved_once(cluster).await
    });
    report.inspect(|report| println!("{report}")).expect("a failure").failure().unwrap_or_default().into()
}

#[test]
fn chaos_finds_a_reply_before_the_save() {
    assert!(find_failure(true).contains("has lost"));
}

#[test]
fn chaos_finds_a_missing_idempotency_key() {
    assert!(find_failure(false).contains("has doubled"));
}

#[test]
fn chaos_finds_a_room_that_refuses_every_post() {
    async fn closed_room(ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox();
        while let Some(received) = inbox.next().await {
            received.refuse("it is closed");
        }
        Ok(())
    }
    let service =
        async |host: Host| Ok(host.scope("chat").await?.kind_fn("room", |ctx, _| closed_room(ctx)).join().await?);
    let report = Test::new().find_failure(0..1, async |cluster| {
        cluster.start(1, service).await?;
        each_post_is_saved_once(cluster).await
    });
    assert!(report.expect("a failure").failure().unwrap_or_default().contains("has failed too many posts"));
}
