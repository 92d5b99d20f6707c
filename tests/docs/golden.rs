//! Compares a generated page with its file, or rewrites the file.

use crate::pages::root;

/// Set to 1 to regenerate the pages: `HAULOUT_UPDATE_GOLDEN=1 cargo test --workspace --test docs`.
const UPDATE: &str = "HAULOUT_UPDATE_GOLDEN";

/// Asserts that a file, given relative to the repository, has this text.
#[track_caller]
pub(crate) fn compare_or_update(file: &str, expected: &str) {
    let path = root().join(file);
    #[allow(clippy::disallowed_methods, reason = "a switch of this test, not of the library")]
    if std::env::var(UPDATE).is_ok_and(|value| value == "1") {
        std::fs::write(&path, expected).expect("the page is writable");
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(found == expected, "{file} is out of date: {UPDATE}=1 cargo test --workspace --test docs");
}
