//! Keeps a user's text apart from haulout's own, where one string has to carry both.
//!
//! A text that would be taken for haulout's own gets a leading space. So does such a text that already has leading spaces, so that the
//! reader can always remove exactly one.

const ESCAPE: char = ' ';

/// Returns a user's text in a form for which `is_own` does not hold. `is_own` must not hold for any text with a leading space.
pub(crate) fn escape(text: &str, is_own: impl Fn(&str) -> bool) -> String {
    if is_own(text.trim_start_matches(ESCAPE)) { format!("{ESCAPE}{text}") } else { text.to_owned() }
}

/// Reverses [`escape`].
pub(crate) fn unescape(text: &str, is_own: impl Fn(&str) -> bool) -> &str {
    if is_own(text.trim_start_matches(ESCAPE)) { text.trim_prefix(ESCAPE) } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_imitation_is_changed_and_it_comes_back() {
        let is_own = |text: &str| text.starts_with("own");
        for (text, expected) in [("", ""), (" user", " user"), ("own", " own"), ("  own", "   own")] {
            assert_eq!(escape(text, is_own), expected);
            assert_eq!(unescape(expected, is_own), text);
        }
    }
}
