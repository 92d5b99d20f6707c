-- Fetching messages. A cursor is a time before which a child has no message to fetch. A position is a time and an id in the queue of a
-- child.
--
-- An "uncounted" fetch leaves new messages as they are: they keep their 0 attempts, and get no mark.

-- addition 8

-- Takes the next due messages of these children from their cursors, except the held ones. A child that is NULL is skipped. A fetch is
-- uncounted if none of its messages has had an attempt, and all have become due after the child's time in _uncounted_after.
--
-- Returns the number of messages for each child, and the positions of the uncounted fetches and of those that have left messages behind.
-- _rows is NULL if the messages would take more than _result_bytes.
CREATE FUNCTION {schema}.fetch_due(
  _scope integer, _now bigint, _targets bytea[], _cursors bigint[], _uncounted_after bigint[], _tokens bigint[], _numbers bigint[],
  _held bytea[], _count_max bigint, _bytes_target bigint, _result_bytes bigint,
  OUT _rows {schema}.durable_messages[], OUT _counts bigint[], OUT _uncounted bigint[], OUT _with_more bigint[]
) LANGUAGE plpgsql AS $$
BEGIN
  WITH found AS MATERIALIZED (
    SELECT u.n, f.* FROM unnest(_targets, _cursors, _uncounted_after) WITH ORDINALITY u (target, cursor, uncounted_after, n), LATERAL (
      SELECT array_agg(tid) FILTER (WHERE fits) AS tids, sum(size + other_size) FILTER (WHERE fits) AS size,
        bool_and(is_new) FILTER (WHERE fits) AS is_uncounted, bool_or(NOT fits) AS has_more
      FROM (
        SELECT tid, size, other_size, is_new, row_number() OVER w = 1
          OR row_number() OVER w <= _count_max AND sum(size) OVER w - size < _bytes_target AND NOT bool_or(is_alone) OVER w AS fits
        FROM (
          SELECT ctid AS tid, octet_length(body) AS size, fetch_token IS NOT NULL AS is_alone,
            100 + octet_length(target) + octet_length(name) + coalesce(octet_length(alarm), 0) + coalesce(octet_length(error), 0)
              AS other_size,
            attempts = 0 AND (next_at > u.uncounted_after) IS TRUE AS is_new
          FROM {schema}.durable_messages
          WHERE u.target IS NOT NULL AND scope = _scope AND target = u.target AND next_at >= 0 AND next_at >= u.cursor AND next_at <= _now
            AND id NOT IN (SELECT int4send(_scope) || h FROM unnest(_held) h)
          ORDER BY next_at, id LIMIT _count_max + 1
        ) due WINDOW w AS (ROWS UNBOUNDED PRECEDING)
      ) sized
    ) f
  ), counted AS (
    UPDATE {schema}.durable_messages t SET attempts = t.attempts + 1, fetch_token = _tokens[f.n], fetch_number = _numbers[f.n],
      next_at = CASE WHEN t.attempts = 0 THEN t.next_at ELSE _now + {schema}.backoff_micros(t.attempts, 3600) END
    FROM (SELECT n, unnest(tids) AS tid FROM found WHERE NOT is_uncounted) f WHERE t.ctid = f.tid RETURNING t
  )
  SELECT CASE WHEN coalesce(sum(size), 0) <= _result_bytes THEN ARRAY(SELECT t FROM counted) || ARRAY(
      SELECT m FROM {schema}.durable_messages m WHERE ctid = ANY (ARRAY(SELECT unnest(tids) FROM found WHERE is_uncounted))
    ) END,
    array_agg(coalesce(cardinality(tids), 0) ORDER BY n), array_agg(n) FILTER (WHERE is_uncounted), array_agg(n) FILTER (WHERE has_more)
  INTO _rows, _counts, _uncounted, _with_more FROM found;
END $$;

-- addition 6

-- Fetches only alarms or only other messages, for each child that has a target and says which. It begins at the child's position, or at
-- its wake time if that is earlier, and not before its cursor. Returns the children that have got any, and the next position of each.
CREATE FUNCTION {schema}.fetch_ahead(
  _scope integer, _now bigint, _targets bytea[], _for_alarms boolean[], _from_times bigint[], _from_ids bytea[], _wake_times bigint[],
  _cursors bigint[], _tokens bigint[], _numbers bigint[], _held bytea[], _count_max bigint, _bytes_target bigint, _passed_max bigint,
  OUT _rows {schema}.durable_messages[], OUT _with_found bigint[], OUT _next_times bigint[], OUT _next_ids bytea[]
) LANGUAGE plpgsql AS $$
DECLARE
  _lowest bytea := int4send(_scope) || decode(repeat('00', 20), 'hex');
BEGIN
  WITH starts AS MATERIALIZED (
    SELECT u.n, u.target, u.for_alarms, u.target IS NOT NULL AND u.for_alarms IS NOT NULL AS looks,
      greatest(least(u.at, u.wake), u.cursor) AS at,
      CASE WHEN u.wake <= u.at OR u.cursor > u.at THEN _lowest ELSE int4send(_scope) || u.id END AS id
    FROM unnest(_targets, _for_alarms, _from_times, _from_ids, _wake_times, _cursors)
      WITH ORDINALITY u (target, for_alarms, at, id, wake, cursor, n)
  ), found AS MATERIALIZED (
    SELECT s.n, m.* FROM starts s, LATERAL (
      SELECT tid, next_at, id, row_number() OVER w = 1 AS is_first, is_wanted AND (
        row_number() OVER w = 1 OR sum(size) OVER w - size < _bytes_target AND NOT bool_or(is_alone) OVER w) AS fits
      FROM (
        -- The row at the limit is kept for its position.
        SELECT * FROM (
          SELECT tid, next_at, id, size, is_alone, row_number() OVER () AS passed,
            is_alarm = s.for_alarms AND id NOT IN (SELECT int4send(_scope) || h FROM unnest(_held) h) AS is_wanted
          FROM (
            SELECT ctid AS tid, next_at, id, octet_length(body) AS size, fetch_token IS NOT NULL AS is_alone, alarm IS NOT NULL AS is_alarm
            FROM {schema}.durable_messages
            WHERE scope = _scope AND target = s.target AND next_at >= 0 AND (next_at, id) >= (s.at, s.id) AND next_at <= _now
            ORDER BY next_at, id LIMIT CASE WHEN s.looks THEN _passed_max ELSE 0 END
          ) due
        ) numbered WHERE is_wanted OR passed = _passed_max LIMIT _count_max
      ) wanted WINDOW w AS (ROWS UNBOUNDED PRECEDING)
    ) m
  ), fetched AS (
    UPDATE {schema}.durable_messages t SET attempts = t.attempts + 1, fetch_token = _tokens[f.n], fetch_number = _numbers[f.n],
      next_at = CASE WHEN t.attempts = 0 THEN t.next_at ELSE _now + {schema}.backoff_micros(t.attempts, 3600) END
    FROM found f WHERE f.fits AND t.ctid = f.tid RETURNING t
  )
  -- A later message may get the present time and a lower id, so no position is beyond the start of that time.
  SELECT ARRAY(SELECT t FROM fetched), ARRAY(SELECT DISTINCT n FROM found WHERE fits),
    array_agg(CASE WHEN s.looks THEN coalesce(f.next_at, _now) END ORDER BY s.n),
    array_agg(CASE WHEN s.looks THEN substr(coalesce(f.id, _lowest), 5) END ORDER BY s.n)
  INTO _rows, _with_found, _next_times, _next_ids
  FROM starts s LEFT JOIN found f ON f.n = s.n AND f.is_first AND f.next_at < _now;
END $$;

-- addition 8

-- Returns the messages that these fetches have taken, up to a count for each. It takes no lock. An uncounted fetch has marked no messages,
-- so for those that have true in _uncounted it reads the next ones that were due at _now, have had no attempt and are not held.
CREATE FUNCTION {schema}.read_left_out(
  _store bigint, _version integer, _cluster bytea, _name bytea, _targets bytea[], _tokens bigint[], _numbers bigint[], _counts bigint[],
  _cursors bigint[], _uncounted boolean[], _held bytea[], _now bigint
) RETURNS SETOF {schema}.durable_messages LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT m.*
  FROM unnest(_targets, _tokens, _numbers, _counts, _cursors, _uncounted) u (target, token, number, count, cursor, is_uncounted), LATERAL (
    SELECT * FROM {schema}.durable_messages
    WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at >= u.cursor AND fetch_token = u.token
      AND fetch_number = u.number
    ORDER BY next_at, id LIMIT u.count
  ) m WHERE NOT u.is_uncounted;
  -- The commit has given up its locks. A run that was superseded since gets nothing. A message that was put behind the cursor since has
  -- lowered the wake time, and must not be overtaken.
  RETURN QUERY SELECT m.* FROM (
    SELECT u.target, u.count, least(
      u.cursor, (SELECT CASE WHEN claims > 0 THEN 0 ELSE at END FROM {schema}.wakes WHERE scope = _scope AND target = u.target)) AS cursor
    FROM unnest(_targets, _tokens, _counts, _cursors, _uncounted) u (target, token, count, cursor, is_uncounted)
    WHERE u.is_uncounted AND (SELECT token FROM {schema}.slots WHERE scope = _scope AND id = u.target) = u.token OFFSET 0
  ) u, LATERAL (
    SELECT * FROM {schema}.durable_messages
    WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at >= u.cursor AND next_at <= _now AND attempts = 0
      AND id NOT IN (SELECT int4send(_scope) || h FROM unnest(_held) h)
    ORDER BY next_at, id LIMIT u.count
  ) m;
END $$;
