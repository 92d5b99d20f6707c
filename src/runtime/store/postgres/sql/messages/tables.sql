-- Durable messages and alarms. Times are microseconds since 1970.
--
-- Only a transaction that has locked a child's row in wakes may change its messages. A transaction locks all those rows in one statement,
-- in order, and waits for nothing afterwards, so there is no deadlock.
--
-- A connection keeps the plans that it made while the tables were empty, when all indexes looked equally good. So each query on messages
-- can use only one: the id begins with the scope, and the other indexes have a condition that only their own queries repeat.

-- addition 2

-- The schema may be that of the application, which often has a table named messages.
CREATE TABLE {schema}.durable_messages (
  scope integer NOT NULL,
  id bytea PRIMARY KEY,
  target bytea NOT NULL,
  alarm bytea,
  name bytea NOT NULL,
  body bytea NOT NULL,
  due bigint NOT NULL,
  -- From when it may be fetched: the due time, or that of the next retry.
  next_at bigint NOT NULL,
  attempts bigint NOT NULL DEFAULT 0,
  error bytea,
  -- The last fetch, unless that attempt was reported as failed.
  fetch_token bigint,
  fetch_number bigint
) WITH (fillfactor = 70, autovacuum_vacuum_scale_factor = 0.02);
ALTER TABLE {schema}.durable_messages ALTER body SET STORAGE EXTERNAL;
CREATE INDEX durable_messages_queue ON {schema}.durable_messages (scope, target, next_at, id) WHERE next_at >= 0;
CREATE INDEX durable_messages_due ON {schema}.durable_messages (scope, due, id) WHERE due >= 0;
CREATE UNIQUE INDEX durable_messages_alarm ON {schema}.durable_messages (scope, target, alarm) WHERE alarm IS NOT NULL;

-- When each child that has messages is to be woken, and its spec if it is on demand.
CREATE TABLE {schema}.wakes (
  scope integer NOT NULL,
  target bytea NOT NULL,
  at bigint NOT NULL,
  claims bigint NOT NULL DEFAULT 0,
  spec bytea,
  PRIMARY KEY (scope, target)
) WITH (fillfactor = 70, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX wakes_at ON {schema}.wakes (scope, at, target) WHERE at >= 0;

CREATE FUNCTION {schema}.clock_micros() RETURNS bigint LANGUAGE sql AS $$
  SELECT (date_part('epoch', clock_timestamp()) * 1000000)::bigint
$$;

-- Returns the delay after this many earlier ones. It doubles from a second.
CREATE FUNCTION {schema}.backoff_micros(_earlier bigint, _secs_max bigint) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
  SELECT least(1::bigint << least(greatest(_earlier, 0), 20)::integer, _secs_max) * 1000000
$$;
