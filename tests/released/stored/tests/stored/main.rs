//! Whatever a release has stored still opens: its databases, its exports, and its configuration, key and scenario files.
//!
//! These tests need the server that `.ci/postgres` starts, and the program `haulout`. See `README.md`.

mod configuration;
mod dumps;
mod export_formats;
mod exports;
mod roles;
mod scenarios;
mod schemas;
mod sql;

/// Declares the tests of a release's store, in a module with the name of that release's module in the library.
macro_rules! release {
    ($module:ident $(, $fill:ident)?) => {
        mod $module {
            use released_stored::$module::{RELEASE, check};

            use crate::{dumps, exports, roles, schemas};

            $(
                #[tokio::test(flavor = "multi_thread")]
                #[ignore = "the script `dump` runs it"]
                async fn write_the_data_of_the_dumps() {
                    released_stored::$module::$fill(&std::env::var("HAULOUT_TEST_FILL").unwrap()).await;
                }
            )?

            #[tokio::test(flavor = "multi_thread")]
            async fn the_dump_of_sqlite_opens_whole() {
                dumps::open_sqlite(&RELEASE, check).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn the_dump_of_postgres_opens_whole() {
                dumps::open_postgres(&RELEASE, check).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn the_export_imports_whole_into_sqlite() {
                exports::import_into_sqlite(&RELEASE, check).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn the_export_imports_whole_into_postgres() {
                exports::import_into_postgres(&RELEASE, check).await;
            }

            #[tokio::test]
            async fn the_program_lists_and_exports_sqlite_without_migrating_it() {
                dumps::read_sqlite_with_the_program(&RELEASE).await;
            }

            #[tokio::test]
            async fn the_program_lists_and_exports_postgres_without_migrating_it() {
                dumps::read_postgres_with_the_program(&RELEASE).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn a_role_that_may_create_nothing_is_refused_until_it_may_use_every_addition() {
                roles::open_with_the_grants_of(&RELEASE, check).await;
            }

            #[tokio::test]
            async fn every_function_and_table_keeps_its_definition_in_an_upgraded_and_in_a_new_schema() {
                schemas::assert_definitions_stay(&RELEASE).await;
            }
        }
    };
}

release!(v0_1_2);
release!(v0_1_3, fill);
release!(v0_1_4, fill);
release!(v0_1_5, fill);
release!(v0_1_6, fill);
release!(v0_1_7, fill);
release!(v0_1_8, fill);
release!(v0_1_9, fill);
release!(v0_2_0, fill);
