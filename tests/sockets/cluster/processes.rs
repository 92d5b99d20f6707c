//! Clusters of separate processes, some of which are killed, restarted or paused.
//!
//! Failing tests leave their journal and the logs of their processes in the temporary directory.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use haulout::{Config, Profile, Restart};

use crate::support::cluster::{ids, nanos};
use crate::support::journal::now;
use crate::support::process::{Listed, Process, serve};
use crate::support::{Act, Journal, config, free_addr, require, until};

/// Not a test: the entry point of the processes that the tests below start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_in_a_process_of_its_own() {
    serve().await;
}

/// Processes named `p0`, `p1` and so on, and the journal of their children.
pub(crate) struct Processes {
    pub(crate) journal: Journal,
    config: Config,
    pub(crate) addrs: Vec<SocketAddr>,
    pub(crate) all: Vec<Process>,
}

impl Processes {
    pub(crate) async fn of(count: usize, config: Config) -> Processes {
        let mut processes = Processes { journal: Journal::new(), config, addrs: Vec::new(), all: Vec::new() };
        processes.choose_addrs(count);
        for number in 0..count {
            processes.start(number).await;
        }
        processes.know_each_other().await;
        processes
    }

    /// Chooses free addresses for the processes that start from now on, and makes these addresses the seeds.
    fn choose_addrs(&mut self, count: usize) {
        self.addrs = (0..count).map(|_| free_addr()).collect();
        self.config.seeds = self.addrs.iter().map(SocketAddr::to_string).collect();
    }

    /// On Windows, gives a killed process a new address for its next start. The server of Wine 8 sometimes keeps the UDP socket of a killed
    /// process open for good.
    fn avoid_leaked_port(&mut self, number: usize) {
        if cfg!(windows) {
            self.addrs[number] = free_addr();
            self.config.seeds[number] = self.addrs[number].to_string();
        }
    }

    pub(crate) async fn start(&mut self, number: usize) {
        let name = Some(format!("p{number}"));
        let config = Config { name, bind: self.addrs[number], ..self.config.clone() };
        self.all.push(Process::start(config, &self.journal).await);
        self.all.sort_by(|a, b| a.name.cmp(&b.name));
    }

    pub(crate) fn take(&mut self, name: &str) -> Process {
        let place = self.all.iter().position(|process| process.name == name).expect("a process of this name");
        self.all.remove(place)
    }

    pub(crate) async fn know_each_other(&mut self) {
        let names: Vec<String> = self.all.iter().map(|process| process.name.clone()).collect();
        until("all nodes know each other", async || {
            for process in &mut self.all {
                let known = process.members().await;
                require(known == names, || format!("{} knows {known:?}", process.name))?;
            }
            Ok(())
        })
        .await;
    }

    pub(crate) async fn run_children(&mut self, ids: &[String]) -> BTreeMap<String, String> {
        let count = self.all.len();
        for (number, id) in ids.iter().enumerate() {
            self.all[number % count].start_child(id, Act::Live, Restart::Permanent).await;
        }
        self.quiet(ids).await
    }

    /// Waits until exactly these children run, once each, and all processes agree. Returns where.
    pub(crate) async fn quiet(&mut self, ids: &[String]) -> BTreeMap<String, String> {
        let mut ids = ids.to_vec();
        ids.sort();
        until("the processes are quiet", async || {
            let first = self.all[0].list().await;
            let all_run = first.iter().all(|child| child.state == "running");
            require(all_run && first.iter().map(|child| &child.id).eq(&ids), || format!("{first:?} is listed"))?;
            for process in &mut self.all[1..] {
                let other = process.list().await;
                require(other == first, || format!("{} lists {other:?} and the first {first:?}", process.name))?;
            }
            let places = |child: &crate::support::process::Listed| child.node.iter().cloned().collect();
            let listed: BTreeMap<String, Vec<String>> =
                first.iter().map(|child| (child.id.clone(), places(child))).collect();
            let running = self.journal.running();
            require(running == listed, || format!("{running:?} run, and {listed:?} are listed"))?;
            Ok(listed.into_iter().filter_map(|(id, mut nodes)| Some((id, nodes.pop()?))).collect())
        })
        .await
    }

    /// Pauses a process until the others run all children, resumes it, and waits until it has rejoined. Returns the times of the pause and
    /// the resumption.
    async fn pause_until_taken_over(&mut self, name: &str) -> (u64, u64) {
        let mut paused = self.take(name);
        let stopped = now();
        paused.pause();
        until("the others run its children", async || {
            for process in &mut self.all {
                let listed = process.list().await;
                let is_elsewhere = |child: &Listed| child.state == "running" && child.node.as_deref() != Some(name);
                require(listed.iter().all(is_elsewhere), || format!("{listed:?}"))?;
            }
            Ok(())
        })
        .await;
        let resumed = now();
        paused.resume();
        until("it rejoins", async || require(paused.counts().await.rejoins > 0, || "it has not".into())).await;
        self.all.push(paused);
        self.know_each_other().await;
        (stopped, resumed)
    }

    /// Returns how many members each process has declared down.
    async fn downs(&mut self) -> Vec<u64> {
        let mut downs = Vec::new();
        for process in &mut self.all {
            downs.push(process.counts().await.members_down);
        }
        downs
    }

    /// Waits until children run where they ran before.
    pub(crate) async fn quiet_as(&mut self, before: &BTreeMap<String, String>) {
        let ids: Vec<String> = before.keys().cloned().collect();
        until("the same members have the same children", async || {
            let places = self.quiet(&ids).await;
            require(places == *before, || format!("{places:?} instead of {before:?}"))
        })
        .await;
    }

    pub(crate) fn of_node(places: &BTreeMap<String, String>, name: &str) -> Vec<String> {
        places.iter().filter(|(_, node)| *node == name).map(|(id, _)| id.clone()).collect()
    }

    pub(crate) async fn end(self) {
        for process in self.all {
            process.leave().await;
        }
        assert!(self.journal.running().is_empty(), "{:?}", self.journal.running());
    }
}

/// Goal: the children of a killed process run elsewhere, once, and nothing else is touched. Method: SIGKILL one of
/// three; each child of it must have two runs, every other child one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_children_of_a_killed_process_run_elsewhere_once() {
    let ids = ids(18);
    let mut processes = Processes::of(3, config()).await;
    let before = processes.run_children(&ids).await;
    let lost = Processes::of_node(&before, "p1");
    assert!(!lost.is_empty(), "{before:?}");
    processes.take("p1").kill(&processes.journal).await;
    processes.quiet(&ids).await;
    processes.journal.assert_no_overlap();
    for id in &ids {
        let runs = processes.journal.runs_of(id);
        assert_eq!(runs.len(), 1 + usize::from(lost.contains(id)), "{runs:?}");
    }
    processes.know_each_other().await;
    processes.end().await;
}

/// Goal: a start and a terminate that were acknowledged as replicated survive the node that took them. Method: that process is killed. The
/// terminated child must not return.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_killed_process_acknowledged_is_not_undone() {
    let mut ids = ids(8);
    let mut processes = Processes::of(3, config()).await;
    for id in &ids {
        processes.all[2].start_child(id, Act::Live, Restart::Permanent).await;
    }
    let gone = ids.pop().unwrap();
    processes.all[2].terminate_child(&gone).await;
    processes.take("p2").kill(&processes.journal).await;
    processes.quiet(&ids).await;
    processes.journal.assert_no_overlap();
    assert!(processes.journal.runs_of(&gone).len() <= 1);
    processes.end().await;
}

/// Goal: a restart on the same address proves that the old instance is gone, without failure detection. Method: with the `wan` profile,
/// where detection takes about twelve seconds, a process is killed and restarted at once. Its children must run again long before that.
/// Another node may run them until the new instance has settled.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_children_of_a_process_that_restarts_quickly_run_again_at_once_and_once() {
    let ids = ids(12);
    let mut processes = Processes::of(3, Config { profile: Profile::Wan, ..config() }).await;
    let before = processes.run_children(&ids).await;
    let lost = Processes::of_node(&before, "p1");
    let killed = now();
    processes.take("p1").kill(&processes.journal).await;
    processes.start(1).await;
    processes.quiet_as(&before).await;
    processes.journal.assert_no_overlap();
    for id in &ids {
        let runs = processes.journal.runs_of(id);
        if lost.contains(id) {
            let half_of_detection = nanos(Profile::Wan.suspicion_min() / 2);
            assert!(runs.len() <= 3 && runs[1].began < killed + half_of_detection, "{runs:?}, killed at {killed}");
        } else {
            assert_eq!(runs.len(), 1, "{runs:?}");
        }
    }
    processes.know_each_other().await;
    processes.end().await;
}

/// Goal: a process that was paused and declared down stops the children that were taken over and rejoins under its name. No child is lost.
/// Method: SIGSTOP one of three until the others run its children, then SIGCONT. Two copies are allowed until the resumed node learns of
/// the takeover. At the end there is one of each.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(unix), ignore = "pauses a process")]
async fn a_process_paused_longer_than_failure_detection_rejoins_and_no_child_is_lost() {
    let ids = ids(12);
    let mut processes = Processes::of(3, config()).await;
    let before = processes.run_children(&ids).await;
    let lost = Processes::of_node(&before, "p2");
    processes.pause_until_taken_over("p2").await;
    processes.quiet_as(&before).await;
    for id in &ids {
        let runs = processes.journal.runs_of(id).len();
        let moves = if lost.contains(id) { 3 } else { 1 };
        assert!(runs <= moves, "{id} ran {runs} times");
    }
    processes.end().await;
}

/// Goal: after a pause, a process reads its pending input before it acts, and restarts no child that was taken over until its own copy has
/// ended. It declares no member down, and reports the length of the pause in its log and metrics. Method: as above, checking the journal,
/// the counters of all nodes and the log of the process.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(unix), ignore = "pauses a process")]
async fn a_paused_process_stops_its_old_runs_accuses_nobody_and_reports_the_pause() {
    let ids = ids(12);
    let mut processes = Processes::of(3, config()).await;
    let before = processes.run_children(&ids).await;
    let lost = Processes::of_node(&before, "p2");
    let downs_before = processes.downs().await;
    let (stopped, resumed) = processes.pause_until_taken_over("p2").await;
    processes.quiet_as(&before).await;
    for id in &lost {
        let runs: Vec<_> = processes.journal.runs_of(id).into_iter().filter(|run| run.node == "p2").collect();
        let [old, new] = &runs[..] else { panic!("{id} did not come back once: {runs:?}") };
        assert!(old.ended.is_some_and(|ended| ended >= resumed && ended <= new.began), "{runs:?}");
    }
    let downs: Vec<u64> = processes.downs().await.into_iter().zip(downs_before).map(|(after, it)| after - it).collect();
    assert_eq!(downs, [1, 1, 0], "only p2 was declared down, and it declared no member down");
    let log = std::fs::read_to_string(processes.journal.dir().join("p2")).unwrap();
    assert!(log.contains("woken late; reading what waits before any timer fires"), "{log}");
    let line = log.lines().find(|line| line.contains("this process stood still")).expect("it is logged");
    let (_, lateness) = line.split_once("lateness=").expect("for how long");
    let lateness: f64 = lateness.split('s').next().and_then(|secs| secs.parse().ok()).expect("some seconds");
    let counts = processes.all.last_mut().expect("p2").counts().await;
    assert!(counts.wakeups_late_500ms > 0, "{counts:?}");
    // The first timer may have been due only some time after the pause began.
    let stood_still = (resumed - stopped) as f64 / 1e9;
    for late in [lateness, counts.wakeup_late_nanos_max as f64 / 1e9] {
        assert!(late > stood_still - 1.0 && late < stood_still + 5.0, "{late} s instead of {stood_still} s");
    }
    processes.end().await;
}

/// Goal: a completed child stays completed after a failover. Method: Transient and Temporary children end by themselves. When all nodes
/// know, their process is killed, and then each of the others is killed and restarted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn children_that_are_done_stay_done_after_failovers() {
    let mut processes = Processes::of(3, config()).await;
    let done = ids(6);
    for (number, id) in done.iter().enumerate() {
        let restart = if number % 2 == 0 { Restart::Transient } else { Restart::Temporary };
        processes.all[number % 3].start_child(id, Act::Finish, restart).await;
    }
    let seal = vec!["seal".to_owned()];
    processes.all[0].start_child("seal", Act::Live, Restart::Permanent).await;
    processes.quiet(&seal).await;
    for number in 0..3 {
        processes.take(&format!("p{number}")).kill(&processes.journal).await;
        processes.quiet(&seal).await;
        processes.avoid_leaked_port(number);
        processes.start(number).await;
        processes.know_each_other().await;
        processes.quiet(&seal).await;
    }
    for id in &done {
        assert_eq!(processes.journal.runs_of(id).len(), 1, "{id}");
    }
    processes.journal.assert_no_overlap();
    processes.end().await;
}

/// Goal: a Temporary child dies with its node. Method: SIGKILL the process that runs it; it must not run again, and
/// not be listed for ever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_temporary_child_dies_with_its_process() {
    let mut processes = Processes::of(3, config()).await;
    processes.all[0].start_child("temporary", Act::Live, Restart::Temporary).await;
    let place = processes.quiet(&["temporary".to_owned()]).await.remove("temporary").unwrap();
    processes.take(&place).kill(&processes.journal).await;
    processes.quiet(&[]).await;
    assert_eq!(processes.journal.runs().len(), 1);
    processes.end().await;
}

/// Goal: nodes that start after all have died form a new cluster. Method: all processes are killed at once and restarted. Nothing is
/// listed, and the ids are free.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn when_all_processes_die_at_once_dynamic_children_are_gone_and_the_cluster_starts_anew() {
    let ids = ids(6);
    let mut processes = Processes::of(3, config()).await;
    processes.run_children(&ids).await;
    for process in std::mem::take(&mut processes.all) {
        process.kill(&processes.journal).await;
    }
    for number in 0..3 {
        processes.avoid_leaked_port(number);
    }
    for number in 0..3 {
        processes.start(number).await;
    }
    processes.know_each_other().await;
    // Nothing is stored on disk. At most, the last process to be killed ran the children alone for a moment.
    processes.quiet(&[]).await;
    processes.run_children(&ids).await;
    tokio::time::timeout(Duration::from_secs(30), processes.end()).await.expect("all leave");
}
