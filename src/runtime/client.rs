//! A client: uses the children of a scope from outside its cluster, through one node at a time.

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

/// How often a listing begins anew because the client has gone to another node.
const LISTINGS_MAX: usize = 3;

/// Calls, starts, terminates, lists and watches the children of one scope from outside its cluster. Cheap to clone.
///
/// It is no member: it runs nothing, listens on no port, and nobody waits for it or misses it. It keeps one TCP stream to one of its seeds,
/// which passes everything on. When that node leaves, dies or is silent for 3 s, the client goes to another seed. The stream is closed when
/// the client and all handles from it are dropped.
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
    /// Connects to a seed that has settled in this scope. Of the configuration it uses `cluster`, `seeds` and `security`, so that of
    /// the nodes will do. Its tasks run on the tokio runtime on which this is called.
    ///
    /// # Errors
    /// [`ConnectError`] when every seed was tried once; one that is silent takes 3 s and a name that does not resolve up to 6 s, beside
    /// the others.
    pub async fn connect(config: Config, scope: impl AsRef<str>) -> Result<Client, ConnectError> {
        let scope: Arc<str> = scope.as_ref().into();
        Ok(Client { gateway: dialler::connect(config, ScopeId::of(&scope)).await?, scope })
    }

    /// A handle to call and watch a child by, as [`Supervisor::child`](crate::Supervisor::child). A call takes one hop more than that of a
    /// node, unless the child runs on the node of the client.
    pub fn child<I>(&self, id: I) -> ChildRef
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        self.access().child(id)
    }

    /// Makes one request of many children, as [`Supervisor::call_each`](crate::Supervisor::call_each).
    ///
    /// # Errors
    /// As for [`which_children`](Self::which_children); no child was asked then.
    pub fn call_each<R: Request>(&self, request: R) -> CallEach<R, ClientError> {
        let client = self.clone();
        CallEach::new(self.access(), &request, Box::pin(async move { client.which_children().await }))
    }

    /// Starts a child, as [`Supervisor::start_child`](crate::Supervisor::start_child). It resolves when two nodes have it, or the only one.
    /// Calls wait until it runs, and a [watch](ChildRef::watch) tells when it does.
    ///
    /// # Errors
    /// [`ClientError::AlreadyStarted`] if the id is live with another spec; any other [`ClientError`] within 5 s.
    pub async fn start_child(&self, spec: ChildSpec) -> Result<Started, ClientError> {
        let is_new = self.change(Change::Start(spec.id().clone(), spec.into())).await?;
        Ok(if is_new { Started::New } else { Started::Existing })
    }

    /// Replaces the spec of a live child, as [`Supervisor::update_child`](crate::Supervisor::update_child).
    ///
    /// # Errors
    /// [`ClientError::NotFound`] if there is no such child; any other [`ClientError`] within 5 s.
    pub async fn update_child(&self, spec: ChildSpec) -> Result<(), ClientError> {
        self.change(Change::Update(spec.id().clone(), spec.into())).await.map(drop)
    }

    /// Terminates a child, as [`Supervisor::terminate_child`](crate::Supervisor::terminate_child).
    ///
    /// # Errors
    /// [`ClientError::NotFound`] if there is no such child, also if a node has terminated it and left before it could say so; any other
    /// [`ClientError`] within 5 s.
    pub async fn terminate_child<I>(&self, id: I) -> Result<(), ClientError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        let id = id.try_into().map_err(SpecError::from);
        tokio::task::coop::consume_budget().await;
        self.change(Change::Terminate(id?)).await.map(drop)
    }

    /// Lists all children of the scope as the node of the client knows them, ordered by id. Costs a round trip for each 512 of them.
    ///
    /// # Errors
    /// [`ClientError`] if one of these is not answered within 5 s.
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

    /// Replaces the keyring for the streams that are opened from now on. A client goes through the steps of
    /// [`Node::set_keyring`](crate::Node::set_keyring) together with the nodes, which close its stream when they drop its key.
    ///
    /// # Errors
    /// [`SetKeyringError`]; the old ring stays.
    pub async fn set_keyring(&self, keys: Vec<Key>) -> Result<(), SetKeyringError> {
        match self.access().dispatcher.command(Command::SetKeyring { keys }, None).await? {
            Reply::KeyringSet(result) => result,
            other => Err(unexpected(other).into()),
        }
    }

    /// Says whether anything was changed.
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
