//! Streams and on-demand calls on one connection, also with a peer that ignores the rules.

use std::task::Poll;

use super::*;
use crate::error::StreamError;
use crate::spec::ChildSpec;

fn call_with(node: &mut Part, options: RequestOptions) -> CallNo {
    let no = node.call(at(0), at(5_000), &child("c"), Request { options, ..request("") }, 1, &unsure);
    node.found(at(0), &child("c"), Ok(me(1)), &unsure);
    no
}

fn subscription() -> RequestOptions {
    RequestOptions { is_subscription: true, ..RequestOptions::default() }
}

fn on_demand() -> RequestOptions {
    let spec = ChildSpec::raw("c", "kind", "").unwrap().into_on_demand().unwrap();
    RequestOptions { start: Some(spec.into()), ..RequestOptions::default() }
}

fn connected(mut node: Part) -> Part {
    node.opened(at(0), me(1), CONN);
    node
}

fn result(node: &mut Part) -> Option<Result<Bytes, CallError>> {
    std::iter::from_fn(|| node.poll_output()).find_map(|output| match output {
        CallOutput::Ended { result, .. } => Some(result),
        _ => None,
    })
}

#[test]
fn only_a_client_sends_the_spec_of_an_on_demand_call() {
    let node = || Calls::new(me(0), Rules::default());
    for (node, has_spec) in [(node(), false), (node().of_client(), true)] {
        let mut node = connected(node);
        let call = call_with(&mut node, on_demand());
        let is_sent = matches!(sent::<Question>(&mut node, CONN)[1], Question::AskWith { .. });
        assert_eq!(is_sent, has_spec);
        node.handle_answer(at(0), CONN, Answer::Failed { call, error: Undelivered::NotFound.into() });
        assert_eq!(result(&mut node), Some(Err(Undelivered::NotFound.into())));
    }
}

#[test]
fn a_host_that_sends_without_credit_is_disconnected() {
    let mut node = connected(Calls::new(me(0), Rules::default()));
    let call = call_with(&mut node, subscription());
    node.handle_answer(at(0), CONN, Answer::Opened { call, run: run(1, 1) });
    let body = Bytes::from(vec![0; WINDOW_BYTES as usize]);
    for _ in 0..3 {
        node.handle_answer(at(0), CONN, Answer::Item { call, body: body.clone() });
    }
    assert!(std::iter::from_fn(|| node.poll_output()).any(|output| matches!(output, CallOutput::Close(CONN))));
    let items = [(); 2].map(|()| node.next_item(at(0), call, || "subscriber"));
    assert_eq!(items, [Poll::Ready(Some(Ok(body))), Poll::Ready(Some(Err(StreamError::Lost)))]);
    assert_eq!(node.open_replies(), (0, 0));
}

/// Goal: streams that wait leave the connection to other calls, and all continue. Method: 200 streams fill their windows while nothing is
/// sent.
#[test]
fn busy_streams_do_not_choke_their_connection() {
    let mut pair = Pair::with_inbox();
    let item = Bytes::from(vec![0; 30_000]);
    for caller in 0..200 {
        let request = Request { options: subscription(), ..request("") };
        pair.nodes[0].call(at(0), at(5_000), &child("c"), request, caller, &unsure);
    }
    pair.found(1);
    pair.deliver();
    let streams: Vec<_> = std::iter::from_fn(|| pair.take(run(1, 1)).map(|(taken, _)| taken.back)).collect();
    let host = &mut pair.nodes[1];
    let mut waiting = 0;
    for back in streams {
        host.open_stream(at(0), back);
        let sent =
            (0..).take_while(|_| host.send_item(at(0), back, &item, Some(&"stream")) == ItemResult::Sent).count();
        waiting += usize::from(sent * item.len() < WINDOW_BYTES as usize);
    }
    assert!(waiting > 150 && !host.is_choked(CONN));
    while host.next_frame(at(0), CONN, || "sender").is_some() {}
    let woken = std::iter::from_fn(|| host.poll_output()).filter(|output| matches!(output, CallOutput::Wake("stream")));
    assert_eq!(woken.count(), waiting);
}
