//! Finds the examples that cargo has built beside the running test.

use std::path::PathBuf;

/// Returns the path of an example. Cargo does not promise how deep in its directory a test is, so every ancestor is tried.
pub(crate) fn example(name: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let file = format!("examples/{name}{}", std::env::consts::EXE_SUFFIX);
    let found = test.ancestors().map(|directory| directory.join(&file)).find(|path| path.is_file());
    found.unwrap_or_else(|| panic!("{file} is not built: cargo build --workspace --examples"))
}
