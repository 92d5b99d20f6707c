//! Checks `docs/configuration.md` against the code.

use haulout::{Config, Security};

const MANUAL: &str = include_str!("../../../docs/configuration.md");

/// Goal: the example configuration in the manual is valid. Method: parse the TOML block that names a cluster.
#[test]
fn the_file_in_the_manual_is_read_and_can_be_used() {
    let blocks = MANUAL.split("```toml\n").skip(1);
    let block = blocks.filter_map(|rest| rest.split("```").next()).find(|block| block.contains("cluster ="));
    let config: Config = toml::from_str(block.unwrap()).unwrap();
    config.check().unwrap();
    assert_eq!(config.seeds.len(), 3);
}

/// Collects every value of a configuration with its path.
fn fields(value: &serde_json::Value, path: &[&str], found: &mut Vec<(Vec<String>, serde_json::Value)>) {
    for (name, value) in value.as_object().into_iter().flatten() {
        let path = [path, &[name]].concat();
        if value.is_object() {
            fields(value, &path, found);
        } else if found.iter().all(|(other, _)| *other != path) {
            found.push((path.iter().map(ToString::to_string).collect(), value.clone()));
        }
    }
}

/// Goal: the manual lists every field with its variable and default. Method: each field of a serialized configuration, in either security
/// mode, must have a matching row, and no row may be left over.
#[test]
fn the_manual_has_every_field_with_its_variable_and_default() {
    let keyring = Security::Keyring { keys: Vec::new(), file: None, env: None };
    let mut found = Vec::new();
    for security in [Security::default(), keyring] {
        fields(&serde_json::to_value(Config { security, ..Config::default() }).unwrap(), &[], &mut found);
    }
    let table =
        MANUAL.split("| field | variable | default | meaning |").nth(1).and_then(|rest| rest.split("\n\n").next());
    let rows: Vec<Vec<&str>> = table.unwrap().lines().map(|line| line.split('|').map(str::trim).collect()).collect();
    for (path, default) in &found {
        let field = format!("`{}`", path[path.len() - 1]);
        let variable = format!("`HAULOUT_{}`", path.join("_").to_uppercase());
        let row = rows.iter().find(|row| row.len() > 4 && row[1..3] == [field.as_str(), variable.as_str()]);
        let row =
            row.unwrap_or_else(|| panic!("docs/configuration.md has no row | {field} | {variable} | `{default}` |"));
        // Numbers are formatted for readability, and derived defaults are described in words.
        let written = row[3].split('`').nth(1).unwrap_or_default().replace('_', "");
        let expected = default.to_string();
        assert!(default.is_null() || written == expected, "{field}: `{default}`, not {}", row[3]);
        assert!(row[4].len() > 10, "{field} has no description");
    }
    assert_eq!(rows.iter().filter(|row| row.len() > 4 && row[2].contains("HAULOUT_")).count(), found.len());
}
