use std::sync::mpsc;

use super::*;

/// Longer than anything here takes.
const LONG: Duration = Duration::from_secs(30);

/// A route that says when it begins with a thing, and does it only when it is let.
fn held(couriers: &Couriers) -> (Route<u32>, mpsc::Receiver<u32>, mpsc::Sender<()>) {
    let (begins, begun) = mpsc::channel();
    let (go_on, told) = mpsc::channel();
    let route = couriers.route(move |thing| {
        let _ = begins.send(thing);
        let _ = told.recv();
    });
    (route, begun, go_on)
}

fn couriers_left(couriers: &Couriers) -> usize {
    lock(&couriers.0.work).couriers
}

/// Goal: things arrive in their order, and whoever holds one of them up holds up nothing else. Method: one route is held up
/// while another one delivers a thousand things.
#[test]
fn one_route_that_is_held_up_leaves_the_others_alone() {
    let couriers = Couriers::hire(0).unwrap();
    let (held, begun, go_on) = held(&couriers);
    held.push(1);
    assert_eq!(begun.recv_timeout(LONG), Ok(1));
    let (sender, arrived) = mpsc::channel();
    let free = couriers.route(move |thing| sender.send(thing).unwrap());
    (0..1_000).for_each(|thing| free.push(thing));
    drop(free);
    assert!(arrived.iter().eq(0..1_000), "all arrive in their order, then the route ends");
    go_on.send(()).unwrap();
    drop((held, go_on));
    couriers.finish(LONG);
    assert_eq!(couriers_left(&couriers), 0);
}

/// Goal: of what only the newest counts, no more than that waits. Method: three values while the first one is held up.
#[test]
fn only_the_newest_value_waits() {
    let couriers = Couriers::hire(0).unwrap();
    let (route, begun, go_on) = held(&couriers);
    route.replace(1);
    assert_eq!(begun.recv_timeout(LONG), Ok(1));
    (2..5).for_each(|value| route.replace(value));
    go_on.send(()).unwrap();
    assert_eq!(begun.recv_timeout(LONG), Ok(4));
    drop((route, go_on));
    couriers.finish(LONG);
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
    let couriers = Couriers::hire(0).unwrap();
    let (tells, told) = mpsc::channel();
    let (first, second) = (couriers.keep(Tells(tells.clone())), couriers.keep(Tells(tells)));
    drop(first);
    let name = told.recv_timeout(LONG).unwrap().expect("it has a name");
    assert!(name.starts_with("haulout-0-"), "{name}");
    couriers.finish(LONG);
    drop(second);
    assert_eq!(told.recv_timeout(LONG).unwrap().as_deref(), thread::current().name());
}

/// Goal: the end waits no longer than it is told, and a courier that was held up ends when that is over. A panic ends none.
/// Method: a user's function that panics, then one that blocks beyond the end.
#[test]
fn a_courier_that_is_held_up_ends_later() {
    let couriers = Couriers::hire(0).unwrap();
    couriers.route(|()| panic!("a user's code panics, as it should")).push(());
    let (route, begun, go_on) = held(&couriers);
    route.push(1);
    assert_eq!(begun.recv_timeout(LONG), Ok(1));
    couriers.finish(Duration::from_millis(1));
    assert!(couriers_left(&couriers) > 0);
    drop((route, go_on));
    couriers.finish(LONG);
    assert_eq!(couriers_left(&couriers), 0);
}
