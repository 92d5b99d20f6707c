//! A node runs the errands of one client, each on a task of its own that ends with the stream.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::client_requests::{self, Change, Changed, List, Listed, Watch};
use super::exchange::Exchange;
use super::request::{self, Request};
use crate::error::{StartError, TerminateError, Unavailable, UpdateError};
use crate::proto::rpc::{self, Answer, CallNo, Ended, Question, RunMark, Target};
use crate::proto::{Command, ConnId, Node, Page, Reply, ScopeId};
use crate::runtime::api::node::unexpected;
use crate::runtime::api::supervisor::PEEKED_MAX;
use crate::spec::{ChildId, ChildSpec, Spec};
use crate::status::Which;

/// Errands that one client may have under way. Most are watches, which take about a kilobyte each.
const ERRANDS_MAX: usize = 16_384;
/// How often an errand checks whether the replies of its client are still backed up.
const CHOKED_PAUSE: Duration = Duration::from_millis(50);

/// See the module.
pub(super) struct Reception {
    exchange: Arc<Exchange>,
    conn: ConnId,
    scope: ScopeId,
    drains: watch::Receiver<bool>,
    tasks: JoinSet<CallNo>,
    under_way: BTreeMap<CallNo, AbortHandle>,
}

/// Why an errand has no reply.
enum Failure {
    /// This node leaves, and another one is to be asked.
    Unavailable,
    Ended(Ended),
}

impl From<Unavailable> for Failure {
    fn from(_: Unavailable) -> Self {
        Failure::Unavailable
    }
}

fn refused(why: impl Display) -> Failure {
    Failure::Ended(Ended::Refused(why.to_string()))
}

impl Reception {
    pub(super) fn new(exchange: Arc<Exchange>, conn: ConnId, scope: ScopeId, drains: watch::Receiver<bool>) -> Self {
        Reception { exchange, conn, scope, drains, tasks: JoinSet::new(), under_way: BTreeMap::new() }
    }

    /// Takes the errands out of what the client has asked.
    pub(super) fn take_errands(&mut self, questions: &mut Vec<Question>) {
        while let Some(ended) = self.tasks.try_join_next() {
            ended.into_iter().for_each(|call| drop(self.under_way.remove(&call)));
        }
        let (scope, exchange, conn) = (client_requests::scope(), self.exchange.clone(), self.conn);
        let is_taken = |question: &mut Question| match question {
            Question::Ask { to, .. } => to.scope() == scope && exchange.with(|calls, _| calls.admit_errand(conn)),
            // Answered as for any child, so that a request which was returned is sent again.
            Question::Again { .. } => false,
            other => other.target().is_some_and(|to| to.scope() == scope),
        };
        for question in questions.extract_if(.., is_taken) {
            match question {
                Question::Ask { call, request, .. } => self.begin(call, request),
                Question::GiveUp { call, .. } => {
                    if let Some(task) = self.under_way.remove(&call) {
                        task.abort();
                        tell(&exchange, conn, call, Err(Failure::Ended(Ended::Dropped)));
                    }
                }
                // An errand begins at once, so it is too late to withdraw it.
                _ => {}
            }
        }
    }

    fn begin(&mut self, call: CallNo, errand: rpc::Request) {
        let (exchange, conn, scope) = (self.exchange.clone(), self.conn, self.scope);
        let drains = self.drains.clone();
        if self.under_way.len() >= ERRANDS_MAX {
            let why =
                format!("a client may have {ERRANDS_MAX} watches, changes and listings under way: make fewer at once");
            return tell(&exchange, conn, call, Err(refused(why)));
        }
        let task = self.tasks.spawn(async move {
            while exchange.with(|calls, _| calls.is_choked(conn)) {
                tokio::time::sleep(CHOKED_PAUSE).await;
            }
            tell(&exchange, conn, call, run(&exchange, scope, errand, drains).await);
            call
        });
        self.under_way.insert(call, task).iter().for_each(AbortHandle::abort);
    }
}

fn tell(exchange: &Arc<Exchange>, conn: ConnId, call: CallNo, result: Result<Bytes, Failure>) {
    exchange.with(|calls, now| {
        let mut say = |answer| calls.answer(now, conn, answer);
        match result {
            Ok(body) => say(Answer::Replied { call, run: RunMark::NONE, body }),
            Err(Failure::Ended(how)) => say(Answer::Ended { call, how }),
            Err(Failure::Unavailable) => Answer::ask_elsewhere(call).into_iter().for_each(say),
        }
    });
}

async fn run(
    exchange: &Exchange,
    scope: ScopeId,
    errand: rpc::Request,
    mut drains: watch::Receiver<bool>,
) -> Result<Bytes, Failure> {
    let name = errand.name.clone();
    let written = match std::str::from_utf8(name.as_bytes()) {
        Ok(Change::NAME) => request::write(&change(exchange, scope, read(errand)?).await?),
        Ok(List::NAME) => request::write(&list(exchange, scope, read(errand)?).await?),
        Ok(Watch::NAME) => {
            let Watch { id, known } = read(errand)?;
            let to = Target::new(scope, id);
            let status = tokio::select! {
                status = exchange.watch(&to, known) => status?,
                // A watch has no end to wait for.
                _ = drains.wait_for(|drains| *drains) => return Err(Failure::Unavailable),
            };
            request::write(&status)
        }
        _ => return Err(refused("it does not know what is asked: deploy a later haulout there")),
    };
    written.map_err(refused)
}

fn read<R: Request>(errand: rpc::Request) -> Result<R, Failure> {
    /// The largest spec fits with room to spare.
    const ERRAND_BYTES_MAX: usize = 2 * crate::ARGS_BYTES_MAX;
    if errand.body.len() > ERRAND_BYTES_MAX {
        return Err(refused(format_args!("what a client asks of a node has {ERRAND_BYTES_MAX} bytes at most")));
    }
    request::read(&errand.body).map_err(|why| Failure::Ended(Ended::Unreadable(why)))
}

/// Checks a spec as one that is made here.
fn checked(id: ChildId, spec: Spec) -> Result<ChildSpec, Failure> {
    let checked = ChildSpec::from_parts(&id, spec).map_err(refused)?;
    Ok(ChildSpec::of_desired(id, checked.spec()))
}

async fn change(exchange: &Exchange, scope: ScopeId, change: Change) -> Result<Changed, Failure> {
    let command = match change {
        // A client outlives its node, and so should what it was told.
        Change::Start(id, spec) => Command::Start { scope, spec: checked(id, spec.into())?, replicated: 1 },
        Change::Update(id, spec) => Command::Update { scope, spec: checked(id, spec.into())?, replicated: 0 },
        Change::Terminate(id) => Command::Terminate { scope, id, replicated: 0 },
    };
    match exchange.command(command, None).await? {
        Reply::Started(Ok(is_new)) | Reply::Updated(Ok(is_new)) => Ok(Changed::Done { is_new }),
        Reply::Terminated(Ok(())) => Ok(Changed::Done { is_new: true }),
        Reply::Started(Err(StartError::AlreadyStarted { existing })) => Ok(Changed::AlreadyStarted(existing)),
        Reply::Updated(Err(UpdateError::NotFound)) | Reply::Terminated(Err(TerminateError::NotFound)) => {
            Ok(Changed::NotFound)
        }
        Reply::Started(Err(StartError::Unavailable(why))) => Err(why.into()),
        Reply::Started(Err(error)) => Err(refused(error)),
        Reply::Updated(Err(error)) => Err(refused(error)),
        Reply::Terminated(Err(error)) => Err(refused(error)),
        other => Err(unexpected(other).into()),
    }
}

async fn list(exchange: &Exchange, scope: ScopeId, List { end }: List) -> Result<Listed, Failure> {
    let page = move |node: &Node| {
        let Page { children, next } = node.page(scope, Which::Global, end, PEEKED_MAX)?;
        Some(Listed { by: node.identity().instance, children, next })
    };
    exchange.read(page).await.flatten().ok_or(Failure::Unavailable)
}
