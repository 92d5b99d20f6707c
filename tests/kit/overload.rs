//! More calls than a child, an actor or a node can answer, and ordinary days that must not look like that.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::admin::ProblemKind;
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, CallError, Child, ChildContext, ChildRef, ChildSpec, Supervisor, Undelivered};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep};

use crate::{millis, secs, seeds};

/// Works for so long, and returns how many requests have been handled.
#[derive(Serialize, Deserialize)]
struct Work {
    millis: u64,
}

/// Is answered after so long, while the child goes on.
#[derive(Serialize, Deserialize)]
struct Poll {
    millis: u64,
}

/// Has the actor `hot` do the work.
#[derive(Serialize, Deserialize)]
struct Forward(Work);

haulout::impl_request! { Forward as "forward" => u64; Work as "work" => u64; Poll as "poll" => u64; }

#[derive(Serialize, Deserialize)]
struct Worker {}

impl Child for Worker {
    const KIND: &'static str = "worker";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut handled = 0;
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Work { millis: cost }, reply)) = received.read() {
                sleep(millis(cost)).await;
                handled += 1;
                reply.send(handled);
            } else if let Some((Poll { millis: wait }, reply)) = received.read() {
                tokio::spawn(async move {
                    sleep(millis(wait)).await;
                    reply.send(handled);
                });
            }
        }
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    handled: u64,
}

impl Actor for Counter {
    const KIND: &'static str = "counter";
    type Requests = (Work, Forward);
}

impl Handle<Work> for Counter {
    async fn handle(&mut self, Work { millis: cost }: Work, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        sleep(millis(cost)).await;
        self.handled += 1;
        Ok(self.handled)
    }
}

impl Handle<Forward> for Counter {
    async fn handle(&mut self, Forward(work): Forward, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        Ok(ctx.actor::<Counter>("hot").call(work).await?)
    }
}

/// The room of a node for on-demand workers.
const ROOM: usize = 4;

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("s").await?.kind::<Worker>().on_demand_max("worker", ROOM).actor::<Counter>().join().await?)
}

async fn worker(cluster: &Cluster) -> Result<Supervisor, BoxError> {
    let supervisor = cluster.start(2, service).await?[0].supervisor();
    supervisor.start_child(ChildSpec::new("hot", &Worker {})?).running(secs(10)).await?;
    Ok(supervisor)
}

/// A call that has ended.
struct Call {
    made: Duration,
    took: Duration,
    result: Result<u64, CallError>,
}

/// Makes a call every `tick`, whether or not the earlier ones have ended. Returns them in the order in which they were made.
async fn load<F>(tick: Duration, lasts: Duration, call: impl Fn(u32) -> F) -> Vec<Call>
where
    F: IntoFuture<Output = Result<u64, CallError>, IntoFuture: Send + 'static>,
{
    let began = Instant::now();
    let mut ticks = interval(tick);
    let mut calls = JoinSet::new();
    for number in 0..lasts.div_duration_f64(tick) as u32 {
        ticks.tick().await;
        let made = Instant::now();
        let call = call(number).into_future();
        calls.spawn(async move {
            let result = call.await;
            Call { made: made - began, took: made.elapsed(), result }
        });
    }
    let mut calls = calls.join_all().await;
    calls.sort_by_key(|call| call.made);
    calls
}

/// The length of an overload. Its last ten seconds are judged.
const LOAD: Duration = secs(25);

/// Checks that 80 % of the capacity was answered, and that all other calls were refused within a second.
#[track_caller]
fn assert_shed(calls: &[Call], per_second: usize) {
    let judged = calls.iter().filter(|call| call.made >= LOAD - secs(10) && call.made < LOAD);
    let answered = judged.clone().filter(|call| call.result.is_ok()).count();
    assert!(answered >= 8 * per_second, "{answered} of {} possible calls are answered", 10 * per_second);
    for call in judged {
        if let Err(error) = &call.result {
            assert_eq!(*error, Undelivered::Overloaded.into());
            assert!(error.is_temporary() && call.took < secs(1), "a refusal took {:?}", call.took);
        }
    }
}

/// Goal: an overloaded child answers in order as much as it can, serves patient callers and sends, and is named to operators.
/// Method: three times its capacity through a member, beside a detached send and a call with a long timeout each second.
#[test]
fn an_overloaded_child_answers_what_it_can() {
    seeds(3, async |cluster| {
        let supervisor = worker(&cluster).await?;
        let hot = supervisor.child("hot");
        let flood = load(millis(66), LOAD, |_| hot.call(Work { millis: 200 }));
        let patient = load(secs(1), LOAD, |_| {
            hot.send(Work { millis: 0 }).detach().unwrap();
            hot.call(Work { millis: 0 }).within(secs(60))
        });
        let (calls, patient) = tokio::join!(flood, patient);
        assert_shed(&calls, 5);
        assert!(patient.iter().all(|call| call.result.is_ok()));
        assert!(calls.iter().filter_map(|call| call.result.as_ref().ok()).is_sorted());
        assert_eq!(supervisor.node().stats().await?.detached_sends_failed, 0);

        let problems = supervisor.status().await?.problems();
        assert_eq!(Vec::from_iter(problems.iter().map(|problem| problem.kind)), [ProblemKind::Inbox]);
        assert!(problems[0].text.starts_with("hot is overloaded"), "{problems:?}");
        let host = cluster.node_of("s", "hot").supervisor();
        assert!(host.node().stats().await?.requests_shed > 100);
        assert!(host.node().prometheus_text().await?.contains(r#"scope="s",child="hot"} 1"#));
        sleep(secs(30)).await;
        assert_eq!(supervisor.status().await?.problems(), []);
        Ok(())
    });
}

/// Goal: an actor whose database is slow does the same at ten times its capacity through a client, commits nothing that it has refused,
/// and answers every call from 2 s after the load has fallen. Method: the load ends in a long probe, which has admitted a backlog of 3 s.
#[test]
#[ignore = "slow"]
fn an_overloaded_actor_recovers_at_once() {
    seeds(3, async |cluster| {
        cluster.start(2, service).await?;
        let hot = cluster.client("s").await?.actor::<Counter>("hot");
        hot.call(Work { millis: 0 }).await?;
        cluster.store().slow(millis(100));
        let after = async {
            sleep(LOAD).await;
            load(millis(100), secs(8), |_| hot.call(Work { millis: 50 })).await
        };
        let (calls, after) = tokio::join!(load(millis(5), LOAD, |_| hot.call(Work { millis: 50 })), after);
        assert_shed(&calls, 20);
        for call in after.iter().filter(|call| call.made >= secs(2)) {
            // At half of the capacity, the backlog shrinks by half a second in each second.
            let backlog = secs(3).saturating_sub(call.made / 2);
            let took_max = backlog.max(millis(500));
            assert!(call.result.is_ok() && call.took < took_max, "{:?} after {:?}", call.result, call.took);
        }

        let may_count = |call: &&Call| !call.result.as_ref().is_err_and(CallError::is_safe_to_retry);
        let handled = hot.call(Work { millis: 0 }).await? - 2;
        assert!(handled as usize <= calls.iter().chain(&after).filter(may_count).count());
        Ok(())
    });
}

/// Goal: calls are also refused at once where they expire before a full inbox, and not in it. Method: the inbox holds four requests of
/// 4 MiB, which the child takes in 80 ms.
#[test]
#[ignore = "slow"]
fn calls_that_wait_for_a_full_inbox_are_refused_too() {
    #[derive(Serialize, Deserialize)]
    struct Sink {}

    impl Child for Sink {
        const KIND: &'static str = "sink";

        async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
            let mut inbox = ctx.inbox();
            while let Some(received) = inbox.next().await {
                if let Some((_, reply)) = received.into_raw() {
                    sleep(millis(20)).await;
                    reply.send_raw("");
                }
            }
            Ok(())
        }
    }

    seeds(1, async |cluster| {
        let nodes =
            cluster.start(1, async |host: Host| Ok(host.scope("s").await?.kind::<Sink>().join().await?)).await?;
        nodes[0].supervisor().start_child(ChildSpec::new("hot", &Sink {})?).running(secs(10)).await?;
        let hot = nodes[0].supervisor().child("hot");
        let body = bytes::Bytes::from(vec![0; 4 << 20]);
        let call = |_| {
            let hot = hot.clone();
            let body = body.clone();
            async move { hot.call_raw("drop", body, secs(5)).await.map(|_| 0) }
        };
        assert_shed(&load(millis(7), LOAD, call).await, 47);
        Ok(())
    });
}

/// Goal: a node at `on_demand_max` answers as many first calls as its room allows. Method: 3 and 10 times as many, through a client.
#[test]
#[ignore = "slow"]
fn a_full_node_answers_the_first_calls_that_it_can() {
    for tick in [millis(33), millis(10)] {
        seeds(2, async |cluster| {
            let node = cluster.start(1, service).await?.remove(0);
            let client = cluster.client("s").await?;
            let first = |number| client.on_demand(ChildSpec::new(format!("w/{number}"), &Worker {}).unwrap());
            assert_shed(&load(tick, LOAD, |number| first(number).call(Work { millis: 400 })).await, ROOM * 10 / 4);

            let problems = client.status().await?.problems();
            let is_named = |text: &str| text.contains("refuses first calls to children of the kind worker");
            assert!(problems.iter().any(|problem| is_named(&problem.text)), "{problems:?}");
            sleep(secs(2)).await;
            first(u32::MAX).call(Work { millis: 0 }).await?;
            assert!(node.supervisor().stats().await?.children_desired <= ROOM as u64 + 1);
            Ok(())
        });
    }
}

/// Keeps so many calls under way for a while, and returns the errors.
async fn pool(hot: &ChildRef, callers: usize, cost: u64, lasts: Duration) -> Vec<CallError> {
    let until = Instant::now() + lasts;
    let mut pool = JoinSet::new();
    for _ in 0..callers {
        let hot = hot.clone();
        pool.spawn(async move {
            let mut errors = Vec::new();
            while Instant::now() < until {
                if let Err(error) = hot.call(Work { millis: cost }).await {
                    errors.push(error);
                }
            }
            errors
        });
    }
    pool.join_all().await.concat()
}

/// Goal: ordinary days see no refusal. Method: a burst that just fits, then a pool that keeps a queue of 4 s beside long polls, and then
/// that pool through a request that stalls the child for longer than the timeout.
#[test]
#[ignore = "slow"]
fn bursts_pools_polls_and_stalls_are_no_overload() {
    seeds(2, async |cluster| {
        let hot = worker(&cluster).await?.child("hot");
        let burst = load(millis(1), millis(45), |_| hot.call(Work { millis: 100 })).await;
        assert!(burst.iter().all(|call| call.result.is_ok()));

        let polls = load(secs(1), secs(20), |_| hot.call(Poll { millis: 20_000 }).within(secs(30)));
        let (errors, polls) = tokio::join!(pool(&hot, 40, 100, secs(20)), polls);
        assert!(errors.is_empty() && polls.iter().all(|call| call.result.is_ok()), "{errors:?}");

        let stall = async {
            sleep(secs(5)).await;
            hot.call(Work { millis: 8_000 }).within(secs(20)).await
        };
        let (errors, stall) = tokio::join!(pool(&hot, 40, 100, secs(40)), stall);
        stall?;
        assert!(!errors.is_empty() && !errors.contains(&Undelivered::Overloaded.into()), "{errors:?}");
        Ok(())
    });
}

/// Goal: the capacity is also answered if callers end their calls by a timeout of their own, which the child's node does not know.
#[test]
#[ignore = "slow"]
fn callers_that_drop_their_calls_are_answered_too() {
    seeds(1, async |cluster| {
        let hot = worker(&cluster).await?.child("hot");
        let call = |_| {
            let call = tokio::time::timeout(secs(2), hot.call(Work { millis: 200 }).into_future());
            async { call.await.unwrap_or(Err(Undelivered::NotTaken.into())) }
        };
        let calls = load(millis(66), LOAD, call).await;
        let answered = calls.iter().filter(|call| call.made >= LOAD - secs(10) && call.result.is_ok()).count();
        assert!(answered >= 40, "{answered} of 50 possible calls are answered");
        Ok(())
    });
}

/// Goal: a caller with a shorter timeout gets no other refused. Method: it probes a child whose pool of callers keeps a queue of 4.5 s.
#[test]
#[ignore = "slow"]
fn an_impatient_caller_harms_no_other() {
    for timeout in [millis(500), secs(3), secs(4)] {
        seeds(1, async |cluster| {
            let hot = worker(&cluster).await?.child("hot");
            let probes = load(secs(1), secs(20), |_| hot.call(Work { millis: 0 }).within(timeout));
            let (errors, probes) = tokio::join!(pool(&hot, 45, 100, secs(20)), probes);
            assert!(probes.iter().filter(|probe| probe.result.is_err()).count() >= 15);
            assert_eq!(errors, []);
            Ok(())
        });
    }
}

/// Goal: cheap calls behind a costly batch are not judged by its pace. Method: a batch takes 4.2 s of every 10, and a dashboard gives up after
/// 3 s, by its timeout or by dropping its calls.
#[test]
fn calls_behind_a_batch_are_answered() {
    for declared in [secs(3), secs(5)] {
        seeds(1, async |cluster| {
            let hot = worker(&cluster).await?.child("hot");
            let reads = load(millis(100), secs(20), |number| {
                if number % 100 == 0 {
                    for _ in 0..21 {
                        tokio::spawn(hot.call(Work { millis: 200 }).into_future());
                    }
                }
                let dashboard = hot.call(Work { millis: 0 }).within(declared);
                tokio::spawn(tokio::time::timeout(secs(3), dashboard));
                hot.call(Work { millis: 0 })
            });
            assert_eq!(reads.await.iter().filter(|call| call.result.is_err()).count(), 0);
            Ok(())
        });
    }
}

/// Goal: a type of request that costs nothing is answered in an overload. Method: it has the same timeout as the costly one.
#[test]
fn cheap_requests_are_not_refused() {
    seeds(2, async |cluster| {
        let hot = worker(&cluster).await?.child("hot");
        let flood = load(millis(66), LOAD, |_| hot.call(Work { millis: 200 }));
        let (calls, reads) = tokio::join!(flood, load(millis(200), LOAD, |_| hot.call(Poll { millis: 0 })));
        assert_shed(&calls, 5);
        assert_eq!(reads.iter().filter(|read| read.made >= LOAD - secs(10) && read.result.is_err()).count(), 0);
        Ok(())
    });
}

/// Goal: the short queue of an overload does not leave a child without work between bursts. Method: three times the capacity arrives every
/// 2 s, and cheap calls arrive all the time.
#[test]
fn bursts_beside_cheap_requests_use_the_capacity() {
    seeds(1, async |cluster| {
        let hot = worker(&cluster).await?.child("hot");
        let polls = load(millis(200), secs(40), |number| {
            if number % 10 == 0 {
                for _ in 0..60 {
                    tokio::spawn(hot.call(Work { millis: 100 }).into_future());
                }
            }
            hot.call(Poll { millis: 0 })
        });
        let handled = polls.await.into_iter().filter_map(|poll| poll.result.ok()).max();
        assert!(handled >= Some(380), "{handled:?} of 400 possible requests are handled");
        Ok(())
    });
}

/// Goal: the capacity of an actor is also answered through others that call it. Method: 5 or 15 of them pass on three times as much.
#[test]
#[ignore = "slow"]
fn a_chain_of_actors_is_answered_too() {
    for fronts in [5, 15] {
        seeds(1, async |cluster| {
            let supervisor = cluster.start(2, service).await?[0].supervisor();
            let front = |number| supervisor.actor::<Counter>(format!("front-{}", number % fronts));
            let calls = load(millis(33), secs(60), |number| front(number).call(Forward(Work { millis: 100 }))).await;
            let answered = calls.iter().filter(|call| call.made >= secs(30) && call.result.is_ok()).count();
            assert!(answered >= 240, "{answered} of 300 possible calls are answered through {fronts} actors");
            Ok(())
        });
    }
}

/// Goal: with shedding off, no queue refuses a call. Method: the same overloads with it on and off, through a client: of an inbox, of a
/// node's room, and of the lanes in front of a full inbox.
#[test]
#[ignore = "slow"]
fn shedding_can_be_turned_off() {
    for is_on in [true, false] {
        seeds(1, async |cluster| {
            let service = async move |host: Host| {
                Ok(host.scope("s").await?.kind::<Worker>().on_demand_max("worker", ROOM).shedding(is_on).join().await?)
            };
            cluster.start(1, service).await?;
            let client = cluster.client("s").await?;
            client.start_child(ChildSpec::new("hot", &Worker {})?).await?;
            let hot = client.child("hot");
            let first = |number| client.on_demand(ChildSpec::new(format!("w/{number}"), &Worker {}).unwrap());
            let overloads = [
                load(millis(66), LOAD, |_| hot.call(Work { millis: 200 })).await,
                load(millis(33), LOAD, |number| first(number).call(Work { millis: 400 })).await,
                load(millis(1), LOAD, |_| hot.call(Work { millis: 4 })).await,
            ];
            for calls in overloads {
                assert!(calls.iter().any(|call| call.result.is_err()));
                assert_eq!(calls.iter().any(|call| call.result == Err(Undelivered::Overloaded.into())), is_on);
            }
            Ok(())
        });
    }
}
