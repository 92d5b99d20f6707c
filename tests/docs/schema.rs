//! The schema of PostgreSQL has one generation of each function: all that are not retired have a caller.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const DEFINITION: &str = "CREATE FUNCTION {schema}.";
/// The functions that the application's own SQL calls.
const PUBLIC: [&str; 4] = ["check_token", "send", "send_if_exists", "send_many"];

/// Returns the text of all files with this extension in a folder, without tests and retired functions.
fn text_below(folder: &Path, extension: &str) -> String {
    let mut text = String::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.file_stem().is_some_and(|name| name == "tests" || name == "retired") {
            continue;
        }
        if path.is_dir() {
            text += &text_below(&path, extension);
        } else if path.extension() == Some(extension.as_ref()) {
            text += &fs::read_to_string(&path).expect("a source file");
        }
    }
    text
}

fn functions_in(sql: &str) -> BTreeSet<&str> {
    sql.split(DEFINITION).skip(1).filter_map(|definition| definition.split('(').next()).collect()
}

#[test]
fn exactly_the_functions_without_a_caller_are_retired() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/runtime/store/postgres");
    let rust = text_below(&folder, "rs");
    let sql = text_below(&folder, "sql");
    let retired = fs::read_to_string(folder.join("sql/retired.sql")).expect("the retired functions");
    let bodies = sql.replace(DEFINITION, "");
    let is_called = |name: &&str| {
        let in_rust = [format!("\"{name}\""), format!("\".{name}("), format!("}}.{name}(")];
        in_rust.iter().any(|call| rust.contains(call)) || bodies.contains(&format!("{{schema}}.{name}("))
    };

    let uncalled = functions_in(&sql).into_iter().filter(|name| !is_called(name) && !PUBLIC.contains(name));
    assert_eq!(Vec::from_iter(uncalled), [""; 0], "move these to retired.sql");
    assert_eq!(Vec::from_iter(functions_in(&retired).into_iter().filter(is_called)), [""; 0], "these are not retired");
}
