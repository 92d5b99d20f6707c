//! The client, which uses the children of a scope from outside the cluster, through one node at a time.

mod dialler;
mod handshake;
mod stored_nodes;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use super::admin::Admin;
use super::api::singletons;
use super::api::supervisor::Started;
use super::rpc::{
    Access, CALL_TIMEOUT, CallEach, Change, ChangeBy, Changed, ChildRef, Delete, DeleteWithKeys, Gateway, List,
    Request, unexpected,
};
use crate::base::ordered::OrdMap;
use crate::config::Config;
use crate::config::key::Key;
use crate::error::causes::NoNode;
use crate::error::{AdminError, CallError, ClientError, ConnectError, SetKeyringError, SpecError};
use crate::proto::{Command, Reply, ScopeId};
use crate::runtime::api::stop_command::StopCommand;
use crate::spec::{ChildId, ChildSpec};
use crate::status::{ChildInfo, MemberInfo, NotRunning};

/// The maximum number of attempts at a listing. A listing starts over when the client switches to another node.
const LISTINGS_MAX: usize = 3;

/// A handle to call, start, terminate, list and watch the children of one scope from outside the cluster. Cheap to clone.
///
/// A client is not a member: it runs no children, listens on no port, and no node waits for it or monitors it. It keeps one TCP connection
/// to one of its seeds, which forwards its requests. If that node leaves, dies or is silent for 3 s, the client switches to another seed.
/// The connection closes when the client and all handles obtained from it are dropped.
///
/// # Limits
/// - A node accepts half of `limits.streams_max` clients, so 512 by default. A further client tries the next seed.
/// - A client can have 1,024 pending requests or 16 MiB for one child, and 8,192 requests or 128 MiB for all children. Further callers
///   wait, and get `Undelivered::InboxFull` at their timeout.
/// - A client can have 16,384 concurrent watches, commands and listings, and 65,536 streams. Further ones are refused.
/// - While a client has 32 MiB of unread replies, its requests wait. At 64 MiB, the node also withdraws the requests that no child has
///   taken, and the client resends them. At 288 MiB of queued stream items, the node closes the connection.
/// - The node drops a client whose host has not answered for 10 s. On Linux, the node also drops a client that has replies waiting and
///   reads nothing for 10 s.
/// - While no seed accepts the client, calls fail with `NoNode` at their timeout, and watches fail with `NoNode` after 5 s.
///
/// # Example
/// ```no_run
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Deposit { amount: u64 }
/// # impl haulout::Request for Deposit { const NAME: &'static str = "deposit"; type Reply = u64; }
/// # async fn example() -> Result<(), haulout::BoxError> {
/// use haulout::{ChildSpec, Client, Config};
///
/// let config = Config { seeds: vec!["127.0.0.1:7946".into()], ..Config::default() };
/// let bank = Client::connect(config, "bank").await?;
/// bank.start_child(ChildSpec::raw("account-7", "account", "")?).await?;
/// let balance = bank.child("account-7").call(Deposit { amount: 5 }).await?;
/// for child in bank.which_children().await? {
///     bank.terminate_child(child.id).await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client {
    gateway: Arc<Gateway>,
    scope: Arc<str>,
    /// The name of the operator, if this is one.
    operator: Option<Arc<str>>,
}

impl Client {
    /// Connects to a seed that has settled in this scope.
    ///
    /// The client uses only `cluster`, `seeds` and `security`, so it can share the nodes' configuration. Its tasks run on the tokio runtime
    /// from which this is called.
    ///
    /// # Errors
    /// [`ConnectError`] after every seed was tried once. The attempts overlap: a seed that does not respond takes 3 s, and a name that does
    /// not resolve takes up to 6 s.
    pub async fn connect(config: Config, scope: impl AsRef<str>) -> Result<Client, ConnectError> {
        let scope: Arc<str> = scope.as_ref().into();
        let gateway = dialler::connect(config, ScopeId::of(&scope), None).await?;
        Ok(Client { gateway, scope, operator: None })
    }

    /// Like [`connect`](Self::connect), for a tool of [operators](crate::admin).
    ///
    /// Its node [logs](crate::manual::operating#who-changed-what) each of its changes, calls and sends with `name`, such as `ana@laptop`.
    /// That costs another round trip for each. Nothing checks the name. It only connects to nodes that are new
    /// enough for the operators' methods. If no seed accepts it, it tries other members, so the seeds need not have joined the scope.
    ///
    /// # Errors
    /// As for [`connect`](Self::connect).
    pub async fn connect_as_operator(
        config: Config,
        scope: impl AsRef<str>,
        name: &str,
    ) -> Result<Client, ConnectError> {
        let scope: Arc<str> = scope.as_ref().into();
        let connect = |members| dialler::connect(config.clone(), ScopeId::of(&scope), Some(members));
        let gateway = match connect(Vec::new()).await {
            Err(ConnectError::NoNode(why)) => {
                let mut scopes = discover(config.clone()).await.map_err(|_| ConnectError::NoNode(why))?;
                let names = scopes.keys().map(|name| &**name).collect::<Vec<_>>().join(", ");
                let unknown =
                    || ConnectError::NoNode(NoNode::UnknownScope.encode(format!("{scope}, only {names}")).into());
                let members = scopes.remove(&scope).ok_or_else(unknown)?;
                connect(members).await?
            }
            gateway => gateway?,
        };
        gateway.set_operator(name.into(), scope.clone());
        Ok(Client { gateway, scope, operator: Some(name.into()) })
    }

    /// Returns the names of the cluster's scopes, sorted. It asks a seed, and through it every other node. A scope is missing if none of
    /// its members answers within a second.
    ///
    /// # Errors
    /// As for [`connect`](Self::connect).
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(config: haulout::Config) -> Result<(), haulout::BoxError> {
    /// for scope in haulout::Client::scopes(config.clone()).await? {
    ///     let client = haulout::Client::connect_as_operator(config.clone(), &scope, "health check").await?;
    ///     println!("{scope} has {} problems", client.status().await?.problems().len());
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn scopes(config: Config) -> Result<Vec<String>, ConnectError> {
        Ok(discover(config).await?.into_keys().map(|name| name.to_string()).collect())
    }

    /// Returns the name of the scope.
    pub fn scope(&self) -> &str {
        &self.scope
    }

    /// Returns the live members of the scope, sorted by name, as known to the connected node.
    ///
    /// # Errors
    /// [`AdminError`] if that node does not answer.
    pub async fn members(&self) -> Result<Vec<MemberInfo>, AdminError> {
        self.admin().members().await
    }

    /// Returns why a child is not running, or `None` if it is. [`explain`](Self::explain) says more.
    ///
    /// # Errors
    /// [`AdminError::NotFound`] if there is no such child, and those of [`members`](Self::members).
    pub async fn why_not_running<I>(&self, id: I) -> Result<Option<NotRunning>, AdminError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        Ok(self.explain(id).await?.not_running)
    }

    /// Returns a handle for calling and watching a child, like [`Supervisor::child`](crate::Supervisor::child).
    ///
    /// A call takes one more hop than a call from a node, unless the child runs on the node to which the client is connected.
    pub fn child<I>(&self, id: I) -> ChildRef
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        self.access().child(id)
    }

    /// Has the rows of a list listed now, like [`Supervisor::refresh_rows`](crate::Supervisor::refresh_rows). So a web server that edits
    /// the table need not join the scope.
    ///
    /// # Errors
    /// Those of `Supervisor::refresh_rows`, and [`NoNode`](crate::Undelivered::NoNode) if no node is up. It is safe to repeat.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(client: haulout::Client) -> Result<(), haulout::CallError> {
    /// client.refresh_rows("feeds").await?;
    /// # Ok(()) }
    /// ```
    pub fn refresh_rows(&self, name: &str) -> StopCommand<(), CallError> {
        singletons::refresh(self.admin(), name, self.child(name))
    }

    /// Returns a handle whose calls start the child if there is none. See [`Supervisor::on_demand`](crate::Supervisor::on_demand). Each
    /// call carries the spec to this client's node, so keep the arguments small.
    pub fn on_demand(&self, spec: ChildSpec) -> ChildRef {
        self.access().on_demand(spec)
    }

    /// Sends the same request to many children, like [`Supervisor::call_each`](crate::Supervisor::call_each).
    ///
    /// # Errors
    /// The same as [`which_children`](Self::which_children), in which case no child was called.
    pub fn call_each<R: Request>(&self, request: R) -> CallEach<R, ClientError> {
        let client = self.clone();
        CallEach::new(self.access(), &request, Box::pin(async move { client.which_children().await }))
    }

    /// Starts a child, like [`Supervisor::start_child`](crate::Supervisor::start_child).
    ///
    /// Resolves when two nodes have stored the spec, or one if the scope has no other. Calls to the child wait until it is running, and a
    /// [watch](ChildRef::watch) reports when it is.
    ///
    /// # Errors
    /// [`ClientError::AlreadyStarted`] if the id exists with a different spec. Any other [`ClientError`] is returned within 5 s.
    pub async fn start_child(&self, spec: ChildSpec) -> Result<Started, ClientError> {
        let is_new = self.change(Change::Start(spec.id().clone(), spec.desired())).await?;
        Ok(if is_new { Started::New } else { Started::Existing })
    }

    /// Replaces the spec of an existing child, like [`Supervisor::update_child`](crate::Supervisor::update_child).
    ///
    /// # Errors
    /// [`ClientError::NotFound`] if there is no such child. Any other [`ClientError`] is returned within 5 s.
    pub fn update_child(&self, spec: ChildSpec) -> StopCommand<(), ClientError> {
        let client = self.clone();
        StopCommand::for_child(self.admin(), &Ok(spec.id().clone()), async move {
            client.change(Change::Update(spec.id().clone(), spec.desired())).await.map(drop)
        })
    }

    /// Terminates a child, like [`Supervisor::terminate_child`](crate::Supervisor::terminate_child).
    ///
    /// # Errors
    /// [`ClientError::NotFound`] if there is no such child, which includes the case that a node terminated it and left before it could
    /// reply. Any other [`ClientError`] is returned within 5 s.
    pub fn terminate_child<I>(&self, id: I) -> StopCommand<(), ClientError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        let id = id.try_into().map_err(SpecError::from);
        let client = self.clone();
        let command = StopCommand::for_child(self.admin(), &id.clone(), async move {
            tokio::task::coop::consume_budget().await;
            client.change(Change::Terminate(id?)).await.map(drop)
        });
        command.unless_gone(|error| if error == ClientError::NotFound { Ok(()) } else { Err(error) })
    }

    /// Terminates a child and deletes its saved state, like [`Supervisor::delete_child`](crate::Supervisor::delete_child).
    ///
    /// # Errors
    /// [`ClientError::Refused`] if nothing was changed. After any
    /// other [`ClientError`] the state may still be there, so call this again. Errors are returned within 20 s.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(client: haulout::Client) -> Result<(), haulout::ClientError> {
    /// client.delete_child("cart/42").await?;
    /// # Ok(()) }
    /// ```
    pub fn delete_child<I>(&self, id: I) -> StopCommand<(), ClientError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        self.delete(id.try_into().map_err(SpecError::from), false)
    }

    /// Deletes an actor with its idempotency keys, like [`Supervisor::delete_child_with_keys`](crate::Supervisor::delete_child_with_keys).
    ///
    /// # Errors
    /// [`ClientError::Refused`] if nothing was changed. After any
    /// other [`ClientError`] the state and the keys may still be there, so call this again. Errors are returned within 20 s.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(client: haulout::Client) -> Result<(), haulout::ClientError> {
    /// client.delete_child_with_keys("customer/42").await?;
    /// # Ok(()) }
    /// ```
    pub fn delete_child_with_keys<I>(&self, id: I) -> StopCommand<(), ClientError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        self.delete(id.try_into().map_err(SpecError::from), true)
    }

    fn delete(&self, id: Result<ChildId, SpecError>, with_keys: bool) -> StopCommand<(), ClientError> {
        // Each step of the delete has the time of a command.
        let timeout = 4 * CALL_TIMEOUT;
        let client = self.clone();
        StopCommand::for_child(self.admin(), &id.clone(), async move {
            tokio::task::coop::consume_budget().await;
            let id = id?;
            let delete = Delete { id: id.clone(), by: client.operator.clone() };
            let access = client.access();
            if with_keys {
                return access
                    .record("delete with keys", id, client.gateway.ask(DeleteWithKeys(delete), timeout))
                    .await
                    .map(drop);
            }
            access.record("delete", id, client.gateway.ask(delete, timeout)).await.map(drop)
        })
    }

    /// Lists all children of the scope as known to the connected node, sorted by id. Costs one round trip per 512 children.
    ///
    /// # Errors
    /// [`ClientError`] if one of these round trips is not answered within 5 s.
    pub async fn which_children(&self) -> Result<Vec<ChildInfo>, ClientError> {
        'anew: for _ in 0..LISTINGS_MAX {
            let mut listed = self.gateway.ask(List { end: None }, CALL_TIMEOUT).await?;
            while listed.next.is_some() {
                let more = self.gateway.ask(List { end: listed.next }, CALL_TIMEOUT).await?;
                if more.by != listed.by || more.next >= listed.next {
                    continue 'anew;
                }
                listed.children.extend(more.children);
                listed.next = more.next;
            }
            return Ok(ChildInfo::sorted(listed.children));
        }
        Err(ClientError::Unanswered)
    }

    /// Replaces the keyring for connections that are opened from now on.
    ///
    /// During a key rotation, perform the steps of [`Node::set_keyring`](crate::Node::set_keyring) on clients together with the nodes. A
    /// node closes a client's connection when it removes the key that the connection uses.
    ///
    /// # Errors
    /// [`SetKeyringError`]. The previous keyring stays in use.
    pub async fn set_keyring(&self, keys: Vec<Key>) -> Result<(), SetKeyringError> {
        match self.access().dispatcher.command(Command::SetKeyring { keys }, None).await? {
            Reply::KeyringSet(result) => result,
            other => Err(unexpected(other).into()),
        }
    }

    /// Sends a command. Returns whether it changed anything.
    async fn change(&self, change: Change) -> Result<bool, ClientError> {
        let (action, id) = match &change {
            Change::Start(id, _) => ("start", id.clone()),
            Change::Update(id, _) => ("update", id.clone()),
            Change::Terminate(id) => ("terminate", id.clone()),
        };
        self.access().record(action, id, self.ask_for_change(change)).await
    }

    async fn ask_for_change(&self, change: Change) -> Result<bool, ClientError> {
        let changed = match self.operator.clone() {
            Some(by) => self.gateway.ask(ChangeBy { change, by }, CALL_TIMEOUT).await?,
            None => self.gateway.ask(change, CALL_TIMEOUT).await?,
        };
        match changed {
            Changed::Done { is_new } => Ok(is_new),
            Changed::AlreadyStarted(existing) => {
                Err(ClientError::AlreadyStarted { existing: Box::new(existing.shown()) })
            }
            Changed::NotFound => Err(ClientError::NotFound),
        }
    }

    fn access(&self) -> Access {
        self.gateway.access(ScopeId::of(&self.scope))
    }

    pub(super) fn admin(&self) -> Admin {
        let by = self.operator.clone().unwrap_or_else(|| "a client".into());
        Admin { access: self.access(), home: None, by: Some(by) }
    }
}

impl ConnectError {
    /// Whether a seed has refused the client because their keys or cluster names differ. That seed will refuse a retry too.
    pub fn is_mismatch(&self) -> bool {
        matches!(self, ConnectError::NoNode(why) if NoNode::decode(why) == NoNode::Mismatch)
    }

    /// Whether [`Client::connect_as_operator`] has reached the cluster, and found no node that has joined the scope.
    pub fn is_unknown_scope(&self) -> bool {
        matches!(self, ConnectError::NoNode(why) if NoNode::decode(why) == NoNode::UnknownScope)
    }
}

/// Returns the scopes of a cluster, each with the addresses of its members.
async fn discover(config: Config) -> Result<OrdMap<Arc<str>, Vec<SocketAddr>>, ConnectError> {
    let gateway = dialler::connect(config, ScopeId::none(), Some(Vec::new())).await?;
    let admin = Admin { access: gateway.access(ScopeId::none()), home: None, by: None };
    admin.scopes().await.map_err(|error| ConnectError::NoNode(error.to_string().into()))
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("scope", &self.scope).finish_non_exhaustive()
    }
}
