//! Runs the body of a test for each seed, within its limits.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Once};
use std::time::Duration;

use tokio::runtime::Handle;

use super::cluster::Cluster;
use super::executor::{self, Launches, Running};
use super::report::Report;
use super::test_store::TestStore;
use super::watchdog;
use super::world::database::Database;
use super::world::process::Process;
use super::world::schedule::millis;
use super::world::{TEST_HOST, World};
use crate::error::BoxError;
use crate::runtime::sync::panic_text;
use crate::runtime::system::simulation::{Trace, trace};

/// The body of a test without its type, so that the kit is compiled once.
type Body<'a> = &'a dyn Fn(Cluster) -> Pin<Box<dyn Future<Output = Result<(), BoxError>> + 'a>>;

/// Runs `body` with a new, empty cluster for each seed from 0 to `count - 1`, or only for the seed in the variable `HAULOUT_SEED`.
///
/// The seed decides the latencies, the identities of the nodes and the faults of [`Cluster::chaos`]. Call this from a plain `#[test]`.
/// [`Test`] has the limits, and the [module](super) has an example.
///
/// # Panics
/// With the [`Report`] of the first seed that fails: `body` has returned an error, it or a task of it has panicked, or a limit was
/// exceeded. Also if `count` is 0, if `HAULOUT_SEED` is not a number, or if a tokio runtime is running on this thread.
#[track_caller]
pub fn seeds(count: u64, body: impl AsyncFn(Cluster) -> Result<(), BoxError>) {
    Test::new().run(0..count, body);
}

/// Runs a test with other limits or seeds than [`seeds`] does, or returns its report.
///
/// # Example
/// ```
/// use std::time::Duration;
///
/// let test = haulout::testing::Test::new().time_limit(Duration::from_secs(5));
/// let report = test.find_failure(7..9, async |_cluster| std::future::pending().await).expect("it hangs");
/// assert_eq!(report.seed(), 7);
/// ```
#[derive(Clone, Copy, Debug)]
#[must_use = "nothing happens until it is run"]
pub struct Test {
    time_limit: Duration,
    watchdog: Duration,
}

impl Default for Test {
    fn default() -> Self {
        Test::new()
    }
}

impl Test {
    /// Returns a test with the default limits.
    pub fn new() -> Self {
        Test { time_limit: Duration::from_mins(15), watchdog: Duration::from_secs(20) }
    }

    /// Sets the virtual time after which a run fails as hung. Default: 15 minutes.
    pub fn time_limit(self, time_limit: Duration) -> Self {
        Test { time_limit, ..self }
    }

    /// Sets the real time for which one node may be busy while virtual time stands still. Default: 20 s.
    ///
    /// The run then fails, and names the node and the child. If the busy task does not even yield, the report is printed and the process
    /// is aborted after half as long again, because nothing else can stop a thread.
    pub fn watchdog(self, watchdog: Duration) -> Self {
        Test { watchdog, ..self }
    }

    /// Like [`seeds`], for a range of seeds.
    ///
    /// # Panics
    /// As for [`seeds`].
    #[track_caller]
    pub fn run(self, seeds: Range<u64>, body: impl AsyncFn(Cluster) -> Result<(), BoxError>) {
        assert!(!seeds.is_empty(), "the range of seeds is empty, so nothing would be tested");
        let body: Body<'_> = &|cluster| Box::pin(body(cluster));
        if let Some(seed) = chosen_seed() {
            let report = self.run_and_repeat(seed, body);
            assert!(report.failure.is_none(), "{report:#}");
            println!("{report:#}");
        } else if let Some(report) = self.first_failure(seeds, body) {
            panic!("{report}");
        }
    }

    /// Returns the report of the first seed that fails. Use it to check that a test finds a planted bug. It ignores `HAULOUT_SEED`.
    ///
    /// # Panics
    /// If a tokio runtime is running on this thread.
    #[must_use]
    pub fn find_failure(
        self,
        seeds: Range<u64>,
        body: impl AsyncFn(Cluster) -> Result<(), BoxError>,
    ) -> Option<Report> {
        self.first_failure(seeds, &|cluster| Box::pin(body(cluster)))
    }

    /// Returns the report of one seed, whether it passes or fails. It ignores `HAULOUT_SEED`.
    ///
    /// # Panics
    /// If a tokio runtime is running on this thread.
    pub fn run_seed(self, seed: u64, body: impl AsyncFn(Cluster) -> Result<(), BoxError>) -> Report {
        self.run_and_repeat(seed, &|cluster| Box::pin(body(cluster)))
    }

    fn first_failure(self, seeds: Range<u64>, body: Body<'_>) -> Option<Report> {
        seeds.map(|seed| self.run_and_repeat(seed, body)).find(|report| report.failure.is_some())
    }

    /// Runs a seed, and once more if it fails.
    fn run_and_repeat(self, seed: u64, body: Body<'_>) -> Report {
        let (mut report, has_stalled) = self.run_watched(seed, body);
        if report.failure.is_some() && !has_stalled {
            eprintln!("\nseed {seed} has failed; it runs again, to see whether it repeats");
            let (again, _) = self.run_watched(seed, body);
            report.compare(&again);
        }
        report
    }

    fn run_watched(self, seed: u64, body: Body<'_>) -> (Report, bool) {
        assert!(
            Handle::try_current().is_err(),
            "haulout::testing has its own runtimes: use #[test], not #[tokio::test]"
        );
        trace_panics();
        let world = World::new(seed);
        let thread = std::thread::current();
        let test = thread.name().filter(|name| *name != "main");
        let has_stalled = watchdog::watch(&world, test, self.watchdog, || self.execute(&world, body));
        (Report::new(&world, test), has_stalled)
    }

    fn execute(self, world: &Arc<World>, body: Body<'_>) {
        let process = Process::new(world.clone(), TEST_HOST, "the test".into());
        let database = Database::new(world.seed);
        let (handle, connection) = database.connect(process.clone());
        let launches = Launches::default();
        let store = TestStore { database, journal: world.journal.clone(), handle };
        let cluster = Cluster::new(world.clone(), store.clone(), launches.clone());

        let main = async move {
            tokio::spawn(connection);
            let result = body(cluster).await.map_err(|error| error.to_string());
            world.journal.end(result.and_then(|()| store.check_fired()));
        };
        let mut running = vec![Running::new(process, Box::pin(main))];
        let run = || executor::run(world, &mut running, &launches, millis(self.time_limit));
        let why = match catch_unwind(AssertUnwindSafe(run)) {
            Ok(()) => "the test has not ended: it hangs, or needs a higher Test::time_limit".into(),
            Err(panic) => panic_text(&*panic).into(),
        };
        // Has no effect if the body has returned.
        world.journal.end(Err(why));

        let never_started = launches.take();
        drop(running);
        drop(never_started);
        world.schedule.clear();
    }
}

/// Extends the panic hook of the process, once. Outside a run, the addition does nothing.
fn trace_panics() {
    static EXTENDED: Once = Once::new();
    EXTENDED.call_once(|| {
        let previous = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            trace(Trace::Panic(panic));
            previous(panic);
        }));
    });
}

#[track_caller]
fn chosen_seed() -> Option<u64> {
    let value = std::env::var_os("HAULOUT_SEED")?;
    match value.to_string_lossy().trim() {
        "" => None,
        text => {
            Some(text.parse().unwrap_or_else(|_| panic!("HAULOUT_SEED is {text:?}: set it to a number, or unset it")))
        }
    }
}
