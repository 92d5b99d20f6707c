//! What actors need of their node beyond the public interface: their options in specs, their stored tasks, and the scan for those (K7).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::warn;

use super::node::Node;
use crate::config::LEAVE_TIMEOUT_DEFAULT;
use crate::error::{BoxError, SpecError};
use crate::logging::target;
use crate::proto::base::ordered::OrdSet;
use crate::proto::{Command, InstanceId, Reply, ScopeId};
use crate::runtime::child::context::ChildContext;
use crate::runtime::child::kinds::is_actor_of;
use crate::runtime::rpc::{Access, Dispatcher, Request};
use crate::runtime::store::PendingMessages;
use crate::runtime::store::task_rows::StoredTask;
use crate::runtime::sync::erased;
use crate::spec::{ChildId, ChildSpec, Kind, Spec};
use crate::status::MemberInfo;

/// The interval at which the members are compared, and the wait after a scan that has failed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The mean time between two scans of a whole cluster in which nothing happens.
const SCAN_INTERVAL: Duration = Duration::from_secs(60);
/// How many members scan when another has gone. More than one, because some may not know the tasks.
const SCANNERS_MAX: usize = 3;
/// How many actors one scan starts at a time.
const STARTS_MAX: usize = 64;
/// How long Kubernetes lets a pod terminate by default.
const POD_GRACE: Duration = Duration::from_secs(30);

/// Starts an actor, and does nothing else.
#[derive(Serialize, Deserialize)]
pub(crate) struct StartActor {}

impl Request for StartActor {
    const NAME: &'static str = "haulout:start";
    type Reply = ();
}

/// A kind of actor that has tasks.
pub(crate) struct TaskKind {
    pub(crate) kind: Kind,
    /// The name and the grace period of each type of task.
    pub(crate) types: Vec<(&'static str, Duration)>,
    pub(crate) spec: fn(&[u8]) -> Result<ChildSpec, SpecError>,
}

impl TaskKind {
    /// Lets the node's leave wait for these tasks, and scans for them until the node is gone.
    pub(super) fn begin(self, node: &Node, scope: ScopeId, members: watch::Receiver<Vec<MemberInfo>>) {
        let dispatcher = node.dispatcher();
        for &(task_type, grace) in &self.types {
            dispatcher.tasks.add_grace(grace);
            warn_of_conflicts(task_type, grace, node.leave_timeout());
        }
        let scanner = Scanner { tasks: self, access: Access::of_node(dispatcher, scope), me: node.instance() };
        dispatcher.user.spawn(erased(scanner.run(members)));
    }
}

fn warn_of_conflicts(task_type: &str, grace: Duration, leave_timeout: Duration) {
    let (grace_secs, leave_secs) = (grace.as_secs(), leave_timeout.as_secs());
    let is_default = leave_timeout == LEAVE_TIMEOUT_DEFAULT;
    if !is_default && leave_timeout <= grace {
        warn!(
            target: target::SCOPE, task_type, grace_secs, leave_secs,
            "leave_timeout ends before the grace period of a task, so a deploy may repeat it; raise leave_timeout"
        );
    } else if is_default && grace + leave_timeout > POD_GRACE && std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() {
        warn!(
            target: target::SCOPE, task_type, grace_secs,
            "a leave may wait for a task for longer than a pod gets by default; raise terminationGracePeriodSeconds, and set leave_timeout"
        );
    }
}

async fn messages_of(dispatcher: &Dispatcher, scope: ScopeId) -> Result<PendingMessages, BoxError> {
    Ok(dispatcher.in_loop(move |access| access.messages(scope)).await?.ok_or("the scope has no store")?)
}

/// Starts the actors that have tasks and no record. Those that have one start by themselves, also after a crash or a full stop.
struct Scanner {
    tasks: TaskKind,
    access: Access,
    me: InstanceId,
}

impl Scanner {
    async fn run(self, members: watch::Receiver<Vec<MemberInfo>>) {
        let Access { dispatcher, scope, .. } = &self.access;
        let (mut known, mut waited, mut is_ready, mut is_due) = (Vec::new(), Duration::ZERO, false, true);
        while members.has_changed().is_ok() {
            is_ready = is_ready
                || matches!(dispatcher.command(Command::AwaitReady { scope: *scope }, None).await, Ok(Reply::Ready));
            let has_kind = |member: &&MemberInfo| member.kinds.contains(&self.tasks.kind);
            let current = Vec::from_iter(members.borrow().iter().filter(has_kind).map(|member| member.instance));
            let is_scanner = current.iter().filter(|other| **other < self.me).count() < SCANNERS_MAX;
            is_due |= is_scanner && known.iter().any(|member| !current.contains(member));
            is_due |= waited >= SCAN_INTERVAL * current.len().max(1) as u32;
            known = current;
            if is_ready && is_due {
                (is_due, waited) = (self.scan().await.is_err(), Duration::ZERO);
            }
            let pause = if is_due { RETRY_PAUSE } else { CHECK_INTERVAL };
            dispatcher.timers.sleep(pause).await;
            waited += pause;
        }
    }

    /// An actor that fails to start is left to the next scan.
    async fn scan(&self) -> Result<(), BoxError> {
        let (Access { dispatcher, scope, .. }, TaskKind { kind, types, spec }) = (&self.access, &self.tasks);
        let (scope, messages, mut starts, mut after) =
            (*scope, messages_of(dispatcher, *scope).await?, JoinSet::new(), None);
        loop {
            let (tasks, next) = messages.task_owners(after).await?;
            let is_known = |task_type: &str| types.iter().any(|(name, _)| *name == task_type);
            let own = tasks.into_iter().filter(|(id, task_type)| is_actor_of(kind, id) && is_known(task_type));
            let ids: OrdSet<ChildId> = own.map(|(id, _)| id).collect();
            let missing = dispatcher
                .read(move |node| Vec::from_iter(ids.iter().filter(|id| node.spec(scope, id).is_none()).cloned()));
            for id in missing.await? {
                if starts.len() >= STARTS_MAX {
                    starts.join_next().await;
                }
                let start = self.access.clone().on_demand(spec(id.as_bytes())?).send(StartActor {});
                starts.spawn(erased(async move { drop(start.await) }));
            }
            after = next;
            if after.is_none() {
                starts.join_all().await;
                return Ok(());
            }
        }
    }
}

impl ChildContext {
    /// Returns the tasks of this actor that are in the store. After a load, only this run can change them.
    pub(crate) async fn stored_tasks(&self) -> Result<BTreeMap<Arc<str>, StoredTask>, BoxError> {
        Ok(messages_of(self.dispatcher(), self.scope_id()).await?.tasks_of(self.id()).await?)
    }

    /// Updates this child to a spec with options, if it was started with `plain` by a node that lacks its kind. Returns whether it has.
    pub(crate) async fn adopt_options(&self, plain: &Spec, with_options: &Spec) -> Result<bool, BoxError> {
        let (scope, id) = (self.scope_id(), self.id().clone());
        let own = self.dispatcher().read(move |node| node.spec(scope, &id)).await?;
        if own.is_none_or(|own| !own.is_same(plain)) {
            return Ok(false);
        }
        let spec = ChildSpec::of_desired(self.id().clone(), with_options);
        match self.dispatcher().command(Command::Update { scope, spec, replicated: 0 }, None).await? {
            Reply::Updated(result) => Ok(result?),
            _ => Ok(false),
        }
    }
}
