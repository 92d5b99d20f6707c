//! The problems of all scopes as one list, in which a cause that they share appears once.

use std::io;

use haulout::admin::{Problem, ProblemKind};
use haulout_console::json::{id_text, with_id};

use crate::output::{Output, moment, row};

pub(super) struct Item<'a> {
    problem: Problem,
    scope: &'a str,
    other_scopes: Vec<&'a str>,
    effects: Vec<Item<'a>>,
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
pub(super) fn merged<'a>(scopes: impl IntoIterator<Item = (&'a str, Vec<Problem>)>) -> Vec<Item<'a>> {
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

pub(super) fn print(out: &Output, indent: usize, items: &[Item], names_scopes: bool) -> io::Result<()> {
    for Item { problem, scope, other_scopes, effects } in items {
        let mut text = if names_scopes { format!("{scope}: ") } else { String::new() };
        text += &with_id(&problem.text, problem.child.as_ref(), id_text);
        if !other_scopes.is_empty() {
            text += &format!(" (also in {})", other_scopes.join(", "));
        }
        if let Some(since) = problem.since {
            text += &format!(". Since {}.", moment(since));
        }
        out.table(indent, &[row!["-", text]])?;
        print(out, indent + 3, effects, names_scopes)?;
    }
    Ok(())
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
