//! Prints the problems of all scopes.

use std::io;

use haulout_console::attention::Item;
use haulout_console::json::{id_text, with_id};

use crate::output::{Output, moment, row};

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
