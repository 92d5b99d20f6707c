//! Verification of deaths that other members report: this node probes the member and dials its port before it accepts the report.
//! [`reports`] decides when a report is confirmed.

use super::crashes::{PROBES, probe_timeout};
use super::silence::{LATE_AFTER, SilenceDetector};
use crate::logging::line;
use crate::proto::context::{Context, Timer};
use crate::proto::wire::Message;
use crate::proto::{ConnId, Identity, InstanceId, Output, StreamEvent, Wakeup};

mod reports;

use reports::{DeathReport, Reports};

/// Verifies the death reports that membership has set aside.
#[derive(Debug, Default)]
pub(crate) struct DeathVerifier {
    reports: Reports,
}

impl DeathVerifier {
    /// Starts to verify the reports that have arrived. Returns whether any was confirmed at once, which changes the membership.
    #[must_use]
    pub(crate) fn take_reports(&mut self, cx: &mut Context, silence: &mut SilenceDetector) -> bool {
        let mut is_any_confirmed = false;
        while let Some(member) = cx.membership_mut().poll_death_report() {
            if silence.confirms_death(cx, member.instance) {
                is_any_confirmed |= cx.update_members(|members, now, stats| members.confirm_down(now, member, stats));
            } else if !cx.membership().has_left() && self.reports.get(member.instance).is_none() {
                self.begin(cx, member);
            }
        }
        is_any_confirmed
    }

    fn begin(&mut self, cx: &mut Context, member: Identity) {
        cx.count().obituaries += 1;
        let number = cx.random();
        let timeout = probe_timeout(cx) / PROBES;
        let late_after = cx.config().profile.question_period() * LATE_AFTER;
        let mut report = DeathReport::new(member, number, cx.now(), timeout, late_after);
        report.was_suspected = cx.membership().incarnation_of(member).is_some_and(|(_, is_suspect)| is_suspect);
        probe(cx, &report);
        self.reports.insert(report);
        self.dial_next(cx);
    }

    /// Dials the ports that are next in line.
    fn dial_next(&mut self, cx: &mut Context) {
        while self.reports.may_dial() {
            let conn = cx.connections().next_conn();
            if let Some(member) = self.reports.dial(conn) {
                cx.output(Output::Connect { conn, to: member.addr });
            }
        }
    }

    /// Counts an unanswered probe and sends the next. Returns whether the report is confirmed instead, which changes the membership.
    #[must_use]
    pub(crate) fn handle_timer(&mut self, cx: &mut Context, instance: InstanceId) -> bool {
        let Some(report) = self.reports.get(instance).filter(|report| report.next <= cx.now()) else { return false };
        report.tick(cx.now());
        if !report.is_confirmed() {
            probe(cx, report);
            return false;
        }

        if report.refused {
            cx.note_crashed(instance);
        }
        let member = report.member;
        self.end(cx, instance);
        cx.update_members(|members, now, stats| members.confirm_down(now, member, stats));
        true
    }

    /// Handles an echo. Returns whether it refutes a report. The member must then be told that it is down: the members that declared it
    /// down accept it again only under a new identity.
    #[must_use]
    pub(crate) fn handle_echo(&mut self, cx: &mut Context, from: Identity, number: u64) -> bool {
        let is_refuted = self.reports.get(from.instance).is_some_and(|report| report.number == number);
        if is_refuted {
            cx.count().obituaries_refuted += 1;
            self.end(cx, from.instance);
            self.dial_next(cx);
            line!(MEMBERSHIP, [from], debug!(member = ?from, "a member that was reported down answers probes"));
        }
        is_refuted
    }

    /// Handles an event on a connection. Returns `false` if the connection was not dialled to verify a report.
    pub(crate) fn handle_stream(&mut self, cx: &mut Context, conn: ConnId, event: StreamEvent<'_>) -> bool {
        if !self.reports.end_dial(conn, matches!(event, StreamEvent::Refused)) {
            return false;
        }
        if matches!(event, StreamEvent::Connected) {
            cx.output(Output::Close { conn });
        }
        self.dial_next(cx);
        true
    }

    /// Drops the reports on members that are down or have a new identity.
    pub(crate) fn forget_inactive(&mut self, cx: &mut Context) {
        for instance in self.reports.all_but(|member| cx.membership().is_active(member)) {
            self.end(cx, instance);
        }
        self.dial_next(cx);
    }

    fn end(&mut self, cx: &mut Context, instance: InstanceId) {
        if let Some(conn) = self.reports.remove(instance) {
            cx.output(Output::Close { conn });
        }
    }
}

fn probe(cx: &mut Context, report: &DeathReport) {
    cx.send_datagram(report.member.addr, &Message::Probe(report.number));
    cx.set_timer(report.timeout, Wakeup::Membership, Timer::DeathReport(report.member.instance));
}
