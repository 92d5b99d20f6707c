//! The service as three processes on PostgreSQL. Run it with `.ci/run feeds`.

mod harness;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use harness::{Database, Replicas, Step, until};
use rustix::process::Signal;

/// A child that prints nothing for this long, which is 20 of its intervals, counts as stopped.
const WINDOW: Duration = Duration::from_secs(1);
const FEEDS: usize = 30;

struct Service {
    replicas: Replicas,
    database: Database,
    began: Instant,
    /// The length of the secret of each feed that should be polled.
    feeds: BTreeMap<usize, usize>,
}

impl Service {
    fn start(list_interval: &str) -> Service {
        let began = Instant::now();
        let database = Database::create();
        let mut command = Command::new(env!("CARGO_BIN_EXE_feeds"));
        command.env_clear().env("DATABASE_URL", database.url()).envs([
            ("FEEDS_LISTEN", "127.0.0.1:0"),
            ("FEEDS_WORK_INTERVAL", "50ms"),
            ("FEEDS_LIST_INTERVAL", list_interval),
            // So SIGSTOP can interrupt only one step.
            ("TOKIO_WORKER_THREADS", "1"),
        ]);
        let mut service = Service { replicas: Replicas::start(command), database, began, feeds: BTreeMap::new() };
        service.insert_feeds();
        service
    }

    fn sql(&self, statement: &str) {
        self.database.run("psql", &["-X", "-c", statement, &self.database.url()]);
    }

    fn insert_feeds(&mut self) {
        self.sql(&format!("INSERT INTO feeds (id, secret) SELECT generate_series(1, {FEEDS}), 'a'"));
        self.feeds.extend((1..=FEEDS).map(|id| (id, 1)));
    }

    /// Inserts a feed, changes one, and leaves one for the cleaner to delete, without telling the service.
    fn change_feeds(&mut self) {
        let (expired, _) = self.feeds.pop_first().unwrap();
        let changed = expired + 1;
        let new = expired + FEEDS;
        self.sql(&format!(
            "UPDATE feeds SET expires = now() WHERE id = {expired};
             UPDATE feeds SET secret = 'ab', version = DEFAULT WHERE id = {changed};
             INSERT INTO feeds (id, secret) VALUES ({new}, 'a')"
        ));
        self.feeds.extend([(changed, 2), (new, 1)]);
    }

    fn request(&self, process: u32, line: &str, body: &str) {
        let url = self.replicas.wait_for_url(process);
        let mut socket = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
        socket.set_read_timeout(Some(Duration::from_mins(1))).unwrap();
        write!(socket, "{line} HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        assert!(response.contains(" 204 "), "{response}");
    }

    /// Waits for a whole window in which the cleaner and exactly the right feeds work.
    fn works(&self, after: &str) {
        let mut expected = BTreeSet::from(["cleaner deleted 0 expired feeds".to_owned()]);
        for (id, length) in &self.feeds {
            expected.insert(format!("feeds/{id} polled with a secret of {length} bytes"));
        }
        until(&format!("the right children work after {after}"), || {
            let steps = self.watch();
            let seen = BTreeSet::from_iter(steps.iter().map(|step| format!("{} {}", step.child, step.what)));
            (seen == expected).then_some(())
        });
    }

    fn watch(&self) -> Vec<Step> {
        let now = Instant::now();
        std::thread::sleep(WINDOW);
        self.replicas.steps_since(now)
    }

    /// Checks that all children resume, and that the cleaner and the lister do their jobs.
    fn recovers(&mut self, after: &str) {
        self.change_feeds();
        self.works(after);
    }

    fn host_of_cleaner(&self) -> u32 {
        self.replicas.next_step("cleaner").process
    }

    fn runs_since(&self, since: Instant, child: &str) -> usize {
        let steps = self.replicas.steps_since(since);
        BTreeSet::from_iter(steps.iter().filter(|step| step.child == child).map(|step| step.run)).len()
    }

    /// Returns the steps that came after a step of a newer run of the same child.
    fn overlaps(&self) -> Vec<Step> {
        let mut newest = BTreeMap::<String, Step>::new();
        let mut overlaps = Vec::new();
        for step in self.replicas.steps_since(self.began) {
            assert_ne!(step.run, 0, "{step:?} is not exclusive");
            let known = newest.entry(step.child.clone()).or_insert_with(|| step.clone());
            if step.run > known.run {
                *known = step;
            } else if step.run < known.run || step.process != known.process {
                overlaps.push(step);
            }
        }
        overlaps
    }

    fn assert_no_overlap(&self) {
        let overlaps = self.overlaps();
        assert!(overlaps.is_empty(), "{overlaps:?}");
    }
}

/// The interval is too long to help, so only `refresh_rows` can make the changes known.
#[test]
fn a_change_through_any_replica_is_followed_without_waiting_for_the_interval() {
    let mut service = Service::start("1h");
    for process in service.replicas.processes() {
        for secret in ["first", "second"] {
            service.request(process, "PUT /feeds/0", secret);
            service.feeds.insert(0, secret.len());
            service.works("a PUT");
        }
        service.request(process, "DELETE /feeds/0", "");
        service.feeds.remove(&0);
        service.works("a DELETE");
    }
    assert_eq!(service.runs_since(service.began, "feeds/0"), 6);
    service.assert_no_overlap();
}

#[test]
fn work_resumes_after_sigterm_a_kill_and_a_deploy() {
    let mut service = Service::start("500ms");
    service.works("the start");
    for (signal, name) in [(Signal::TERM, "SIGTERM"), (Signal::KILL, "a kill")] {
        service.replicas.stop(service.host_of_cleaner(), signal);
        service.recovers(name);
        service.replicas.add();
    }
    service.replicas.deploy();
    service.recovers("a deploy");

    for process in service.replicas.processes() {
        service.replicas.stop(process, Signal::KILL);
    }
    service.change_feeds();
    service.replicas.add();
    service.works("a kill of all replicas");
    service.assert_no_overlap();
}

#[test]
fn a_frozen_replica_is_replaced_and_does_not_continue_its_runs() {
    let mut service = Service::start("500ms");
    service.works("the start");
    let frozen = service.host_of_cleaner();
    service.replicas.signal(frozen, Signal::STOP);
    service.recovers("a freeze");
    service.assert_no_overlap();

    service.replicas.signal(frozen, Signal::CONT);
    service.recovers("a thaw");
    until("the thawed replica gets work", || service.watch().into_iter().find(|step| step.process == frozen));
    // Nothing can stop a thread that was frozen in the middle of a step from finishing it. That is what fencing is for.
    match &service.overlaps()[..] {
        [] => {}
        [interrupted] => assert_eq!(interrupted.process, frozen),
        overlaps => panic!("{overlaps:?}"),
    }
}

#[test]
fn feeds_run_through_a_restart_of_the_database_and_resume_after_an_outage() {
    let mut service = Service::start("500ms");
    service.works("the start");
    let restart = Instant::now();
    service.database.stop();
    service.database.start();
    service.recovers("a restart of the database");
    // The first two feeds were changed.
    for id in 3..=FEEDS {
        assert_eq!(service.runs_since(restart, &format!("feeds/{id}")), 1, "runs of feed {id}");
    }

    service.database.stop();
    until("all work stops with the lease", || service.watch().is_empty().then_some(()));
    service.database.start();
    service.recovers("an outage of the database");
    service.assert_no_overlap();
}
