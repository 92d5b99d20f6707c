//! What the page and `haulout status` report: the problems of all scopes as one list, in which a cause that they share appears once, and
//! the members that were lost lately.

use std::time::Duration;

use haulout::admin::{HistoryEntry, HistoryEvent, Problem, ProblemKind, ScopeStatus};

use crate::json;

const RECENT: Duration = Duration::from_mins(15);

/// A problem of one or several scopes.
#[derive(Debug)]
pub struct Item<'a> {
    /// The problem, as its first scope reports it.
    pub problem: Problem,
    /// The first scope that has the problem.
    pub scope: &'a str,
    /// The other scopes that have it.
    pub other_scopes: Vec<&'a str>,
    /// The problems that it has probably caused.
    pub effects: Vec<Item<'a>>,
}

fn is_shared(one: &Problem, other: &Problem) -> bool {
    match one.kind {
        _ if one.kind != other.kind => false,
        // In one outage, the scopes may have different members and get different errors.
        ProblemKind::Store if one.since.is_some() && other.since.is_some() => true,
        ProblemKind::Store
        | ProblemKind::MemberLost
        | ProblemKind::Member
        | ProblemKind::Refused
        | ProblemKind::Rate => one.text == other.text,
        _ => false,
    }
}

/// Takes the problems of each scope, and returns causes first.
pub fn merged<'a>(scopes: impl IntoIterator<Item = (&'a str, Vec<Problem>)>) -> Vec<Item<'a>> {
    let mut items = Vec::<Item>::new();
    for (scope, problems) in scopes {
        let mut store = None::<usize>;
        for problem in problems {
            let item = Item { problem, scope, other_scopes: Vec::new(), effects: Vec::new() };
            let shared =
                items.iter().position(|other| other.scope != scope && is_shared(&other.problem, &item.problem));
            if item.problem.kind == ProblemKind::Store {
                store = shared.or(Some(items.len()));
            }
            if let Some(at) = shared {
                items[at].other_scopes.push(scope);
                items[at].problem.since = items[at].problem.since.into_iter().chain(item.problem.since).min();
            } else if let Some(at) = store
                && item.problem.is_effect
            {
                items[at].effects.push(item);
            } else {
                items.push(item);
            }
        }
    }

    let causes = [ProblemKind::Store, ProblemKind::MemberLost, ProblemKind::Member, ProblemKind::Refused];
    items.sort_by_key(|item| causes.iter().position(|kind| *kind == item.problem.kind).unwrap_or(causes.len()));
    items
}

pub(crate) fn is_recent(entry: &HistoryEntry) -> bool {
    entry.at + RECENT > json::now()
}

/// Whether a member has crashed or was declared down lately, even if it has returned or was replaced.
pub fn is_recent_loss(entry: &HistoryEntry) -> bool {
    matches!(entry.event, HistoryEvent::MemberCrashed | HistoryEvent::MemberDown) && is_recent(entry)
}

/// Whether the status still lists the member of an entry as lost.
pub fn is_still_lost(entry: &HistoryEntry, status: &ScopeStatus) -> bool {
    status.lost_members().iter().any(|lost| entry.member.as_ref() == Some(&lost.info.name))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use serde_json::json;

    use super::*;

    #[test]
    fn the_store_comes_first_and_once_with_the_effects_of_all_scopes() {
        let problem = |kind: &str, text: &str| -> Problem {
            let value =
                json!({"kind": kind, "text": text, "is_effect": text == "effect", "since": SystemTime::UNIX_EPOCH});
            serde_json::from_value(value).unwrap()
        };
        let outage = |error| {
            vec![problem("store", error), problem("child", "effect"), problem("refused", "host"), problem("child", "x")]
        };
        let items = merged([("a", vec![problem("child", "x")]), ("b", outage("closed")), ("c", outage("timeout"))]);
        let seen = items.iter().map(|it| (&*it.problem.text, it.scope, it.other_scopes.len(), it.effects.len()));
        assert_eq!(
            Vec::from_iter(seen),
            [("closed", "b", 1, 2), ("host", "b", 1, 0), ("x", "a", 0, 0), ("x", "b", 0, 0), ("x", "c", 0, 0)]
        );
    }
}
