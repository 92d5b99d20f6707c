//! An `attempt_failed` that hangs, or that ends its process.

use haulout::BoxError;
use haulout::actor::{
    Actor, ActorContext, ActorOptions, Background, Finish, Handle, Task, TaskContext, TaskError, TaskOptions,
};
use haulout::testing::{Cluster, Host};
use serde::{Deserialize, Serialize};

use super::control::unhandled_failures;
use super::crashes::crash_on_request;
use super::foreman::Outside;
use crate::{millis, secs, seeds};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Mailer {
    handled: usize,
    sent: usize,
    given_up: usize,
}

/// A task whose first attempt fails. It says what its `attempt_failed` does.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Letter {
    Takes(u64),
    Hangs,
    CrashesAfter(u64),
}

#[derive(Serialize, Deserialize)]
struct Post(Vec<Letter>);

haulout::impl_request!(Post as "post" => ());

impl Actor for Mailer {
    const KIND: &'static str = "mailer";
    type Requests = (Post, Background<Letter>);
}

impl Handle<Post> for Mailer {
    async fn handle(&mut self, Post(letters): Post, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        for (number, letter) in letters.into_iter().enumerate() {
            ctx.start_task(&number.to_string(), letter);
        }
        Ok(())
    }
}

impl Task<Mailer> for Letter {
    const NAME: &'static str = "letter";
    type Output = ();

    async fn run(self, task: &TaskContext<Mailer>) -> Result<(), BoxError> {
        if task.attempt() == 1 { Err("the relay is down".into()) } else { Ok(()) }
    }

    async fn attempt_failed(
        mailer: &mut Mailer,
        _: &TaskError,
        ctx: &mut ActorContext<Mailer>,
    ) -> Result<(), BoxError> {
        mailer.handled += 1;
        match ctx.task_input()? {
            Letter::Takes(time) => tokio::time::sleep(millis(time)).await,
            Letter::Hangs => std::future::pending().await,
            Letter::CrashesAfter(time) => {
                tokio::time::sleep(millis(time)).await;
                ctx.resource::<Outside>()?.crashing.lock().unwrap().push(ctx.child_context().node().into());
                std::future::pending().await
            }
        }
        Ok(())
    }
}

impl Finish<Letter> for Mailer {
    async fn finish(&mut self, result: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        match result {
            Ok(()) => self.sent += 1,
            Err(_) => self.given_up += 1,
        }
        Ok(())
    }
}

/// Starts a node, and these tasks.
async fn post(cluster: &Cluster, options: TaskOptions, letters: &[Letter]) -> Result<Outside, BoxError> {
    let outside = Outside::default();
    let options = ActorOptions::default().task::<Letter>(options).resource(outside.clone());
    let service = move |host: Host| {
        let options = options.clone();
        async move { Ok(host.scope("s").await?.actor_with::<Mailer>(options).join().await?) }
    };
    cluster.start(1, service).await?;
    cluster.client("s").await?.actor::<Mailer>("m").call(Post(letters.to_vec())).await?;
    Ok(outside)
}

fn saved(cluster: &Cluster) -> Mailer {
    cluster.store().saved("mailer/m").unwrap().unwrap_or_default()
}

/// Goal: a restart undoes a handler that hangs, and its task goes on. Handlers that are only slow all take effect.
#[test]
fn a_restart_fails_only_a_handler_that_hangs() {
    let cases = [
        (2, vec![Letter::Hangs], Mailer { handled: 0, sent: 1, given_up: 0 }, 1),
        (1, vec![Letter::Hangs], Mailer { handled: 0, sent: 0, given_up: 1 }, 1),
        (2, vec![Letter::Takes(2_500); 4], Mailer { handled: 4, sent: 4, given_up: 0 }, 0),
    ];
    for (attempts, letters, expected, unhandled) in cases {
        seeds(1, async |cluster| {
            post(&cluster, TaskOptions::default().attempts_max(attempts), &letters).await?;
            cluster.advance(secs(2)).await;
            cluster.client("s").await?.restart_child("mailer/m").await?;
            cluster.advance(secs(15)).await;
            assert_eq!(saved(&cluster), expected);
            assert_eq!(unhandled_failures(&cluster).await, unhandled);
            Ok(())
        });
    }
}

#[test]
fn a_cancel_interrupts_only_the_handler_of_its_own_task() {
    seeds(1, async |cluster| {
        post(&cluster, TaskOptions::default(), &[Letter::Hangs]).await?;
        cluster.advance(millis(100)).await;
        let client = cluster.client("s").await?;
        assert!(client.cancel_tasks("mailer/m", Some("another")).await.is_err());
        assert!(client.retry_tasks("mailer/m", Some("0")).await.is_err());
        assert_eq!(client.cancel_tasks("mailer/m", Some("0")).await?, 1);
        cluster.advance(secs(1)).await;
        assert_eq!(saved(&cluster), Mailer { handled: 0, sent: 0, given_up: 1 });
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn one_cancel_ends_a_backlog_of_handlers_that_hang() {
    seeds(1, async |cluster| {
        post(&cluster, TaskOptions::default(), &[Letter::Hangs; 1_500]).await?;
        cluster.advance(millis(100)).await;
        assert_eq!(cluster.client("s").await?.cancel_tasks("mailer/m", None).await?, 1_500);
        cluster.advance(secs(5)).await;
        assert_eq!(saved(&cluster), Mailer { handled: 0, sent: 0, given_up: 1_500 });
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn crashes_max_fails_the_handler_that_ends_its_process_and_not_those_behind_it() {
    let cases = [(2, Mailer { handled: 2, sent: 3, given_up: 0 }), (1, Mailer { handled: 2, sent: 0, given_up: 3 })];
    for (attempts, expected) in cases {
        seeds(2, async |cluster| {
            let options = TaskOptions::default().attempts_max(attempts).crashes_max(2);
            let letters = [Letter::CrashesAfter(1_500), Letter::Takes(100), Letter::Takes(100)];
            let outside = post(&cluster, options, &letters).await?;
            let crashes = crash_on_request(&cluster, &outside, secs(200), || saved(&cluster) == expected).await?;
            assert!((3..=4).contains(&crashes), "{crashes} crashes");
            assert_eq!(unhandled_failures(&cluster).await, 1);
            Ok(())
        });
    }
}
