//! Runs a queue with one server through loads, a millisecond at a time.

use std::collections::VecDeque;

use super::*;

const TIMEOUT: u64 = 5_000;

fn at(millis: u64) -> Time {
    Time::ZERO + Duration::from_millis(millis)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Answered,
    Refused,
    Expired,
    InDoubt,
}

/// A request that has ended.
#[derive(Clone, Copy, Debug)]
struct Call {
    made: u64,
    took: u64,
    end: End,
}

#[derive(Default)]
struct Queue {
    now: u64,
    /// When each waiting request was made.
    waiting: VecDeque<u64>,
    /// When the request that is being served was made, had its turn, and is done.
    serving: Option<(u64, u64, u64)>,
    overload: Option<Overload>,
    ended: Vec<Call>,
}

fn stay(made: u64) -> Stay {
    Stay { since: at(made), until: at(made + TIMEOUT) }
}

impl Queue {
    fn end(&mut self, made: u64, end: End) {
        self.ended.push(Call { made, took: self.now - made, end });
    }

    /// Refuses the requests from this position on that may not stay.
    fn shed(&mut self, from: usize, count: usize) {
        let mut position = from;
        while position < self.waiting.len().min(from.saturating_add(count))
            && let Some(overload) = &mut self.overload
        {
            let made = self.waiting[position];
            if overload.admits(at(self.now), stay(made), position) {
                position += 1;
            } else {
                overload.note_refused(at(self.now), stay(made));
                self.waiting.remove(position);
                self.end(made, End::Refused);
            }
        }
    }

    fn call(&mut self) {
        self.overload.take_if(|overload| overload.is_over(at(self.now), self.waiting.is_empty()));
        self.shed(0, 1);
        let is_empty = self.waiting.is_empty();
        let is_stricter = self.overload.as_mut().is_some_and(|overload| overload.note_arrival(at(self.now), is_empty));
        self.waiting.push_back(self.now);
        self.shed(if is_stricter { 0 } else { self.waiting.len() - 1 }, usize::MAX);
    }

    /// Lets a millisecond pass. A request that begins in it takes `cost`.
    fn step(&mut self, cost: u64) {
        let now = at(self.now);
        while let Some(made) = self.waiting.pop_front_if(|made| stay(*made).withdrawn_at() <= now) {
            self.end(made, End::Expired);
            self.overload.get_or_insert(Overload::new(now)).note_expired(now, stay(made));
        }
        if let Some((made, served, _)) = self.serving.take_if(|(.., done)| *done <= self.now) {
            let is_awaited = self.now <= made + TIMEOUT;
            self.end(made, if is_awaited { End::Answered } else { End::InDoubt });
            if let Some(overload) = &mut self.overload {
                overload.note_reply(now, at(served), is_awaited);
            }
        }
        if self.serving.is_none() {
            self.shed(0, 1);
            if let Some(made) = self.waiting.pop_front() {
                self.serving = Some((made, self.now, self.now + cost));
                if let Some(overload) = &mut self.overload {
                    overload.note_served(now, made < self.now || overload.was_queued(at(made)));
                }
            }
        }
        self.now += 1;
    }

    /// Makes `count` calls every `tick`, whether or not the earlier ones have ended.
    fn load(&mut self, count: u64, tick: u64, cost: u64, secs: u64) {
        for millis in 0..secs * 1_000 {
            for _ in 0..if millis % tick == 0 { count } else { 0 } {
                self.call();
            }
            self.step(cost);
        }
    }

    /// Keeps so many calls under way. A caller pauses after an error.
    fn pool(&mut self, callers: usize, pause: u64, cost: u64, secs: u64) {
        let mut pausing = VecDeque::new();
        for _ in 0..secs * 1_000 {
            let known = self.ended.len();
            pausing.retain(|until| *until > self.now);
            let busy = self.waiting.len() + usize::from(self.serving.is_some()) + pausing.len();
            for _ in busy..callers {
                self.call();
            }
            self.step(cost);
            let failed = self.ended[known..].iter().filter(|call| call.end != End::Answered);
            pausing.extend(failed.map(|_| self.now + pause));
        }
    }

    /// Returns the calls that were made in a range of seconds and have ended like this.
    fn calls(&self, secs: std::ops::Range<u64>, end: End) -> Vec<Call> {
        self.ended.iter().copied().filter(|call| secs.contains(&(call.made / 1_000)) && call.end == end).collect()
    }

    fn failures(&self, secs: std::ops::Range<u64>) -> usize {
        [End::Refused, End::Expired, End::InDoubt].map(|end| self.calls(secs.clone(), end).len()).iter().sum()
    }
}

/// Goal: above its capacity, a queue answers nearly all that it can, and refuses the rest at once. Method: each row is calls per tick, the
/// tick and the cost of a call, for a minute: even arrivals and bursts, from just above the capacity to 100 times that.
#[test]
fn the_capacity_is_answered_and_the_excess_is_refused_at_once() {
    let even = [(1, 66, 200), (1, 20, 200), (1, 2, 200), (3, 1, 1), (10, 1, 1), (1, 333, 1_000), (1, 160, 200)];
    let bursts = [(3, 200, 200), (10, 200, 200), (300, 1_000, 10), (30, 2_000, 200)];
    for (count, tick, cost) in even.into_iter().chain(bursts) {
        let mut queue = Queue::default();
        queue.load(count, tick, cost, 65);
        let row = format!("{count} calls of {cost} ms every {tick} ms");
        let answered = queue.calls(30..60, End::Answered).len() as u64;
        assert!(answered * cost >= 27_000, "{row}: {answered} answered");
        assert_eq!(queue.calls(30..60, End::InDoubt).len() + queue.calls(30..60, End::Expired).len(), 0, "{row}");
        let slowest = queue.calls(30..60, End::Refused).iter().map(|call| call.took).max();
        assert!(slowest < Some(1_000), "{row}: a refusal took {slowest:?} ms");
    }
}

/// Goal: 2 s after an overload nothing is refused, the queue is short, and a burst that fits is served. Method: the load falls to half the
/// capacity, at several moments.
#[test]
fn service_is_normal_soon_after_an_overload() {
    for (count, cost, secs) in [(3, 200, 20), (10, 200, 21), (3, 10, 22), (10, 10, 23), (3, 50, 29)] {
        let mut queue = Queue::default();
        queue.load(1, cost / count, cost, secs);
        queue.load(1, 2 * cost, cost, 3);
        queue.load(4_000 / cost, 10_000, cost, 10);
        assert_eq!(queue.failures(secs + 2..secs + 13), 0, "{count} times the capacity");
        let slowest = queue.calls(secs + 2..secs + 3, End::Answered).iter().map(|call| call.took).max();
        assert!(slowest <= Some(cost + 300), "{count} times the capacity: a call took {slowest:?} ms");
    }
}

/// Goal: a pool whose calls fit their deadlines does not keep an overload going by replacing the refused ones. Method: such a pool follows
/// an overload. Its callers go on at once, or pause after an error.
#[test]
fn a_pool_of_callers_recovers() {
    for (pause, within) in [(0, 2), (200, 10), (500, 30), (2_000, 110)] {
        let mut queue = Queue::default();
        queue.load(3, 40, 40, 20);
        queue.pool(80, pause, 40, 130);
        assert_eq!(queue.failures(20 + within..150), 0, "with a pause of {pause} ms");
    }
}

/// Goal: expiries alone refuse nothing. Method: a request stalls the queue for 8 s, at 90 % of the capacity; bursts of which half fit.
#[test]
fn stalls_and_bursts_are_no_overload() {
    let mut queue = Queue::default();
    for _ in 0..4 {
        queue.load(1, 1_000, 8_000, 1);
        queue.load(1, 111, 100, 60);
    }
    queue.load(100, 6_000, 100, 60);
    assert!(!queue.calls(0..400, End::Expired).is_empty());
    assert_eq!(queue.calls(0..400, End::Refused).len(), 0);
}

/// Goal: a request with a long timeout is not refused for a queue that is too long only for the others.
#[test]
fn each_request_is_judged_by_its_own_deadline() {
    let mut queue = Queue::default();
    queue.load(3, 200, 200, 20);
    let overload = queue.overload.unwrap();
    let now = at(queue.now);
    let admits = |secs| overload.admits(now, Stay { since: now, until: now + Duration::from_secs(secs) }, 25);
    assert_eq!([admits(5), admits(15)], [false, true]);
}

/// Goal: the expiries of impatient callers refuse no patient one. Method: probes with a timeout of 500 ms keep expiring, and the estimate
/// for a call with one of 5 s is far above that.
#[test]
fn impatient_callers_get_no_patient_one_refused() {
    let mut overload = Overload::new(at(0));
    for made in [0, 1_000, 2_000, 3_000] {
        overload.note_served(at(made), true);
        overload.note_expired(at(made + 500), Stay { since: at(made), until: at(made + 500) });
    }
    let admits = |timeout: u64| overload.admits(at(3_500), Stay { since: at(3_500), until: at(3_500 + timeout) }, 100);
    assert_eq!([admits(500), admits(600), admits(5_000)], [false, true, true]);
}

/// Goal: patient callers can't keep the queue long for a whole further timeout. Method: calls with a timeout of a minute expire.
#[test]
fn misses_of_patient_callers_are_persistent_after_five_seconds() {
    let mut misses = Misses::default();
    for second in 0..=5 {
        assert!(!misses.are_persistent(), "after {second} s");
        misses.note(at(60_000 + second * 1_000), Duration::from_mins(1), OVER_AFTER);
    }
    assert!(misses.are_persistent());
}

/// Goal: calls with long timeouts leave the queue short enough for sends. Method: a send with a timeout of 1 s expires in an overload.
#[test]
fn calls_do_not_starve_sends() {
    let mut queue = Queue::default();
    queue.load(1, 160, 200, 60);
    let mut overload = queue.overload.unwrap();
    let now = at(queue.now);
    assert!(overload.admits(now, stay(queue.now), 10));
    overload.note_expired_send(Stay { since: now, until: at(queue.now + 1_000) });
    assert_eq!([2, 10].map(|ahead| overload.admits(now, stay(queue.now), ahead)), [true, false]);
}
