//! The event queue. Events come in order of time, and events at the same time in the order in which they were pushed.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use haulout::proto::Time;

/// A priority queue of events, ordered by time and then by insertion.
#[derive(Debug)]
pub struct Queue<T> {
    /// The heap holds only small entries, so sifting never moves the events themselves.
    heap: BinaryHeap<Reverse<Entry>>,
    places: Vec<Option<T>>,
    free: Vec<u32>,
    planned: u64,
}

/// Ordered by its fields. `order` is unique, so `place` never breaks a tie.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    at: Time,
    order: u64,
    place: u32,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Queue { heap: BinaryHeap::new(), places: Vec::new(), free: Vec::new(), planned: 0 }
    }
}

impl<T> Queue<T> {
    /// Schedules an event.
    ///
    /// # Panics
    /// If more than 2^32 events are scheduled at once.
    pub fn push(&mut self, at: Time, what: T) {
        self.planned += 1;
        let place = match self.free.pop() {
            Some(place) => {
                self.places[place as usize] = Some(what);
                place
            }
            None => {
                self.places.push(Some(what));
                u32::try_from(self.places.len() - 1).expect("fewer than 2^32 events are scheduled")
            }
        };
        self.heap.push(Reverse(Entry { at, order: self.planned, place }));
    }

    /// Returns the time of the next event.
    pub fn next_at(&self) -> Option<Time> {
        self.heap.peek().map(|Reverse(entry)| entry.at)
    }

    /// Removes and returns the next event.
    pub fn pop(&mut self) -> Option<(Time, T)> {
        let Reverse(entry) = self.heap.pop()?;
        self.free.push(entry.place);
        self.places[entry.place as usize].take().map(|what| (entry.at, what))
    }

    /// Returns the number of scheduled events.
    pub fn len(&self) -> usize {
        self.heap.len()
    }

    /// Whether the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.heap.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_and_then_by_insertion() {
        let mut queue = Queue::default();
        for (at, what) in [(5, 'c'), (1, 'a'), (5, 'd'), (3, 'b'), (5, 'e')] {
            queue.push(Time::from_nanos(at), what);
        }
        assert_eq!((queue.len(), queue.next_at()), (5, Some(Time::from_nanos(1))));
        let order: String = std::iter::from_fn(|| queue.pop().map(|(_, what)| what)).collect();
        assert_eq!(order, "abcde");
        assert!(queue.is_empty());
    }
}
