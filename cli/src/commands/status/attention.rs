//! Prints the problems of all scopes.

use std::io;

use haulout_console::attention::Item;
use haulout_console::json::{id_text, with_id};

use crate::output::{Output, moment, row};

pub(super) fn print(out: &Output, indent: u16, items: &[Item], names_scopes: bool) -> io::Result<()> {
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
