//! One process of the measured cluster, and the requests that it serves.
//!
//! `calls --released` sends these requests as JSON to a build of a released version, so existing names must not change.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use haulout::proto::crdt::ChildKey;
use haulout::{BoxError, Child, ChildContext, ChildSpec, ChildState, Config, Key, Node, Security, Supervisor, Which};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::calls::{self, CallStats, Echo, Load, Visitor};
use crate::stats::quantile;
use crate::{clock, process};

/// The number of concurrent commands when many children are started or terminated.
const CALLERS: usize = 64;

/// How often a node that waits for all children polls its record count, which is cheap to read.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long all children may take to start: slightly less than the timeout for the answer.
const START_TIMEOUT: Duration = Duration::from_secs(280);

/// A request to a node, sent as one line.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Start one child that reports its id in `FirstLines`, and answer when it runs.
    StartOne { id: String },
    /// Start children `prefix-0`, `prefix-1`, ...; answer when all are accepted.
    Start { prefix: String, count: usize },
    /// Start `count` children that hand over `bytes` bytes when they move.
    StartStateful { count: usize, bytes: usize },
    /// Return the downtimes of the children that arrived with state.
    Downtimes,
    /// Apply the set `prefix/0`, `prefix/1`, ..., which is empty if `count` is 0.
    Apply { prefix: String, revision: u64, count: usize },
    /// Terminate the children of `Start`.
    Terminate { prefix: String, count: usize },
    /// Answer when this node lists exactly `count` children, all running.
    AwaitListed { count: usize },
    /// Report the children that have begun to run on this node since the previous request.
    FirstLines,
    /// Time many listings and lookups.
    TimeQueries,
    /// Start `count` echo children, and answer when all can be called.
    StartEchoes { count: usize },
    /// Serve a bare echo.
    ServeBare,
    /// Call children, or a bare echo.
    Calls(Load),
    /// Call a slow child at so many times its capacity.
    Overload(u32),
    /// Call the echo children in the background until the process exits.
    CallForever { echoes: usize, callers: usize },
    /// Return how many background calls were answered.
    CallsAnswered,
    /// Return the resources that this process has used so far.
    Usage,
    /// Return the number of settled members.
    Members,
    /// Return this node's instance id.
    Instance,
    /// Return all counters of the node.
    Counters,
}

/// An answer from a node, sent as one line.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Ready,
    /// The time of the (first) call to the library.
    Called {
        at: u64,
    },
    /// The time at which the listing was complete.
    Listed {
        at: u64,
    },
    /// How many children began to run, when the last one did, and the ids and times of those started by `StartOne`.
    FirstLines {
        count: usize,
        last: u64,
        named: Vec<(String, u64)>,
    },
    QueryTimes(QueryTimes),
    Downtimes(Vec<u64>),
    Bare(SocketAddr),
    Calls(CallStats),
    Overload(calls::OverloadStats),
    CallsAnswered(u64),
    Usage(Usage),
    Members(usize),
    Instance(u64),
    Counters(BTreeMap<String, u64>),
    Failed(String),
}

/// Median query times, and their floors.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct QueryTimes {
    pub(crate) listing_nanos: u64,
    /// The floor of a listing: copying and sorting the ids.
    pub(crate) copy_nanos: u64,
    pub(crate) whereis_nanos: u64,
    /// The floor of `whereis`: one map lookup.
    pub(crate) look_up_nanos: u64,
}

/// What a process has used since it started.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Usage {
    pub(crate) at: u64,
    pub(crate) cpu_nanos: u64,
    /// Datagrams and frames sent. Without loss, the nodes together receive as many as they send.
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
    pub(crate) resident_bytes: u64,
    /// Children that are running in this process.
    pub(crate) children: usize,
}

/// A child that does nothing but run.
#[derive(Serialize, Deserialize)]
struct Idle {
    /// Whether to record the child's id with its start time. Other children are only counted, which uses no memory.
    named: bool,
}

static NAMED: Mutex<Vec<(String, u64)>> = Mutex::new(Vec::new());
static FIRST_LINES: AtomicUsize = AtomicUsize::new(0);
static LAST_FIRST_LINE: AtomicU64 = AtomicU64::new(0);
static ALIVE: AtomicUsize = AtomicUsize::new(0);

impl Child for Idle {
    const KIND: &'static str = "idle";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let now = clock::now();
        ALIVE.fetch_add(1, Ordering::Relaxed);
        let _alive = Alive;
        if self.named {
            NAMED.lock().unwrap_or_else(PoisonError::into_inner).push((ctx.id().to_string(), now));
        }
        LAST_FIRST_LINE.fetch_max(now, Ordering::SeqCst);
        // Incremented last, so that a reader that sees the count also sees the time.
        FIRST_LINES.fetch_add(1, Ordering::SeqCst);
        ctx.stopping().await;
        Ok(())
    }
}

/// A child that hands over a payload and the time at which it stopped.
#[derive(Serialize, Deserialize)]
struct Stateful {
    bytes: usize,
}

static DOWNTIMES: Mutex<Vec<u64>> = Mutex::new(Vec::new());

impl Child for Stateful {
    const KIND: &'static str = "carrier";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let now = clock::now();
        if let Some((ended, payload)) = ctx.inherited::<(u64, String)>()? {
            assert_eq!(payload.len(), self.bytes);
            DOWNTIMES.lock().unwrap_or_else(PoisonError::into_inner).push(now.saturating_sub(ended));
        }
        ctx.stopping().await;
        ctx.hand_over(&(clock::now(), "7".repeat(self.bytes)))?;
        Ok(())
    }
}

struct Alive;

impl Drop for Alive {
    fn drop(&mut self) {
        ALIVE.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The command line of a node.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct NodeOptions {
    #[arg(long)]
    bind: SocketAddr,
    #[arg(long)]
    seed: Vec<String>,
    /// Register no child kinds, and therefore run no children.
    #[arg(long)]
    bystander: bool,
    /// Encrypt traffic with this key.
    #[arg(long)]
    key: Option<Key>,
}

/// Serves until stdin is closed.
pub(crate) async fn run(options: NodeOptions) -> Result<(), BoxError> {
    let keyring = |key| Security::Keyring { keys: vec![key], file: None, env: None };
    let security = options.key.map(keyring).unwrap_or_default();
    let config = Config { bind: options.bind, seeds: options.seed, security, ..Config::default() };
    let node = Node::builder(config).start().await?;
    let scope = node.scope("bench");
    let children = if options.bystander {
        scope
    } else {
        scope.kind::<Idle>().kind::<Stateful>().kind::<Echo>().kind::<Visitor>().kind::<calls::Slow>()
    }
    .join()
    .await?;
    process::answer(&Answer::Ready).await?;
    let mut requests = process::Requests::new();
    while let Some(request) = requests.next().await? {
        let answer = serve(&children, request).await;
        process::answer(&answer.unwrap_or_else(|error| Answer::Failed(error.to_string()))).await?;
    }
    Ok(())
}

async fn serve(children: &Supervisor, request: Request) -> Result<Answer, BoxError> {
    Ok(match request {
        Request::StartOne { id } => {
            let spec = ChildSpec::new(id, &Idle { named: true })?;
            let at = clock::now();
            children.start_child(spec).running(Duration::from_secs(10)).await?;
            Answer::Called { at }
        }
        Request::Start { prefix, count } => for_each(children, Call::Start, prefix, count).await?,
        Request::StartStateful { count, bytes } => {
            let at = clock::now();
            let specs = (0..count).map(|number| ChildSpec::new(format!("carriers/{number}"), &Stateful { bytes }));
            children.apply("carriers", 1, specs.collect::<Result<Vec<_>, _>>()?).await?;
            Answer::Called { at }
        }
        Request::Downtimes => {
            Answer::Downtimes(std::mem::take(&mut *DOWNTIMES.lock().unwrap_or_else(PoisonError::into_inner)))
        }
        Request::Apply { prefix, revision, count } => apply(children, &prefix, revision, count).await?,
        Request::Terminate { prefix, count } => for_each(children, Call::Terminate, prefix, count).await?,
        Request::AwaitListed { count } => await_listed(children, count).await?,
        Request::FirstLines => first_lines(),
        // Run on a tokio worker thread, as a service's own queries would.
        Request::TimeQueries => Answer::QueryTimes(tokio::spawn(time_queries(children.clone())).await??),
        Request::StartEchoes { count } => {
            let at = clock::now();
            calls::start_echoes(children, count).await?;
            Answer::Called { at }
        }
        Request::ServeBare => Answer::Bare(calls::serve_bare().await?),
        Request::Calls(load) => Answer::Calls(calls::measure(children, load).await?),
        Request::Overload(times) => Answer::Overload(calls::overload(children, times).await?),
        Request::CallForever { echoes, callers } => {
            calls::call_forever(children, echoes, callers);
            Answer::Called { at: clock::now() }
        }
        Request::CallsAnswered => Answer::CallsAnswered(calls::answered()),
        Request::Usage => Answer::Usage(usage(children).await?),
        Request::Instance => Answer::Instance(instance(children)?),
        Request::Counters => {
            let stats = children.node().stats().await?;
            Answer::Counters(stats.counters().map(|(name, count)| (name.to_owned(), count)).collect())
        }
        Request::Members => Answer::Members(children.members().borrow().iter().filter(|m| m.settled).count()),
    })
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Start,
    Terminate,
}

impl Call {
    async fn make(self, children: &Supervisor, id: String) -> Result<(), BoxError> {
        match self {
            Call::Start => children.start_child(ChildSpec::new(id, &Idle { named: false })?).await.map(drop)?,
            Call::Terminate => children.terminate_child(id).await?,
        }
        Ok(())
    }
}

/// Issues one command per child, as a service with many concurrent users would.
async fn for_each(children: &Supervisor, call: Call, prefix: String, count: usize) -> Result<Answer, BoxError> {
    let at = clock::now();
    let mut callers = JoinSet::new();
    for caller in 0..CALLERS {
        let children = children.clone();
        let prefix = prefix.clone();
        callers.spawn(async move {
            for number in (caller..count).step_by(CALLERS) {
                call.make(&children, format!("{prefix}-{number}")).await?;
            }
            Ok::<_, BoxError>(())
        });
    }
    callers.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(Answer::Called { at })
}

async fn apply(children: &Supervisor, prefix: &str, revision: u64, count: usize) -> Result<Answer, BoxError> {
    let at = clock::now();
    let specs = (0..count).map(|number| ChildSpec::new(format!("{prefix}/{number}"), &Idle { named: false }));
    children.apply(prefix, revision, specs.collect::<Result<Vec<_>, _>>()?).await?;
    Ok(Answer::Called { at })
}

/// Waits until the node lists `count` running children. Repeated listings would dominate the measurement, so it first waits for the
/// expected number of records: a record and a claim per child, one per member, and possibly the revision of a set.
async fn await_listed(children: &Supervisor, count: usize) -> Result<Answer, BoxError> {
    let since = clock::now();
    loop {
        let held = children.stats().await?;
        let ended = count > 0 || ALIVE.load(Ordering::Relaxed) == 0;
        if ended && matches!(held.records.checked_sub(2 * count as u64 + held.members), Some(0 | 1)) {
            let listing = children.which_children(Which::Global).await?;
            let running = listing.iter().filter(|child| child.state == ChildState::Running).count();
            if listing.len() == count && running == count {
                return Ok(Answer::Listed { at: clock::now() });
            }
        }
        if clock::now() > since + START_TIMEOUT.as_nanos() as u64 {
            return Err(format!("expected {count} running children after {START_TIMEOUT:?}: {held:?}").into());
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn instance(children: &Supervisor) -> Result<u64, BoxError> {
    let members = children.members();
    let own =
        members.borrow().iter().find(|member| member.addr == children.node().addr()).map(|own| own.instance.get());
    own.ok_or_else(|| "this node is not among the members".into())
}

fn first_lines() -> Answer {
    let count = FIRST_LINES.swap(0, Ordering::SeqCst);
    let last = LAST_FIRST_LINE.load(Ordering::SeqCst);
    let named = std::mem::take(&mut *NAMED.lock().unwrap_or_else(PoisonError::into_inner));
    Answer::FirstLines { count, last, named }
}

async fn time_queries(children: Supervisor) -> Result<QueryTimes, BoxError> {
    const LISTINGS: usize = 20;
    const LOOK_UPS: usize = 10_000;
    let mut listings = Vec::new();
    let mut copies = Vec::new();
    let mut listing = Vec::new();
    for _ in 0..LISTINGS {
        let began = clock::now();
        listing = children.which_children(Which::Global).await?;
        listings.push(clock::now() - began);
    }
    // Sort by hash, which is the order in which they are stored.
    listing.sort_by_cached_key(|child| ChildKey::new(child.id.clone()).hash());
    for _ in 0..LISTINGS {
        let began = clock::now();
        let mut ids: Vec<_> = listing.iter().map(|child| child.id.clone()).collect();
        ids.sort_unstable();
        copies.push(clock::now() - began);
    }
    let places: BTreeMap<_, _> = listing.iter().map(|child| (child.id.clone(), child.node.clone())).collect();
    let mut whereis = Vec::new();
    let mut look_ups = Vec::new();
    for child in listing.iter().cycle().step_by(7).take(LOOK_UPS) {
        let began = clock::now();
        let found = children.whereis(&child.id).await?;
        whereis.push(clock::now() - began);
        let began = clock::now();
        let looked_up = places.get(&child.id).and_then(Clone::clone);
        look_ups.push(clock::now() - began);
        if found.map(|location| location.node) != looked_up {
            return Err(format!("{} is not where it was listed", child.id).into());
        }
    }
    let median = |nanos: &[u64]| quantile(nanos, 500);
    Ok(QueryTimes {
        listing_nanos: median(&listings),
        copy_nanos: median(&copies),
        whereis_nanos: median(&whereis),
        look_up_nanos: median(&look_ups),
    })
}

async fn usage(children: &Supervisor) -> Result<Usage, BoxError> {
    let stats = children.node().stats().await?;
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    Ok(Usage {
        at: clock::now(),
        cpu_nanos: cpu.tv_sec.unsigned_abs() * 1_000_000_000 + cpu.tv_nsec.unsigned_abs(),
        packets: stats.datagrams_sent + stats.frames_sent,
        bytes: stats.datagram_bytes_sent + stats.frame_bytes_sent,
        resident_bytes: resident_bytes().unwrap_or(0),
        children: ALIVE.load(Ordering::Relaxed),
    })
}

/// Returns the resident set size of this process, if `/proc` exists.
pub(crate) fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_whitespace().next()?.parse::<u64>().ok().map(|kibibytes| kibibytes * 1024)
}
