//! Answers that all browsers share, so that the cluster and the store are asked as often for a hundred as for one.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

/// How many different questions are remembered: more than a team has open at once.
const QUESTIONS_MAX: usize = 32;

/// An answer, and until when it is reused.
type Slot<T> = Arc<Mutex<Option<(Instant, T)>>>;

/// A cache that evicts the least recently used question.
pub(crate) struct Shared<K, T>(Mutex<VecDeque<(K, Slot<T>)>>);

impl<K, T> Default for Shared<K, T> {
    fn default() -> Self {
        Shared(Mutex::default())
    }
}

impl<K: PartialEq, T: Clone> Shared<K, T> {
    /// Returns a recent answer, waits for the caller that is already asking, or else asks.
    pub(crate) async fn answer(&self, question: K, fresh_for: Duration, ask: impl Future<Output = T>) -> T {
        let slot = self.slot(question).await;
        let mut slot = slot.lock().await;
        if let Some((until, answer)) = &*slot
            && Instant::now() < *until
        {
            return answer.clone();
        }
        let answer = ask.await;
        *slot = Some((Instant::now() + fresh_for, answer.clone()));
        answer
    }

    pub(crate) async fn clear(&self) {
        self.0.lock().await.clear();
    }

    async fn slot(&self, question: K) -> Slot<T> {
        let mut slots = self.0.lock().await;
        let known = match slots.iter().position(|(asked, _)| *asked == question) {
            Some(at) => slots.remove(at),
            None => None,
        };
        let slot = known.map(|(_, slot)| slot).unwrap_or_default();
        slots.push_front((question, slot.clone()));
        slots.truncate(QUESTIONS_MAX);
        slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_answer_is_shared_until_it_expires_or_is_evicted() {
        let shared = Shared::default();
        let ask = |question, seconds, answer| {
            shared.answer(question, Duration::from_secs(seconds), async move {
                tokio::task::yield_now().await;
                answer
            })
        };
        assert_eq!(tokio::join!(ask(0, 3_600, 'a'), ask(0, 3_600, 'b'), ask(1, 0, 'c')), ('a', 'a', 'c'));
        for question in 1..=QUESTIONS_MAX {
            assert_eq!(ask(question, 0, 'd').await, 'd');
        }
        assert_eq!(ask(0, 0, 'e').await, 'e');
    }
}
