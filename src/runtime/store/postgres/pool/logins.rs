//! The logins that are under way, and the pause after one has failed.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::{Id, JoinSet};
use tokio::time::{Instant, timeout};

use super::Outcome;
use super::queues::Lane;
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::connect::{Connection, Connector, Sockets};
use crate::runtime::store::postgres::install::{Schema, install};

/// How long creating or checking the schema may take, with the wait for other nodes that do the same.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause after a failed login. It doubles with each further failure.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest pause while the server is down, which costs it nothing. A lease may depend on noticing soon that it is back.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The longest pause while the server refuses logins, each of which costs it a process and a log line.
const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(2);

/// A login that the server has not answered for this long gets a further attempt. After an outage of 4 s, a lease of 10 s has 2 s left.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

pub(super) struct Logins {
    connector: Connector,
    under_way: Vec<UnderWay>,
    /// The error of the last login, if it has failed, and the length of the pause after it.
    failure: Option<(StoreError, Duration)>,
    next_at: Instant,
}

struct UnderWay {
    task: Id,
    /// `None` if it is for an inspection.
    lane: Option<Lane>,
    sockets: Arc<Sockets>,
}

impl Logins {
    pub(super) fn new(connector: Connector, now: Instant) -> Logins {
        Logins { connector, under_way: Vec::new(), failure: None, next_at: now }
    }

    pub(super) fn once(&self) -> impl Future<Output = Result<(Arc<Connection>, Arc<Schema>)>> + use<> {
        log_in(self.connector.clone(), Arc::default(), None, None)
    }

    pub(super) fn start(&mut self, tasks: &mut JoinSet<Outcome>, lane: Option<Lane>, schema: Option<Arc<Schema>>) {
        let sockets = Arc::<Sockets>::default();
        let login = log_in(self.connector.clone(), sockets.clone(), Some(REPEAT_AFTER), schema);
        let task = tasks.spawn(async { Outcome::LoggedIn(login.await) }).id();
        self.under_way.push(UnderWay { task, lane, sockets });
    }

    /// Returns what the task's login was for, or `None` if the task is not a login.
    pub(super) fn note_end(&mut self, task: Id, error: Option<&StoreError>, now: Instant) -> Option<Option<Lane>> {
        let login = self.under_way.swap_remove(self.under_way.iter().position(|login| login.task == task)?);
        let doubled = self.failure.as_ref().map_or(PAUSE_MIN, |(_, pause)| *pause * 2);
        self.failure = error.map(|error| {
            let is_down = matches!(error, StoreError::Unreachable(_) | StoreError::ReadOnly(_));
            (error.clone(), doubled.min(if is_down { PAUSE_MAX } else { REFUSED_PAUSE_MAX }))
        });
        self.next_at = now + self.failure.as_ref().map_or(Duration::ZERO, |(_, pause)| *pause);
        Some(login.lane)
    }

    pub(super) fn count(&self) -> usize {
        self.under_way.len()
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        now >= self.next_at
    }

    /// Returns when the pause after a failed login ends, and that login's error.
    pub(super) fn pause(&self, now: Instant) -> Option<(Instant, StoreError)> {
        self.failure.as_ref().filter(|_| !self.is_due(now)).map(|(error, _)| (self.next_at, error.clone()))
    }

    /// Whether this lane, or any with `None`, is logging in.
    pub(super) fn is_under_way(&self, lane: Option<Lane>) -> bool {
        self.of(lane).next().is_some()
    }

    /// Whether the server has also answered that login.
    pub(super) fn is_answered(&self, lane: Option<Lane>) -> bool {
        self.of(lane).any(|login| login.sockets.is_answered())
    }

    fn of(&self, lane: Option<Lane>) -> impl Iterator<Item = &UnderWay> {
        self.under_way.iter().filter(move |login| lane.is_none() || login.lane == lane)
    }
}

/// Logs in, and installs the schema unless it is known.
async fn log_in(
    connector: Connector,
    sockets: Arc<Sockets>,
    repeat_after: Option<Duration>,
    schema: Option<Arc<Schema>>,
) -> Result<(Arc<Connection>, Arc<Schema>)> {
    let connection = Arc::new(connector.connect(sockets, repeat_after).await?);
    if let Some(schema) = schema {
        return Ok((connection, schema));
    }
    let installed =
        timeout(INSTALL_TIMEOUT, install(&connection.client, connector.schema(), connector.opening())).await;
    let schema = connection.confirm(installed.unwrap_or(Err(StoreError::Timeout)))?;
    Ok((connection, Arc::new(schema)))
}
