//! Dormant actors, repeats with a key, and messages that wait to be moved.

use std::time::Duration;

use bytes::Bytes;
use haulout::actor::{Actor, ActorContext, Handle};
use haulout::admin::{Condition, NodeReport, UnmovedMessages};
use haulout::messages::OutsideMessage;
use haulout::testing::{Host, seeds};
use haulout::{BoxError, ChildState, Supervisor, Which, impl_request};
use serde::{Deserialize, Serialize};

use super::fixture::{Diary, SCOPE, note, notes, secs, service};

const _: fn(NodeReport) -> Option<UnmovedMessages> = |report| report.unmoved_messages;

#[test]
fn an_idle_actor_is_dormant_after_a_crash_until_it_is_called() {
    seeds(1, async |cluster| {
        let node = cluster.start(1, service).await?.remove(0);
        node.supervisor().actor::<Diary>("ann").call(note("one")).await?;
        cluster.advance(secs(5)).await;
        node.crash();
        node.restart().await?;
        cluster.advance(secs(20)).await;

        let supervisor = node.supervisor();
        assert_eq!(supervisor.which_children(Which::Global).await?[0].state, ChildState::Dormant);
        let status = supervisor.status().await?;
        assert_eq!(status.children.get(&Condition::Dormant), Some(&1));
        assert!(status.problems().is_empty(), "{:?}", status.problems());
        assert_eq!(supervisor.node().stats().await?.scopes.children_dormant, 1);

        assert_eq!(supervisor.actor::<Diary>("ann").call(note("two")).await?, 2);
        assert_eq!(supervisor.which_children(Which::Global).await?[0].state, ChildState::Running);
        Ok(())
    });
}

/// The diary of the service's next version.
#[derive(Default, Serialize, Deserialize)]
struct NextDiary {
    notes: u64,
}

#[derive(Serialize, Deserialize)]
struct NextNote {
    words: Vec<String>,
    mood: Option<String>,
}

impl_request!(NextNote as "note" => u64);

impl Actor for NextDiary {
    const KIND: &'static str = "diary";
    type Requests = (NextNote,);
}

impl Handle<NextNote> for NextDiary {
    async fn handle(&mut self, _: NextNote, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.notes += 1;
        Ok(self.notes)
    }
}

#[test]
fn a_repeat_may_have_a_new_field_but_not_another_order() {
    async fn next_version(host: Host) -> Result<Supervisor, BoxError> {
        Ok(host.scope(SCOPE).await?.actor::<NextDiary>().join().await?)
    }
    seeds(1, async |cluster| {
        let diary = cluster.start(1, service).await?[0].supervisor().actor::<Diary>("ann");
        assert_eq!(diary.call(note("rain today")).key("a").await?, 1);
        let error = diary.call(note("today rain")).key("a").await.unwrap_err();
        assert!(error.is_key_conflict(), "{error}");

        cluster.deploy(next_version).await?;
        let diary = cluster.client(SCOPE).await?.actor::<NextDiary>("ann");
        let with_mood = NextNote { words: note("rain today").words, mood: Some("calm".into()) };
        assert_eq!(diary.call(with_mood).key("a").await?, 1);
        Ok(())
    });
}

#[test]
fn a_raw_call_with_a_key_is_handled_once() {
    // `{"words": ["hi"]}` in MessagePack.
    const BODY: &[u8] = b"\x81\xa5words\x91\xa2hi";
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        supervisor.actor::<Diary>("ann").call(note("one")).await?;
        for _ in 0..2 {
            let reply: Bytes = supervisor.child("diary/ann").call_raw_with_key("note", BODY, "a", secs(5)).await?;
            assert_eq!(reply[..], [2]);
        }
        assert_eq!(notes(&cluster, "ann"), ["one", "hi"]);
        Ok(())
    });
}

#[test]
fn messages_that_no_node_moves_are_in_the_status() {
    async fn without_opting_in(host: Host) -> Result<Supervisor, BoxError> {
        Ok(host.scope(SCOPE).await?.actor::<Diary>().join().await?)
    }
    seeds(1, async |cluster| {
        cluster.start(1, service).await?;
        cluster.advance(secs(5)).await;
        cluster.leave_all().await?;
        let messages = cluster.store().handle().messages(&cluster.config().cluster, SCOPE);
        messages.send(OutsideMessage::json("diary", "ann", "note", r#"{"words": []}"#)?).await?;
        let supervisor = cluster.start(1, without_opting_in).await?[0].supervisor();
        cluster.advance(secs(60)).await;

        let unmoved: UnmovedMessages = supervisor.status().await?.unmoved_messages().ok_or("none is reported")?;
        let oldest: Duration = unmoved.oldest;
        assert_eq!(unmoved.count, 1_u64);
        assert!(oldest >= secs(10), "{unmoved}");
        Ok(())
    });
}
