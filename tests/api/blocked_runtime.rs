//! What `Node::lateness` and the metrics report while the children's runtime is blocked or busy. The tests watch from outside of it.
#![allow(clippy::disallowed_methods, reason = "these tests block real threads, and measure real time")]

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::sleep;
use std::time::{Duration, Instant};

use haulout::{ChildSpec, Config, Node, Profile, Supervisor};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;

const SOON: Duration = Duration::from_secs(30);
/// A stall that takes several checks to reach.
const LONG: Duration = Duration::from_secs(2);

/// A node whose runtime is driven by a thread of its own until this is dropped.
struct Service {
    supervisor: Supervisor,
    runtime: Handle,
    is_blocking: Arc<AtomicBool>,
    _stop: oneshot::Sender<()>,
}

impl Service {
    fn start(runtime: Runtime) -> Service {
        let is_blocking = Arc::new(AtomicBool::new(true));
        let flag = is_blocking.clone();
        let blocker = move |_, _| {
            let flag = flag.clone();
            async move {
                block_while(&flag);
                std::future::pending().await
            }
        };
        let (started, service) = mpsc::channel();
        let main = async move {
            let config = Config {
                profile: Profile::Local,
                settle_timeout: Some(Duration::from_millis(100)),
                ..Config::default()
            };
            let node = Node::builder(config).start().await.unwrap();
            let supervisor = node.scope("s").kind_fn("blocker", blocker).join().await.unwrap();
            supervisor.ready().await.unwrap();
            let (stop, stopped) = oneshot::channel();
            started.send(Service { supervisor, runtime: Handle::current(), is_blocking, _stop: stop }).unwrap();
            let _ = stopped.await;
        };
        std::thread::spawn(move || runtime.block_on(main));
        service.recv_timeout(SOON).unwrap()
    }

    fn start_blocking_child(&self) {
        let spec = ChildSpec::raw("blocker", "blocker", "").unwrap();
        outside(async { self.supervisor.start_child(spec).await }).unwrap();
    }

    fn unblock(&self) {
        self.is_blocking.store(false, Ordering::Relaxed);
    }

    fn lateness(&self) -> Duration {
        self.supervisor.node().lateness().unwrap()
    }

    fn blocked(&self) -> Duration {
        Duration::from_nanos(outside(self.supervisor.node().stats()).unwrap().blocked_nanos_max)
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.unblock();
    }
}

fn block_while(flag: &AtomicBool) {
    while flag.load(Ordering::Relaxed) {
        sleep(Duration::from_millis(10));
    }
}

fn single_threaded() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn two_workers() -> Runtime {
    Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

fn outside<T>(future: impl Future<Output = T>) -> T {
    single_threaded().block_on(future)
}

#[track_caller]
fn until(holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < SOON, "it holds soon");
        sleep(Duration::from_millis(20));
    }
}

/// Goal: a child that blocks the only thread fails the liveness probe, until it stops blocking.
#[test]
fn a_blocked_runtime_is_late() {
    let service = Service::start(single_threaded());
    service.start_blocking_child();
    until(|| service.lateness() > LONG);
    assert!(service.blocked() > LONG);
    service.unblock();
    until(|| service.lateness() < LONG && service.blocked().is_zero());
}

/// Goal: one blocked worker of two shows only in the metric. Both fail the liveness probe, even if one is not blocked by a child.
#[test]
fn a_runtime_is_late_only_if_all_workers_are_blocked() {
    let service = Service::start(two_workers());
    service.start_blocking_child();
    until(|| service.blocked() > 2 * LONG);
    assert!(service.lateness() < LONG);

    let flag = service.is_blocking.clone();
    service.runtime.spawn(async move { block_while(&flag) });
    until(|| service.lateness() > LONG);
}

/// Goal: a runtime whose tasks wait long for their turn is not late. Method: queue 5 s of work in short polls.
#[test]
fn a_busy_runtime_is_not_late() {
    let service = Service::start(single_threaded());
    let work = || async { sleep(Duration::from_millis(10)) };
    let tasks: Vec<_> = (0..500).map(|_| service.runtime.spawn(work())).collect();
    until(|| {
        assert!(service.lateness() < LONG);
        tasks.iter().all(|task| task.is_finished())
    });
}
