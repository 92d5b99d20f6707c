//! A copy of an actor that another node has replaced acknowledges nothing, and does not outlast its partition. Only `ReadOnly`
//! calls work while the database is away.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use haulout::actor::{
    Actor, ActorContext, ActorOptions, ActorRef, Background, Finish, Handle, HandleRead, HandleStream, ReadContext,
    ReadOnly, Streamed, Subscriber, Table, Task, TaskContext, TaskError,
};
use haulout::testing::{Cluster, Host, TestNode};
use haulout::{BoxError, CallError, ChildId, DurabilityError, InDoubt, Stats, StoreError, Supervisor, TerminateError};
use serde::{Deserialize, Serialize};

use super::begin;
use crate::{millis, secs, seeds};

const ID: &str = "document/plan";
const COMMENTS: Table<u64, String> = Table::new("comments");

#[derive(Default, Serialize, Deserialize)]
struct Document<const EXCLUSIVE: bool = false> {
    readers: BTreeSet<u64>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Change {
    Grant(u64),
    Revoke(u64),
    /// Fails unless this user is a reader.
    Open(u64),
    Comment(u64),
    DeleteComment(u64),
    /// Publishes a number, and changes nothing.
    Announce(u64),
    /// Starts a task that is due in an hour.
    PlanReview,
}

#[derive(Serialize, Deserialize)]
struct Readers {}

/// Revokes a user's access, and then streams the remaining readers and the announcements.
#[derive(Serialize, Deserialize)]
struct Follow {
    revoke: u64,
}

#[derive(Serialize, Deserialize)]
struct Review {}

impl<const EXCLUSIVE: bool> Task<Document<EXCLUSIVE>> for Review {
    const NAME: &'static str = "review";
    type Output = ();

    async fn run(self, _: &TaskContext<Document<EXCLUSIVE>>) -> Result<(), BoxError> {
        Ok(())
    }
}

impl<const EXCLUSIVE: bool> Finish<Review> for Document<EXCLUSIVE> {
    async fn finish(&mut self, _: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

haulout::impl_request! {
    Change as "change" => ();
    Readers as "readers" => Vec<u64>;
    Follow as "follow" => u64;
}

impl<const EXCLUSIVE: bool> Actor for Document<EXCLUSIVE> {
    const KIND: &'static str = "document";
    const EXCLUSIVE: bool = EXCLUSIVE;
    type Requests = (Change, ReadOnly<Readers>, Streamed<Follow>, Background<Review>);
}

impl<const EXCLUSIVE: bool> Handle<Change> for Document<EXCLUSIVE> {
    async fn handle(&mut self, change: Change, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        match change {
            Change::Grant(user) => _ = self.readers.insert(user),
            Change::Revoke(user) => _ = self.readers.remove(&user),
            Change::Open(user) if !self.readers.contains(&user) => return Err("no access".into()),
            Change::Open(_) => {}
            Change::Comment(number) => ctx.table(COMMENTS).put(&number, &"fine".to_owned()),
            Change::DeleteComment(number) => ctx.table(COMMENTS).delete(&number),
            Change::PlanReview => ctx.start_task_at("review", ctx.now() + secs(3_600), Review {}),
            Change::Announce(number) => ctx.publish::<Follow>(number),
        }
        Ok(())
    }
}

impl<const EXCLUSIVE: bool> HandleRead<Readers> for Document<EXCLUSIVE> {
    async fn handle(&self, _: Readers, _: &ReadContext<Self>) -> Result<Vec<u64>, BoxError> {
        Ok(self.readers.iter().copied().collect())
    }
}

impl<const EXCLUSIVE: bool> HandleStream<Follow> for Document<EXCLUSIVE> {
    async fn handle(
        &mut self,
        follow: Follow,
        to: &mut Subscriber<Follow>,
        _: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        self.readers.remove(&follow.revoke);
        for reader in &self.readers {
            to.send(*reader).await?;
        }
        to.keep_open();
        Ok(())
    }
}

async fn service<A: Actor>(host: Host) -> Result<Supervisor, BoxError> {
    let options = ActorOptions::default().idle_timeout(secs(3_600));
    Ok(host.scope("s").await?.actor_with::<A>(options).join().await?)
}

fn plan(node: &TestNode) -> ActorRef<Document> {
    node.supervisor().actor("plan")
}

async fn stats(node: &TestNode) -> Stats {
    node.supervisor().node().stats().await.unwrap()
}

/// The node that runs the document, and the two others.
struct Nodes {
    host: TestNode,
    other: TestNode,
    third: TestNode,
}

/// Starts three nodes and the document, which is saved without readers.
async fn start<const EXCLUSIVE: bool>(cluster: &Cluster) -> Result<Nodes, BoxError> {
    let nodes = start_unsaved::<EXCLUSIVE>(cluster).await?;
    nodes.host.supervisor().actor::<Document<EXCLUSIVE>>("plan").call(Change::Revoke(0)).await?;
    Ok(nodes)
}

async fn start_unsaved<const EXCLUSIVE: bool>(cluster: &Cluster) -> Result<Nodes, BoxError> {
    let mut nodes = cluster.start(3, service::<Document<EXCLUSIVE>>).await?;
    nodes[0].supervisor().actor::<Document<EXCLUSIVE>>("plan").call(Readers {}).await?;
    let host = cluster.node_of("s", ID);
    nodes.retain(|node| *node != host);
    Ok(Nodes { host, other: nodes.remove(0), third: nodes.remove(0) })
}

/// Cuts the host off, and lets the other side grant access to user 7 and add comment 7. The host's copy knows of neither.
async fn outdate(cluster: &Cluster) -> Result<Nodes, BoxError> {
    outdate_copy(cluster, start::<false>(cluster).await?).await
}

async fn outdate_copy(cluster: &Cluster, nodes: Nodes) -> Result<Nodes, BoxError> {
    cluster.partition([&nodes.host]);
    cluster.advance(secs(25)).await;
    plan(&nodes.other).call(Change::Grant(7)).await?;
    plan(&nodes.other).call(Change::Comment(7)).await?;
    assert!(plan(&nodes.host).call(Readers {}).await?.is_empty());
    Ok(nodes)
}

const DROPPED: CallError = CallError::InDoubt(InDoubt::Dropped);

/// Whether a call has failed with the error that names the database.
fn is_unconfirmed<T>(result: &Result<T, CallError>) -> bool {
    let Err(error @ CallError::InDoubt(_)) = result else { return false };
    error.is_temporary() && error.to_string().contains("the database has not confirmed")
}

/// Goal: an outdated copy gives no reply that the current state would not give. Method: each sort of request that changes nothing there.
#[test]
fn an_outdated_copy_neither_acknowledges_nor_refuses() {
    for change in [Change::Revoke(7), Change::Open(7), Change::DeleteComment(7)] {
        seeds(3, async |cluster| {
            let nodes = outdate(&cluster).await?;
            assert_eq!(plan(&nodes.host).call(change).await, Err(DROPPED), "{change:?}");
            // The next run has loaded the current state.
            plan(&nodes.host).call(Change::Open(7)).await?;
            Ok(())
        });
    }
}

#[test]
fn an_outdated_copy_does_not_say_that_its_actor_does_not_exist() {
    seeds(3, async |cluster| {
        let nodes = outdate_copy(&cluster, start_unsaved::<false>(&cluster).await?).await?;
        assert_eq!(plan(&nodes.host).if_exists().call(Change::Revoke(7)).await, Err(DROPPED));
        Ok(())
    });
}

#[test]
fn an_outdated_copy_opens_no_stream() {
    seeds(3, async |cluster| {
        let nodes = outdate(&cluster).await?;
        assert_eq!(plan(&nodes.host).subscribe(Follow { revoke: 7 }).await.err(), Some(DROPPED));
        Ok(())
    });
}

/// Goal: an outdated copy does not say that a task has ended or is missing. Method: only the current copy has the task.
#[test]
fn an_outdated_copy_answers_no_request_about_tasks() {
    seeds(1, async |cluster| {
        let nodes = outdate(&cluster).await?;
        plan(&nodes.other).call(Change::PlanReview).await?;
        assert!(plan(&nodes.host).wait_for_task("review", secs(5)).await.is_err());
        Ok(())
    });
    for name in [Some("review"), None] {
        seeds(1, async |cluster| {
            let nodes = outdate(&cluster).await?;
            plan(&nodes.other).call(Change::PlanReview).await?;
            let cancelled = nodes.host.supervisor().cancel_tasks(ID, name).await;
            assert!(!matches!(cancelled, Ok(0)), "{name:?}");
            Ok(())
        });
    }
}

#[test]
fn an_outdated_copy_without_its_store_acknowledges_nothing() {
    seeds(3, async |cluster| {
        let nodes = outdate(&cluster).await?;
        cluster.store().cut_off(&nodes.host);
        for _ in 0..6 {
            let result = plan(&nodes.host).call(Change::Revoke(7)).await;
            assert_matches!(result, Err(CallError::InDoubt(_)));
        }
        Ok(())
    });
}

/// Goal: the same for a node that has never had a sign of another. Method: the only node is cut off from everything, and is replaced.
#[test]
fn the_only_node_acknowledges_nothing_after_it_was_replaced() {
    seeds(3, async |cluster| {
        let old = cluster.start(1, service::<Document>).await?.remove(0);
        plan(&old).call(Change::Grant(1)).await?;
        cluster.partition([&old]);
        cluster.store().cut_off(&old);
        cluster.advance(secs(30)).await;
        let new = cluster.start(1, service::<Document>).await?.remove(0);
        plan(&new).call(Change::Grant(7)).within(secs(60)).await?;
        assert!(is_unconfirmed(&plan(&old).call(Change::Revoke(7)).await));
        Ok(())
    });
}

/// Goal: reads become current, and subscribers learn that their copy is gone. Method: the newer copy dies before the partition ends, so
/// that no duplicate is resolved.
#[test]
fn an_outdated_copy_ends_after_its_partition() {
    seeds(5, async |cluster| {
        let nodes = start::<false>(&cluster).await?;
        let mut stream = plan(&nodes.host).subscribe(Follow { revoke: 0 }).await?;
        cluster.partition([&nodes.host]);
        cluster.advance(secs(5)).await;
        plan(&nodes.other).call(Change::Grant(7)).await?;
        nodes.other.crash();
        nodes.third.crash();
        cluster.heal();
        cluster.restart_stopped().await?;
        cluster.advance(secs(35)).await;

        for node in cluster.nodes() {
            assert_eq!(plan(&node).call(Readers {}).await?, [7]);
        }
        assert!(stream.next().await.is_some_and(|item| item.is_err()));
        assert_eq!(stats(&nodes.host).await.children_with_lost_commits, 0);
        Ok(())
    });
}

/// Goal: the same for a node that has lost no member. Method: it starts inside a partition, takes actors over that the other side then
/// changes, and the partition ends at once. The newer copies die with their node.
#[test]
fn an_outdated_copy_on_a_new_node_ends_after_its_partition() {
    seeds(3, async |cluster| {
        let nodes = cluster.start(2, service::<Document>).await?;
        let beyond = &nodes[1];
        cluster.partition([beyond]);
        cluster.advance(secs(15)).await;
        let new = cluster.start(1, service::<Document>).await?.remove(0);
        for (node, change) in [(&new, Change::Grant(1)), (beyond, Change::Grant(7))] {
            let document = |key| node.supervisor().actor::<Document>(key);
            for call in Vec::from_iter((0..20).map(|key| begin(document(key).call(change)))) {
                call.await??;
            }
        }
        beyond.crash();
        cluster.heal();
        cluster.advance(secs(35)).await;
        for key in 0..20 {
            assert_eq!(new.supervisor().actor::<Document>(key).call(Readers {}).await?, [1, 7]);
        }
        Ok(())
    });
}

/// Goal: only replies that could acknowledge a write ask the store, they share their checks, and they write nothing.
#[test]
fn checks_are_shared_and_only_for_replies_that_need_one() {
    seeds(1, async |cluster| {
        let Nodes { host, .. } = start::<false>(&cluster).await?;
        plan(&host).call(Change::Grant(7)).await?;
        plan(&host).call(Readers {}).await?;
        plan(&host).child().send(Change::Open(7)).await?;
        cluster.advance(secs(1)).await;
        assert_eq!(stats(&host).await.token_checks_confirmed, 0);

        cluster.store().slow(millis(20));
        let calls = Vec::from_iter((0..500).map(|_| begin(plan(&host).call(Change::Open(7)))));
        for call in calls {
            call.await??;
        }
        let after = stats(&host).await;
        assert!((1..=3).contains(&after.token_checks_confirmed), "{}", after.token_checks_confirmed);
        assert_eq!(after.states_saved, 2);
        Ok(())
    });
}

#[test]
fn an_exclusive_actor_makes_no_checks() {
    seeds(1, async |cluster| {
        let Nodes { host, .. } = start::<true>(&cluster).await?;
        host.supervisor().actor::<Document<true>>("plan").call(Change::Revoke(7)).await?;
        assert_eq!(stats(&host).await.token_checks_confirmed, 0);
        Ok(())
    });
}

/// Returns how long a call takes to succeed.
async fn timed<T>(
    cluster: &Cluster,
    call: impl IntoFuture<Output = Result<T, CallError>>,
) -> Result<Duration, CallError> {
    let began = cluster.elapsed();
    call.await?;
    Ok(cluster.elapsed() - began)
}

/// Goal: a check holds up only its own reply. Method: a slow store, and a read and a published item behind a call that changes nothing.
#[test]
fn reads_and_items_overtake_a_check() {
    seeds(3, async |cluster| {
        let Nodes { host, .. } = start::<false>(&cluster).await?;
        cluster.store().slow(millis(400));
        let subscription = begin(plan(&host).subscribe(Follow { revoke: 0 }));
        let announcement = begin(plan(&host).call(Change::Announce(1)));
        assert!(timed(&cluster, plan(&host).call(Readers {})).await? < millis(50));
        assert!(!subscription.is_finished() && !announcement.is_finished());

        // The subscriber has missed nothing while its check was under way.
        let mut stream = subscription.await??;
        assert_eq!(stream.next().await, Some(Ok(1)));
        announcement.await??;
        let announcement = begin(plan(&host).call(Change::Announce(2)));
        assert_eq!(stream.next().await, Some(Ok(2)));
        assert!(!announcement.is_finished());
        Ok(())
    });
}

/// Makes the database refuse the requests of all nodes, or leave them unanswered.
fn begin_outage(cluster: &Cluster, is_silent: bool) {
    if !is_silent {
        cluster.store().down();
        return;
    }
    for node in cluster.nodes() {
        cluster.store().cut_off(&node);
    }
}

/// Goal: in a long outage, a `Handle` fails with an error that names the database, and `ReadOnly` calls go on. Method: the database refuses
/// requests or is silent for a minute, and a node leaves meanwhile.
#[test]
fn only_reads_work_while_the_database_is_away() {
    for is_silent in [false, true] {
        seeds(3, async |cluster| {
            let nodes = start::<false>(&cluster).await?;
            let document = plan(&nodes.other);
            document.call(Change::Grant(7)).await?;
            begin_outage(&cluster, is_silent);
            for round in 0..12 {
                let result = document.call(Change::Open(7)).await;
                assert!(is_unconfirmed(&result), "{result:?}");
                assert!(timed(&cluster, document.call(Readers {})).await? < millis(50));
                if round == 1 {
                    _ = nodes.third.leave().await;
                }
            }
            assert!(is_unconfirmed(&document.call(Change::Open(8)).await));
            assert!(is_unconfirmed(&document.call(Change::Open(7)).within(millis(500)).await));

            cluster.store().up();
            document.call(Change::Open(7)).within(secs(15)).await?;
            Ok(())
        });
    }
}

/// Goal: an outage that is shorter than the timeout of calls fails none. Method: calls all through an outage of 3 s.
#[test]
fn a_short_outage_fails_no_call() {
    seeds(3, async |cluster| {
        let nodes = start::<false>(&cluster).await?;
        cluster.store().down();
        let mut calls = Vec::new();
        for _ in 0..30 {
            calls.push(begin(plan(&nodes.other).call(Change::Revoke(7))));
            cluster.advance(millis(100)).await;
        }
        cluster.store().up();
        for call in calls {
            call.await??;
        }
        Ok(())
    });
}

/// Goal: a stream does not open without the store, and opens again afterwards.
#[test]
fn a_stream_that_could_not_open_in_an_outage_opens_afterwards() {
    seeds(3, async |cluster| {
        let nodes = start::<false>(&cluster).await?;
        cluster.store().down();
        assert!(is_unconfirmed(&plan(&nodes.other).subscribe(Follow { revoke: 0 }).await));
        cluster.store().up();
        let mut stream = plan(&nodes.other).subscribe(Follow { revoke: 0 }).await?;
        plan(&nodes.other).call(Change::Announce(1)).await?;
        assert_eq!(stream.next().await, Some(Ok(1)));
        Ok(())
    });
}

/// Goal: waiting checks cost other requests nothing, and end no run. Method: a member is lost during an outage, and a client then makes
/// more calls than an inbox or its own limit holds.
#[test]
fn reads_go_on_while_checks_are_inconclusive() {
    seeds(3, async |cluster| {
        let nodes = start::<false>(&cluster).await?;
        cluster.store().down();
        nodes.third.crash();
        cluster.advance(secs(1)).await;
        let through_client = cluster.client("s").await?.actor::<Document>("plan");

        let mut calls = Vec::new();
        for _ in 0..16 {
            calls.extend((0..200).map(|_| begin(through_client.call(Change::Revoke(7)).within(secs(30)))));
            cluster.advance(millis(500)).await;
            assert!(timed(&cluster, through_client.call(Readers {})).await? < millis(50));
        }
        cluster.advance(secs(12)).await;

        // The latest calls have waited for the end of the outage.
        cluster.store().up();
        let mut results = Vec::new();
        for call in calls {
            results.push(call.await?);
        }
        let (earlier, latest) = results.split_at(results.len() - 256);
        assert!(earlier.iter().all(is_unconfirmed));
        assert!(latest.iter().all(Result::is_ok));
        assert_eq!(stats(&nodes.host).await.states_loaded, 1);
        Ok(())
    });
}

/// Goal: the same with a store that is only slow, so that no check is inconclusive. Some of the other calls succeed too.
#[test]
#[ignore = "slow"]
fn reads_go_on_while_checks_are_slow() {
    seeds(1, async |cluster| {
        let nodes = start::<false>(&cluster).await?;
        cluster.store().slow(millis(1_500));
        nodes.third.crash();
        cluster.advance(secs(1)).await;
        let mut calls = Vec::new();
        let mut reads = Vec::new();
        for _ in 0..60 {
            calls.extend((0..300).map(|_| begin(plan(&nodes.host).call(Change::Revoke(7)))));
            reads.push(begin(plan(&nodes.other).call(Readers {}).within(secs(1))));
            cluster.advance(millis(100)).await;
        }
        for read in reads {
            read.await??;
        }
        let mut acknowledged = 0;
        for call in calls {
            acknowledged += usize::from(call.await?.is_ok());
        }
        assert!(acknowledged >= 4_000, "{acknowledged}");
        Ok(())
    });
}

/// Goal: inconclusive checks leave no trace. Method: a subscriber keeps the actor from being parked through an outage in which a call times
/// out. Its stream has begun with an item, so it needs no check either. A burst of calls follows the outage.
#[test]
fn an_actor_with_a_subscriber_recovers_from_inconclusive_checks() {
    seeds(1, async |cluster| {
        let nodes = start::<false>(&cluster).await?;
        plan(&nodes.other).call(Change::Grant(7)).await?;
        cluster.store().down();
        nodes.third.crash();
        cluster.advance(secs(1)).await;
        let mut stream = plan(&nodes.other).subscribe(Follow { revoke: 0 }).await?;
        assert!(plan(&nodes.other).call(Change::Announce(1)).await.is_err());
        cluster.advance(secs(5)).await;
        cluster.store().up();
        cluster.advance(secs(30)).await;

        let calls = Vec::from_iter((0..1_000).map(|_| begin(plan(&nodes.host).call(Change::Open(7)))));
        for call in calls {
            call.await??;
        }
        plan(&nodes.other).call(Change::Announce(2)).await?;
        for item in [7, 1, 2] {
            assert_eq!(stream.next().await, Some(Ok(item)));
        }
        Ok(())
    });
}

/// Goal: an actor without callers costs nothing in an outage. Method: its only call times out while its checks are inconclusive.
#[test]
fn checks_end_when_their_callers_have_given_up() {
    seeds(1, async |cluster| {
        let nodes = start::<false>(&cluster).await?;
        cluster.store().down();
        nodes.third.crash();
        cluster.advance(secs(1)).await;
        assert!(plan(&nodes.other).call(Change::Revoke(7)).await.is_err());
        cluster.advance(secs(2)).await;
        let inconclusive = stats(&nodes.host).await.token_checks_inconclusive;
        cluster.advance(secs(60)).await;
        assert!(inconclusive > 0);
        assert_eq!(stats(&nodes.host).await.token_checks_inconclusive, inconclusive);
        Ok(())
    });
}

/// Goal: an actor does not stay on a node where it can't acknowledge anything. Method: that node loses its store and a member. The calls
/// change nothing, or a write follows a call that waits for its check.
#[test]
fn an_actor_leaves_a_node_that_cannot_check_its_token() {
    for then in [Change::Revoke(7), Change::Grant(7)] {
        seeds(3, async |cluster| {
            let nodes = start::<false>(&cluster).await?;
            cluster.store().cut_off(&nodes.host);
            nodes.third.crash();
            cluster.advance(secs(1)).await;
            let waiting = begin(plan(&nodes.other).call(Change::Revoke(7)).within(secs(60)));
            cluster.advance(millis(100)).await;
            while plan(&nodes.other).call(then).await.is_err() {
                assert!(cluster.elapsed() < secs(45), "the actor is stuck");
            }
            assert!(cluster.node_of("s", ID) == nodes.other);
            assert_matches!(waiting.await?, Err(CallError::InDoubt(_)));
            Ok(())
        });
    }
}

/// Goal: a deploy fails no call that waits for its check. Method: such calls all the time, with a slow store.
#[test]
fn a_moving_actor_answers_the_calls_that_wait_for_a_check() {
    seeds(3, async |cluster| {
        let nodes = start::<false>(&cluster).await?;
        cluster.store().slow(millis(200));
        let document = plan(&nodes.other);
        let calling = async {
            let mut calls = Vec::new();
            for _ in 0..150 {
                calls.push(begin(document.call(Change::Revoke(7))));
                cluster.advance(millis(20)).await;
            }
            calls
        };
        let (left, calls) = tokio::join!(nodes.host.leave(), calling);
        left?;
        for call in calls {
            call.await??;
        }
        Ok(())
    });
}

/// Goal: an erasure that bypasses the nodes ends the running copy within a lease, and stops no other actor. It also works without nodes.
#[test]
fn an_actor_that_is_erased_in_the_store_stops_showing_its_data() {
    seeds(3, async |cluster| {
        let nodes = start::<false>(&cluster).await?;
        let bystander = nodes.other.supervisor().actor::<Document>("other");
        for document in [&plan(&nodes.other), &bystander] {
            document.call(Change::Grant(7)).await?;
        }
        let states = cluster.store().handle().saved_states(&cluster.config().cluster, "s");
        assert!(states.delete_with_keys(&ChildId::new(ID)?).await?);
        cluster.advance(secs(7)).await;
        assert!(plan(&nodes.other).call(Readers {}).await?.is_empty());
        cluster.advance(secs(30)).await;
        let mut superseded = 0;
        for node in cluster.nodes() {
            let stats = stats(&node).await;
            assert_eq!(stats.children_with_lost_commits, 0);
            superseded += stats.runs_superseded;
        }
        assert_eq!(superseded, 1);

        for node in cluster.nodes() {
            node.crash();
        }
        assert!(states.delete_with_keys(&ChildId::new("document/other")?).await?);
        cluster.restart_stopped().await?;
        assert!(cluster.nodes()[0].supervisor().actor::<Document>("other").call(Readers {}).await?.is_empty());
        Ok(())
    });
}

/// Goal: the lock of a live node prevents an erasure in the store, and that of a crashed node only delays it.
#[test]
fn an_exclusive_actor_is_erased_in_the_store_after_all_nodes_have_crashed() {
    seeds(3, async |cluster| {
        start::<true>(&cluster).await?;
        let states = cluster.store().handle().saved_states(&cluster.config().cluster, "s");
        let id = ChildId::new(ID)?;
        let began = cluster.elapsed();
        assert_eq!(states.delete_with_keys(&id).await, Err(haulout::DeleteStateError::Locked));
        assert!(cluster.elapsed() - began < secs(2));

        cluster.crash_all();
        let began = cluster.elapsed();
        assert!(states.delete_with_keys(&id).await?);
        assert!((secs(10)..secs(12)).contains(&(cluster.elapsed() - began)));
        assert!(states.get(ID).await?.is_none());
        cluster.restart_stopped().await
    });
}

/// Deletes the document through a node, and returns how long that has taken.
async fn timed_delete(cluster: &Cluster, through: &TestNode) -> Result<Duration, TerminateError> {
    let began = cluster.elapsed();
    through.supervisor().delete_child(ID).await?;
    Ok(cluster.elapsed() - began)
}

/// Goal: no read shows an exclusive actor after its delete. Method: its node is cut off, and is or is not yet declared down.
#[test]
fn the_delete_of_an_exclusive_actor_waits_for_a_node_that_is_cut_off() {
    for cut_off_for in [millis(1), secs(10)] {
        seeds(5, async |cluster| {
            let nodes = start::<true>(&cluster).await?;
            let on_host = nodes.host.supervisor().actor::<Document<true>>("plan");
            on_host.call(Change::Grant(7)).await?;
            cluster.partition([&nodes.host]);
            cluster.advance(cut_off_for).await;
            let mut result = timed_delete(&cluster, &nodes.other).await;
            // A node that hears nothing waits long before it acts alone, and may compare its children with the store only then.
            if cut_off_for < secs(1) && result.is_err() {
                let is_held = StoreError::LockHeld(nodes.host.name().into());
                assert_eq!(result, Err(DurabilityError::NotDurable(is_held).into()));
                result = timed_delete(&cluster, &nodes.other).await;
            }
            result?;
            assert_ne!(on_host.call(Readers {}).await, Ok(vec![7]));
            Ok(())
        });
    }
}

/// Goal: after a crash, a delete waits only for a lock of the dead node, and succeeds even through a client.
#[test]
fn a_delete_after_a_crash_waits_only_for_the_lease_of_an_exclusive_actor() {
    seeds(3, async |cluster| {
        let nodes = start::<false>(&cluster).await?;
        nodes.host.crash();
        cluster.advance(millis(500)).await;
        assert!(timed_delete(&cluster, &nodes.other).await? < millis(100));
        Ok(())
    });
    seeds(3, async |cluster| {
        let nodes = start::<true>(&cluster).await?;
        nodes.third.crash();
        cluster.advance(millis(500)).await;
        assert!(timed_delete(&cluster, &nodes.other).await? < millis(100));
        Ok(())
    });
    seeds(3, async |cluster| {
        let nodes = start::<true>(&cluster).await?;
        nodes.host.power_off();
        let client = cluster.client("s").await?;
        let began = cluster.elapsed();
        client.delete_child(ID).await?;
        assert!((secs(8)..secs(13)).contains(&(cluster.elapsed() - began)));
        Ok(())
    });
}
