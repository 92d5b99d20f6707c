//! A cluster of processes, each on its own host: the operations on it, and the journals of its monitors.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use haulout::{BoxError, Config, Key, Security};
use haulout_sim::Scenario;
use haulout_sim::scenario::How;
use rustix::process::{Pid, Signal, kill_process};
use tokio::task::JoinSet;

use super::delay::Delay;
use super::hosts::{Bridge, Host};
use super::links::{Links, rules};
use crate::control::{Answer, Listed, Request};
use crate::journal::{Entry, Follower};
use crate::process::Process;

/// How long a node may take to answer, to be ready, and to leave.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The target of the monitors. Nothing listens there, so each check ends at once.
const TARGET: &str = "127.0.0.1:9";
const CHECK_INTERVAL: &str = "1s";

/// A host, and the process on it if one runs.
struct Slot {
    host: Host,
    process: Option<Process>,
    is_paused: bool,
    delay: Option<Delay>,
    follower: Follower,
}

/// A cluster of processes.
pub(crate) struct Testbed {
    dir: PathBuf,
    /// The configuration that all nodes share, including the seeds.
    config: Config,
    slots: BTreeMap<String, Slot>,
    entries: Vec<Entry>,
    /// The killed processes, with the time at which each had exited.
    kills: Vec<(u32, u64)>,
}

impl Testbed {
    /// Creates the hosts of a scenario, without processes.
    pub(crate) async fn build(scenario: &Scenario, number: u8, dir: &Path) -> Result<Testbed, BoxError> {
        std::fs::create_dir_all(dir)?;
        let bridge = Bridge::new(number).await?;
        let mut slots = BTreeMap::new();
        let mut seeds = Vec::new();
        for (node, place) in scenario.nodes().into_iter().zip(1..) {
            let host = bridge.connect(place).await?;
            if seeds.len() < scenario.cluster.seeds {
                seeds.push(host.socket_addr().to_string());
            }
            let follower = Follower::new(dir, &node.name);
            slots.insert(node.name, Slot { host, process: None, is_paused: false, delay: None, follower });
        }
        let security = Security::Keyring { keys: vec![Key::generate()], file: None, env: None };
        let config = Config { seeds, security, ..scenario.config.clone() };
        Ok(Testbed { dir: dir.to_owned(), config, slots, entries: Vec::new(), kills: Vec::new() })
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.slots.keys().cloned().collect()
    }

    fn slot(&mut self, name: &str) -> Result<&mut Slot, BoxError> {
        self.slots.get_mut(name).ok_or_else(|| format!("there is no {name}").into())
    }

    /// Starts the processes of these nodes at once, where none runs, and waits until they listen.
    pub(crate) async fn start(&mut self, names: &[String]) -> Result<(), BoxError> {
        let mut started = Vec::new();
        for name in names {
            if self.slot(name)?.process.is_none() {
                self.launch(name)?;
                started.push(name);
            }
        }
        for name in started {
            let process = self.slot(name)?.process.as_mut().ok_or("it was just started")?;
            match process.receive(ANSWER_TIMEOUT).await? {
                Answer::Ready { .. } => {}
                other => return Err(format!("{name} sent {other:?} instead of reporting that it is ready").into()),
            }
        }
        Ok(())
    }

    fn launch(&mut self, name: &str) -> Result<(), BoxError> {
        let bind = self.slot(name)?.host.socket_addr();
        let config = Config { name: Some(name.into()), bind, ..self.config.clone() };
        let file = self.dir.join(format!("{name}.toml"));
        std::fs::write(&file, toml::to_string(&config)?)?;
        let mut command = self.slot(name)?.host.command(std::env::current_exe()?.as_os_str());
        command.args(["node", "--check-interval", CHECK_INTERVAL]);
        command.arg("--config").arg(file).arg("--journals").arg(&self.dir);
        let log = self.dir.join(format!("{name}.log"));
        self.slot(name)?.process = Some(Process::run(name, command, &log)?);
        Ok(())
    }

    /// Takes a node down, if it is running.
    pub(crate) async fn take_down(&mut self, name: &str, how: How) -> Result<(), BoxError> {
        let slot = self.slot(name)?;
        if slot.is_paused {
            return Ok(());
        }
        let Some(mut process) = slot.process.take() else { return Ok(()) };
        let pid = process.pid();
        match how {
            How::Leave => {
                process.call::<Answer>(&Request::Leave, ANSWER_TIMEOUT).await?;
                return process.stop(ANSWER_TIMEOUT).await;
            }
            How::Power => slot.host.plug(false).await?,
            How::Crash => {}
        }
        let gone = process.kill().await?;
        self.kills.push((pid, gone));
        Ok(())
    }

    /// Restarts those of these nodes that are down.
    pub(crate) async fn restart(&mut self, names: &[String]) -> Result<(), BoxError> {
        for name in names {
            self.slot(name)?.host.plug(true).await?;
        }
        self.start(names).await
    }

    /// Gives the host of a stopped node another address.
    pub(crate) async fn readdress(&mut self, name: &str) -> Result<(), BoxError> {
        self.slot(name)?.host.readdress().await
    }

    /// Pauses a process (SIGSTOP) or resumes it. Returns whether that changed anything.
    pub(crate) fn pause(&mut self, name: &str, paused: bool) -> Result<bool, BoxError> {
        let slot = self.slot(name)?;
        let Some(process) = slot.process.as_ref().filter(|_| slot.is_paused != paused) else { return Ok(false) };
        let pid = Pid::from_raw(process.pid().try_into()?).ok_or("no process id")?;
        kill_process(pid, if paused { Signal::STOP } else { Signal::CONT })?;
        slot.is_paused = paused;
        Ok(true)
    }

    /// Applies these link faults.
    pub(crate) async fn link(&mut self, links: &Links) -> Result<(), BoxError> {
        let addrs: BTreeMap<String, _> = self.slots.iter().map(|(name, slot)| (name.clone(), slot.host.addr)).collect();
        let mut filters = JoinSet::new();
        for (name, slot) in &mut self.slots {
            let delay = links.iter().filter(|((_, to), _)| to == name).find_map(|(_, way)| way.delay);
            slot.delay = delay.map(|range| Delay::start(&slot.host, range)).transpose()?;
            let rules = rules(links, name, |from| addrs.get(from).copied());
            let host = slot.host.clone();
            filters.spawn(async move { host.filter(&rules).await });
        }
        filters.join_all().await.into_iter().collect()
    }

    /// Sends a request to a node. Returns `None` if the node is down or refuses it.
    pub(crate) async fn call(&mut self, name: &str, request: Request) -> Result<Option<Answer>, BoxError> {
        let slot = self.slot(name)?;
        let Some(process) = slot.process.as_mut().filter(|_| !slot.is_paused) else { return Ok(None) };
        let answer = process.call(&request, ANSWER_TIMEOUT).await?;
        Ok(Some(answer).filter(|answer| !matches!(answer, Answer::Refused(_))))
    }

    /// Returns the request that starts the monitor with this id.
    pub(crate) fn start_of(id: &str) -> Request {
        Request::Start { id: id.into(), target: TARGET.into() }
    }

    /// Reads new entries from the journals.
    pub(crate) fn read_journals(&mut self) -> Result<(), BoxError> {
        for slot in self.slots.values_mut() {
            self.entries.extend(slot.follower.read()?);
        }
        Ok(())
    }

    /// Returns the journal entries read so far.
    pub(crate) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(crate) fn kills(&self) -> &[(u32, u64)] {
        &self.kills
    }

    /// Checks that every node knows all others, and lists exactly these monitors as running on the same nodes. Returns their locations.
    pub(crate) async fn agree(&mut self, wanted: &BTreeSet<String>) -> Result<BTreeMap<String, String>, String> {
        let names = self.names();
        let mut first: Option<Vec<Listed>> = None;
        for name in &names {
            let mut ask = async |request| self.call(name, request).await.map_err(|error| error.to_string());
            match ask(Request::Members).await? {
                Some(Answer::Members(members)) if members == names => {}
                other => return Err(format!("{name} names {other:?}")),
            }
            let Some(Answer::Listing(listed)) = ask(Request::List).await? else {
                return Err(format!("{name} lists nothing"));
            };
            if let Some(child) = listed.iter().find(|child| child.state != "running") {
                return Err(format!("{name} lists {child:?}"));
            }
            if !listed.iter().map(|child| &child.id).eq(wanted) {
                return Err(format!("{name} lists {} monitors of {}", listed.len(), wanted.len()));
            }
            if first.get_or_insert_with(|| listed.clone()) != &listed {
                return Err(format!("{name} lists other locations than {}", names[0]));
            }
        }
        let places = first.unwrap_or_default().into_iter().map(|child| (child.id, child.node));
        Ok(places.collect())
    }

    /// Shuts all processes down gracefully.
    pub(crate) async fn end(&mut self) -> Result<(), BoxError> {
        let mut stopping = JoinSet::new();
        for process in self.slots.values_mut().filter_map(|slot| slot.process.take()) {
            stopping.spawn(process.stop(2 * ANSWER_TIMEOUT));
        }
        stopping.join_all().await.into_iter().collect()
    }
}
