//! Users behind a load balancer, who post and follow, and repeat what fails.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use haulout::BoxError;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::http::{self, Message};

/// Half of the posts go to the first four rooms. The others are idle now and then.
pub(crate) const ROOMS: usize = 150;
const WRITERS: usize = 8;
const FOLLOWED: usize = 2;
/// Longer than a call takes, so only a paused process causes it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

#[derive(Default)]
pub(crate) struct Records {
    /// The processes to which the load balancer sends requests.
    pub(crate) ready: Vec<SocketAddr>,
    pub(crate) errors: Vec<String>,
    pub(crate) acknowledged: Vec<(usize, Message)>,
    /// What the followers have seen, by room.
    pub(crate) followed: BTreeMap<usize, Vec<Message>>,
    turn: usize,
    is_over: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Users(Arc<Mutex<Records>>);

impl Users {
    pub(crate) fn records(&self) -> MutexGuard<'_, Records> {
        self.0.lock().unwrap()
    }

    /// Returns the writers, which end after [`stop`](Self::stop), and the followers, which don't.
    pub(crate) fn start(&self) -> (JoinSet<()>, JoinSet<()>) {
        let writers = (0..WRITERS).map(|writer| self.clone().write(writer));
        (writers.collect(), (0..FOLLOWED).map(|room| self.clone().follow(room)).collect())
    }

    pub(crate) fn stop(&self) {
        self.records().is_over = true;
    }

    async fn next_process(&self) -> SocketAddr {
        loop {
            let next = {
                let mut records = self.records();
                records.turn += 1;
                records.turn.checked_rem(records.ready.len()).map(|at| records.ready[at])
            };
            match next {
                Some(addr) => return addr,
                None => sleep(Duration::from_millis(20)).await,
            }
        }
    }

    async fn note_error(&self, error: BoxError) {
        self.records().errors.push(error.to_string());
        sleep(Duration::from_millis(50)).await;
    }

    async fn write(self, writer: usize) {
        for count in (0..5_000).take_while(|_| !self.records().is_over) {
            let room = if count % 2 == 0 { (writer + count / 2) % 4 } else { (writer * 19 + count * 7) % ROOMS };
            let key = format!("{writer}-{count}");
            loop {
                let posted = timeout(REQUEST_TIMEOUT, http::post(self.next_process().await, room, &key)).await;
                match posted.unwrap_or_else(|late| Err(late.into())) {
                    Ok(message) => break self.records().acknowledged.push((room, message)),
                    Err(error) => self.note_error(error).await,
                }
            }
            sleep(Duration::from_millis(60)).await;
        }
    }

    async fn follow(self, room: usize) {
        loop {
            if let Err(error) = self.follow_once(room).await {
                self.note_error(error).await;
            }
        }
    }

    async fn follow_once(&self, room: usize) -> Result<(), BoxError> {
        let after = self.records().followed.entry(room).or_default().last().map_or(0, |(number, _)| *number);
        let mut events = http::follow(self.next_process().await, room, after).await?;
        while let Some(message) = http::next_event(&mut events).await? {
            self.records().followed.entry(room).or_default().push(message);
        }
        Ok(())
    }
}
