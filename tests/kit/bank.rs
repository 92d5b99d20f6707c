//! A random test of the whole runtime: a bank with calls, streams, on-demand and exclusive children under `chaos`.

mod audit;
mod children;

use std::assert_matches;
use std::ops::Range;

use haulout::testing::{Cluster, Host, Test};
use haulout::{BoxError, ChildRef, ChildSpec, ChildStatus, Client, Supervisor, Which};
use tokio::time::sleep;

use self::audit::Audit;
use self::children::{ACCOUNTS, clerk};
pub(crate) use self::children::{Account, Deposit, Fee, Follow, account};
use crate::{millis, secs};

/// A service with accounts and nothing else.
pub(crate) async fn accounts(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("bank").await?.kind::<Account>().join().await?)
}

async fn service(host: Host, audit: Audit) -> Result<Supervisor, BoxError> {
    let of_clerk = audit.clone();
    let scope =
        host.scope("bank").await?.kind::<Account>().kind_fn("clerk", move |ctx, _| clerk(ctx, of_clerk.clone()));
    let supervisor = scope.join().await?;
    let own = supervisor.clone();
    tokio::spawn(async move { audit.make_payments(|spec| own.on_demand(spec)).await });
    Ok(supervisor)
}

async fn bank(cluster: Cluster) -> Result<(), BoxError> {
    let audit = Audit::default();
    audit.records().random = cluster.random(0..u64::MAX);
    let shared = audit.clone();
    cluster.start(cluster.random(2..5) as usize, move |host| service(host, shared.clone())).await?;
    let client = cluster.client("bank").await?;
    client.start_child(ChildSpec::raw("clerk", "clerk", "")?.exclusive()?).await?;
    let mut streamed = Vec::new();
    let mut watched = [None, None];
    let observe = async {
        let [one, other] = &mut watched;
        let follower = follow(client.on_demand(account("a")), &mut streamed);
        tokio::join!(follower, watch(client.child("clerk"), one), watch(client.child("a"), other))
    };
    tokio::select! {
        biased;
        result = business(&cluster, &client, &audit) => result?,
        _ = observe => {}
    }
    for id in ACCOUNTS {
        audit.check_books(id, &cluster.store().saved::<Vec<u64>>(id)?.unwrap_or_default());
    }
    assert_eq!(Some(streamed), cluster.store().saved("a")?, "the stream of a");
    for (id, status) in ["clerk", "a"].into_iter().zip(watched) {
        let node = cluster.node_of("bank", id);
        assert_matches!(&status, Some(ChildStatus::Running(at)) if *at.node == *node.name(), "{id} is {status:?}");
    }
    check_idle(&cluster, &audit).await?;
    cluster.leave_all().await?;
    assert!(audit.records().ticks.is_sorted(), "an older run of clerk ran after the next had begun");
    // Only the errors of loads and saves are expected.
    let is_expected = |it: &String| !it.contains("panicked") && (it.contains("state") || it.contains("save"));
    assert_eq!(cluster.failures().iter().find(|it| !is_expected(it)), None);
    Ok(())
}

/// Makes payments under faults. Afterwards every account must work.
async fn business(cluster: &Cluster, client: &Client, audit: &Audit) -> Result<(), BoxError> {
    let chaos = async {
        cluster.chaos(secs(40)).await;
        audit.records().is_closed = true;
    };
    tokio::join!(chaos, audit.make_payments(|spec| client.on_demand(spec)));
    for id in ACCOUNTS {
        audit
            .pay(id, &client.on_demand(account(id)))
            .await
            .map_err(|error| format!("{id} has not recovered: {error}"))?;
    }
    cluster.advance(secs(1)).await;
    Ok(())
}

/// Collects the entries of an account, and subscribes again after each error.
async fn follow(account: ChildRef, entries: &mut Vec<u64>) {
    loop {
        if let Ok(mut stream) = account.subscribe(Follow { from: entries.len() }).await {
            while let Ok(key) = stream.next().await.expect("the account never finishes its stream") {
                entries.push(key);
            }
        }
        sleep(millis(200)).await;
    }
}

async fn watch(child: ChildRef, latest: &mut Option<ChildStatus>) {
    let mut watch = child.watch();
    loop {
        match watch.next().await {
            Ok(status) => *latest = Some(status),
            Err(_) => sleep(millis(200)).await,
        }
    }
}

/// Without callers, only the clerk remains, and nothing has leaked.
async fn check_idle(cluster: &Cluster, audit: &Audit) -> Result<(), BoxError> {
    let ticks = audit.records().ticks.len();
    cluster.advance(secs(8)).await;
    let ticks = audit.records().ticks.len() - ticks;
    assert!((79..=81).contains(&ticks), "clerk has ticked {ticks} times in 8 s");
    for node in cluster.nodes() {
        let supervisor = node.supervisor();
        let name = node.name();
        let children = supervisor.which_children(Which::Global).await?;
        let stats = supervisor.node().stats().await?;
        assert_eq!(Vec::from_iter(children.iter().map(|child| child.id.to_string())), ["clerk"], "on {name}");
        assert_eq!(supervisor.members().borrow().len(), cluster.nodes().len(), "the members of {name}");
        assert_eq!((stats.calls_in_flight, stats.audit_repairs), (0, 0), "on {name}");
    }
    Ok(())
}

/// Runs all seeds, each `runs` times, and prints the reports of those that fail.
fn check_seeds(seeds: Range<u64>, runs: usize) {
    let is_bad = |seed: &u64| {
        let report = Test::new().run_seed(*seed, bank);
        let differs = (1..runs).any(|_| Test::new().run_seed(*seed, bank).digest() != report.digest());
        if differs || report.failure().is_some() {
            println!("{report}\nthe digests differ: {differs}\n");
        }
        differs || report.failure().is_some()
    };
    match std::env::var_os("HAULOUT_SEED") {
        Some(_) => Test::new().run(seeds, bank),
        None => assert_eq!(Vec::from_iter(seeds.filter(is_bad)), [0; 0], "these seeds have failed"),
    }
}

#[test]
#[ignore = "slow"]
fn the_books_are_right_and_a_seed_repeats() {
    check_seeds(0..1, 2);
}

#[test]
#[ignore = "slow"]
fn a_thousand_seeds_pass_and_repeat() {
    check_seeds(crate::long_run(0..1_000), 2);
}

/// `FIRST_SEED` chooses others.
#[test]
#[ignore = "slow"]
fn a_thousand_more_seeds_pass() {
    let first = std::env::var_os("FIRST_SEED").map_or(1_000, |seed| seed.to_string_lossy().parse().unwrap());
    check_seeds(crate::long_run(first..first + 1_000), 1);
}
