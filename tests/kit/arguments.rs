//! Arguments mean what their names say, through deploys that change their type.
#![allow(clippy::disallowed_types, reason = "the arguments of users have sets, whose order differs each time")]

use std::cell::RefCell;
use std::collections::HashSet;
use std::fmt::Debug;

use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Child, ChildContext, ChildSpec, Restart, Supervisor, Which};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{secs, seeds};

trait Value: Debug + Serialize + DeserializeOwned + Send + Sync + 'static {}
impl<T: Debug + Serialize + DeserializeOwned + Send + Sync + 'static> Value for T {}

#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
struct With<T: Value> {
    value: T,
}

thread_local! {
    /// The id and the arguments of each run. The kit runs all nodes on the thread of the test.
    static RUNS: RefCell<Vec<(String, String)>> = const { RefCell::new(Vec::new()) };
}

fn last_run() -> String {
    RUNS.with_borrow(|runs| runs.last().map(|(_, value)| value.clone())).unwrap_or_default()
}

impl<T: Value> Child for With<T> {
    const KIND: &'static str = "with";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        RUNS.with_borrow_mut(|runs| runs.push((ctx.id().to_string(), format!("{:.200?}", self.value))));
        if !ctx.id().as_bytes().starts_with(b"jobs/") {
            ctx.stopping().await;
        }
        Ok(())
    }
}

fn spec<T: Value>(id: &str, value: T) -> ChildSpec {
    ChildSpec::new(id, &With { value }).unwrap()
}

async fn service<T: Value>(host: Host, listed: Vec<ChildSpec>) -> Result<Supervisor, BoxError> {
    Ok(host.scope("s").await?.kind::<With<T>>().children(listed).join().await?)
}

fn any(cluster: &Cluster) -> Supervisor {
    cluster.nodes().into_iter().find(|node| node.is_running()).unwrap().supervisor()
}

#[test]
fn an_update_to_a_variant_with_the_old_position_takes_effect() {
    #[derive(Debug, Serialize, Deserialize)]
    enum Old {
        Live,
    }
    #[derive(Debug, Serialize, Deserialize)]
    enum New {
        DryRun,
        Live,
    }
    for is_listed in [false, true] {
        seeds(3, async |cluster| {
            let listed = move |spec| if is_listed { vec![spec] } else { Vec::new() };
            cluster.start(3, move |host| service::<Old>(host, listed(spec("x", Old::Live)))).await?;
            any(&cluster).start_child(spec("x", Old::Live)).running(secs(10)).await?;
            cluster.deploy(move |host| service::<New>(host, listed(spec("x", New::DryRun)))).await?;
            if !is_listed {
                assert_eq!(last_run(), "Live");
                any(&cluster).update_child(spec("x", New::DryRun)).await?;
            }
            cluster.advance(secs(20)).await;
            assert_eq!(last_run(), "DryRun");
            Ok(())
        });
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Mirror {
    source: u8,
    target: u8,
}

#[derive(Debug, Serialize, Deserialize)]
struct Reordered {
    target: u8,
    source: u8,
}

#[test]
fn large_and_saved_arguments_keep_their_names() {
    seeds(1, async |cluster| {
        cluster.start(2, |host| service::<(Mirror, String)>(host, Vec::new())).await?;
        let mut files = Vec::new();
        for (id, bytes) in [("small", 0), ("large", 60_000)] {
            any(&cluster).start_child(spec(id, (Mirror { source: 1, target: 2 }, "x".repeat(bytes)))).await?;
        }
        for spec in any(&cluster).specs(Which::Global).await? {
            files.push(serde_json::to_string(spec.spec())?);
        }
        cluster.deploy(|host| service::<(Reordered, String)>(host, Vec::new())).await?;
        RUNS.take();
        for (number, file) in files.iter().enumerate() {
            let restored = ChildSpec::from_parts(format!("copy-{number}"), serde_json::from_str(file)?)?;
            any(&cluster).start_child(restored).running(secs(10)).await?;
        }
        cluster.deploy(|host| service::<(Reordered, String)>(host, Vec::new())).await?;
        let runs = RUNS.take();
        assert_eq!(runs.iter().map(|(id, _)| id).collect::<HashSet<_>>().len(), 4);
        assert!(runs.iter().all(|(_, value)| value.starts_with("(Reordered { target: 2, source: 1 }")), "{runs:?}");
        Ok(())
    });
}

#[test]
fn arguments_without_room_for_their_names_are_declined_by_a_changed_type() {
    seeds(1, async |cluster| {
        let mirrors = || Vec::from_iter((0..5_000).map(|_| Mirror { source: 1, target: 2 }));
        cluster.start(2, |host| service::<Vec<Mirror>>(host, Vec::new())).await?;
        cluster.client("s").await?.start_child(spec("x", mirrors())).await?;
        cluster.deploy(|host| service::<Vec<Mirror>>(host, Vec::new())).await?;
        any(&cluster).start_child(spec("x", mirrors())).running(secs(10)).await?;
        cluster.deploy(|host| service::<Vec<Reordered>>(host, Vec::new())).await?;
        cluster.advance(secs(10)).await;
        assert!(last_run().starts_with("[Mirror"));
        let why = any(&cluster).why_not_running("x").await?.unwrap().to_string();
        assert!(why.contains("the type has changed"), "{why}");
        Ok(())
    });
}

#[test]
fn a_set_in_the_arguments_restarts_nothing_and_freezes_no_list() {
    let topics = || (0..12).map(|number| format!("topic-{number}")).collect::<HashSet<_>>();
    seeds(3, async |cluster| {
        let release = move |ids: &'static [&'static str]| {
            async move |host: Host| {
                let scope = host.scope("s").await?.kind::<With<HashSet<String>>>();
                let rows = move || async move { Ok(vec![(1, topics())]) };
                let run = |_, ctx: ChildContext| async move {
                    RUNS.with_borrow_mut(|runs| runs.push(("row".into(), String::new())));
                    ctx.stopping().await;
                    Ok(())
                };
                let listed = ids.iter().map(|id| spec(id, topics()));
                Ok(scope.children(listed).child_per_row("rows", secs(5), rows, run).join().await?)
            }
        };
        cluster.start(3, release(&["kept", "dropped"])).await?;
        cluster.deploy(release(&["kept"])).await?;
        cluster.advance(secs(20)).await;
        RUNS.take();
        any(&cluster).start_child(spec("kept", topics())).await?;
        cluster.advance(secs(60)).await;
        assert_eq!(RUNS.take(), []);
        let ids = Vec::from_iter(any(&cluster).specs(Which::Global).await?.iter().map(|spec| spec.id().to_string()));
        assert_eq!(ids, ["kept", "rows", "rows/1"]);
        Ok(())
    });
}

#[test]
fn a_finished_set_is_accepted_after_its_type_has_gained_a_field() {
    #[derive(Debug, Default, Serialize, Deserialize)]
    struct Old {
        year: u8,
    }
    #[derive(Debug, Default, Serialize, Deserialize)]
    struct New {
        year: u8,
        #[serde(default)]
        is_verbose: bool,
    }
    async fn applying<T: Value + Default>(host: Host) -> Result<Supervisor, BoxError> {
        let supervisor = service::<T>(host, Vec::new()).await?;
        supervisor.apply("jobs", 7, [spec("jobs/1", T::default()).restart(Restart::Transient)]).await?;
        Ok(supervisor)
    }
    seeds(3, async |cluster| {
        cluster.start(2, applying::<Old>).await?;
        cluster.advance(secs(10)).await;
        cluster.deploy(applying::<New>).await?;
        cluster.deploy(applying::<Old>).await?;
        Ok(())
    });
}

#[test]
fn an_empty_set_is_not_taken_for_a_finished_one() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, |host| service::<u8>(host, Vec::new())).await?[0].supervisor();
        supervisor.apply("jobs", 7, []).await?;
        let again = supervisor.apply("jobs", 7, [spec("jobs/1", 1_u8)]).await;
        assert!(matches!(again, Err(haulout::ApplyError::SameRevision { revision: 7 })), "{again:?}");
        Ok(())
    });
}
