-- Fetches that take the alarms behind a backlog of other messages, or the other way round. A position is a time and an id in the queue of
-- a child.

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

-- As commit_from, but a fetch that says what it looks for tries fetch_ahead first. The rest is repeated, because released SQL never
-- changes.
CREATE FUNCTION {schema}.commit_looking_ahead(
  _store bigint, _version integer, _cluster bytea, _name bytea,
  _ids bytea[], _tokens bigint[], _numbers bigint[], _confirmed bigint[], _keeps boolean[], _states bytea[], _kinds bytea[],
  _touches boolean[], _fetches boolean[], _own_specs bytea[], _held bytea[], _count_max bigint, _bytes_target bigint,
  _done_of bigint[], _done bytea[], _cancel_of bigint[], _cancel_targets bytea[], _cancel_names bytea[],
  _failed_of bigint[], _failed bytea[], _errors bytea[],
  _sent_of bigint[], _sent bytea[], _targets bytea[], _alarms bytea[], _names bytea[], _bodies bytea[], _dues bigint[], _specs bytea[],
  _cursors bigint[], _returned_of bigint[], _returned bytea[],
  _for_alarms boolean[], _from_times bigint[], _from_ids bytea[], _passed_max bigint
) RETURNS TABLE (
  m_scope integer, m_id bytea, m_target bytea, m_alarm bytea, m_name bytea, m_body bytea, m_due bigint, m_next_at bigint, m_attempts bigint,
  m_error bytea, m_fetch_token bigint, m_fetch_number bigint,
  _now bigint, _verdicts bigint[], _times bigint[], _has_due boolean[], _with_more bigint[], _unread bigint[], _knocks bigint[],
  _next_cursors bigint[], _next_times bigint[], _next_ids bytea[], _with_found bigint[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _own bytea[];
  _fetching bytea[];
  _tids tid[];
  _rows {schema}.durable_messages[];
  _found {schema}.durable_messages[];
BEGIN
  _verdicts := {schema}.commit_states(_scope, _ids, _tokens, _numbers, _confirmed, _keeps, _states, _kinds, _done_of, _done);
  _now := {schema}.clock_micros();
  IF true = ANY (_touches) THEN
    SELECT array_agg(CASE WHEN u.verdict = 1 AND u.touches THEN u.id END), array_agg(CASE WHEN u.verdict = 1 AND u.fetches THEN u.id END)
    INTO _own, _fetching FROM unnest(_ids, _verdicts, _touches, _fetches) u (id, verdict, touches, fetches);
  END IF;
  IF _own IS NOT NULL OR cardinality(_sent) > 0 THEN
    PERFORM {schema}.lock_wakes(
      _scope, array_agg(u.target) || array_remove(_own, NULL), array_agg(coalesce(u.due, _now)), array_agg(u.spec))
    FROM unnest(_sent_of, _targets, _dues, _specs) u (of, target, due, spec) WHERE _verdicts[u.of] = 1 AND u.target <> _ids[u.of];
    -- A message whose sender held one of those locks is due now.
    _now := greatest(_now, {schema}.clock_micros());
  END IF;
  IF cardinality(_done) + cardinality(_cancel_of) + cardinality(_failed) > 0 THEN
    PERFORM {schema}.end_messages(
      _scope, _now, _verdicts, _done_of, _done, _cancel_of, _cancel_targets, _cancel_names, _failed_of, _failed, _errors);
  END IF;
  IF cardinality(_returned) > 0 THEN
    -- A message that an earlier attempt has left without a result is still fetched alone.
    UPDATE {schema}.durable_messages t SET next_at = t.due, attempts = greatest(t.attempts - 1, 0),
      fetch_token = CASE WHEN t.attempts > 1 AND t.error IS NULL THEN t.fetch_token END,
      fetch_number = CASE WHEN t.attempts > 1 AND t.error IS NULL THEN t.fetch_number END
    FROM unnest(_returned_of, _returned) u (of, id) WHERE _verdicts[u.of] = 1
      AND t.ctid = (SELECT ctid FROM {schema}.durable_messages WHERE id = int4send(_scope) || u.id AND fetch_token = _tokens[u.of]);
  END IF;
  IF cardinality(_sent) > 0 THEN
    INSERT INTO {schema}.durable_messages (scope, id, target, alarm, name, body, due, next_at)
    SELECT _scope, int4send(_scope) || u.id, u.target, u.alarm, u.name, u.body, coalesce(u.due, _now), coalesce(u.due, _now)
    FROM unnest(_sent_of, _sent, _targets, _alarms, _names, _bodies, _dues) u (of, id, target, alarm, name, body, due)
    WHERE _verdicts[u.of] = 1;
  END IF;
  IF _own IS NOT NULL THEN
    -- Whatever puts a message behind a cursor lowers the wake time, and only a claim raises that again.
    SELECT array_agg(w.ctid ORDER BY u.n), array_agg(w.at ORDER BY u.n),
      array_agg(least(u.cursor, _now, CASE WHEN w.claims > 0 THEN 0 ELSE w.at END) ORDER BY u.n)
    INTO _tids, _times, _cursors FROM unnest(_own, _cursors) WITH ORDINALITY u (target, cursor, n)
    LEFT JOIN LATERAL (SELECT ctid, at, claims FROM {schema}.wakes WHERE scope = _scope AND target = u.target LIMIT 1) w ON true;
    IF true = ANY (_fetches) THEN
      SELECT * INTO _found, _with_found, _next_times, _next_ids FROM {schema}.fetch_ahead(
        _scope, _now, _fetching, _for_alarms, _from_times, _from_ids, _times, _cursors, _tokens, _numbers, _held, _count_max, _bytes_target,
        _passed_max);
      _fetching := ARRAY(
        SELECT CASE WHEN u.n <> ALL (_with_found) THEN u.target END FROM unnest(_fetching) WITH ORDINALITY u (target, n) ORDER BY u.n);
      SELECT * INTO _rows, _with_more
      FROM {schema}.fetch_from(_scope, _now, _fetching, _cursors, _tokens, _numbers, _held, _count_max, _bytes_target);
      _rows := _rows || _found;
      _with_more := _with_more || _with_found;
    END IF;
    SELECT * INTO _next_cursors, _times, _has_due, _knocks
    FROM {schema}.renew_wakes(_scope, _now, _own, _tids, _times, _fetches, _own_specs, _cursors);
  END IF;
  IF pg_column_size(_rows) > 32768 THEN
    _unread := ARRAY(
      SELECT count(m.id) FROM unnest(_ids) WITH ORDINALITY u (id, n) LEFT JOIN unnest(_rows) m ON m.target = u.id
      GROUP BY u.n ORDER BY u.n);
  END IF;
  RETURN NEXT;
  IF cardinality(_rows) > 0 AND _unread IS NULL THEN
    RETURN QUERY SELECT m.*, NULL::bigint, NULL::bigint[], NULL::bigint[], NULL::boolean[], NULL::bigint[], NULL::bigint[],
      NULL::bigint[], NULL::bigint[], NULL::bigint[], NULL::bytea[], NULL::bigint[]
    FROM unnest(_rows) m;
  END IF;
END $$;
