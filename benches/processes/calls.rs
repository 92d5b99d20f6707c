//! Measures calls to children between two processes, and a bare TCP echo of the same bytes.

#[path = "calls/on_demand.rs"]
mod on_demand;
#[path = "calls/overload.rs"]
mod overload;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildRef, ChildSpec, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

pub(crate) use self::on_demand::{Begin, Visitor};
pub(crate) use self::overload::{OverloadStats, Slow, overload};
use crate::clock;
use crate::random::Random;
use crate::stats::quantile;

/// The size of a request and of its reply.
const PAYLOAD_BYTES: usize = 100;

/// A child that replies with the payload of each request.
#[derive(Serialize, Deserialize)]
pub(crate) struct Echo;

impl Child for Echo {
    const KIND: &'static str = "echo";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Payload(text), reply)) = received.read() {
                reply.send(text);
            }
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Payload(String);

impl haulout::Request for Payload {
    const NAME: &'static str = "payload";
    type Reply = String;
}

/// The destination and number of calls, and how many callers make them concurrently.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Load {
    pub(crate) to: To,
    pub(crate) count: usize,
    pub(crate) callers: usize,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum To {
    /// A bare echo server at this address, with one connection per caller.
    Bare(SocketAddr),
    /// This many echo children, called in random order.
    Echoes(usize),
    /// The first echo child, through an on-demand handle.
    OnDemand,
    /// A new child with this idle timeout each time.
    New(Begin, Duration),
    /// The items of one stream.
    Stream,
}

/// The latency and throughput of a load.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct CallStats {
    pub(crate) median_nanos: u64,
    pub(crate) per_second: u64,
}

fn name(number: usize) -> String {
    format!("echo/{number}")
}

/// Starts `count` echo children with one `apply`, and waits until they run.
pub(crate) async fn start_echoes(children: &Supervisor, count: usize) -> Result<(), BoxError> {
    let specs = (0..count).map(|number| ChildSpec::new(name(number), &Echo)).collect::<Result<Vec<_>, _>>()?;
    children.apply("echo", 1, specs).await?;
    // A call waits until its child runs.
    for number in 0..count {
        call_echo(&children.child(name(number))).await?;
    }
    Ok(())
}

async fn call_echo(child: &ChildRef) -> Result<(), BoxError> {
    let reply = child.call(Payload("7".repeat(PAYLOAD_BYTES))).await?;
    if reply.len() == PAYLOAD_BYTES { Ok(()) } else { Err("an echo has the wrong length".into()) }
}

/// Serves a bare echo until this process exits.
pub(crate) async fn serve_bare() -> Result<SocketAddr, BoxError> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let addr = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(echo(stream));
        }
    });
    Ok(addr)
}

async fn echo(mut stream: TcpStream) -> Result<(), std::io::Error> {
    stream.set_nodelay(true)?;
    let mut bytes = [0; PAYLOAD_BYTES];
    loop {
        stream.read_exact(&mut bytes).await?;
        stream.write_all(&bytes).await?;
    }
}

/// Runs a load. Each caller makes one call at a time.
pub(crate) async fn measure(children: &Supervisor, load: Load) -> Result<CallStats, BoxError> {
    let handles: Arc<[ChildRef]> = match load.to {
        To::Echoes(echoes) => (0..echoes).map(|number| children.child(name(number))).collect(),
        _ => [children.on_demand(ChildSpec::new(name(0), &Echo)?)].into(),
    };
    let mut callers = JoinSet::new();
    let began = clock::now();
    let at_once = if let To::Stream = load.to { 1 } else { load.callers };
    for caller in 0..at_once {
        let count = load.count / at_once;
        let handles = handles.clone();
        match load.to {
            To::Bare(addr) => callers.spawn(call_bare(addr, count)),
            To::Echoes(_) | To::OnDemand => callers.spawn(call_repeatedly(handles, count, Random::new(caller as u64))),
            To::New(how, idle) => callers.spawn(on_demand::begin(children.clone(), how, idle, count)),
            To::Stream => callers.spawn(on_demand::stream(children.clone(), count)),
        };
    }
    let took = callers.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
    let seconds = (clock::now() - began) as f64 / 1e9;
    Ok(CallStats { median_nanos: quantile(&took, 500), per_second: (took.len() as f64 / seconds) as u64 })
}

async fn call_bare(addr: SocketAddr, count: usize) -> Result<Vec<u64>, BoxError> {
    let mut stream = TcpStream::connect(addr).await?;
    stream.set_nodelay(true)?;
    let mut bytes = [7; PAYLOAD_BYTES];
    let mut took = Vec::with_capacity(count);
    for _ in 0..count {
        let began = clock::now();
        stream.write_all(&bytes).await?;
        stream.read_exact(&mut bytes).await?;
        took.push(clock::now() - began);
    }
    Ok(took)
}

async fn call_repeatedly(handles: Arc<[ChildRef]>, count: usize, mut random: Random) -> Result<Vec<u64>, BoxError> {
    let mut took = Vec::with_capacity(count);
    for _ in 0..count {
        let child = &handles[random.below(handles.len())];
        let began = clock::now();
        call_echo(child).await?;
        took.push(clock::now() - began);
    }
    Ok(took)
}

static ANSWERED: AtomicU64 = AtomicU64::new(0);

/// Calls the echo children in the background until the process exits. Failed calls are ignored, because nodes are killed meanwhile.
pub(crate) fn call_forever(children: &Supervisor, echoes: usize, callers: usize) {
    let handles: Arc<[ChildRef]> = (0..echoes).map(|number| children.child(name(number))).collect();
    for caller in 0..callers {
        let handles = handles.clone();
        let mut random = Random::new(caller as u64);
        tokio::spawn(async move {
            loop {
                let answered = call_echo(&handles[random.below(handles.len())]).await.is_ok();
                ANSWERED.fetch_add(answered.into(), Ordering::Relaxed);
            }
        });
    }
}

/// Returns how many background calls were answered.
pub(crate) fn answered() -> u64 {
    ANSWERED.load(Ordering::Relaxed)
}
