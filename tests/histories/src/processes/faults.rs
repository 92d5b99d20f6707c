//! Faults on real processes. Four groups follow schedules of their own, so their faults overlap.
//!
//! Each group injects all its faults in a random order, and repeats that until the time is up. So even a short run has each fault.

use std::time::Duration;

use haulout::BoxError;
use rustix::process::Signal;
use tokio::time::sleep;

use super::cluster::Cluster;
use super::database::{Database, Shutdown};
use super::directory::{Directory, monotonic_ns};
use super::network::{Host, Link, Network, Packets};
use crate::history::Phase;
use crate::rng::Rng;
use crate::workload::Recorder;

/// The upper bounds of a fault's length: around failure detection, around the lease, and far beyond it.
const LENGTHS_MS: [u64; 3] = [4_000, 14_000, 24_000];

/// The shortest cut. A run has only a few cuts, and the nodes would not notice a shorter one.
const CUT_MIN: Duration = Duration::from_secs(4);

/// The longest pause between two cuts.
const CUT_PAUSE_MAX: Duration = Duration::from_secs(4);

/// The same for the other groups. It is longer, because few writes succeed during their faults.
const PAUSE_MAX: Duration = Duration::from_secs(18);

/// A fault that stops all writes is shorter by this factor.
const OUTAGE_DIVISOR: u32 = 4;

/// The length of the partition that ends the faults. Each side has time to declare the other down and to start its actors.
const LAST_PARTITION: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
enum Stop {
    Kill,
    Leave,
    KillAll,
}

#[derive(Clone, Copy, Debug)]
enum Cut {
    Partition,
    /// One side can send to the other, but not the other way round.
    OneWay,
    /// A partition, except that one node still reaches both sides.
    Partial,
    /// A partition for UDP alone.
    Udp,
    /// A partition for TCP alone.
    Tcp,
}

#[derive(Clone, Copy, Debug)]
enum DatabaseFault {
    Crash,
    Restart,
    /// One node gets no answers.
    Cut,
    EndSessions,
}

pub(super) struct Injector<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) network: &'a Network,
    pub(super) directory: &'a Directory,
    pub(super) recorder: &'a Recorder,
}

impl Injector<'_> {
    /// Injects faults for at least `duration`. Returns when all are repaired, in the phase `CatchingUp`.
    pub(super) async fn inject_and_repair(&self, database: &mut Database, duration: Duration) -> Result<(), BoxError> {
        let until_ns = monotonic_ns() + i64::try_from(duration.as_nanos())?;
        tokio::try_join!(
            self.stop_nodes(until_ns),
            self.pause_nodes(until_ns),
            self.cut_links(until_ns),
            self.break_database(database, until_ns),
        )?;

        // The writes end before the last partition heals, so that no commit hides an outdated copy.
        let mut rng = Rng::new(self.recorder.seed, "last partition");
        self.cut(Cut::Partition, LAST_PARTITION, &mut rng).await?;
        sleep(LAST_PARTITION).await;
        self.directory.set_phase(Phase::CatchingUp)?;
        self.network.heal().await?;
        self.cluster.await_ready().await?;
        self.recorder.note("all faults are repaired");
        Ok(())
    }

    async fn stop_nodes(&self, until_ns: i64) -> Result<(), BoxError> {
        let stops = [Stop::Kill, Stop::Leave, Stop::KillAll];
        let mut schedule = Schedule::new(self.recorder.seed, "stops", &stops, PAUSE_MAX, until_ns);
        while let Some((stop, mut length)) = schedule.next().await {
            let host = schedule.rng.pick(&self.network.hosts);
            match stop {
                Stop::Kill => {
                    self.recorder.note(format!("kill {host} for {length:?}"));
                    self.cluster.signal(host, Signal::KILL)?;
                }
                Stop::Leave => {
                    self.recorder.note(format!("stop {host} for {length:?}"));
                    self.cluster.signal(host, Signal::TERM)?;
                }
                Stop::KillAll => {
                    length /= OUTAGE_DIVISOR;
                    self.recorder.note(format!("kill all nodes for {length:?}"));
                    for host in &self.network.hosts {
                        self.cluster.signal(*host, Signal::KILL)?;
                    }
                }
            }
            sleep(length).await;
            self.cluster.restart_stopped().await?;
        }
        Ok(())
    }

    async fn pause_nodes(&self, until_ns: i64) -> Result<(), BoxError> {
        let mut schedule = Schedule::new(self.recorder.seed, "pauses", &[()], PAUSE_MAX, until_ns);
        while let Some(((), length)) = schedule.next().await {
            let host = schedule.rng.pick(&self.network.hosts);
            self.recorder.note(format!("pause {host} for {length:?}"));
            self.cluster.signal(host, Signal::STOP)?;
            sleep(length).await;
            self.cluster.signal(host, Signal::CONT)?;
        }
        Ok(())
    }

    async fn cut_links(&self, until_ns: i64) -> Result<(), BoxError> {
        let cuts = [Cut::Partition, Cut::OneWay, Cut::Partial, Cut::Udp, Cut::Tcp];
        let mut schedule = Schedule::new(self.recorder.seed, "cuts", &cuts, CUT_PAUSE_MAX, until_ns);
        while let Some((cut, length)) = schedule.next().await {
            let length = length.max(CUT_MIN);
            self.cut(cut, length, &mut schedule.rng).await?;
            sleep(length).await;
            self.network.heal().await?;
        }
        Ok(())
    }

    /// Cuts links between two random sides. `length` is only for the note.
    async fn cut(&self, cut: Cut, length: Duration, rng: &mut Rng) -> Result<(), BoxError> {
        let mut hosts = self.network.hosts.clone();
        rng.shuffle(&mut hosts);
        if let Cut::Partial = cut {
            // This host is on neither side, so none of its links is cut.
            hosts.pop();
        }
        let first_size = 1 + rng.below(hosts.len() as u64 - 1) as usize;
        let (first, second) = hosts.split_at(first_size);

        let mut links = links_between(first, second);
        if !matches!(cut, Cut::OneWay) {
            links.extend(links_between(second, first));
        }
        let packets = match cut {
            Cut::Partition | Cut::OneWay | Cut::Partial => Packets::All,
            Cut::Udp => Packets::Udp,
            Cut::Tcp => Packets::Tcp,
        };
        self.recorder.note(format!("cut ({cut:?}) from {} to {} for {length:?}", names(first), names(second)));
        self.network.cut(&links, packets).await
    }

    async fn break_database(&self, database: &mut Database, until_ns: i64) -> Result<(), BoxError> {
        use DatabaseFault::*;
        let faults = [Crash, Restart, Cut, EndSessions];
        let mut schedule = Schedule::new(self.recorder.seed, "database", &faults, PAUSE_MAX, until_ns);
        while let Some((fault, length)) = schedule.next().await {
            match fault {
                Crash => self.restart_database(database, Shutdown::Immediate, length / OUTAGE_DIVISOR).await?,
                Restart => self.restart_database(database, Shutdown::Fast, length / OUTAGE_DIVISOR).await?,
                Cut => {
                    let host = schedule.rng.pick(&self.network.hosts);
                    self.recorder.note(format!("drop the database's answers to {host} for {length:?}"));
                    self.network.cut_database(host).await?;
                    sleep(length).await;
                    self.network.heal_database().await?;
                }
                EndSessions => {
                    self.recorder.note("end the database's sessions");
                    database.end_sessions().await?;
                }
            }
        }
        Ok(())
    }

    async fn restart_database(&self, database: &mut Database, how: Shutdown, after: Duration) -> Result<(), BoxError> {
        self.recorder.note(format!("stop the database ({how:?}) for {after:?}"));
        database.stop(how).await?;
        sleep(after).await;
        database.start().await
    }
}

fn links_between(senders: &[Host], receivers: &[Host]) -> Vec<Link> {
    let mut links = Vec::new();
    for &from in senders {
        for &to in receivers {
            links.push(Link { from, to });
        }
    }
    links
}

fn names(hosts: &[Host]) -> String {
    let names: Vec<String> = hosts.iter().map(Host::to_string).collect();
    names.join(" and ")
}

/// The order, the pauses and the lengths of the faults of one group.
struct Schedule<F> {
    rng: Rng,
    faults: Vec<F>,
    /// How many faults have been injected.
    count: usize,
    pause_max: Duration,
    until_ns: i64,
}

impl<F: Copy> Schedule<F> {
    fn new(seed: u64, name: &str, faults: &[F], pause_max: Duration, until_ns: i64) -> Self {
        Schedule { rng: Rng::new(seed, name), faults: faults.to_vec(), count: 0, pause_max, until_ns }
    }

    /// Waits until the next fault is due, and returns it with its length. Returns `None` once the time is up and each fault has had a turn.
    async fn next(&mut self) -> Option<(F, Duration)> {
        let pause = self.rng.duration(self.pause_max);
        let due_ns = monotonic_ns() + pause.as_nanos() as i64;
        if self.count >= self.faults.len() && due_ns >= self.until_ns {
            return None;
        }
        sleep(pause).await;

        let index = self.count % self.faults.len();
        if index == 0 {
            self.rng.shuffle(&mut self.faults);
        }
        self.count += 1;
        let length_max = Duration::from_millis(self.rng.pick(&LENGTHS_MS));
        let length = self.rng.duration(length_max);
        Some((self.faults[index], length))
    }
}
