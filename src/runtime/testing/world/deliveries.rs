//! The attempts at durable messages: their lines in the report, and those that the test makes fail.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::process::Process;
use super::rng::Rng;
use crate::proto::store::messages::MessageId;
use crate::runtime::sync::lock;
use crate::spec::ChildId;

/// The error of such an attempt.
pub(crate) const INJECTED: &str = "the test has failed this delivery";
/// Random faults spare later attempts, so that the backoffs end within the recovery from chaos.
const FAILED_ATTEMPTS_MAX: u32 = 2;

pub(crate) struct Deliveries {
    /// The receivers and requests whose next attempt fails.
    pub(crate) armed: Mutex<Vec<(ChildId, String)>>,
    /// One in this many attempts fails, or none if it is 0.
    pub(crate) odds: Mutex<u64>,
    /// The request of each message, and whether a child has had it.
    seen: Mutex<BTreeMap<MessageId, (String, bool)>>,
    rng: Rng,
}

impl Deliveries {
    pub(super) fn new(seed: u64) -> Self {
        Deliveries {
            armed: Mutex::default(),
            odds: Mutex::default(),
            seen: Mutex::default(),
            rng: Rng::new(seed, "deliveries"),
        }
    }

    /// Records an attempt, and returns its error if it has to fail.
    pub(super) fn attempt(
        &self,
        by: &Process,
        to: &ChildId,
        request: &str,
        id: MessageId,
        attempt: u32,
    ) -> Option<&'static str> {
        let mut armed = lock(&self.armed);
        let at = armed.iter().position(|(child, name)| child == to && name == request);
        let odds = *lock(&self.odds);
        let fails = if let Some(at) = at {
            armed.remove(at);
            true
        } else if odds > 0 && attempt <= FAILED_ATTEMPTS_MAX {
            self.rng.within(0..odds) == 0
        } else {
            false
        };

        let mut seen = lock(&self.seen);
        let (_, was_handled) = seen.entry(id).or_insert_with(|| (request.into(), false));
        let again = if *was_handled { " again" } else { "" };
        *was_handled |= !fails;
        let what =
            if fails { format!("is not given {request}, by a fault") } else { format!("handles {request}{again}") };
        by.world.journal.event(&by.name, Some(to), format_args!("{to} {what} (message {id}, attempt {attempt})"));
        fails.then_some(INJECTED)
    }

    /// Returns the name of a message's request in brackets, if it has had an attempt.
    pub(super) fn request_of(&self, id: MessageId) -> String {
        lock(&self.seen).get(&id).map(|(request, _)| format!(" ({request})")).unwrap_or_default()
    }
}
