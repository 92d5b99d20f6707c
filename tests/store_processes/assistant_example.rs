//! `examples/assistant` as processes on PostgreSQL: 200 answers of 20 s through a rolling deploy, and 200 more through `kill -9`.

#[path = "../../examples/assistant/conversation.rs"]
mod conversation;
#[path = "../../examples/assistant/model.rs"]
mod model;

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use haulout::{Client, Config};
use rustix::process::Signal;
use tokio::process::Child;
use tokio::task::JoinSet;

use self::conversation::{Command, Conversation};
use crate::database::{self, Database};
use crate::folder::Folder;
use crate::ports::free_addr;
use crate::process::signal;
use crate::waiting::{soon, until};

const CONVERSATIONS: usize = 200;

struct Service<'a> {
    folder: &'a Folder,
    url: String,
    unused: Vec<SocketAddr>,
    processes: VecDeque<Child>,
    logs: Vec<PathBuf>,
}

impl Service<'_> {
    async fn start_one(&mut self) {
        let addr = self.unused.pop().expect("an address");
        let path = self.folder.file(&format!("{}.log", addr.port()));
        let (log, program) = (File::create(&path).unwrap(), std::env::current_exe().unwrap());
        let mut command = tokio::process::Command::new(program.ancestors().nth(2).unwrap().join("examples/assistant"));
        command.args(["--store", &self.url, "--answer-seconds", "20"]).env("HAULOUT_BIND", addr.to_string());
        let process =
            command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).kill_on_drop(true).spawn();
        self.processes.push_back(process.expect("the example is built: cargo build --workspace --example assistant"));
        until("the process is ready", async || {
            let log = std::fs::read_to_string(&path).unwrap();
            if log.contains("Ready.") { Ok(()) } else { Err(log) }
        })
        .await;
        self.logs.push(path);
    }

    async fn end_oldest(&mut self, how: Signal) {
        let mut process = self.processes.pop_front().expect("a process");
        signal(&process, how);
        assert_eq!(soon("the process ends", process.wait()).await.unwrap().success(), how == Signal::INT);
    }

    /// Returns how often the model was called, and with how many keys.
    fn model_calls(&self) -> (usize, usize) {
        let logs: String = self.logs.iter().map(|path| std::fs::read_to_string(path).unwrap()).collect();
        let calls = Vec::from_iter(logs.lines().filter(|line| line.starts_with("[the model is called")));
        (calls.len(), BTreeSet::from_iter(calls).len())
    }
}

async fn call_all(client: &Client, command: impl Fn() -> Command) -> Vec<Conversation> {
    let calls = (0..CONVERSATIONS).map(|key| client.actor::<Conversation>(key).call(command()).into_future());
    JoinSet::from_iter(calls).join_all().await.into_iter().map(|reply| reply.expect("no call fails")).collect()
}

async fn await_answers(client: &Client, prompts: &[&str]) {
    let expected = Vec::from_iter(prompts.iter().map(|prompt| (prompt.to_string(), model::answer_to(prompt))));
    until("all prompts are answered", async || {
        let (open, done): (Vec<_>, Vec<_>) =
            call_all(client, || Command::Status).await.into_iter().partition(|it| it.open.is_some());
        done.iter().for_each(|conversation| assert_eq!(conversation.transcript, expected));
        tokio::time::sleep(Duration::from_millis(200)).await;
        if open.is_empty() { Ok(()) } else { Err(format!("{} are open", open.len())) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; needs .ci/postgres, and the example to be built"]
async fn a_deploy_repeats_no_model_call_and_a_crash_no_answer() {
    let folder = Folder::new("assistant-example");
    let database = Database::start(&folder).await;
    let (url, unused) = (database::url(&database.servers()), Vec::from_iter((0..6).map(|_| free_addr())));
    let config = Config { seeds: unused.iter().map(SocketAddr::to_string).collect(), ..Config::default() };
    let mut service = Service { folder: &folder, url, unused, processes: VecDeque::new(), logs: Vec::new() };
    for _ in 0..3 {
        service.start_one().await;
    }
    let client = Client::connect(config, "assistant").await.unwrap();
    call_all(&client, || Command::Ask("first".into())).await;
    let deploy = async {
        for _ in 0..3 {
            service.start_one().await;
            service.end_oldest(Signal::INT).await;
        }
    };
    let keep_asking = async {
        loop {
            call_all(&client, || Command::Status).await;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::select! {
        () = deploy => {}
        () = keep_asking => {}
    }
    await_answers(&client, &["first"]).await;
    assert_eq!(service.model_calls(), (CONVERSATIONS, CONVERSATIONS));

    call_all(&client, || Command::Ask("second".into())).await;
    service.end_oldest(Signal::KILL).await;
    until("the killed node's tasks run again", async || {
        let (calls, _) = service.model_calls();
        if calls > 2 * CONVERSATIONS { Ok(()) } else { Err(format!("{calls} calls")) }
    })
    .await;
    await_answers(&client, &["first", "second"]).await;
    let (calls, keys) = service.model_calls();
    println!("the crash has repeated {} calls", calls - keys);
    assert_eq!(keys, 2 * CONVERSATIONS);
}
