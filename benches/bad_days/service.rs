//! What each process of the service runs.

use std::sync::Arc;

use clap::ValueEnum;
use haulout::actor::{ActorOptions, TaskOptions};
use haulout::testing::Host;
use haulout::{BoxError, ChildSpec, Node, Supervisor};

use crate::children::{Account, Deliver, Worker};
use crate::day::Style;
#[allow(unused_imports, reason = "only older releases need it")]
use crate::releases::LacksOptions;
use crate::world::World;

pub(crate) const SCOPE: &str = "service";
const SET: &str = "worker";

/// How the service differs from the defaults of production.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Variant {
    Default,
    NoShedding,
    NoQuarantine,
    NoReserves,
    Balanced,
}

pub(crate) async fn start(
    host: Host,
    world: Arc<World>,
    variant: Variant,
    version: u32,
    is_labelled: bool,
) -> Result<Supervisor, BoxError> {
    let service = world.day.service;
    let node = Node::builder(host.config()).start().await?;
    let mut scope = node.scope(SCOPE).quarantine(true);
    scope = match variant {
        Variant::Default => scope,
        Variant::NoShedding => scope.shedding(false),
        Variant::NoQuarantine => scope.quarantine(false),
        Variant::NoReserves => scope.reserves(false),
        Variant::Balanced => scope.balance(100.0),
    };
    if service.has_store {
        scope = scope.store(host.store());
    }
    if service.has_versions {
        scope = scope.version(version.to_string());
    }
    if is_labelled {
        scope = scope.label("size", "large");
    }
    if service.style == Style::Actors {
        let deliveries = TaskOptions::default().running_max_per_actor(16);
        let options = ActorOptions::default().resource(world).task::<Deliver>(deliveries);
        return Ok(scope.actor_with::<Account>(options).join().await?);
    }

    let specs = (0..service.children).map(|number| spec(&world, number)).collect::<Result<Vec<_>, _>>()?;
    let supervisor = scope.kind_with(move |worker: &mut Worker| worker.world = Some(world.clone())).join().await?;
    // Every process applies the list, so that a service without a store has its children again after a full stop.
    tokio::spawn(supervisor.apply(SET, 1, specs).into_future());
    Ok(supervisor)
}

fn spec(world: &World, number: u64) -> Result<ChildSpec, BoxError> {
    let mut spec = ChildSpec::new(worker_id(world, number), &Worker { number, world: None })?;
    if world.day.needs_label(number) {
        spec = spec.node_selector([("size", "large")])?;
    }
    Ok(match world.day.service.style {
        Style::Grouped => spec.in_group(format!("{}-{}", number / 100, world.day.needs_label(number)))?,
        Style::Exclusive => spec.exclusive()?,
        Style::Plain | Style::Actors => spec,
    })
}

pub(crate) fn worker_id(world: &World, number: u64) -> String {
    format!("{SET}/{}", world.key(number))
}
