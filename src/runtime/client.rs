//! The client, which uses the children of a scope from outside the cluster, through one node at a time.

mod dialler;
mod handshake;
mod lookup;

use std::fmt;
use std::sync::Arc;

use super::api::node::unexpected;
use super::api::supervisor::Started;
use super::rpc::{Access, CALL_TIMEOUT, CallEach, Change, Changed, ChildRef, Gateway, List, Request};
use crate::config::Config;
use crate::config::key::Key;
use crate::error::{ClientError, ConnectError, SetKeyringError, SpecError};
use crate::proto::{Command, Reply, ScopeId};
use crate::spec::{ChildId, ChildSpec};
use crate::status::ChildInfo;

/// The maximum number of attempts at a listing. A listing starts over when the client switches to another node.
const LISTINGS_MAX: usize = 3;

/// A handle to call, start, terminate, list and watch the children of one scope from outside the cluster. Cheap to clone.
///
/// A client is not a member: it runs no children, listens on no port, and no node waits for it or monitors it. It keeps one TCP connection
/// to one of its seeds, which forwards its requests. If that node leaves, dies or is silent for 3 s, the client switches to another seed.
/// The connection closes when the client and all handles obtained from it are dropped.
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
        Ok(Client { gateway: dialler::connect(config, ScopeId::of(&scope)).await?, scope })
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

    /// Returns a handle whose calls start the child if there is none. See [`Supervisor::on_demand`](crate::Supervisor::on_demand). Each call
    /// carries the spec to this client's node, so keep the arguments small.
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
        let is_new = self.change(Change::Start(spec.id().clone(), spec.into())).await?;
        Ok(if is_new { Started::New } else { Started::Existing })
    }

    /// Replaces the spec of an existing child, like [`Supervisor::update_child`](crate::Supervisor::update_child).
    ///
    /// # Errors
    /// [`ClientError::NotFound`] if there is no such child. Any other [`ClientError`] is returned within 5 s.
    pub async fn update_child(&self, spec: ChildSpec) -> Result<(), ClientError> {
        self.change(Change::Update(spec.id().clone(), spec.into())).await.map(drop)
    }

    /// Terminates a child, like [`Supervisor::terminate_child`](crate::Supervisor::terminate_child).
    ///
    /// # Errors
    /// [`ClientError::NotFound`] if there is no such child, which includes the case that a node terminated it and left before it could
    /// reply. Any other [`ClientError`] is returned within 5 s.
    pub async fn terminate_child<I>(&self, id: I) -> Result<(), ClientError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        let id = id.try_into().map_err(SpecError::from);
        tokio::task::coop::consume_budget().await;
        self.change(Change::Terminate(id?)).await.map(drop)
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
        match self.gateway.ask(change, CALL_TIMEOUT).await? {
            Changed::Done { is_new } => Ok(is_new),
            Changed::AlreadyStarted(existing) => Err(ClientError::AlreadyStarted { existing }),
            Changed::NotFound => Err(ClientError::NotFound),
        }
    }

    fn access(&self) -> Access {
        self.gateway.access(ScopeId::of(&self.scope))
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("scope", &self.scope).finish_non_exhaustive()
    }
}
