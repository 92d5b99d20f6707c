//! Decides whether the node that begins a run must know of an earlier run of that child, or of its end.
//!
//! A fault excuses only the information that it kept from that node. A crash, for example, hides only what the crashed node had no time
//! to send.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::ChildId;
use haulout::proto::{ChildSet, Command, Epoch, InstanceId, Time};

use super::children::overlap::chains;
use super::command_index::{Entry, What, by_child};
use super::commands::desired_state::Knowledge;
use super::commands::sets::applied;
use super::facts::Facts;
use crate::checker::history::{Call, Life};
use crate::checker::journal::Run;

/// What each node must have known about earlier runs.
pub(super) struct Awareness<'a> {
    facts: &'a Facts<'a>,
    knowledge: Knowledge<'a>,
    calls: BTreeMap<&'a ChildId, Vec<Entry<'a>>>,
    /// Runs that may be restarts in place, which need no start permission.
    restarts: BTreeSet<(InstanceId, &'a ChildId, Epoch)>,
    /// When each instance was told to leave.
    leaves: BTreeMap<InstanceId, Time>,
}

impl<'a> Awareness<'a> {
    pub(super) fn new(facts: &'a Facts<'a>) -> Self {
        let runs = facts.journal.runs();
        let restarts = runs.iter().zip(chains(runs)).filter(|(_, before)| before.is_some());
        let leaves = facts.history.calls.iter().filter(|call| matches!(call.command, Command::Leave { .. }));
        Awareness {
            facts,
            knowledge: Knowledge::new(facts),
            calls: by_child(facts.history),
            restarts: restarts.map(|(run, _)| (run.instance, &run.id, run.epoch)).collect(),
            leaves: leaves.filter_map(|call| Some((call.instance?, call.called))).collect(),
        }
    }

    /// Whether the node of `later` may have started it without knowing what happened to `earlier` at `at`, or the two runs may belong
    /// to different versions.
    pub(super) fn may_have_missed(&self, earlier: &Run, at: Time, later: &Run) -> bool {
        let entries = self.calls.get(&later.id).map_or(&[][..], Vec::as_slice);
        let is_cut_off = || {
            self.were_separated(earlier, later)
                || self.nobody_remembered(earlier, later.began)
                || self.facts.may_know_from_store(earlier, later)
        };
        if is_cut_off() && !self.has_heard(earlier, at, later) {
            return true;
        }

        // Two versions may have the same logical clock and spec. Each has its own runs, but from outside they look like one version.
        self.knowledge.may_be_two_versions(entries, earlier, later)
            || self.may_be_delayed_twin(entries, earlier, later)
            || self.may_be_applied_twice(earlier, later)
            || self.facts.may_be_demanded_twice(earlier, later)
    }

    /// Whether the two runs may come from applies on two nodes that were apart, whose versions may have the same logical clock. A list
    /// without the child must have ended the version of the earlier run, and missed that of the later one.
    fn may_be_applied_twice(&self, earlier: &Run, later: &Run) -> bool {
        let lists =
            |set: &ChildSet| set.children().iter().any(|child| *child.id() == later.id && *child.spec() == *later.spec);
        let Some(stopped) = earlier.signalled else { return false };
        let were_apart = |one: &Call, other: &Call| {
            let from = one.called.min(other.called);
            let to = one.called.max(other.called);
            one.node != other.node && self.facts.kept_apart([one.node, other.node], from, to)
        };

        for applies in applied(self.facts.history).values() {
            let makers = |by: Time| {
                applies.iter().filter(move |(set, call)| call.called <= by && lists(set)).map(|(_, call)| *call)
            };
            let removals = || applies.iter().filter(|(set, _)| set.lacks(&later.id)).map(|(_, call)| *call);
            for first in makers(earlier.began) {
                let ends_first = |removal: &&Call| (first.called..=stopped).contains(&removal.called);
                for second in makers(later.began).filter(|second| were_apart(first, second)) {
                    let misses_second = |removal: &Call| removal.called <= second.called || were_apart(second, removal);
                    if removals().filter(ends_first).any(misses_second) {
                        return true;
                    }
                }
            }
        }
        false
    }

    /// Whether two concurrent starts had the same spec, and a fault may have delayed one version until the other was ended or replaced.
    /// The two may have the same logical clock.
    fn may_be_delayed_twin(&self, entries: &[Entry<'_>], earlier: &Run, later: &Run) -> bool {
        let is_between = |entry: &Entry<'_>| entry.done() >= earlier.began && entry.call.called <= later.began;
        let completes_version = |run: &Run| {
            (run.epoch.birth, &run.spec) == (earlier.epoch.birth, &earlier.spec)
                && run.is_done()
                && run.ended.is_some_and(|ended| (earlier.began..=later.began).contains(&ended))
        };
        let may_be_over = || {
            earlier.is_done()
                || entries.iter().any(|entry| !matches!(entry.what, What::Start(_)) && is_between(entry))
                || self.facts.journal.of(&later.id).any(completes_version)
        };
        let made = || {
            entries
                .iter()
                .filter(|entry| entry.may_have_made() == Some(&*later.spec) && entry.call.called <= later.began)
        };
        let is_delayed = |start: &Entry<'_>| self.facts.touched(start.call.node, start.call.called, later.began);
        let crosses = |start: &Entry<'_>| {
            made().any(|other| other.instance != start.instance && self.knowledge.have_crossed(start, other))
        };

        self.facts.excused([earlier.node, later.node], earlier.began, later.began)
            && made().any(|start| is_delayed(start) && crosses(start))
            && may_be_over()
    }

    /// Whether a fault separated the two nodes or affected one of them as a whole. A fault between one of them and a third node counts
    /// only if the two had not met, because they then depend on others to introduce them.
    fn were_separated(&self, earlier: &Run, later: &Run) -> bool {
        let facts = self.facts;
        let nodes = [earlier.node, later.node];
        let instances = [earlier.instance, later.instance];
        // After they meet, the two need some time to compare their states.
        let before = earlier.began - facts.bounds.reach;
        let knows = |by, of| {
            // An instance that started after that time can't have been met so early. It is enough that gossip has had time since.
            let is_new = facts.life(of).is_some_and(|life| life.from >= before);
            facts.had_met(by, of, before) || (is_new && facts.had_met(by, of, later.began - facts.gossip_time()))
        };
        let were_strangers = || !knows(later.instance, earlier.instance) && !knows(earlier.instance, later.instance);

        facts.kept_apart(nodes, earlier.began, later.began)
            || facts.excused(nodes, earlier.began, later.began) && were_strangers()
            || instances.iter().any(|instance| facts.is_still_alone(*instance, before))
            || facts.are_in_separate_groups(instances, later.began)
    }

    /// Whether the node of `later` must have learnt of the event from the node of `earlier`, or from a member that it asked for
    /// permission.
    fn has_heard(&self, earlier: &Run, at: Time, later: &Run) -> bool {
        // The oldest answer that may have permitted the start.
        let asked = later.began - self.facts.bounds.permission;
        let knew = |member: InstanceId| self.was_asked(member, later) && self.must_know(earlier, at, member, asked);
        // Two nodes that ask each other can't both get permission, so the answer to the later one came after the earlier run.
        let have_asked_each_other = self.was_asked(earlier.instance, later) && self.was_asked(later.instance, earlier);
        have_asked_each_other
            || self.must_know(earlier, at, later.instance, later.began)
            || self.facts.history.lives.iter().any(|life| knew(life.instance))
    }

    /// Whether `member` knows at `by` what happened to a run at `at`: it ran the child itself, or the two nodes have since been in
    /// contact for as long as gossip takes.
    fn must_know(&self, run: &Run, at: Time, member: InstanceId, by: Time) -> bool {
        /// The distance between the starts of the intervals that are tried, and their maximum number.
        const STEP: Duration = Duration::from_secs(1);
        const SPANS_MAX: u32 = 60;
        if member == run.instance {
            return at <= by;
        }
        // A claim spreads only while it is held. A removal always spreads.
        let by = match run.ended {
            Some(ended) if ended > at => by.min(ended),
            _ => by,
        };
        let spans = (0..SPANS_MAX).map(|step| at + STEP * step).map(|from| (from, from + self.facts.gossip_time()));
        spans.take_while(|(_, to)| *to < by).any(|(from, to)| self.are_in_contact([run.instance, member], from, to))
    }

    /// Whether two instances were alive, settled, members to each other and undisturbed for the whole interval.
    fn are_in_contact(&self, [one, other]: [InstanceId; 2], from: Time, to: Time) -> bool {
        let facts = self.facts;
        let (Some(a), Some(b)) = (facts.life(one), facts.life(other)) else { return false };
        let is_there = |life: &Life| {
            life.to.is_none_or(|end| end > to)
                && self.facts.settled.get(&life.instance).is_none_or(|settled| *settled <= from)
        };
        is_there(a)
            && is_there(b)
            && facts.counts_throughout(one, other, from, to)
            && facts.counts_throughout(other, one, from, to)
            && !facts.are_apart([a.node, b.node], from, to)
    }

    /// Whether a run began with a recent permission of this member.
    fn was_asked(&self, member: InstanceId, run: &Run) -> bool {
        !self.restarts.contains(&(run.instance, &run.id, run.epoch))
            && self.facts.counts_throughout(run.instance, member, run.began, run.began)
            && !self.facts.is_unconfirmed_at_all(run.instance, &run.id, run.epoch)
    }

    /// Whether at some moment before `to` no process was alive to remember a run. Epochs fall after that, and start-up children get their
    /// old version again. A process has learnt nothing if it has not settled, or has been cut off from the run's node since the run began.
    /// One that is leaving does not start the child, so it has not asked about the run.
    fn nobody_remembered(&self, run: &Run, to: Time) -> bool {
        let from = run.began;
        let lives = &self.facts.history.lives;
        let settling = self.facts.bounds.settling;
        let remembers = |life: &Life, at: Time| {
            let has_settled = self.facts.settled.get(&life.instance).is_none_or(|settled| *settled <= at);
            let is_cut_off = |at: Time| self.facts.are_apart([life.node, run.node], at, at);
            let is_leaving = self.leaves.get(&life.instance).is_some_and(|since| *since <= at);
            let has_missed_run = life.instance != run.instance && (is_leaving || is_cut_off(from) && is_cut_off(at));
            life.from + settling <= at && life.to.is_none_or(|end| end > at) && has_settled && !has_missed_run
        };
        let mut ends = lives.iter().filter_map(|life| life.to).filter(|end| (from..to).contains(end));
        ends.any(|end| !lives.iter().any(|life| remembers(life, end)))
    }
}
