-- Ids and names are bytea, because text cannot hold NUL. There are no foreign keys, because they would lock the rows that they refer to.

-- addition 0

CREATE TABLE {schema}.store (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  id bigint NOT NULL,
  version integer NOT NULL
);
INSERT INTO {schema}.store (id, version) VALUES (hashtextextended(gen_random_uuid()::text, 0) | 1, 0);

-- The last token or session id. Only a transaction that has locked this row may insert a slot or change its token.
CREATE TABLE {schema}.counter (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  last_token bigint NOT NULL CHECK (last_token < 9007199254740992)
);
INSERT INTO {schema}.counter (last_token) VALUES (0);

-- Only a transaction that has locked a scope's row may change its rows in children and seen.
CREATE TABLE {schema}.scopes (
  id integer GENERATED ALWAYS AS IDENTITY UNIQUE,
  cluster bytea NOT NULL,
  name bytea NOT NULL,
  top bigint NOT NULL DEFAULT 0,
  checksum bigint NOT NULL DEFAULT 0,
  PRIMARY KEY (cluster, name)
) WITH (fillfactor = 50);

CREATE TABLE {schema}.children (
  scope integer NOT NULL,
  id bytea NOT NULL,
  writer bigint NOT NULL,
  serial bigint NOT NULL,
  birth bigint NOT NULL,
  over_writer bigint,
  over_serial bigint,
  run bigint NOT NULL,
  runner bigint,
  hash bigint NOT NULL,
  spec bytea NOT NULL,
  PRIMARY KEY (scope, id)
);

-- Every version that children holds or has held, as ranges of each writer's serial numbers.
CREATE TABLE {schema}.seen (
  scope integer NOT NULL,
  writer bigint NOT NULL,
  low bigint NOT NULL,
  high bigint NOT NULL,
  PRIMARY KEY (scope, writer, low)
) WITH (fillfactor = 70);

CREATE TABLE {schema}.sessions (
  scope integer NOT NULL,
  id bigint NOT NULL,
  number bigint NOT NULL,
  lease_ms bigint NOT NULL,
  instance bigint NOT NULL,
  name bytea NOT NULL,
  addr text NOT NULL,
  is_settled boolean NOT NULL,
  PRIMARY KEY (scope, id)
) WITH (fillfactor = 50);

-- The lock, the token and the saved state of a child. The second index makes the token a key column, so that FOR KEY SHARE blocks a new
-- token and does not block a save.
CREATE TABLE {schema}.slots (
  scope integer NOT NULL,
  id bytea NOT NULL,
  token bigint NOT NULL,
  number bigint NOT NULL,
  session bigint,
  loader bigint,
  loader_run bigint,
  state bytea CHECK (octet_length(state) <= 16777216),
  PRIMARY KEY (scope, id),
  UNIQUE (id, token)
) WITH (fillfactor = 70);
-- Compressing a large state takes longer than writing it.
ALTER TABLE {schema}.slots ALTER state SET STORAGE EXTERNAL;

-- Each function that a node calls is one transaction, and begins here. Returns the id of the scope, or NULL if it has no row.
--
-- These functions look up rows in lateral subqueries and change them by ctid, which leaves the planner no choice of join. They lock a
-- row in one statement and change it in the next, whose snapshot sees the version that was locked.
CREATE FUNCTION {schema}.enter(_store bigint, _version integer, _cluster bytea, _name bytea)
RETURNS integer LANGUAGE plpgsql STABLE AS $$
DECLARE
  _version_found integer;
  _scope integer;
BEGIN
  SELECT version, (SELECT s.id FROM {schema}.scopes s WHERE s.cluster = _cluster AND s.name = _name)
  INTO _version_found, _scope FROM {schema}.store WHERE one AND id = _store;
  IF NOT FOUND THEN
    RAISE 'the store was replaced' USING ERRCODE = 'HL001';
  ELSIF _version_found <> _version THEN
    RAISE '%', _version_found USING ERRCODE = 'HL002';
  ELSIF current_setting('transaction_read_only') = 'on' THEN
    -- Reads fail too, because a standby may be behind.
    RAISE 'the server accepts no writes' USING ERRCODE = 'read_only_sql_transaction';
  ELSIF current_setting('synchronous_commit') = 'off' THEN
    PERFORM set_config('synchronous_commit', 'on', true);
  END IF;
  RETURN _scope;
END $$;

CREATE FUNCTION {schema}.create_scope(_cluster bytea, _name bytea) RETURNS integer LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO {schema}.scopes (cluster, name) VALUES (_cluster, _name) ON CONFLICT DO NOTHING;
  RETURN (SELECT id FROM {schema}.scopes WHERE cluster = _cluster AND name = _name);
END $$;

-- Locks the counter. Returns the number after which the next tokens follow.
CREATE FUNCTION {schema}.lock_counter(_floor bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
  _last bigint;
BEGIN
  SELECT last_token INTO _last FROM {schema}.counter WHERE one FOR NO KEY UPDATE;
  IF NOT FOUND THEN
    RAISE 'the store was replaced' USING ERRCODE = 'HL001';
  END IF;
  RETURN greatest(_last, _floor, (extract(epoch FROM clock_timestamp() - '2020-01-01 00:00+00') * 1000000)::bigint);
END $$;

-- addition 1

-- The number of the last addition. Unlike store.version, no node refuses a number that it does not know.
CREATE TABLE {schema}.schema_additions (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  last_addition integer NOT NULL
);
INSERT INTO {schema}.schema_additions (last_addition) VALUES (0);
