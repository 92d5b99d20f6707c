//! Separates a task that keeps ending its process from the tasks that only die with it.
//!
//! A crash cuts off all running attempts, and does not tell which one has caused it. If they were all retried together, they would all die
//! again. So a task that several crashes in a row have cut off is a *suspect*, and needs a turn to begin an attempt. Those with the fewest
//! crashes go first, a quarter of them at a time. Each crash so leaves only a quarter as many suspects with the next higher count, while
//! the others finish (K12).
//!
//! - **K12** After two crashes in a row, an attempt needs a turn of its node. Only a crash of an attempt that was committed as alone counts
//!   towards `crashes_max`, so that healthy tasks are not given up in place of the cause.
//!
//! A running suspect makes way for the next suspect when its attempt ends, or when the attempt has run for 10 s. That time doubles with
//! each further crash, up to 10 minutes. While a suspect waits for its turn, it counts towards the limits as if it were running. The
//! exception is the node's `rate_max`.

use std::sync::Arc;

use tokio::sync::oneshot;

use crate::base::ordered::OrdMap;
use crate::runtime::sync::Watched;

/// In how many groups the suspects with one count of crashes take their turns.
const GROUPS: usize = 4;

/// The suspects of one node that wait for a turn or have one.
#[derive(Default)]
pub(crate) struct Suspects(Watched<Turns>);

#[derive(Default)]
struct Turns {
    waiting: OrdMap<Rank, Waiter>,
    arrivals: u64,
    /// For each count of crashes.
    sizes: OrdMap<u32, Size>,
    /// The suspects that have a turn. All have the same count of crashes.
    holders: OrdMap<Rank, IsAlone>,
}

/// The place of a suspect in the queue.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    crashes: u32,
    arrival: u64,
}

#[derive(Default)]
struct Size {
    /// How many suspects wait or have a turn.
    count: usize,
    /// The highest `count` since it was last 0. Groups are sized by this, so that they do not shrink as suspects finish.
    peak: usize,
}

type IsAlone = bool;

struct Waiter {
    wants_to_be_alone: bool,
    admit: oneshot::Sender<IsAlone>,
}

/// A suspect's place in the queue, and then its turn. Dropping it gives up either.
pub(crate) struct SuspectTurn {
    suspects: Arc<Suspects>,
    key: Rank,
    is_alone: bool,
}

impl Turns {
    /// Gives turns to the first suspects, as far as there is room.
    fn admit(&mut self) {
        while let Some(&key) = self.waiting.keys().next() {
            let room = self.sizes.get(&key.crashes).map_or(1, |size| size.peak.div_ceil(GROUPS));
            let holder = self.holders.iter().next();
            // Suspects with different counts never run together, and nothing joins one that runs alone.
            let is_shut_out = holder.is_some_and(|(other, is_alone)| other.crashes != key.crashes || *is_alone);
            if is_shut_out || self.holders.len() >= room {
                return;
            }
            let Some(waiter) = self.waiting.remove(&key) else { return };
            let is_alone = waiter.wants_to_be_alone && room == 1;
            self.holders.insert(key, is_alone);
            // If the waiter is gone, its `SuspectTurn` is being dropped, and that frees the turn.
            _ = waiter.admit.send(is_alone);
        }
    }
}

impl Suspects {
    /// Waits for a turn. With `wants_to_be_alone`, a suspect that is the only one of its group also keeps later arrivals from joining it,
    /// so that a crash can be blamed on it.
    pub(crate) async fn take_turn(self: &Arc<Self>, crashes: u32, wants_to_be_alone: bool) -> SuspectTurn {
        let (admit, admitted) = oneshot::channel();
        let key = self.0.update(|turns| {
            turns.arrivals += 1;
            let key = Rank { crashes, arrival: turns.arrivals };
            turns.waiting.insert(key, Waiter { wants_to_be_alone, admit });
            let size = turns.sizes.entry(crashes).or_default();
            size.count += 1;
            size.peak = size.peak.max(size.count);
            turns.admit();
            key
        });
        // Created before the wait, so that the entry is removed if this future is dropped.
        let mut turn = SuspectTurn { suspects: self.clone(), key, is_alone: false };
        turn.is_alone = admitted.await.unwrap_or(false);
        turn
    }
}

impl SuspectTurn {
    /// Whether no other suspect begins until this turn ends.
    pub(crate) fn is_alone(&self) -> bool {
        self.is_alone
    }

    /// Waits until another suspect waits for a turn.
    pub(crate) async fn until_wanted(&self) {
        self.suspects.0.wait_for(|turns| !turns.waiting.is_empty()).await;
    }
}

impl Drop for SuspectTurn {
    fn drop(&mut self) {
        let crashes = self.key.crashes;
        self.suspects.0.update_quietly(|turns| {
            turns.waiting.remove(&self.key);
            turns.holders.remove(&self.key);
            if let Some(size) = turns.sizes.get_mut(&crashes)
                && size.count > 1
            {
                size.count -= 1;
            } else {
                turns.sizes.remove(&crashes);
            }
            turns.admit();
        });
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    type Waiting<'a> = Pin<Box<dyn Future<Output = SuspectTurn> + 'a>>;

    /// Removes the suspects that have got their turn from those that wait.
    fn admitted(waiting: &mut Vec<Waiting<'_>>) -> Vec<SuspectTurn> {
        let mut turns = Vec::new();
        for _ in 0..2 {
            waiting.retain_mut(|suspect| match suspect.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(turn) => {
                    turns.push(turn);
                    false
                }
                Poll::Pending => true,
            });
        }
        turns
    }

    #[test]
    fn a_quarter_of_those_with_the_fewest_crashes_has_a_turn_at_a_time() {
        let suspects = Arc::new(Suspects::default());
        let crashes = [[2; 12].as_slice(), &[4], &[3; 2]].concat();
        let mut waiting = Vec::<Waiting<'_>>::new();
        for count in crashes {
            waiting.push(Box::pin(suspects.take_turn(count, count > 2)));
        }
        let mut groups = Vec::new();
        while !waiting.is_empty() {
            let turns = admitted(&mut waiting);
            groups.push((turns[0].key.crashes, turns.len(), turns[0].is_alone()));
        }
        let expected = [[(2, 3, false); 4].as_slice(), &[(3, 1, true); 2], &[(4, 1, true)]].concat();
        assert_eq!(groups, expected);
        assert!(suspects.0.read(|turns| turns.sizes.is_empty() && turns.holders.is_empty()));
    }
}
