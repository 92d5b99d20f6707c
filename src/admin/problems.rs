//! What needs attention in a status, causes before their effects.
//! [`manual::troubleshooting`](crate::manual::troubleshooting) explains each item.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::status::UNMOVED_TOO_LONG;
use super::status::{HaltedRollout, ListFailure, RefusedHost, SingletonProblem};
use super::{
    ChildLoad, ChildSummary, Condition, LostMember, NodeReport, Report, RunningHandler, ScopeStatus, TaskInfo, Verdict,
};
use crate::base::releases;
use crate::base::sort::sort_by;
use crate::spec::{ChildId, is_actor_of};
use crate::status::ChildState;

/// How many children, members or hosts with one kind of problem are named.
const NAMED_MAX: usize = 5;
/// A child may fail of an outage this long before its node reports the store as failing.
const STORE_REPORT_DELAY: Duration = Duration::from_secs(2);
/// A hold is a problem when it has blocked waiters for this long. Providers seldom ask for more.
const BLOCKED_TOO_LONG: Duration = Duration::from_mins(10);

/// Something that needs the attention of an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Problem {
    /// What is wrong, in one sentence. Its wording may change.
    pub text: String,
    /// A child that has the problem.
    pub child: Option<ChildId>,
    /// Which problem it is.
    #[serde(default)]
    pub kind: ProblemKind,
    /// When it began, if that is known.
    #[serde(default)]
    pub since: Option<SystemTime>,
    /// Whether it is probably an effect of the failing store, which is then the first problem. Effects follow it directly.
    #[serde(default)]
    pub is_effect: bool,
}

/// The type of a [`Problem`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ProblemKind {
    /// The store fails on some members, they do not all use the same one, or one has found several database servers that accept writes.
    /// Or an anonymous role can read the store's tables.
    Store,
    /// A member is [lost](ScopeStatus::lost_members), or another scope of the store has children and no member.
    MemberLost,
    /// A live member does not answer, can't start a kind, can't open connections, is flapping, or has the name of another.
    Member,
    /// A node or a client keeps being refused, for example because its key differs.
    Refused,
    /// Children are doubled, unplaced, failing or waiting, an actor can't load or change its saved state, or a list of rows, a periodic
    /// job or a singleton does not work as it is declared.
    Child,
    /// At least 10 requests wait for a child, the first for a second or longer. Or the child is overloaded, and requests are refused.
    Inbox,
    /// Durable messages are overdue, or messages from outside have waited 10 s to be moved.
    Messages,
    /// A handler has run for 30 s or longer.
    // serde wants `Unknown` last, and its number is released.
    Handler = 8,
    /// A task of an actor has failed or keeps being cut off by crashes, and is not done yet, or no node knows its type. A task that is only
    /// slow is no problem.
    Task = 9,
    /// The database has lost commits within the last hour, in a failover or a restore.
    LostCommits = 10,
    /// The scope has three quarters of the children that [`Limits::children_max`](crate::Limits::children_max) allows, or more. Or a
    /// member is overloaded, and refuses first calls.
    Capacity = 11,
    /// A rolling update is halted, because a node of the new version fails `Supervisor::ready_for_rollout`. Or it waits, because
    /// moved children wait for a shared rate.
    Rollout = 12,
    /// The hold of a shared rate has blocked waiters for 10 minutes.
    Rate = 13,
    /// A problem that another version of haulout has serialized.
    #[default]
    #[serde(other)]
    Unknown = 7,
}

impl Problem {
    pub(super) fn new(kind: ProblemKind, text: String) -> Self {
        Problem { text, child: None, kind, since: None, is_effect: false }
    }
}

/// Keeps the first few of `count` problems, and adds one for the rest. The nouns are for one and for several.
pub(super) fn summarised(
    named: impl IntoIterator<Item = Problem>,
    count: usize,
    nouns: [&str; 2],
    what: &str,
) -> Vec<Problem> {
    let mut problems: Vec<_> = named.into_iter().take(NAMED_MAX).collect();
    let text = match count.saturating_sub(problems.len()) {
        0 => return problems,
        1 => format!("1 more {} is {what}", nouns[0]),
        more => format!("{more} more {} are {what}", nouns[1]),
    };
    let kind = problems.first().map(|problem| problem.kind);
    let is_effect = problems.iter().any(|problem| problem.is_effect);
    problems.push(Problem { is_effect, ..Problem::new(kind.unwrap_or_default(), text) });
    problems
}

/// Whether a problem that began at `since` may be an effect of an outage of the store that was reported at `outage`.
fn follows_outage(since: SystemTime, outage: SystemTime) -> bool {
    outage.duration_since(since).unwrap_or_default() <= STORE_REPORT_DELAY
}

impl ScopeStatus {
    /// Returns what needs attention, causes first: the store and its effects, lost commits, a halted update, members, refused hosts,
    /// capacity, rates, children, handlers, tasks, inboxes and messages. Children that start, move or stop are no problem, and neither is a node
    /// that is drained or has left.
    ///
    /// The nodes keep the problems in memory, so the list starts empty after all nodes have stopped. Most problems are listed for as long
    /// as their cause lasts. These have thresholds:
    ///
    /// | problem | appears when | stays |
    /// |---|---|---|
    /// | a failing store | A member's requests have failed for a second. | while that is true |
    /// | two database servers | A member has been writing to another server than the others for 10 s. | while that is true |
    /// | several writable servers, lost commits | A member has found them. | for an hour |
    /// | a lost member | It has crashed or was declared down, unless it was leaving or drained. | until it or a new node joins, or for an hour |
    /// | a member without file descriptors | It has failed to create a socket. | for 10 s |
    /// | a refused host | Its handshakes were refused 5 times, over 3 s or more. | until it has not tried for 40 s |
    /// | an overloaded member or child | Calls were refused. | for 30 s |
    /// | a crash loop | A child has failed 3 times on one node, with no run of 10 minutes between. | until it moves, is updated, or has run 3 times as long as its longest run between the failures: 30 s to 10 minutes |
    /// | a list that keeps restarting children | Listings have stopped one child five times, over a minute or more. | for 2 minutes, or three intervals of the lister if that is longer |
    /// | a singleton that differs from its declaration | No member with start-up children has joined or gone for a minute. | while it differs |
    /// | start-up lists that differ, and a start-up child that no member lists | No member with start-up children has joined or gone for a minute. | while that is true |
    /// | another scope with children and no member | No node has renewed its session in that scope of the store for 1.5 s. | while that is true |
    /// | an unreadable state | An actor has failed because of it. | until it is repaired or deleted, or the actor's node ends |
    /// | an unknown field | A handler was undone because of it. | for 10 minutes |
    /// | a failing task | An attempt or `finish` has failed, or three crashes in a row have interrupted it. | until an attempt succeeds or the task ends |
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut is_outage = false;
        if let Some(problem) = self.store_problem() {
            is_outage = problem.since.is_some();
            problems.push(problem);
        }
        // The effects of an outage are shown under the problem of the store, so there must be only one.
        if !is_outage {
            problems.extend(self.server_choice_problems());
            problems.extend(self.exposure_problem());
        }
        if let Some(problem) = self.lost_commits_problem() {
            problems.push(problem);
        }

        problems.extend(self.rollout_problems());
        problems.extend(self.waiting_rollout_problem());
        problems.extend(self.abandoned_scope_problems());
        problems.extend(self.loss_problems());
        problems.extend(self.member_problems());
        problems.extend(self.refusal_problems());
        problems.extend(self.capacity_problem());
        problems.extend(self.first_call_problems());
        problems.extend(self.hold_problems());
        problems.extend(self.list_problems());
        problems.extend(self.singleton_problems());
        problems.extend(self.differing_lists_problem());
        problems.extend(self.unlisted_problems());
        for condition in [Condition::Doubled, Condition::Unplaced, Condition::Failing, Condition::Waiting] {
            problems.extend(self.child_problems(condition));
        }
        problems.extend(self.state_problems());
        problems.extend(self.field_problems());
        problems.extend(self.handler_problems());
        problems.extend(self.task_problems());
        problems.extend(self.unknown_task_problems());
        problems.extend(self.overload_problems());
        problems.extend(self.inbox_problems());

        if let Some(overdue) = self.overdue_messages() {
            let text = format!("{overdue}: see haulout messages list --overdue");
            problems.push(Problem { is_effect: is_outage, ..Problem::new(ProblemKind::Messages, text) });
        }
        if let Some(problem) = self.unmoved_problem() {
            problems.push(problem);
        }

        let rank = |problem: &Problem| (problem.kind != ProblemKind::Store, !problem.is_effect);
        sort_by(&mut problems, |a, b| rank(a).cmp(&rank(b)));
        problems
    }

    fn abandoned_scope_problems(&self) -> Vec<Problem> {
        let problem = |(scope, count): &(Arc<str>, usize)| {
            let children = if *count == 1 { "1 child".into() } else { format!("{count} children") };
            let text = format!(
                "the scope {scope} has {children} and no member: start its nodes, or terminate its children to retire it"
            );
            Problem::new(ProblemKind::MemberLost, text)
        };
        summarised(
            self.abandoned_scopes.iter().map(problem),
            self.abandoned_scopes.len(),
            ["scope", "scopes"],
            "without a member",
        )
    }

    /// Names an update that waits for permits, unless it is halted anyway.
    fn waiting_rollout_problem(&self) -> Option<Problem> {
        let observed = || self.reports().filter_map(|(member, report)| Some((member, report.observations.as_ref()?)));
        let (member, seen) = observed().find(|(_, seen)| seen.rollout_waiters > 0)?;
        if observed().any(|(other, seen)| other.version == member.version && seen.halted_rollout.is_some()) {
            return None;
        }
        let waiters = match seen.rollout_waiters {
            1 => "1 moved child waits for its".into(),
            count => format!("{count} moved children wait for their"),
        };
        let text = format!(
            "the update to version \"{}\" waits: {} is not ready while {waiters} first permit of a shared rate",
            member.version, member.name
        );
        Some(Problem::new(ProblemKind::Rollout, text))
    }

    /// Names each halted version once, however many of its nodes are refused.
    fn rollout_problems(&self) -> Vec<Problem> {
        let mut versions = Vec::new();
        let mut problems = Vec::new();
        for (member, report) in self.reports() {
            let halted = report.observations.as_ref().and_then(|seen| seen.halted_rollout.as_ref());
            let Some(HaltedRollout { kind, node, error }) = halted else { continue };
            let version = &member.version;
            // A node that is not probed any more keeps its last result, even if the update was completed by force.
            let is_complete = self.members.iter().all(|other| other.info.version == *version);
            if is_complete || versions.contains(&version) {
                continue;
            }
            versions.push(version);
            let error = error.as_deref().unwrap_or("see its log");
            let text = format!(
                "the update to version \"{version}\" is halted, because it can't start the kind {kind}: roll back or deploy a fix; \
                 on {node}: {error}"
            );
            problems.push(Problem::new(ProblemKind::Rollout, text));
        }
        let count = problems.len();
        summarised(problems, count, ["update", "updates"], "halted")
    }

    fn hold_problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for rate in self.rates().iter().filter(|rate| rate.blocked_for >= BLOCKED_TOO_LONG) {
            let text = format!(
                "the shared rate {:?} is held, and has blocked waiters for 10 minutes or more: if that is a mistake, use haulout end-hold",
                rate.name
            );
            problems.push(Problem::new(ProblemKind::Rate, text));
        }
        let count = problems.len();
        summarised(problems, count, ["rate", "rates"], "held")
    }

    fn list_problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for ListFailure { lister, since, error } in self.observations().flat_map(|seen| &seen.list_failures) {
            let problem =
                Problem::new(ProblemKind::Child, format!("{lister} does not follow all of its rows: {error}"));
            problems.push(Problem { child: Some(lister.clone()), since: Some(*since), ..problem });
        }
        let count = problems.len();
        summarised(problems, count, ["list", "lists"], "failing")
    }

    /// Names each problem once, although every member that declares a singleton may report it.
    fn singleton_problems(&self) -> Vec<Problem> {
        let mut reported = Vec::from_iter(self.observations().flat_map(|seen| &seen.singleton_problems));
        sort_by(&mut reported, |a, b| {
            (&a.id, a.is_of_ticks, a.since, &a.text).cmp(&(&b.id, b.is_of_ticks, b.since, &b.text))
        });
        reported.dedup_by(|next, first| next.id == first.id && (first.is_of_ticks || next.text == first.text));
        let problem = |SingletonProblem { id, text, since, .. }: &SingletonProblem| {
            let problem = Problem::new(ProblemKind::Child, format!("{id} {text}"));
            Problem { child: Some(id.clone()), since: *since, ..problem }
        };
        summarised(reported.iter().copied().map(problem), reported.len(), ["singleton", "singletons"], "in trouble")
    }

    fn capacity_problem(&self) -> Option<Problem> {
        let max = self.observations().filter_map(|observed| observed.children_max).min()?;
        let count = self.children.values().sum::<usize>() as u64;
        if count < max - max / 4 {
            return None;
        }
        let text = format!(
            "the scope has {count} of at most {max} children, and starts fail at that limit: raise limits.children_max, or shorten \
             idle timeouts"
        );
        Some(Problem::new(ProblemKind::Capacity, text))
    }

    fn first_call_problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (member, report) in self.reports() {
            for kind in report.observations.iter().flat_map(|seen| &seen.overloaded_kinds) {
                let text = format!(
                    "{} is overloaded, and refuses first calls to children of the kind {kind}: add nodes, or raise on_demand_max or \
                     limits.starting_max",
                    member.name
                );
                problems.push(Problem::new(ProblemKind::Capacity, text));
            }
        }
        let count = problems.len();
        summarised(problems, count, ["member", "members"], "overloaded")
    }

    fn overload_problems(&self) -> Vec<Problem> {
        let mut overloaded = Vec::from_iter(self.observations().flat_map(|seen| &seen.overloaded));
        sort_by(&mut overloaded, Ord::cmp);
        overloaded.dedup();
        let problem = |id: &&ChildId| {
            let text = format!("{id} is overloaded: it gets more calls than it can answer, and the excess is refused");
            Problem { child: Some((*id).clone()), ..Problem::new(ProblemKind::Inbox, text) }
        };
        summarised(overloaded.iter().map(problem), overloaded.len(), ["child", "children"], "overloaded")
    }

    fn unmoved_problem(&self) -> Option<Problem> {
        let unmoved = self.unmoved_messages().filter(|unmoved| unmoved.oldest >= UNMOVED_TOO_LONG)?;
        let causes = "they are a backlog, or no running node has opted in with ScopeBuilder::outside_messages";
        let text = format!("{unmoved}: {causes}; see haulout messages list --summary");
        Some(Problem::new(ProblemKind::Messages, text))
    }

    fn store_problem(&self) -> Option<Problem> {
        let affected = self.reports().filter(|(_, report)| report.has_store_problem);
        let (names, reasons): (Vec<_>, Vec<_>) =
            affected.filter_map(|(member, report)| Some((&*member.name, report.store.as_deref()?))).unzip();
        let nodes = match names.len() {
            count @ 2.. if count == self.members.len() => format!("all {count} members"),
            ..=NAMED_MAX => names.join(", "),
            count => format!("{} and {} more", names[..NAMED_MAX].join(", "), count - NAMED_MAX),
        };

        let mut text = format!("the store, on {nodes}: {}", reasons.first()?);
        if let Some(at) = reasons.iter().position(|other| *other != reasons[0]) {
            text += &format!("; on {}: {}", names[at], reasons[at]);
        }
        let since = self.observations().filter_map(|seen| seen.store_failing_since).min();
        Some(Problem { since, ..Problem::new(ProblemKind::Store, text) })
    }

    /// Names each choice once, however many members have made it.
    fn server_choice_problems(&self) -> Vec<Problem> {
        let mut choices = Vec::new();
        let mut problems = Vec::new();
        for (member, report) in self.reports() {
            let Some(choice) = report.observations.as_ref().and_then(|seen| seen.server_choice.as_ref()) else {
                continue;
            };
            if !choices.contains(&choice) {
                choices.push(choice);
                let name = &member.name;
                let text = format!(
                    "several database servers accepted writes when {name} started, and it {choice}: keep only one running"
                );
                problems.push(Problem::new(ProblemKind::Store, text));
            }
        }
        problems
    }

    fn exposure_problem(&self) -> Option<Problem> {
        let exposure = self.observations().find_map(|seen| seen.exposure.as_ref())?;
        let text = format!("the store is open to anonymous users, because {exposure}: revoke those rights");
        Some(Problem::new(ProblemKind::Store, text))
    }

    fn lost_commits_problem(&self) -> Option<Problem> {
        let losses = Vec::from_iter(self.observations().filter_map(|observed| observed.lost_commits.as_ref()));
        let since = losses.iter().map(|loss| loss.since).min()?;
        let count = losses.iter().map(|loss| loss.count).fold(0, usize::saturating_add);
        let named = Vec::from_iter(losses.iter().flat_map(|loss| &loss.children).take(NAMED_MAX));
        let names = Vec::from_iter(named.iter().map(ToString::to_string)).join(", ");
        let affected = match count.saturating_sub(named.len()) {
            _ if named.is_empty() => "see the logs of the nodes for children that may be affected".to_owned(),
            0 => format!("the latest changes of {names} are gone"),
            more => format!("the latest changes of {names} and {more} more are gone: see the logs of the nodes"),
        };

        let text = format!("the database has lost commits in a failover or a restore: {affected}");
        let child = named.first().map(|id| (*id).clone());
        Some(Problem { child, since: Some(since), ..Problem::new(ProblemKind::LostCommits, text) })
    }

    /// Returns since when the store has been failing on a member.
    fn outage_on(&self, node: &str) -> Option<SystemTime> {
        let (_, report) = self.reports().find(|(member, report)| *member.name == *node && report.has_store_problem)?;
        report.observations.as_ref()?.store_failing_since
    }

    fn loss_problems(&self) -> Vec<Problem> {
        let problem = |LostMember { info, at, has_crashed }: &LostMember| {
            let what = if *has_crashed { "crashed" } else { "stopped responding" };
            let text = format!("{} {what}, and no node has replaced it", info.name);
            Problem { since: Some(*at), ..Problem::new(ProblemKind::MemberLost, text) }
        };
        let lost = self.lost_members();
        summarised(lost.iter().map(problem), lost.len(), ["member", "members"], "lost")
    }

    fn member_problems(&self) -> Vec<Problem> {
        let shortage = |report: &NodeReport| report.observations.as_ref()?.shortage.clone();
        // If the node that collects the reports has no file descriptors left, the missing answers are not the fault of the other members.
        let cannot_ask = self.reports().any(|(member, report)| member.name == self.node && shortage(report).is_some());
        let own = self.members.iter().filter_map(|member| match (&member.report, &member.info.name) {
            (Report::Answered(report), name) if shortage(report).is_some() => shortage(report).map(|error| {
                let has_gaps = *name == self.node && self.members.iter().any(|other| other.report == Report::Silent);
                let gaps = if has_gaps { ", so this status lacks the reports of some members" } else { "" };
                format!("{name} can't open connections{gaps}: raise its limit of open files; the error: {error}")
            }),
            (Report::TooOld, name) if !member.info.left => Some(releases::explain_outdated(name)),
            // The node that has asked for the reports is at fault itself.
            (Report::Silent, _) if cannot_ask => None,
            // A leaving node stops taking requests just before it is gone.
            (Report::Silent, _) if member.info.draining && member.children.is_empty() => None,
            (_, name) if member.info.flapping => {
                Some(format!("{name} keeps going down, so it is a reserve until it is steady: check its host"))
            }
            (Report::Silent, name) => Some(format!("{name} does not answer: it is paused, overloaded or cut off")),
            (Report::Answered(report), name) if report.kinds_declined > 0 && !report.has_store_problem => {
                Some(format!("{name} can't start a kind that others run: see its log"))
            }
            _ => None,
        });
        let names = self.members.array_windows().filter(|[last, next]| last.info.name == next.info.name);
        let names = names.map(|pair| format!("two members are named {}: rename one", pair[0].info.name));
        own.chain(names).map(|text| Problem::new(ProblemKind::Member, text)).collect()
    }

    fn refusal_problems(&self) -> Vec<Problem> {
        let mut hosts: Vec<_> = self.observations().flat_map(|seen| &seen.refused).collect();
        sort_by(&mut hosts, |a, b| (a.ip, &a.reason, a.since).cmp(&(b.ip, &b.reason, b.since)));
        hosts.dedup_by_key(|host| (host.ip, host.reason.clone()));
        let problem = |RefusedHost { ip, reason, since }: &RefusedHost| {
            let text = format!("a node or client at {ip} is being refused: {reason}");
            Problem { since: Some(*since), ..Problem::new(ProblemKind::Refused, text) }
        };
        summarised(hosts.iter().copied().map(problem), hosts.len(), ["host", "hosts"], "being refused")
    }

    /// Of many children in this condition, names one for each kind and reason.
    fn child_problems(&self, condition: Condition) -> Vec<Problem> {
        // A job or a lister whose attempts fail reports its own problem, which says more.
        let examples = self.examples.iter().filter(|child| child.condition == condition);
        let (stalled, examples): (Vec<_>, Vec<_>) = examples.partition(|child| child.has_failing_attempts());
        let count = self.children.get(&condition).copied().unwrap_or_default().saturating_sub(stalled.len());
        let mut causes = Vec::new();
        let mut named = Vec::new();
        for child in examples {
            let Some(reason) = child.reason() else { continue };
            let is_new_cause = !causes.iter().any(|(kind, known)| *kind == &child.info.kind && *known == reason);
            if count <= NAMED_MAX || is_new_cause {
                named.push(self.child_problem(child, &reason));
            }
            if named.len() == NAMED_MAX {
                break;
            }
            causes.push((&child.info.kind, reason));
        }
        let problems = summarised(named, count, ["child", "children"], condition.as_str());
        problems.into_iter().map(|problem| Problem { kind: ProblemKind::Child, ..problem }).collect()
    }

    fn child_problem(
        &self,
        ChildSummary { info, condition, failures, obstacle, .. }: &ChildSummary,
        reason: &str,
    ) -> Problem {
        let state = if info.state == ChildState::Running { "running again after " } else { "" };
        let times = match failures {
            Some(failures) if failures.count > 1 => format!(" ({state}{} failures in a row)", failures.count),
            _ => String::new(),
        };

        let since = if *condition == Condition::Failing { failures.map(|failures| failures.first) } else { info.since };
        let outage = info.node.as_deref().and_then(|node| self.outage_on(node));
        let is_effect = match (outage, since) {
            (Some(outage), Some(since)) => *condition != Condition::Doubled && follows_outage(since, outage),
            _ => *obstacle == Some(Verdict::NoLease) && self.reports().any(|(_, report)| report.has_store_problem),
        };
        let text = format!("{} is {condition}: {reason}{times}", info.id);
        Problem { text, child: Some(info.id.clone()), kind: ProblemKind::Child, since, is_effect }
    }

    /// Names one actor that can't load its state for each kind and error. Such an actor is removed after a few failures, and is not a
    /// failing child from then on.
    fn state_problems(&self) -> Vec<Problem> {
        let kind = |id: &ChildId| id.as_bytes().split(|byte| *byte == b'/').next().map(<[u8]>::to_vec);
        let causes = Vec::from_iter(self.unloadable.iter().map(|(id, _, error)| (kind(id), error)));
        let failing = self.child_problems(Condition::Failing);
        let mut problems = Vec::new();
        for (at, (id, since, error)) in self.unloadable.iter().enumerate() {
            if causes[..at].contains(&causes[at]) || failing.iter().any(|problem| problem.child.as_ref() == Some(id)) {
                continue;
            }
            let others = if causes[at + 1..].contains(&causes[at]) { ", like other actors of its kind" } else { "" };
            let text = format!("{id} can't load its saved state{others}: {error}");
            problems.push(Problem {
                child: Some(id.clone()),
                since: Some(*since),
                ..Problem::new(ProblemKind::Child, text)
            });
        }
        problems
    }

    fn handler_problems(&self) -> Vec<Problem> {
        let all = self.observations().flat_map(|seen| &seen.hung);
        let mut named = Vec::from_iter(all.clone().map(|(handler, _)| handler.clone()));
        RunningHandler::keep_telling(&mut named, NAMED_MAX);
        let problem = |handler: RunningHandler| {
            let since = all.clone().find(|(other, _)| *other == handler).map(|(_, since)| *since);
            let is_effect = match (self.outage_on(&handler.node), since) {
                (Some(outage), Some(since)) => follows_outage(since, outage),
                _ => false,
            };
            let text = format!("{} hangs: it has been handling {handler}", handler.child);
            Problem { text, child: Some(handler.child), kind: ProblemKind::Handler, since, is_effect }
        };
        let count = self.observations().map(|seen| seen.hung_count).fold(0, usize::saturating_add);
        summarised(named.into_iter().map(problem), count, ["handler", "handlers"], "hung: see haulout handlers")
    }

    /// Names one failing task of each type: the one that crashes have cut off most often, or else the oldest.
    fn task_problems(&self) -> Vec<Problem> {
        let mut named = Vec::from_iter(self.observations().flat_map(|seen| &seen.failing_tasks));
        sort_by(&mut named, |a, b| a.task_type.cmp(&b.task_type).then((b.crashes, b.age).cmp(&(a.crashes, a.age))));
        named.dedup_by_key(|task| &task.task_type);
        let problem = |task: &TaskInfo| {
            let text = format!("{} has a failing task: {task}", task.child);
            Problem { child: Some(task.child.clone()), ..Problem::new(ProblemKind::Task, text) }
        };
        let count = self.observations().map(|seen| seen.failing_task_count).fold(0, usize::saturating_add);
        summarised(named.into_iter().map(problem), count, ["task", "tasks"], "failing: see haulout tasks --failing")
    }

    /// Names one task of each type that no member knows. A member that has not reported its types of task may know any type.
    fn unknown_task_problems(&self) -> Vec<Problem> {
        let lists = Vec::from_iter(self.observations().filter_map(|seen| seen.task_types.as_ref()));
        if lists.len() < self.members.len() {
            return Vec::new();
        }
        let is_known = |task: &TaskInfo| {
            let mut known = lists.iter().copied().flatten();
            known.any(|(kind, name)| *name == task.task_type && is_actor_of(kind, &task.child))
        };
        let reported = self.observations().flat_map(|seen| &seen.unknown_tasks);
        let mut named = Vec::from_iter(reported.filter(|task| !is_known(task)));
        sort_by(&mut named, |a, b| a.task_type.cmp(&b.task_type).then(b.age.cmp(&a.age)));
        named.dedup_by_key(|task| &task.task_type);

        let problem = |TaskInfo { child, name, task_type, .. }: &TaskInfo| {
            let text = format!(
                "no node knows the type of task {task_type}, so \"{name}\" of {child} and all others of that type wait: deploy a \
                 version that has it, or use haulout tasks cancel --type {task_type}"
            );
            Problem { child: Some(child.clone()), ..Problem::new(ProblemKind::Task, text) }
        };
        let count = named.len();
        summarised(
            named.into_iter().map(problem),
            count,
            ["type of task", "types of task"],
            "unknown: see haulout tasks",
        )
    }

    fn inbox_problems(&self) -> Vec<Problem> {
        let mut largest: Vec<_> = self.observations().flat_map(|seen| &seen.behind).collect();
        sort_by(&mut largest, |a, b| b.inbox_len.cmp(&a.inbox_len));
        let problem = |ChildLoad { id, node, inbox_len, inbox_wait, .. }: &ChildLoad| {
            let text = format!(
                "{id} is behind: {inbox_len} requests wait for it on {node}, the first for {}s",
                inbox_wait.as_secs()
            );
            let child = Some(id.clone());
            let is_effect = self.outage_on(node).is_some();
            Problem { child, is_effect, ..Problem::new(ProblemKind::Inbox, text) }
        };
        let count = self.observations().map(|seen| seen.behind_count).fold(0, usize::saturating_add);
        summarised(largest.into_iter().map(problem), count, ["child", "children"], "behind: see haulout top")
    }
}
