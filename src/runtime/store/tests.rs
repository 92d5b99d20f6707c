//! The tests that every back end must pass. Those for PostgreSQL are ignored by default, and run with `.ci/run units`.

#[cfg(any(feature = "postgres", feature = "sqlite"))]
mod additions;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
mod batches;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
mod cases;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
mod cluster_names;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
mod dumps;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
mod generator;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
pub(super) mod logs;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
mod messages;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
mod random;
#[cfg(feature = "postgres")]
mod rights;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
mod rows_keys_and_sends;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
mod snapshots;
#[cfg(any(feature = "postgres", feature = "sqlite"))]
pub(super) mod support;

use std::assert_matches;

use super::*;

/// Runs each test with each back end.
#[cfg(any(feature = "postgres", feature = "sqlite"))]
macro_rules! for_each_back_end {
    ($($test:ident),+ $(,)?) => {$(
        mod $test {
            use crate::runtime::store::tests::support::Place;

            #[cfg(feature = "sqlite")]
            #[tokio::test]
            async fn sqlite() {
                super::$test(Place::sqlite()).await;
            }

            #[cfg(feature = "postgres")]
            #[tokio::test]
            #[ignore = "needs .ci/postgres"]
            async fn postgres() {
                super::$test(Place::postgres("HAULOUT_TEST_POSTGRES")).await;
            }

            #[cfg(feature = "postgres")]
            #[tokio::test]
            #[ignore = "needs .ci/postgres"]
            async fn pgbouncer() {
                super::$test(Place::postgres("HAULOUT_TEST_PGBOUNCER")).await;
            }
        }
    )+};
}
#[cfg(any(feature = "postgres", feature = "sqlite"))]
use for_each_back_end;

#[test]
fn the_first_variable_that_is_set_names_the_store() {
    let url = |set: &[&str]| url_from(|name| set.contains(&name).then(|| name.to_owned()));
    assert_eq!(url(&["PGHOST", "DATABASE_URL", "HAULOUT_STORE"]).unwrap(), "HAULOUT_STORE");
    assert_eq!(url(&["PGHOST", "DATABASE_URL"]).unwrap(), "DATABASE_URL");
    assert_eq!(url(&["PGHOST"]).unwrap(), "postgres://");
    assert_matches!(url(&["PGUSER"]), Err(StoreError::Config(_)));
}

#[test]
fn quotes_around_a_url_are_ignored() {
    let url =
        |store: &str| url_from(|name| Some(if name == "HAULOUT_STORE" { store } else { "'sqlite:b.db'" }.to_owned()));
    assert_eq!(url("\"sqlite:a.db\"\r").unwrap(), "sqlite:a.db");
    assert_eq!(url("\"\"").unwrap(), "sqlite:b.db");
}

#[tokio::test]
async fn an_unknown_scheme_is_refused_without_quoting_it() {
    for url in ["", "secret", "mysql://app:secret@db/app?a=b", "postgres:/app:secret@db"] {
        let error = Store::connect(url).await.unwrap_err().to_string();
        assert!(error.contains("must begin with") && !error.contains("secret"), "{error}");
    }
}

#[tokio::test]
async fn a_url_whose_feature_is_off_names_the_feature() {
    let urls = [
        (cfg!(feature = "sqlite"), "sqlite::memory:", "\"sqlite\""),
        (cfg!(feature = "postgres"), "postgres://127.0.0.1/app", "\"postgres\""),
        (cfg!(feature = "postgres"), "host=127.0.0.1", "\"postgres\""),
    ];
    for (_, url, feature) in urls.into_iter().filter(|(is_on, ..)| !is_on) {
        assert_matches!(Store::connect(url).await, Err(StoreError::Config(text)) if text.contains(feature));
    }
}

#[test]
fn only_plain_names_of_schemas_reach_sql() {
    for name in ["", "a\"b", "a'b", "A", "a b", "a$", "pg_x", &"a".repeat(64)] {
        assert_matches!(Store::schema_sql(name), Err(StoreError::Config(_)), "{name}");
    }
    let sql = Store::schema_sql("user").unwrap();
    assert!(sql.contains("CREATE TABLE \"user\".slots"));
    assert!(sql.contains("CREATE TABLE \"user\".state_kinds"));
    let placeholders = ["{schema}", "{name}", "{settings}", "{migrations}", "{additions}", "{probe}", "{erase}"];
    assert!(placeholders.iter().all(|it| !sql.contains(it)));
}
