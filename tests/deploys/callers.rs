//! Posts messages to all rooms in turn, and remembers what was acknowledged. No call is retried, and none may fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use haulout::ChildRef;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::room::{Post, ROOMS};
use crate::waiting::DEADLINE;

/// Each task has one call in flight. There are several, so that the load continues while some wait for a room that moves.
const TASKS: usize = 16;
/// With `TASKS`, up to 400 calls a second for each set of handles. Unoptimised nodes on two cores keep up with that.
const PAUSE: Duration = Duration::from_millis(40);
/// Ends a task after ten minutes at the earliest if nobody stops it.
const CALLS_PER_TASK_MAX: usize = 15_000;

pub(crate) struct Acknowledged {
    pub(crate) room: usize,
    pub(crate) position: usize,
    pub(crate) message: u64,
}

#[derive(Default)]
pub(crate) struct Callers {
    tasks: JoinSet<Vec<Acknowledged>>,
    messages: Arc<AtomicU64>,
    is_over: Arc<AtomicBool>,
}

impl Callers {
    /// Starts calling the rooms through these handles.
    pub(crate) fn start(&mut self, handle: impl Fn(usize) -> ChildRef) {
        for task in 0..TASKS {
            let rooms: Vec<_> = (task..ROOMS).step_by(TASKS).map(|room| (room, handle(room))).collect();
            let messages = self.messages.clone();
            let is_over = self.is_over.clone();
            self.tasks.spawn(async move {
                let mut acknowledged = Vec::new();
                let turns = rooms.iter().cycle().take(CALLS_PER_TASK_MAX);
                for (room, handle) in turns.take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    let message = messages.fetch_add(1, Ordering::Relaxed);
                    let reply = handle.call(Post { message }).within(DEADLINE).await;
                    let position = reply.unwrap_or_else(|error| panic!("room {room}: {error}"));
                    acknowledged.push(Acknowledged { room: *room, position, message });
                    sleep(PAUSE).await;
                }
                acknowledged
            });
        }
    }

    /// How many calls were begun.
    pub(crate) fn calls(&self) -> u64 {
        self.messages.load(Ordering::Relaxed)
    }

    pub(crate) async fn finish(self) -> Vec<Acknowledged> {
        self.is_over.store(true, Ordering::Relaxed);
        self.tasks.join_all().await.into_iter().flatten().collect()
    }
}
