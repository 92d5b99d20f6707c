//! A process on a host: whether it runs, and the operating system that it sees.

use std::io;
use std::net::SocketAddr;
use std::panic::PanicHookInfo;
use std::sync::Arc;

use super::schedule::Timer;
use super::{HostId, TEST_HOST, World};
use crate::admin::HistoryEvent;
use crate::proto::Time;
use crate::proto::store::messages::MessageId;
use crate::runtime::sync::{Watched, panic_text};
use crate::runtime::system::simulation::{self, Port, Stream, System, Trace};
use crate::spec::ChildId;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    #[default]
    Running,
    Paused,
    Ended,
}

pub(crate) struct Process {
    pub(crate) world: Arc<World>,
    pub(crate) host: HostId,
    pub(crate) name: Arc<str>,
    state: Watched<State>,
}

impl Process {
    /// Creates a process, and switches its host on.
    pub(crate) fn new(world: Arc<World>, host: HostId, name: Arc<str>) -> Arc<Self> {
        world.network.set_power(host, true);
        Arc::new(Process { world, host, name, state: Watched::default() })
    }

    pub(crate) fn state(&self) -> State {
        self.state.read(|state| *state)
    }

    pub(crate) async fn ended(&self) {
        self.state.wait_for(|state| *state == State::Ended).await;
    }

    /// Changes the state of a process that has not ended, and reports that as `what`. The sockets close before the executor drops the
    /// tasks, so their destructors reach nobody.
    pub(crate) fn set_state(&self, new: State, what: &str) {
        if [new, State::Ended].contains(&self.state()) {
            return;
        }
        self.world.journal.action(format_args!("{} {what}", self.name));
        self.state.update(|state| *state = new);
        if new == State::Ended {
            self.world.network.close_sockets(self.host);
        }
    }

    pub(crate) fn power_off(&self) {
        self.world.network.set_power(self.host, false);
        self.set_state(State::Ended, "loses power");
    }

    /// tokio hides the panic of a task that nobody awaits. That of a child is recorded by its node.
    fn note_panic(&self, panic: &PanicHookInfo<'_>) {
        let place = panic.location().map(|place| format!(" (at {place})")).unwrap_or_default();
        let text = format!("{}{place}", panic_text(panic.payload()));
        let is_of_child = self.world.activity.end_poll();
        if is_of_child {
            return;
        }
        match self.host {
            TEST_HOST => self.world.journal.end(Err(text)),
            _ => self.world.journal.failure(&self.name, None, format_args!("a task panicked: {text}")),
        }
    }
}

impl System for Process {
    fn now(&self) -> Time {
        Time::from_nanos(self.world.schedule.now() * 1_000_000)
    }

    fn timer(&self) -> Arc<dyn simulation::Timer> {
        Arc::new(Timer::new(self.world.schedule.clone(), self.host))
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        bytes.fill_with(|| self.world.entropy.next() as u8);
    }

    fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
        Ok(self.world.network.resolve(host)?.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
    }

    fn bind(&self, port: u16) -> io::Result<Arc<dyn Port>> {
        self.world.network.bind(self.host, port)
    }

    fn connect(&self, to: SocketAddr) -> Arc<dyn Stream> {
        self.world.network.connect(self.host, to)
    }

    fn deliver(&self, to: &ChildId, request: &str, id: MessageId, attempt: u32) -> Option<&'static str> {
        self.world.deliveries.attempt(self, to, request, id, attempt)
    }

    fn trace(&self, trace: Trace<'_>) {
        use HistoryEvent::{Declined, Failed, MemberCrashed, MemberJoined, MemberLeft, StoreFailed};
        let World { journal, activity, .. } = &*self.world;
        match trace {
            // These only repeat what the test has done.
            Trace::History(entry) if matches!(entry.event, MemberJoined | MemberLeft | MemberCrashed) => {}
            Trace::History(entry) if entry.event == StoreFailed => journal.event(&self.name, None, "the store fails"),
            Trace::History(entry) if matches!(entry.event, Failed | Declined) => {
                journal.failure(&self.name, entry.child.as_ref(), entry)
            }
            Trace::History(entry) => journal.event(&self.name, entry.child.as_ref(), entry),
            Trace::Call(id, what) => journal.event(&self.name, Some(id), format_args!("a call to {id} {what}")),
            // A real crash runs no destructors.
            Trace::Aborted(..) if self.state() == State::Ended => {}
            Trace::Aborted(id, what) => journal.abort(&self.name, id, format_args!("{id}: {what}")),
            Trace::Task(id, what) => journal.event(&self.name, Some(id), what),
            Trace::TaskFailed(id, what) => journal.failure(&self.name, Some(id), what),
            Trace::PollBegins(id) => activity.begin_poll(id),
            Trace::PollEnds => {
                activity.end_poll();
            }
            Trace::Panic(panic) => self.note_panic(panic),
            Trace::LoopPanic(text) => {
                journal.end(Err(format!("bug in haulout: the protocol loop of {} panicked: {text}", self.name)));
            }
        }
    }
}
