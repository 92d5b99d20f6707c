//! The rules of a singleton.

use std::assert_matches;

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::singletons::ChildOptions;
use haulout::testing::Host;
use haulout::{AdminError, BoxError, ChildContext, ChildSpec, JoinScopeError, ScopeBuilder};

use super::app::{App, Release, any, exclusivity, problems};
use crate::{secs, seeds};

async fn idle(ctx: ChildContext) -> Result<(), BoxError> {
    ctx.stopping().await;
    Ok(())
}

#[test]
fn an_outage_stops_the_children_unless_they_have_opted_out() {
    for is_exclusive in [true, false] {
        seeds(3, async |cluster| {
            let app = App::with_rows("1=a");
            let options = ChildOptions::default().exclusive(is_exclusive);
            cluster.start(1, app.service(Release { options, ..Release::new(true) })).await?;
            cluster.advance(secs(1)).await;
            assert_eq!(exclusivity(&cluster).await?, [is_exclusive; 3]);
            cluster.store().down();
            cluster.advance(secs(15)).await;
            assert_eq!((app.cleaners(), &*app.feeds()), if is_exclusive { (0, "") } else { (1, "1=a") });
            cluster.store().up();
            cluster.advance(secs(15)).await;
            assert_eq!((app.cleaners(), &*app.feeds()), (1, "1=a"));
            Ok(())
        });
    }
}

#[test]
fn an_early_return_restarts_it_and_shows_in_the_status() {
    seeds(1, async |cluster| {
        let service = async |host: Host| Ok(host.scope("s").await?.singleton("once", async |_| Ok(())).join().await?);
        cluster.start(1, service).await?;
        cluster.advance(secs(2)).await;
        assert_eq!(exclusivity(&cluster).await?, [true]);
        assert!(any(&cluster).explain("once").await?.child.info.restarts > 1);
        let problems = problems(&cluster).await?;
        assert!(
            problems.contains("once is failing") && problems.contains("returned before its stop signal"),
            "{problems}"
        );
        Ok(())
    });
}

/// Goal: an operator brings a terminated singleton or lister back, also through a node that lacks it, and that survives a full stop.
#[test]
fn a_restart_brings_a_terminated_one_back() {
    seeds(20, async |cluster| {
        let app = App::with_rows("1=a");
        cluster.start(2, app.service(Release::new(true))).await?;
        let without = app.service(Release { has_children: false, ..Release::new(true) });
        let operator = cluster.start(1, without).await?[0].supervisor();
        operator.refresh_rows("feeds").await?;
        operator.terminate_child("cleaner").await?;
        operator.terminate_child("feeds").await?;
        app.set_rows("2=a");
        cluster.advance(secs(12)).await;
        assert_eq!((app.cleaners(), &*app.feeds()), (0, "1=a"));

        assert_eq!(operator.restart_child("other").await, Err(AdminError::NotFound));
        operator.restart_child("cleaner").await?;
        cluster.client("s").await?.restart_child("feeds").await?;
        cluster.advance(secs(2)).await;
        assert_eq!((app.cleaners(), &*app.feeds()), (1, "2=a"));
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(15)).await;
        assert_eq!((app.cleaners(), &*app.feeds()), (1, "2=a"));
        Ok(())
    });
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Namesake {}

impl Actor for Namesake {
    const KIND: &'static str = "a";
    type Requests = (Ping,);
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Ping {}

haulout::impl_request!(Ping as "ping" => ());

impl Handle<Ping> for Namesake {
    async fn handle(&mut self, _: Ping, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

#[test]
fn join_refuses_collisions_and_invalid_names() {
    async fn refusal(scope: ScopeBuilder) -> JoinScopeError {
        scope.join().await.unwrap_err()
    }
    let service = async |host: Host| {
        let supervisor = host.scope("s").await?.join().await?;
        let scope = || supervisor.node().scope("other").store(host.store());
        let rows = || scope().child_per_row("a", secs(1), async || Ok(vec![(1, ())]), |_, ctx| idle(ctx));
        let child = |id| [ChildSpec::raw(id, "kind", "").unwrap()];
        let twice = scope().singleton("a", idle).singleton("a", idle);
        assert_matches!(refusal(twice).await, JoinScopeError::DuplicateKind(_));
        for same_id in [rows().singleton("a", idle), scope().singleton("a", idle).children(child("a"))] {
            assert_matches!(refusal(same_id).await, JoinScopeError::DuplicateChild(_));
        }
        let invalid = ["", "a/b", &"x".repeat(201)].map(|name| scope().singleton(name, idle));
        for scope in invalid.into_iter().chain([rows().children(child("a/1")), rows().actor::<Namesake>()]) {
            assert_matches!(refusal(scope).await, JoinScopeError::InvalidName { .. });
        }
        rows().children(child("ab/1")).join().await?;
        Ok(supervisor)
    };
    seeds(1, async |cluster| cluster.start(1, service).await.map(drop));
}
