//! Rooms with a planted bug, which `chaos` must find.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::testing::{Cluster, Host, Test};
use haulout::{BoxError, ChildContext, ChildSpec};
use serde::{Deserialize, Serialize};

use crate::faults::each_post_is_saved_once;
use crate::room::{Message, Post};

/// It claims to be idempotent, and so is retried without a key.
#[derive(Serialize, Deserialize)]
struct Note(u64);

haulout::impl_request!(Note as "note" => (), idempotent);

/// A room with a loop of its own. It replies before it saves, or else it does not recognise a repeat.
async fn faulty_room(ctx: ChildContext, replies_early: bool) -> Result<(), BoxError> {
    let (mut notes, mut inbox) = (ctx.load::<Vec<u64>>().await?.unwrap_or_default(), ctx.inbox());
    while let Some((Note(number), reply)) = inbox.next().await.and_then(|mut received| received.read()) {
        notes.retain(|known| !replies_early || *known != number);
        notes.push(number);
        if replies_early {
            reply.send(());
            ctx.save(&notes).await?;
        } else {
            ctx.save(&notes).await?;
            reply.send(());
        }
    }
    Ok(())
}

async fn each_note_is_saved_once(cluster: &Cluster) -> Result<(), BoxError> {
    let lobby = cluster.client("chat").await?.on_demand(ChildSpec::raw("room/lobby", "room", "")?);
    let mut acknowledged = Vec::new();
    let posting = async {
        for number in 0..40 {
            acknowledged.extend(lobby.call(Note(number)).await.is_ok().then_some(number));
            cluster.advance(Duration::from_millis(cluster.random(0..1_500))).await;
        }
    };
    tokio::join!(cluster.chaos(Duration::from_secs(20)), posting);
    let saved: Vec<u64> = cluster.store().saved("room/lobby")?.unwrap_or_default();
    for number in 0..40 {
        let times = saved.iter().filter(|known| **known == number).count();
        assert!(times > 0 || !acknowledged.contains(&number), "room/lobby has lost post {number}");
        assert!(times < 2, "room/lobby has doubled post {number}");
    }
    Ok(())
}

fn find_failure(replies_early: bool) -> String {
    let service = async move |host: Host| {
        Ok(host.scope("chat").await?.kind_fn("room", move |ctx, _| faulty_room(ctx, replies_early)).join().await?)
    };
    let report = Test::new().find_failure(0..100, async |cluster| {
        cluster.start(3, service).await?;
        each_note_is_saved_once(&cluster).await
    });
    let report = report.expect("a failure");
    println!("{report}");
    report.failure().unwrap_or_default().into()
}

#[test]
fn chaos_finds_a_reply_before_the_save() {
    assert!(find_failure(true).contains("has lost"));
}

#[test]
fn chaos_finds_a_missing_idempotency_key() {
    assert!(find_failure(false).contains("has doubled"));
}

#[derive(Default, Serialize, Deserialize)]
struct ClosedRoom {}

impl Actor for ClosedRoom {
    const KIND: &'static str = "room";
    type Requests = (Post,);
}

impl Handle<Post> for ClosedRoom {
    async fn handle(&mut self, _: Post, _: &mut ActorContext<Self>) -> Result<Message, BoxError> {
        Err("it is closed".into())
    }
}

#[test]
fn chaos_finds_a_room_that_refuses_every_post() {
    let service = async |host: Host| Ok(host.scope("chat").await?.actor::<ClosedRoom>().join().await?);
    let report = Test::new().find_failure(0..1, async |cluster| {
        cluster.start(1, service).await?;
        each_post_is_saved_once(cluster).await
    });
    assert!(report.expect("a failure").failure().unwrap_or_default().contains("has failed too many posts"));
}
