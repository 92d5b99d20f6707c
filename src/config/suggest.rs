//! Suggests the intended name for a misspelt one.

/// Returns the name that is most similar to `written`, if any is similar enough. Case, hyphens and underscores are ignored.
pub(crate) fn nearest<'a>(written: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let written = normalized(written);
    let distances = names.into_iter().filter_map(|name| {
        let candidate = normalized(name);
        let shorter = written.len().min(candidate.len());
        let longer = written.len().max(candidate.len());
        // A prefix such as `children` for `children_max` has a large edit distance, but is a clear match.
        let is_part = shorter >= 4 && (candidate.starts_with(&written) || written.starts_with(&candidate));
        let distance = if is_part { 1 } else { distance(&written, &candidate) };
        (distance * 3 <= longer).then_some((distance, name))
    });
    distances.min_by_key(|(distance, _)| *distance).map(|(_, name)| name)
}

/// Returns the hint for an unknown name: a suggestion, or else the list of valid names.
pub(crate) fn hint<'a>(written: &str, names: impl IntoIterator<Item = &'a str> + Clone) -> String {
    match nearest(written, names.clone()) {
        Some(name) => format!("did you mean `{name}`?"),
        None => {
            let names: Vec<String> = names.into_iter().map(|name| format!("`{name}`")).collect();
            format!("expected one of {}", names.join(", "))
        }
    }
}

fn normalized(name: &str) -> Vec<char> {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Returns the edit distance, counting insertions, deletions, substitutions and transpositions of adjacent characters.
fn distance(from: &[char], to: &[char]) -> usize {
    let mut before = Vec::new();
    let mut above = (0..=to.len()).collect::<Vec<usize>>();
    for (row, a) in from.iter().enumerate() {
        let mut line = vec![row + 1];
        for (column, b) in to.iter().enumerate() {
            let changed = above[column] + usize::from(a != b);
            let mut least = changed.min(above[column + 1] + 1).min(line[column] + 1);
            if row > 0 && column > 0 && *a == to[column - 1] && from[row - 1] == *b {
                least = least.min(before[column - 1] + 1);
            }
            line.push(least);
        }
        before = std::mem::replace(&mut above, line);
    }
    above[to.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a typo yields the intended name, and an unrelated word yields none. Method: common typos.
    #[test]
    fn a_typo_yields_the_intended_name() {
        let names = ["seeds", "sync_interval", "settle_timeout", "start_timeout", "children_max", "bind"];
        for (written, meant) in [
            ("seed", Some("seeds")),
            ("sedes", Some("seeds")),
            ("sync-intervall", Some("sync_interval")),
            ("syncInterval", Some("sync_interval")),
            ("strat_timeout", Some("start_timeout")),
            ("children", Some("children_max")),
            ("listen", None),
            ("port", None),
            ("", None),
        ] {
            assert_eq!(nearest(written, names), meant, "{written}");
        }
        assert_eq!(hint("seed", names), "did you mean `seeds`?");
        assert_eq!(hint("port", ["bind", "name"]), "expected one of `bind`, `name`");
    }

    #[test]
    fn a_transposition_is_one_edit() {
        let count = |a: &str, b: &str| distance(&normalized(a), &normalized(b));
        assert_eq!(
            (count("abc", "acb"), count("abc", "abc"), count("", "ab"), count("kitten", "sitting")),
            (1, 0, 2, 3)
        );
    }
}
