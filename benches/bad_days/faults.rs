//! Injects the faults of a day.

use haulout::testing::Cluster;
use tokio::time::sleep;

use crate::day::{Fault, Timed};
use crate::millis;
use crate::orchestrator::Orchestrator;
use crate::world::{KILLER, World};

/// Waits for the time of a fault, and injects it. Some faults never return.
pub(crate) async fn inject(fault: Timed<Fault>, cluster: &Cluster, orchestrator: &Orchestrator, world: &World) {
    sleep(fault.at).await;
    let node = |number| orchestrator.pick(fault.random.of("victim", number).below("node", 1_000));
    match fault.what {
        Fault::None => {}
        Fault::Crashes { count, every, on_one_node } => {
            for number in 0..count {
                if let Some(node) = node(if on_one_node { 0 } else { number }) {
                    orchestrator.crash(&node);
                }
                sleep(every).await;
            }
        }
        Fault::Killer { after } => loop {
            sleep(millis(200)).await;
            let Some((name, age)) = world.state().run_of(KILLER) else { continue };
            if age >= after
                && let Some(node) = cluster.nodes().iter().find(|node| node.name() == name)
            {
                orchestrator.crash(node);
            }
        },
        Fault::SlowNode { pause, lasts } => {
            let Some(node) = node(0) else { return };
            for _ in 0..lasts.as_millis().div_ceil(5 * pause.as_millis()) {
                node.pause();
                sleep(pause).await;
                node.resume();
                sleep(4 * pause).await;
            }
        }
        Fault::StalledNode => world.state().stalled_node = node(0).map(|node| node.name().to_owned()),
        Fault::SlowStore { delay, lasts } => {
            cluster.store().slow(delay);
            sleep(lasts).await;
            cluster.store().up();
        }
        Fault::DependencyAway { lasts } => {
            world.state().dependency_outages += 1;
            sleep(lasts).await;
            world.state().dependency_outages -= 1;
        }
    }
}
