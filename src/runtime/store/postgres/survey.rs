//! Finds out with one query which of haulout's tables and functions a schema lacks, and which of them the role may not use.
//!
//! A node needs all tables and all functions that it calls, and a missing right would otherwise show only when an actor first uses that
//! feature. The query asks PostgreSQL's own functions for privileges, so rights through a membership or through `PUBLIC` count. It
//! needs no rights itself.

use tokio_postgres::Client;
use tokio_postgres::types::Type;

use super::errors::{classify, printable};
use super::install::select;
use super::restores::all_tables;
use super::results::{first, get};
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::schema;
use crate::runtime::store::schema_level::SchemaLevel;

/// The functions that only the application's own SQL calls. An administrator may withhold them from the service's role.
const PUBLIC_FUNCTIONS: [&str; 4] = ["check_token", "send", "send_if_exists", "send_many"];

/// The arguments are the name of the schema, the names of the tables, the names of the functions, and those of their first arguments.
///
/// - Only an installation writes to the tables `store` and `schema_additions`.
/// - The application may have a function with the name of one of haulout's, so the first argument has to match too.
/// - Identity columns need no rights on their sequences. But `last_outside_number` and `count_outside` read a sequence and a table with
///   the rights of their owner. That is the role which installs addition 6, and another role may have installed addition 4.
const QUERY: &str = "\
    WITH namespace AS (
      SELECT (SELECT oid FROM pg_catalog.pg_namespace WHERE nspname = $1) AS id
    ), tables AS (
      SELECT u.name, u.position, c.oid AS id, CASE u.name
        WHEN 'store' THEN has_table_privilege(c.oid, 'SELECT')
        WHEN 'schema_additions' THEN true
        ELSE (SELECT bool_and(has_table_privilege(c.oid, r)) FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) r)
      END AS is_allowed
      FROM namespace n CROSS JOIN unnest($2) WITH ORDINALITY u (name, position)
      LEFT JOIN pg_catalog.pg_class c ON c.relnamespace = n.id AND c.relname = u.name::name
    ), functions AS (
      SELECT u.name, u.position, min(p.proowner) AS owner, bool_or(has_function_privilege(p.oid, 'EXECUTE')) AS is_allowed
      FROM namespace n CROSS JOIN unnest($3, $4) WITH ORDINALITY u (name, first_argument, position)
      LEFT JOIN pg_catalog.pg_proc p ON p.pronamespace = n.id AND p.proname = u.name::name
        AND coalesce(p.proargnames[1], p.proargtypes::text) = u.first_argument
      GROUP BY u.name, u.position
    ), definer AS (
      SELECT coalesce(pg_get_userbyid(f.owner), CASE WHEN has_schema_privilege(n.id, 'CREATE') THEN current_user END) AS name
      FROM namespace n, functions f WHERE f.name = 'last_outside_number'
    )
    SELECT quote_ident(current_user) AS role, quote_ident($1) AS schema,
      has_schema_privilege(n.id, 'USAGE') IS NOT FALSE AS may_use_schema,
      has_schema_privilege(n.id, 'CREATE') IS TRUE AS may_create,
      ARRAY(SELECT name FROM tables WHERE id IS NULL ORDER BY position) AS missing_tables,
      ARRAY(SELECT name FROM functions WHERE owner IS NULL ORDER BY position) AS missing_functions,
      ARRAY(SELECT name FROM tables WHERE NOT is_allowed ORDER BY position) AS forbidden_tables,
      ARRAY(SELECT name FROM functions WHERE NOT is_allowed ORDER BY position) AS forbidden_functions,
      (
        SELECT quote_ident(d.name) FROM definer d, pg_catalog.pg_class c
        WHERE c.relnamespace = n.id AND c.relname IN ('outside_messages', 'outside_messages_number_seq')
          AND NOT has_table_privilege(d.name, c.oid, 'SELECT')
        LIMIT 1
      ) AS forbidden_definer
    FROM namespace n";

/// What a role finds in a schema at one moment.
pub(super) struct Survey {
    name: String,
    /// The role and the schema as SQL identifiers, which are quoted if necessary.
    role: String,
    schema: String,
    may_use_schema: bool,
    may_create: bool,
    missing_tables: Vec<String>,
    missing_functions: Vec<String>,
    /// Those that exist, and that the role may not use.
    forbidden_tables: Vec<String>,
    forbidden_functions: Vec<String>,
    /// The present or future owner of the functions of addition 6, if that role may not read the messages from outside.
    forbidden_definer: Option<String>,
}

impl Survey {
    pub(super) async fn read(client: &Client, name: &str) -> Result<Survey> {
        let tables = Vec::from_iter(all_tables().map(|(table, _)| *table));
        let mut functions = schema::postgres_functions();
        functions.retain(|(function, _)| !PUBLIC_FUNCTIONS.contains(function));
        let (functions, first_arguments): (Vec<&str>, Vec<&str>) = functions.into_iter().unzip();
        let arguments = [
            (&name as _, Type::TEXT),
            (&tables as _, Type::TEXT_ARRAY),
            (&functions as _, Type::TEXT_ARRAY),
            (&first_arguments as _, Type::TEXT_ARRAY),
        ];
        let rows = select(client, QUERY, &arguments).await.map_err(classify)?;

        let row = first(&rows)?;
        Ok(Survey {
            name: name.to_owned(),
            role: get(row, "role")?,
            schema: get(row, "schema")?,
            may_use_schema: get(row, "may_use_schema")?,
            may_create: get(row, "may_create")?,
            missing_tables: get(row, "missing_tables")?,
            missing_functions: get(row, "missing_functions")?,
            forbidden_tables: get(row, "forbidden_tables")?,
            forbidden_functions: get(row, "forbidden_functions")?,
            forbidden_definer: get(row, "forbidden_definer")?,
        })
    }

    /// Returns a phrase for what the schema lacks, such as "the table wakes and 3 more objects", or `None` if it is complete.
    pub(super) fn missing(&self) -> Option<String> {
        describe(&self.missing_tables, &self.missing_functions)
    }

    /// Only tables decide between the lower levels. Otherwise an export would leave out all messages if one function had been dropped.
    pub(super) fn level(&self) -> SchemaLevel {
        let has_table = |name: &str| self.missing_tables.iter().all(|missing| missing != name);
        if self.missing().is_none() {
            SchemaLevel::Current
        } else if has_table("actor_tables") {
            SchemaLevel::Rows
        } else if has_table("durable_messages") {
            SchemaLevel::Messages
        } else {
            SchemaLevel::Core
        }
    }

    /// Fails unless the role may use all that the schema has, and may create the rest.
    pub(super) fn check_rights(&self) -> Result<()> {
        if self.missing().is_some() && !self.may_create {
            return Err(self.installation_refusal());
        }

        let Survey { role, schema, .. } = self;
        let mut problems = Vec::new();
        let mut grants = Vec::new();
        if !self.may_use_schema {
            problems.push(format!("the role {role} may not use the schema {schema}"));
            grants.push(self.schema_grant());
        }
        if let Some(objects) = describe(&self.forbidden_tables, &self.forbidden_functions) {
            problems.push(format!("the role {role} lacks rights on {objects}"));
        }
        if !self.forbidden_tables.is_empty() {
            grants.push(self.tables_grant());
        }
        if !self.forbidden_functions.is_empty() {
            grants.push(self.functions_grant());
        }
        if let Some(owner) = &self.forbidden_definer {
            problems.push(format!("the functions of the role {owner} may not read the messages from outside"));
            grants.push(format!(
                "GRANT SELECT ON {schema}.outside_messages, {schema}.outside_messages_number_seq TO {owner};"
            ));
        }
        if problems.is_empty() { Ok(()) } else { Err(refusal(&problems.join(", and "), &grants.join(" "))) }
    }

    /// Returns the error for a role that may not create what the schema lacks.
    pub(super) fn installation_refusal(&self) -> StoreError {
        let Survey { name, role, schema, .. } = self;
        let missing = self.missing().unwrap_or_default();
        let problem = format!("the schema {schema} lacks {missing}, which the role {role} may not create");
        let grants = [self.schema_grant(), self.tables_grant(), self.functions_grant()].join(" ");
        refusal(&problem, &format!("the SQL that `haulout store schema {name}` prints, and then {grants}"))
    }

    fn schema_grant(&self) -> String {
        format!("GRANT USAGE ON SCHEMA {} TO {};", self.schema, self.role)
    }

    fn tables_grant(&self) -> String {
        format!("GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {} TO {};", self.schema, self.role)
    }

    fn functions_grant(&self) -> String {
        format!("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA {} TO {};", self.schema, self.role)
    }
}

/// Names the first of these objects, and counts the others. Returns `None` if there are none.
fn describe(tables: &[String], functions: &[String]) -> Option<String> {
    let first = match tables.first() {
        Some(table) => format!("the table {table}"),
        None => format!("the function {}", functions.first()?),
    };
    Some(match tables.len() + functions.len() - 1 {
        0 => first,
        1 => format!("{first} and 1 more object"),
        others => format!("{first} and {others} more objects"),
    })
}

fn refusal(problem: &str, sql: &str) -> StoreError {
    let problem = printable(problem);
    StoreError::Permission(format!("{problem}; the database is unchanged; as an administrator, run {sql}").into())
}
