//! Membership: deaths are final, identities change only when they must, and healthy nodes are left alone.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::{Command, InstanceId, ScopeSetup, Time};
use haulout::{Event, MemberInfo};

use crate::NodeIdx;
use crate::checker::history::FaultKind;
use crate::checker::verdict::Violation;
use crate::invariants::facts::{Facts, Told};
use crate::invariants::{Cases, Checked, Evidence};

pub(in crate::invariants) fn down_is_final(evidence: &Evidence<'_>) -> Checked {
    returns_are_renewed(&Facts::of(evidence.view, evidence.bounds))
}

pub(in crate::invariants) fn renewals_have_a_cause(evidence: &Evidence<'_>) -> Checked {
    renewals_were_forced(&Facts::of(evidence.view, evidence.bounds))
}

pub(in crate::invariants) fn no_false_alarm(evidence: &Evidence<'_>) -> Checked {
    deaths_are_real(&Facts::of(evidence.view, evidence.bounds))
}

pub(in crate::invariants) fn crashes_are_real(evidence: &Evidence<'_>) -> Checked {
    // Where so many datagrams are late on every link, what one witness says may be late each time.
    let is_late = evidence.view.cluster.options().link.tail >= TAIL_THAT_SILENCES;
    crashed_processes_have_ended(&Facts::of(evidence.view, evidence.bounds), !is_late)
}

pub(in crate::invariants) fn no_false_conflict(evidence: &Evidence<'_>) -> Checked {
    conflicts_are_real(&Facts::of(evidence.view, evidence.bounds))
}

/// From which share of late datagrams on a witness that lives and reaches a member may not be heard in time.
const TAIL_THAT_SILENCES: f64 = 0.1;

/// Where all links lose so much all the time, five probes in a row are lost once in some hours of a cluster.
const LOSS_THAT_BLOCKS: f64 = 0.02;

pub(in crate::invariants) fn blocked_ways_are_told(evidence: &Evidence<'_>) -> Checked {
    let link = &evidence.view.cluster.options().link;
    // Where streams break again and again, by themselves or by what is wrong in them, they do not arrive either.
    let facts = Facts::of(evidence.view, evidence.bounds);
    if link.loss >= LOSS_THAT_BLOCKS || link.corrupt + link.truncate + link.reset > 0.0 {
        return Ok(Cases::excused(facts.views().count()));
    }
    blocked_ways_are_real(&facts)
}

/// What a member says of itself in one scope is what its users said when it joined that one.
pub(in crate::invariants) fn members_are_as_they_joined(evidence: &Evidence<'_>) -> Checked {
    let mut cases = Cases::default();
    let (view, core) = (evidence.view, if evidence.converged.is_some() { evidence.core } else { &[] });
    let joins = view.history.calls.iter().filter_map(|call| match &call.command {
        Command::JoinScope(setup) => {
            let mut setup = setup.clone();
            // In listings they are in order.
            setup.kinds.sort();
            Some((call.instance?, setup))
        }
        _ => None,
    });
    let joins: BTreeMap<InstanceId, ScopeSetup> = joins.collect();
    for (node, member) in core.iter().flat_map(|&node| view.members(node).iter().map(move |member| (node, member))) {
        let Some(setup) = joins.get(&member.instance) else { continue };
        cases.judged += 1;
        let says = (member.weight, &member.kinds, &member.labels, &member.version);
        let joined = (setup.weight, &setup.kinds, &setup.labels, &setup.version);
        if says != joined {
            let detail = format!("{} is listed as {says:?}, and joined as {joined:?}", member.name);
            return Err(Violation::safety("members-are-as-they-joined", view.cluster.now(), detail).on(node));
        }
    }
    Ok(cases)
}

/// Members that are down are remembered for a day. Clocks that run fast make it a little less.
const REMEMBERED: Duration = Duration::from_secs(23 * 3_600);

/// An identity that an observer saw go down does not come back there while it is remembered: whenever the same instance
/// comes up again, it has taken a new identity since it began, one for each time.
fn returns_are_renewed(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    for (observer, member, seen) in facts.views() {
        let first = seen.iter().take(1).filter(|(_, up)| *up);
        let later = seen.windows(2).filter(|pair| pair[1].1 && pair[1].0.since(pair[0].0) < REMEMBERED);
        let ups = first.chain(later.map(|pair| &pair[1]));
        for (returns, (at, _)) in ups.enumerate() {
            let renewed = facts.renewed(member, *at);
            cases.judged += u64::from(returns > 0);
            if returns > renewed {
                let detail = format!(
                    "{member} came up here {} times, and had changed its identity {renewed} times",
                    returns + 1
                );
                let violation = Violation::safety("down-is-final", *at, detail);
                return Err(facts.node_of(observer).into_iter().fold(violation, Violation::on));
            }
        }
    }
    Ok(cases)
}

/// Each identity that an instance gives up was declared down by somebody who told so, or belonged to an earlier life at
/// its address: a newcomer has to pass the identity that its predecessor left behind, and the members may know
/// different ones. So there are at most as many renewals as observers have told of its death (the same death may be
/// told by all) and earlier lives can have left identities, and one more where a newcomer had to present itself.
fn renewals_were_forced(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let mut deaths: BTreeMap<InstanceId, Vec<Time>> = BTreeMap::new();
    for Told { at, event, .. } in &facts.told {
        if let Event::MemberDown(MemberInfo { instance, .. }) = event {
            deaths.entry(*instance).or_default().push(*at);
        }
    }
    deaths.values_mut().for_each(|times| times.sort_unstable());
    for (instance, renewals) in facts.renewals() {
        let Some(life) = facts.life(instance) else { continue };
        let inherited = inherited(facts, life.node, life.from) + usize::from(facts.newcomers_present_themselves());
        for (before, at) in renewals.iter().enumerate() {
            let inherited = inherited + left_by_twins(facts, life.node, *at);
            let told = deaths.get(&instance).map_or(0, |times| times.partition_point(|death| death <= at));
            // Whoever does not hold its record, of a newcomer or of one that has just come back, tells nobody of its
            // death.
            let since = *at - facts.bounds.reach;
            let untold = renewals[..=before].iter().filter(|&&at| facts.is_missed_by_somebody(instance, at)).count();
            let untold = if facts.touched(life.node, since, *at) { untold } else { 0 };
            cases.judged += 1;
            if before >= told + inherited + untold {
                let detail = format!(
                    "{instance} changed its identity {} times; {told} deaths of it were told, and {inherited} \
                     identities were left at its address",
                    before + 1
                );
                return Err(Violation::safety("renewals-have-a-cause", *at, detail).on(life.node));
            }
        }
    }
    Ok(cases)
}

/// How many identities earlier lives can have left at an address: one each, and one for each change.
fn inherited(facts: &Facts<'_>, node: NodeIdx, before: Time) -> usize {
    let earlier = facts.history.lives.iter().filter(|life| life.node == node && life.from < before);
    earlier.map(|life| 1 + facts.renewed(life.instance, before)).sum()
}

/// The same for other processes that had the address too, until then.
fn left_by_twins(facts: &Facts<'_>, node: NodeIdx, until: Time) -> usize {
    let twins = facts.history.faults.iter().filter_map(|fault| match fault.kind {
        FaultKind::Twin(one, other) if fault.from <= until && one == node => Some(other),
        FaultKind::Twin(one, other) if fault.from <= until && other == node => Some(one),
        _ => None,
    });
    twins.map(|twin| inherited(facts, twin, until)).sum()
}

/// Whoever is declared down has ended, has been told to leave, or a fault touched it or somebody who says so. A process
/// that has just come after another one at its address may first be taken for that one by whoever knew it: it has to pass
/// the identity that was left behind.
fn deaths_are_real(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let mut leaves: BTreeMap<InstanceId, Time> = BTreeMap::new();
    for call in facts.history.calls.iter().filter(|call| matches!(call.command, Command::Leave { .. })) {
        call.instance.map(|instance| leaves.entry(instance).or_insert(call.called));
    }
    for Told { at, node, event, .. } in &facts.told {
        let Event::MemberDown(MemberInfo { instance, name, .. }) = event else { continue };
        let Some(life) = facts.life(*instance) else { continue };
        let is_over = life.to.is_some_and(|to| to <= *at) || leaves.get(instance).is_some_and(|left| left <= at);
        let since = *at - facts.bounds.reach;
        let touched = facts.muted(life.node, since, *at) || facts.muted(*node, since, *at);
        let succeeds = life.from >= since && inherited(facts, life.node, life.from) > 0;
        if cases.judges(!is_over && (touched || succeeds)) && !is_over {
            let detail =
                format!("{name} ({instance}) is declared down, and no fault has touched it or whoever says so");
            return Err(Violation::safety("no-false-alarm", *at, detail).on(*node));
        }
    }
    Ok(cases)
}

/// Whoever is said to have crashed has ended, or two members (or the only other one) could neither open a stream to it nor
/// hear it, for faults, and nobody who was asked (and is heard) could. That it is stopped, slow or cut off excuses nothing by itself, nor does a firewall.
fn crashed_processes_have_ended(facts: &Facts<'_>, witnesses_are_heard: bool) -> Checked {
    let mut cases = Cases::default();
    /// How many others are asked.
    const WITNESSES: usize = 3;
    for Told { at, node, by, event } in &facts.told {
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
        // Among so few members, each was asked; one that has ended, but is not known to have, may have been one of them.
        let mut asked = facts.members_of(*by, since, *at).filter(|other| other.instance != *instance);
        let is_contradicted = witnesses_are_heard
            && asked.clone().count() <= WITNESSES
            && asked.any(|other| other.to.is_none_or(|to| to > *at) && !facts.touched(other.node, since, *at));
        if cases.judges(is_lost_to(*node) && has_witness && !is_contradicted) {
            let detail = format!("{name} ({instance}) is said to have crashed, and its process lives");
            return Err(Violation::safety("crashes-are-real", *at, detail).on(*node));
        }
    }
    Ok(cases)
}

/// Whoever says that packets between it and a member do not arrive is right, or was while it found out: a fault lay between them.
fn blocked_ways_are_real(facts: &Facts<'_>) -> Checked {
    /// So long it may take to find out.
    const FOUND_OUT_IN: Duration = Duration::from_secs(300);
    for Told { at, node, event, .. } in &facts.told {
        let Event::MemberUnreached { member: MemberInfo { instance, name, .. }, blocked } = event else { continue };
        let Some(life) = facts.life(*instance) else { continue };
        let since = *at - FOUND_OUT_IN;
        if !facts.touched(life.node, since, *at) && !facts.touched(*node, since, *at) {
            let detail =
                format!("says that {blocked:?} between it and {name} do not arrive, and no fault has touched either");
            return Err(Violation::safety("blocked-ways-are-real", *at, detail).on(*node));
        }
    }
    // A case is a node and a member of which it could have said so.
    let mut cases = Cases::default();
    for (observer, member, _) in facts.views() {
        let mut nodes = [observer, member].into_iter().filter_map(|instance| facts.node_of(instance));
        cases.judges(nodes.any(|node| facts.touched(node, Time::ZERO, facts.now)));
    }
    Ok(cases)
}

/// A node believes that another process lives at its address only where one does.
fn conflicts_are_real(facts: &Facts<'_>) -> Checked {
    let had_twin = |node: NodeIdx, at: Time| {
        let mut faults = facts.history.faults.iter().filter(|fault| fault.from <= at);
        faults.any(|fault| matches!(fault.kind, FaultKind::Twin(one, other) if one == node || other == node))
    };
    let mut cases = Cases::default();
    facts.history.lives.iter().for_each(|life| _ = cases.judges(had_twin(life.node, life.to.unwrap_or(facts.now))));
    let conflicts = facts.told.iter().filter(|told| *told.event == Event::AddressConflict);
    for Told { at, node, by, .. } in conflicts {
        let mut lives = facts.history.lives.iter().filter(|life| life.node == *node && life.instance != *by);
        let has_twin = lives.any(|life| life.from <= *at && life.to.is_none_or(|to| to >= *at));
        if !has_twin && !had_twin(*node, *at) {
            let detail = "believes that another process speaks from its address, and there is none";
            return Err(Violation::safety("no-false-conflict", *at, detail).on(*node));
        }
    }
    Ok(cases)
}

#[cfg(test)]
mod tests;
