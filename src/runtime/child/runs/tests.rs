//! Runs without a protocol loop: what they report, in which order and how often. Deadlines are in virtual time.

use std::assert_matches;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc as std_mpsc;

use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::time::timeout;

use super::*;
use crate::error::BoxError;
use crate::proto::{Epoch, ScopeId};
use crate::runtime::child::context::Child;
use crate::runtime::child::kinds;
use crate::runtime::observe::log_writer::NodeSpan;
use crate::runtime::rpc::Dispatcher;
use crate::runtime::system::clock::Clock;
use crate::spec::{ChildId, ChildSpec};
use crate::status::Outcome;

const START_TIMEOUT: Duration = Duration::from_secs(30);
const RUN: RunId = RunId(1);

/// What a test child does.
#[derive(Serialize, Deserialize)]
enum Act {
    Return,
    FailInit,
    PanicInit,
    HangInit,
    FinishInitWhenStopping,
    FailRun(String),
    PanicRun,
    PanicDrop,
    UntilStopping,
    FailWhenStopping,
    Hang,
}

struct PanicsOnDrop;

impl Drop for PanicsOnDrop {
    fn drop(&mut self) {
        panic!("dropped badly");
    }
}

impl Child for Act {
    const KIND: &'static str = "act";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        match self {
            Act::FailInit => Err("no luck".into()),
            Act::PanicInit => panic!("bad init of {}", ctx.id()),
            Act::HangInit => std::future::pending().await,
            Act::FinishInitWhenStopping => {
                ctx.stopping().await;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        match self {
            Act::FailRun(text) => Err(text.into()),
            Act::PanicRun => panic!("bad run"),
            Act::PanicDrop => {
                let _bad = PanicsOnDrop;
                std::future::pending().await
            }
            Act::UntilStopping => {
                ctx.stopping().await;
                Ok(())
            }
            Act::FailWhenStopping => {
                ctx.stopping().await;
                Err("could not tidy up".into())
            }
            Act::Hang => std::future::pending().await,
            _ => Ok(()),
        }
    }
}

struct Bench {
    runs: Runs,
    reports: UnboundedReceiver<(RunId, ChildEvent)>,
}

impl Bench {
    fn new() -> Self {
        Bench::on(Handle::current())
    }

    async fn running(act: &Act) -> Self {
        let mut bench = Bench::new();
        bench.act(act);
        bench.started().await;
        bench
    }

    fn on(user: Handle) -> Self {
        let (sender, reports) = mpsc::unbounded_channel();
        let services = NodeServices {
            clock: Clock::start(),
            node: NodeSpan::new("node".into()),
            reports: sender,
            start_timeout: START_TIMEOUT,
            dispatcher: Dispatcher::disconnected(user.clone()),
            state_bytes_max: crate::proto::STATE_BYTES_MAX,
            supervisors: Default::default(),
        };
        Bench { runs: Runs::new(user, services), reports }
    }

    fn act(&mut self, act: &Act) {
        let args = postcard::to_vec(act).unwrap();
        self.start(RUN, kinds::typed::<Act>(), args);
    }

    fn start(&mut self, run: RunId, runner: Runner, args: Vec<u8>) {
        let spec = Arc::new(ChildSpec::raw("x", "act", args).unwrap().spec().clone());
        let id = ChildId::new("x").unwrap();
        let start = StartChild {
            token: None,
            waited_for: None,
            scope: ScopeId::of("scope"),
            run,
            id,
            spec,
            epoch: Epoch::default(),
            reason: StartReason::FirstKnown,
            inherited: None,
            state_status: crate::StateStatus::NoState,
        };
        self.runs.start(Time::ZERO, start, &runner, &"scope".into(), None);
    }

    async fn report(&mut self) -> (RunId, ChildEvent) {
        self.runs.wake_batches.end_turn(Time::ZERO);
        let report = timeout(Duration::from_secs(20), self.reports.recv()).await.expect("a report in time");
        let (run, event) = report.expect("the channel is open");
        self.runs.observe(run, &event);
        (run, event)
    }

    async fn started(&mut self) {
        let (_, event) = self.report().await;
        assert_matches!(event, ChildEvent::Started);
    }

    async fn exited(&mut self) -> Outcome {
        match self.report().await.1 {
            ChildEvent::Exited(outcome) => outcome,
            other => panic!("{other:?} instead of an exit"),
        }
    }

    /// Asserts that nothing else was or will be reported, and that no state is left.
    async fn silent(mut self) {
        assert!(self.runs.by_id.is_empty() && self.runs.deadlines.is_empty());
        drop(self.runs);
        let more = timeout(Duration::from_secs(20), self.reports.recv()).await.expect("every sender is dropped");
        assert!(more.is_none(), "{more:?}");
    }
}

fn at(seconds: u64) -> Time {
    Time::ZERO + Duration::from_secs(seconds)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_that_returns_is_started_once_and_succeeds_once() {
    let mut bench = Bench::running(&Act::Return).await;
    assert_eq!(bench.exited().await, Outcome::Success);
    bench.silent().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_init_is_an_exit_without_a_start() {
    let mut bench = Bench::new();
    bench.act(&Act::FailInit);
    assert_eq!(bench.exited().await, Outcome::Error("no luck".into()));
    bench.act(&Act::PanicInit);
    assert_eq!(bench.exited().await, Outcome::Panic("bad init of x".into()));
    bench.silent().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_init_that_takes_too_long_is_aborted_and_says_so() {
    let mut bench = Bench::new();
    bench.act(&Act::HangInit);
    assert_eq!(bench.runs.poll_timeout(), Some(at(30)));
    let ctx = bench.runs.by_id.get(RUN).expect("it starts").ctx.clone();
    bench.runs.handle_timeout(at(30));
    assert_eq!((ctx.stop_reason(), ctx.is_stopping()), (Some(StopReason::StartTimeout), true));
    drop(ctx);
    assert_eq!(bench.exited().await, Outcome::Error("init did not return within 30s".into()));
    bench.silent().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_init_that_returned_has_no_deadline_any_more() {
    let mut bench = Bench::running(&Act::UntilStopping).await;
    assert_eq!(bench.runs.poll_timeout(), None);
    bench.runs.handle_timeout(at(3_600));
    bench.runs.stop(at(3_600), RUN, Shutdown::default(), StopReason::Terminated);
    assert_eq!(bench.exited().await, Outcome::Stopped);
    bench.silent().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_or_a_panic_of_run_is_reported_with_its_text() {
    let mut bench = Bench::running(&Act::FailRun("é".repeat(200))).await;
    assert_eq!(bench.exited().await, Outcome::Error("é".repeat(128).into()));
    bench.act(&Act::PanicRun);
    bench.started().await;
    assert_eq!(bench.exited().await, Outcome::Panic("bad run".into()));
    bench.silent().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn arguments_that_do_not_decode_are_declined() {
    #[derive(Serialize)]
    struct Bomb;
    impl<'de> Deserialize<'de> for Bomb {
        fn deserialize<D: serde::Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
            panic!("boom");
        }
    }
    impl Child for Bomb {
        const KIND: &'static str = "bomb";
        async fn run(self, _: ChildContext) -> Result<(), BoxError> {
            Ok(())
        }
    }
    let mut bench = Bench::new();
    let cases = [
        (kinds::typed::<Act>(), vec![], "do not decode"),
        (kinds::typed::<Act>(), vec![99], "do not decode"),
        (kinds::typed::<Act>(), vec![0, 0, 0], "2 bytes too many"),
        (kinds::typed::<Bomb>(), vec![], "panicked: boom"),
    ];
    for (runner, args, expected) in cases {
        bench.start(RUN, runner, args);
        match bench.report().await.1 {
            ChildEvent::Declined(why) => assert!(why.contains(expected), "{why}"),
            other => panic!("{other:?} instead of a refusal"),
        }
    }
    bench.runs.decline(RUN, "unknown here");
    assert_matches!(bench.report().await.1, ChildEvent::Declined(_));
    bench.silent().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_that_ends_after_the_stop_signal_is_stopped_whatever_it_returns() {
    for act in [Act::UntilStopping, Act::FailWhenStopping] {
        let mut bench = Bench::running(&act).await;
        bench.runs.stop(at(1), RUN, Shutdown::Timeout(Duration::from_secs(5)), StopReason::Terminated);
        assert_eq!(bench.exited().await, Outcome::Stopped);
        bench.silent().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_that_ignores_the_signal_is_aborted_at_its_deadline() {
    let mut bench = Bench::running(&Act::Hang).await;
    bench.runs.stop(at(1), RUN, Shutdown::Timeout(Duration::from_secs(5)), StopReason::Terminated);
    bench.runs.handle_timeout(at(5));
    assert!(bench.reports.try_recv().is_err());
    assert_eq!(bench.runs.poll_timeout(), Some(at(6)));
    bench.runs.handle_timeout(at(6));
    assert_eq!(bench.exited().await, Outcome::Aborted);
    bench.silent().await;
}

/// Goal: a child knows its stop reason and the time left. Method: stop a child that ignores the signal, under each policy.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_knows_how_much_time_is_left() {
    let mut bench = Bench::running(&Act::Hang).await;
    let ctx = bench.runs.by_id.get(RUN).expect("it runs").ctx.clone();
    assert_eq!((ctx.start_reason(), ctx.stop_reason(), ctx.time_left()), (&StartReason::FirstKnown, None, None));
    bench.runs.stop(at(1), RUN, Shutdown::Infinity, StopReason::Terminated);
    assert_eq!((ctx.stop_reason(), ctx.time_left()), (Some(StopReason::Terminated), None));
    bench.runs.stop(at(3_600), RUN, Shutdown::Timeout(Duration::from_mins(1)), StopReason::Updated);
    let left = ctx.time_left().expect("a bound");
    assert!(left > Duration::from_hours(1) && left <= Duration::from_mins(61), "{left:?}");
    bench.runs.stop(at(0), RUN, Shutdown::Brutal, StopReason::Updated);
    assert_eq!((ctx.stop_reason(), ctx.time_left()), (Some(StopReason::Terminated), Some(Duration::ZERO)));
    assert_eq!(bench.exited().await, Outcome::Aborted);
    drop(ctx);
    bench.silent().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn infinity_waits_and_brutal_overrides_it() {
    let mut bench = Bench::running(&Act::Hang).await;
    bench.runs.stop(at(1), RUN, Shutdown::Infinity, StopReason::Terminated);
    assert_eq!(bench.runs.poll_timeout(), None);
    bench.runs.handle_timeout(at(1_000_000));
    bench.runs.stop(at(2), RUN, Shutdown::Brutal, StopReason::Terminated);
    assert_eq!(bench.exited().await, Outcome::Aborted);
    bench.silent().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_that_is_stopped_during_init_never_runs() {
    let mut bench = Bench::new();
    bench.act(&Act::FinishInitWhenStopping);
    bench.runs.stop(at(1), RUN, Shutdown::Infinity, StopReason::Terminated);
    assert_eq!(bench.exited().await, Outcome::Stopped);
    bench.silent().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_infinitely_patient_stop_does_not_wait_for_an_init_that_hangs() {
    let mut bench = Bench::new();
    bench.act(&Act::HangInit);
    bench.runs.stop(at(1), RUN, Shutdown::Infinity, StopReason::Terminated);
    bench.runs.handle_timeout(at(30));
    assert_eq!(bench.exited().await, Outcome::Aborted);
    bench.silent().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abort_is_reported_after_the_future_was_dropped_even_if_that_panics() {
    let mut bench = Bench::running(&Act::PanicDrop).await;
    bench.runs.stop(at(1), RUN, Shutdown::Brutal, StopReason::Terminated);
    assert_eq!(bench.exited().await, Outcome::Aborted);

    struct SetsOnDrop(Arc<AtomicBool>);
    impl Drop for SetsOnDrop {
        fn drop(&mut self) {
            self.0.store(true, Ordering::SeqCst);
        }
    }
    let dropped = Arc::new(AtomicBool::new(false));
    let flag = dropped.clone();
    let runner = kinds::closure(move |_, _| {
        let guard = SetsOnDrop(flag.clone());
        async move {
            let _guard = guard;
            std::future::pending().await
        }
    });
    bench.start(RUN, runner, vec![]);
    bench.started().await;
    bench.runs.stop(at(1), RUN, Shutdown::Brutal, StopReason::Terminated);
    assert_eq!(bench.exited().await, Outcome::Aborted);
    assert!(dropped.load(Ordering::SeqCst));
    bench.silent().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_that_never_yields_harms_no_other_and_is_reported_when_it_ends() {
    let mut bench = Bench::new();
    let (release, blocked) = std_mpsc::channel::<()>();
    let blocked = Arc::new(Mutex::new(blocked));
    let runner = kinds::closure(move |_, _| {
        let blocked = blocked.clone();
        async move {
            // Returns when the test drops the sender.
            let _ = blocked.lock().unwrap().recv();
            std::future::pending().await
        }
    });
    bench.start(RUN, runner, vec![]);
    bench.started().await;
    bench.runs.stop(at(1), RUN, Shutdown::Brutal, StopReason::Terminated);

    let sibling = RunId(2);
    bench.start(sibling, kinds::typed::<Act>(), postcard::to_vec(&Act::Return).unwrap());
    assert_eq!(bench.report().await.0, sibling);
    assert_matches!(bench.report().await, (run, ChildEvent::Exited(Outcome::Success)) if run == sibling);

    drop(release);
    assert_matches!(bench.report().await, (RUN, ChildEvent::Exited(Outcome::Aborted)));
    bench.silent().await;
}

#[test]
fn a_runtime_that_is_shut_down_ends_its_children_and_takes_no_more() {
    let user = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let here = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut bench = Bench::on(user.handle().clone());
    bench.act(&Act::Hang);
    here.block_on(bench.started());
    drop(user);
    assert_eq!(here.block_on(bench.exited()), Outcome::Aborted);
    bench.act(&Act::Return);
    assert_eq!(here.block_on(bench.exited()), Outcome::Aborted);
    here.block_on(bench.silent());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_gone_takes_its_children_with_it() {
    let mut bench = Bench::running(&Act::Hang).await;
    drop(bench.runs);
    let (_, event) = timeout(Duration::from_secs(20), bench.reports.recv()).await.unwrap().unwrap();
    assert_matches!(event, ChildEvent::Exited(Outcome::Aborted));
    assert!(timeout(Duration::from_secs(20), bench.reports.recv()).await.unwrap().is_none());
}

#[test]
fn a_text_is_cut_at_a_character() {
    assert_eq!(&*shortened("short"), "short");
    assert_eq!(shortened(&"a".repeat(300)).len(), 256);
    assert_eq!(shortened(&format!("a{}", "é".repeat(200))).len(), 255);
}

/// Goal: a process pause does not count as blocking, but the time after it does. Method: sample one long poll from a loop that is on time,
/// very late, and on time again.
#[tokio::test]
async fn a_process_pause_does_not_count_as_blocking() {
    let mut bench = Bench::new();
    bench.act(&Act::Hang);
    let polls = bench.runs.services.dispatcher.polls.clone();
    polls.during(RUN, || {
        let mut blamed = |secs, late| {
            let blocking = bench.runs.blocking(at(secs), late);
            blocking.into_iter().map(|(_, lasted)| lasted).collect::<Vec<_>>()
        };
        assert_eq!(blamed(1, Duration::ZERO), []);
        assert_eq!(blamed(60, Duration::from_secs(59)), []);
        assert_eq!(blamed(62, Duration::ZERO), [Duration::from_secs(2)]);
    });
}

/// Goal: a run that is stopped before its task is spawned is reported once and never starts. Method: stop one and abort another of the last
/// two runs of a batch, in the same turn.
#[tokio::test]
async fn runs_of_a_burst_can_be_ended_before_they_are_spawned() {
    let mut bench = Bench::new();
    for run in 1..=4 {
        bench.start(RunId(run), kinds::closure(|_, _| std::future::pending()), vec![]);
    }
    bench.runs.stop(at(0), RunId(3), Shutdown::Infinity, StopReason::Terminated);
    bench.runs.stop(at(0), RunId(4), Shutdown::Brutal, StopReason::Terminated);
    for _ in 1..=4 {
        match bench.report().await {
            (RunId(1 | 2), ChildEvent::Started)
            | (RunId(3), ChildEvent::Exited(Outcome::Stopped))
            | (RunId(4), ChildEvent::Exited(Outcome::Aborted)) => {}
            other => panic!("{other:?}"),
        }
    }
    for run in [RunId(1), RunId(2)] {
        bench.runs.stop(at(0), run, Shutdown::Brutal, StopReason::Terminated);
        assert_eq!(bench.exited().await, Outcome::Aborted);
    }
    bench.silent().await;
}
