//! Joining a scope: what this node can run there and how much of it.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{broadcast, watch};

use super::node::{Node, unexpected};
use super::supervisor::{EVENTS_KEPT, Supervisor};
use crate::error::JoinScopeError;
use crate::proto::{Reply, ScopeSetup};
use crate::runtime::child::context::{BoxError, Child, ChildContext};
use crate::runtime::child::kinds::{self, Runner};
use crate::runtime::observe::workers::{DeferredDrop, DeliveryQueue};
use crate::spec::{ChildSpec, Kind};
use crate::status::{Event, MemberInfo};

/// How a node is to take part in a scope; made by [`Node::scope`], ended by [`join`](Self::join).
#[must_use = "nothing happens until it is joined"]
pub struct ScopeBuilder {
    node: Node,
    setup: ScopeSetup,
    runners: BTreeMap<Kind, Runner>,
    error: Option<JoinScopeError>,
}

/// What the protocol loop needs to serve a scope.
pub(crate) struct ScopeParts {
    pub(crate) name: Arc<str>,
    /// With what users' closures have captured.
    pub(crate) runners: DeferredDrop<BTreeMap<Kind, Runner>>,
    pub(crate) events: broadcast::Sender<Event>,
    /// To the receivers of users, who may have the list borrowed.
    pub(crate) members: DeliveryQueue<Vec<MemberInfo>>,
}

impl ScopeBuilder {
    pub(crate) fn new(node: Node, name: String) -> Self {
        let setup = ScopeSetup {
            name,
            kinds: Vec::new(),
            weight: 100,
            labels: Vec::new(),
            version: String::new(),
            children: Vec::new(),
            members_min: 1,
        };
        ScopeBuilder { node, setup, runners: BTreeMap::new(), error: None }
    }

    /// Registers a typed kind: this node can run children of type `C`, also those that were started under one of its
    /// [former kinds](Child::FORMER_KINDS).
    pub fn kind<C: Child>(self) -> Self {
        self.register_typed::<C>(kinds::typed::<C>())
    }

    /// Registers a typed kind whose children need something of this process: a database pool, a client, settings.
    ///
    /// `equip` puts it into each child when its arguments have been read, before [`init`](Child::init). It is called on the
    /// child's own task. If it panics, that is a failed start. The field for it is marked `#[serde(skip)]`, so that it does not
    /// travel with the arguments. A closure for [`kind_fn`](Self::kind_fn) can capture the same things.
    ///
    /// # Example
    /// ```no_run
    /// # use haulout::{BoxError, Child, ChildContext};
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone)]
    /// # struct Pool;
    /// # impl Pool { async fn next_mail(&self, _: &str) -> Result<(), BoxError> { Ok(()) } }
    /// #[derive(Serialize, Deserialize)]
    /// struct Mailer {
    ///     queue: String,
    ///     #[serde(skip)]
    ///     pool: Option<Pool>, // of the node that runs it
    /// }
    ///
    /// impl Child for Mailer {
    ///     const KIND: &'static str = "mailer";
    ///
    ///     async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
    ///         let pool = self.pool.ok_or("register mailers by kind_with")?;
    ///         while !ctx.is_stopping() {
    ///             pool.next_mail(&self.queue).await?;
    ///         }
    ///         Ok(())
    ///     }
    /// }
    ///
    /// # async fn example(node: haulout::Node, pool: Pool) -> Result<(), haulout::JoinScopeError> {
    /// let scope = node.scope("mail").kind_with(move |mailer: &mut Mailer| mailer.pool = Some(pool.clone()));
    /// let supervisor = scope.join().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn kind_with<C: Child>(self, equip: impl Fn(&mut C) + Send + Sync + 'static) -> Self {
        let equip = Arc::new(equip);
        self.register_typed::<C>(kinds::equipped(move |child: &mut C| equip(child)))
    }

    /// Registers a kind by a closure, which gets the child's arguments as bytes: as they were given to
    /// [`ChildSpec::raw`](crate::ChildSpec::raw), or as [`Spec::args`](crate::Spec::args) has those of a typed child. The child runs
    /// from its first poll; it has no `init`.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(node: haulout::Node) -> Result<(), haulout::JoinScopeError> {
    /// let supervisor = node
    ///     .scope("mail")
    ///     .kind_fn("mailer", |ctx, args| async move {
    ///         println!("{} mails {} bytes", ctx.id(), args.len());
    ///         ctx.stopping().await;
    ///         Ok(())
    ///     })
    ///     .join()
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn kind_fn<F, Fut>(self, kind: impl AsRef<str>, run: F) -> Self
    where
        F: Fn(ChildContext, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.register(kind.as_ref(), kinds::closure(run))
    }

    fn register_typed<C: Child>(self, runner: Runner) -> Self {
        let former = C::FORMER_KINDS.iter();
        former.fold(self.register(C::KIND, runner.clone()), |scope, kind| scope.register(kind, runner.clone()))
    }

    fn register(mut self, kind: &str, runner: Runner) -> Self {
        match Kind::new(kind) {
            Err(error) => self.fail(error.into()),
            Ok(kind) if self.runners.contains_key(&kind) => {
                self.fail(JoinScopeError::DuplicateKind(kind.as_str().into()))
            }
            Ok(kind) => {
                self.setup.kinds.push(kind.clone());
                self.runners.insert(kind, runner);
            }
        }
        self
    }

    /// Keeps the first error for [`join`](Self::join), so that the calls can be chained.
    fn fail(&mut self, error: JoinScopeError) {
        self.error.get_or_insert(error);
    }

    /// Adds start-up children: they run for as long as a live node lists them. List the same ones on every node; each runs once.
    ///
    /// They follow a deploy. While nodes list different ones, what any of them lists runs, and a child that runs already stays as it
    /// is. Once all nodes that list any have listed the same ones for 3 s, what is not listed any more ends, and what is listed with
    /// other arguments or policies is replaced. If no node lists any, the last ones end after that time too. A rollback is a deploy
    /// like any other.
    ///
    /// Calls go first. What a user has terminated stays away until its entry in the list changes, and what a user has updated stays
    /// as it is. A [`Transient`](crate::Restart::Transient) child that is done is not begun again by a restart of nodes.
    ///
    /// While a node of haulout 0.1.0 is in the scope, a start-up child is started once, and nothing else of this happens.
    pub fn children(mut self, children: impl IntoIterator<Item = ChildSpec>) -> Self {
        self.setup.children.extend(children);
        self
    }

    /// Waits for so many members, this node included, before the first child of the scope is placed, so that those that start
    /// first do not run everything until the others have come. It counts only until then: whoever joins a scope that has begun
    /// takes part at once, and members that go later stop nothing. While some are missing, calls wait and
    /// [`Event::MembersMissing`] says how many. Give it alike on every node, and not above what you always start: 0 counts as
    /// 1. Default: 1.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(node: haulout::Node) -> Result<(), haulout::JoinScopeError> {
    /// let supervisor = node.scope("mail").members_min(3).join().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn members_min(mut self, members: usize) -> Self {
        self.setup.members_min = members;
        self
    }

    /// Sets this node's share of children relative to the weights of others, 1 to 65,535 (0 counts as
    /// 1). Default: 100.
    pub fn weight(mut self, weight: u16) -> Self {
        self.setup.weight = weight.max(1);
        self
    }

    /// Adds a label for the operator and for children that ask for it
    /// ([`ChildSpec::node_selector`](crate::ChildSpec::node_selector)), at most 16. Names that begin with `haulout:` are taken.
    pub fn label(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.setup.labels.push((key.into(), value.into()));
        self
    }

    /// Sets the version of the service: any text that changes with each deployment, as that of its package or image. Default: none.
    ///
    /// Listings show it. While nodes of several versions are in the scope, a new one [waits](crate::MemberInfo::waits_for_place), for 30 s
    /// at most, until an older one leaves, and takes over its children. So each child moves once in a deployment.
    pub fn version(mut self, version: impl Into<String>) -> Self {
        self.setup.version = version.into();
        self
    }

    /// Joins the scope. It resolves when this node takes part, which is before it has settled; calls wait for that.
    ///
    /// A node joins a scope for the rest of its life. Do not drop the future half-way: the scope may then be joined
    /// without a supervisor.
    ///
    /// # Errors
    /// [`JoinScopeError`]; nothing was changed.
    pub async fn join(self) -> Result<Supervisor, JoinScopeError> {
        let ScopeBuilder { node, setup, runners, error } = self;
        if let Some(error) = error {
            return Err(error);
        }
        let name = setup.name.clone();
        let (events, first_events) = broadcast::channel(EVENTS_KEPT);
        let (members, members_seen) = watch::channel(Vec::new());
        let members = Arc::new(members);
        let first_members = members.clone();
        let source = events.downgrade();
        let workers = node.workers();
        let parts = ScopeParts {
            name: name.as_str().into(),
            runners: workers.defer_drop(runners),
            events,
            members: workers.queue(move |infos| drop(members.send_replace(infos))),
        };
        let scope = match node.join(setup, parts).await? {
            Reply::Joined(result) => result?,
            other => return Err(unexpected(other).into()),
        };
        // Whoever looks now is to find this node in it, and its courier may be late.
        let infos = node.look(move |node| node.members(scope)).await?;
        first_members.send_if_modified(|known| {
            let is_first = known.is_empty();
            if is_first {
                *known = infos;
            }
            is_first
        });
        Ok(Supervisor::new(node, scope, name, first_events, source, members_seen))
    }
}

impl fmt::Debug for ScopeBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScopeBuilder").field("setup", &self.setup).finish_non_exhaustive()
    }
}
