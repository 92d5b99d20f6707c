use std::sync::mpsc;

use super::*;

/// Longer than anything here takes.
const LONG: Duration = Duration::from_secs(30);

/// A route that says when it begins with a thing, and does it only when it is let.
fn held(workers: &Workers) -> (DeliveryQueue<u32>, mpsc::Receiver<u32>, mpsc::Sender<()>) {
    let (begins, begun) = mpsc::channel();
    let (go_on, told) = mpsc::channel();
    let queue = workers.queue(move |item| {
        let _ = begins.send(item);
        let _ = told.recv();
    });
    (queue, begun, go_on)
}

fn workers_left(workers: &Workers) -> usize {
    lock(&workers.0.work).workers
}

/// Goal: things arrive in their order, and whoever holds one of them up holds up nothing else. Method: one route is held up
/// while another one delivers a thousand things.
#[test]
fn one_route_that_is_held_up_leaves_the_others_alone() {
    let workers = Workers::start(0).unwrap();
    let (held, begun, go_on) = held(&workers);
    held.push(1);
    assert_eq!(begun.recv_timeout(LONG), Ok(1));
    let (sender, arrived) = mpsc::channel();
    let free = workers.queue(move |item| sender.send(item).unwrap());
    (0..1_000).for_each(|item| free.push(item));
    drop(free);
    assert!(arrived.iter().eq(0..1_000), "all arrive in their order, then the route ends");
    go_on.send(()).unwrap();
    drop((held, go_on));
    workers.finish(LONG);
    assert_eq!(workers_left(&workers), 0);
}

/// Goal: of what only the newest counts, no more than that waits. Method: three values while the first one is held up.
#[test]
fn only_the_newest_value_waits() {
    let workers = Workers::start(0).unwrap();
    let (queue, begun, go_on) = held(&workers);
    queue.replace(1);
    assert_eq!(begun.recv_timeout(LONG), Ok(1));
    (2..5).for_each(|value| queue.replace(value));
    go_on.send(()).unwrap();
    assert_eq!(begun.recv_timeout(LONG), Ok(4));
    drop((queue, go_on));
    workers.finish(LONG);
    assert_eq!(begun.iter().count(), 0);
}

struct Tells(mpsc::Sender<Option<String>>);

impl Drop for Tells {
    fn drop(&mut self) {
        let _ = self.0.send(thread::current().name().map(str::to_owned));
    }
}

/// Goal: a user's value is dropped by a courier while there are any, and never forgotten. Method: one before the end, one after.
#[test]
fn what_is_kept_is_dropped_by_a_courier() {
    let workers = Workers::start(0).unwrap();
    let (tells, told) = mpsc::channel();
    let (first, second) = (workers.defer_drop(Tells(tells.clone())), workers.defer_drop(Tells(tells)));
    drop(first);
    let name = told.recv_timeout(LONG).unwrap().expect("it has a name");
    assert!(name.starts_with("haulout-0-"), "{name}");
    workers.finish(LONG);
    drop(second);
    assert_eq!(told.recv_timeout(LONG).unwrap().as_deref(), thread::current().name());
}

/// Goal: the end waits no longer than it is told, and a courier that was held up ends when that is over. A panic ends none.
/// Method: a user's function that panics, then one that blocks beyond the end.
#[test]
fn a_courier_that_is_held_up_ends_later() {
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
