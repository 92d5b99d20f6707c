//! Durable messages of plain children, and an operator's access to them.

use std::time::{Duration, SystemTime};

use haulout::messages::{Commit, Delivery, EncodedState, Message, MessageId, PendingMessage, PendingMessages};
use haulout::testing::seeds;
use haulout::{BoxError, Child, ChildContext, ChildSpec};
use serde::{Deserialize, Serialize};

use super::actors::saved;
use super::fixture::{Account, Credit, Order, SCOPE, secs, service};

/// Adds up its credits, and refuses one of 2 cents. For one of 1 cent it sends 16 to Bob and 32 to itself, in each way that there is.
#[derive(Serialize, Deserialize)]
pub(super) struct Till {}

pub(super) fn till(id: &str) -> ChildSpec {
    ChildSpec::new(id, &Till {}).unwrap()
}

fn pass_on(ctx: &ChildContext, total: u64) -> Result<Commit, BoxError> {
    let (bob, now, state): (_, _, EncodedState) = (ctx.actor::<Account>("bob"), ctx.now(), ctx.encode(&total)?);
    let message: Message = Message::to(bob.child(), Credit(16))?.at(now);
    assert!(message.size() > 0 && state.decode::<u64>()? == total);
    let commit = ctx.commit_encoded(Some(state)).push(message).send(bob.child(), Credit(16));
    let commit = commit.send_at(bob.child(), now, Credit(16)).push(Message::alarm("a", now, Credit(32))?);
    Ok(commit.alarm("b", now, Credit(32)).alarm("c", now, Credit(32)).cancel_alarm("c"))
}

impl Child for Till {
    const KIND: &'static str = "till";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let (mut total, mut inbox) = (ctx.load::<u64>().await?.unwrap_or_default(), ctx.inbox());
        while let Some(mut received) = inbox.next().await {
            let Some((Credit(cents), delivery)): Option<(_, Delivery)> = received.read_durable() else { continue };
            let _: (MessageId, u32) = (delivery.id(), delivery.attempt());
            assert!(delivery.due() <= ctx.now() + secs(1) && delivery.alarm().is_some() == (cents == 32));
            if cents == 2 {
                delivery.fail("not two");
                continue;
            }
            total += cents;
            if cents == 1 { pass_on(&ctx, total)? } else { ctx.commit(&total) }.done(delivery).await?;
        }
        Ok(())
    }
}

#[test]
fn a_plain_child_commits_messages_and_an_operator_handles_one_that_fails() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        supervisor.start_child(till("till")).await?;
        supervisor.actor::<Account>("alice").call(Order::PayChildren).await?;
        cluster.advance(secs(4)).await;
        assert_eq!((cluster.store().saved::<u64>("till")?, saved(&cluster, "account/bob")), (Some(65), Some(48)));

        let messages: PendingMessages = cluster.store().handle().messages(&cluster.config().cluster, SCOPE);
        let [failed]: [PendingMessage; 1] = messages.page(None, None).await?.try_into().unwrap();
        assert_eq!(
            (failed.to().as_bytes(), failed.starts_kind(), failed.name()),
            (&b"tray"[..], Some("till"), "credit")
        );
        assert_eq!((failed.alarm(), failed.error(), failed.decode::<u64>()), (None, Some("not two"), Some(2)));
        let (due, late): (SystemTime, Option<Duration>) = (failed.due(), failed.overdue());
        assert!(failed.attempts() > 0_u32 && failed.retry_at() > Some(due) && late.is_none());
        assert!(messages.page(Some(failed.to()), Some(&failed)).await?.is_empty());
        let id: MessageId = failed.id().to_string().parse()?;
        assert_eq!([messages.retry([id]).await?, messages.delete([id]).await?], [1_usize; 2]);
        let copy = PendingMessage::from_bytes(failed.to().clone(), &failed.to_bytes()).unwrap();
        assert_eq!(messages.put(vec![copy]).await?, 1_usize);
        Ok(())
    });
}
