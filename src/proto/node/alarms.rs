//! What is due when a timer fires.

use std::collections::BTreeMap;

use super::{Node, PRUNE_INTERVAL};
use crate::proto::ScopeId;
use crate::proto::Wakeup;
use crate::proto::context::Alarm;
use crate::proto::scope::Scope;

impl Node {
    pub(super) fn ring(&mut self, alarm: Alarm) {
        let cx = &mut self.cx;
        match alarm {
            Alarm::Ask(scope, rounds) => in_scope(&mut self.scopes, scope, |scope| {
                rounds.iter().for_each(|(key, round)| scope.next_attempt(cx, key, *round))
            }),
            Alarm::AskTick(scope) => in_scope(&mut self.scopes, scope, |scope| scope.ask_in_tick(cx)),
            Alarm::Questions => cx.questions.begin_turn(),
            // What is to be done is done after every input.
            Alarm::Slots => {}
            Alarm::Reserve(scope, key) => in_scope(&mut self.scopes, scope, |scope| scope.expire_reserve(cx, &key)),
            Alarm::Reminder(scope, key) => in_scope(&mut self.scopes, scope, |scope| scope.remind(cx, &key)),
            Alarm::Starts(scope) => in_scope(&mut self.scopes, scope, |scope| scope.tell_starts(cx)),
            Alarm::Stops(scope) => in_scope(&mut self.scopes, scope, |scope| scope.tell_stops(cx)),
            Alarm::Parcel(scope, last) => in_scope(&mut self.scopes, scope, |scope| scope.repeat_parcel(cx, last)),
            Alarm::Progress(scope) => in_scope(&mut self.scopes, scope, |scope| scope.tell_progress(cx)),
            Alarm::Direct(scope, key, token) => {
                in_scope(&mut self.scopes, scope, |scope| scope.repeat_direct(cx, &key, token))
            }
            Alarm::Backoff(scope, key, run) => {
                in_scope(&mut self.scopes, scope, |scope| scope.end_backoff(cx, &key, run))
            }
            Alarm::Settle(scope) => in_scope(&mut self.scopes, scope, |scope| scope.look_whether_settled(cx)),
            Alarm::Place(scope) => in_scope(&mut self.scopes, scope, |scope| scope.look_at_place(cx)),
            Alarm::Absence(scope) => in_scope(&mut self.scopes, scope, |scope| scope.look_at_kept(cx)),
            Alarm::Lists(scope) => in_scope(&mut self.scopes, scope, |scope| scope.look_at_lists(cx)),
            Alarm::Exchange(scope) => in_scope(&mut self.scopes, scope, |scope| scope.look_after_exchanges(cx)),
            Alarm::Find(scope, token) => in_scope(&mut self.scopes, scope, |scope| scope.repeat_find(cx, token)),
            Alarm::Inquiry(scope, key, token) => {
                in_scope(&mut self.scopes, scope, |scope| scope.repeat_inquiry(cx, &key, token))
            }
            Alarm::Removals(scope, token) => {
                in_scope(&mut self.scopes, scope, |scope| scope.repeat_removals(cx, token))
            }
            Alarm::Sets(scope) => in_scope(&mut self.scopes, scope, |scope| scope.go_on_applying(cx)),
            Alarm::Names(scope) => in_scope(&mut self.scopes, scope, |scope| scope.shorten_all(cx)),
            Alarm::Transfers(scope) => in_scope(&mut self.scopes, scope, |scope| scope.check_transfers(cx)),
            Alarm::Watch => self.choose_watchers(),
            Alarm::Look(number) => self.look_on(number),
            Alarm::Hold(number) => self.probe_for_hold(number),
            Alarm::Heartbeat => self.send_heartbeat(),
            Alarm::Suspicion(instance) => self.ask_again_whether_alive(instance),
            Alarm::Obituary(instance) => self.obituary_on(instance),
            Alarm::Sync => self.sync(),
            Alarm::Gossip => self.gossip(),
            Alarm::Sweep => self.sweep(),
            Alarm::Leave => self.look_whether_left(),
            Alarm::Visit => self.go_on_visiting(),
            Alarm::Dialler(conn) => self.ask_dialler(conn),
            Alarm::Prune => {
                self.scopes.values_mut().for_each(|scope| scope.prune(cx));
                cx.set_timer(PRUNE_INTERVAL, Wakeup::Sync, Alarm::Prune);
            }
        }
    }
}

fn in_scope(scopes: &mut BTreeMap<ScopeId, Scope>, scope: ScopeId, act: impl FnOnce(&mut Scope)) {
    if let Some(scope) = scopes.get_mut(&scope) {
        act(scope);
    }
}
