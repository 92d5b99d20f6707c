//! Suggests the intended name for a misspelt one.

/// Returns the name that is most similar to `written`, if any is similar enough. Case, hyphens and underscores are ignored.
pub(crate) fn nearest<'a>(written: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let written = normalized(written);
    let written_len = written.chars().count();
    let distances = names.into_iter().filter_map(|name| {
        let candidate = normalized(name);
        let candidate_len = candidate.chars().count();
        let shorter = written_len.min(candidate_len);
        let longer = written_len.max(candidate_len);
        // A prefix such as `children` for `children_max` has a large edit distance, but is a clear match.
        let is_part = shorter >= 4 && (candidate.starts_with(&written) || written.starts_with(&candidate));
        let distance = if is_part { 1 } else { strsim::osa_distance(&written, &candidate) };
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

fn normalized(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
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
            ("bnid", Some("bind")),
            ("listen", None),
            ("port", None),
            ("", None),
        ] {
            assert_eq!(nearest(written, names), meant, "{written}");
        }
        assert_eq!(hint("seed", names), "did you mean `seeds`?");
        assert_eq!(hint("port", ["bind", "name"]), "expected one of `bind`, `name`");
    }
}
