//! Scenario files: readable TOML with one line per event.

use std::fmt::{self, Display, Write};
use std::str::FromStr;

use haulout::proto::nearest;
use haulout::{Key, Security};

use super::{Scenario, ScenarioError, retired};

impl FromStr for Scenario {
    type Err = ScenarioError;

    /// Parses and validates a scenario. Settings that only earlier releases of the simulator had cause a warning on standard error.
    fn from_str(text: &str) -> Result<Self, ScenarioError> {
        let mut scenario: Scenario = toml::from_str(text).map_err(|error| explain(&error, text))?;
        use_fixed_key(&mut scenario.config.security);
        // Events at the same time keep their order.
        scenario.events.sort_by_key(|timed| timed.at);
        for warning in retired::convert(&mut scenario) {
            retired::warn(warning);
        }
        scenario.check()?;
        Ok(scenario)
    }
}

/// Describes a parse error with its line number. The line itself is not shown, because it may contain a service's keys.
fn explain(error: &toml::de::Error, text: &str) -> ScenarioError {
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let line = before.matches('\n').count() + 1;
    ScenarioError(Key::hide_in(&format!("line {line}: {}", suggest(error.message()))))
}

/// Rewrites serde's message about an unknown name to suggest the closest name instead of listing all.
pub(super) fn suggest(message: &str) -> String {
    let parts: Vec<&str> = message.split('`').collect();
    let names = parts.iter().skip(3).step_by(2).copied();
    match (message.split_once(", expected "), parts.get(1)) {
        (Some((unknown, _)), Some(written)) if unknown.starts_with("unknown ") => match nearest(written, names) {
            Some(meant) => format!("{unknown}: did you mean `{meant}`?"),
            None => message.into(),
        },
        _ => message.into(),
    }
}

/// Replaces a key file or variable with a fixed key. The simulator reads nothing but its scenario, and any one key will do.
fn use_fixed_key(security: &mut Security) {
    let Security::Keyring { keys, file, env } = security else { return };
    let had_source = file.is_some() || env.is_some();
    *file = None;
    *env = None;
    if had_source && keys.is_empty() {
        keys.push(Key::new([1; 32]));
    }
}

impl Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = toml::Table::try_from(self).map_err(|_| fmt::Error)?;
        table.remove("events");
        let nodes = match table.get_mut("cluster") {
            Some(toml::Value::Table(cluster)) => cluster.remove("nodes"),
            _ => None,
        };

        let is_simple = |value: &toml::Value| !value.is_table();
        // TOML needs simple values before tables, and the serializer can't write lists with one line per entry.
        for (key, value) in table.iter().filter(|(_, value)| is_simple(value)) {
            writeln!(f, "{key} = {value}")?;
        }
        list(f, "events", self.events.iter())?;

        for (key, value) in table.iter().filter(|(_, value)| !is_simple(value)) {
            let text = toml::to_string(&toml::Table::from_iter([(key.clone(), value.clone())]));
            write!(f, "\n{}", text.map_err(|_| fmt::Error)?)?;
            if key == "cluster"
                && let Some(toml::Value::Array(nodes)) = &nodes
            {
                // These must follow the sub-tables of the cluster, which end its section.
                for node in nodes.iter().filter_map(toml::Value::as_table) {
                    f.write_str("\n[[cluster.nodes]]\n")?;
                    for (key, value) in node {
                        writeln!(f, "{key} = {value}")?;
                    }
                }
            }
        }
        Ok(())
    }
}

fn list<T: Display>(f: &mut fmt::Formatter<'_>, key: &str, items: impl ExactSizeIterator<Item = T>) -> fmt::Result {
    if items.len() == 0 {
        return Ok(());
    }
    let mut text = format!("{key} = [\n");
    for item in items {
        writeln!(text, "  {item},")?;
    }
    writeln!(f, "{text}]")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::{Draw, Profile};

    #[test]
    fn what_a_seed_was_expanded_to_is_read_back_as_it_was_written() {
        for seed in 0..50 {
            let scenario = Draw::seeded(seed).scenario();
            let text = scenario.to_string();
            let read: Scenario = text.parse().unwrap_or_else(|error| panic!("seed {seed}: {error}\n{text}"));
            assert_eq!(read, scenario, "seed {seed}\n{text}");
        }
        for draw in (0..10).map(Draw::seeded) {
            for scenario in [draw.on_demand_scenario(), draw.plans_scenario()] {
                assert_eq!(scenario.to_string().parse(), Ok(scenario));
            }
        }
        let rest = Draw { profile: Profile::Rest, ..Draw::seeded(1) }.scenario();
        assert_eq!(rest.to_string().parse(), Ok(rest));
    }

    #[test]
    fn mistakes_are_refused_with_what_and_where() {
        for (text, message) in [
            ("duration = \"1s\"\nsed = 1", "unknown field `sed`"),
            ("seed = 1", "duration"),
            ("duration = \"1s\"\nevents = [{ at = \"2s\", do = \"ring\" }]", "after the end"),
            ("duration = \"9s\"\nevents = [{ at = \"2s\", do = \"dance\" }]", "dance"),
            ("duration = \"9s\"\nevents = [{ at = \"2s\", do = \"strat\" }]", "did you mean `start`?"),
            (
                "duration = \"9s\"\n[kinds.worker]\n[[events]]\nat = \"2s\"\ndo = \"start\"\nid = \"a\"\non = \"node-0\"\n\
                 spec = { kind = \"wroker\" }",
                "unknown kind wroker: did you mean worker?",
            ),
            ("duration = \"9s\"\n\n[config]\nseed = []", "line 4: unknown field `seed`: did you mean `seeds`?"),
            ("duration = \"9s\"\nevents = [{ at = \"2s\", do = \"down\", node = \"x\" }]", "there is no node x"),
            (
                "duration = \"9s\"\nevents = [{ at = \"2s\", do = \"storm\", id = \"x\", on = [], count = 1, every = \"1s\" }]",
                "at least one node",
            ),
            ("duration = \"9s\"\nevents = [{ at = \"2s\", do = \"down\", nod = \"node-0\" }]", "nod"),
            ("duration = \"9s\"\nevents = [{ at = \"2s\", do = \"cut\", links = [\"a-b\"] }]", "a=b"),
            ("duration = \"9s\"\nevents = [{ do = \"ring\" }]", "`at`"),
            ("duration = \"9s\"\nevents = [{ at = \"2s\", do = \"readdress\", node = \"node-1\" }]", "seeds keep"),
            (
                "duration = \"9s\"\nevents = [{ at = \"2s\", do = \"ring\", scope = \"x\" }]",
                "only commands and calls have a scope",
            ),
            (
                "duration = \"9s\"\nevents = [{ at = \"2s\", do = \"read\", id = \"a\", on = \"node-0\", scope = \"x\" }]",
                "there is no scope x",
            ),
            ("duration = \"9s\"\n[cluster]\nscopes = [\"a\", \"a\"]", "duplicate scope a"),
            ("duration = \"9s\"\n[[cluster.nodes]]\nname = \"a\"\nscopes = { x = 100 }", "there is no scope x"),
            ("duration = \"9s\"\nevents = [{ at = \"2s\", do = \"subscribr\" }]", "did you mean `subscribe`?"),
            ("duration = \"9s\"\nevents = [{ at = \"2s\", do = \"plan\", on = \"node-0\" }]", "a plan needs"),
            ("duration = \"9s\"\nevents = [{ at = \"2s\", do = \"drain\", node = \"x\" }]", "there is no node x"),
            (
                "duration = \"9s\"\nevents = [{ at = \"2s\", do = \"call\", id = \"a\", on = [\"node-0\"] },\n\
                 { at = \"3s\", do = \"start\", id = \"a\", on = \"node-0\" }]",
                "other events use this child on demand",
            ),
            ("duration = \"9s\"\n[cluster]\ncount = 0", "a cluster needs a node"),
            ("duration = \"9s\"\n[cluster]\ncount = 900000000", "900000000 nodes are too many"),
            ("duration = \"9s\"\n[cluster]\nsites = { drop-piggyback = nan }", "drop-piggyback fires with NaN"),
            ("duration = \"9s\"\n[network]\nloss = 1.5", "1.5 is not a probability"),
            ("duration = \"9s\"\n[cluster]\nwithout = [\"x\"]", "unknown rule x"),
            ("duration = \"9s\"\n[cluster]\nsites = { x = 0.1 }", "unknown fault site x"),
            ("duration = \"9s\"\n[config]\nsync_interval = \"0s\"", "sync_interval"),
        ] {
            let error = text.parse::<Scenario>().expect_err(text).to_string();
            assert!(error.contains(message), "{text}: {error}");
        }
    }

    /// Goal: a service's own file can be simulated wherever its keys are, and they are never shown. Method: a keyring in a missing
    /// file, and keys with wrong syntax or in wrong places.
    #[test]
    fn the_file_of_a_service_with_a_keyring_is_read_and_its_keys_are_hidden() {
        const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
        let ring = |line: &str| format!("duration = \"1s\"\n[config.security]\nmode = \"keyring\"\n{line}");
        let read: Scenario = ring("file = \"/nowhere/keys\"\nenv = \"NOWHERE\"").parse().expect("it can be simulated");
        let Security::Keyring { keys, file: None, env: None } = &read.config.security else {
            panic!("{:?}", read.config)
        };
        assert_eq!(keys.len(), 1);
        assert_eq!(read.to_string().parse(), Ok(read));
        for line in [format!("keys = [{KEY}]"), format!("key = \"{KEY}\""), format!("[kinds]\na = \"{KEY}\"")] {
            let error = ring(&line).parse::<Scenario>().expect_err("it is wrong").to_string();
            assert!(!error.contains(&KEY[..12]), "{error}");
        }
    }
}
