-- The rows that say when to wake a child, and the polls that claim them.

-- addition 2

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

-- addition 3

-- Sets the locked wake rows of children that commit, and leaves a row alone whose time is still good. Returns for each its time, whether
-- a message is due, the time of a message that is due soon, and the next cursor. A NULL is skipped.
CREATE FUNCTION {schema}.renew_wakes(
  _scope integer, _now bigint, _targets bytea[], _tids tid[], _old_times bigint[], _fetches boolean[], _specs bytea[],
  INOUT _cursors bigint[], OUT _times bigint[], OUT _has_due boolean[], OUT _knocks bigint[]
) LANGUAGE plpgsql AS $$
DECLARE
  _soon bigint := _now + 500000;
  _latest bigint := _now + 1000000;
BEGIN
  WITH firsts AS MATERIALIZED (
    -- The cursor is only a hint, so it never decides that nothing is to be done soon.
    SELECT u.*, coalesce(
      (SELECT next_at FROM {schema}.durable_messages
       WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at >= u.cursor AND next_at <= _soon ORDER BY next_at LIMIT 1),
      (SELECT next_at FROM {schema}.durable_messages WHERE scope = _scope AND target = u.target AND next_at >= 0 ORDER BY next_at LIMIT 1)
    ) AS first
    FROM unnest(_targets, _tids, _old_times, _fetches, _specs, _cursors) WITH ORDINALITY u (target, tid, old, fetches, spec, cursor, n)
  ), nexts AS MATERIALIZED (
    SELECT f.*, coalesce(f.first <= _now, false) AS has_due, CASE WHEN f.first <= _now THEN (
      SELECT next_at FROM {schema}.durable_messages WHERE scope = _scope AND target = f.target AND next_at >= 0 AND next_at > _now
      ORDER BY next_at LIMIT 1
    ) ELSE f.first END AS next FROM firsts f
  ), found AS MATERIALIZED (
    SELECT f.*, k.knock, least(CASE WHEN f.next > _soon THEN f.next END, CASE
      WHEN NOT f.has_due AND k.knock IS NULL THEN NULL
      WHEN f.old <= _latest AND (f.has_due AND NOT f.fetches OR f.old >= coalesce(k.knock, _now) + 250000) THEN f.old
      ELSE _latest
    END) AS at FROM nexts f, LATERAL (SELECT CASE WHEN f.next <= _soon THEN f.next END AS knock) k
  ), updated AS (
    UPDATE {schema}.wakes t SET at = f.at, claims = 0, spec = coalesce(f.spec, t.spec) FROM found f
    WHERE t.ctid = f.tid AND f.at IS NOT NULL AND (t.at, t.claims, t.spec) IS DISTINCT FROM (f.at, 0, coalesce(f.spec, t.spec))
  ), deleted AS (
    DELETE FROM {schema}.wakes WHERE ctid = ANY (ARRAY(SELECT tid FROM found WHERE at IS NULL))
  )
  SELECT array_agg(at ORDER BY n), array_agg(has_due ORDER BY n), array_agg(knock ORDER BY n),
    array_agg(CASE WHEN target IS NOT NULL THEN least(first, _now) END ORDER BY n)
  INTO _times, _has_due, _knocks, _cursors FROM found;
END $$;

-- Postpones the children whose time has come, from a position on, and returns them. It stops at a size, because a large result would keep
-- their rows locked for as long as the client does not read it.
--
-- It passes over the rows of _groups, or with _is_inverted over all others. A group is a byte that says
-- whether the row was claimed before, and the beginning of its spec: the length of the kind, in one or two bytes, and the kind.
--
-- _end_at and _end_target are the position at which it has reached a limit, or NULL if it has seen all due rows.
CREATE FUNCTION {schema}.claim_wakes_from(
  _store bigint, _version integer, _cluster bytea, _name bytea, _count_max bigint, _bytes_target bigint, _overdue_after bigint,
  _overdue_max bigint, _from_at bigint, _from_target bytea, _groups bytea[], _is_inverted boolean, _scanned_max bigint,
  OUT _now bigint, OUT _next bigint, OUT _overdue bigint, OUT _oldest bigint,
  OUT _targets bytea[], OUT _times bigint[], OUT _claims bigint[], OUT _specs bytea[], OUT _end_at bigint, OUT _end_target bytea
) LANGUAGE plpgsql {settings} SET enable_sort = off AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _row record;
  _found tid[] := '{}';
  _locked tid[];
  _bytes bigint := 0;
BEGIN
  _now := {schema}.clock_micros();
  -- Counted first, so that no row is locked meanwhile.
  SELECT count(*), coalesce(min(due), _now) INTO _overdue, _oldest FROM (
    SELECT due FROM {schema}.durable_messages WHERE scope = _scope AND due >= 0 AND due <= _now - _overdue_after
    ORDER BY due LIMIT _overdue_max
  ) m;
  IF _count_max = 0 THEN
    _end_at := _from_at;
    _end_target := _from_target;
  END IF;
  FOR _row IN
    SELECT * FROM (
      SELECT *, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS n FROM (
        SELECT ctid AS tid, at, target, octet_length(target) + coalesce(octet_length(spec), 0) AS size,
          (set_byte(' ', 0, sign(claims)::integer) || coalesce(
            substr(spec, 1, CASE WHEN spec <> '' THEN get_byte(spec, 0) + 1 + get_byte(spec, 0) / 128 END), ''
          ) = ANY (_groups)) = _is_inverted AS is_taken
        FROM {schema}.wakes WHERE scope = _scope AND at >= 0 AND at <= _now AND (at, target) > (_from_at, _from_target)
        ORDER BY at, target LIMIT _scanned_max
      ) due
    ) numbered WHERE is_taken OR n = _scanned_max LIMIT _count_max
  LOOP
    IF _row.is_taken THEN
      _found := _found || _row.tid;
      _bytes := _bytes + _row.size;
    END IF;
    IF cardinality(_found) = _count_max OR _bytes >= _bytes_target OR _row.n = _scanned_max THEN
      _end_at := _row.at;
      _end_target := _row.target;
      EXIT;
    END IF;
  END LOOP;
  _locked := ARRAY(
    SELECT w.ctid FROM unnest(_found) u (tid),
    LATERAL (SELECT ctid FROM {schema}.wakes WHERE ctid = u.tid FOR NO KEY UPDATE SKIP LOCKED) w);
  WITH claimed AS (
    UPDATE {schema}.wakes t SET at = _now + {schema}.backoff_micros(t.claims, 30), claims = t.claims + 1
    FROM unnest(_locked) WITH ORDINALITY u (tid, n) WHERE t.ctid = u.tid RETURNING t.*, u.n
  )
  SELECT coalesce(array_agg(target), '{}'), coalesce(array_agg(at), '{}'), coalesce(array_agg(claims), '{}'),
    coalesce(array_agg(spec), '{}')
  INTO _targets, _times, _claims, _specs FROM (SELECT * FROM claimed ORDER BY n) c;
  IF cardinality(_targets) < cardinality(_found) THEN
    _next := _now;
  ELSE
    SELECT at INTO _next FROM {schema}.wakes WHERE scope = _scope AND at >= 0 AND at > _now ORDER BY at LIMIT 1;
  END IF;
END $$;

-- addition 6

-- As claim_wakes_from. It also says whether any node has opted in to messages from outside, and whether some wait above _head. It does not
-- look for them if _head is NULL. If it counts the overdue messages, it also counts those that wait to be moved.
CREATE FUNCTION {schema}.claim_with_cursor(
  _store bigint, _version integer, _cluster bytea, _name bytea, _count_max bigint, _bytes_target bigint, _overdue_after bigint,
  _overdue_max bigint, _from_at bigint, _from_target bytea, _groups bytea[], _is_inverted boolean, _scanned_max bigint, _head bigint,
  OUT _now bigint, OUT _next bigint, OUT _overdue bigint, OUT _oldest bigint,
  OUT _targets bytea[], OUT _times bigint[], OUT _claims bigint[], OUT _specs bytea[], OUT _end_at bigint, OUT _end_target bytea,
  OUT _is_open boolean, OUT _has_outside boolean, OUT _unmoved bigint, OUT _oldest_unmoved bigint, OUT _lowest_unmoved bigint
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  IF _head IS NOT NULL THEN
    SELECT true INTO _is_open FROM {schema}.accepted_requests WHERE scope_name = _name AND kind = '' AND request = '' AND cluster = _cluster;
    -- Only a move advances the head. Without one, each poll would pass all that other nodes have moved since.
    IF {schema}.last_outside_number() NOT BETWEEN _head AND _head + 1000 THEN
      _has_outside := true;
    ELSE
      SELECT true INTO _has_outside FROM {schema}.outside_messages WHERE scope = _scope AND number > _head LIMIT 1;
    END IF;
  END IF;
  IF _overdue_max > 0 THEN
    SELECT * INTO _unmoved, _oldest_unmoved, _lowest_unmoved FROM {schema}.count_outside(_scope, _overdue_max);
  END IF;
  SELECT * INTO _now, _next, _overdue, _oldest, _targets, _times, _claims, _specs, _end_at, _end_target FROM {schema}.claim_wakes_from(
    _store, _version, _cluster, _name, _count_max, _bytes_target, _overdue_after, _overdue_max, _from_at, _from_target, _groups,
    _is_inverted, _scanned_max);
END $$;
