//! Checks the statements of `docs/calls.md` on one node.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use haulout::{
    BoxError, CallError, Child, ChildContext, ChildRef, ChildSpec, Config, InDoubt, Node, Profile, Request, Restart,
    Supervisor, Undelivered,
};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::waiting::{DEADLINE, soon};

/// The requests of a [`Clerk`].
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Order {
    /// Adds a number to its list.
    Note(u64),
    /// Returns its list.
    Read,
    /// Blocks the inbox until its bell rings.
    Work,
    /// Asks another child for its list, with this timeout.
    Forward(String, Duration),
    /// Replies and exits.
    GoHome,
    /// Exits, and replies afterwards from a separate task.
    GoHomeFirst,
}

impl Request for Order {
    const NAME: &'static str = "order";
    type Reply = Result<Vec<u64>, String>;
}

#[derive(Default, Serialize, Deserialize)]
struct Clerk {
    /// Used to call other children.
    #[serde(skip)]
    supervisor: Arc<OnceLock<Supervisor>>,
    #[serde(skip)]
    bell: Arc<Notify>,
}

impl Child for Clerk {
    const KIND: &'static str = "clerk";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox();
        let mut numbers = Vec::new();
        while let Some(mut received) = inbox.next().await {
            let Some((order, reply)) = received.read() else { continue };
            match order {
                Order::Note(number) => {
                    numbers.push(number);
                    reply.send(Ok(Vec::new()));
                    continue;
                }
                Order::Read => {}
                Order::Work => self.bell.notified().await,
                Order::Forward(to, within) => {
                    let other = self.supervisor.get().expect("the scope was joined").child(to);
                    let said = other.call(Order::Read).within(within).await.map_err(|error| error.to_string());
                    reply.send(said.and_then(|said| said));
                    continue;
                }
                Order::GoHome => {
                    reply.send(Ok(numbers));
                    return Ok(());
                }
                Order::GoHomeFirst => {
                    tokio::spawn(async move {
                        ctx.stopping().await;
                        reply.send(Ok(numbers));
                    });
                    return Ok(());
                }
            }
            reply.send(Ok(numbers.clone()));
        }
        Ok(())
    }
}

/// One node with these children.
async fn office(clerks: &[&str]) -> Supervisor {
    office_with(clerks, Arc::default()).await
}

async fn office_with(clerks: &[&str], bell: Arc<Notify>) -> Supervisor {
    let config = Config { bind: crate::ports::free_addr(), profile: Profile::Local, ..Config::default() };
    let node = Node::builder(config).start().await.expect("a node starts");
    let own = Arc::new(OnceLock::new());
    let given = own.clone();
    let scope = node
        .scope("office")
        .kind_with(move |clerk: &mut Clerk| *clerk = Clerk { supervisor: given.clone(), bell: bell.clone() });
    let supervisor = scope.join().await.expect("the scope is joined");
    own.set(supervisor.clone()).expect("it is set once");
    for &clerk in clerks {
        let spec = ChildSpec::new(clerk, &Clerk::default()).expect("a spec").restart(Restart::Transient);
        supervisor.start_child(spec).running(DEADLINE).await.expect("it runs");
    }
    supervisor
}

/// Starts a node with one child, which takes no request until the bell rings.
async fn busy_clerk() -> (Supervisor, ChildRef, Arc<Notify>) {
    let bell = Arc::new(Notify::new());
    let supervisor = office_with(&["a"], bell.clone()).await;
    let clerk = supervisor.child("a");
    clerk.send(Order::Work).await.expect("it is taken");
    (supervisor, clerk, bell)
}

/// Makes `count` calls to a busy child, in order, without awaiting them.
async fn queue_up(clerk: &ChildRef, count: u64) -> Vec<impl Future<Output = Result<(), CallError>>> {
    let mut calls: Vec<_> =
        (0..count).map(|number| clerk.send(Order::Note(number)).within(DEADLINE).into_future()).collect();
    for call in &mut calls {
        assert!(std::future::poll_fn(|cx| std::task::Poll::Ready(call.as_mut().poll(cx).is_pending())).await);
    }
    calls
}

/// Goal: calls through one handle are executed in order, even if the inbox is full. Method: three times as many calls as the inbox holds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_keep_their_order() {
    let (_node, clerk, bell) = busy_clerk().await;
    let calls = queue_up(&clerk, 3_000).await;
    bell.notify_one();
    for call in calls {
        soon("a call", call).await.expect("it is done");
    }
    let noted = clerk.call(Order::Read).await.expect("it replies").expect("it has them");
    assert!(noted.into_iter().eq(0..3_000));
}

/// Goal: a call that is abandoned before the child takes it is never executed. Method: calls to a busy child time out or are dropped.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_is_abandoned_in_time_is_not_executed() {
    let (_node, clerk, bell) = busy_clerk().await;
    assert_eq!(clerk.call(Order::Note(1)).within(Duration::from_millis(20)).await, Err(Undelivered::NotTaken.into()));
    timeout(Duration::from_millis(20), clerk.call(Order::Note(2)).into_future()).await.expect_err("it is busy");
    assert_eq!(clerk.call(Order::Note(3)).within(Duration::ZERO).await, Err(Undelivered::NotTaken.into()));
    bell.notify_one();
    let noted = clerk.call(Order::Read).within(Duration::MAX).await.expect("it replies").expect("it has them");
    assert!(noted.is_empty(), "{noted:?}");
}

/// Goal: a child can call another child, and a call to itself does not hang. Method: both, through a supervisor that the children share.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn children_call_each_other() {
    let supervisor = office(&["a", "b"]).await;
    let a = supervisor.child("a");
    let b = supervisor.child("b");
    b.call(Order::Note(7)).await.expect("it replies").expect("it can");
    let time = Duration::from_millis(200);
    assert_eq!(a.call(Order::Forward("b".into(), DEADLINE)).await, Ok(Ok(vec![7])));
    let own = a.call(Order::Forward("a".into(), time)).await.expect("it replies");
    assert_eq!(own, Err(CallError::from(Undelivered::NotTaken).to_string()));
}

/// Goal: a child may reply as the last thing that it does, and even later. Method: both, by a child that is not restarted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_reply_arrives() {
    let supervisor = office(&["a", "b"]).await;
    assert_eq!(supervisor.child("a").call(Order::GoHome).await, Ok(Ok(vec![])));
    let late = supervisor.child("b").call(Order::GoHomeFirst).within(Duration::from_millis(300)).await;
    assert!(matches!(late, Ok(_) | Err(CallError::InDoubt(InDoubt::TimeUp))), "{late:?}");
    for clerk in ["a", "b"] {
        let after = supervisor.child(clerk).call(Order::Read).await;
        assert!(matches!(after, Err(CallError::Undelivered(_))), "{after:?}");
    }
}

/// Goal: the limits are as documented. Method: the maximum size and one byte more, and many concurrent callers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_are_as_documented() {
    let supervisor = office(&["a"]).await;
    let clerk = supervisor.child("a");
    let send = async |bytes| clerk.call_raw("parcel", vec![0; bytes], DEADLINE).await;
    assert_eq!(send(16 << 20).await, Err(Undelivered::UnknownRequest.into()));
    assert_eq!(send((16 << 20) + 1).await, Err(Undelivered::TooLarge { bytes: (16 << 20) + 1, max: 16 << 20 }.into()));

    clerk.send(Order::Work).await.expect("it is taken");
    let another = || clerk.call(Order::Read).within(Duration::from_millis(20));
    let _all_but_one = queue_up(&clerk, 1_023).await;
    assert_eq!(another().await, Err(Undelivered::NotTaken.into()));
    let _last = queue_up(&clerk, 1).await;
    assert_eq!(another().await, Err(Undelivered::InboxFull.into()));
}
