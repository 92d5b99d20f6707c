//! The room under faults, in virtual time. `docs/testing.md` builds these tests.

use std::time::Duration;

use haulout::actor::{Actor, ActorRef};
use haulout::testing::{Cluster, Host, seeds};
use haulout::{BoxError, Supervisor};

use crate::next_room;
use crate::room::{Follow, MESSAGES, Post, Room};

async fn service<R: Actor>(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("chat").await?.actor::<R>().join().await?)
}

async fn lobby(cluster: &Cluster) -> Result<ActorRef<Room>, BoxError> {
    Ok(cluster.client("chat").await?.actor("lobby"))
}

fn post(number: u64) -> Post {
    Post { text: number.to_string() }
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
        assert_eq!(lobby.call(post(1)).key(1).await?.number, 1);
        cluster.deploy(service::<next_room::Room>).await?;
        assert_eq!(lobby.call(post(2)).await?.number, 2);
        let first = lobby.subscribe(Follow { after: 0 }).await?.next().await.ok_or("no message")??;
        assert_eq!(first.text, "1");
        assert_eq!([cluster.failures(), cluster.unhandled()].concat(), [""; 0]);
        Ok(())
    });
}

pub(crate) async fn each_post_is_saved_once(cluster: Cluster) -> Result<(), BoxError> {
    let (lobby, mut posted, mut acknowledged) = (lobby(&cluster).await?, 0, Vec::new());
    let posting = async {
        while acknowledged.len() < 30 && posted < 100 {
            acknowledged.extend(lobby.call(post(posted)).key(posted).await.is_ok().then_some(posted));
            posted += 1;
            cluster.advance(Duration::from_millis(cluster.random(0..1_500))).await;
        }
    };
    tokio::join!(cluster.chaos(Duration::from_secs(20)), posting);
    assert_eq!(acknowledged.len(), 30, "room/lobby has failed too many posts");
    let rows = cluster.store().rows("room/lobby", MESSAGES);
    for key in 0..posted {
        let times = rows.iter().filter(|(_, message)| message.text == key.to_string()).count();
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

#[test]
fn the_messages_of_a_version_without_a_table_are_kept() {
    seeds(1, async |cluster| {
        let states = cluster.store().handle().saved_states(&cluster.config().cluster, "chat");
        // MessagePack for {"messages": [{"number": 7, "key": "k", "text": "old"}]}.
        let old = &b"\x81\xa8messages\x91\x83\xa6number\x07\xa3key\xa1k\xa4text\xa3old"[..];
        states.put(&haulout::ChildId::new("room/lobby")?, old).await?;
        cluster.start(1, service::<Room>).await?;
        let lobby = lobby(&cluster).await?;
        assert_eq!(lobby.subscribe(Follow { after: 0 }).await?.next().await.ok_or("no message")??.text, "old");
        assert_eq!(lobby.call(post(1)).await?.number, 8);
        assert_eq!(cluster.store().rows("room/lobby", MESSAGES).len(), 2);
        Ok(())
    });
}
