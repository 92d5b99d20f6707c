//! What the calls to children need of the protocol: where a child runs, and a stream to there. Everything else is in
//! [`calls`](crate::proto::rpc), which never waits for the protocol loop while it goes on.

use super::Node;
use super::holding::Hold;
use crate::error::Undelivered;
use crate::proto::crdt::ChildKey;
use crate::proto::rpc::{MarkState, RunMark};
use crate::proto::wire::Message;
use crate::proto::{ConnId, Epoch, InstanceId, Output, Rule, ScopeId, Time};
use crate::spec::ChildId;

/// What the protocol keeps for the sake of calls.
#[derive(Debug, Default)]
pub(super) struct Calling {
    /// See [`Node::serving_calls`].
    pub(super) are_served: bool,
    pub(super) hold: Option<Hold>,
    drain: Drain,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Drain {
    #[default]
    NotBegun,
    Begun,
    Done,
}

impl Node {
    /// The same for a caller that has a [`Calls`](crate::proto::rpc::Calls) beside this node, and so acts on [`Output::DrainCalls`] and
    /// [`Output::MemberDown`].
    #[must_use]
    pub fn serving_calls(mut self) -> Self {
        self.calls.are_served = true;
        self
    }

    /// The answer to [`Output::DrainCalls`].
    pub fn calls_drained(&mut self, now: Time) {
        self.advance(now);
        self.calls.drain = Drain::Done;
        self.look_whether_left();
        self.after_input();
    }

    /// Whether a leaving node, which runs nothing any more, still has to wait for calls in flight. It must not say farewell before: the
    /// others would close its connections.
    pub(super) fn drains_calls(&mut self, is_late: bool) -> bool {
        if !self.calls.are_served || is_late || self.cx.rules.lacks(Rule::LeaveDrainsCalls) {
            return false;
        }
        if self.calls.drain == Drain::NotBegun {
            self.calls.drain = Drain::Begun;
            self.cx.outputs.push_back(Output::DrainCalls);
        }
        self.scopes.values_mut().for_each(|scope| scope.refuse_seekers_of_waiting(&mut self.cx));
        self.calls.drain == Drain::Begun
    }

    /// Reports a member that is down, while its records still tell whether it has left in good order.
    pub(super) fn end_calls_with(&mut self, member: InstanceId) {
        if self.calls.are_served {
            let has_left = self.scopes.values().all(|scope| scope.has_given_up_runs(member));
            self.cx.outputs.push_back(Output::MemberDown { member, has_left });
        }
    }

    /// Asks a member whether it serves its connections from this node, one of which is silent. [`Output::CallsServed`] follows if so.
    pub fn check_calls(&mut self, now: Time, host: InstanceId, conn: ConnId) {
        self.advance(now);
        self.send_to_instance(host, &Message::CheckCalls(conn.0));
        self.after_input();
    }

    /// The answer to [`Output::CheckCalls`].
    pub fn confirm_calls(&mut self, now: Time, caller: InstanceId, token: u64) {
        self.advance(now);
        self.send_to_instance(caller, &Message::CallsServed(token));
        self.after_input();
    }

    fn send_to_instance(&mut self, to: InstanceId, message: &Message) {
        if let Some(member) = self.cx.membership.identity_of(to) {
            self.send_alone(member.addr, message);
        }
    }

    /// Opens a stream to a member to call its children: [`Output::Calls`] or [`Output::NoCalls`] follows.
    pub fn dial_for_calls(&mut self, now: Time, host: InstanceId) {
        self.advance(now);
        match self.cx.membership.identity_of(host) {
            Some(member) => {
                let cx = &mut self.cx;
                cx.links.call(now, member, &mut cx.outputs, &mut cx.stats);
                self.set_sweep();
            }
            None => self.cx.outputs.push_back(Output::NoCalls { host }),
        }
        self.after_input();
    }

    /// The node to which requests for a child go, or why there is none; `None` if it takes a command to find out. `not` is a run that
    /// takes no more.
    pub fn host_of(&self, scope: ScopeId, id: &ChildId, not: Option<Epoch>) -> Option<Result<InstanceId, Undelivered>> {
        self.open_scope(scope)?.host_of(&ChildKey::new(id.clone()), not, self.cx.rules)
    }

    /// A caller has had a reply from a later run of a child than this one's, of which nobody has heard otherwise. If no other node has
    /// that run, the child starts anew above it.
    pub fn outrun(&mut self, now: Time, scope: ScopeId, id: &ChildId, epoch: Epoch) {
        self.advance(now);
        if let Some(scope) = self.scopes.get_mut(&scope) {
            scope.outrun(&mut self.cx, &ChildKey::new(id.clone()), epoch);
        }
        self.after_input();
    }

    /// The run of a child that this node says it has.
    pub fn own_run(&self, scope: ScopeId, id: &ChildId) -> Option<RunMark> {
        self.scopes.get(&scope)?.own_run(&ChildKey::new(id.clone()))
    }

    /// What this node knows about a run that has replied to a caller.
    pub fn check_mark(&self, scope: ScopeId, id: &ChildId, run: &RunMark) -> MarkState {
        match self.scopes.get(&scope).map(|_| self.open_scope(scope)) {
            Some(Some(scope)) => scope.check_mark(&ChildKey::new(id.clone()), run),
            Some(None) => MarkState::Unsure,
            None => MarkState::Unknown,
        }
    }
}
