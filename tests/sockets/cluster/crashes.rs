//! A killed process is detected through its closed connections, without waiting for a timeout. A paused process is not.
//!
//! These tests use the `wan` profile, where detection by silence takes half a minute. None of them waits that long.

use std::net::SocketAddr;

use haulout::proto::packet::{Codec, seal_plaintext};
use haulout::proto::wire::{Hello, Message, Protocol, Purpose};
use haulout::proto::{Identity, InstanceId, placement};
use haulout::{Config, Profile};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::cluster::processes::Processes;
use crate::support::cluster::ids;
use crate::support::process::Counts;
use crate::support::{config, require, soon, until};

/// Starts processes and waits until they have opened the persistent connections by which they watch each other.
async fn watching(count: usize) -> Processes {
    let mut processes = Processes::of(count, Config { profile: Profile::Wan, ..config() }).await;
    until("every node is watched by all others", async || {
        for process in &mut processes.all {
            let Counts { watches_opened, .. } = process.counts().await;
            // One to each other member, and one from each.
            require(watches_opened >= 2 * (count as u64 - 1), || format!("{} has {watches_opened}", process.name))?;
        }
        Ok(())
    })
    .await;
    processes
}

/// Goal: the death of a process is detected at once. Method: SIGKILL one of `count` processes. Its children must fail over before the
/// deadline, which detection by silence would not achieve. Their start reason must name the crash, and a survivor must have declared it.
async fn the_death_of_one_of(count: usize) {
    let ids = ids(12);
    let mut processes = watching(count).await;
    let before = processes.run_children(&ids).await;
    let lost = Processes::of_node(&before, "p1");
    processes.take("p1").kill(&processes.journal).await;
    processes.quiet(&ids).await;
    processes.journal.assert_no_overlap();
    for id in &ids {
        let runs = processes.journal.runs_of(id);
        assert_eq!(runs.len(), 1 + usize::from(lost.contains(id)), "{id}");
        let reported = runs.get(1).map(|run| &*run.start_reason);
        assert!(reported.is_none_or(|reported| reported == "taken over from p1, which crashed"), "{id}: {reported:?}");
    }
    let mut declared = 0;
    for process in &mut processes.all {
        let counts = process.counts().await;
        assert_eq!((counts.members_down, counts.rejoins), (1, 0), "{}", process.name);
        declared += counts.crashes_declared;
    }
    assert!(declared > 0, "it was noticed in another way");
    processes.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_process_is_noticed_at_once_by_the_others() {
    the_death_of_one_of(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_killed_process_is_noticed_at_once_by_the_only_other_one() {
    the_death_of_one_of(2).await;
}

/// Opens a persistent connection in the name of a member.
async fn forged_watch(watcher: SocketAddr, watched: Identity) -> TcpStream {
    let mut frame = Vec::new();
    let cluster = Config::default().cluster;
    Codec::plaintext(&cluster).begin(&mut frame, &[]);
    let mut frame = postcard::serialize_with_flavor(&watched, frame).expect("an identity can be written");
    let hello = Hello {
        cluster,
        placement: placement::fingerprint(),
        name: "anybody".into(),
        purpose: Purpose::Watch,
        nonce: [0; 16],
    };
    postcard::to_extend(&Message::Hello(hello), &mut frame).expect("a Hello can be written");
    postcard::to_extend(&Message::Protocol(Protocol::CURRENT), &mut frame).expect("a number can be written");
    seal_plaintext(&mut frame, 0);
    let mut stream = soon("the watcher accepts a connection", TcpStream::connect(watcher)).await.expect("it listens");
    let length = u32::try_from(frame.len()).expect("it is short").to_be_bytes();
    stream.write_all(&[&length[..], &frame].concat()).await.expect("it can be sent");
    soon("the watcher greets", stream.read_u32()).await.expect("a greeting");
    stream
}

/// Goal: a paused process is not considered crashed, whatever happens to its connections. Method: SIGSTOP one of three processes, and close
/// a connection in its name to both others. Their crash checks find that its kernel accepts connections, so it stays a member and resumes
/// normally.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(unix), ignore = "pauses a process")]
async fn a_paused_process_is_not_considered_crashed() {
    let ids = ids(6);
    let mut processes = watching(3).await;
    let before = processes.run_children(&ids).await;
    let mut stopped = processes.take("p1");
    let identity = Identity { addr: processes.addrs[1], bump: 0, instance: InstanceId::new(stopped.instance().await) };
    let streams = [forged_watch(processes.addrs[0], identity).await, forged_watch(processes.addrs[2], identity).await];
    stopped.pause();
    drop(streams);
    until("both crash checks have found the process alive", async || {
        for process in &mut processes.all {
            let Counts { looks, looks_alive, .. } = process.counts().await;
            require(looks > 0 && looks == looks_alive, || format!("{looks} checks, {looks_alive} found it alive"))?;
        }
        Ok(())
    })
    .await;
    stopped.resume();
    processes.all.insert(1, stopped);
    processes.quiet_as(&before).await;
    for process in &mut processes.all {
        let counts = process.counts().await;
        assert_eq!((counts.crashes_declared, counts.members_down, counts.rejoins), (0, 0, 0), "{}", process.name);
    }
    processes.end().await;
}
