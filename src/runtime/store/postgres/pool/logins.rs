//! The logins that are under way, and the pause after one has failed.
//!
//! Without a pause, every waiting request would start another login at a server that refuses them. With a long one, a lease would end
//! although the server is back. So the pause doubles, up to a limit that depends on what the refusal costs the server. The error is kept,
//! so that requests can fail with the cause instead of a timeout.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::{AbortHandle, Id, JoinSet};
use tokio::time::{Instant, timeout};

use super::Outcome;
use super::queues::Lane;
use crate::base::backoff::Backoff;
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::connect::{Connection, Connector, Current, Plan, Progress, may_pass_soon};
use crate::runtime::store::postgres::install::{Schema, install};

/// How long creating or checking the schema may take, with the wait for other nodes that do the same.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause after a failed login. It doubles with each further failure.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest pause while the server is down, which costs it nothing. A lease may depend on noticing soon that it is back.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The longest pause while the server refuses logins, each of which costs it a process and a log line.
const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(2);

/// The limit that replaces [`REFUSED_PAUSE_MAX`] if the URL has several hosts, another of which may be promoted meanwhile.
const SEVERAL_HOSTS_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A login that the server has not answered for this long gets a further attempt. After an outage of 4 s, a lease of 10 s has 2 s left.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

/// The pause after the server has refused a further connection for the checks for messages. A limit on connections seldom changes soon.
const CHECKS_PAUSE: Duration = Duration::from_secs(30);

pub(super) struct Logins {
    connector: Connector,
    under_way: Vec<UnderWay>,
    /// The error of the last login, if it has failed, and the length of the pause after it.
    failure: Option<(StoreError, Duration)>,
    next_at: Instant,
    /// When the checks for messages may log in again. Their failures pause no other login.
    next_for_checks_at: Instant,
}

/// What a login is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    Requests(Lane),
    Inspection,
    /// Nothing is committed, and another server may have been promoted.
    Search,
}

struct UnderWay {
    task: AbortHandle,
    reason: Reason,
    began: Instant,
    progress: Arc<Progress>,
}

/// A login that is about to begin.
pub(super) struct Login {
    pub(super) reason: Reason,
    pub(super) current: Option<Current>,
    /// `None` if the schema has to be installed.
    pub(super) schema: Option<Arc<Schema>>,
    /// A connection to close first, whose place in the budget the login takes.
    pub(super) replaces: Option<Connection>,
}

impl Logins {
    pub(super) fn new(connector: Connector, now: Instant) -> Logins {
        Logins { connector, under_way: Vec::new(), failure: None, next_at: now, next_for_checks_at: now }
    }

    /// Logs in and installs the schema, with one attempt at each address.
    pub(super) fn once(&self) -> impl Future<Output = Result<(Arc<Connection>, Arc<Schema>)>> + use<> {
        log_in(self.connector.clone(), Arc::default(), Plan::default(), None)
    }

    pub(super) fn start(&mut self, tasks: &mut JoinSet<Outcome>, login: Login, now: Instant) {
        let Login { reason, current, schema, replaces } = login;
        let progress = Arc::<Progress>::default();
        let plan = Plan { repeat_after: Some(REPEAT_AFTER), current, is_search: reason == Reason::Search };
        let login = log_in(self.connector.clone(), progress.clone(), plan, schema);
        let task = tasks.spawn(async {
            if let Some(connection) = replaces {
                connection.close().await;
            }
            Outcome::LoggedIn(login.await)
        });
        self.under_way.push(UnderWay { task, reason, began: now, progress });
    }

    /// Returns what the task's login was for, or `None` if the task is not a login.
    pub(super) fn note_end(&mut self, task: Id, error: Option<&StoreError>, now: Instant) -> Option<Reason> {
        let at = self.under_way.iter().position(|login| login.task.id() == task)?;
        let login = self.under_way.swap_remove(at);
        if login.reason == Reason::Requests(Lane::Checks) {
            if error.is_some() {
                self.next_for_checks_at = now + CHECKS_PAUSE;
            }
        } else if let Some(error) = error {
            let last = self.failure.as_ref().map_or(Duration::ZERO, |(_, pause)| *pause);
            let pause = Backoff { min: PAUSE_MIN, max: self.pause_max(error) }.after(last);
            self.failure = Some((error.clone(), pause));
            self.next_at = now + pause;
        } else {
            self.failure = None;
            self.next_at = now;
            self.next_for_checks_at = now;
        }
        Some(login.reason)
    }

    /// Ends the logins that are under way. Requests that still need a connection begin new ones.
    pub(super) fn abort_all(&mut self) {
        for login in self.under_way.drain(..) {
            login.task.abort();
        }
    }

    fn pause_max(&self, error: &StoreError) -> Duration {
        if may_pass_soon(error) {
            PAUSE_MAX
        } else if self.connector.has_several_hosts() {
            SEVERAL_HOSTS_PAUSE_MAX
        } else {
            REFUSED_PAUSE_MAX
        }
    }

    /// Returns what each host has said to a login that hangs, or why the one before it has failed.
    pub(super) fn obstacle(&self, now: Instant) -> Option<StoreError> {
        // No request waits for a search, so one explains nothing unless logins are failing. None waits for the login of checks either.
        let explains = |login: &&UnderWay| match login.reason {
            Reason::Search => self.failure.is_some(),
            reason => reason != Reason::Requests(Lane::Checks),
        };
        let mut waiting = self.under_way.iter().filter(explains);
        let oldest = waiting.clone().min_by_key(|login| login.began)?;
        if waiting.any(|login| login.progress.is_answered()) {
            None
        } else if now >= oldest.began + REPEAT_AFTER {
            Some(oldest.progress.error("no answer"))
        } else {
            self.failure.as_ref().map(|(error, _)| error.clone())
        }
    }

    pub(super) fn count(&self) -> usize {
        self.under_way.len()
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        now >= self.next_at
    }

    /// Whether the checks for messages may log in. They don't while another login is under way, or in the pause after one has failed.
    pub(super) fn allows_checks(&self, now: Instant) -> bool {
        self.under_way.is_empty() && self.is_due(now) && now >= self.next_for_checks_at
    }

    /// Returns when the pause after a failed login ends, and that login's error.
    pub(super) fn pause(&self, now: Instant) -> Option<(Instant, StoreError)> {
        let (error, _) = self.failure.as_ref()?;
        if self.is_due(now) { None } else { Some((self.next_at, error.clone())) }
    }

    /// Whether this lane, or any with `None`, is logging in.
    pub(super) fn is_under_way(&self, lane: Option<Lane>) -> bool {
        self.of(lane).next().is_some()
    }

    /// Whether the server has also answered that login.
    pub(super) fn is_answered(&self, lane: Option<Lane>) -> bool {
        self.of(lane).any(|login| login.progress.is_answered())
    }

    fn of(&self, lane: Option<Lane>) -> impl Iterator<Item = &UnderWay> {
        self.under_way.iter().filter(move |login| lane.is_none_or(|lane| login.reason == Reason::Requests(lane)))
    }
}

/// Logs in, and installs the schema unless it is known.
async fn log_in(
    connector: Connector,
    progress: Arc<Progress>,
    plan: Plan,
    schema: Option<Arc<Schema>>,
) -> Result<(Arc<Connection>, Arc<Schema>)> {
    let connection = Arc::new(connector.connect(progress, plan).await?);
    if let Some(schema) = schema {
        return Ok((connection, schema));
    }
    let installing = install(&connection.client, connector.schema(), connector.opening(), connector.findings());
    let installed = timeout(INSTALL_TIMEOUT, installing).await;
    let schema = connection.confirm(installed.unwrap_or(Err(StoreError::Timeout)))?;
    Ok((connection, Arc::new(schema)))
}
