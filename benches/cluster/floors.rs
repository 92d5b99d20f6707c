//! The floors of many children: sending and storing the same bytes, and spawning as many bare tasks.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use haulout::proto::crdt::ChildKey;
use haulout::proto::crdt::records::Desired;
use haulout::proto::crdt::replica::Record;
use haulout::proto::wire::{Message, ScopeMessage};
use haulout::proto::{Dot, InstanceId};
use haulout::{BoxError, ChildId, ChildSpec, Spec};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::clock;
use crate::cluster::LONG_TIMEOUT;
use crate::node::resident_bytes;
use crate::process::{self, Process};

/// Records per write to the connection.
const BATCH: usize = 512;

/// The minimum costs for a given number of children.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Floors {
    stream_nanos: u64,
    spawn_nanos: u64,
    end_nanos: u64,
    pub(crate) record_bytes: usize,
    pub(crate) task_bytes: usize,
}

/// The command line of the process that measures the floors.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct FloorOptions {
    #[arg(long)]
    children: usize,
}

impl Floors {
    /// Measures the floors in a fresh process.
    pub(crate) async fn of(children: usize) -> Result<Floors, BoxError> {
        let log = std::env::temp_dir().join(format!("haulout-bench-{}-floors.log", std::process::id()));
        let args = ["floors".to_owned(), "--children".to_owned(), children.to_string()];
        let mut process = Process::spawn("floors", args, &log)?;
        let floors = process.receive(LONG_TIMEOUT).await?;
        process.stop(LONG_TIMEOUT).await?;
        std::fs::remove_file(log)?;
        Ok(floors)
    }

    pub(crate) fn stream(&self) -> Duration {
        Duration::from_nanos(self.stream_nanos)
    }

    pub(crate) fn spawn(&self) -> Duration {
        Duration::from_nanos(self.spawn_nanos)
    }

    pub(crate) fn end(&self) -> Duration {
        Duration::from_nanos(self.end_nanos)
    }
}

/// Runs the process that measures the floors.
pub(crate) async fn run(options: FloorOptions) -> Result<(), BoxError> {
    let children = options.children;
    let (spawn_nanos, end_nanos, task_bytes) = tasks(children).await?;
    let (stream_nanos, record_bytes) = tokio::task::spawn_blocking(move || stream(children)).await??;
    process::answer(&Floors { stream_nanos, spawn_nanos, end_nanos, record_bytes, task_bytes }).await
}

/// Spawns `count` waiting tasks. Returns the time until all have started, the time until all have ended, and the memory per task.
async fn tasks(count: usize) -> Result<(u64, u64, usize), BoxError> {
    let begun = Arc::new(Semaphore::new(0));
    let ended = Arc::new(Semaphore::new(0));
    let stop = Arc::new(Semaphore::new(0));
    let before = resident_bytes().unwrap_or(0);
    let began = clock::now();
    for _ in 0..count {
        let begun = begun.clone();
        let ended = ended.clone();
        let stop = stop.clone();
        tokio::spawn(async move {
            begun.add_permits(1);
            // Returns when the semaphore is closed.
            let _ = stop.acquire().await;
            ended.add_permits(1);
        });
    }
    let all = u32::try_from(count)?;
    begun.acquire_many(all).await?.forget();
    let spawned = clock::now();
    let bytes = resident_bytes().unwrap_or(0).saturating_sub(before);
    let stopped = clock::now();
    stop.close();
    ended.acquire_many(all).await?.forget();
    Ok((spawned - began, clock::now() - stopped, bytes as usize / count))
}

fn record(number: usize, spec: &Arc<Spec>) -> Result<(ChildKey, Record<Desired>), BoxError> {
    let key = ChildKey::new(ChildId::new(format!("bulk-{number}"))?);
    let dot = Dot { writer: InstanceId::new(7), n: number as u64 + 1 };
    Ok((key, Record { dot, birth: number as u64 + 1, over: None, value: Desired { spec: spec.clone(), run: 0 } }))
}

/// Encodes `count` records, sends them over loopback, and decodes and stores them. Returns the time and the bytes per record.
fn stream(count: usize) -> Result<(u64, usize), BoxError> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let mut sender = TcpStream::connect(listener.local_addr()?)?;
    let (receiver, _) = listener.accept()?;
    let spec = Arc::new(ChildSpec::raw("x", "idle", vec![0])?.spec().clone());
    let began = clock::now();
    std::thread::scope(|threads| {
        let storing = threads.spawn(|| store(receiver, count));
        let mut bytes = 0;
        for batch in 0..count.div_ceil(BATCH) {
            let mut frame = Vec::new();
            for number in batch * BATCH..count.min((batch + 1) * BATCH) {
                let (key, record) = record(number, &spec)?;
                postcard::to_extend(&Message::Scoped(ScopeMessage::Put(key, record)), &mut frame)?;
            }
            bytes += frame.len();
            sender.write_all(&u32::try_from(frame.len())?.to_be_bytes())?;
            sender.write_all(&frame)?;
        }
        let stored = storing.join().map_err(|_| "the receiver panicked")??;
        Ok((stored - began, bytes / count))
    })
}

/// Receives and stores the records. Returns the time at which the last one was stored.
fn store(mut stream: TcpStream, count: usize) -> Result<u64, std::io::Error> {
    let mut stored = BTreeMap::new();
    let mut length = [0; 4];
    let mut frame = Vec::new();
    while stored.len() < count {
        stream.read_exact(&mut length)?;
        frame.resize(u32::from_be_bytes(length) as usize, 0);
        stream.read_exact(&mut frame)?;
        let mut rest = frame.as_slice();
        while !rest.is_empty() {
            let (message, after) = postcard::take_from_bytes(rest).map_err(std::io::Error::other)?;
            if let Message::Scoped(ScopeMessage::Put(key, record)) = message {
                stored.insert(key, record);
            }
            rest = after;
        }
    }
    Ok(clock::now())
}
