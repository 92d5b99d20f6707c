//! Runs the processes of a test in turn, each on a paused tokio runtime of its own.
//!
//! A task that a child spawns thus belongs to its node: a crash drops the runtime, and a pause stops stepping it.
//!
//! The clock of the [schedule](super::world::schedule) leads. A runtime catches up with it before each of its inputs, and then runs for
//! the rest of that millisecond. tokio does not reveal a runtime's next timer, so one without input also catches up every [`STEP_MAX`].
//! Its timers fire on time by its own clock, but what they cause reaches others up to that much later.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep_until};

use super::world::process::{Process, State};
use super::world::{TEST_HOST, World};
use crate::runtime::observe::log_writer::NodeSpan;
use crate::runtime::sync::lock;
use crate::runtime::system::simulation;

/// How far a runtime may lag, in milliseconds. The cost of idle time is inversely proportional to it.
const STEP_MAX: u64 = 10;

/// The `main` function of a process.
pub(super) type Main<'a> = Pin<Box<dyn Future<Output = ()> + 'a>>;

/// The processes that the test has started since the last step.
pub(super) type Launches = Rc<RefCell<Vec<(Arc<Process>, Main<'static>)>>>;

/// Runs the test's process and those that it launches, until the journal has a result or the clock has passed `until`.
pub(super) fn run(world: &World, running: &mut Vec<Running<'_>>, launches: &Launches, until: u64) {
    let World { schedule, journal, .. } = world;
    while journal.result().is_none() && schedule.now() <= until {
        let now = schedule.now();
        let mut has_test_acted = false;
        for process in running.iter_mut() {
            // The test comes first. Through a supervisor or a channel, it may have woken any task.
            process.has_input |= has_test_acted;
            let was_polled = process.step(now);
            has_test_acted |= was_polled && process.process.host == TEST_HOST;
        }
        running.retain(|entry| entry.process.state() != State::Ended);
        running.extend(launches.take().into_iter().map(|(process, main)| Running::new(process, main)));
        if journal.result().is_some() {
            break;
        }

        let next_step = running.iter().map(Running::due).min().unwrap_or(now);
        let is_event_due = schedule.advance(next_step);
        if !is_event_due {
            continue;
        }
        while let Some(event) = schedule.pop_due() {
            if let Some(process) = running.iter_mut().rfind(|entry| Some(entry.process.host) == event.host) {
                process.run_until(schedule.now());
                process.has_input = true;
            }
            (event.action)();
        }
    }
}

/// Tells the executor, and the runtime if it is running, that a `main` was woken.
struct MainWaker {
    is_woken: AtomicBool,
    runtime: Mutex<Waker>,
}

impl Wake for MainWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        lock(&self.runtime).wake_by_ref();
    }
}

/// A process with its tasks. Dropping it drops them.
pub(super) struct Running<'a> {
    process: Arc<Process>,
    /// Present until this is dropped.
    runtime: Option<Runtime>,
    /// Present until it has completed.
    main: Option<Main<'a>>,
    main_waker: Arc<MainWaker>,
    waker: Waker,
    span: NodeSpan,
    /// How far the runtime has run, on the schedule's clock.
    reached: u64,
    /// The same time on the runtime's own clock.
    reached_instant: Instant,
    has_input: bool,
    was_paused: bool,
}

impl<'a> Running<'a> {
    pub(super) fn new(process: Arc<Process>, main: Main<'a>) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without sockets needs nothing from the system");
        let main_waker = Arc::new(MainWaker { is_woken: AtomicBool::new(true), runtime: Waker::noop().clone().into() });
        Running {
            reached: process.world.schedule.now(),
            reached_instant: runtime.block_on(async { Instant::now() }),
            span: NodeSpan::new(process.name.clone()),
            process,
            runtime: Some(runtime),
            main: Some(main),
            waker: main_waker.clone().into(),
            main_waker,
            has_input: false,
            was_paused: false,
        }
    }

    fn has_work(&self) -> bool {
        self.has_input || self.main_waker.is_woken.load(Ordering::SeqCst)
    }

    /// Returns when it needs its next step.
    fn due(&self) -> u64 {
        if self.was_paused {
            u64::MAX
        } else if self.has_work() {
            0
        } else {
            self.reached + STEP_MAX
        }
    }

    /// Runs the process if it is due. Returns whether its `main` was polled.
    fn step(&mut self, now: u64) -> bool {
        if self.has_work() || self.was_paused {
            self.has_input = false;
            self.run_until(now + 1)
        } else if self.reached + STEP_MAX <= now {
            self.run_until(now)
        } else {
            false
        }
    }

    /// Runs all that is due before this time. Returns whether `main` was polled.
    fn run_until(&mut self, until: u64) -> bool {
        let Running { process, runtime: Some(runtime), main, main_waker, waker, .. } = self else {
            return false;
        };
        let World { schedule, journal, activity, .. } = &*process.world;
        let state = process.state();
        self.was_paused |= state == State::Paused;
        if state != State::Running || until <= self.reached {
            return false;
        }

        activity.begin_step(&process.name, waker);
        let _entered = (simulation::enter(process.clone()), self.span.get().enter(), runtime.enter());
        if self.was_paused {
            self.was_paused = false;
            // The clock jumps before any task is polled, and all timers that have expired meanwhile fire at once.
            let pause = Duration::from_millis(schedule.now().saturating_sub(self.reached));
            runtime.block_on(tokio::time::advance(pause));
        }
        self.reached_instant += Duration::from_millis(until - self.reached);
        self.reached = until;

        let mut end = pin!(sleep_until(self.reached_instant));
        let mut was_polled = false;
        runtime.block_on(poll_fn(|cx| {
            if end.as_mut().poll(cx).is_ready() || journal.result().is_some() {
                return Poll::Ready(());
            }
            lock(&main_waker.runtime).clone_from(cx.waker());
            if main_waker.is_woken.swap(false, Ordering::SeqCst) {
                was_polled = true;
                if let Some(future) = main
                    && future.as_mut().poll(&mut Context::from_waker(waker)).is_ready()
                {
                    *main = None;
                }
            }
            if main.is_some() { Poll::Pending } else { Poll::Ready(()) }
        }));
        was_polled
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let Some(runtime) = self.runtime.take() else { return };
        self.process.world.activity.begin_step(&self.process.name, &self.waker);
        // Destructors may read the clock or spawn a task.
        let _system = simulation::enter(self.process.clone());
        let entered = runtime.enter();
        self.main = None;
        drop(entered);
        runtime.shutdown_background();
    }
}
