//! Checks `docs/configuration.md` and the rustdoc of `Config` against the code.

use haulout::{Config, Security};

const MANUAL: &str = include_str!("../../../docs/configuration.md");
const SOURCE: &str = include_str!("../../../src/config.rs");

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

/// Goal: the rustdoc lists every field with its variable and default. Method: each field of a serialized configuration, in either security
/// mode, must have a matching row, and no row may be left over.
#[test]
fn the_rustdoc_has_every_field_with_its_variable_and_default() {
    let keyring = Security::Keyring { keys: Vec::new(), file: None, env: None };
    let mut found = Vec::new();
    for security in [Security::default(), keyring] {
        fields(&serde_json::to_value(Config { security, ..Config::default() }).unwrap(), &[], &mut found);
    }
    let (_, table) = SOURCE.split_once("/// | field | variable | default |\n").unwrap();
    let lines = table.lines().take_while(|line| line.starts_with("/// |"));
    let rows: Vec<Vec<&str>> = lines.map(|line| line.split('|').map(str::trim).collect()).collect();
    for (path, default) in &found {
        let field = format!("`{}`", path[path.len() - 1]);
        let variable = format!("`HAULOUT_{}`", path.join("_").to_uppercase());
        let row = rows.iter().find(|row| row.len() > 4 && row[1..3] == [field.as_str(), variable.as_str()]);
        let row = row.unwrap_or_else(|| panic!("src/config.rs has no row | {field} | {variable} | `{default}` |"));
        // Numbers are formatted for readability, and derived defaults are described in words.
        let written = row[3].split('`').nth(1).unwrap_or_default().replace('_', "");
        let expected = default.to_string();
        assert!(default.is_null() || written == expected, "{field}: `{default}`, not {}", row[3]);
    }
    assert_eq!(rows.iter().filter(|row| row.len() > 4 && row[2].contains("HAULOUT_")).count(), found.len());
}
