//! What each process of the service runs.

use std::sync::Arc;

use clap::ValueEnum;
use haulout::actor::{ActorOptions, TaskOptions};
use haulout::testing::Host;
use haulout::{BoxError, ChildContext, ChildSpec, Node, ScopeBuilder, Supervisor};

use crate::actor::{Account, Deliver};
use crate::day::Style;
use crate::worker::{Worker, work};
use crate::world::World;
use crate::{rates, secs};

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tier {
    Workers,
    Web,
}

/// What distinguishes one process from the others.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Process {
    pub(crate) tier: Tier,
    pub(crate) variant: Variant,
    pub(crate) version: u32,
    pub(crate) is_labelled: bool,
}

pub(crate) async fn start(host: Host, world: Arc<World>, process: Process) -> Result<Supervisor, BoxError> {
    let day = &world.day;
    let node = Node::builder(host.config()).start().await?;
    let mut scope = node.scope(SCOPE).quarantine(true);
    scope = match process.variant {
        Variant::NoShedding => scope.shedding(false),
        Variant::NoQuarantine => scope.quarantine(false),
        Variant::NoReserves => scope.reserves(false),
        Variant::Balanced if process.tier == Tier::Workers => scope.balance(100.0),
        Variant::Balanced | Variant::Default => scope,
    };
    if day.service.has_store {
        scope = scope.store(host.store());
    }
    if day.service.has_versions {
        scope = scope.version(format!("{:?}-{}", process.tier, process.version));
    }
    scope = rates::declare_provider(scope, day);
    let supervisor = match process.tier {
        Tier::Workers => join_as_worker(scope, world.clone(), process.is_labelled).await?,
        Tier::Web => scope.join().await?,
    };

    let serves_routes = process.tier == Tier::Web || day.web_tier.is_none();
    if serves_routes && let Some(provider) = day.rates.provider {
        let rate = node.shared_rate(rates::PROVIDER)?;
        let nodes = day.web_tier.map_or(day.service.nodes, |web_tier| web_tier.nodes);
        let random = day.random.of(host.name(), world.run);
        tokio::spawn(rates::serve_routes(world.clone(), provider, rate, nodes, random));
    }
    Ok(supervisor)
}

async fn join_as_worker(scope: ScopeBuilder, world: Arc<World>, is_labelled: bool) -> Result<Supervisor, BoxError> {
    let service = world.day.service;
    let mut scope = rates::declare_connections(scope, &world.day);
    if is_labelled {
        scope = scope.label("size", "large");
    }
    if service.has_singleton {
        let world = world.clone();
        scope = scope.singleton("cleaner", move |ctx: ChildContext| work(world.clone(), world.day.singleton(), ctx));
    }
    match service.style {
        Style::Actors => {
            let deliveries = TaskOptions::default().running_max_per_actor(16);
            let options = ActorOptions::default().resource(world).task::<Deliver>(deliveries);
            Ok(scope.actor_with::<Account>(options).join().await?)
        }
        Style::Rows => {
            let listed = world.clone();
            let list = move || list_rows(listed.clone());
            let run = move |(_, number): (String, u64), ctx: ChildContext| work(world.clone(), number, ctx);
            Ok(scope.child_per_row(SET, secs(10), list, run).join().await?)
        }
        Style::Plain | Style::Grouped | Style::Exclusive => {
            let specs = (0..service.children).map(|number| spec(&world, number)).collect::<Result<Vec<_>, _>>()?;
            let equip = move |worker: &mut Worker| worker.world = Some(world.clone());
            let supervisor = scope.kind_with(equip).join().await?;
            // Every process applies the list, so that a service without a store has its children again after a full stop.
            tokio::spawn(supervisor.apply(SET, 1, specs).into_future());
            Ok(supervisor)
        }
    }
}

async fn list_rows(world: Arc<World>) -> Result<Vec<(String, u64)>, BoxError> {
    world.use_dependency()?;
    Ok((0..world.day.service.children).map(|number| (world.key(number), number)).collect())
}

fn spec(world: &World, number: u64) -> Result<ChildSpec, BoxError> {
    let mut spec = ChildSpec::new(worker_id(world, number), &Worker { number, world: None })?;
    if world.day.needs_label(number) {
        spec = spec.node_selector([("size", "large")])?;
    }
    Ok(match world.day.service.style {
        Style::Grouped => spec.in_group(format!("{}-{}", number / 100, world.day.needs_label(number)))?,
        Style::Exclusive => spec.exclusive()?,
        Style::Plain | Style::Actors | Style::Rows => spec,
    })
}

pub(crate) fn worker_id(world: &World, number: u64) -> String {
    format!("{SET}/{}", world.key(number))
}
