//! What users ask of a scope, and how it is made sure that it reaches who must act on it.

use std::sync::Arc;

use super::removals::Due;
use super::{Command, Scope};
use crate::error::{StartError, TerminateError, Unavailable, Undelivered, UpdateError, WaitError};
use crate::proto::base::instance_set::Few;
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::wire::ScopeMessage;
use crate::proto::{Dot, Epoch, Identity, Reply, RequestId, Rule, Time, Wakeup};
use crate::spec::{ChildId, ChildSpec, Spec};

/// A search for a child that this node does not hold.
#[derive(Debug)]
pub(super) struct Find {
    request: RequestId,
    key: ChildKey,
    purpose: Purpose,
    pending: Few,
    tries: u32,
    began: Time,
}

/// What is to be done with a child that is found.
#[derive(Debug)]
enum Purpose {
    Terminate { replicated: usize },
    Update { spec: Box<ChildSpec>, replicated: usize },
    Wait,
    Seek(Option<Epoch>),
}

impl Purpose {
    fn not_found(&self) -> Reply {
        match self {
            Purpose::Terminate { .. } => Reply::Terminated(Err(TerminateError::NotFound)),
            Purpose::Update { .. } => Reply::Updated(Err(UpdateError::NotFound)),
            Purpose::Wait => Reply::Running(Err(WaitError::NotFound)),
            Purpose::Seek(_) => Reply::Found(Err(Undelivered::NotFound)),
        }
    }
}

impl Scope {
    /// A call of a user. Until this node has settled it waits.
    pub(crate) fn call(&mut self, cx: &mut Context, request: RequestId, command: Command) {
        if !self.is_settled() {
            if let Some(unavailable) = cx.shut_out() {
                cx.reply(request, Reply::Unavailable(unavailable));
            } else if self.queued.len() < cx.config.limits.waiting_calls_max {
                self.queued.insert(request, command);
            } else {
                cx.stats.refused_limit += 1;
                cx.reply(request, Reply::Unavailable(Unavailable::Busy));
            }
            return;
        }
        match command {
            Command::Start { spec, replicated, .. } => match self.misfit(&spec, false) {
                Some(misfit) => cx.reply(request, Reply::Started(Err(misfit.into()))),
                None => self.start_child(cx, request, spec, replicated),
            },
            Command::Update { spec, replicated, .. } => match self.misfit(&spec, true) {
                Some(misfit) => cx.reply(request, Reply::Updated(Err(misfit.into()))),
                None => self.update_child(cx, request, spec, replicated),
            },
            Command::Terminate { id, replicated, .. } => self.terminate_child(cx, request, id, replicated),
            Command::Apply { set, .. } => self.apply(cx, request, set),
            Command::WhichChildren { which, .. } => {
                let children = self.list(cx.now, which);
                cx.reply(request, Reply::Children(children));
            }
            Command::Whereis { id, .. } => {
                let location = self.locate(&ChildKey::new(id));
                cx.reply(request, Reply::Whereis(location));
            }
            Command::AwaitReady { .. } => cx.reply(request, Reply::Ready),
            Command::WaitUntilRunning { id, .. } => self.wait_until_running(cx, request, id),
            Command::Seek { id, not, .. } => {
                let key = ChildKey::new(id);
                match self.children.live(&key) {
                    Some(_) => self.seek(cx, request, &key, not),
                    None => self.search(cx, request, key, Purpose::Seek(not)),
                }
            }
            Command::Watch { id, known, .. } => self.watch(cx, request, ChildKey::new(id), known),
            Command::JoinScope(_) | Command::SetKeyring { .. } | Command::Leave { .. } => {
                debug_assert!(false, "commands of the node do not reach a scope");
            }
        }
    }

    /// Nobody waits for the answer any more. What changes a child is carried out all the same.
    pub(crate) fn cancel(&mut self, request: RequestId) {
        self.sets.cancel(request);
        let changes = |call: &Command| {
            matches!(
                call,
                Command::Start { .. } | Command::Update { .. } | Command::Terminate { .. } | Command::Apply { .. }
            )
        };
        if self.queued.get(&request).is_some_and(|call| !changes(call)) {
            self.queued.remove(&request);
        }
        let only_looks = |purpose: &Purpose| matches!(purpose, Purpose::Wait | Purpose::Seek(_));
        self.finds.retain(|_, find| find.request != request || !only_looks(&find.purpose));
        self.sought.remove(&request);
        let Some(key) = self.waits.remove(&request) else { return };
        if let Some(requests) = self.waiters.get_mut(&key) {
            requests.retain(|waiting| *waiting != request);
            if requests.is_empty() {
                self.waiters.remove(&key);
            }
        }
        self.forget_direct(&key, request);
        self.forget_watcher(&key, request);
    }

    /// Calls that wait for this node to settle fail: its cluster does not let it in.
    pub(super) fn refuse_queued(&mut self, cx: &mut Context, unavailable: Unavailable) {
        for request in std::mem::take(&mut self.queued).into_keys() {
            cx.reply(request, Reply::Unavailable(unavailable));
        }
    }

    /// Answers a call that had to wait, unless nobody waits for it any more.
    pub(super) fn answer_wait(&mut self, cx: &mut Context, request: RequestId, reply: Reply) {
        if self.waits.remove(&request).is_some() {
            cx.reply(request, reply);
        }
    }

    /// The node is gone: nothing more will be answered.
    pub(crate) fn refuse_calls(&mut self, cx: &mut Context) {
        let queued = std::mem::take(&mut self.queued).into_keys();
        let finds = std::mem::take(&mut self.finds).into_values().map(|find| find.request);
        let waits = std::mem::take(&mut self.waits).into_keys();
        let applied = std::mem::take(&mut self.sets).into_requests();
        let all: Vec<_> = queued.chain(finds).chain(waits).chain(applied).collect();
        self.tell_what_ended(cx);
        self.waiters = Default::default();
        self.watches.clear();
        self.directs = Default::default();
        self.parcels = Default::default();
        for request in all {
            cx.reply(request, Reply::Unavailable(Unavailable::NodeGone));
        }
    }

    pub(super) fn start_child(&mut self, cx: &mut Context, request: RequestId, spec: ChildSpec, replicated: usize) {
        let key = ChildKey::new(spec.id.clone());
        let refusal = match self.children.live(&key) {
            Some(held) if spec.asks_for(&held.value.spec) => {
                self.add_names(cx, &key, &spec);
                // Whoever asked first may have been the only one to know of it.
                self.send_desired(cx, &key, (request, replicated, Reply::Started(Ok(false))));
                return;
            }
            Some(held) => Some(StartError::AlreadyStarted { existing: Box::new(held.value.spec.shown()) }),
            None => self.refusal_of_new(cx),
        };
        if let Some(refusal) = refusal {
            return cx.reply(request, Reply::Started(Err(refusal)));
        }
        self.write_desired(cx, &key, self.desired_spec(spec));
        self.send_desired(cx, &key, (request, replicated, Reply::Started(Ok(true))));
    }

    /// Why no further child can be started here.
    pub(super) fn refusal_of_new(&self, cx: &mut Context) -> Option<StartError> {
        if cx.draining {
            return Some(StartError::Unavailable(Unavailable::Leaving));
        }
        let max = cx.config.limits.children_max;
        let is_full = self.children.desired() >= max;
        cx.stats.refused_limit += u64::from(is_full);
        is_full.then_some(StartError::TooManyChildren { max })
    }

    pub(super) fn update_child(&mut self, cx: &mut Context, request: RequestId, spec: ChildSpec, replicated: usize) {
        let key = ChildKey::new(spec.id.clone());
        match self.children.live(&key) {
            None => {
                let purpose = Purpose::Update { spec: Box::new(spec), replicated };
                self.search(cx, request, key, purpose);
            }
            Some(held) if spec.asks_for(&held.value.spec) => {
                self.answer_when_known(cx, &key, (request, replicated, Reply::Updated(Ok(false))));
            }
            Some(_) => {
                self.write_desired(cx, &key, self.desired_spec(spec));
                self.publish_desired(cx, &key);
                self.answer_when_known(cx, &key, (request, replicated, Reply::Updated(Ok(true))));
            }
        }
    }

    pub(super) fn write_desired(&mut self, cx: &mut Context, key: &ChildKey, spec: Arc<Spec>) {
        let displaced = self.children.record(key).cloned();
        if cx.rules.lacks(Rule::BirthIsNoClock) {
            self.desired.count_from(cx.wall_ms());
        }
        self.desired.write(&mut self.children, key.clone(), Desired { spec, run: 0 });
        self.desired_changed(cx, key.clone(), displaced);
        // Who owns it is told first.
        self.place_groups();
        self.warn_of_unknown_kind(key);
    }

    pub(super) fn terminate_child(&mut self, cx: &mut Context, request: RequestId, id: ChildId, replicated: usize) {
        let key = ChildKey::new(id);
        if self.children.live(&key).is_some() {
            self.waits.insert(request, key.clone());
            self.remove_desired(cx, &key, Some(Due::Terminated { request, replicated }));
            return;
        }
        self.search(cx, request, key, Purpose::Terminate { replicated });
    }

    /// Asks the others for a child that this node has not heard of. For a call that changes it every settled member is asked:
    /// none may still hold it when the answer is that there is none.
    fn search(&mut self, cx: &mut Context, request: RequestId, key: ChildKey, purpose: Purpose) {
        let pending: Few = match purpose {
            _ if cx.is_small() => cx.membership.active().keys().copied().collect(),
            Purpose::Terminate { .. } | Purpose::Update { .. } => self.settled_others().collect(),
            Purpose::Wait | Purpose::Seek(_) => self.likely_owners(&key, 3).into_iter().collect(),
        };
        self.find_tokens += 1;
        cx.stats.finds += u64::from(!pending.is_empty());
        let token = self.find_tokens;
        self.finds.insert(token, Find { request, key, purpose, pending, tries: 0, began: cx.now });
        self.repeat_find(cx, token);
    }

    /// Asks those that have not said whether they hold the child.
    pub(crate) fn repeat_find(&mut self, cx: &mut Context, token: u64) {
        let Some(find) = self.finds.get_mut(&token) else { return };
        find.tries += 1;
        let (unheard, began) = (&self.unheard, find.began);
        find.pending.retain(|instance| {
            cx.membership.identity_of(instance).is_some() && !unheard.is_excused(cx, instance, began)
        });
        if find.pending.is_empty() {
            self.end_find(cx, token);
            return;
        }
        let asked: Vec<Identity> =
            find.pending.iter().filter_map(|instance| cx.membership.identity_of(instance)).collect();
        let (tries, question) = (find.tries, ScopeMessage::Find(token, find.key.clone()));
        self.unheard.note_told(cx.now, &asked);
        cx.ask_all(asked.into_iter(), self.id, &[question]);
        cx.set_timer(cx.call_retry(tries), Wakeup::Call, Alarm::Find(self.id, token));
    }

    pub(super) fn handle_found(
        &mut self,
        cx: &mut Context,
        from: Identity,
        token: u64,
        key: ChildKey,
        record: Option<Record<Desired>>,
    ) {
        if self.removals_found(cx, from, token, &key, record.as_ref()) {
            return;
        }
        let Some(find) = self.finds.get_mut(&token).filter(|find| find.key == key) else { return };
        find.pending.remove(from.instance);
        if let Some(record) = record {
            let (dot, birth) = (record.dot, record.birth);
            self.take_desired(cx, key.clone(), record);
            if self.children.live(&key).is_none() && self.follow_unheld(cx, from, token, dot, birth) {
                return;
            }
        }
        let is_last = self.finds.get(&token).is_some_and(|find| find.pending.is_empty());
        if self.children.live(&key).is_some() || is_last {
            self.end_find(cx, token);
        }
    }

    /// A member holds a life that this node can't take. Says whether the search goes on by itself, or is over.
    fn follow_unheld(&mut self, cx: &mut Context, from: Identity, token: u64, dot: Dot, birth: u64) -> bool {
        let is_gone = self.desired.seen().contains(dot);
        let Some(find) = self.finds.get_mut(&token) else { return true };
        let due = match find.purpose {
            Purpose::Wait | Purpose::Seek(_) if is_gone => return false,
            // That it was removed is still to reach that member. Only then there is no such child.
            _ if is_gone => Due::Answer(find.request, Box::new(find.purpose.not_found())),
            Purpose::Terminate { replicated } => Due::Terminated { request: find.request, replicated },
            // A pull is open, which will bring it.
            Purpose::Update { .. } | Purpose::Wait | Purpose::Seek(_) => return find.pending.insert(from.instance),
        };
        let (request, key) = (find.request, find.key.clone());
        self.finds.remove(&token);
        self.waits.insert(request, key.clone());
        self.take_delete(cx, &key, dot, birth);
        self.tell_removal(cx, &key, dot, [due].into_iter().collect());
        true
    }

    /// The search is over, answered or not.
    pub(crate) fn end_find(&mut self, cx: &mut Context, token: u64) {
        let Some(Find { request, key, purpose, .. }) = self.finds.remove(&token) else { return };
        if self.children.live(&key).is_none() {
            cx.reply(request, purpose.not_found());
            return;
        }
        match purpose {
            Purpose::Terminate { replicated } => {
                self.waits.insert(request, key.clone());
                self.remove_desired(cx, &key, Some(Due::Terminated { request, replicated }));
            }
            Purpose::Update { spec, replicated } => self.update_child(cx, request, *spec, replicated),
            Purpose::Wait => self.wait_until_running(cx, request, key.id().clone()),
            Purpose::Seek(not) => self.seek(cx, request, &key, not),
        }
    }

    fn wait_until_running(&mut self, cx: &mut Context, request: RequestId, id: ChildId) {
        let key = ChildKey::new(id);
        if self.children.live(&key).is_none() {
            self.search(cx, request, key, Purpose::Wait);
            return;
        }
        self.waiters.get_or_insert_with(&key, Vec::new).push(request);
        self.waits.insert(request, key.clone());
        if !self.is_known(cx, &key) {
            // While the child starts, so that nobody waits for it later.
            self.make_known(cx, &key);
        }
        self.tell_waiters(cx, &key);
        self.begin_reminders(cx, &key);
    }
}
