//! Finds the store's tables and views that an anonymous role can read.
//!
//! A hosted database may come with a web API that serves a whole schema, and gives its anonymous role the rights on every new table there.
//! haulout revokes nothing, because it can't know who depends on a right. It reports the tables.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::Client;
use tokio_postgres::types::Type;

use super::install::select;
use super::restores::all_tables;
use super::results::get;
use crate::logging::line;
use crate::runtime::store::findings::Findings;
use crate::runtime::sync::lock;

/// How often the rights are read again while some are reported, so that the report ends after they are revoked.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Every role, the anonymous roles of Supabase, PostgREST's tutorial and Neon, and Supabase's role for anyone who has signed up.
const ANONYMOUS_ROLES: [&str; 5] = ["public", "anon", "web_anon", "anonymous", "authenticated"];

/// A view is haulout's if it selects from one of its tables. It runs with the rights of its owner, so row security does not protect it.
const SQL: &str = "\
    WITH tables AS ( \
        SELECT c.oid, c.relname, c.relnamespace, c.relrowsecurity FROM pg_catalog.pg_class c \
        JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = $1 AND c.relname = ANY ($2::name[]) \
    ), objects AS ( \
        SELECT oid, relname, relnamespace FROM tables WHERE NOT relrowsecurity \
        UNION SELECT v.oid, v.relname, v.relnamespace FROM tables t JOIN pg_catalog.pg_depend d ON d.refobjid = t.oid \
        JOIN pg_catalog.pg_rewrite w ON w.oid = d.objid \
        JOIN pg_catalog.pg_class v ON v.oid = w.ev_class AND v.relnamespace = t.relnamespace \
    ) SELECT role::text, array_agg(relname::text ORDER BY relname) AS names \
    FROM unnest($3::name[]) WITH ORDINALITY u (role, n), objects \
    WHERE CASE WHEN role = 'public' OR EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = role) \
        THEN has_schema_privilege(role, relnamespace, 'USAGE') AND has_table_privilege(role, oid, 'SELECT') END \
    GROUP BY role, n ORDER BY count(*) DESC, n LIMIT 1";

/// Reports the exposure of one schema.
#[derive(Default)]
pub(super) struct Exposure {
    findings: Findings,
    /// `None` while the last check has found nothing.
    next_check: Mutex<Option<Instant>>,
}

impl Exposure {
    pub(super) fn new(findings: Findings) -> Self {
        Exposure { findings, next_check: Mutex::default() }
    }

    /// Whether the caller is to [check](Self::check) again now.
    pub(super) fn take_turn(&self) -> bool {
        let mut next_check = lock(&self.next_check);
        let is_due = next_check.is_some_and(|due| due <= Instant::now());
        if is_due {
            *next_check = Some(Instant::now() + CHECK_INTERVAL);
        }
        is_due
    }

    /// Updates the findings, and logs a new exposure. If the catalog can't be read, the last finding stays until the next check.
    pub(super) async fn check(&self, client: &Client, schema: &str) {
        let tables = Vec::from_iter(all_tables().map(|(table, _)| *table));
        let roles = &ANONYMOUS_ROLES[..];
        let rows =
            select(client, SQL, &[(&schema, Type::TEXT), (&tables, Type::TEXT_ARRAY), (&roles, Type::TEXT_ARRAY)])
                .await;
        let Ok(rows) = rows else {
            *lock(&self.next_check) = Some(Instant::now() + CHECK_INTERVAL);
            return;
        };
        let exposure = rows.first().and_then(|row| {
            let role: &str = get(row, "role").ok()?;
            let names: Vec<&str> = get(row, "names").ok()?;
            Some(Arc::from(format!("the role {role} can read {} in the schema {schema}", names.join(", "))))
        });

        *lock(&self.next_check) = exposure.as_ref().map(|_| Instant::now() + CHECK_INTERVAL);
        let is_changed = self.findings.note_exposure(exposure.clone());
        if is_changed && let Some(exposure) = exposure {
            // A subscriber may block, and this thread renews the leases.
            tokio::task::spawn_blocking(move || {
                line!(
                    NODE,
                    [],
                    warn!(%exposure, "an anonymous role can read the store's tables; revoke its rights on them")
                );
            });
        }
    }
}
