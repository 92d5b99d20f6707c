-- Creates or migrates haulout's tables and functions in the schema {schema}. It is safe to run this again.
DO $migrate$
DECLARE
  installed integer := 0;
  added integer := 0;
BEGIN
PERFORM set_config('lock_timeout', '20s', true);
PERFORM pg_advisory_xact_lock(hashtextextended('haulout schema {name}', 0));
-- IF NOT EXISTS would need the right to create schemas even if this one exists.
IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = '{name}') THEN
  CREATE SCHEMA {schema};
END IF;
IF EXISTS (
  SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = '{name}' AND c.relname = 'store'
) THEN
  SELECT version INTO installed FROM {schema}.store;
END IF;

{migrations}
IF EXISTS (
  SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = '{name}' AND c.relname = 'schema_additions'
) THEN
  SELECT last_addition INTO added FROM {schema}.schema_additions;
END IF;

{additions}
END
$migrate$;
