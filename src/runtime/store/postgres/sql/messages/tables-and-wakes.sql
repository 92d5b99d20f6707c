-- Durable messages and alarms. Times are microseconds since 1970.
--
-- Only a transaction that has locked a child's row in wakes may change its messages. A transaction locks all those rows in one statement,
-- in order, and waits for nothing afterwards, so there is no deadlock.
--
-- A connection keeps the plans that it made while the tables were empty, when all indexes looked equally good. So each query on messages
-- can use only one: the id begins with the scope, and the other indexes have a condition that only their own queries repeat.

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

-- Locks the rows of these children, and lowers their times. A child without a time must go through reset_wakes afterwards.
--
-- A sender writes the row even if nothing changes. Above READ COMMITTED, that is how a receiver notices a message that it can't see.
CREATE FUNCTION {schema}.lock_wakes(_scope integer, _targets bytea[], _times bigint[], _specs bytea[])
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO {schema}.wakes AS w (scope, target, at, spec)
  SELECT _scope, u.target, coalesce(min(u.at), 9223372036854775807), (array_agg(u.spec ORDER BY u.n) FILTER (WHERE u.spec IS NOT NULL))[1]
  FROM unnest(_targets, _times, _specs) WITH ORDINALITY u (target, at, spec, n) GROUP BY u.target ORDER BY u.target
  ON CONFLICT (scope, target) DO UPDATE SET at = least(w.at, excluded.at), spec = coalesce(w.spec, excluded.spec)
  WHERE excluded.at < 9223372036854775807;
END $$;

-- Sets the locked rows of these children from their messages. Returns for each its time, and whether a message is due. A NULL is skipped.
CREATE FUNCTION {schema}.reset_wakes(
  _scope integer, _now bigint, _targets bytea[], _fetches boolean[], _specs bytea[], OUT _times bigint[], OUT _has_due boolean[]
) LANGUAGE plpgsql AS $$
BEGIN
  WITH found AS MATERIALIZED (
    SELECT u.n, u.spec, w.ctid AS tid, coalesce(f.next_at <= _now, false) AS has_due, CASE WHEN f.next_at <= _now THEN least(
      _now + 1000000, CASE WHEN u.fetches IS NOT TRUE THEN w.at END,
      (SELECT next_at FROM {schema}.durable_messages WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at > _now
       ORDER BY next_at LIMIT 1)
    ) ELSE f.next_at END AS at
    FROM unnest(_targets, _fetches, _specs) WITH ORDINALITY u (target, fetches, spec, n)
    LEFT JOIN LATERAL (SELECT ctid, at FROM {schema}.wakes WHERE scope = _scope AND target = u.target LIMIT 1) w ON true
    LEFT JOIN LATERAL (
      SELECT next_at FROM {schema}.durable_messages WHERE scope = _scope AND target = u.target AND next_at >= 0 ORDER BY next_at LIMIT 1
    ) f ON true
  ), updated AS (
    UPDATE {schema}.wakes t SET at = f.at, claims = 0, spec = coalesce(f.spec, t.spec) FROM found f
    WHERE t.ctid = f.tid AND f.at IS NOT NULL
  ), deleted AS (
    DELETE FROM {schema}.wakes WHERE ctid = ANY (ARRAY(SELECT tid FROM found WHERE at IS NULL))
  )
  SELECT array_agg(at ORDER BY n), array_agg(has_due ORDER BY n) INTO _times, _has_due FROM found;
END $$;

-- Postpones the children whose time has come, and returns them. It stops at a size, because a large result would keep their rows locked
-- for as long as the client does not read it.
CREATE FUNCTION {schema}.claim_wakes(
  _store bigint, _version integer, _cluster bytea, _name bytea, _count_max bigint, _bytes_target bigint, _overdue_after bigint,
  _overdue_max bigint, OUT _now bigint, OUT _next bigint, OUT _overdue bigint, OUT _oldest bigint,
  OUT _targets bytea[], OUT _times bigint[], OUT _claims bigint[], OUT _specs bytea[]
) LANGUAGE plpgsql {settings} SET enable_sort = off AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _locked tid[];
BEGIN
  _now := {schema}.clock_micros();
  -- Counted first, so that no row is locked meanwhile.
  SELECT count(*), coalesce(min(due), _now) INTO _overdue, _oldest FROM (
    SELECT due FROM {schema}.durable_messages WHERE scope = _scope AND due >= 0 AND due <= _now - _overdue_after
    ORDER BY due LIMIT _overdue_max
  ) m;
  _locked := ARRAY(
    SELECT tid FROM (
      SELECT tid, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before FROM (
        SELECT ctid AS tid, octet_length(target) + coalesce(octet_length(spec), 0) AS size FROM {schema}.wakes
        WHERE scope = _scope AND at >= 0 AND at <= _now ORDER BY at, target LIMIT _count_max FOR NO KEY UPDATE SKIP LOCKED
      ) l
    ) s WHERE bytes_before < _bytes_target);
  WITH claimed AS (
    UPDATE {schema}.wakes t SET at = _now + {schema}.backoff_micros(t.claims, 30), claims = t.claims + 1
    FROM unnest(_locked) WITH ORDINALITY u (tid, n) WHERE t.ctid = u.tid RETURNING t.*, u.n
  )
  SELECT coalesce(array_agg(target), '{}'), coalesce(array_agg(at), '{}'), coalesce(array_agg(claims), '{}'),
    coalesce(array_agg(spec), '{}')
  INTO _targets, _times, _claims, _specs FROM (SELECT * FROM claimed ORDER BY n) c;
  SELECT at INTO _next FROM {schema}.wakes WHERE scope = _scope AND at >= 0 ORDER BY at LIMIT 1;
END $$;
