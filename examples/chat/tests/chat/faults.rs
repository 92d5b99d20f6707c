//! The room under faults, in virtual time. `docs/testing.md` builds these tests.

use std::time::Duration;

use haulout::testing::{Cluster, Host, Test, seeds};
use haulout::{BoxError, Child, ChildContext, ChildRef, ChildSpec, Supervisor};
use serde::{Deserialize, Serialize};

use crate::next_room;
use crate::room::{Follow, History, Message, Post, Room};

async fn service<R: Child>(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("chat").await?.kind::<R>().join().await?)
}

async fn lobby(cluster: &Cluster) -> Result<ChildRef, BoxError> {
    Ok(cluster.client("chat").await?.on_demand(ChildSpec::new("lobby", &Room::new(120))?))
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
        cluster.store().crash_after_next_save("lobby");
        assert_eq!(lobby.call(post(1)).await?.number, 1);
        cluster.deploy(service::<next_room::Room>).await?;
        assert_eq!(lobby.call(post(2)).await?.number, 2);
        let first = lobby.subscribe(Follow { after: 0 }).await?.next().await.ok_or("no message")??;
        assert_eq!(first.key, "1");
        Ok(())
    });
}

async fn each_post_is_saved_once<R: Child>(cluster: Cluster) -> Result<(), BoxError> {
    cluster.start(3, service::<R>).await?;
    let (lobby, mut acknowledged) = (lobby(&cluster).await?, Vec::new());
    let posting = async {
        for key in 0..40 {
            acknowledged.push(lobby.call(post(key)).await.is_ok());
            cluster.advance(Duration::from_millis(cluster.random(0..1_000))).await;
        }
    };
    tokio::join!(cluster.chaos(Duration::from_secs(20)), posting);
    let history: History = cluster.store().saved("lobby")?.unwrap_or_default();
    for (key, is_acknowledged) in acknowledged.into_iter().enumerate() {
        let times = history.messages.iter().filter(|message| message.key == key.to_string()).count();
        assert!(times > 0 || !is_acknowledged, "lobby has lost post {key}");
        assert!(times < 2, "lobby has doubled post {key}");
    }
    Ok(())
}

#[test]
#[ignore = "slow"]
fn posts_survive_chaos() {
    seeds(100, each_post_is_saved_once::<Room>);
}

/// A room with a planted bug: it replies before it saves, or else it ignores the keys of posts.
#[derive(Serialize, Deserialize)]
struct FaultyRoom<const REPLIES_EARLY: bool> {}

impl<const REPLIES_EARLY: bool> Child for FaultyRoom<REPLIES_EARLY> {
    const KIND: &'static str = "room";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let (mut history, mut inbox) = (ctx.load::<History>().await?.unwrap_or_default(), ctx.inbox());
        while let Some((Post { key, text }, reply)) = inbox.next().await.and_then(|mut received| received.read()) {
            let message = Message { number: history.messages.len() as u64 + 1, key, text };
            if REPLIES_EARLY {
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
}

#[test]
fn chaos_finds_a_reply_before_the_save() {
    let report = Test::new().find_failure(0..100, each_post_is_saved_once::<FaultyRoom<true>>).expect("a failure");
    println!("{report}");
    assert!(report.failure().is_some_and(|why| why.contains("has lost")));
}

#[test]
fn chaos_finds_a_missing_idempotency_key() {
    let report = Test::new().find_failure(0..100, each_post_is_saved_once::<FaultyRoom<false>>).expect("a failure");
    println!("{report}");
    assert!(report.failure().is_some_and(|why| why.contains("has doubled")));
}
