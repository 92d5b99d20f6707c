//! Delays packets on kernels without a queueing discipline for that. The packet filter queues each packet until this module releases it.
//! Packets keep their addresses and never leave the kernel.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use haulout::BoxError;
use haulout_sim::Range;
use haulout_sim::random::Random;
use nfq::{Message, Queue, Verdict};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::hosts::Host;
use crate::clock;

/// The polling interval, which bounds how late a packet is picked up or released.
const TICK: Duration = Duration::from_micros(200);

/// The maximum number of queued packets.
const PACKETS_MAX: u32 = 10_000;

/// Delays the packets that one host's filter queues. Dropping it discards the packets that are still queued.
pub(crate) struct Delay {
    over: Arc<AtomicBool>,
    thread: Option<JoinHandle<io::Result<()>>>,
}

impl Delay {
    /// Starts delaying each packet by a time from this range.
    pub(crate) fn start(host: &Host, range: Range) -> Result<Delay, BoxError> {
        let netns = File::open(host.netns_path())?;
        let over = Arc::new(AtomicBool::new(false));
        let until = over.clone();
        #[allow(clippy::disallowed_methods, reason = "namespaces are entered per thread; the thread is joined")]
        let thread = Builder::new().name("delay".into()).spawn(move || {
            move_into_link_name_space(netns.as_fd(), Some(LinkNameSpaceType::Network))?;
            hold(range, &until)
        })?;
        Ok(Delay { over, thread: Some(thread) })
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
        if let Some(Ok(Err(error))) = self.thread.take().map(JoinHandle::join) {
            eprintln!("packets were not delayed as they should have been: {error}");
        }
    }
}

fn hold(range: Range, over: &AtomicBool) -> io::Result<()> {
    let mut queue = Queue::open()?;
    queue.bind(0)?;
    queue.set_copy_range(0, 0)?;
    queue.set_queue_max_len(0, PACKETS_MAX)?;
    queue.set_nonblocking(true);
    let mut random = Random::stream(clock::now(), "delay");
    let mut waiting: BTreeMap<(u64, u32), Message> = BTreeMap::new();
    while !over.load(Ordering::Relaxed) {
        match queue.recv() {
            Ok(packet) => {
                let due = clock::now() + random.duration(range).as_nanos() as u64;
                waiting.insert((due, packet.get_packet_id()), packet);
                continue;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        while let Some(first) = waiting.first_entry().filter(|first| first.key().0 <= clock::now()) {
            let mut packet = first.remove();
            packet.set_verdict(Verdict::Accept);
            queue.verdict(packet)?;
        }
        #[allow(
            clippy::disallowed_methods,
            reason = "the queue does not expose its descriptor, so it can't be polled with a timeout"
        )]
        std::thread::sleep(TICK);
    }
    Ok(())
}
