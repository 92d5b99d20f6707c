//! Opens the dumps of a release: with the library, which migrates them, and with the program `haulout`, which must not.

use released_stored::release::Release;

use crate::exports::{self, Export};
use crate::{roles, schemas};

/// The version of the schema must stay 1, because released nodes refuse any other, and could not be rolled back to.
pub(crate) async fn open_sqlite(release: &Release, check: impl AsyncFn(&str)) {
    let sqlite = release.restore_sqlite();
    check(&sqlite.url).await;
    assert_eq!(sqlite.open().query_row("SELECT version FROM haulout_store", [], |row| row.get(0)), Ok(1));
}

pub(crate) async fn open_postgres(release: &Release, check: impl AsyncFn(&str)) {
    let postgres = release.restore_postgres().await;
    check(&postgres.url).await;
    let query = format!("SELECT version FROM {}.store", postgres.schema);
    assert_eq!(postgres.client.query_one(&query, &[]).await.unwrap().get::<_, i32>(0), 1);
}

/// The released export was made from this dump, so today's export must have the same bytes in each entry.
pub(crate) async fn read_sqlite_with_the_program(release: &Release) {
    let sqlite = release.restore_sqlite();
    let before = schemas::of_sqlite(&sqlite);
    let export = list_and_export(release, &sqlite.url).await;
    assert_eq!(schemas::of_sqlite(&sqlite), before);
    if let Some(released) = Export::released(release) {
        assert_eq!(export.contents(), released.contents());
    }
}

/// Method: the program runs as the service's role, which can't migrate the schema, and then as a superuser, who could.
pub(crate) async fn read_postgres_with_the_program(release: &Release) {
    let postgres = release.restore_postgres().await;
    let before = schemas::of_postgres(&postgres).await;
    let role_url = roles::create_service_role(&postgres).await;
    for url in [&role_url, &postgres.url] {
        list_and_export(release, url).await;
        assert_eq!(schemas::of_postgres(&postgres).await, before);
    }
}

/// Checks that the export has every entry of the release, and that the listings of the program agree with the export.
async fn list_and_export(release: &Release, url: &str) -> Export {
    let export = Export::of(release.cluster, url).await;
    assert_eq!(export.names(), exports::expected_names(release));

    for scope in export.scopes() {
        let list = async |command: &str| {
            exports::succeed(&format!("{command} --scope {scope} --json"), release.cluster, url).await
        };
        let entries = |entry_type| export.entries(entry_type, &scope);
        let messages = entries("message");
        let alarm_starts_with = |prefix: &str| {
            let alarms = messages.iter().filter_map(|entry| entry["message"]["alarm"].as_str());
            alarms.filter(|alarm| alarm.starts_with(prefix)).count()
        };

        // Tasks and their checkpoints are stored as alarms with reserved names. Deep values can't be parsed, so a field is counted.
        let plain_messages = messages.len() - alarm_starts_with("haulout:");
        assert_eq!(list("messages list").await.matches(r#""request":"#).count(), plain_messages);
        assert_eq!(list("tasks").await.matches(r#""attempt":"#).count(), alarm_starts_with("haulout:task:"));
        assert_eq!(list("rows").await.matches(r#""table":"#).count(), entries("row").len());
        assert_eq!(list("keys list").await.matches(r#""expires":"#).count(), entries("key").len());
        for state in entries("state") {
            let printed = list(&format!("state get {} --raw", state["id"].as_str().unwrap())).await;
            assert!(printed.contains(state["base64"].as_str().unwrap()), "{state} is printed as {printed}");
        }
    }
    export
}
