//! The task that connects a client to a node whenever calls are waiting. It takes the place of the protocol loop.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use twox_hash::XxHash3_64;

use super::handshake::{Caller, Mismatch, Opened};
use crate::base::ordered::OrdSet;
use crate::config::key::{KEYS_MAX, Key};
use crate::config::{Config, ConfigError, Security};
use crate::error::causes::NoNode;
use crate::error::{ConnectError, SetKeyringError, StartNodeError};
use crate::proto::{Command, ConnId, InstanceId, Reply, ScopeId};
use crate::runtime::net::keyring;
use crate::runtime::rpc::{Dispatcher, Gateway, LoopRequest, Outage, Upgrade};
use crate::runtime::sync::{Watched, erased};
use crate::runtime::system::lookup;
use crate::runtime::system::random::random;

/// How long a node may take to accept a client.
const HANDSHAKE_MAX: Duration = Duration::from_secs(3);
/// How long an attempt runs before the next one starts in parallel.
pub(super) const HEAD_START: Duration = Duration::from_millis(200);
/// How many members an operator tries in one search.
const MEMBERS_TRIED_MAX: usize = 8;
/// The pause after all seeds have failed.
const PAUSE: Duration = Duration::from_millis(250);

struct Dialler {
    caller: Caller,
    seeds: Vec<String>,
    /// For an operator's client, the addresses to try after the seeds. Such a client needs a node that can answer an operator's requests.
    members: Option<watch::Receiver<Vec<SocketAddr>>>,
    dispatcher: Arc<Dispatcher>,
    outage: Arc<Watched<Outage>>,
    dialled: u64,
}

/// Opens the first connection of a client, and spawns the task that opens later ones. An operator passes the `members` that it knows.
pub(super) async fn connect(
    config: Config,
    scope: ScopeId,
    members: Option<Vec<SocketAddr>>,
) -> Result<Arc<Gateway>, ConnectError> {
    let Config { cluster, seeds, security, .. } = usable(config)?;
    let user = Handle::try_current().map_err(|_| StartNodeError::NoRuntime)?;
    let instance = InstanceId::new(u64::from_be_bytes(random()?));

    let (to_loop, requests) = mpsc::unbounded_channel();
    let outage = Arc::<Watched<Outage>>::default();
    let dispatcher = Dispatcher::of_client(user.clone(), to_loop.downgrade());
    let caller = Caller { cluster, scope, security, instance };
    let is_operator = members.is_some();
    let (learn, members) = watch::channel(members.unwrap_or_default());
    let members = is_operator.then_some(members);
    let mut dialler =
        Dialler { caller, seeds, members, dispatcher: dispatcher.clone(), outage: outage.clone(), dialled: 0 };

    dispatcher.with(|calls, _| calls.dialling(Dispatcher::GATEWAY));
    dialler.dial().await.map_err(ConnectError::NoNode)?;
    user.spawn(erased(dialler.run(requests)));
    Ok(Gateway::new(dispatcher, outage, learn, to_loop))
}

/// Validates the settings that a client uses, and loads its keys.
pub(super) fn usable(Config { cluster, seeds, security, .. }: Config) -> Result<Config, StartNodeError> {
    let mut config = Config { cluster, seeds, security, ..Config::default() };
    config.check()?;
    if config.seeds.is_empty() {
        let reason = "seeds is empty: give a client host:port of at least one node";
        return Err(ConfigError { reasons: vec![reason.into()] }.into());
    }
    keyring::load(&mut config.security)?;
    Ok(config)
}

/// One step of the search for a node.
enum Step {
    Resolved(Vec<SocketAddr>),
    Opened(Box<Opened>),
}

impl Dialler {
    async fn run(mut self, mut requests: mpsc::UnboundedReceiver<LoopRequest>) {
        while let Some(request) = requests.recv().await {
            match request {
                LoopRequest::Dial(host) => {
                    let outage = self.dial().await.err();
                    if self.outage.read(|known| known.why != outage) {
                        self.outage.update(|known| known.why = outage.clone());
                    }
                    if outage.is_some() {
                        sleep(PAUSE).await;
                        self.dispatcher.unreachable(host);
                    }
                }
                LoopRequest::Command { command, reply, .. } => {
                    let Command::SetKeyring { keys } = *command else { continue };
                    // Fails only if the caller is gone.
                    let _ = reply.send(Reply::KeyringSet(self.set_keyring(keys)));
                }
                _ => {}
            }
        }
        self.dispatcher.finish().await;
    }

    fn set_keyring(&mut self, ring: Vec<Key>) -> Result<(), SetKeyringError> {
        let Security::Keyring { keys, .. } = &mut self.caller.security else { return Err(SetKeyringError::Plaintext) };
        if !(1..=KEYS_MAX).contains(&ring.len()) {
            return Err(SetKeyringError::KeyCount { count: ring.len() });
        }
        *keys = ring;
        Ok(())
    }

    async fn dial(&mut self) -> Result<(), Arc<str>> {
        self.dialled += 1;
        let Opened { stream, rest, ciphers, .. } = self.search().await?;
        let upgrade = Upgrade::new(Dispatcher::GATEWAY, ciphers, Some(self.caller.scope));
        upgrade.complete(ConnId(self.dialled), stream, rest, &self.dispatcher);
        Ok(())
    }

    /// Tries the addresses of the seeds until one accepts the client. If none does, returns the error of each.
    async fn search(&self) -> Result<Opened, Arc<str>> {
        let mut seeds = self.shuffled(self.seeds.clone());
        let mut addrs = Vec::new();
        let mut steps = JoinSet::new();
        let mut errors = SeedErrors::default();
        let mut members = self.shuffled(self.known_members());
        members.truncate(MEMBERS_TRIED_MAX);

        loop {
            let next_addr = match addrs.pop() {
                None if seeds.is_empty() => members.pop(),
                addr => addr,
            };
            if let Some(addr) = next_addr {
                let opening = open(self.caller.clone(), addr);
                steps.spawn(async { Ok(Step::Opened(Box::new(opening.await?))) });
            } else if let Some(seed) = seeds.pop() {
                steps.spawn(resolve(seed));
            }

            let Ok(step) = timeout(HEAD_START, steps.join_next()).await else { continue };
            let Some(Ok(step)) = step else { return Err(errors.describe()) };
            match step {
                Ok(Step::Resolved(found)) => addrs.extend(self.shuffled(found)),
                Ok(Step::Opened(opened)) => return Ok(*opened),
                Err(error) => errors.add(error),
            }
        }
    }

    fn known_members(&self) -> Vec<SocketAddr> {
        match &self.members {
            Some(members) => members.borrow().clone(),
            None => Vec::new(),
        }
    }

    /// Shuffles differently for each client and search, so that clients spread over the nodes.
    fn shuffled<T: ToString>(&self, mut all: Vec<T>) -> Vec<T> {
        let seed = self.caller.instance.get() ^ self.dialled;
        all.sort_by_cached_key(|one| XxHash3_64::oneshot_with_seed(seed, one.to_string().as_bytes()));
        all
    }
}

impl Drop for Dialler {
    fn drop(&mut self) {
        self.outage.update(|outage| outage.is_final = true);
    }
}

/// Why one seed or address has not accepted the client.
pub(super) struct SeedError {
    text: String,
    is_mismatch: bool,
}

impl SeedError {
    pub(super) fn new(seed: impl Display, why: impl Display) -> Self {
        SeedError { text: format!("{seed}: {why}"), is_mismatch: false }
    }
}

/// The errors of all seeds that were tried.
#[derive(Default)]
pub(super) struct SeedErrors {
    texts: OrdSet<String>,
    has_mismatch: bool,
}

impl SeedErrors {
    pub(super) fn add(&mut self, error: SeedError) {
        self.texts.insert(error.text);
        self.has_mismatch |= error.is_mismatch;
    }

    /// Returns the text of a [`ConnectError::NoNode`].
    pub(super) fn describe(self) -> Arc<str> {
        let cause = if self.has_mismatch { NoNode::Mismatch } else { NoNode::Unavailable };
        cause.encode(Vec::from_iter(self.texts).join("; ")).into()
    }
}

async fn resolve(seed: String) -> Result<Step, SeedError> {
    lookup::resolve_in_time(&seed).await.map(Step::Resolved).map_err(|why| SeedError::new(&seed, why))
}

pub(super) async fn open(caller: Caller, addr: SocketAddr) -> Result<Opened, SeedError> {
    match timeout(HANDSHAKE_MAX, caller.open(addr)).await {
        Ok(Ok(opened)) => Ok(opened),
        Ok(Err(why)) => Err(SeedError { is_mismatch: why.is::<Mismatch>(), ..SeedError::new(addr, why) }),
        Err(_) => Err(SeedError::new(addr, format_args!("it has not answered within {HANDSHAKE_MAX:?}"))),
    }
}
