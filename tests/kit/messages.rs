//! Durable messages in plain children.

use haulout::messages::{Delivery, MessageError};
use haulout::testing::{Cluster, Host, seeds};
use haulout::{BoxError, ChildContext, ChildSpec, Inbox, Request, Restart, SaveError, Supervisor};
use serde::{Deserialize, Serialize};

use crate::actors::puppet::{Puppet, note, pending, saved};
use crate::secs;

#[derive(Serialize, Deserialize)]
struct Text(String);

impl Request for Text {
    const NAME: &'static str = "text";
    type Reply = ();
}

/// Has the name of the puppet's request, and another type.
#[derive(Serialize, Deserialize)]
struct Garbled(u64);

impl Request for Garbled {
    const NAME: &'static str = "do";
    type Reply = ();
}

/// Saves the texts that it gets. An empty one ends its run.
async fn collector(ctx: ChildContext) -> Result<(), BoxError> {
    let mut texts = ctx.load::<String>().await?.unwrap_or_default();
    let mut inbox = ctx.inbox();
    while let Some((Text(text), delivery)) = inbox.next().await.and_then(|mut it| it.read_durable()) {
        texts.push(text.chars().next().ok_or("an empty text")?);
        ctx.commit(&texts).done(delivery).await?;
    }
    Ok(())
}

/// Runs `body` as the child `x` of a node with or without messages, after it has loaded.
async fn in_child<F>(cluster: &Cluster, is_on: bool, body: fn(ChildContext) -> F) -> Result<Supervisor, BoxError>
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let run = move |ctx: ChildContext, _| async move {
        ctx.load::<u64>().await?;
        body(ctx).await
    };
    let service = async move |host: Host| {
        let scope = host.scope("s").await?.kind_fn("body", run).kind_fn("collector", |ctx, _| collector(ctx));
        Ok(if is_on { scope.actor::<Puppet>() } else { scope }.join().await?)
    };
    cluster.start(1, service).await?;
    let supervisor = cluster.nodes()[0].supervisor();
    supervisor.start_child(ChildSpec::raw("x", "body", "")?.restart(Restart::Temporary)).await?;
    cluster.advance(secs(4)).await;
    let failure = cluster.failures().into_iter().find(|it| !it.contains("puppet/a could not handle message"));
    assert_eq!((failure, supervisor.whereis("x").await?), (None, None));
    Ok(supervisor)
}

async fn next_text(inbox: &mut Inbox) -> Result<(Text, Delivery), BoxError> {
    Ok(inbox.next().await.and_then(|mut received| received.read_durable()).ok_or("no text")?)
}

async fn exceed_limits(ctx: ChildContext) -> Result<(), BoxError> {
    let to = ctx.child("nobody");
    let later = ctx.now() + secs(60);
    // The encoding adds 3 bytes.
    let commit = |count, bytes: usize| {
        (0..count).fold(ctx.commit(&1), |it, _| it.send_at(&to, later, Text("x".repeat(bytes - 3))))
    };
    let too_large = MessageError::TooLarge { len: 65_537, max: 65_536 };
    for (count, bytes, error) in
        [(1, 65_537, too_large), (257, 65_536, MessageError::TooMany), (10_001, 3, MessageError::TooMany)]
    {
        assert_eq!((commit(count, bytes).await, ctx.save(&1).await), (Err(error.into()), Err(SaveError::NotLoaded)));
        assert_eq!(ctx.load::<u64>().await?, None);
    }
    drop(commit(1, 3));
    assert_eq!((ctx.save(&1).await, ctx.load::<u64>().await?), (Err(SaveError::NotLoaded), None));
    commit(256, 65_536).await?;
    commit(10_000, 3).await?;
    Ok(ctx.save(&2).await?)
}

#[test]
fn a_commit_that_exceeds_a_limit_or_is_dropped_blocks_saves_until_the_next_load() {
    seeds(1, async |cluster| {
        let stats = in_child(&cluster, true, exceed_limits).await?.node().stats().await?;
        assert_eq!((cluster.store().saved("x")?, stats.durable_messages_sent), (Some(2), 10_256));
        Ok(())
    });
}

#[test]
fn a_scope_without_messages_refuses_them_and_makes_no_claims() {
    seeds(1, async |cluster| {
        let body = |ctx: ChildContext| async move {
            ctx.commit(&1).await?;
            assert_eq!(ctx.commit(&2).cancel_alarm("x").await, Err(MessageError::Disabled.into()));
            assert_eq!(ctx.save(&2).await, Err(SaveError::NotLoaded));
            Ok(())
        };
        let node = in_child(&cluster, false, body).await?.node().clone();
        let before = node.stats().await?.store_requests;
        cluster.advance(secs(10)).await;
        assert!(node.stats().await?.store_requests - before <= 11, "only renewals");
        let error = node.scope("other").actor::<Puppet>().join().await.unwrap_err();
        assert!(error.to_string().contains("call ScopeBuilder::store"), "{error}");
        Ok(())
    });
}

async fn reload(ctx: ChildContext) -> Result<(), BoxError> {
    let mut inbox = ctx.inbox();
    ctx.commit(&0).alarm("a", ctx.now(), Text("old".into())).await?;
    let (_, void) = next_text(&mut inbox).await?;
    let id = void.id();
    ctx.load::<u64>().await?;
    assert_eq!(ctx.commit(&1).done(void).await, Err(SaveError::NotLoaded));
    assert_eq!(ctx.load().await?, Some(0));
    let (_, again) = next_text(&mut inbox).await?;
    assert_eq!((again.id(), again.alarm(), again.attempt()), (id, Some("a"), 2));
    ctx.commit(&1).alarm("a", ctx.now(), Text("new".into())).await?;
    ctx.commit(&2).done(again).await?;
    let (Text(text), new) = next_text(&mut inbox).await?;
    assert_eq!(text, "new");
    Ok(ctx.commit(&3).done(new).await?)
}

#[test]
fn a_load_voids_deliveries_and_an_acknowledgement_spares_a_newer_alarm() {
    seeds(1, async |cluster| {
        in_child(&cluster, true, reload).await?;
        assert_eq!((cluster.store().saved("x")?, pending(&cluster).page(None, None).await?.len()), (Some(3), 0));
        Ok(())
    });
}

#[test]
fn messages_wait_for_their_child_and_one_that_ends_its_run_holds_up_no_other() {
    seeds(1, async |cluster| {
        let body = |ctx: ChildContext| async move {
            Ok(["a", "", "b", "c"]
                .iter()
                .fold(ctx.commit(&0), |it, text| it.send(&ctx.child("c"), Text((*text).into())))
                .await?)
        };
        let supervisor = in_child(&cluster, true, body).await?;
        cluster.advance(secs(15)).await;
        supervisor.start_child(ChildSpec::raw("c", "collector", "")?).await?;
        cluster.advance(secs(1)).await;
        assert_eq!(cluster.store().saved::<String>("c")?.as_deref(), Some("abc"));
        assert_eq!(Vec::from_iter(pending(&cluster).page(None, None).await?.iter().map(|it| it.attempts())), [2]);
        Ok(())
    });
}

#[test]
fn a_message_that_is_unknown_or_does_not_decode_waits() {
    seeds(1, async |cluster| {
        let body = |ctx: ChildContext| async move {
            let to = ctx.actor::<Puppet>('a').child().clone();
            Ok(ctx.commit(&0).send(&to, Garbled(1)).send(&to, Text("a".into())).send(&to, note(1)).await?)
        };
        in_child(&cluster, true, body).await?;
        let [garbled, unknown] = &pending(&cluster).page(None, None).await?[..] else { panic!("two are left") };
        assert!(garbled.error().is_some_and(|it| it.starts_with("cannot deserialize")), "{garbled:?}");
        assert!(unknown.error().is_some_and(|it| it.contains("does not handle")), "{unknown:?}");
        assert_eq!(cluster.failures().len(), 2 * 3, "each has failed at once, and after 1 and 2 s");
        assert_eq!(saved(&cluster, 'a'), Some(vec![1]));
        Ok(())
    });
}
