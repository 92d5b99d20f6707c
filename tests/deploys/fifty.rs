//! Fifty processes, each with 1,024 file descriptors, go through a deploy and lose a third of their number.

use std::collections::BTreeSet;

use haulout::{ChildSpec, ChildState, Config, Node, Profile, Supervisor, Which};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::ports::free_addr;
use crate::process::Process;
use crate::room::{self, Post, Read, Room, SCOPE};
use crate::waiting::{DEADLINE, until};

const NODES: usize = 50;
const ROOMS: usize = 500;
/// A surge of 25 %.
const AT_ONCE: usize = 13;

/// Starts processes, and waits until they have settled.
async fn add(gateway: &Supervisor, config: &Config, version: u32, numbers: std::ops::Range<usize>) -> Vec<Process> {
    let start = |number| {
        let config = Config { name: Some(format!("v{version}-{number}")), bind: free_addr(), ..config.clone() };
        Process::start_with_few_descriptors(&config, version)
    };
    let processes = Vec::from_iter(numbers.map(start));
    until("the processes are members", async || {
        let members = gateway.members().borrow().clone();
        let has_settled = |name: &&String| members.iter().any(|member| *member.name == ***name && member.settled);
        let missing = processes.iter().map(|process| &process.name).find(|name| !has_settled(name));
        missing.map_or(Ok(()), |name| Err(format!("{name} has not settled")))
    })
    .await;
    processes
}

/// Waits until every room runs on one of these processes.
async fn all_run_on(gateway: &Supervisor, processes: &[Process]) {
    let names = BTreeSet::from_iter(processes.iter().map(|process| process.name.as_str()));
    until("the rooms run", async || {
        let listed = gateway.which_children(Which::Global).await.expect("the gateway is there");
        let running = listed.iter().filter(|child| child.state == ChildState::Running);
        let count = running.filter(|child| child.node.as_deref().is_some_and(|node| names.contains(node))).count();
        if count == ROOMS { Ok(()) } else { Err(format!("{count} rooms run")) }
    })
    .await;
}

/// Returns the messages of each room, and how many runs have had them.
async fn read_all(gateway: &Supervisor) -> Vec<(Vec<u64>, usize)> {
    let mut histories = Vec::new();
    for number in 0..ROOMS {
        let history = gateway.child(room::id(number)).call(Read {}).within(DEADLINE).await.expect("the room replies");
        histories.push((history.messages, history.runs));
    }
    histories
}

/// Goal: a large cluster of real processes deploys without losing state, survives the loss of a third, and stays within the usual limit of
/// open files. Method: see above. Every status request opens connections to all members too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn fifty_processes_go_through_a_deploy_and_lose_a_third() {
    let own = free_addr();
    let config = Config {
        seeds: vec![own.to_string()],
        profile: Profile::Lan,
        leave_timeout: DEADLINE / 2,
        ..Config::default()
    };
    let node = Node::builder(Config { name: Some("gateway".into()), bind: own, ..config.clone() }).start().await;
    let gateway = node.expect("a node starts").scope(SCOPE).join().await.expect("the scope is joined");
    let mut old = add(&gateway, &config, 1, 0..NODES).await;
    // The gateway has another version, but no children that a process could take over.
    assert!(gateway.members().borrow().iter().all(|member| !member.waits_for_place));
    for number in 0..ROOMS {
        let spec =
            ChildSpec::new(room::id(number), &Room { attachment_bytes: 500, expects_crashes: true }).expect("a spec");
        gateway.start_child(spec).running(DEADLINE).await.expect("the room starts");
        let post = Post { message: number as u64 };
        gateway.child(room::id(number)).call(post).within(DEADLINE).await.expect("the room replies");
    }

    let began = Instant::now();
    let mut new = Vec::new();
    while !old.is_empty() {
        let count = old.len().min(AT_ONCE);
        new.extend(add(&gateway, &config, 2, new.len()..new.len() + count).await);
        JoinSet::from_iter(old.drain(..count).map(Process::leave)).join_all().await;
    }
    all_run_on(&gateway, &new).await;
    let histories = read_all(&gateway).await;
    for (number, (messages, _)) in histories.iter().enumerate() {
        assert_eq!(*messages, [number as u64]);
    }
    let moves = histories.iter().map(|(_, runs)| runs - 1).sum::<usize>();
    println!("the deploy took {:.1?}, with {moves} moves of {ROOMS} rooms", began.elapsed());
    assert_eq!(gateway.status().await.expect("a status").problems(), []);

    let began = Instant::now();
    new.drain(..NODES / 3);
    all_run_on(&gateway, &new).await;
    println!("after the loss of a third, all rooms were listed as running within {:.1?}", began.elapsed());
    // The rooms of the processes that are left have not been interrupted.
    let kept = read_all(&gateway).await.into_iter().zip(histories).filter(|(now, before)| now == before).count();
    assert!(ROOMS / 2 < kept && kept < ROOMS, "{kept} rooms have kept their runs");
}
