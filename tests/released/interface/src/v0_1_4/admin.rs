//! What operators can ask about handlers since 0.1.4, and the new metrics.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use haulout::admin::{HandlerError, HandlerStats, Handlers, ProblemKind, RunningHandler};
use haulout::messages::PendingMessage;
use haulout::testing::seeds;
use haulout::{ChildId, Config, Figure, FigureKind, Node, Stats, Store};

use super::fixture::{Hang, Order, Pay, SCOPE, options, secs, service};
use crate::figures::are_listed;
use crate::publishing::Names;
use crate::service::LONG;
use crate::v0_1_1::metrics::numbered;

// The fields that the tests below leave out, with their types.
const _: fn(HandlerStats) -> [Duration; 2] = |stats| [stats.time, stats.time_max];
const _: fn(HandlerError) -> (Arc<str>, SystemTime) = |error| (error.node, error.at);
const _: fn(RunningHandler) -> (Arc<str>, Option<ChildId>) = |handler| (handler.node, handler.calling);

#[test]
fn the_calls_and_errors_of_handlers_are_reported() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        let order = supervisor.actor::<Order>(1);
        order.call(Pay { cents: 1 }).await?;
        order.call(Pay { cents: 13 }).await.unwrap_err();

        let Handlers { stats, missing, .. } = cluster.client(SCOPE).await?.handlers().await?;
        assert_eq!(missing, Vec::<Arc<str>>::new());
        let pay = stats.into_iter().find(|stats| (&*stats.kind, &*stats.request) == ("order", "pay")).unwrap();
        assert_eq!([pay.calls, pay.errors, pay.panics, pay.aborts], [2_u64, 1, 0, 0]);
        let error: HandlerError = pay.last_error.unwrap();
        assert_eq!((error.child.as_bytes(), &*error.request, &*error.text), (&b"order/1"[..], "pay", "unlucky"));
        let described: Option<HandlerError> = supervisor.describe("order/1").await?.handler_error;
        assert_eq!(described.map(|error| error.text), Some(error.text));
        Ok(())
    });
}

#[test]
fn a_hung_handler_is_reported_with_its_message() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        supervisor.actor::<Order>(1).send(Hang {}).await?;
        cluster.advance(secs(40)).await;

        let Handlers { hung, hung_count, .. } = supervisor.handlers().await?;
        let [hung]: [RunningHandler; 1] = hung.try_into().unwrap();
        assert_eq!((hung.child.as_bytes(), &*hung.kind, &*hung.request), (&b"order/1"[..], "order", "hang"));
        assert_eq!((hung_count, hung.attempt), (1_usize, Some(1_u32)));
        assert!(hung.is_hung() && hung.age >= secs(30));
        assert!(supervisor.status().await?.problems().iter().any(|problem| problem.kind == ProblemKind::Handler));

        let description = supervisor.describe("order/1").await?;
        let [running]: [RunningHandler; 1] = description.handlers.try_into().unwrap();
        let [pending]: [PendingMessage; 1] = description.messages.try_into().unwrap();
        assert_eq!((&*running.request, pending.name()), ("hang", "hang"));
        assert_eq!(description.messages_pending, Some(1_usize));
        Ok(())
    });
}

#[test]
fn every_new_metric_is_listed_under_its_name() {
    let mut stats = Stats::default();
    let counters = numbered!(stats =>
        calls_refused outside_messages_conflicting outside_messages_moved outside_messages_repeated task_attempts
        task_attempts_aborted task_attempts_failed
    );
    let scope_gauges = numbered!(stats.scopes =>
        handlers_hung hung_nanos_max task_age_nanos_max task_attempt_max tasks_failing tasks_running tasks_waiting
    );
    let listed: Vec<Figure> = stats.figures().collect();
    are_listed(&counters, FigureKind::Counter, "haulout_", &listed);
    let listed: Vec<Figure> = stats.scopes.figures().collect();
    are_listed(&scope_gauges, FigureKind::Gauge, "haulout_scope_", &listed);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_counters_of_handlers_are_published_under_their_names_and_labels() {
    let names = Names::installed();
    let config = Config { name: Some("handling".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    let store = Store::connect("sqlite::memory:").await.unwrap();
    let supervisor = node.scope(SCOPE).store(store).actor_with::<Order>(options()).join().await.unwrap();
    supervisor.actor::<Order>(1).call(Pay { cents: 1 }).within(LONG).await.unwrap();
    for counter in ["calls", "errors", "panics", "aborts"] {
        let name = format!("haulout_handler_{counter}{{node=handling,scope=shop,kind=order,request=pay}}");
        let published = tokio::time::timeout(LONG, names.wait_for(&name)).await;
        assert!(published.is_ok(), "{name} is not published");
    }
    node.leave().await.unwrap();
}
