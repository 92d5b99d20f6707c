//! A user's error can't imitate one of haulout's, even if it has the same words.

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::testing::Host;
use haulout::{BoxError, CallError, ChildContext, ChildSpec, Client, Config, HandlerMonitor, Supervisor};
use serde::{Deserialize, Serialize, Serializer};

use crate::{secs, seeds};

/// What haulout says in its own refusals.
const OWN_WORDS: [&str; 8] = [
    "haulout: the handler has exceeded its timeout of 1s",
    " haulout: with a space",
    "haulout: the actor has no saved state",
    "haulout: a request with this key was processed, and this one differs from it and had no effect: if it was meant as a repeat, do not \
     send it again under a new key",
    "the actor has panicked: no it has not",
    "it has failed without reading the request",
    "an actor can't call itself: send it a message instead",
    "a client may have 65536 open streams: drop some",
];

#[derive(Default, Serialize, Deserialize)]
struct Parrot {
    visits: u32,
}

#[derive(Serialize, Deserialize)]
enum Say {
    Nothing,
    Error(String),
    Panic,
    /// The reply fails to serialize, with this text.
    Unwritable(String),
}

#[derive(Debug, Deserialize)]
struct Reply(Option<String>);

impl Serialize for Reply {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Some(text) => Err(serde::ser::Error::custom(text)),
            None => serializer.serialize_none(),
        }
    }
}

haulout::impl_request!(Say as "say" => Reply);

impl Actor for Parrot {
    const KIND: &'static str = "parrot";
    type Requests = (Say,);
}

impl Handle<Say> for Parrot {
    async fn handle(&mut self, say: Say, _: &mut ActorContext<Self>) -> Result<Reply, BoxError> {
        self.visits += 1;
        match say {
            Say::Nothing => Ok(Reply(None)),
            Say::Error(text) => Err(text.into()),
            Say::Panic => panic!("for real"),
            Say::Unwritable(text) => Ok(Reply(Some(text))),
        }
    }
}

/// Refuses each request with its body. For an empty body, it passes a refusal of its monitor on.
async fn refuse_all(ctx: ChildContext) -> Result<(), BoxError> {
    let mut monitor = HandlerMonitor::new(&ctx, "plain").timeout(Some(secs(1)));
    let mut inbox = ctx.inbox();
    while let Some(received) = inbox.next().await {
        let is_slow = received.name() == "slow";
        let Some((body, reply)) = received.into_raw() else { continue };
        if is_slow {
            reply.refuse(monitor.run::<()>("slow", None, std::future::pending()).await.unwrap_err());
        } else if body.is_empty() {
            reply.refuse(monitor.reject("say", "the result is too large"));
        } else {
            reply.refuse(str::from_utf8(&body)?);
        }
    }
    Ok(())
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let scope = host.scope("app").await?.store(host.store()).actor::<Parrot>();
    Ok(scope.kind_fn("plain", |ctx, _| refuse_all(ctx)).join().await?)
}

#[track_caller]
fn assert_is_of_user(error: &CallError, text: &str) {
    assert_eq!(error.handler_error(), Some(text));
    assert!(!error.is_key_conflict(), "{text}");
    assert_eq!(error.to_string(), format!("the child refused the request: {text}"));
}

#[test]
fn the_error_of_a_handler_is_never_taken_for_a_refusal_of_haulout() {
    seeds(1, async |cluster| {
        for node in cluster.start(2, service).await? {
            let parrot = node.supervisor().actor::<Parrot>("polly");
            parrot.call(Say::Nothing).await?;
            for text in OWN_WORDS {
                let say = || Say::Error(text.into());
                assert_is_of_user(&parrot.call(say()).await.unwrap_err(), text);
                assert_is_of_user(&parrot.clone().if_exists().call(say()).await.unwrap_err(), text);
                assert_is_of_user(&parrot.call(say()).key("once").await.unwrap_err(), text);
            }
            assert_eq!(parrot.call(Say::Panic).await.unwrap_err().handler_error(), None);
        }
        Ok(())
    });
}

#[test]
fn the_refusal_of_a_plain_child_is_of_haulout_only_if_its_monitor_has_worded_it() {
    seeds(1, async |cluster| {
        // A child may pass one refusal of its monitor on to many callers, so each round needs a child whose monitor has said nothing yet.
        for (round, node) in cluster.start(2, service).await?.into_iter().enumerate() {
            let plain = node.supervisor().on_demand(ChildSpec::raw(format!("plain/{round}"), "plain", "")?);
            for text in OWN_WORDS {
                assert_is_of_user(&plain.call_raw("say", text, secs(5)).await.unwrap_err(), text);
            }
            for (name, why) in
                [("say", "the result is too large"), ("slow", "the handler has exceeded its timeout of 1s")]
            {
                let error = plain.call_raw(name, "", secs(5)).await.unwrap_err();
                assert_eq!(error.handler_error(), None);
                assert_eq!(error.to_string(), format!("the child could not handle the request: {why}"));
            }
        }
        Ok(())
    });
}

/// Goal: a caller does not repeat a request for ever because the error of a `Serialize` reads like a lost lock.
#[test]
fn a_reply_that_cannot_be_serialized_is_never_a_temporary_error() {
    seeds(1, async |cluster| {
        let parrot = cluster.start(1, service).await?[0].supervisor().actor::<Parrot>("polly");
        let text = "the exclusive run no longer holds its lock";
        let error = parrot.call(Say::Unwritable(text.into())).await.unwrap_err();
        assert!(matches!(error, CallError::InDoubt(_)) && !error.is_temporary(), "{error}");
        assert!(error.to_string().ends_with(text), "{error}");
        Ok(())
    });
}

#[test]
fn a_client_learns_why_no_node_accepts_it() {
    seeds(1, async |cluster| {
        cluster.start(1, service).await?;
        let connect = async |config, scope| Client::connect_as_operator(config, scope, "ana").await.unwrap_err();

        let error = connect(Config { cluster: "other".into(), ..cluster.config() }, "app").await;
        assert!(error.is_mismatch() && !error.is_unknown_scope(), "{error}");
        let error = connect(cluster.config(), "the keys differ").await;
        assert!(!error.is_mismatch() && error.is_unknown_scope(), "{error}");
        cluster.crash_all();
        let error = connect(cluster.config(), "app").await;
        assert!(!error.is_mismatch() && !error.is_unknown_scope(), "{error}");
        Ok(())
    });
}
