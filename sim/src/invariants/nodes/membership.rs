//! Membership: deaths are final, identities change only when they must, and healthy nodes are not declared down.
//!
//! These checks compare what nodes have reported about each other with the real lifetimes of processes and the injected faults. A node that
//! learns that it was declared down *renews* its identity, and rejoins under the new one.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::{Command, InstanceId, ScopeSetup, Time};
use haulout::{Event, MemberInfo};

use crate::NodeIdx;
use crate::checker::history::FaultKind;
use crate::checker::verdict::Violation;
use crate::invariants::facts::{Facts, Report};
use crate::invariants::{Cases, Checked, Evidence};

/// Checks `down-is-final`: an instance that a node saw go down returns only with a new identity.
pub(in crate::invariants) fn down_is_final(evidence: &Evidence<'_>) -> Checked {
    returns_are_renewed(&Facts::of(evidence.view, evidence.bounds))
}

/// Checks `renewals-have-a-cause`: a node renews its identity only when it must.
pub(in crate::invariants) fn renewals_have_a_cause(evidence: &Evidence<'_>) -> Checked {
    renewals_were_forced(&Facts::of(evidence.view, evidence.bounds))
}

/// Checks `no-false-alarm`: a live node is declared down only during a fault that affects it or the observer.
pub(in crate::invariants) fn no_false_alarm(evidence: &Evidence<'_>) -> Checked {
    deaths_are_real(&Facts::of(evidence.view, evidence.bounds))
}

/// Checks `crashes-are-real`: a live process is reported as crashed only if faults make it look so to the witnesses too.
pub(in crate::invariants) fn crashes_are_real(evidence: &Evidence<'_>) -> Checked {
    // With this many late datagrams on every link, a witness's answer may be late every time.
    let is_late = evidence.view.cluster.options().link.tail >= TAIL_THAT_SILENCES;
    crashed_processes_have_ended(&Facts::of(evidence.view, evidence.bounds), !is_late)
}

/// Checks `no-false-conflict`: a node reports another process at its address only if there has been one.
pub(in crate::invariants) fn no_false_conflict(evidence: &Evidence<'_>) -> Checked {
    conflicts_are_real(&Facts::of(evidence.view, evidence.bounds))
}

/// From this share of late datagrams on, a live witness that reaches a member may not be heard in time.
const TAIL_THAT_SILENCES: f64 = 0.1;

/// With this much loss on all links, a cluster loses five probes in a row once every few hours.
const LOSS_THAT_BLOCKS: f64 = 0.02;

/// Checks `blocked-ways-are-real`: a node reports that packets do not arrive only after a fault. Links that are bad throughout the run
/// excuse every report, because they can block a path without a recorded fault.
pub(in crate::invariants) fn blocked_paths_are_reported_truthfully(evidence: &Evidence<'_>) -> Checked {
    let link = &evidence.view.cluster.options().link;
    // Connections that keep breaking, by resets or by damage, do not deliver either.
    let facts = Facts::of(evidence.view, evidence.bounds);
    if link.loss >= LOSS_THAT_BLOCKS || link.corrupt + link.truncate + link.reset > 0.0 {
        return Ok(Cases::excused(facts.views().count()));
    }
    blocked_ways_are_real(&facts)
}

/// Checks that each member is listed in a scope with the settings that it joined that scope with.
pub(in crate::invariants) fn members_are_as_they_joined(evidence: &Evidence<'_>) -> Checked {
    let mut cases = Cases::default();
    let view = evidence.view;
    let core = if evidence.converged.is_some() { evidence.core } else { &[] };
    let mut joins: BTreeMap<InstanceId, ScopeSetup> = BTreeMap::new();
    for call in &view.history.calls {
        let (Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _)) = &call.command else { continue };
        let Some(instance) = call.instance else { continue };
        let mut setup = setup.clone();
        // Listings have them sorted.
        setup.kinds.sort();
        joins.insert(instance, setup);
    }

    for &node in core {
        for member in view.members(node) {
            let Some(setup) = joins.get(&member.instance) else { continue };
            cases.judged += 1;
            let says = (member.weight, &member.kinds, &member.labels, &member.version);
            let joined = (setup.weight, &setup.kinds, &setup.labels, &setup.version);
            if says != joined {
                let detail = format!("{} is listed as {says:?}, but joined as {joined:?}", member.name);
                return Err(Violation::safety("members-are-as-they-joined", view.cluster.now(), detail).on(node));
            }
        }
    }
    Ok(cases)
}

/// Members that are down are remembered for a day. Fast clocks shorten that a little.
const REMEMBERED: Duration = Duration::from_hours(23);

/// Checks that an identity that an observer saw go down does not return while it is remembered. Each time an instance comes up again,
/// it must have renewed its identity once more.
fn returns_are_renewed(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    for (observer, member, seen) in facts.views() {
        // The first time that the member came up needs no renewal. Nor does a return after the observer has forgotten its death.
        let first = seen.iter().take(1).filter(|(_, up)| *up);
        let later =
            seen.windows(2).filter(|pair| matches!(pair, [(before, _), (at, true)] if at.since(*before) < REMEMBERED));
        let ups = first.chain(later.map(|pair| &pair[1]));
        for (returns, (at, _)) in ups.enumerate() {
            let renewed = facts.renewed(member, *at);
            if returns > 0 {
                cases.judged += 1;
            }
            if returns > renewed {
                let detail = format!(
                    "{member} came up here {} times, but had renewed its identity only {renewed} times",
                    returns + 1
                );
                let mut violation = Violation::safety("down-is-final", *at, detail);
                if let Some(node) = facts.node_of(observer) {
                    violation = violation.on(node);
                }
                return Err(violation);
            }
        }
    }
    Ok(cases)
}

/// Checks that each identity an instance gives up was reported down, or belonged to an earlier instance at its address. A new instance
/// must supersede its predecessor's identity, and members may know different ones. So the renewals are bounded by the reported deaths
/// (all observers may report the same one), plus the identities that earlier instances can have left, plus one if a new node had to
/// introduce itself.
fn renewals_were_forced(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let mut deaths: BTreeMap<InstanceId, Vec<Time>> = BTreeMap::new();
    for Report { at, event, .. } in &facts.reports {
        if let Event::MemberDown(MemberInfo { instance, .. }) = event {
            deaths.entry(*instance).or_default().push(*at);
        }
    }
    for times in deaths.values_mut() {
        times.sort_unstable();
    }

    for (instance, renewals) in facts.renewals() {
        let Some(life) = facts.life(instance) else { continue };
        let inherited = inherited(facts, life.node, life.from);
        for (before, at) in renewals.iter().enumerate() {
            let inherited = inherited + left_by_twins(facts, life.node, *at);
            let declared = deaths.get(&instance).map_or(0, |times| times.partition_point(|death| death <= at));
            // An observer does not report the death of a new or just returned member whose record it does not hold.
            let since = *at - facts.bounds.reach;
            let unreported =
                renewals[..=before].iter().filter(|&&at| facts.is_missed_by_somebody(instance, at)).count();
            let unreported = if facts.touched(life.node, since, *at) { unreported } else { 0 };

            cases.judged += 1;
            if before >= declared + inherited + unreported {
                let detail = format!(
                    "{instance} renewed its identity {} times, with {declared} reported deaths and {inherited} earlier identities \
                     at its address",
                    before + 1
                );
                return Err(Violation::safety("renewals-have-a-cause", *at, detail).on(life.node));
            }
        }
    }
    Ok(cases)
}

/// Returns how many identities earlier instances can have left at an address: one each, plus one per renewal.
fn inherited(facts: &Facts<'_>, node: NodeIdx, before: Time) -> usize {
    let earlier = facts.history.lives.iter().filter(|life| life.node == node && life.from < before);
    earlier.map(|life| 1 + facts.renewed(life.instance, before)).sum()
}

/// Returns the same for twins at the address, up to `until`.
fn left_by_twins(facts: &Facts<'_>, node: NodeIdx, until: Time) -> usize {
    let twins = facts.history.faults.iter().filter_map(|fault| match fault.kind {
        FaultKind::Twin(one, other) if fault.from <= until && one == node => Some(other),
        FaultKind::Twin(one, other) if fault.from <= until && other == node => Some(one),
        _ => None,
    });
    twins.map(|twin| inherited(facts, twin, until)).sum()
}

/// Checks that a member is declared down only if it has ended or was asked to leave, or a fault affected it or the observer. A process
/// that has just replaced another at its address may at first be mistaken for that one, until it supersedes the old identity.
fn deaths_are_real(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let mut leaves: BTreeMap<InstanceId, Time> = BTreeMap::new();
    for call in facts.history.calls.iter().filter(|call| matches!(call.command, Command::Leave { .. })) {
        if let Some(instance) = call.instance {
            leaves.entry(instance).or_insert(call.called);
        }
    }

    for Report { at, node, event, .. } in &facts.reports {
        let Event::MemberDown(MemberInfo { instance, name, .. }) = event else { continue };
        let Some(life) = facts.life(*instance) else { continue };
        let is_over = life.to.is_some_and(|to| to <= *at) || leaves.get(instance).is_some_and(|left| left <= at);
        let since = *at - facts.bounds.reach;
        let touched = facts.muted(life.node, since, *at) || facts.muted(*node, since, *at);
        let succeeds = life.from >= since && inherited(facts, life.node, life.from) > 0;
        if cases.judges(!is_over && (touched || succeeds)) && !is_over {
            let detail = format!("{name} ({instance}) was declared down, but no fault affected it or the observer");
            return Err(Violation::safety("no-false-alarm", *at, detail).on(*node));
        }
    }
    Ok(cases)
}

/// Checks that a member is reported as crashed only if it has ended, or if faults kept two members (or the only other one) from both
/// connecting to it and hearing it, and no audible witness could reach it. A pause, slowness, a cut or a firewall alone is not an
/// excuse.
fn crashed_processes_have_ended(facts: &Facts<'_>, witnesses_are_heard: bool) -> Checked {
    /// The number of witnesses that are asked.
    const WITNESSES: usize = 3;
    let mut cases = Cases::default();
    for Report { at, node, by, event } in &facts.reports {
        let Event::MemberCrashed(MemberInfo { instance, name, .. }) = event else { continue };
        let Some(life) = facts.life(*instance).filter(|life| life.to.is_none_or(|to| to > *at)) else {
            cases.judged += 1;
            continue;
        };

        let since = facts.heard_since(*node, *at - facts.bounds.look, *at);
        let is_lost_to = |observer| facts.is_lost_to(observer, life.node, since, *at);
        let others: Vec<NodeIdx> = facts.living(*at).filter(|other| ![life.node, *node].contains(other)).collect();
        let is_pair = !facts.sees_another(*by, *instance, *at);
        let has_witness = is_pair || others.iter().any(|&other| is_lost_to(other));
        // With so few members, each one was asked. A member that has ended undetected may have been one of them.
        let mut asked = facts.members_of(*by, since, *at).filter(|other| other.instance != *instance);
        let is_contradicted = witnesses_are_heard
            && asked.clone().count() <= WITNESSES
            && asked.any(|other| other.to.is_none_or(|to| to > *at) && !facts.touched(other.node, since, *at));
        if cases.judges(is_lost_to(*node) && has_witness && !is_contradicted) {
            let detail = format!("{name} ({instance}) was reported as crashed, but its process is alive");
            return Err(Violation::safety("crashes-are-real", *at, detail).on(*node));
        }
    }
    Ok(cases)
}

/// Checks that a node reports blocked packets between itself and a member only if a fault affected them during detection.
fn blocked_ways_are_real(facts: &Facts<'_>) -> Checked {
    /// How long detection may take.
    const FOUND_OUT_IN: Duration = Duration::from_mins(5);
    for Report { at, node, event, .. } in &facts.reports {
        let Event::MemberUnreached { member: MemberInfo { instance, name, .. }, blocked } = event else { continue };
        let Some(life) = facts.life(*instance) else { continue };
        let since = *at - FOUND_OUT_IN;
        if !facts.touched(life.node, since, *at) && !facts.touched(*node, since, *at) {
            let detail =
                format!("reports that {blocked:?} between it and {name} do not arrive, but no fault affected either");
            return Err(Violation::safety("blocked-ways-are-real", *at, detail).on(*node));
        }
    }

    // A case is a node and a member about which it could have reported that.
    let mut cases = Cases::default();
    for (observer, member, _) in facts.views() {
        let mut nodes = [observer, member].into_iter().filter_map(|instance| facts.node_of(instance));
        cases.judges(nodes.any(|node| facts.touched(node, Time::ZERO, facts.now)));
    }
    Ok(cases)
}

/// Checks that a node reports another process at its address only if there is one.
fn conflicts_are_real(facts: &Facts<'_>) -> Checked {
    let had_twin = |node: NodeIdx, at: Time| {
        let mut faults = facts.history.faults.iter().filter(|fault| (fault.from..=fault.end()).contains(&at));
        faults.any(|fault| matches!(fault.kind, FaultKind::Twin(one, other) if one == node || other == node))
    };
    let mut cases = Cases::default();
    for life in &facts.history.lives {
        cases.judges(had_twin(life.node, life.to.unwrap_or(facts.now)));
    }

    let conflicts = facts.reports.iter().filter(|report| *report.event == Event::AddressConflict);
    for Report { at, node, by, .. } in conflicts {
        let mut lives = facts.history.lives.iter().filter(|life| life.node == *node && life.instance != *by);
        let has_twin = lives.any(|life| life.from <= *at && life.to.is_none_or(|to| to >= *at));
        if !has_twin && !had_twin(*node, *at) {
            let detail = "reports another process at its address, but there is none";
            return Err(Violation::safety("no-false-conflict", *at, detail).on(*node));
        }
    }
    Ok(cases)
}

#[cfg(test)]
mod tests;
