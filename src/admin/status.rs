//! The status of a scope: its members, its children by condition, and what needs attention.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{ChildSummary, Condition};
use crate::proto::store::messages::OVERDUE_MAX;
use crate::spec::ChildId;
use crate::status::{ChildState, MemberInfo};

/// Numbers of children by their condition. Conditions without a child are left out.
pub type Counts = BTreeMap<Condition, usize>;

/// The status of a scope.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScopeStatus {
    /// The name of the scope.
    pub scope: Arc<str>,
    /// The node that has listed the members and counted the children.
    pub node: Arc<str>,
    /// The live members, sorted by name.
    pub members: Vec<MemberStatus>,
    /// All children.
    pub children: Counts,
    /// Up to 100 children of each condition other than `Running`, the most urgent condition first.
    pub examples: Vec<ChildSummary>,
}

/// One member in a [`ScopeStatus`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberStatus {
    /// What the other members know of it.
    pub info: MemberInfo,
    /// The children that are listed on it.
    pub children: Counts,
    /// What it says itself.
    pub report: Report,
}

/// The answer of a member to a status request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Report {
    /// It has answered.
    Answered(NodeReport),
    /// It runs haulout 0.1.0 or 0.1.1, or has [too many labels](crate::MemberInfo::labels) to announce that it can answer.
    TooOld,
    /// It has not answered within a second.
    Silent,
}

/// What a node reports about itself in one scope.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeReport {
    /// Its version of haulout.
    pub haulout: Arc<str>,
    /// The time since it started.
    pub uptime: Duration,
    /// The requests that its children have taken since then, in all scopes.
    pub requests_taken: u64,
    /// The number of kinds that it can't start although other members can.
    pub kinds_declined: u64,
    /// The status of the scope's store in words, or `None` if the node has no store.
    pub store: Option<Arc<str>>,
    /// Whether that status needs attention.
    pub has_store_problem: bool,
    /// The overdue messages of the whole scope, as it last counted them. `None` if there are none, or if it does not use durable messages.
    #[serde(default)]
    pub overdue_messages: Option<OverdueMessages>,
}

/// The durable messages and alarms of a scope that are not acknowledged 30 s after their due time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OverdueMessages {
    /// Their number, up to 10,000.
    pub count: u64,
    /// How long ago the oldest was due.
    pub oldest: Duration,
}

impl fmt::Display for OverdueMessages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            1 => f.write_str("1 durable message is overdue by")?,
            count @ OVERDUE_MAX.. => write!(f, "{count} or more durable messages are overdue, the oldest by")?,
            count => write!(f, "{count} durable messages are overdue, the oldest by")?,
        }
        let (secs, units) = (self.oldest.as_secs(), [(86_400, "d"), (3_600, "h"), (60, "m")]);
        let (length, unit) = units.into_iter().find(|(length, _)| secs >= 2 * length).unwrap_or((1, "s"));
        write!(f, " {}{unit}", secs / length)
    }
}

/// Something that needs the attention of an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Problem {
    /// What is wrong, in one sentence. Its wording may change.
    pub text: String,
    /// A child that has the problem.
    pub child: Option<ChildId>,
}

/// How many children of one condition are named, each with a different cause.
const NAMED_MAX: usize = 5;

impl MemberStatus {
    /// Returns its state in a word or two: `up`, `drained`, `leaving`, `joining`, `standby` or `not answering`.
    pub fn state(&self) -> &'static str {
        match &self.info {
            _ if self.report == Report::Silent => "not answering",
            info if info.drained => "drained",
            info if info.draining => "leaving",
            info if !info.settled => "joining",
            info if info.waits_for_place => "standby",
            _ => "up",
        }
    }

    fn problems(&self) -> impl Iterator<Item = String> {
        let name = &self.info.name;
        let problems = match &self.report {
            Report::Silent => [Some(format!("{name} does not answer: it is paused, overloaded or cut off")), None],
            Report::TooOld => [None, None],
            Report::Answered(it) => [
                it.store.as_ref().filter(|_| it.has_store_problem).map(|why| format!("the store, on {name}: {why}")),
                (it.kinds_declined > 0 && !it.has_store_problem)
                    .then(|| format!("{name} can't start a kind that others run: see its log")),
            ],
        };
        problems.into_iter().flatten()
    }
}

impl ScopeStatus {
    /// Returns what needs attention, the most urgent first. Children that start, move or stop are no problem, and neither is a drained
    /// node.
    pub fn problems(&self) -> Vec<Problem> {
        let of_children = [Condition::Doubled, Condition::Unplaced, Condition::Failing, Condition::Waiting];
        let mut problems: Vec<_> = of_children.into_iter().flat_map(|it| self.problems_of(it)).collect();
        let names = self.members.windows(2).filter(|pair| pair[0].info.name == pair[1].info.name);
        let names = names.map(|pair| format!("two members are named {}: rename one", pair[0].info.name));
        let of_members = self.members.iter().flat_map(MemberStatus::problems).chain(names);
        let overdue = self.overdue_messages().map(|it| format!("{it}: see haulout messages list --overdue"));
        problems.extend(of_members.chain(overdue).map(|text| Problem { text, child: None }));
        problems
    }

    /// Returns the highest count of overdue messages that a member reports. Each counts those of the whole scope, every 5 s.
    ///
    /// The count of a member with a store problem may be older, so it is used only if there is no other.
    pub fn overdue_messages(&self) -> Option<OverdueMessages> {
        let counts = self.members.iter().filter_map(|member| match &member.report {
            Report::Answered(it) => Some((!it.has_store_problem, it.overdue_messages?)),
            _ => None,
        });
        counts.max_by_key(|(is_fresh, it)| (*is_fresh, it.count, it.oldest)).map(|(_, it)| it)
    }

    fn problems_of(&self, condition: Condition) -> Vec<Problem> {
        let (mut causes, mut problems) = (Vec::new(), Vec::new());
        let count = self.children.get(&condition).copied().unwrap_or_default();
        for child in self.examples.iter().filter(|child| child.condition == condition) {
            let cause = (&child.info.kind, cause_of(child));
            if problems.len() < NAMED_MAX && (count <= NAMED_MAX || !causes.contains(&cause)) {
                let text = format!("{} is {condition}: {}", child.info.id, cause.1);
                problems.push(Problem { text, child: Some(child.info.id.clone()) });
                causes.push(cause);
            }
        }
        match count.saturating_sub(problems.len()) {
            0 => {}
            1 => problems.push(Problem { text: format!("1 more child is {condition}"), child: None }),
            more => problems.push(Problem { text: format!("{more} more children are {condition}"), child: None }),
        }
        problems
    }
}

fn cause_of(ChildSummary { info, condition, other_node }: &ChildSummary) -> String {
    match (condition, &info.state) {
        (Condition::Doubled, _) => {
            format!("it runs on {} and {}", info.node.as_deref().unwrap_or("?"), other_node.as_deref().unwrap_or("?"))
        }
        (_, ChildState::Unplaced(why)) => why.to_string(),
        (_, ChildState::WaitingForNode(node)) => format!("{node} has not come back yet"),
        _ => info.last_error.as_deref().unwrap_or("it keeps ending").into(),
    }
}
