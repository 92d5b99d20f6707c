//! The deploys, and the comparison of the rooms with the replies that callers received.

use std::collections::VecDeque;
use std::net::SocketAddr;

use haulout::{ChildSpec, ChildState, Client, Config, Node, Supervisor, Which};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::callers::Callers;
use crate::ports::free_addr;
use crate::process::Process;
use crate::room::{self, History, ROOMS, Read, Room, SCOPE};
use crate::waiting::{DEADLINE, until};

const NODES: usize = 4;

/// The processes, oldest first, and a gateway: a node that runs no rooms and stays.
struct Service {
    config: Config,
    gateway: Supervisor,
    processes: VecDeque<Process>,
    /// Twice as many as nodes, used in turn. They are the seeds of the client.
    addrs: Vec<SocketAddr>,
    launches: usize,
    began: Instant,
}

impl Service {
    async fn start() -> Service {
        let own = free_addr();
        let addrs = (0..2 * NODES).map(|_| free_addr()).collect::<Vec<_>>();
        // Unoptimised nodes on a busy machine need longer than the default for 1,500 rooms.
        let config = Config { seeds: vec![own.to_string()], leave_timeout: DEADLINE / 2, ..Config::default() };
        let node = Node::builder(Config { name: Some("gateway".into()), bind: own, ..config.clone() }).start().await;
        let gateway = node.expect("a node starts").scope(SCOPE).join().await.expect("the scope is joined");
        let mut service =
            Service { config, gateway, processes: VecDeque::new(), addrs, launches: 0, began: Instant::now() };
        service.add(NODES, 1).await;
        let mut starts = JoinSet::new();
        for number in 0..ROOMS {
            // Most states fit into a datagram, some take several chunks, and a few several windows.
            let attachment_bytes =
                [(300, 400_000), (10, 20_000), (1, 500)].iter().find(|(every, _)| number % every == 0);
            let room = Room { attachment_bytes: attachment_bytes.expect("one fits").1, expects_crashes: false };
            let spec = ChildSpec::new(room::id(number), &room).expect("a spec");
            starts.spawn(service.gateway.start_child(spec).into_future());
        }
        starts.join_all().await.into_iter().collect::<Result<Vec<_>, _>>().expect("they are accepted");
        service.all_run("the rooms run").await;
        service
    }

    /// Starts processes of a version, and waits until they are ready.
    async fn add(&mut self, count: usize, version: u32) {
        for _ in 0..count {
            let name = format!("v{version}-{}", self.launches);
            let bind = self.addrs[self.launches % self.addrs.len()];
            self.processes
                .push_back(Process::start(&Config { name: Some(name), bind, ..self.config.clone() }, version));
            self.launches += 1;
        }
        let members = self.gateway.members();
        until("the processes are members", async || {
            let members = members.borrow().clone();
            let is_in =
                |process: &Process| members.iter().any(|member| *member.name == *process.name && member.settled);
            if self.processes.iter().all(is_in) { Ok(()) } else { Err(format!("{members:?}")) }
        })
        .await;
    }

    /// The oldest processes leave at the same time.
    async fn remove(&mut self, count: usize) {
        JoinSet::from_iter(self.processes.drain(..count).map(Process::leave)).join_all().await;
    }

    async fn all_run(&self, what: &str) {
        until(what, async || {
            let listed = self.gateway.which_children(Which::Global).await.expect("the gateway is there");
            let running = listed.iter().filter(|child| child.state == ChildState::Running).count();
            if running == ROOMS { Ok(()) } else { Err(format!("{running} rooms run")) }
        })
        .await;
        println!("{:6.2} s: {what}", self.began.elapsed().as_secs_f64());
    }

    /// Three deploys and a rollback, each in another order. No step waits for the moves of the one before.
    async fn deploy(&mut self, callers: &Callers) {
        for (version, first, then) in [(2, 1, 0), (3, 0, 1), (4, 2, 0), (3, 1, 1)] {
            let calls = callers.calls();
            for _ in 0..NODES / (first + then) {
                self.add(first, version).await;
                self.remove(first + then).await;
                self.add(then, version).await;
            }
            self.all_run(&format!("version {version} runs")).await;
            assert!(callers.calls() > calls + 100, "there was no load");
        }
    }

    async fn histories(&self) -> Vec<History> {
        let rooms = (0..ROOMS).map(|number| self.gateway.child(room::id(number)));
        let reads: Vec<_> =
            rooms.map(|room| tokio::spawn(async move { room.call(Read {}).within(DEADLINE).await })).collect();
        let mut histories = Vec::new();
        for read in reads {
            histories.push(read.await.expect("it does not panic").expect("the room replies"));
        }
        histories
    }
}

/// Goal: routine deploys neither lose nor duplicate an acknowledged message. Method: 3,000 rooms on four processes go through three rolling
/// deploys and a rollback, while a member and a client post to them. The client's own node is replaced too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn rooms_keep_every_message_through_three_deploys_and_a_rollback() {
    let mut service = Service::start().await;
    let seeds = service.addrs.iter().map(SocketAddr::to_string).collect();
    let client = Client::connect(Config { seeds, ..Config::default() }, SCOPE).await.expect("the client is admitted");
    let mut callers = Callers::default();
    callers.start(|room| service.gateway.child(room::id(room)));
    callers.start(|room| client.child(room::id(room)));
    service.deploy(&callers).await;

    let acknowledged = callers.finish().await;
    let histories = service.histories().await;
    for call in &acknowledged {
        assert_eq!(histories[call.room].messages.get(call.position), Some(&call.message), "room {}", call.room);
    }
    assert_eq!(histories.iter().map(|history| history.messages.len()).sum::<usize>(), acknowledged.len());
    // A room that had lost its state would have restarted its run count.
    assert!(histories.iter().all(|history| history.runs > 4));
    let moves = histories.iter().map(|history| history.runs - 1).sum::<usize>();
    println!("{} acknowledged messages outlived {moves} moves", acknowledged.len());
}
