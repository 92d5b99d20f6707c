//! Checks streams: their items, and how they end.
//!
//! A simulated run numbers the items that it sends, so a gap or a repeat shows in what the subscriber has received.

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
        .map(|(number, stream)| (&cluster.asks()[*number], stream))
        .filter(|(ask, _)| !ask.taken.is_empty())
}

/// Checks that items arrive in order and without gaps, that only a complete stream ends without an error, and that the sender stays within
/// the flow control window. No fault excuses any of these.
pub(in crate::invariants) fn streams_are_whole(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (ask, stream) in opened(all) {
            cases.judged += 1;
            let is_whole = stream.plan.is_finished && stream.received.len() == stream.plan.items;
            let wrong = if !stream.received.iter().copied().eq(0..stream.received.len()) {
                format!("got the items {:?}", stream.received)
            } else if matches!(stream.ended, Some((_, None))) && !is_whole {
                "got a stream that ended silently".into()
            } else if stream.ahead_bytes_max >= WINDOW_BYTES as usize {
                format!("was sent {} bytes that it had not taken", stream.ahead_bytes_max)
            } else {
                continue;
            };
            return Err(of_call("streams-are-whole", ask, wrong));
        }
        Ok(())
    })
}

/// Checks that a stream ends soon after its run. Its error may only be `Moved`, unless something else explains it.
pub(in crate::invariants) fn streams_end(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (ask, stream) in opened(all) {
            let (_, entry) = ask.taken[0];
            let run = &all.cluster.journal().runs()[entry];
            let over = stream.ended.as_ref().map(|(at, _)| *at).or(stream.dropped);
            let (Some(ended), Some(over)) = (run.ended, over) else { continue };

            // A fault, the leave of the subscriber's node, a terminate and a failure of the run each end a stream with another error.
            let is_excused = all.disturbances.affect(over, over)
                || all.is_leaving(ask.instance, over)
                || all.is_being_ended(&run.id, run.began, over)
                || all.is_failing(&run.id, ended, ended);
            if is_excused {
                cases.excused += 1;
                continue;
            }

            // The end arrives only after the items, so the subscriber's pauses and TCP's retransmissions delay it.
            let stalled = all.cluster.stalled(ask.node, ended, over);
            let reading = stream.plan.pause * stream.plan.items as u32;
            let due = all.disturbances.deadline(ended, reading + stalled + ENDED_WITHIN);
            // A node that leaves does not wait for a connection on which nothing arrives.
            let may_be_lost = all.is_leaving(run.instance, over) && stalled >= haulout::proto::rpc::LINGER;
            cases.judges(may_be_lost);
            let wrong = match &stream.ended {
                None if over > due => "outlived its run".into(),
                Some((_, Some(StreamError::Lost))) if may_be_lost => continue,
                Some((_, Some(error))) if *error != StreamError::Moved => format!("ended: {error}"),
                _ => continue,
            };
            return Err(of_call("streams-end", ask, format_args!("got a stream that {wrong}")));
        }
        Ok(())
    })
}
