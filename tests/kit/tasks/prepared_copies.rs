//! How often a task is prepared, and which copy the handler of a failure gets.

use std::sync::atomic::{AtomicU32, Ordering};

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, Task, TaskContext, TaskError};
use haulout::tasks::PreparedCopy;
use haulout::testing::Host;
use serde::{Deserialize, Serialize};

use crate::{secs, seeds};

const AGAIN: u8 = 0;
const CLONE: u8 = 1;
const NO_COPY: u8 = 2;

#[derive(Default, Serialize, Deserialize)]
struct Sender {
    preparations: AtomicU32,
    /// For each failure, the number of the preparation that its copy has.
    copies: Vec<Option<u32>>,
}

/// Always fails.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Mail<const COPY: u8> {
    #[serde(skip)]
    preparation: u32,
}

#[derive(Serialize, Deserialize)]
struct Post(u8);

haulout::impl_request!(Post as "post" => ());

impl Actor for Sender {
    const KIND: &'static str = "sender";
    type Requests = (Post, Background<Mail<AGAIN>>, Background<Mail<CLONE>>, Background<Mail<NO_COPY>>);
}

impl Handle<Post> for Sender {
    async fn handle(&mut self, Post(copy): Post, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        match copy {
            AGAIN => ctx.start_task("mail", Mail::<AGAIN>::default()),
            CLONE => ctx.start_task("mail", Mail::<CLONE>::default()),
            _ => ctx.start_task("mail", Mail::<NO_COPY>::default()),
        }
        Ok(())
    }
}

impl<const COPY: u8> Task<Sender> for Mail<COPY> {
    const NAME: &'static str = ["again", "clone", "no-copy"][COPY as usize];
    const PREPARED_COPY: PreparedCopy<Self> = match COPY {
        AGAIN => PreparedCopy::PrepareAgain,
        CLONE => PreparedCopy::With(Self::clone),
        _ => PreparedCopy::None,
    };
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

impl<const COPY: u8> Finish<Mail<COPY>> for Sender {
    async fn finish(&mut self, _: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

/// Goal: a type that chooses a clone or no copy is prepared once for each attempt. Method: five attempts fail, and preparations are numbered.
#[test]
fn a_type_chooses_how_its_prepared_input_is_copied() {
    seeds(1, async |cluster| {
        cluster.start(1, async |host: Host| Ok(host.scope("s").await?.actor::<Sender>().join().await?)).await?;
        let client = cluster.client("s").await?;
        let rows =
            [(AGAIN, 10, [1, 3, 5, 7, 9].map(Some)), (CLONE, 5, [0, 1, 2, 3, 4].map(Some)), (NO_COPY, 5, [None; 5])];
        for (copy, preparations, copies) in rows {
            client.actor::<Sender>(copy).call(Post(copy)).await?;
            cluster.advance(secs(30)).await;
            let sender = cluster.store().saved::<Sender>(&format!("sender/{copy}"))?.ok_or("no state")?;
            assert_eq!(sender.preparations.into_inner(), preparations);
            assert_eq!(sender.copies, copies);
        }
        Ok(())
    });
}
