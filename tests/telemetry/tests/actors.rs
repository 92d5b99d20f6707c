//! One HTTP request is one trace through a call, a message and a task on three nodes.

#![allow(clippy::disallowed_types, reason = "the propagator takes a HashMap")]

use std::collections::HashMap;
use std::time::Duration;

use haulout::actor::{Actor, ActorContext, ActorOptions, Background, Finish, Handle, Task, TaskContext, TaskError};
use haulout::testing::{Host, seeds};
use haulout::{BoxError, Request};
use haulout_telemetry_tests::{traced, traced_call};
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use serde::{Deserialize, Serialize};
use tracing::Instrument;
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::layer::SubscriberExt;

/// The header of the HTTP request has this trace.
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

#[derive(Default, Serialize, Deserialize)]
struct Order {}

#[derive(Default, Serialize, Deserialize)]
struct Payment {}

#[derive(Serialize, Deserialize)]
struct Pay {}

#[derive(Serialize, Deserialize)]
struct Charge {}

impl Request for Pay {
    const NAME: &'static str = "pay";
    type Reply = ();
}

impl Actor for Order {
    const KIND: &'static str = "order";
    type Requests = (Pay,);
}

impl Actor for Payment {
    const KIND: &'static str = "payment";
    type Requests = (Pay, Background<Charge>);
}

impl Handle<Pay> for Order {
    async fn handle(&mut self, pay: Pay, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.actor::<Payment>(ctx.key()).send(pay);
        Ok(())
    }
}

impl Handle<Pay> for Payment {
    async fn handle(&mut self, _: Pay, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task("card", Charge {});
        Ok(())
    }
}

impl Task<Payment> for Charge {
    const NAME: &'static str = "charge";
    type Output = ();

    async fn run(self, _: &TaskContext<Payment>) -> Result<(), BoxError> {
        tokio::time::sleep(Duration::from_secs(1)).instrument(tracing::info_span!("provider")).await;
        Ok(())
    }
}

impl Finish<Charge> for Payment {
    async fn finish(&mut self, _: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

/// Returns the name of a span, with its kind, key and request.
fn label(span: &SpanData) -> String {
    let value = |key: &str| span.attributes.iter().find(|it| it.key.as_str() == key).map(|it| it.value.to_string());
    Vec::from_iter([span.name.to_string()].into_iter().chain(["kind", "key", "request"].into_iter().filter_map(value)))
        .join(" ")
}

#[test]
fn a_request_is_one_trace_through_a_call_a_message_and_a_task() {
    let exporter = InMemorySpanExporter::default();
    let tracer = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build().tracer("test");
    let subscriber = tracing_subscriber::registry().with(tracing_opentelemetry::layer().with_tracer(tracer));
    tracing::subscriber::set_global_default(subscriber).unwrap();
    seeds(1, async |cluster| {
        let options = || traced(ActorOptions::default());
        cluster.start(1, async |host: Host| Ok(host.scope("shop").await?.join().await?)).await?;
        cluster
            .start(1, async move |host: Host| {
                Ok(host.scope("shop").await?.actor_with::<Order>(options()).join().await?)
            })
            .await?;
        cluster
            .start(1, async move |host: Host| {
                Ok(host.scope("shop").await?.actor_with::<Payment>(options()).join().await?)
            })
            .await?;

        let headers = HashMap::from([("traceparent".to_owned(), format!("00-{TRACE}-00f067aa0ba902b7-01"))]);
        let span = tracing::info_span!("POST /orders");
        span.set_parent(TraceContextPropagator::new().extract(&headers))?;
        let order = cluster.nodes()[0].supervisor().actor::<Order>(42);
        traced_call(order.child(), Pay {}).instrument(span).await?;
        for key in [1, 2, 2] {
            cluster.nodes()[0].supervisor().actor::<Order>(key).call(Pay {}).await?;
        }
        cluster.advance(Duration::from_secs(3)).await;
        Ok(())
    });
    let mut spans = exporter.get_finished_spans().unwrap();
    let untraced = spans.iter().filter(|span| ["handler order 1 pay", "handler order 2 pay"].contains(&&*label(span)));
    let traces = std::collections::BTreeSet::from_iter(untraced.map(|span| span.span_context.trace_id().to_string()));
    assert_eq!(traces.len(), 3, "each call without a traceparent begins a trace of its own");

    spans.retain(|span| span.span_context.trace_id().to_string() == TRACE);
    let parent = |span: &SpanData| spans.iter().find(|it| it.span_context.span_id() == span.parent_span_id).map(label);
    let mut links =
        Vec::from_iter(spans.iter().filter_map(|span| Some(format!("{} > {}", parent(span)?, label(span)))));
    links.sort();
    let expected = [
        "POST /orders > handler order 42 pay",
        "handler order 42 pay > handler payment 42 pay",
        "handler payment 42 pay > handler payment 42 charge",
        "handler payment 42 pay > task payment 42 charge",
        "task payment 42 charge > provider",
    ];
    assert_eq!(links, expected);
}
