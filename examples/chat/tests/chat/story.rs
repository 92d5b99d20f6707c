//! The chat as three processes under load, through a deploy, a crash, a pause and a full stop.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use crate::http::{self, Message};
use crate::users::{ROOMS, Users};

const FIRST: &str = env!("CARGO_BIN_EXE_chat");
const NEXT: &str = env!("CARGO_BIN_EXE_chat-next");
const DEADLINE: Duration = Duration::from_mins(1);

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !holds().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(DEADLINE, poll).await.unwrap_or_else(|_| panic!("not in time: {what}"));
}

async fn is_ready(addr: SocketAddr) -> bool {
    http::request(addr, "GET /ready", "accept: */*", "").await.is_ok()
}

struct Service {
    folder: PathBuf,
    /// The oldest first.
    processes: Vec<(Child, SocketAddr)>,
    users: Users,
}

impl Service {
    async fn start(&mut self, program: &str, count: usize) {
        for _ in 0..count {
            let mut command = Command::new(program);
            command.args(["--listen", "127.0.0.1:0", "--idle", "1"]).current_dir(&self.folder);
            let mut child = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
            let line =
                BufReader::new(child.stdout.take().unwrap()).lines().next_line().await.unwrap().expect("it starts");
            self.processes.push((child, line.split_once("http://").unwrap().1.parse().unwrap()));
        }
        for (_, addr) in &self.processes[self.processes.len() - count..] {
            until("a process is ready", async || is_ready(*addr).await).await;
            self.users.records().ready.push(*addr);
        }
    }

    fn signal_oldest(&self, signal: Signal) {
        kill_process(Pid::from_raw(self.processes[0].0.id().unwrap().cast_signed()).unwrap(), signal).unwrap();
    }

    /// Stops the oldest process. The load balancer goes on using it until it is no longer ready.
    async fn stop_oldest(&mut self, signal: Signal) {
        self.signal_oldest(signal);
        let (mut child, addr) = self.processes.remove(0);
        until("it is no longer ready", async || !is_ready(addr).await).await;
        self.users.records().ready.retain(|ready| *ready != addr);
        let status = timeout(DEADLINE, child.wait()).await.expect("it exits").unwrap();
        assert_eq!(status.success(), signal == Signal::TERM, "{status}");
    }

    async fn serves(&self, after: &str) {
        let goal = self.users.records().acknowledged.len() + 100;
        until(&format!("posts succeed after {after}"), async || self.users.records().acknowledged.len() >= goal).await;
    }

    /// Returns all messages of a room.
    async fn history(&self, room: usize) -> Vec<Message> {
        let addr = self.processes[room % 3].1;
        let (last, _) = http::post(addr, room, "last").await.unwrap();
        let (mut events, mut history) = (http::follow(addr, room, 0).await.unwrap(), Vec::new());
        for _ in 0..last {
            history.extend(timeout(DEADLINE, http::next_event(&mut events)).await.expect("the history ends").unwrap());
        }
        history
    }

    async fn check_room(&self, room: usize) {
        let history = self.history(room).await;
        assert!(history.iter().map(|(number, _)| *number).eq(1..=history.len() as u64), "room {room}: {history:?}");
        assert_eq!(
            history.iter().map(|(_, text)| text).collect::<BTreeSet<_>>().len(),
            history.len(),
            "a message is doubled"
        );
        let followed = || self.users.records().followed.get(&room).cloned().unwrap_or_else(|| history.clone());
        until("the follower has caught up", async || followed().len() >= history.len()).await;
        assert_eq!(followed(), history);
        let records = self.users.records();
        let acknowledged: BTreeSet<_> =
            records.acknowledged.iter().filter(|(of, _)| *of == room).map(|(_, it)| it).collect();
        assert_eq!(acknowledged, history[..history.len() - 1].iter().collect(), "room {room}");
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn no_message_is_lost_or_doubled_and_a_deploy_causes_no_error() {
    let folder = std::env::temp_dir().join(format!("haulout-chat-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let mut service = Service { folder, processes: Vec::new(), users: Users::default() };
    service.start(FIRST, 3).await;
    let (writers, _followers) = service.users.start();
    service.serves("the start").await;

    for _ in 0..3 {
        service.start(NEXT, 1).await;
        service.serves("a new process has joined").await;
        service.stop_oldest(Signal::TERM).await;
    }
    service.serves("the deploy").await;
    assert_eq!(service.users.records().errors, [""; 0]);

    service.stop_oldest(Signal::KILL).await;
    service.serves("a crash").await;
    service.start(NEXT, 1).await;

    service.signal_oldest(Signal::STOP);
    let paused = service.users.records().ready.remove(0);
    sleep(Duration::from_secs(5)).await;
    service.signal_oldest(Signal::CONT);
    service.users.records().ready.push(paused);
    service.serves("a pause").await;

    for _ in 0..3 {
        service.stop_oldest(Signal::KILL).await;
    }
    service.start(NEXT, 3).await;
    service.serves("a full stop").await;

    service.users.stop();
    timeout(DEADLINE, writers.join_all()).await.expect("the last posts succeed");
    for room in 0..ROOMS {
        service.check_room(room).await;
    }
    let records = service.users.records();
    println!("{} messages, {} requests failed during the faults", records.acknowledged.len(), records.errors.len());
}
