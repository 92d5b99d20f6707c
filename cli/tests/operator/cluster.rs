//! A cluster of processes with a key and an SQLite store, and the program that operates it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{sleep, timeout};
use unicode_width::UnicodeWidthStr;

use crate::service::{JOBS, SCOPES};

pub(crate) const DEADLINE: Duration = Duration::from_mins(1);
pub(crate) const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

pub(crate) async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    timeout(DEADLINE, future).await.unwrap_or_else(|_| panic!("not in time: {what}"))
}

/// Waits until `check` returns `Ok`. Its error says what it has seen instead.
pub(crate) async fn until(what: &str, mut check: impl AsyncFnMut() -> Result<(), String>) {
    let mut seen = String::new();
    let poll = async {
        while let Err(other) = check().await {
            seen = other;
            sleep(Duration::from_millis(50)).await;
        }
    };
    let is_late = timeout(DEADLINE, poll).await.is_err();
    assert!(!is_late, "not in time: {what}\n{seen}");
}

/// Checks that a text has a phrase, wherever its lines are broken.
pub(crate) fn has(text: &str, phrase: &str) -> Result<(), String> {
    let is_there = text.split_whitespace().collect::<Vec<_>>().join(" ").contains(phrase);
    if is_there { Ok(()) } else { Err(format!("no {phrase:?} in:\n{text}")) }
}

/// What a command has printed, standard output first.
#[derive(Debug)]
pub(crate) struct Printed {
    pub(crate) code: i32,
    pub(crate) text: String,
}

impl Printed {
    #[track_caller]
    pub(crate) fn expect(&self, code: i32, phrases: &[&str]) {
        assert_eq!(self.code, code, "{}", self.text);
        for phrase in phrases.iter() {
            has(&self.text, phrase).unwrap_or_else(|why| panic!("{why}"));
        }
    }
}

pub(crate) struct Cluster {
    pub(crate) folder: PathBuf,
    /// The process of each node, and its address.
    nodes: BTreeMap<String, (Child, String)>,
    /// The program only knows the node that formed the cluster.
    seed: String,
}

impl Cluster {
    pub(crate) fn without_nodes() -> Cluster {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!("haulout-cli-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let folder = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&folder).unwrap();
        Cluster { folder, nodes: BTreeMap::new(), seed: String::new() }
    }

    /// Starts nodes, each with its scopes, and waits until the jobs have settled.
    pub(crate) async fn start(nodes: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster::without_nodes();
        for (name, scopes) in nodes {
            cluster.add(name, scopes).await;
        }
        cluster.settle(JOBS).await;
        cluster
    }

    pub(crate) async fn three() -> Cluster {
        Cluster::start(&[("node-a", "jobs"), ("node-b", "jobs"), ("node-c", "jobs")]).await
    }

    pub(crate) fn with_environment(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("HAULOUT_")) {
            command.env_remove(name);
        }
        command
            .current_dir(&self.folder)
            .kill_on_drop(true)
            .stdin(Stdio::null())
            .env("USER", "ana")
            .env_remove("SUDO_USER");
        command
            .env("HAULOUT_SECURITY_KEYS", KEY)
            .env("HAULOUT_STORE", "sqlite:store.db")
            .env("HAULOUT_SEEDS", &self.seed);
        command
    }

    pub(crate) async fn add(&mut self, name: &str, scopes: &str) {
        let log = std::fs::File::create(self.folder.join(format!("{name}.log"))).unwrap();
        let mut command = self.with_environment(std::env::current_exe().unwrap());
        command.args(["--exact", "service::node", "--nocapture"]).env(SCOPES, scopes).env("HAULOUT_NAME", name);
        let mut child =
            command.env("HAULOUT_SETTLE_TIMEOUT", "300ms").stdout(Stdio::piped()).stderr(log).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
        let addr = loop {
            let line =
                soon("a node starts", lines.next_line()).await.unwrap().unwrap_or_else(|| panic!("{}", self.log(name)));
            if let Some(addr) = line.strip_prefix("listening on ") {
                break addr.to_owned();
            }
        };
        if self.nodes.is_empty() {
            self.seed.clone_from(&addr);
        }
        self.nodes.insert(name.into(), (child, addr));
    }

    pub(crate) async fn client(&self, scope: &str) -> haulout::Client {
        let config = toml::from_str(&format!("seeds = [{:?}]\nsecurity.keys = [{KEY:?}]", self.seed)).unwrap();
        haulout::Client::connect(config, scope).await.unwrap()
    }

    pub(crate) fn signal(&self, name: &str, signal: Signal) {
        kill_process(Pid::from_raw(self.nodes[name].0.id().unwrap().cast_signed()).unwrap(), signal).unwrap();
    }

    /// Ends a node by a signal.
    pub(crate) async fn end(&mut self, name: &str, signal: Signal) {
        self.signal(name, signal);
        soon("a node ends", self.nodes.remove(name).unwrap().0.wait()).await.unwrap();
    }

    pub(crate) fn log(&self, name: &str) -> String {
        std::fs::read_to_string(self.folder.join(format!("{name}.log"))).unwrap()
    }

    /// Returns a command that runs a line in the shell, in which `haulout` is the program.
    pub(crate) fn shell(&self, line: &str) -> Command {
        let program =
            std::env::var_os("HAULOUT_PROGRAM").map_or(PathBuf::from(env!("CARGO_BIN_EXE_haulout")), PathBuf::from);
        let path = std::env::var_os("PATH").unwrap_or_default();
        let folders = program.parent().map(PathBuf::from).into_iter().chain(std::env::split_paths(&path));
        let mut command = self.with_environment("sh");
        command.env("PATH", std::env::join_paths(folders).unwrap()).args(["-c", line]);
        command
    }

    /// Runs a line, and checks what every output must be like.
    pub(crate) async fn run(&self, line: &str) -> Printed {
        let output = soon(line, self.shell(line).output()).await.unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let is_text = !["--json", "--quiet", "completions", "store ", "metrics"].iter().any(|word| line.contains(word));
        assert!(!is_text || text.lines().all(|line| line.width() <= 80), "too wide:\n{text}");
        assert!(!text.chars().any(|it| it.is_control() && it != '\n') && !text.contains(KEY), "{text:?}");
        Printed { code: output.status.code().unwrap(), text }
    }

    pub(crate) async fn json(&self, line: &str) -> Value {
        let output = soon(line, self.shell(&format!("{line} --json")).output()).await.unwrap();
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{line}: {output:?}"))
    }

    /// Starts a command that keeps running, and returns its lines.
    pub(crate) fn spawn(&self, line: &str) -> (Child, Lines<BufReader<ChildStdout>>) {
        let mut child = self.shell(&format!("exec {line}")).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        (child, lines)
    }

    /// Returns the node of each running child of the scope `jobs`.
    pub(crate) async fn places(&self) -> BTreeMap<String, String> {
        let found = self.json("haulout children --scope jobs --condition running").await;
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        found["children"].as_array().unwrap().iter().map(|child| (text(&child["id"]), text(&child["node"]))).collect()
    }

    /// Waits until this many children of `jobs` run, all on live nodes, and none is about to move.
    pub(crate) async fn settle(&self, children: usize) {
        until("the children have settled", async || {
            let status = self.json("haulout status --scope jobs").await;
            let members = status["scopes"][0]["members"].as_array().unwrap();
            let is_live =
                |it: &Value| self.nodes.contains_key(it["name"].as_str().unwrap()) && it["state"] != "joining";
            let is_settled = status["scopes"][0]["children"]["running"] == children && members.iter().all(is_live);
            is_settled.then_some(()).ok_or(status.to_string())
        })
        .await;
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.clear();
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}
