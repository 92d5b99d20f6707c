//! The page of the manual about the configuration says what the code does.

use haulout::{Config, Security};

const MANUAL: &str = include_str!("../../../docs/configuration.md");

/// Goal: the configuration that the manual shows is one. Method: find the block of TOML that names a cluster.
#[test]
fn the_file_in_the_manual_is_read_and_can_be_used() {
    let blocks = MANUAL.split("```toml\n").skip(1);
    let block = blocks.filter_map(|rest| rest.split("```").next()).find(|block| block.contains("cluster ="));
    let config: Config = toml::from_str(block.unwrap()).unwrap();
    config.check().unwrap();
    assert_eq!(config.seeds.len(), 3);
}

/// Every value of a configuration with the names that lead to it.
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

/// Goal: whoever looks a field up finds its variable and its default. Method: each field of a configuration that was written, in
/// either mode of security, has the row that the code asks for; and no row is left over.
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
        let (field, variable) =
            (format!("`{}`", path[path.len() - 1]), format!("`HAULOUT_{}`", path.join("_").to_uppercase()));
        let row = rows.iter().find(|row| row.len() > 4 && row[1..3] == [field.as_str(), variable.as_str()]);
        let row =
            row.unwrap_or_else(|| panic!("docs/configuration.md has no row | {field} | {variable} | `{default}` |"));
        // Numbers are written so that people can read them, and what is derived from other fields in words.
        let written = row[3].split('`').nth(1).unwrap_or_default().replace('_', "");
        let expected = default.to_string();
        assert!(default.is_null() || written == expected, "{field}: `{default}`, not {}", row[3]);
        assert!(row[4].len() > 10, "{field} has no meaning");
    }
    assert_eq!(rows.iter().filter(|row| row.len() > 4 && row[2].contains("HAULOUT_")).count(), found.len());
}
