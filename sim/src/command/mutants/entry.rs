//! Reads from the entry of a rule how the simulator finds its absence.
//!
//! `src/proto/simulation/rules.rs` in the package `haulout` explains the labels.

use haulout::proto::Rule;
use haulout_sim::scenario::rule_named;

use super::scenarios::SCENARIOS;
use crate::command::args::{Mix, profile_named};

/// What the entry of a rule claims.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub(super) rule: Rule,
    /// The profile whose runs can depend on the rule.
    pub(super) profile: Mix,
    /// Whether a few seeds of that profile detect its absence.
    pub(super) is_quick: bool,
    /// The text of a scenario that fails without the rule, and without its partner if it has one.
    pub(super) scenario: Option<&'static str>,
    /// The invariant that the scenario must violate then. `None` accepts any.
    pub(super) invariant: Option<&'static str>,
    /// Another rule that upholds the same invariant.
    pub(super) partner: Option<Rule>,
}

impl Entry {
    pub(super) fn of(rule: Rule) -> Result<Self, String> {
        Self::parse(rule).map_err(|error| format!("the entry of {rule:?} is invalid: {error}"))
    }

    fn parse(rule: Rule) -> Result<Self, String> {
        let profile = quoted(rule, "Profile")?.ok_or("it names no profile")?;
        let partner = quoted(rule, "Covered by")?.map(|path| path.trim_start_matches("Rule::"));
        Ok(Entry {
            rule,
            profile: profile_named(profile)?,
            is_quick: rule.item("Profile").is_some_and(|text| text.ends_with(", within a few seeds")),
            scenario: quoted(rule, "Scenario")?.map(embedded).transpose()?,
            invariant: quoted(rule, "Invariant")?,
            partner: partner.map(rule_named).transpose()?,
        })
    }

    /// Returns why random runs need not detect the absence of this rule alone.
    pub(super) fn excuse(&self) -> Option<String> {
        for label in ["Unnoticed in random runs", "Covered by"] {
            if let Some(text) = self.rule.item(label) {
                // The continuation lines of an item are indented.
                let words: Vec<&str> = text.split_whitespace().collect();
                return Some(format!("{label}: {}", words.join(" ")));
            }
        }
        None
    }
}

/// Returns the first text in backticks of an item, or `None` if the entry has no such item.
fn quoted(rule: Rule, label: &str) -> Result<Option<&'static str>, String> {
    let Some(text) = rule.item(label) else { return Ok(None) };
    let name = text.split('`').nth(1).ok_or_else(|| format!("\"{label}\" names nothing in backticks"))?;
    Ok(Some(name))
}

fn embedded(path: &str) -> Result<&'static str, String> {
    match SCENARIOS.iter().find(|(file, _)| path.strip_prefix("sim/regressions/") == Some(file)) {
        Some((_, text)) => Ok(text),
        None => Err(format!("{path} is not embedded; run HAULOUT_UPDATE_GOLDEN=1 cargo test --workspace --test docs")),
    }
}
