//! Streams: their items, and how they end.

use std::time::Duration;

use haulout::StreamError;
use haulout::proto::rpc::WINDOW_BYTES;

use super::{Demands, check, of_call};
use crate::cluster::{Ask, Subscription};
use crate::invariants::{Checked, Evidence};

/// How long after its run a stream may end, apart from the time that its subscriber and TCP's retransmissions take.
const ENDED_WITHIN: Duration = Duration::from_millis(500);

/// Returns the subscriptions that a run has taken.
fn opened<'a>(all: &Demands<'a>) -> impl Iterator<Item = (&'a Ask, &'a Subscription)> {
    let cluster = all.cluster;
    cluster
        .subscriptions()
        .iter()
        .map(|(number, it)| (&cluster.asks()[*number], it))
        .filter(|(ask, _)| !ask.taken.is_empty())
}

pub(in crate::invariants) fn streams_are_whole(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (ask, it) in opened(all) {
            cases.judged += 1;
            let is_whole = it.plan.is_finished && it.received.len() == it.plan.items;
            let wrong = if !it.received.iter().copied().eq(0..it.received.len()) {
                format!("got the items {:?}", it.received)
            } else if matches!(it.ended, Some((_, None))) && !is_whole {
                "got a stream that ended silently".into()
            } else if it.ahead_bytes_max >= WINDOW_BYTES as usize {
                format!("was sent {} bytes that it had not taken", it.ahead_bytes_max)
            } else {
                continue;
            };
            return Err(of_call("streams-are-whole", ask, wrong));
        }
        Ok(())
    })
}

pub(in crate::invariants) fn streams_end(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (ask, it) in opened(all) {
            let run = &all.cluster.journal().runs()[ask.taken[0].1];
            let over = it.ended.as_ref().map(|(at, _)| *at).or(it.dropped);
            let Some((ended, over)) = run.ended.zip(over) else { continue };
            let is_excused = over >= all.calm_until
                || all.is_leaving(ask.instance, over)
                || all.is_being_ended(&run.id, run.began, over)
                || all.failing.contains(&run.id);
            if !cases.judges(is_excused) {
                continue;
            }
            let stalled = all.cluster.stalled(ask.node, ended, over);
            let wrong = match &it.ended {
                None if over > ended + it.plan.pause * it.plan.items as u32 + stalled + ENDED_WITHIN => {
                    "outlived its run".into()
                }
                // A node that leaves does not wait for a connection on which nothing arrives.
                Some((_, Some(StreamError::Lost)))
                    if all.is_leaving(run.instance, over) && stalled >= haulout::proto::rpc::LINGER =>
                {
                    continue;
                }
                Some((_, Some(error))) if *error != StreamError::Moved => format!("ended: {error}"),
                _ => continue,
            };
            return Err(of_call("streams-end", ask, format_args!("got a stream that {wrong}")));
        }
        Ok(())
    })
}
