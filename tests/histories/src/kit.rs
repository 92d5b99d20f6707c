//! Runs the workload in the test kit, in virtual time. The seed decides everything, so a run repeats exactly.

mod faults;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::testing::{Cluster, Host, Report, Test};
use haulout::{BoxError, Supervisor};

pub(crate) use faults::Fault;

use crate::history::{Event, History, Moment, Phase};
use crate::rng::Rng;
use crate::workload::{self, Bug, CALM, CATCH_UP, Endpoint, Journal, Recorder, SCOPE};

/// The resolution of the times that counterexamples show.
const TICK: Duration = Duration::from_millis(50);

/// The time before the first fault. Without it, a seed whose faults never let the store work would fail as nearly empty.
const WARM_UP: Duration = Duration::from_secs(4);

/// The real time for which a node may be busy. It is generous, because the build is unoptimised and the machine may be busy.
const WATCHDOG: Duration = Duration::from_mins(2);

/// Everything that decides a run.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    /// If this is empty, the seed decides.
    pub(crate) faults: Vec<Fault>,
    pub(crate) bug: Option<Bug>,
}

impl Plan {
    /// Returns the arguments of this program that repeat the run.
    pub(crate) fn arguments(&self) -> String {
        let mut arguments = format!("kit --from {} --seeds 1", self.seed);
        for fault in &self.faults {
            arguments += &format!(" --fault {}", crate::option_name(fault));
        }
        if let Some(bug) = &self.bug {
            arguments += &format!(" --bug {}", crate::option_name(bug));
        }
        arguments
    }
}

/// The result of a run. The report says whether it has ended well.
pub(crate) struct Run {
    pub(crate) history: History,
    pub(crate) report: Report,
}

pub(crate) fn run(plan: &Plan) -> Result<Run, BoxError> {
    let journal = MemoryJournal::default();
    let report = Test::new().watchdog(WATCHDOG).run_seed(plan.seed, async |cluster| {
        // The kit runs a seed a second time if it fails.
        journal.take();
        let recorder = Arc::new(Recorder::new(plan.seed, plan.bug, 0, journal.clone()));
        tokio::select! {
            biased;
            result = run_phases(&cluster, plan, &recorder) => result,
            () = journal.follow_clock(&cluster) => unreachable!("the clock never stops"),
        }
    });
    let history = History::from_events(journal.take())?;
    Ok(Run { history, report })
}

async fn run_phases(cluster: &Cluster, plan: &Plan, recorder: &Arc<Recorder>) -> Result<(), BoxError> {
    let node_count = Rng::new(plan.seed, "nodes").pick(&[3, 4, 5]);
    cluster.start(node_count, service(recorder)).await?;
    for name in ["client-1", "client-2"] {
        let client = cluster.client(SCOPE).await?;
        workload::spawn_callers(&Endpoint::of_client(name, client, recorder.clone()));
    }
    let operator = cluster.client(SCOPE).await?;

    cluster.advance(WARM_UP).await;
    faults::inject_and_repair(cluster, &operator, recorder, &plan.faults).await?;
    cluster.advance(CATCH_UP).await;
    recorder.set_phase(Phase::Calm);
    cluster.advance(CALM).await;
    recorder.set_phase(Phase::Final);
    workload::finish(&operator, &cluster.store().handle(), &node_names(cluster), recorder).await?;

    // Faults make actors fail, but nothing may panic. A caller that has panicked would silently stop calling.
    match cluster.failures().into_iter().find(|failure| failure.contains("panicked")) {
        Some(failure) => Err(failure.into()),
        None => Ok(()),
    }
}

/// Returns what each process of a node runs: the actors, and callers of its own.
fn service(recorder: &Arc<Recorder>) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + use<> {
    let recorder = recorder.clone();
    move |host| serve(host, recorder.clone())
}

async fn serve(host: Host, recorder: Arc<Recorder>) -> Result<Supervisor, BoxError> {
    let scope = host.scope(SCOPE).await?;
    let supervisor = workload::register(scope, recorder.seed).join().await?;
    workload::spawn_callers(&Endpoint::of_node(host.name(), supervisor.clone(), recorder));
    Ok(supervisor)
}

fn node_names(cluster: &Cluster) -> Vec<String> {
    cluster.nodes().iter().map(|node| node.name().to_owned()).collect()
}

/// The journal of all processes. They take turns on one thread, so the number of events so far orders them exactly.
#[derive(Clone, Default)]
struct MemoryJournal(Arc<Mutex<Contents>>);

#[derive(Default)]
struct Contents {
    events: Vec<Event>,
    elapsed: Duration,
}

impl MemoryJournal {
    fn contents(&self) -> std::sync::MutexGuard<'_, Contents> {
        self.0.lock().expect("no holder panics")
    }

    /// Returns the events, and resets the journal.
    fn take(&self) -> Vec<Event> {
        let contents = std::mem::take(&mut *self.contents());
        contents.events
    }

    /// Keeps copying the cluster's time, which the tasks of nodes can't read. Never returns.
    async fn follow_clock(&self, cluster: &Cluster) {
        loop {
            self.contents().elapsed = cluster.elapsed();
            cluster.advance(TICK).await;
        }
    }
}

impl Journal for MemoryJournal {
    fn now(&self) -> Moment {
        let contents = self.contents();
        Moment { order: contents.events.len() as i64, elapsed_ms: contents.elapsed.as_millis() as u64 }
    }

    fn append(&self, event: Event) {
        self.contents().events.push(event);
    }
}
