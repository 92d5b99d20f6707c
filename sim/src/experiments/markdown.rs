//! Markdown tables of measurements. They are aligned, so that they can also be read in a terminal.

use comfy_table::{CellAlignment, Table, presets};

/// Returns a table whose cells are aligned to the right.
pub(super) fn table(header: Vec<String>, rows: Vec<Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    table.set_header(header);
    table.add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let text = table(vec!["nodes".into(), "s".into()], vec![vec!["5".into(), "never".into()]]);
        assert_eq!(text, "| nodes |     s |\n|-------|-------|\n|     5 | never |");
    }
}
