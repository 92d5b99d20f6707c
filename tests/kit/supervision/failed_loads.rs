//! A plain child that can't read its saved state falls back to another version of the service, however it words its error.

use std::sync::{Arc, Mutex};

use haulout::children::Restart;
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, ChildContext, ChildSpec, Supervisor};

use crate::{secs, seeds};

const TENANTS: usize = 12;

/// What the runs of a release do about their state before they serve calls.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Release {
    /// It loads a number, and saves one with this version.
    Saves(u32),
    /// It fails to load a text, and returns that error.
    ReturnsError,
    AddsContext,
    HidesError,
    Panics,
    /// It fails to load a text, and then loads the number.
    TriesBothTypes,
    /// It fails to load a text, and deletes the state. Its first run then fails.
    StartsAfresh,
    /// It fails to load a text, and goes on without it. Its first run fails after one request.
    DoesWithout,
    /// It loads a number without a version, and adds context to the error.
    KnowsNoVersion,
    /// It loads the number, and its first run fails with the words of an unreadable state.
    Imitates,
}

/// The node of each run, and the tenant that it was for.
type Runs = Arc<Mutex<Vec<(String, String)>>>;

async fn prepare(ctx: &ChildContext, release: Release, is_first_run: bool) -> Result<(), BoxError> {
    match release {
        Release::Saves(version) => {
            ctx.load_with(|state| state.decode::<u64>()).await?;
            ctx.commit_encoded(Some(ctx.encode(&7_u64)?.with_version(version)?)).await?;
        }
        Release::ReturnsError => _ = ctx.load::<String>().await?,
        Release::AddsContext => _ = ctx.load::<String>().await.map_err(|error| format!("no tenant: {error}"))?,
        Release::HidesError => _ = ctx.load::<String>().await.map_err(|_| "no tenant")?,
        Release::Panics => _ = ctx.load::<String>().await.expect("the tenant"),
        Release::KnowsNoVersion => _ = ctx.load::<u64>().await.map_err(|error| format!("no tenant: {error}"))?,
        Release::TriesBothTypes => {
            assert!(ctx.load::<String>().await.is_err());
            ctx.load::<u64>().await?;
            if is_first_run {
                return Err("connection refused".into());
            }
        }
        Release::StartsAfresh if is_first_run => {
            assert!(ctx.load::<String>().await.is_err());
            ctx.delete_saved().await?;
            return Err("connection refused".into());
        }
        Release::StartsAfresh => {}
        Release::DoesWithout => assert!(ctx.load::<String>().await.is_err()),
        Release::Imitates => {
            ctx.load::<u64>().await?;
            if is_first_run {
                return Err("cannot deserialize the saved state as Tenant: the user has typed this".into());
            }
        }
    }
    Ok(())
}

async fn serve(ctx: ChildContext, release: Release, runs: Runs) -> Result<(), BoxError> {
    let run = (ctx.node().to_string(), ctx.id().to_string());
    let is_first_run = !runs.lock().unwrap().contains(&run);
    runs.lock().unwrap().push(run);
    prepare(&ctx, release, is_first_run).await?;
    let mut inbox = ctx.inbox();
    while let Some((_, reply)) = inbox.next().await.and_then(|received| received.into_raw()) {
        reply.send_raw(format!("{release:?}"));
        if release == Release::DoesWithout && is_first_run {
            return Err("connection refused".into());
        }
    }
    Ok(())
}

fn service(version: &'static str, release: Release, runs: Runs) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> {
    async move |host: Host| {
        let runs = runs.clone();
        let scope = host.scope("app").await?.version(version).store(host.store());
        Ok(scope.kind_fn("tenant", move |ctx, _| serve(ctx, release, runs.clone())).join().await?)
    }
}

/// Calls all tenants, and returns how many of them this release has answered for.
async fn call_tenants(supervisor: &Supervisor, release: Release) -> Result<usize, BoxError> {
    let mut count = 0;
    for number in 0..TENANTS {
        let spec = ChildSpec::raw(format!("tenant/{number}"), "tenant", "")?.restart(Restart::Permanent);
        let reply = supervisor.on_demand(spec).call_raw("who", "", secs(5)).await?;
        count += usize::from(reply == format!("{release:?}"));
    }
    Ok(count)
}

/// Lets one release save all states, and adds a node of another release. Returns how many tenants that node has tried, how many runs that
/// took, and for how many tenants it answers.
async fn deploy(cluster: &Cluster, first: Release, second: Release) -> Result<[usize; 3], BoxError> {
    let old = cluster.start(1, service("1", first, Runs::default())).await?.remove(0);
    assert_eq!(call_tenants(&old.supervisor(), first).await?, TENANTS);

    let runs = Runs::default();
    cluster.start(1, service("2", second, runs.clone())).await?;
    // The new node waits 30 s for a place.
    cluster.advance(secs(35)).await;
    let answered = call_tenants(&old.supervisor(), second).await?;
    cluster.advance(secs(1)).await;

    let mut runs = runs.lock().unwrap().clone();
    let count = runs.len();
    runs.sort();
    runs.dedup();
    assert!(!runs.is_empty(), "the new node has tried no tenant");
    Ok([runs.len(), count, answered])
}

#[test]
fn a_child_that_cannot_load_falls_back_after_one_run_whatever_its_error_says() {
    for release in [Release::ReturnsError, Release::AddsContext, Release::HidesError, Release::Panics] {
        seeds(3, async |cluster| {
            let [tried, runs, answered] = deploy(&cluster, Release::Saves(0), release).await?;
            assert_eq!((runs, answered), (tried, 0), "{release:?}");
            Ok(())
        });
    }
}

/// Goal: the same holds in a rollback, in which the state has a higher version than the code.
#[test]
fn a_child_that_finds_a_newer_state_falls_back_whatever_its_error_says() {
    seeds(3, async |cluster| {
        let [tried, runs, answered] = deploy(&cluster, Release::Saves(1), Release::KnowsNoVersion).await?;
        assert_eq!((runs, answered), (tried, 0));
        Ok(())
    });
}

/// Goal: a child that fails for another reason restarts in place, even if its error reads like that of a load, or a load has failed.
#[test]
fn a_child_that_has_gone_on_does_not_fall_back() {
    for release in [Release::Imitates, Release::TriesBothTypes, Release::StartsAfresh, Release::DoesWithout] {
        seeds(3, async |cluster| {
            let [tried, runs, answered] = deploy(&cluster, Release::Saves(0), release).await?;
            assert_eq!((runs, answered), (2 * tried, tried), "{release:?}");
            Ok(())
        });
    }
}
