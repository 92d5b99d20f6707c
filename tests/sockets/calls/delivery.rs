//! Calls to children, between nodes in one process over real sockets.

use std::assert_matches;
use std::time::Duration;

use haulout::{CallError, ChildContext, ChildRef, ChildSpec, Client, InDoubt, Key, Node, Security, Undelivered};
use tokio::sync::mpsc;

use crate::support::accounts::*;
use crate::support::cluster::SCOPE;
use crate::support::{Cluster, DEADLINE, Member, config, require, soon, until};

/// Goal: every node can call every child, with or without encryption. Method: several accounts on three nodes, each called from every node
/// and from a client, with small, large, unusual and unknown requests.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_reaches_every_child() {
    for security in [Security::default(), keyring(7)] {
        let cluster = accounts(3, security).await;
        for n in 0..6 {
            cluster[0].start_running(account(&format!("a{n}"))).await;
        }
        cluster[0].start_running(account("odd")).await;
        let mut places = Vec::new();
        for (deposits, supervisor) in (1..).zip(cluster.members.iter().map(|member| &member.supervisor)) {
            for n in 0..6 {
                let child = supervisor.child(format!("a{n}"));
                assert_eq!(child.call(Deposit(5)).await, Ok(Ok(deposits * 5)));
                assert_eq!(child.call(Deposit(0)).await, Ok(Err("nothing to deposit".into())));
                places.push(child.call(Place).await.unwrap().0);
            }
            calls_end_as_they_should(|id| supervisor.child(id)).await;
        }
        let client = Client::connect(cluster.config.clone(), SCOPE).await.unwrap();
        calls_end_as_they_should(|id| client.child(id)).await;
        assert_eq!(places[..6], places[6..12]);
        places.sort();
        places.dedup();
        assert!(places.len() > 1, "all of them run on {places:?}");
    }
}

async fn calls_end_as_they_should(handle: impl Fn(&str) -> ChildRef) {
    let child = handle("a0");
    // Ten frames. An unoptimised build encrypts a few megabytes a second, and far less on a busy machine.
    assert_eq!(child.call(Odd::Long(300_000)).within(DEADLINE).await.map(|reply| reply.len()), Ok(300_000));
    assert_eq!(child.call(Odd::Forget).await, Err(InDoubt::Dropped.into()));
    assert_eq!(child.call(Odd::Refuse).await, Err(Undelivered::Refused("it is odd".into()).into()));
    let elsewhere = handle("a1").call(Place).await.map(|(node, _)| node.into());
    assert_eq!(child.call(Odd::Pass("a1".into())).await, elsewhere);
    let is_even = |run: u32| run.is_multiple_of(2);
    assert_eq!(handle("odd").call(Picky).await.map(is_even), Ok(true), "the next run gets the unread request");
    assert_eq!(child.call(UnknownRequest).await, Err(Undelivered::UnknownRequest.into()));
    assert_eq!(child.send(Deposit(0)).await, Ok(()));
    assert_eq!(handle("nobody").call(Place).await, Err(Undelivered::NotFound.into()));
    assert_matches!(handle("").call(Place).await, Err(CallError::Undelivered(Undelivered::Spec(_))));
}

/// Goal: a request that makes a run fail ends only that run. Method: every run returns `Err` without reading it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_a_failed_run_took_is_not_redelivered() {
    let cluster = accounts(1, Security::default()).await;
    cluster[0].start_running(account("a")).await;
    let child = cluster[0].supervisor.child("a");
    let (poison, next) = tokio::join!(child.call(Poison).into_future(), child.call(Place).into_future());
    assert_matches!(&poison, Err(CallError::Undelivered(Undelivered::Refused(why))) if why.contains("failed"));
    assert_eq!(next.unwrap().1, "1.2");
}

/// Goal: the same holds for a request that is dropped after the inbox was closed. Method: a run holds a request when it gets the stop
/// signal, and returns `Err` or `Ok`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_outcome_of_a_stopped_run_decides_over_its_unread_request() {
    let (taken, mut takes) = mpsc::unbounded_channel();
    let keeper = move |ctx: ChildContext, args: bytes::Bytes| {
        let taken = taken.clone();
        let mut inbox = ctx.inbox();
        async move {
            let mut kept = inbox.next().await.ok_or("no request")?;
            if args == "replies" {
                kept.read::<Picky>().ok_or("another request")?.1.send(7);
            }
            taken.send(()).ok();
            while inbox.next().await.is_some() {}
            if args == "fails" { Err("as planned".into()) } else { Ok(()) }
        }
    };
    let member = Member::start(config(), |scope| scope.kind_fn("keeper", keeper)).await;
    for id in ["fails", "succeeds"] {
        member.start_running(ChildSpec::raw(id, "keeper", id).unwrap()).await;
        let call = tokio::spawn(member.supervisor.child(id).call(Picky).within(DEADLINE).into_future());
        soon("it is taken", takes.recv()).await;
        member.supervisor.update_child(ChildSpec::raw(id, "keeper", "replies").unwrap()).await.unwrap();
        match (id, call.await.unwrap()) {
            ("fails", Err(CallError::Undelivered(Undelivered::Refused(_)))) | ("succeeds", Ok(7)) => {}
            other => panic!("{other:?}"),
        }
    }
}

/// Goal: a handle stays valid when its child crashes or moves, and no deposit is lost. Method: an account panics on a request. Then its
/// node leaves while others deposit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handle_outlives_crashes_and_moves() {
    let mut cluster = accounts(2, Security::default()).await;
    cluster[0].start_running(account("a")).await;
    let supervisor = cluster[1].supervisor.clone();
    let child = supervisor.child("a");
    let (node, epoch) = child.call(Place).await.unwrap();
    assert_eq!(child.call(Odd::Panic).await, Err(InDoubt::Crashed.into()));
    let (same, next) = child.call(Place).await.unwrap();
    assert!(same == node && next != epoch, "{epoch} on {node}, then {next} on {same}");

    let number = usize::from(node == "n1");
    let caller = cluster[1 - number].supervisor.child("a");
    let callers = tokio::spawn(async move {
        let mut balance = 0;
        while balance < 2_000 {
            balance = caller.call(Deposit(1)).await.expect("it only moves").expect("it is something");
        }
        caller.call(Place).await.expect("it runs").0
    });
    until("some is deposited", async || {
        let balance = child.call(Deposit(1)).await.unwrap().unwrap();
        require(balance > 100, || format!("{balance}"))
    })
    .await;
    let leaving = cluster.members.remove(number);
    drop((supervisor, child));
    leaving.node.leave().await.expect("it leaves");
    assert_ne!(callers.await.expect("no call fails"), node);
}

/// Goal: a call returns within its timeout whatever the child does, and reports whether it may have been executed. Method: a child that
/// never reads its inbox, and one that no node can run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_ends_in_time() {
    let deaf = |ctx: ChildContext, _| async move {
        ctx.stopping().await;
        Ok(())
    };
    let mut cluster = Cluster::of(0).await;
    for number in 0..2 {
        let config = cluster.config_of(number);
        cluster.members.push(Member::start(config, |scope| scope.kind_fn("deaf", deaf)).await);
        cluster.know_each_other().await;
    }
    cluster[0].start_running(ChildSpec::raw("deaf", "deaf", vec![]).unwrap()).await;
    cluster[0].supervisor.start_child(ChildSpec::raw("nowhere", "unknown", vec![]).unwrap()).await.unwrap();
    for member in &cluster.members {
        let within = Duration::from_secs(1);
        let ended = member.supervisor.child("deaf").call(Place).within(within).await;
        assert_eq!(ended, Err(Undelivered::NoInbox.into()));
        let ended = member.supervisor.child("nowhere").call(Place).await;
        assert_matches!(ended, Err(CallError::Undelivered(Undelivered::NotRunning(_))));
    }
}

/// Goal: a call that is too slow to go without a timer still gets its reply, or times out. Method: calls are made over several sweeps, with
/// replies that come before the next sweep, after it, and never.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_calls_end_whenever_they_are_made() {
    let cluster = accounts(1, Security::default()).await;
    cluster[0].start_running(account("a")).await;
    let child = cluster[0].supervisor.child("a");
    let mut answered = Vec::new();
    let mut unanswered = Vec::new();
    for delay in (0..300).step_by(10).map(Duration::from_millis) {
        answered.push(tokio::spawn(child.call(Odd::Later(delay)).within(DEADLINE).into_future()));
        unanswered.push(tokio::spawn(child.call(Odd::Later(DEADLINE)).within(Duration::from_secs(1)).into_future()));
        child.call(Odd::Later(Duration::from_millis(10))).within(DEADLINE).await.unwrap();
    }
    for (answered, unanswered) in answered.into_iter().zip(unanswered) {
        assert_eq!(answered.await.unwrap(), Ok(bytes::Bytes::new()));
        assert_eq!(unanswered.await.unwrap(), Err(InDoubt::TimeUp.into()));
    }
}

/// Goal: a key rotation does not affect callers. Method: both nodes go through the three steps of a rotation, with calls in both
/// directions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_continue_during_a_key_rotation() {
    let [old, new] = [1, 2].map(|n| Key::new([n; 32]));
    let cluster = accounts(2, Security::Keyring { keys: vec![old.clone()], file: None, env: None }).await;
    for n in 0..6 {
        cluster[0].start_running(account(&format!("a{n}"))).await;
    }
    let callers: Vec<_> =
        cluster.members.iter().map(|member| tokio::spawn(deposit_until(member.clone(), 200))).collect();
    for ring in [vec![old.clone(), new.clone()], vec![new.clone(), old], vec![new]] {
        for member in &cluster.members {
            member.node.set_keyring(ring.clone()).await.unwrap();
        }
        let child = cluster[0].supervisor.child("a0");
        until("calls continue", async || {
            let before = child.call(Deposit(1)).await.map_err(|error| error.to_string())?.unwrap();
            let after = child.call(Deposit(1)).await.map_err(|error| error.to_string())?.unwrap();
            require(after > before, || format!("{before}, {after}"))
        })
        .await;
    }
    for caller in callers {
        caller.await.expect("no call fails");
    }
}

async fn deposit_until(member: Member, enough: u64) {
    let children: Vec<_> = (0..6).map(|n| member.supervisor.child(format!("a{n}"))).collect();
    let mut lowest = 0;
    while lowest < enough {
        let mut balances = Vec::new();
        for child in &children {
            balances.push(child.call(Deposit(1)).await.expect("only the key changes").expect("it is something"));
        }
        lowest = balances.into_iter().min().unwrap_or_default();
    }
}

/// Goal: a request to many children reaches exactly the selected ones, with bounded concurrency and one result for each. Method: the
/// children pass their requests to the test, which replies to them one by one and drops the last.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_children_are_asked_a_few_at_a_time() {
    let (taken, mut requests) = mpsc::unbounded_channel();
    let clerk = move |ctx: ChildContext, _| {
        let taken = taken.clone();
        let mut inbox = ctx.inbox();
        async move {
            while let Some(mut received) = inbox.next().await {
                taken.send((ctx.id().to_string(), received.read::<Picky>().ok_or("another request")?.1)).ok();
            }
            Ok(())
        }
    };
    let member = Member::start(config(), |scope| scope.kind::<Account>().kind_fn("clerk", clerk)).await;
    member.start_running(account("a/account")).await;
    for id in ["a/0", "a/1", "a/2", "a/3", "a/4", "b/0"] {
        member.start_running(ChildSpec::raw(id, "clerk", "").unwrap()).await;
    }
    assert_eq!(member.supervisor.call_each(Picky).await.unwrap().left(), 7);
    let each = member.supervisor.call_each(Picky).of_kind("clerk").with_prefix("a/");
    let mut replies = each.at_once(2).within(DEADLINE).await.unwrap();
    let mut open = std::collections::BTreeMap::new();
    for number in 0..5 {
        let reply = async {
            while open.len() < 2.min(5 - number as usize) {
                open.extend(requests.recv().await);
            }
            assert!(requests.is_empty(), "more than two are asked");
            if let Some((_, reply)) = open.pop_first().filter(|_| number < 4) {
                reply.send(number);
            }
        };
        let (replied, ()) = soon("a reply", async { tokio::join!(replies.next(), reply) }).await;
        let expected = if number < 4 { Ok(number) } else { Err(InDoubt::Dropped.into()) };
        assert_eq!(replied, Some((format!("a/{number}").try_into().unwrap(), expected)));
    }
    assert_eq!(replies.next().await, None);
}

/// Goal: configured limits are enforced and named in errors. Method: a request, a reply and a state that exceed small limits, and limits
/// that are invalid.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_enforces_the_limits_of_its_builder() {
    let node = Node::builder(config()).call_bytes_max(100).state_bytes_max(3).start().await.unwrap();
    let heavy = |ctx: ChildContext, _| async move { Ok(ctx.hand_over("four")?) };
    let supervisor = node.scope(SCOPE).kind::<Account>().kind_fn("heavy", heavy).join().await.unwrap();
    supervisor.start_child(account("a")).await.unwrap();
    let large = supervisor.child("a").call_raw("large", vec![0; 101], DEADLINE).await;
    assert_eq!(large, Err(Undelivered::TooLarge { bytes: 101, max: 100 }.into()));
    assert_matches!(supervisor.child("a").call(Odd::Long(101)).await, Err(CallError::InDoubt(InDoubt::Unsent(_))));
    supervisor
        .start_child(ChildSpec::raw("h", "heavy", "").unwrap().restart(haulout::Restart::Temporary))
        .await
        .unwrap();
    let outcome = soon("it ends", supervisor.child("h").ended()).await.unwrap().unwrap();
    assert!(outcome.error().is_some_and(|error| error.contains("at most 3 ")), "{outcome:?}");

    let wrong = Node::builder(config()).call_bytes_max(0).state_bytes_max(65 << 20).state_timeout(Duration::MAX);
    let error = wrong.start().await.unwrap_err().to_string();
    assert!(
        ["call_bytes_max is 0", "state_bytes_max is", "state_timeout is"].iter().all(|name| error.contains(name)),
        "{error}"
    );
}
