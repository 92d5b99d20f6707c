use std::assert_matches;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use chacha20::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::*;
use crate::config::Profile;
use crate::proto::crdt::ChildKey;
use crate::proto::testing::{at, key};
use crate::proto::{STATE_TIMEOUT, Time};

const STEP: Duration = Duration::from_millis(1);

fn state(number: usize, len: usize) -> Content {
    Content::State((0..len).map(|at| (at / 251 + number) as u8).collect())
}

fn len_of(chunk: &Chunk) -> usize {
    if let Chunk::Bytes { bytes, .. } = chunk { bytes.len() } else { 0 }
}

/// Sends states over a link that carries `rate` bytes per millisecond, and drops each chunk or receipt for which `is_lost` returns `true`.
/// Returns the total time and the longest queueing delay of a chunk.
fn transfer(sizes: &[usize], rate: usize, mut is_lost: impl FnMut() -> bool) -> (Duration, Duration) {
    let mut outgoing = Outgoing::new(Window::new(Profile::Lan, usize::MAX));
    for (number, len) in sizes.iter().enumerate() {
        outgoing.add(Time::ZERO, &key(number), state(number, *len));
    }
    let mut link = VecDeque::new();
    let mut credit = 0;
    let mut longest = Duration::ZERO;
    let mut incoming = BTreeMap::<ChildKey, Incoming>::new();
    let mut arrived = BTreeMap::new();
    let mut now = Time::ZERO;
    while outgoing.backlog() > 0 {
        assert!(now.since(Time::ZERO) < Duration::from_mins(10), "{} bytes are left", outgoing.backlog());
        link.extend(outgoing.poll_chunks(now).into_iter().map(|chunk| (now, chunk)));
        now = now + STEP;
        credit = if link.is_empty() { 0 } else { credit + rate };
        while let Some((sent, (key, chunk))) = link.pop_front_if(|(_, (_, chunk))| len_of(chunk) <= credit) {
            assert!(chunk.is_valid());
            credit -= len_of(&chunk);
            longest = longest.max(now.since(sent));
            if is_lost() {
                continue;
            }
            let partial = incoming.entry(key.clone()).or_default();
            arrived.extend(partial.add(chunk).map(|content| (key.clone(), content)));
            let receipt = if arrived.contains_key(&key) { Receipt::Complete } else { partial.receipt() };
            if !is_lost() {
                outgoing.acknowledge(now, &key, receipt);
            }
        }
        outgoing.handle_tick(now, STEP, STATE_TIMEOUT);
    }
    for (number, len) in sizes.iter().enumerate() {
        assert!(arrived[&key(number)] == state(number, *len), "state {number} has changed");
    }
    (now.since(Time::ZERO), longest)
}

/// Goal: a transfer uses the link without filling its queue. Method: one second's worth of state at 10 and 100 Mbit/s.
#[test]
fn the_window_fills_a_link_and_keeps_its_queue_short() {
    for rate in [1_250, 12_500] {
        let (took, longest) = transfer(&[100 * rate; 10], rate, || false);
        assert!(took < Duration::from_millis(1_050), "{took:?} at {rate}");
        assert!(longest < Duration::from_millis(130), "{longest:?} at {rate}");
    }
}

/// Goal: every state arrives unchanged, whatever is lost. Method: sizes around a chunk, and seeded loss of a tenth in both directions.
#[test]
fn states_arrive_despite_loss() {
    let sizes = [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 2 * CHUNK_BYTES, 100_000];
    for seed in 0..20 {
        let mut rng = ChaCha8Rng::from_seed([seed; 32]);
        transfer(&sizes, 12_500, || rng.next_u32() % 10 == 0);
    }
}

/// Goal: a receiver that has dropped a partial state gets it again. Method: it reports less than it has acknowledged before.
#[test]
fn a_transfer_resumes_where_the_receiver_is() {
    let mut outgoing = Outgoing::new(Window::new(Profile::Lan, usize::MAX));
    outgoing.add(Time::ZERO, &key(0), state(0, 3 * CHUNK_BYTES));
    assert_eq!(outgoing.poll_chunks(Time::ZERO).len(), 3);
    outgoing.acknowledge(Time::ZERO, &key(0), Receipt::Partial(2 * CHUNK_BYTES as u32));
    outgoing.acknowledge(Time::ZERO, &key(0), Receipt::Partial(0));
    let later = Time::ZERO + Duration::from_secs(1);
    outgoing.handle_tick(later, STEP, STATE_TIMEOUT);
    assert_matches!(outgoing.poll_chunks(later)[0].1, Chunk::Bytes { offset: 0, .. });
}

/// Goal: a lost chunk is sent again well before the timeout, also after a slow round trip. Method: the first state takes a second to be
/// acknowledged, and the second one never is.
#[test]
fn a_retry_comes_before_the_timeout() {
    let mut outgoing = Outgoing::new(Window::new(Profile::Lan, usize::MAX));
    outgoing.add(at(0), &key(0), state(0, 10));
    outgoing.poll_chunks(at(0));
    outgoing.acknowledge(at(1_000), &key(0), Receipt::Complete);
    outgoing.add(at(1_000), &key(1), state(1, 10));
    let sent = (1_000..3_000).step_by(50).map(|millis| {
        outgoing.handle_tick(at(millis), STEP, STATE_TIMEOUT);
        outgoing.poll_chunks(at(millis)).len()
    });
    assert_eq!(sent.sum::<usize>(), 3);
}

/// Goal: a member that is slow to reply is not flooded. Method: an announcement is requested every millisecond for a second.
#[test]
fn announcements_are_repeated_rarely() {
    let mut outgoing = Outgoing::new(Window::new(Profile::Lan, usize::MAX));
    outgoing.add(Time::ZERO, &key(0), state(0, 10));
    let announced = (0..1_000).filter_map(|millis| outgoing.announcement(Time::ZERO + millis * STEP, &key(0)));
    assert_eq!(announced.count(), 3);
}

#[test]
fn chunks_beyond_their_state_or_the_limit_are_invalid() {
    let chunk = |len: usize, offset| Chunk::Bytes { len: len as u32, offset, bytes: vec![0; 10].into() };
    assert!(chunk(10, 0).is_valid() && chunk(STATE_BYTES_MAX, 5).is_valid());
    assert!(!chunk(10, 1).is_valid() && !chunk(10, u32::MAX).is_valid() && !chunk(STATE_BYTES_MAX + 1, 0).is_valid());
}

/// Goal: a state that the member ignores does not block the others. Method: it is larger than the window and never acknowledged.
#[test]
fn an_ignored_state_does_not_block_later_ones() {
    let mut outgoing = Outgoing::new(Window::new(Profile::Lan, usize::MAX));
    outgoing.add(Time::ZERO, &key(0), state(0, 100_000));
    outgoing.add(Time::ZERO, &key(1), state(1, 10));
    let sent_at = (0..10_000).step_by(50).map(Duration::from_millis).find(|&elapsed| {
        outgoing.handle_tick(Time::ZERO + elapsed, STEP, STATE_TIMEOUT);
        outgoing.poll_chunks(Time::ZERO + elapsed).iter().any(|(sent, _)| *sent == key(1))
    });
    assert_eq!(sent_at, Some(Duration::from_millis(200)));
}
