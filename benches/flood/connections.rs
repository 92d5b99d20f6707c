//! Half-open connections: they connect but never send a complete first frame.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use haulout::BoxError;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The delay before reconnecting after a connection was closed.
const PAUSE: Duration = Duration::from_millis(200);

/// The interval between the bytes of a trickled frame.
const TRICKLE: Duration = Duration::from_millis(500);

/// How many connections were opened, and how many of them the victim closed.
#[derive(Debug, Default)]
struct Counts {
    opened: AtomicU64,
    ended: AtomicU64,
}

/// Connections that are reopened whenever they close. Dropping it closes them.
pub(crate) struct Connections {
    counts: Arc<Counts>,
    _tasks: JoinSet<()>,
}

impl Connections {
    pub(crate) fn start(to: SocketAddrV4, count: usize) -> Connections {
        let counts = Arc::new(Counts::default());
        let mut tasks = JoinSet::new();
        for number in 0..count {
            tasks.spawn(keep_open(to, number, counts.clone()));
        }
        Connections { counts, _tasks: tasks }
    }

    /// Returns how many connections have been opened and how many have been closed.
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.counts.opened.load(Ordering::Relaxed), self.counts.ended.load(Ordering::Relaxed))
    }
}

async fn keep_open(to: SocketAddrV4, number: usize, counts: Arc<Counts>) {
    loop {
        if let Ok(stream) = connect(to, number).await {
            counts.opened.fetch_add(1, Ordering::Relaxed);
            // Wait until it closes, for whatever reason.
            let _ = hold(stream, number).await;
            counts.ended.fetch_add(1, Ordering::Relaxed);
        }
        sleep(PAUSE).await;
    }
}

/// Connects from one of eight addresses, so that a per-address limit alone does not stop the flood.
async fn connect(to: SocketAddrV4, number: usize) -> Result<TcpStream, BoxError> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((Ipv4Addr::new(127, 2, 0, 1 + (number % 8) as u8), 0).into())?;
    Ok(socket.connect(to.into()).await?)
}

async fn hold(mut stream: TcpStream, number: usize) -> Result<(), BoxError> {
    let mut byte = [0];
    match number % 4 {
        0 => {}
        1 => stream.write_all(&[0, 0]).await?,
        2 => stream.write_all(&1_000_000_u32.to_be_bytes()).await?,
        _ => {
            stream.write_all(&1_000_u32.to_be_bytes()).await?;
            while timeout(TRICKLE, stream.read(&mut byte)).await.is_err() {
                stream.write_all(b"h").await?;
            }
        }
    }
    while stream.read(&mut byte).await? > 0 {}
    Ok(())
}
