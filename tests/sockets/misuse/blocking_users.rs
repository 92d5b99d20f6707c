//! User code that holds or blocks resources shared with the library never stops a node.

use std::assert_matches;
use std::net::SocketAddr;
use std::sync::mpsc;
use std::time::Duration;

use haulout::{Config, JoinScopeError, Which};
use tokio::io::AsyncReadExt;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::cluster::processes::Processes;
use crate::support::cluster::{SCOPE, ids, nanos};
use crate::support::journal::now;
use crate::support::process::Process;
use crate::support::{Act, Cluster, Member, config, free_addr, soon};

/// Several times as long as failure detection takes with the `local` profile.
const HELD: Duration = Duration::from_secs(10);

/// Far longer than a command takes on a loaded machine, and shorter than [`HELD`].
const ANSWERED: Duration = Duration::from_secs(4);

/// Uses a node for [`HELD`] while user code blocks a shared resource. The node must answer, start a child, and see a new member join.
async fn use_for_a_while(cluster: &mut Cluster, name: &str) {
    let began = now();
    let newcomer = cluster.start(cluster.members.len()).await;
    cluster.members.push(newcomer);
    let mut number = 0;
    while now() - began < nanos(HELD) {
        let Member { node, supervisor } = cluster.named(name);
        let id = format!("meanwhile-{number}");
        let calls = async {
            let spec = cluster.journal.spec(&id, Act::Live);
            supervisor.start_child(spec).running(ANSWERED).await.expect("it runs somewhere");
            supervisor.whereis(id.as_str()).await.expect("the node is there").expect("the child runs");
            supervisor.terminate_child(id.as_str()).await.expect("it is known");
            node.stats().await.expect("the node is there");
            supervisor.which_children(Which::Global).await.expect("the node is there")
        };
        timeout(ANSWERED, calls).await.expect("calls are answered while something is held");
        number += 1;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Asserts that no node was declared down and no child ran twice.
async fn nobody_has_noticed(cluster: &Cluster, ids: &[String]) {
    cluster.know_each_other().await;
    cluster.quiet(ids).await;
    cluster.journal.assert_no_overlap();
    for Member { node, .. } in &cluster.members {
        let stats = node.stats().await.unwrap();
        assert_eq!((stats.members_down, stats.rejoins), (0, 0), "{}", node.name());
    }
}

/// Goal: borrowing the member list, even across a command to the same node, stops no node. Method: the test borrows it for ten seconds,
/// while it sends commands and another member joins. Afterwards the list is up to date.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_borrowed_list_of_members_stops_no_node() {
    let mut cluster = Cluster::of(3).await;
    let ids = ids(12);
    cluster.run_children(&ids, &Act::Live).await;
    let members = cluster.named("n1").supervisor.members();
    let borrowed = members.borrow();
    use_for_a_while(&mut cluster, "n1").await;
    assert_eq!(borrowed.len(), 3, "it can't change while it is borrowed");
    drop(borrowed);
    nobody_has_noticed(&cluster, &ids).await;
    cluster.end().await;
}

/// A value whose `drop` blocks until the test releases it.
struct BlockingDrop {
    dropping: Option<oneshot::Sender<()>>,
    go_on: mpsc::Receiver<()>,
}

impl Drop for BlockingDrop {
    fn drop(&mut self) {
        let _ = self.dropping.take().expect("it is dropped once").send(());
        let _ = self.go_on.recv();
    }
}

/// Goal: a value that a user's closure has captured may block when it is dropped. Method: a scope is joined a second time, which is
/// refused, with a closure that holds such a value.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_captured_value_that_blocks_when_it_is_dropped_stops_no_node() {
    let mut cluster = Cluster::of(3).await;
    let ids = ids(12);
    cluster.run_children(&ids, &Act::Live).await;
    let (dropping, is_dropped) = oneshot::channel();
    let (go_on, released) = mpsc::channel();
    let captured = std::sync::Mutex::new(BlockingDrop { dropping: Some(dropping), go_on: released });
    let again = cluster.named("n1").node.scope(SCOPE).kind_fn("other", move |_, _| {
        let _captured = &captured;
        async { Ok(()) }
    });
    let refused = timeout(ANSWERED, again.join()).await.expect("it is answered").expect_err("it is refused");
    assert_matches!(refused, JoinScopeError::AlreadyJoined(_));
    soon("the value is dropped", is_dropped).await.expect("it is dropped");
    use_for_a_while(&mut cluster, "n1").await;
    go_on.send(()).expect("it is still being dropped");
    nobody_has_noticed(&cluster, &ids).await;
    cluster.end().await;
}

/// Goal: a blocked log stops no node and loses no event. Method: one of three processes logs to a full pipe that is not read for ten
/// seconds, while another process joins. When the pipe is read, the log continues. Then the pipe is filled again, and the node still
/// leaves.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_blocked_log_stops_no_node() {
    let mut processes = Processes::of(2, config()).await;
    let addrs: Vec<SocketAddr> = vec![free_addr(), free_addr()];
    let seeds: Vec<String> = processes.addrs.iter().map(SocketAddr::to_string).collect();
    let config_of = |number: usize| Config {
        name: Some(format!("p{}", number + 2)),
        bind: addrs[number],
        seeds: seeds.clone(),
        ..config()
    };
    let (blocked, mut log) = Process::start_with_piped_log(config_of(0), &processes.journal).await;
    processes.all.push(blocked);
    processes.know_each_other().await;
    let ids = ids(12);
    processes.run_children(&ids).await;

    processes.all[2].fill_log().await;
    let began = now();
    let newcomer = Process::start(config_of(1), &processes.journal).await;
    processes.all.push(newcomer);
    while now() - began < nanos(HELD) {
        let listed = timeout(ANSWERED, processes.all[2].list()).await.expect("it answers while its log is blocked");
        assert_eq!(listed.len(), ids.len());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // The log is still blocked, but the process knows the new member.
    processes.know_each_other().await;
    processes.quiet(&ids).await;
    for process in &mut processes.all {
        let counts = process.counts().await;
        assert_eq!((counts.members_down, counts.rejoins), (0, 0), "{}: {counts:?}", process.name);
    }
    processes.journal.assert_no_overlap();

    let mut text = String::new();
    let is_reported = async {
        let mut part = vec![0; 1 << 16];
        while !text.contains("member=p3") {
            let length = log.read(&mut part).await.expect("a pipe can be read");
            text.push_str(&String::from_utf8_lossy(&part[..length]));
        }
    };
    soon("the newcomer is in the log once that is read", is_reported).await;

    let mut blocked = processes.take("p2");
    blocked.fill_log().await;
    timeout(ANSWERED, blocked.leave_cluster()).await.expect("it leaves while its log is blocked");
    processes.quiet(&ids).await;
    let reading = tokio::spawn(async move { tokio::io::copy(&mut log, &mut tokio::io::sink()).await });
    blocked.end().await;
    reading.await.expect("it is read").expect("a pipe can be read");
    processes.end().await;
}

/// Returns the names of a node's threads.
#[cfg(target_os = "linux")]
fn threads_of(node: &haulout::Node) -> Vec<String> {
    let name = format!("haulout-{}", node.addr().port());
    let threads = std::fs::read_dir("/proc/self/task").expect("this process").flatten();
    // A thread that has ended meanwhile has no name.
    let names = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("comm")).ok());
    names.map(|it| it.trim_end().to_owned()).filter(|it| *it == name || it.starts_with(&format!("{name}-"))).collect()
}

/// Goal: a node leaves no thread behind, also if its users held something when it left. Method: its threads are counted while a list
/// of members is borrowed, and after that.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_left_has_no_threads() {
    use crate::support::{require, until};

    let mut cluster = Cluster::of(2).await;
    let Member { node, supervisor } = cluster.take("n1");
    assert_eq!(threads_of(&node).len(), 3);
    let members = supervisor.members();
    let borrowed = members.borrow();
    // This changes the list.
    let newcomer = cluster.start(2).await;
    cluster.members.push(newcomer);
    cluster.members[0].knows(&["n0", "n1", "n2"]).await;
    timeout(ANSWERED, node.leave()).await.expect("it does not wait for long").unwrap();
    drop(borrowed);
    until("its threads have ended", async || {
        let threads = threads_of(&node);
        require(threads.is_empty(), || format!("{threads:?}"))
    })
    .await;
    cluster.end().await;
}
