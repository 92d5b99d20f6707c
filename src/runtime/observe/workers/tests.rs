use std::sync::mpsc;
use std::thread;

use super::*;

/// Longer than anything here takes.
const LONG: Duration = Duration::from_secs(30);

/// Creates a queue whose handler reports each item and then blocks until it is released.
fn held(workers: &Workers) -> (DeliveryQueue<u32>, mpsc::Receiver<u32>, mpsc::Sender<()>) {
    let (begins, begun) = mpsc::channel();
    let (go_on, released) = mpsc::channel();
    let queue = workers.queue(move |item| {
        let _ = begins.send(item);
        let _ = released.recv();
    });
    (queue, begun, go_on)
}

fn workers_left(workers: &Workers) -> usize {
    lock(&workers.0.work).workers
}

/// Goal: items arrive in order, and a blocked queue does not block others. Method: one queue is blocked while another delivers a thousand
/// items.
#[test]
fn a_blocked_queue_does_not_block_others() {
    let workers = Workers::start(0).unwrap();
    let (held, begun, go_on) = held(&workers);
    held.push(1);
    assert_eq!(begun.recv_timeout(LONG), Ok(1));
    let (sender, arrived) = mpsc::channel();
    let free = workers.queue(move |item| sender.send(item).unwrap());
    for item in 0..1_000 {
        free.push(item);
    }
    drop(free);
    assert!(arrived.iter().eq(0..1_000), "all arrive in their order, then the route ends");
    go_on.send(()).unwrap();
    drop((held, go_on));
    workers.finish(LONG);
    assert_eq!(workers_left(&workers), 0);
}

/// Goal: `replace` keeps only the newest value. Method: three values while the first one is blocked.
#[test]
fn only_the_newest_value_waits() {
    let workers = Workers::start(0).unwrap();
    let (queue, begun, go_on) = held(&workers);
    queue.replace(1);
    assert_eq!(begun.recv_timeout(LONG), Ok(1));
    for value in 2..5 {
        queue.replace(value);
    }
    go_on.send(()).unwrap();
    assert_eq!(begun.recv_timeout(LONG), Ok(4));
    drop((queue, go_on));
    workers.finish(LONG);
    assert_eq!(begun.iter().count(), 0);
}

struct ReportsDrop(mpsc::Sender<Option<String>>);

impl Drop for ReportsDrop {
    fn drop(&mut self) {
        let _ = self.0.send(thread::current().name().map(str::to_owned));
    }
}

/// Goal: a worker drops a user's value while workers exist, and the value is never leaked. Method: one value before `finish`, one after.
#[test]
fn a_deferred_drop_runs_on_a_worker() {
    let workers = Workers::start(0).unwrap();
    let (sender, dropped) = mpsc::channel();
    let first = workers.defer_drop(ReportsDrop(sender.clone()));
    let second = workers.defer_drop(ReportsDrop(sender));
    drop(first);
    let name = dropped.recv_timeout(LONG).unwrap().expect("it has a name");
    assert!(name.starts_with("haulout-0-"), "{name}");
    workers.finish(LONG);
    drop(second);
    assert_eq!(dropped.recv_timeout(LONG).unwrap().as_deref(), thread::current().name());
}

/// Goal: `finish` keeps its time limit, a blocked worker exits later, and a panic ends no worker. Method: a handler that panics, then one
/// that blocks beyond the limit.
#[test]
fn a_blocked_worker_exits_later() {
    let workers = Workers::start(0).unwrap();
    workers.queue(|()| panic!("a user's code panics, as it should")).push(());
    let (queue, begun, go_on) = held(&workers);
    queue.push(1);
    assert_eq!(begun.recv_timeout(LONG), Ok(1));
    workers.finish(Duration::from_millis(1));
    assert!(workers_left(&workers) > 0);
    drop((queue, go_on));
    workers.finish(LONG);
    assert_eq!(workers_left(&workers), 0);
}
