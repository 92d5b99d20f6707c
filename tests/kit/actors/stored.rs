//! Operators see an actor's pending messages, and a state that it can't load, although it runs nowhere.

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::admin::ProblemKind;
use haulout::testing::{Cluster, Host, seeds};
use haulout::{BoxError, ChildId, Client, Request, Supervisor};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::secs;

/// Its versions differ in the type of the field.
#[derive(Default, Serialize, Deserialize)]
struct Purse<T> {
    cents: T,
}

/// Sends this many of itself, with a count of 0, to Bob for tomorrow.
#[derive(Serialize, Deserialize)]
struct Pay(u32);

impl Request for Pay {
    const NAME: &'static str = "pay";
    type Reply = ();
}

trait Field: Default + Serialize + DeserializeOwned + Send + 'static {}
impl Field for u64 {}
impl Field for String {}

impl<T: Field> Actor for Purse<T> {
    const KIND: &'static str = "purse";
    type Requests = (Pay,);
}

impl<T: Field> Handle<Pay> for Purse<T> {
    async fn handle(&mut self, Pay(count): Pay, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        for _ in 0..count {
            ctx.actor::<Self>("bob").send_at(ctx.now() + secs(86_400), Pay(0));
        }
        Ok(())
    }
}

async fn service<T: Field>(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("bank").await?.version(std::any::type_name::<T>()).actor::<Purse<T>>().join().await?)
}

/// `{"cents": "many"}` and `{"cents": 7}`.
const TEXT: &[u8] = b"\x81\xa5cents\xa4many";
const NUMBER: &[u8] = b"\x81\xa5cents\x07";

async fn put(cluster: &Cluster, state: &'static [u8]) -> Result<(), BoxError> {
    let states = cluster.store().handle().saved_states(&cluster.config().cluster, "bank");
    Ok(states.put(&ChildId::new("purse/alice")?, state).await?)
}

async fn child_problems(client: &Client) -> Result<Vec<String>, BoxError> {
    let problems = client.status().await?.problems().into_iter();
    Ok(problems.filter(|it| it.kind == ProblemKind::Child).map(|it| it.text).collect())
}

#[test]
fn a_description_has_the_messages_of_an_actor_that_has_never_run() {
    seeds(1, async |cluster| {
        cluster.start(2, service::<u64>).await?;
        let client = cluster.client("bank").await?;
        client.actor::<Purse<u64>>("alice").call(Pay(7)).await?;
        let bob = client.describe("purse/bob").await?;
        assert_eq!((bob.explanation, bob.messages_pending, bob.messages.len()), (None, Some(7), 5));
        assert!(bob.messages.iter().all(|it| it.name() == "pay" && it.overdue().is_none()), "{:?}", bob.messages);
        assert_eq!(client.describe("purse/alice").await?.messages_pending, Some(0));
        Ok(())
    });
}

#[test]
fn a_state_that_cannot_be_loaded_stays_visible_until_it_is_repaired() {
    seeds(1, async |cluster| {
        cluster.start(3, service::<u64>).await?;
        let client = cluster.client("bank").await?;
        put(&cluster, TEXT).await?;
        assert!(client.describe("purse/alice").await?.load_error.is_some(), "it needs no failed run");
        assert!(client.actor::<Purse<u64>>("alice").call(Pay(0)).await.is_err());
        cluster.advance(secs(60)).await;

        let alice = client.describe("purse/alice").await?;
        assert_eq!((alice.explanation, alice.saved_version), (None, Some(0)));
        let error = alice.load_error.unwrap();
        let problems = child_problems(&client).await?;
        assert!(error.contains("cents"), "{error}");
        assert_eq!(problems, [format!("purse/alice can't load its saved state: {error}")]);

        put(&cluster, NUMBER).await?;
        assert_eq!(child_problems(&client).await?, [""; 0]);
        assert_eq!(client.describe("purse/alice").await?.load_error, None);
        Ok(())
    });
}

#[test]
fn actors_that_cannot_load_for_one_reason_are_one_problem() {
    seeds(1, async |cluster| {
        cluster.start(1, service::<u64>).await?;
        let client = cluster.client("bank").await?;
        let states = cluster.store().handle().saved_states(&cluster.config().cluster, "bank");
        for key in ["a", "b", "c"] {
            states.put(&ChildId::new(format!("purse/{key}"))?, TEXT).await?;
            assert!(client.actor::<Purse<u64>>(key).call(Pay(0)).await.is_err());
        }
        cluster.advance(secs(60)).await;
        let [problem] = &child_problems(&client).await?[..] else { panic!("one problem") };
        assert!(
            problem.starts_with("purse/a can't load its saved state, like other actors of its kind: "),
            "{problem}"
        );
        Ok(())
    });
}

#[test]
fn a_state_that_another_version_can_load_is_no_problem() {
    seeds(1, async |cluster| {
        cluster.start(4, service::<u64>).await?;
        let client = cluster.client("bank").await?;
        put(&cluster, TEXT).await?;
        assert!(client.actor::<Purse<u64>>("alice").call(Pay(0)).await.is_err());
        cluster.advance(secs(60)).await;
        assert_eq!(child_problems(&client).await?.len(), 1);
        cluster.start(1, service::<String>).await?;
        assert_eq!(child_problems(&client).await?, [""; 0]);
        assert_eq!(client.describe("purse/alice").await?.load_error, None);
        Ok(())
    });
}
