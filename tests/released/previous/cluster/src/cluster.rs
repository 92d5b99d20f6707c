//! A cluster of processes of both revisions: the operations on it, and its comparison with the expected state.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::addresses;
use crate::journal::Journal;
use crate::process::{Builds, Process, Revision};

/// Every other node is in the west.
const WEST: [&str; 2] = ["b", "d"];
/// The timeout for convergence. It is generous, for loaded machines.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(20);
/// How often convergence is checked.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// A key in the released format, and the variable that holds it for the nodes that use no key file.
const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const KEY_VARIABLE: &str = "MIXED_CLUSTER_KEYS";

/// How packets are protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    Plaintext,
    Keyring,
}

impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Protection::Plaintext => "in plaintext",
            Protection::Keyring => "with a keyring",
        })
    }
}

pub(crate) struct Cluster {
    builds: Builds,
    dir: PathBuf,
    protection: Protection,
    began: Instant,
    /// The names of all nodes, and their addresses.
    names: &'static [&'static str],
    addrs: Vec<SocketAddr>,
    /// The number of nodes, from the first, that are seeds.
    seeds: usize,
    /// The start-up children of the nodes that start from now on.
    pub(crate) startup: String,
    /// The URL that nodes get in `HAULOUT_STORE`.
    pub(crate) store: String,
    /// The `settle_timeout` of the nodes that join others from now on. By default, such a node can't form its own cluster if it finds no
    /// member, because that would hide the fault.
    pub(crate) settle_timeout: &'static str,
    nodes: Vec<Process>,
    /// The paused processes.
    paused: Vec<Process>,
    /// How many processes there have been.
    started: usize,
    pub(crate) journal: Journal,
    /// Which children must run, with which text as their argument.
    wanted: BTreeMap<String, String>,
}

impl Cluster {
    pub(crate) fn new(
        builds: Builds,
        dir: PathBuf,
        protection: Protection,
        names: &'static [&'static str],
        seeds: usize,
    ) -> Result<Self, String> {
        let journal = Journal::new(dir.join("journal"))?;
        let (addrs, wanted) = (addresses::free(names.len())?, BTreeMap::new());
        let startup = String::from("startup=everywhere");
        let [nodes, paused] = Default::default();
        Ok(Cluster {
            builds,
            dir,
            protection,
            began: Instant::now(),
            names,
            addrs,
            seeds,
            startup,
            store: String::new(),
            settle_timeout: "never",
            nodes,
            paused,
            started: 0,
            journal,
            wanted,
        })
    }

    /// Starts a node at the address that belongs to its name.
    pub(crate) fn start(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.started += 1;
        let file = |what: &str| self.dir.join(format!("{}-{name}.{what}", self.started));
        let (config, log) = (file("toml"), file("log"));
        let zone = if WEST.contains(&name) { "west" } else { "east" };
        fs::write(&config, self.config(name)?).map_err(|error| format!("can't write {}: {error}", config.display()))?;
        let node = Process::start(&self.builds, revision, name, log, |command: &mut Command| {
            command.arg(config).arg(self.journal.path()).arg(zone).arg(&self.startup).env(KEY_VARIABLE, KEY);
            command.env("HAULOUT_STORE", &self.store);
        })?;
        self.nodes.push(node);
        Ok(())
    }

    /// Starts a client of the cluster. It has the configuration of the first node, of which it uses the seeds and the keys.
    pub(crate) fn start_client(&mut self, revision: Revision) -> Result<Process, String> {
        self.started += 1;
        let file = |what: &str| self.dir.join(format!("{}-client.{what}", self.started));
        let (config, text) = (file("toml"), self.config(self.names[0])?);
        fs::write(&config, text).map_err(|error| format!("can't write {}: {error}", config.display()))?;
        Process::start(&self.builds, revision, "client", file("log"), |command: &mut Command| {
            command.arg(config).arg(self.journal.path());
        })
    }

    /// Runs the program `haulout` of a revision with the configuration of the first node, and returns its output.
    pub(crate) fn operate(&self, revision: Revision, arguments: &str) -> Result<String, String> {
        let config = self.dir.join("operator.toml");
        let text = self.config(self.names[0])?;
        fs::write(&config, text).map_err(|error| format!("can't write {}: {error}", config.display()))?;

        let mut command = Command::new(self.builds.of(revision).with_file_name("haulout"));
        command.arg("--config").arg(config).args(arguments.split(' '));
        if !self.store.is_empty() {
            command.env("HAULOUT_STORE", &self.store);
        }
        let output = command.output().map_err(|error| format!("haulout ({revision}) can't be run: {error}"))?;
        // `status` and `jobs` exit with 1 if they list a problem, such as a node that has crashed, or a tick that a busy machine has delayed.
        let may_list_problem = arguments.starts_with("status") || arguments.starts_with("jobs");
        let lists_problem = may_list_problem && output.status.code() == Some(1);
        if !output.status.success() && !lists_problem {
            let [text, error] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
            return Err(format!("haulout {arguments} ({revision}) has failed with {}: {text}{error}", output.status));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into())
    }

    /// Returns the configuration file of a node, in the released format.
    fn config(&self, name: &str) -> Result<String, String> {
        let place = self.names.iter().position(|known| *known == name).expect("it is one of them");
        let settle_timeout = if self.nodes.is_empty() { "0s" } else { self.settle_timeout };
        let seeds = &self.addrs[..self.seeds];
        let seeds: Vec<String> = seeds.iter().map(SocketAddr::to_string).collect();
        let mut config = format!(
            "cluster = \"mixed\"\nname = \"{name}\"\nbind = \"{}\"\nseeds = {seeds:?}\nprofile = \"local\"\n\
             settle_timeout = \"{settle_timeout}\"\n",
            self.addrs[place]
        );
        if self.protection == Protection::Keyring {
            let keys = self.dir.join("keys");
            fs::write(&keys, format!("# of a test\n\n{KEY} # the only one\n")).map_err(|error| error.to_string())?;
            let source = match place % 2 {
                0 => format!("file = {keys:?}"),
                _ => format!("env = \"{KEY_VARIABLE}\""),
            };
            let _ = write!(config, "\n[security]\nmode = \"keyring\"\n{source}\n");
        }
        Ok(config)
    }

    /// Removes a node from the list, for the caller to shut down.
    pub(crate) fn take(&mut self, name: &str) -> Process {
        let place = self.nodes.iter().position(|node| node.name == name).expect("it runs");
        self.nodes.remove(place)
    }

    /// Returns a node that was taken to the list.
    pub(crate) fn put_back(&mut self, node: Process) {
        self.nodes.push(node);
    }

    /// SIGKILL.
    pub(crate) fn kill(&mut self, name: &str) -> Result<(), String> {
        let node = self.take(name);
        self.journal.note_kill(node.pid())?;
        node.kill()
    }

    /// Pauses a node.
    pub(crate) fn pause(&mut self, name: &str) -> Result<(), String> {
        let node = self.take(name);
        self.journal.pause(node.pid());
        node.signal(Signal::STOP)?;
        self.paused.push(node);
        Ok(())
    }

    /// Resumes all paused nodes.
    pub(crate) fn resume(&mut self) -> Result<(), String> {
        for node in self.paused.drain(..) {
            self.journal.resume(node.pid());
            node.signal(Signal::CONT)?;
            self.nodes.push(node);
        }
        Ok(())
    }

    /// Makes a node leave, which drains its children.
    pub(crate) fn leave(&mut self, name: &str) -> Result<(), String> {
        self.take(name).leave()
    }

    /// Makes all nodes leave at once.
    pub(crate) fn leave_all(&mut self) -> Result<(), String> {
        for node in &mut self.nodes {
            node.dismiss();
        }
        for node in std::mem::take(&mut self.nodes) {
            node.leave()?;
        }
        Ok(())
    }

    /// The nodes that run.
    pub(crate) fn nodes(&self) -> &[Process] {
        &self.nodes
    }

    /// The names of the nodes that run.
    pub(crate) fn names(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }

    pub(crate) fn ask(&mut self, name: &str, request: &str) -> Result<String, String> {
        self.nodes.iter_mut().find(|node| node.name == name).expect("it runs").call(request)
    }

    /// Sends a request and checks the answer.
    pub(crate) fn ask_for(&mut self, name: &str, request: &str, expected: &str) -> Result<(), String> {
        match self.ask(name, request)? {
            answer if answer == expected => Ok(()),
            answer => Err(format!("{name} answered {request:?} with {answer:?} instead of {expected:?}")),
        }
    }

    /// This child must run from now on.
    pub(crate) fn want(&mut self, id: &str, text: &str) {
        self.journal.allow(id, text);
        self.wanted.insert(id.into(), text.into());
    }

    /// This child must end, and stay terminated once all nodes know of that.
    pub(crate) fn want_no_more(&mut self, id: &str) {
        self.wanted.remove(id);
    }

    pub(crate) fn wanted(&self) -> Vec<String> {
        self.wanted.keys().cloned().collect()
    }

    /// Waits until exactly the desired children run, once each, every node has its share, and all listings agree. Then prints the step.
    pub(crate) fn converge(&mut self, what: &str) -> Result<(), String> {
        let deadline = Instant::now() + CONVERGE_TIMEOUT;
        loop {
            self.read_journal(what)?;
            let mut wrong = self.differences()?;
            if wrong.is_empty() {
                // The answers may or may not reflect what a child did while the nodes were queried.
                if !self.read_journal(what)? {
                    break;
                }
                wrong.push("children come and go".into());
            }
            if self.is_another_version()? {
                return Err(self.explained(&format!("{what}: nodes refuse each other's version"), &wrong));
            }
            if Instant::now() > deadline {
                return Err(self.explained(&format!("{what}: not within {CONVERGE_TIMEOUT:?}"), &wrong));
            }
            thread::sleep(LOOK_INTERVAL);
        }
        self.journal.allow_only(&self.wanted);
        let shares: Vec<_> = self.nodes.iter().map(|node| format!("{node} {}", self.share(&node.name))).collect();
        println!("[{:5.2} s] ok      {what}: {}", self.began.elapsed().as_secs_f64(), shares.join(", "));
        Ok(())
    }

    /// Waits until a condition holds.
    pub(crate) fn wait_for(
        &mut self,
        what: &str,
        holds: impl FnMut(&mut Cluster) -> Result<bool, String>,
    ) -> Result<(), String> {
        self.wait_within(CONVERGE_TIMEOUT, what, holds)
    }

    pub(crate) fn wait_within(
        &mut self,
        timeout: Duration,
        what: &str,
        mut holds: impl FnMut(&mut Cluster) -> Result<bool, String>,
    ) -> Result<(), String> {
        let deadline = Instant::now() + timeout;
        loop {
            self.read_journal(what)?;
            if holds(self)? {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(self.explained(&format!("{what}: not within {timeout:?}"), &[]));
            }
            thread::sleep(LOOK_INTERVAL);
        }
    }

    /// Reads new journal entries.
    ///
    /// # Errors
    ///
    /// Fails if a child ran twice or came back.
    pub(crate) fn read_journal(&mut self, what: &str) -> Result<bool, String> {
        self.journal.read().map_err(|wrong| self.explained(what, &[wrong]))
    }

    /// Whether a node considers another's wire version incompatible, which waiting does not fix.
    fn is_another_version(&mut self) -> Result<bool, String> {
        for node in &mut self.nodes {
            if node.call("refused")?.contains("refused_wire_version") {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn share(&self, name: &str) -> usize {
        self.journal.children().filter(|(_, run)| run.node == name).count()
    }

    /// Describes how the journal and the answers of each node differ from the expected state.
    fn differences(&mut self) -> Result<Vec<String>, String> {
        let mut wrong = Vec::new();
        for (id, text) in &self.wanted {
            match self.journal.running(id)[..] {
                [run] if run.text != *text => wrong.push(format!("{id} runs with {:?}, not {text:?}", run.text)),
                [run] if id.starts_with("west") && !WEST.contains(&&*run.node) => {
                    wrong.push(format!("{id} runs on {}, which is not in the west", run.node));
                }
                [_] => {}
                [] => wrong.push(format!("{id} runs nowhere")),
                [one, other, ..] => wrong.push(format!("{id} still runs on {} and {}", one.node, other.node)),
            }
        }
        let surplus = self.journal.children().filter(|(id, _)| !self.wanted.contains_key(*id));
        wrong.extend(surplus.map(|(id, run)| format!("{id} still runs on {}", run.node)));
        // A third of an even share: placement is by hash.
        let least = self.wanted.len() / self.nodes.len().max(1) / 3;
        let poor = self.nodes.iter().map(|node| (node, self.share(&node.name))).filter(|(_, share)| *share < least);
        wrong.extend(poor.map(|(node, share)| format!("{node} runs {share} children, not even {least}")));

        let names = self.names().into_iter().collect();
        let mut strangers = Vec::new();
        for node in &mut self.nodes {
            let who = format!("{node}, settled members");
            strangers.extend(difference(&who, &names, &node.call("members")?));
        }
        if !strangers.is_empty() {
            // These come first, since they explain the rest. Listings are not requested, because a node answers only once it has settled.
            strangers.extend(wrong);
            return Ok(strangers);
        }
        let running = self.journal.children().map(|(id, run)| format!("{id}:{}:running", run.node)).collect();
        for node in &mut self.nodes {
            wrong.extend(difference(&format!("{node}, listing"), &running, &node.call("list")?));
        }
        Ok(wrong)
    }

    /// Describes a failure, with the diagnostics of the nodes.
    pub(crate) fn explained(&mut self, what: &str, wrong: &[String]) -> String {
        let mut text = format!("{what}\n");
        wrong.iter().take(12).for_each(|line| text += &format!("    {line}\n"));
        if wrong.len() > 12 {
            text += &format!("    and {} more\n", wrong.len() - 12);
        }
        for node in &mut self.nodes {
            let refused = node.call("refused").unwrap_or_else(|error| error);
            text += &format!("  {node} refused {}\n", if refused.is_empty() { "nothing" } else { &refused });
            node.warnings().iter().for_each(|line| text += &format!("    {line}\n"));
        }
        text
    }
}

/// Describes how an answer, a list separated by `;`, differs from the expected one.
fn difference(who: &str, expected: &BTreeSet<String>, answer: &str) -> Option<String> {
    let got: BTreeSet<String> = answer.split(';').filter(|part| !part.is_empty()).map(str::to_owned).collect();
    if got == *expected {
        return None;
    }
    let few = |parts: Vec<&String>| match parts.len() {
        0 => "nothing".to_owned(),
        1..=3 => parts.iter().map(|part| part.as_str()).collect::<Vec<_>>().join(", "),
        more => format!("{}, {} and {} more", parts[0], parts[1], more - 2),
    };
    let (missing, surplus) = (expected.difference(&got).collect(), got.difference(expected).collect());
    Some(format!("{who}: lacks {}, has {} too many", few(missing), few(surplus)))
}
