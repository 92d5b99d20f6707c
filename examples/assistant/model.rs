//! A stand-in for a language model: slow, paid for by the call, and streaming.

use std::sync::Arc;
use std::time::Duration;

#[derive(Clone)]
pub(crate) struct Model {
    /// How long a whole answer takes.
    pub(crate) answer_time: Duration,
    /// Gets the idempotency key of each call.
    pub(crate) bill: Arc<dyn Fn(&str) + Send + Sync>,
}

pub(crate) struct Tokens {
    rest: std::vec::IntoIter<String>,
    pause: Duration,
}

pub(crate) fn answer_to(prompt: &str) -> String {
    format!("You have asked \"{prompt}\". I have thought about it for a long time, and the answer is {}.", prompt.len())
}

impl Model {
    pub(crate) fn ask(&self, prompt: &str, idempotency_key: &str) -> Tokens {
        (self.bill)(idempotency_key);
        let tokens = Vec::from_iter(answer_to(prompt).split_inclusive(' ').map(str::to_owned));
        Tokens { pause: self.answer_time / tokens.len() as u32, rest: tokens.into_iter() }
    }
}

impl Tokens {
    pub(crate) async fn next(&mut self) -> Option<String> {
        let token = self.rest.next()?;
        tokio::time::sleep(self.pause).await;
        Some(token)
    }
}
