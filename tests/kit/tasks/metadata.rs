//! What passes from a request to the messages, alarms, tasks and calls of its handler.

use haulout::actor::TaskOptions;
use haulout::testing::seeds;

use super::foreman::Order::*;
use super::foreman::Step::*;
use super::foreman::{orders, saved, start, task};
use crate::secs;

#[test]
fn only_the_trace_context_is_inherited_and_it_outlasts_a_crash() {
    seeds(1, async |cluster| {
        let (f, _) = start(&cluster, 2, TaskOptions::default()).await?;
        let note = || orders([NoteMetadata]);
        let job = task('a', [Sleep(2_000), Ask('d', note()), OutputMetadata]);
        let all = orders([NoteMetadata, Send('b', orders([Alarm(note())])), Call('c', note()), job]);
        f.call(all).metadata("authorization", "secret").metadata("Traceparent", "00-1-2-01").await?;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(8)).await;
        assert_eq!(saved(&cluster, 'f'), ["authorization=secret Traceparent=00-1-2-01", "a: traceparent=00-1-2-01"]);
        assert_eq!(['b', 'c', 'd'].map(|key| saved(&cluster, key)), [["traceparent=00-1-2-01"]; 3]);
        Ok(())
    });
}

#[test]
fn a_handler_can_store_other_metadata_and_end_a_trace() {
    seeds(1, async |cluster| {
        let (f, _) = start(&cluster, 1, TaskOptions::default()).await?;
        let set = |name: &str, value: &str| SetMetadata(name.into(), value.into());
        let twice = orders([NoteMetadata, Send('b', orders([NoteMetadata]))]);
        let all = orders([set("tenant", "7"), set("traceparent", ""), Send('b', twice), task('a', [OutputMetadata])]);
        f.call(all).metadata("traceparent", "00-1-2-01").await?;
        cluster.advance(secs(1)).await;
        assert_eq!(
            (saved(&cluster, 'b'), saved(&cluster, 'f')),
            (vec!["tenant=7".into(), String::new()], vec!["a: tenant=7".into()])
        );
        assert!(f.call(orders([set("long", &"x".repeat(1_024))])).await.is_err());

        let full = || Send('c', orders([Note("x".repeat(65_000))]));
        f.call(orders([full()])).metadata("tracestate", &"y".repeat(900)).await?;
        assert!(f.call(orders([set("own", &"y".repeat(900)), full()])).await.is_err());
        Ok(())
    });
}
