//! What happens between the parts of a node: each function here passes the result of one part on to the others, at once and in a fixed
//! order.

use std::net::SocketAddr;
use std::time::Duration;

use super::scope_messages::Inbox;
use super::{Node, pauses, scopes, unreachable};
use crate::base::ordered::OrdSet;
use crate::logging::line;
use crate::proto::context::Timer;
use crate::proto::detector::watchers;
use crate::proto::endpoint::handshake::Request;
use crate::proto::membership::Change;
use crate::proto::packet::Refused;
use crate::proto::scope::{CrashCauses, Scope};
use crate::proto::transport::links::Ended;
use crate::proto::wire::{Protocol, Purpose, Refusal};
use crate::proto::{ConnId, Identity, InstanceId, Output, Rule, ScopeId, Time, Wakeup};
use crate::status::{Event, RefusalReason};

/// An input that is this late may follow a jump of the clock. It is the margin of the shortest lease, and so less than a pause that
/// membership has to allow for.
const CLOCK_JUMP_MIN: Duration = Duration::from_millis(100);

// Around every input.
impl Node {
    /// Advances the clock. Returns whether the process was paused.
    pub(super) fn before_input(&mut self, now: Time) -> bool {
        let was_paused = self.set_clock(now);
        self.cx.release_outputs();
        was_paused
    }

    /// Acts once on whatever the input has changed.
    pub(super) fn after_input(&mut self) {
        self.apply_membership();
        if self.deaths.take_reports(&mut self.cx, &mut self.silence) {
            self.apply_membership();
        }

        let cx = &mut self.cx;
        self.scopes.step_active(cx, Scope::reconcile_dirty);
        self.scopes.step_active(cx, Scope::advance_store);
        self.scopes.note_advanced(cx);
        self.slots.grant(cx, &mut self.scopes);
        if cx.subcommands().is_any_answered() {
            self.scopes.step_active(cx, |scope, cx| scope.api().collect_apply_replies(cx));
        }
        self.status.update(cx);
        debug_assert!(self.scopes.are_others_idle(cx), "a scope has work left, and is not advanced");
    }

    /// Sets the clock, and returns whether the process was paused: this call comes long after the requested deadline. A turn of the event
    /// loop that takes as long counts too, since nothing was received or answered during it.
    pub(super) fn set_clock(&mut self, now: Time) -> bool {
        if now <= self.cx.now() {
            return false;
        }

        let downtime = now.since(self.cx.now());
        let mut lateness = downtime;
        let pause_min = pauses::pause_min(&self.cx);
        if lateness >= CLOCK_JUMP_MIN {
            let due = self.poll_timeout().map_or(now, |(due, _)| due);
            lateness = lateness.min(now.since(due));
        }
        // The clock may have jumped. Counting that time could expire the session of a node whose lease is still valid.
        if lateness >= CLOCK_JUMP_MIN && self.cx.obeys(Rule::ExpirySkipsPauses) {
            for scope in self.scopes.values_mut() {
                scope.skip_in_leases(lateness);
            }
        }

        let cx = &mut self.cx;
        cx.advance_to(now);
        if lateness < pause_min || cx.membership().has_left() {
            return false;
        }

        cx.count().pauses += 1;
        line!(NODE, [lateness], warn!(?lateness, "this process stood still; check the load of its host"));
        // Earlier observations are stale, and no member had a chance to be heard.
        cx.membership_mut().handle_pause(now);
        if cx.obeys(Rule::PauseRestartsWait) {
            cx.admission_mut().restart(now);
        }
        if cx.obeys(Rule::PauseCancelsCrashChecks) {
            self.crashes.cancel_all(cx);
        }
        self.silence.handle_pause(cx);
        self.pauses.handle_pause(cx, &mut self.scopes, lateness);
        self.hold.handle_pause(cx, downtime);
        true
    }

    /// Packs everything that is waiting to be sent.
    pub(super) fn flush(&mut self) {
        self.cx.update_members(|members, now, _| members.forget_old(now));
        self.scopes.flush(&mut self.cx);
        self.packer.flush(&mut self.cx, &self.scopes);
    }

    pub(super) fn inbox(&mut self) -> Inbox<'_> {
        Inbox { cx: &mut self.cx, tables: &mut self.tables, scopes: &mut self.scopes }
    }

    /// Runs the periodic reconciliation and anti-entropy.
    pub(super) fn sync(&mut self) {
        let cx = &mut self.cx;
        cx.set_timer(cx.config().sync_interval, Wakeup::Sync, Timer::Sync);
        for scope in self.scopes.values_mut() {
            scope.sync(cx);
        }
        if let Some(member) = cx.membership_mut().pick()
            && !self.scopes.is_empty()
        {
            scopes::send_roots(cx, &self.scopes, member);
        }
    }

    pub(super) fn advance_leave(&mut self) {
        let Some(farewell) = self.leave.advance(&mut self.cx, &mut self.scopes) else { return };
        for conn in self.cx.links().all_watches() {
            watchers::unwatch(&mut self.cx, conn);
        }
        self.crashes.cancel_all(&mut self.cx);
        self.flush();
        farewell.finish(&mut self.cx);
    }
}

// Membership.
impl Node {
    /// Passes what membership has noticed on to the other parts.
    pub(super) fn apply_membership(&mut self) {
        let mut down = OrdSet::new();
        let mut has_changed = false;
        while let Some(change) = self.cx.membership_mut().poll_change() {
            has_changed = true;
            self.apply_change(change, &mut down);
        }
        self.members_down(&mut down);

        if has_changed {
            self.inbox().deliver_deferred();
            self.crashes.forget_inactive(&mut self.cx);
            for number in self.crashes.lacking_witnesses(&self.cx) {
                let crashed = self.crashes.replace_witnesses(&mut self.cx, number);
                self.declare_crashed(crashed);
            }
            self.silence.forget_inactive(&self.cx);
            self.deaths.forget_inactive(&mut self.cx);
            self.watchers.members_changed(&mut self.cx);
        }

        let cx = &mut self.cx;
        if self.known_as != cx.me() {
            self.known_as = cx.me();
            for scope in self.scopes.values_mut() {
                scope.syncer().restart_pull(cx);
            }
        }
        while let Some(suspect) = cx.membership_mut().poll_suspect() {
            self.silence.handle_swim_suspect(cx, suspect);
        }
        while let Some((member, blocked)) = cx.membership_mut().poll_unreached() {
            unreachable::report(cx, &self.scopes, member, blocked);
        }
        if cx.membership_mut().poll_wants_seeds() && !cx.config().seeds.is_empty() {
            self.joiner.resolve_seeds(cx);
        }
    }

    /// Applies one change. Members that went down are collected in `down`, so that the scopes handle them together.
    fn apply_change(&mut self, change: Change, down: &mut OrdSet<InstanceId>) {
        match change {
            Change::Up(identity) => {
                line!(MEMBERSHIP, [identity], debug!(member = ?identity, "a node is up"));
                self.cx.member_up(identity.instance);
                self.members_down(down);
                for scope in self.scopes.values_mut() {
                    scope.member_up(&mut self.cx, identity);
                }
                scopes::send_roots(&mut self.cx, &self.scopes, identity);
            }
            Change::Renamed(identity) => {
                line!(MEMBERSHIP, [identity], debug!(member = ?identity, "member has a new identity"));
                scopes::send_roots(&mut self.cx, &self.scopes, identity);
            }
            Change::Down(identity) => {
                line!(MEMBERSHIP, [identity], debug!(member = ?identity, "a node is down"));
                down.insert(identity.instance);
            }
            Change::Rejoined => {
                line!(
                    MEMBERSHIP,
                    [identity = self.cx.me()],
                    warn!(
                        ?identity,
                        "other members had declared this node down, and it has joined again; check the network and the load"
                    )
                );
                self.identity_changed();
                self.cx.notify_scopes(&Event::Rejoined);
            }
            Change::Succeeded => self.identity_changed(),
            Change::AddressConflict => {
                line!(
                    MEMBERSHIP,
                    [],
                    error!("another process speaks from this node's address; stop it, or give each its own")
                );
                self.cx.notify_scopes(&Event::AddressConflict);
            }
        }
    }

    /// Removes members from all parts, and empties `down`.
    fn members_down(&mut self, down: &mut OrdSet<InstanceId>) {
        if down.is_empty() {
            return;
        }

        let cx = &mut self.cx;
        cx.gossip_mut().clear_seen();
        for &member in down.iter() {
            cx.member_down(member);
            self.auth.senders.forget(member);
            // A member that is only silent may still be forming a cluster with other nodes.
            let was_leaving = |scope: &Scope| scope.roster().get(member).is_some_and(|known| known.is_leaving());
            let has_ended = cx.has_hung_up(member) || cx.has_crashed(member) || self.scopes.values().any(was_leaving);
            if !self.scopes.values().any(was_leaving) {
                cx.note_lost_member();
            }
            if has_ended && super::scopes::all_have_stores(&self.scopes) {
                let rules = cx.rules();
                cx.admission_mut().note_ended(member, rules);
            }
            if cx.serves_calls() {
                // This must come before the scopes drop the records that show whether the member left gracefully.
                let has_left = self.scopes.values().all(|scope| scope.listing().has_released_runs(member));
                cx.output(Output::MemberDown { member, has_left });
            }
            cx.connections().close_gone(member);
        }

        let mut causes = CrashCauses::default();
        for scope in self.scopes.values_mut() {
            scope.members_down(cx, down, &mut causes);
        }
        for scope in self.scopes.values_mut() {
            scope.evidence().note_causes(cx, &causes);
        }
        cx.clear_crashed();
        down.clear();
    }

    /// Handles a new identity of this node. After a pause the old one may have been declared down, whatever caused the change.
    fn identity_changed(&mut self) {
        let cx = &mut self.cx;
        self.crashes.cancel_all(cx);
        self.watchers.handle_new_identity(cx);
        for scope in self.scopes.values_mut() {
            scope.renewed(cx);
        }
        self.hold.release();
        self.pauses.handle_declared_down(cx, &mut self.scopes);
    }

    /// Applies the result of a crash check. SWIM spreads it like any other death. If the member is alive after all, it learns of that and
    /// rejoins.
    pub(super) fn declare_crashed(&mut self, crashed: Option<Identity>) {
        let Some(member) = crashed else { return };
        let cx = &mut self.cx;
        if cx.update_members(|members, now, stats| members.declare_down(now, member, stats)) {
            cx.count().crashes_declared += 1;
            cx.note_crashed(member.instance);
            for (scope, info) in scopes::member_infos(&self.scopes, member.instance) {
                cx.event(scope, Event::MemberCrashed(info));
            }
            self.apply_membership();
            self.gate.send_you_are_down(&mut self.cx, member);
        }
    }

    /// Declares a member down whose suspicion has expired.
    pub(super) fn declare_silent(&mut self, member: Identity) {
        if self.cx.update_members(|members, now, stats| members.declare_down(now, member, stats)) {
            self.cx.count().silences_declared += 1;
            self.apply_membership();
            self.gate.send_you_are_down(&mut self.cx, member);
        }
        self.silence.schedule(&mut self.cx, member.instance);
    }
}

// Connections.
impl Node {
    /// Returns what this node is waiting for, if it refuses a client because it has not settled.
    pub(super) fn detail_of(&self, request: &Request, refusal: &Refusal) -> Option<String> {
        let (Purpose::Client(scope), Refusal::NotReady) = (request.hello.purpose, refusal) else { return None };
        self.scopes.get(&scope).or_else(|| self.scopes.values().next())?.why_unsettled(&self.cx)
    }

    /// Returns why this node refuses a connection, if it does. An encrypted Hello may be a replay, so it must not change the membership.
    pub(super) fn refusal_of(&mut self, request: &Request) -> Option<Refusal> {
        let cx = &mut self.cx;
        let hello = &request.hello;
        if let Some(refusal) = hello.misfit(&cx.config().cluster) {
            if matches!(refusal, Refusal::Cluster(_)) {
                self.auth.refuse(cx, request.from, Refused::OtherCluster);
            }
            return Some(refusal);
        }
        if request.protocol.is_some_and(|protocol| !protocol.is_accepted()) {
            return Some(Refusal::Protocol(Protocol::CURRENT));
        }

        match hello.purpose {
            Purpose::Client(scope) => {
                let scope = match self.scopes.get(&scope) {
                    // A client that only asks which scopes there are names none.
                    None if scope == ScopeId::none() => self.scopes.values().next(),
                    found => found,
                };
                // A client has nowhere else to go while all members leave.
                let is_needed = |scope: &Scope| cx.is_lingering() && !scope.roster().has_remaining_other();
                let refusal = match scope {
                    None => Refusal::Scope,
                    Some(scope) if !scope.is_settled() || cx.is_draining() && !is_needed(scope) => Refusal::NotReady,
                    Some(_) if !cx.links().has_room_for_caller(hello.purpose) => Refusal::Full,
                    Some(_) => return None,
                };
                cx.count().streams_refused += 1;
                Some(refusal)
            }
            Purpose::Calls => self.leave.refuses_callers(cx).then_some(Refusal::NotReady),
            Purpose::Watch if !cx.codec().is_keyed() => {
                let is_accepted = self.accept_watch(request.sender);
                if is_accepted { None } else { Some(Refusal::Full) }
            }
            _ if request.wants_membership() => {
                let holder = scopes::name_holder(cx, &self.scopes, &hello.name, request.sender)?;
                Some(Refusal::Name(hello.name.clone(), holder))
            }
            _ => None,
        }
    }

    /// Returns whether this node becomes a watcher of the member that has dialled it. A new connection replaces that member's earlier one.
    pub(super) fn accept_watch(&mut self, watched: Identity) -> bool {
        let watched = self.cx.membership().newest_identity(watched);
        let is_member = self.gate.admit(&mut self.cx, watched);
        self.apply_membership();
        let cx = &mut self.cx;
        if is_member {
            cx.connections().close_watches_from(watched.instance);
        }
        let is_accepted = is_member && cx.links().has_room_to_watch();
        if !is_accepted {
            cx.count().watches_refused += 1;
        }
        is_accepted
    }

    pub(super) fn welcome(&mut self, request: &Request) {
        if request.opens_at_once(&self.cx) {
            self.open_accepted(request.conn, request.from, request.sender.instance, request.hello.purpose);
        }
        request.welcome(&mut self.cx, scopes::has_settled(&self.scopes));
        if request.hello.purpose == Purpose::Examine {
            self.close(request.conn);
        }
    }

    /// Marks an accepted connection as open. A peer that has opened too many loses its oldest.
    pub(super) fn open_accepted(&mut self, conn: ConnId, from: SocketAddr, peer: InstanceId, purpose: Purpose) {
        self.cx.connections().greeted(conn, peer, purpose);
        if let Some(oldest) = self.cx.links().crowded_out(peer) {
            self.cx.count().streams_crowded_out += 1;
            self.auth.report_refusal(&mut self.cx, from, RefusalReason::PeerStreams);
            self.close(oldest);
        }
    }

    pub(super) fn close(&mut self, conn: ConnId) {
        self.joiner.handle_closed(&mut self.cx, conn);
        if let Some(ended) = self.cx.connections().close(conn) {
            self.connection_ended(ended);
        }
    }

    /// Closes idle connections and overdue handshakes.
    pub(super) fn sweep(&mut self) {
        for ended in self.cx.sweep() {
            self.connection_ended(ended);
        }
        self.cx.schedule_sweep();
    }

    pub(super) fn connection_ended(&mut self, ended: Ended) {
        let cx = &mut self.cx;
        if ended.was_dialled {
            unreachable::note_dialled(cx, &self.scopes, ended);
        }
        if ended.purpose != Purpose::Watch {
            for scope in self.scopes.values_mut() {
                scope.connection_lost(cx, ended.peer);
            }
            return;
        }

        if ended.was_open {
            cx.count().watches_lost += 1;
            let now = cx.now();
            if let Some(peer) = cx.known_peer(ended.peer) {
                peer.hung_up = Some(now);
            }
            if let Some(member) = cx.membership().identity_of(ended.peer) {
                let crashed = self.crashes.check(cx, member, None);
                self.declare_crashed(crashed);
            }
        }
        self.watchers.handle_closed(&mut self.cx, ended);
    }
}
