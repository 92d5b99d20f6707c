-- The tables of actors, the keys of requests, and messages from outside. Times are microseconds since 1970.
--
-- As for messages, each query can use only one index, because a connection keeps the plans that it made while the tables were empty.

-- addition 4

-- A table is dropped by removing its owner, and its rows are swept later. The columns of type text are those of the view.
--
-- Nodes that do not know this addition delete states too. So a table counts only while its owner has a state and a mark. The mark is a
-- row of durable_messages with a name that no alarm can have, so every delete removes it. Its times are negative, so nothing else sees it.
CREATE TABLE {schema}.actor_tables (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  scope integer NOT NULL,
  owner bytea,
  name text COLLATE "C" NOT NULL,
  cluster text NOT NULL,
  scope_name text NOT NULL,
  kind text NOT NULL,
  actor text NOT NULL
);
CREATE UNIQUE INDEX actor_tables_owner ON {schema}.actor_tables (scope, owner, name) WHERE owner IS NOT NULL;
CREATE INDEX actor_tables_dropped ON {schema}.actor_tables (scope) WHERE owner IS NULL;
CREATE INDEX actor_tables_actor ON {schema}.actor_tables (actor);

-- A value is kept as text, because jsonb would reorder its maps and rewrite its numbers. The check keeps the view from failing.
CREATE TABLE {schema}.table_rows (
  table_id bigint NOT NULL,
  key bytea NOT NULL,
  table_name text COLLATE "C" NOT NULL,
  key_json text NOT NULL,
  value text NOT NULL CHECK (value::jsonb IS NOT NULL),
  PRIMARY KEY (table_id, key)
);

CREATE VIEW {schema}.actor_rows AS
SELECT t.cluster, t.scope_name AS scope, t.kind, t.actor, r.table_name, r.key_json::jsonb AS key, r.key AS sort_key, r.value::jsonb AS value
FROM {schema}.actor_tables t JOIN {schema}.table_rows r ON r.table_id = t.id AND r.table_name = t.name
WHERE t.owner IS NOT NULL
  AND EXISTS (SELECT FROM {schema}.durable_messages m WHERE m.scope = t.scope AND m.target = t.owner AND m.alarm = decode('fe', 'hex'))
  AND EXISTS (SELECT FROM {schema}.slots s WHERE s.scope = t.scope AND s.id = t.owner AND s.state IS NOT NULL);

-- The table after which the next sweep looks for those that no longer count.
CREATE TABLE {schema}.sweep_cursors (
  scope integer PRIMARY KEY,
  owner bytea NOT NULL,
  name text COLLATE "C" NOT NULL
);

-- A key begins with c for a call, and with m for a message. That of a message has the name of its request in place of a reply.
CREATE TABLE {schema}.request_keys (
  scope integer NOT NULL,
  target bytea NOT NULL,
  key bytea NOT NULL,
  digest bigint NOT NULL,
  reply bytea NOT NULL,
  expires bigint NOT NULL,
  PRIMARY KEY (scope, target, key)
) WITH (autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX request_keys_expires ON {schema}.request_keys (scope, expires) WHERE expires >= 0;

-- What nodes have opted in with. A row with two empty names stands for the scope itself.
CREATE TABLE {schema}.accepted_requests (
  scope_name bytea NOT NULL,
  kind bytea NOT NULL,
  request bytea NOT NULL,
  cluster bytea NOT NULL,
  scope integer NOT NULL,
  spec bytea,
  PRIMARY KEY (scope_name, kind, request, cluster)
);

-- Senders only append to it, so they lock nothing that anyone waits for.
CREATE TABLE {schema}.outside_messages (
  scope integer NOT NULL,
  number bigint GENERATED ALWAYS AS IDENTITY,
  target bytea NOT NULL,
  spec bytea,
  name bytea NOT NULL,
  body bytea NOT NULL,
  due bigint,
  key bytea,
  digest bigint NOT NULL,
  deadline bigint,
  sent bigint NOT NULL,
  PRIMARY KEY (scope, number)
) WITH (autovacuum_vacuum_scale_factor = 0.02);
ALTER TABLE {schema}.outside_messages ALTER body SET STORAGE EXTERNAL;

-- Whether a scope has anything in these tables. It runs with the rights of its owner, so that one that has nothing needs none.
CREATE FUNCTION {schema}.has_actor_data(_scope integer) RETURNS boolean
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM {schema}.actor_tables WHERE scope = _scope AND owner IS NOT NULL)
    OR EXISTS (SELECT FROM {schema}.actor_tables WHERE scope = _scope AND owner IS NULL)
    OR EXISTS (SELECT FROM {schema}.request_keys WHERE scope = _scope)
    OR EXISTS (SELECT FROM {schema}.outside_messages WHERE scope = _scope);
END $$;

-- addition 6

-- All tables of all actors share table_rows, so by default the dead rows of one queue would have to reach a fifth of everything.
--
-- This lock stalls no node. The setting is skipped if another role owns the table, or while an index is built on it.
BEGIN
  PERFORM set_config('lock_timeout', '2s', true);
  IF NOT EXISTS (
    SELECT FROM pg_class c, unnest(c.reloptions) setting
    WHERE c.oid = '{schema}.table_rows'::regclass AND setting LIKE 'autovacuum_vacuum_%'
  ) THEN
    ALTER TABLE {schema}.table_rows SET (autovacuum_vacuum_scale_factor = 0.005, autovacuum_vacuum_threshold = 1000);
  END IF;
  PERFORM set_config('lock_timeout', '20s', true);
EXCEPTION WHEN insufficient_privilege OR lock_not_available THEN
  NULL;
END;
