//! The commands of an operator, which stop and move actors while they are called.

use std::time::Duration;

use futures_util::future::join_all;
use haulout::Client;
use tokio::time::{sleep, timeout};

use super::{ActorId, Recorder};
use crate::rng::Rng;

/// The longest time for which a node stays drained or an actor suspended.
const HOLD_MAX: Duration = Duration::from_secs(4);

#[derive(Clone, Copy)]
enum Command {
    Move,
    MoveBack,
    Restart,
    Drain,
    Suspend,
}

/// Runs a random command, and notes it. Faults may make it fail, which changes nothing about what must hold.
pub(crate) async fn run_command(client: &Client, nodes: &[String], recorder: &Recorder, rng: &mut Rng) {
    use Command::*;
    let actor = rng.pick(&ActorId::all());
    let child = actor.child_id(recorder.seed);
    let child = child.as_str();
    let node = rng.pick(nodes);
    let hold = rng.duration(HOLD_MAX);
    match rng.pick(&[Move, Move, Move, MoveBack, Restart, Drain, Suspend, Suspend]) {
        Move => {
            recorder.note(format!("move {actor} to {node}"));
            let _ = client.move_child(child, &node).await;
        }
        MoveBack => {
            recorder.note(format!("move {actor} back"));
            let _ = client.move_child_back(child).await;
        }
        Restart => {
            recorder.note(format!("restart {actor}"));
            let _ = client.restart_child(child).await;
        }
        Drain => {
            recorder.note(format!("drain {node} for {hold:?}"));
            let _ = timeout(hold, client.drain(&node)).await;
            sleep(hold).await;
            let _ = client.undrain(&node).await;
        }
        Suspend => {
            recorder.note(format!("suspend {actor} for {hold:?}"));
            let _ = client.suspend_child(child).await;
            sleep(hold).await;
            let _ = client.resume_child(child).await;
        }
    }
}

/// Resumes all actors and undrains all nodes, because a fault may have kept [`run_command`] from doing so.
///
/// Errors are ignored, since an actor need not exist. If one stays suspended, its final read fails.
pub(super) async fn undo_commands(client: &Client, nodes: &[String], seed: u64) {
    let children: Vec<String> = ActorId::all().into_iter().map(|actor| actor.child_id(seed)).collect();
    join_all(children.iter().map(|child| client.resume_child(child.as_str()))).await;
    join_all(nodes.iter().map(|node| client.undrain(node))).await;
}
