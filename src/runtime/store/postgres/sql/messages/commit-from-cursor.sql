-- Commits that pass few dead rows, and give messages back. A cursor is a time before which a child has no message to fetch.

-- As fetch_messages, from a cursor for each child.
CREATE FUNCTION {schema}.fetch_from(
  _scope integer, _now bigint, _targets bytea[], _cursors bigint[], _tokens bigint[], _numbers bigint[], _held bytea[],
  _count_max bigint, _bytes_target bigint, OUT _rows {schema}.durable_messages[], OUT _with_more bigint[]
) LANGUAGE plpgsql AS $$
BEGIN
  WITH found AS MATERIALIZED (
    SELECT u.n, m.tid, m.fits FROM unnest(_targets, _cursors) WITH ORDINALITY u (target, cursor, n), LATERAL (
      SELECT tid, row_number() OVER w = 1
        OR row_number() OVER w <= _count_max AND sum(size) OVER w - size < _bytes_target AND NOT bool_or(is_alone) OVER w AS fits
      FROM (
        SELECT ctid AS tid, octet_length(body) AS size, fetch_token IS NOT NULL AS is_alone FROM {schema}.durable_messages
        WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at >= u.cursor AND next_at <= _now
          AND id NOT IN (SELECT int4send(_scope) || h FROM unnest(_held) h)
        ORDER BY next_at, id LIMIT _count_max + 1
      ) due WINDOW w AS (ROWS UNBOUNDED PRECEDING)
    ) m WHERE u.target IS NOT NULL
  ), fetched AS (
    UPDATE {schema}.durable_messages t SET attempts = t.attempts + 1, fetch_token = _tokens[f.n], fetch_number = _numbers[f.n],
      next_at = CASE WHEN t.attempts = 0 THEN t.next_at ELSE _now + {schema}.backoff_micros(t.attempts, 3600) END
    FROM found f WHERE f.fits AND t.ctid = f.tid RETURNING t
  )
  SELECT ARRAY(SELECT t FROM fetched), ARRAY(SELECT DISTINCT n FROM found WHERE NOT fits) INTO _rows, _with_more;
END $$;

-- As read_fetched, from a cursor for each child.
CREATE FUNCTION {schema}.read_fetched_from(
  _store bigint, _version integer, _cluster bytea, _name bytea, _targets bytea[], _tokens bigint[], _numbers bigint[], _counts bigint[],
  _cursors bigint[]
) RETURNS SETOF {schema}.durable_messages LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT m.* FROM unnest(_targets, _tokens, _numbers, _counts, _cursors) u (target, token, number, count, cursor), LATERAL (
    SELECT * FROM {schema}.durable_messages
    WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at >= u.cursor AND fetch_token = u.token
      AND fetch_number = u.number
    ORDER BY next_at, id LIMIT u.count
  ) m;
END $$;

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

-- As commit_messages, with a cursor for each commit, and the messages that runs give back.
CREATE FUNCTION {schema}.commit_from(
  _store bigint, _version integer, _cluster bytea, _name bytea,
  _ids bytea[], _tokens bigint[], _numbers bigint[], _confirmed bigint[], _keeps boolean[], _states bytea[], _kinds bytea[],
  _touches boolean[], _fetches boolean[], _own_specs bytea[], _held bytea[], _count_max bigint, _bytes_target bigint,
  _done_of bigint[], _done bytea[], _cancel_of bigint[], _cancel_targets bytea[], _cancel_names bytea[],
  _failed_of bigint[], _failed bytea[], _errors bytea[],
  _sent_of bigint[], _sent bytea[], _targets bytea[], _alarms bytea[], _names bytea[], _bodies bytea[], _dues bigint[], _specs bytea[],
  _cursors bigint[], _returned_of bigint[], _returned bytea[]
) RETURNS TABLE (
  m_scope integer, m_id bytea, m_target bytea, m_alarm bytea, m_name bytea, m_body bytea, m_due bigint, m_next_at bigint, m_attempts bigint,
  m_error bytea, m_fetch_token bigint, m_fetch_number bigint,
  _now bigint, _verdicts bigint[], _times bigint[], _has_due boolean[], _with_more bigint[], _unread bigint[], _knocks bigint[],
  _next_cursors bigint[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _own bytea[];
  _fetching bytea[];
  _tids tid[];
  _rows {schema}.durable_messages[];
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
      SELECT * INTO _rows, _with_more
      FROM {schema}.fetch_from(_scope, _now, _fetching, _cursors, _tokens, _numbers, _held, _count_max, _bytes_target);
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
      NULL::bigint[], NULL::bigint[]
    FROM unnest(_rows) m;
  END IF;
END $$;
