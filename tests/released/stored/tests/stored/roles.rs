//! Opens the dump of a release as a role that may create nothing, and that got its rights before the upgrade.

use haulout::{Store, StoreError};
use released_stored::databases::Postgres;
use released_stored::release::Release;

use crate::exports::{Export, succeed};
use crate::schemas;

/// The grants in `docs/store-databases.md`, which cover only the tables and functions that exist when they are given.
const GRANTS: [&str; 2] = [
    "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA @schema TO @role",
    "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA @schema TO @role",
];

/// Creates a role with the documented grants and no others, and returns the URL of the store as that role.
pub(crate) async fn create_service_role(postgres: &Postgres) -> String {
    let url = postgres.create_role().await;
    postgres.execute(&GRANTS.join("; ")).await;
    url
}

/// If today's schema has more than that of the release, the role is refused twice: before an administrator has added the rest, and before
/// the administrator has granted the rights on it. Each time, the test then does what the error says. Otherwise the role needs nothing new.
pub(crate) async fn open_with_the_grants_of(release: &Release, check: impl AsyncFn(&str)) {
    let postgres = release.restore_postgres().await;
    let url = create_service_role(&postgres).await;
    let revoke_from_public = "REVOKE ALL ON ALL FUNCTIONS IN SCHEMA @schema FROM PUBLIC";
    postgres.execute(revoke_from_public).await;

    if schemas::of_postgres(&postgres).await != schemas::of_new_postgres().await {
        let command = format!("store schema {}", postgres.schema);
        let advice = refusal(release, &postgres, &url).await;
        assert!(advice.contains(&format!("haulout {command}")), "{advice}");
        let sql = succeed(&command, release.cluster, &postgres.url).await;
        postgres.client.batch_execute(&sql).await.unwrap();
        postgres.execute(revoke_from_public).await;

        let advice = refusal(release, &postgres, &url).await;
        let grants = &advice[advice.find("GRANT ").expect(&advice)..];
        postgres.client.batch_execute(grants).await.unwrap();
    }
    check(&url).await;
}

/// Checks that connecting fails and changes neither the schema nor the data, and returns the text of the error.
async fn refusal(release: &Release, postgres: &Postgres, url: &str) -> String {
    let definitions = schemas::of_postgres(postgres).await;
    let data = Export::of(release.cluster, &postgres.url).await.contents();

    let error = Store::connect(url).await.expect_err("the role is refused");
    let StoreError::Permission(advice) = &error else { panic!("{error:?}") };

    assert_eq!(schemas::of_postgres(postgres).await, definitions);
    assert_eq!(Export::of(release.cluster, &postgres.url).await.contents(), data);
    advice.to_string()
}
