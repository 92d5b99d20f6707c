//! How often a task is prepared, and which copy the handler of a failure gets.

use std::sync::atomic::{AtomicU32, Ordering};

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, Task, TaskContext, TaskError};
use haulout::tasks::PreparedCopy;
use haulout::testing::Host;
use serde::{Deserialize, Serialize};

use crate::{secs, seeds};

#[derive(Default, Serialize, Deserialize)]
struct Sender {
    preparations: AtomicU32,
    /// For each failure, the number of the preparation that its copy has.
    copies: Vec<Option<u32>>,
}

/// Always fails.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Mail {
    #[serde(skip)]
    preparation: u32,
}

#[derive(Serialize, Deserialize)]
struct Post;

haulout::impl_request!(Post as "post" => ());

impl Actor for Sender {
    const KIND: &'static str = "sender";
    type Requests = (Post, Background<Mail>);
}

impl Handle<Post> for Sender {
    async fn handle(&mut self, _: Post, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task("mail", Mail::default());
        Ok(())
    }
}

impl Task<Sender> for Mail {
    const NAME: &'static str = "mail";
    const PREPARED_COPY: PreparedCopy<Self> = PreparedCopy::With(Self::clone);
    type Output = ();

    fn prepare_attempt(sender: &Sender, mail: &mut Self) {
        mail.preparation = sender.preparations.fetch_add(1, Ordering::Relaxed);
    }

    async fn run(self, _: &TaskContext<Sender>) -> Result<(), BoxError> {
        Err("refused".into())
    }

    async fn attempt_failed(
        sender: &mut Sender,
        _: &TaskError,
        ctx: &mut ActorContext<Sender>,
    ) -> Result<(), BoxError> {
        sender.copies.push(ctx.take_prepared_input::<Self>().map(|mail| mail.preparation));
        Ok(())
    }
}

impl Finish<Mail> for Sender {
    async fn finish(&mut self, _: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

/// Goal: the handler gets the input of its attempt. Method: five attempts fail, and preparations are numbered.
#[test]
fn a_task_is_prepared_once_for_each_attempt() {
    seeds(1, async |cluster| {
        cluster.start(1, async |host: Host| Ok(host.scope("s").await?.actor::<Sender>().join().await?)).await?;
        let client = cluster.client("s").await?;
        client.actor::<Sender>("a").call(Post).await?;
        cluster.advance(secs(30)).await;
        let sender = cluster.store().saved::<Sender>("sender/a")?.ok_or("no state")?;
        assert_eq!(sender.preparations.into_inner(), 5);
        assert_eq!(sender.copies, [0, 1, 2, 3, 4].map(Some));
        Ok(())
    });
}
