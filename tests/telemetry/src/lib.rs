//! The code of `docs/monitoring.md`.
#![allow(clippy::disallowed_types, reason = "the propagator takes a HashMap")]

use std::collections::HashMap;

use haulout::actor::ActorOptions;
use haulout::{CallError, ChildRef, Received, Request};
use opentelemetry::Context;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// In the caller: attaches the `traceparent` of the current span.
pub async fn traced_call<R: Request>(child: &ChildRef, request: R) -> Result<R::Reply, CallError> {
    let mut fields = HashMap::new();
    TraceContextPropagator::new().inject_context(&tracing::Span::current().context(), &mut fields);
    fields.iter().fold(child.call(request), |call, (name, value)| call.metadata(name, value)).await
}

/// In the child: returns a span below the caller's. Handle the request in it, with `.instrument(span)`.
pub fn request_span(received: &Received) -> tracing::Span {
    let fields: HashMap<String, String> =
        received.metadata().map(|(name, value)| (name.into(), value.into())).collect();
    let span = tracing::info_span!(parent: None, "request", name = received.name());
    let _ = span.set_parent(TraceContextPropagator::new().extract_with_context(&Context::new(), &fields));
    span
}

/// For actors: puts the span of each handler and task below that of its cause. Register the kind with these options.
pub fn traced(options: ActorOptions) -> ActorOptions {
    options.link_spans(|span, fields| {
        let propagator = TraceContextPropagator::new();
        // With an empty context, a request without a `traceparent` begins a trace. `extract` would put it below the node's span.
        let _ = span.set_parent(propagator.extract_with_context(&Context::new(), fields));
        propagator.inject_context(&span.context(), fields);
    })
}
