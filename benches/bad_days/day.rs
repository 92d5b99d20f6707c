//! What a seed stands for: a service, its code and load, and what happens to it. Each dimension is drawn independently.

mod rates;
mod web_tier;

use std::fmt;
use std::time::Duration;

pub(crate) use self::rates::{Provider, Rates};
pub(crate) use self::web_tier::{Activity, WebTier};
use crate::random::Random;
use crate::{millis, secs};

#[derive(Clone, Debug)]
pub(crate) struct Day {
    pub(crate) random: Random,
    pub(crate) length: Duration,
    pub(crate) service: Service,
    pub(crate) web_tier: Option<WebTier>,
    pub(crate) rates: Rates,
    pub(crate) code: Code,
    pub(crate) rush: Rush,
    pub(crate) loads: Loads,
    pub(crate) change: Timed<Change>,
    pub(crate) faults: [Timed<Fault>; 2],
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Service {
    pub(crate) nodes: u64,
    pub(crate) children: u64,
    pub(crate) style: Style,
    pub(crate) has_store: bool,
    /// Whether every second child is heavy, and needs a label that every second node has. Actors and rows need no label.
    pub(crate) has_labels: bool,
    pub(crate) has_versions: bool,
    /// Whether a singleton runs beside the children.
    pub(crate) has_singleton: bool,
    /// Whether children hand over a state when they stop. Actors always have a state, which is in the store.
    pub(crate) hands_over: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    Plain,
    Grouped,
    Exclusive,
    Actors,
    /// The children come from `child_per_row`.
    Rows,
}

/// How long the parts of the user's code take. Actors have no `init` or `stop`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Code {
    pub(crate) init: Duration,
    pub(crate) stop: Duration,
    pub(crate) write: Duration,
    pub(crate) read: Duration,
    pub(crate) attempt_failed: Duration,
    pub(crate) finish: Duration,
    pub(crate) message: Duration,
    /// Each of the tasks that an actor with a load runs one after the other.
    pub(crate) shift: Duration,
}

/// The minutes in which one child is busy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rush {
    pub(crate) at: Duration,
    pub(crate) length: Duration,
    /// The writes, in percent of the child's capacity. For a pool, it is the wait in percent of the timeout.
    pub(crate) percent: u32,
    pub(crate) arrival: Arrival,
    pub(crate) writers: Callers,
    /// Users who write too, beside those writers, and need a fifth of the capacity.
    pub(crate) editors: Option<Callers>,
    pub(crate) readers: Callers,
    pub(crate) dashboard: Option<Callers>,
    /// How many tasks an actor gets at its beginning, and how often each fails.
    pub(crate) tasks: u64,
    pub(crate) task_failures: u32,
    /// How many durable messages an actor sends at its beginning, and how many actors get them. The busy actor is the first receiver.
    pub(crate) messages: u64,
    pub(crate) receivers: u64,
}

impl Rush {
    pub(crate) const READ_INTERVAL: Duration = millis(50);
    pub(crate) const DASHBOARD_INTERVAL: Duration = millis(200);
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Arrival {
    Random,
    Batches { every: Duration },
    Pool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Callers {
    pub(crate) timeout: Duration,
    /// Whether they end a call by dropping it, and declare at least the default timeout.
    pub(crate) drop_calls: bool,
    pub(crate) retries: u32,
}

/// The loads that children report.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Loads {
    pub(crate) spread: Spread,
    pub(crate) shape: Shape,
    pub(crate) time_scale: Duration,
}

/// How the loads of the children differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spread {
    Even,
    Skewed,
    /// The children that begin the day on one node are four times as busy as the others, wherever they run later.
    OneBusyNode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    Steady,
    WarmsUp,
    CatchesUp,
    Periodic,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timed<T> {
    pub(crate) what: T,
    pub(crate) at: Duration,
    /// Decides the details, such as the node.
    pub(crate) random: Random,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    None,
    /// A new node starts, and then an old one leaves.
    RollingDeploy,
    /// The same, but the old processes are killed.
    KillingDeploy,
    /// Another killing deploy follows at once.
    TwoKillingDeploys,
    /// Each node leaves and returns under its name.
    StatefulDeploy,
    /// All nodes leave before new ones start.
    Recreate,
    /// Half of a rolling deploy is rolled back.
    Rollback,
    ScaleUp,
    ScaleDown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    None,
    Crashes {
        count: u64,
        every: Duration,
        on_one_node: bool,
    },
    /// A child ends its process so long after each start, for the rest of the day.
    Killer {
        after: Duration,
    },
    /// One process is paused a fifth of the time.
    SlowNode {
        pause: Duration,
        lasts: Duration,
    },
    /// The work of one node's children hangs for the rest of the day. They report no load, but still answer calls.
    StalledNode,
    SlowStore {
        delay: Duration,
        lasts: Duration,
    },
    /// Inits, runs and tasks fail on all nodes.
    DependencyAway {
        lasts: Duration,
    },
}

impl Day {
    pub(crate) const PROBE_INTERVAL: Duration = secs(1);

    /// Returns the day of a seed.
    pub(crate) fn draw(seed: u64) -> Day {
        let random = Random(seed);
        let mut rush = rush(random);
        // The rush begins in the first half of the day, and has to end before the day does.
        let length = secs(60 * random.pick("length", [4, 4, 4, 15, 30])).max(2 * rush.length);
        rush.at = time_in(random, length);
        let service = service(random);
        Day {
            random,
            length,
            service,
            web_tier: random.chance("web tier", 60).then(|| WebTier::draw(random.of("web tier", 0), length)),
            rates: Rates::draw(random.of("rates", 0), &service),
            code: code(random),
            rush,
            loads: Loads {
                spread: random.pick("spread", [Spread::Even, Spread::Skewed, Spread::OneBusyNode, Spread::OneBusyNode]),
                shape: random
                    .pick("shape", [Shape::Steady, Shape::Steady, Shape::WarmsUp, Shape::CatchesUp, Shape::Periodic]),
                time_scale: secs(random.pick("time scale", [60, 180, 300, 600])),
            },
            change: timed(random.of("change", 0), length, change),
            faults: [0, 1].map(|number| timed(random.of("fault", number), length, fault)),
        }
    }

    /// Returns how many children have a load. The others are idle, which keeps a day with thousands of them quick.
    pub(crate) fn loaded_children(&self) -> u64 {
        self.service.children.min(60)
    }

    /// Returns the number that stands for the singleton among those of the children.
    pub(crate) fn singleton(&self) -> u64 {
        self.service.children
    }

    /// Returns when the last fifth of the day begins, in which `FinalLoad` is measured.
    pub(crate) fn final_phase(&self) -> Duration {
        self.length * 4 / 5
    }

    /// Returns how many probes are sent.
    pub(crate) fn probes(&self) -> f64 {
        self.length.div_duration_f64(Day::PROBE_INTERVAL)
    }

    /// Returns about how many web routes ask for a permit.
    pub(crate) fn routes(&self) -> f64 {
        let Some(provider) = self.rates.provider else { return 0.0 };
        f64::from(provider.per_second * provider.routes_percent) / 100.0 * self.rush.length.as_secs_f64()
    }

    /// Returns the time between two of the permits that inits wait for, if they do.
    pub(crate) fn permit_interval(&self) -> Option<Duration> {
        let connecting_all = self.rates.connecting_all?;
        Some(connecting_all / self.service.children as u32)
    }

    pub(crate) fn edit_interval(&self) -> Duration {
        5 * self.code.write
    }

    pub(crate) fn needs_label(&self, child: u64) -> bool {
        self.service.has_labels && child.is_multiple_of(2)
    }

    /// Returns the load of a child whose run has this age.
    pub(crate) fn load(&self, child: u64, began_on_busy_node: bool, now: Duration, age: Duration) -> f64 {
        let random = self.random.of("child", child);
        let mut usual = match self.loads.spread {
            Spread::Skewed => random.pick("load", [10.0, 10.0, 30.0, 100.0, 400.0]),
            Spread::OneBusyNode if began_on_busy_node => 400.0,
            Spread::OneBusyNode | Spread::Even => 100.0,
        };
        if self.needs_label(child) {
            usual *= 10.0;
        }
        let scale = self.loads.time_scale;
        match self.loads.shape {
            Shape::WarmsUp if age < scale => usual * age.div_duration_f64(scale),
            Shape::CatchesUp if age < scale => usual * 5.0,
            Shape::Periodic => {
                let busy = scale.as_secs();
                let period = 4 * busy + random.below("period", 2 * busy);
                let is_busy = (now.as_secs() + random.below("phase", period)) % period < busy;
                if is_busy { usual * 5.0 } else { usual / 10.0 }
            }
            Shape::Steady | Shape::WarmsUp | Shape::CatchesUp => usual,
        }
    }
}

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Day { length, service, web_tier, rates, code, rush, loads, change, faults, .. } = self;
        write!(
            f,
            "  {service:?}\n  {web_tier:?}\n  {rates:?}\n  {code:?}\n  {rush:?}\n  {loads:?}\n  {length:?} with {:?} at {:?}",
            change.what, change.at
        )?;
        for fault in faults.iter().filter(|fault| fault.what != Fault::None) {
            write!(f, ", {:?} at {:?}", fault.what, fault.at)?;
        }
        Ok(())
    }
}

fn service(random: Random) -> Service {
    let style = random
        .pick("style", [Style::Plain, Style::Grouped, Style::Exclusive, Style::Actors, Style::Actors, Style::Rows]);
    Service {
        nodes: random.pick("nodes", [1, 2, 3, 3, 3, 4, 5, 6, 10]),
        children: random.pick("children", [10, 10, 30, 30, 60, 60, 60, 200, 500, 2_000]),
        style,
        has_store: matches!(style, Style::Exclusive | Style::Actors) || random.chance("store", 40),
        has_labels: !matches!(style, Style::Actors | Style::Rows) && random.chance("labels", 30),
        has_versions: random.chance("versions", 80),
        has_singleton: random.chance("singleton", 40),
        hands_over: style != Style::Actors && random.chance("hands over", 60),
    }
}

fn code(random: Random) -> Code {
    Code {
        init: millis(random.pick("init", [0, 50, 1_000, 5_000])),
        stop: millis(random.pick("stop", [0, 50, 3_000])),
        write: millis(random.pick("write", [20, 50, 100, 100, 200, 500])),
        read: millis(random.pick("read", [0, 0, 2])),
        attempt_failed: millis(random.pick("attempt_failed", [0, 20, 100, 200])),
        finish: millis(random.pick("finish", [0, 0, 20, 100])),
        message: millis(random.pick("message", [0, 5, 50])),
        shift: secs(random.pick("shift", [20, 60, 180])),
    }
}

/// Returns a rush at the beginning of the day.
fn rush(random: Random) -> Rush {
    let batches = Arrival::Batches { every: secs(random.pick("batches", [2, 5, 10, 10])) };
    let callers = |name, timeouts| {
        let random = random.of(name, 0);
        Callers {
            timeout: millis(random.pick("timeout", timeouts)),
            drop_calls: random.chance("drops", 20),
            retries: random.pick("retries", [0, 0, 0, 2]),
        }
    };
    let writers = callers("writers", [2_000, 5_000, 15_000, 60_000]);
    Rush {
        at: Duration::ZERO,
        // An overload has its full effect only after several timeouts.
        length: secs(random.pick("rush length", [60, 60, 60, 180])).max(8 * writers.timeout),
        percent: random.pick("percent", [10, 30, 45, 60, 80, 95, 120, 200, 200, 300]),
        arrival: random.pick("arrival", [Arrival::Random, batches, batches, Arrival::Pool]),
        writers,
        editors: random.chance("editors", 60).then(|| callers("editors", [2_000, 5_000, 5_000, 5_000])),
        readers: callers("readers", [2_000, 5_000, 5_000, 5_000]),
        dashboard: random.chance("dashboard", 60).then(|| callers("dashboard", [500, 1_000, 3_000, 3_000])),
        tasks: random.pick("tasks", [0, 30, 300, 300]),
        task_failures: random.pick("task failures", [0, 1, 4]),
        messages: random.pick("messages", [0, 100, 500]),
        receivers: random.pick("receivers", [1, 1, 10]),
    }
}

/// Returns a time in the first half of the day, so that the consequences are seen too.
fn time_in(random: Random, length: Duration) -> Duration {
    secs(random.below("time", length.as_secs() / 2))
}

fn timed<T>(random: Random, length: Duration, draw: fn(Random) -> T) -> Timed<T> {
    Timed { what: draw(random), at: time_in(random, length), random }
}

fn change(random: Random) -> Change {
    use Change::{
        KillingDeploy, Recreate, Rollback, RollingDeploy, ScaleDown, ScaleUp, StatefulDeploy, TwoKillingDeploys,
    };

    if random.chance("none", 25) {
        return Change::None;
    }
    random.pick(
        "kind",
        [
            RollingDeploy,
            RollingDeploy,
            KillingDeploy,
            TwoKillingDeploys,
            StatefulDeploy,
            Recreate,
            Rollback,
            ScaleUp,
            ScaleUp,
            ScaleDown,
        ],
    )
}

fn fault(random: Random) -> Fault {
    if random.chance("none", 50) {
        return Fault::None;
    }
    let lasts = secs(random.pick("lasts", [20, 60, 120]));
    let crashes = Fault::Crashes {
        count: random.pick("count", [1, 2, 4, 6]),
        every: secs(random.pick("every", [15, 40, 100])),
        on_one_node: random.chance("one node", 50),
    };
    let faults = [
        crashes,
        crashes,
        Fault::Killer { after: secs(random.pick("after", [1, 5, 20])) },
        Fault::SlowNode { pause: millis(random.pick("pause", [200, 1_500, 8_000])), lasts },
        Fault::StalledNode,
        Fault::SlowStore { delay: millis(random.pick("delay", [20, 100, 1_000])), lasts },
        Fault::DependencyAway { lasts },
    ];
    random.pick("kind", faults)
}
