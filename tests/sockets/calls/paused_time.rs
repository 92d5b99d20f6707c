//! Calls on a tokio runtime whose clock is paused. These tests use no tokio timeout, because it would fire at once.

use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec, Config};
use serde::{Deserialize, Serialize};

use crate::support::accounts::{Account, Deposit};
use crate::support::{DEADLINE, Member, config};

/// An account whose `init` takes real time, during which the runtime is idle.
#[derive(Serialize, Deserialize)]
struct SlowStart;

impl Child for SlowStart {
    const KIND: &'static str = "slow-start";

    #[allow(clippy::disallowed_methods, reason = "only another thread can wait in real time")]
    async fn init(&mut self, _: &ChildContext) -> Result<(), BoxError> {
        let (sender, done) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(200));
            sender.send(())
        });
        Ok(done.await?)
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        Account { balance: 0 }.run(ctx).await
    }
}

/// Goal: with a paused clock, a call waits for a starting child. Method: a local and a remote caller each call a child with a slow `init`.
#[tokio::test(start_paused = true)]
async fn a_call_waits_for_a_starting_child_while_time_is_paused() {
    let host = Member::start(config(), |scope| scope.kind::<SlowStart>()).await;
    let seeds = vec![host.node.addr().to_string()];
    let remote = Member::start(Config { seeds, ..config() }, |scope| scope).await;
    for (id, caller) in [("local", &host), ("remote", &remote)] {
        caller.supervisor.start_child(ChildSpec::new(id, &SlowStart).unwrap()).await.unwrap();
        let child = caller.supervisor.child(id);
        assert_eq!(child.call(Deposit(5)).within(DEADLINE).await, Ok(Ok(5)), "{id}");
    }
}
