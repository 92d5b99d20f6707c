//! Imports the export of a release, and compares it with the exports of today's program.

use std::collections::BTreeSet;
use std::fs;

use released_stored::databases::{Directory, Postgres, Sqlite};
use released_stored::programs::haulout;
use released_stored::release::Release;
use serde_json::Value;

/// The format that today's program writes.
const FORMAT: u64 = 4;

/// The type and the id of each entry in the dumps of the releases that have no export in `files`.
const WITHOUT_EXPORT: [(&str, &[&str]); 2] = [
    ("0.1.2", &["child account", "child job", "state account"]),
    (
        "0.1.3",
        &[
            "child account/alice",
            "child account/bob",
            "message account/alice",
            "message account/alice",
            "message account/bob",
            "message account/carol",
            "message auditor",
            "state account/alice",
        ],
    ),
];

/// Runs the program `haulout` on a store, and returns what it has printed.
pub(crate) async fn succeed(line: &str, cluster: &str, url: &str) -> String {
    let output = haulout(line, &[("HAULOUT_CLUSTER", cluster), ("HAULOUT_STORE", url)]).await;
    assert_eq!(output.status.code(), Some(0), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

pub(crate) struct Export {
    text: String,
    /// All lines but the first and the last.
    entries: Vec<Value>,
}

impl Export {
    pub(crate) fn parse(text: String) -> Export {
        let mut entries: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        entries.retain(|line| line["type"] != "begin" && line["type"] != "end");
        Export { text, entries }
    }

    /// Returns the export that the release has written from its dump of SQLite.
    pub(crate) fn released(release: &Release) -> Option<Export> {
        if WITHOUT_EXPORT.iter().any(|(version, _)| *version == release.version) {
            return None;
        }
        Some(Export::parse(fs::read_to_string(release.file("export.jsonl")).unwrap()))
    }

    /// Exports a store with today's program.
    pub(crate) async fn of(cluster: &str, url: &str) -> Export {
        let text = succeed("store export", cluster, url).await;
        let begin: Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
        assert_eq!(begin["format"], FORMAT);
        Export::parse(text)
    }

    /// Imports it into an empty store, and checks that an export of that store has the same entries.
    pub(crate) async fn import(&self, cluster: &str, url: &str) {
        let directory = Directory::create();
        let file = directory.0.join("export.jsonl");
        fs::write(&file, &self.text).unwrap();
        succeed(&format!("store import {}", file.display()), cluster, url).await;
        assert_eq!(Export::of(cluster, url).await.names(), self.names());
    }

    pub(crate) fn scopes(&self) -> BTreeSet<String> {
        self.entries.iter().map(|entry| entry["scope"].as_str().unwrap().to_owned()).collect()
    }

    pub(crate) fn entries(&self, entry_type: &str, scope: &str) -> Vec<&Value> {
        self.entries.iter().filter(|entry| entry["type"] == entry_type && entry["scope"] == scope).collect()
    }

    /// Returns the type and the id of each entry, sorted.
    pub(crate) fn names(&self) -> Vec<String> {
        self.sorted(&["type", "id", "id_hex"])
    }

    /// Returns what an import reads of each entry, sorted.
    pub(crate) fn contents(&self) -> Vec<String> {
        self.sorted(&["type", "scope", "id", "id_hex", "base64", "version", "kind", "table", "sort_key", "key", "json"])
    }

    fn sorted(&self, fields: &[&str]) -> Vec<String> {
        let mut lines = Vec::new();
        for entry in &self.entries {
            let values = fields.iter().filter_map(|field| entry.get(field));
            let texts = values.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
            lines.push(Vec::from_iter(texts).join(" "));
        }
        lines.sort();
        lines
    }
}

/// Returns the type and the id of each entry that an export of a release's dumps must have, sorted.
pub(crate) fn expected_names(release: &Release) -> Vec<String> {
    match WITHOUT_EXPORT.iter().find(|(version, _)| *version == release.version) {
        Some((_, names)) => names.iter().map(ToString::to_string).collect(),
        None => Export::released(release).unwrap().names(),
    }
}

/// Returns the export of a release. If there is none in `files`, today's program exports the release's dump.
async fn export_of(release: &Release) -> Export {
    match Export::released(release) {
        Some(export) => export,
        None => Export::of(release.cluster, &release.restore_sqlite().url).await,
    }
}

pub(crate) async fn import_into_sqlite(release: &Release, check: impl AsyncFn(&str)) {
    let sqlite = Sqlite::unused();
    export_of(release).await.import(release.cluster, &sqlite.url).await;
    check(&sqlite.url).await;
}

pub(crate) async fn import_into_postgres(release: &Release, check: impl AsyncFn(&str)) {
    let postgres = Postgres::unused().await;
    export_of(release).await.import(release.cluster, &postgres.url).await;
    check(&postgres.url).await;
}
