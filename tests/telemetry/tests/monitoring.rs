//! A call from one node to another is one trace, and shows up in the exporter's text.

use std::time::Duration;

use haulout::{BoxError, ChildContext, ChildSpec, Config, Node, Request};
use haulout_telemetry_tests::{request_span, traced_call};
use opentelemetry::trace::{TraceContextExt, TracerProvider};
use tracing::{Instrument, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::layer::SubscriberExt;

#[derive(serde::Serialize, serde::Deserialize)]
struct WhichTrace {}

impl Request for WhichTrace {
    const NAME: &'static str = "which-trace";
    type Reply = String;
}

fn trace_of(span: &Span) -> String {
    span.context().span().span_context().trace_id().to_string()
}

async fn child(ctx: ChildContext) -> Result<(), BoxError> {
    let mut inbox = ctx.inbox();
    while let Some(mut received) = inbox.next().await {
        let span = request_span(&received);
        if let Some((WhichTrace {}, reply)) = received.read() {
            reply.send(trace_of(&span));
        }
    }
    Ok(())
}

#[test]
fn the_page_shows_this_code() {
    let (_, code) = include_str!("../src/lib.rs").split_once("\n\n").unwrap();
    assert!(include_str!("../../../docs/monitoring.md").contains(code));
}

#[tokio::test]
async fn a_call_is_traced_and_counted() -> Result<(), BoxError> {
    let exporter = metrics_exporter_prometheus::PrometheusBuilder::new().install_recorder()?;
    let tracer = opentelemetry_sdk::trace::SdkTracerProvider::builder().build().tracer("test");
    let layer = tracing_opentelemetry::layer().with_tracer(tracer);
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(layer))?;

    let host = Node::builder(Config::default()).start().await?;
    let hosting = host.scope("scope").kind_fn("kind", |ctx, _| child(ctx)).join().await?;
    hosting.start_child(ChildSpec::raw("child", "kind", "")?).await?;
    let config = Config { name: Some("caller".into()), seeds: vec![host.addr().to_string()], ..Config::default() };
    let calling = Node::builder(config).start().await?.scope("scope").join().await?;
    calling.ready().await?;

    let span = tracing::info_span!("caller");
    let trace = traced_call(&calling.child("child"), WhichTrace {}).instrument(span.clone()).await?;
    assert_eq!(trace, trace_of(&span));
    assert_ne!(trace, calling.child("child").call(WhichTrace {}).await?);

    let wanted = [
        r#"haulout_calls_succeeded{node="caller"} 2"#,
        r#"haulout_call_duration_seconds_bucket{node="caller",le="+Inf"} 2"#,
    ];
    let exported = async {
        while !wanted.iter().all(|line| exporter.render().contains(line)) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), exported).await.map_err(|_| exporter.render())?;
    Ok(())
}
