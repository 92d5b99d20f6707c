
-- Commits whose fetches leave new messages as they are. Such a fetch is "uncounted": the messages keep their 0 attempts, and get no mark.

-- As fetch_from. A fetch is uncounted if none of its messages has had an attempt, and all have become due after the child's time in
-- _uncounted_after.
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

-- As read_fetched_from. An uncounted fetch has marked no messages, so for those that have true in _uncounted it reads the next ones that
-- were due at _now, have had no attempt and are not held.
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

-- As commit_looking_ahead, with uncounted fetches. It serves all commits with messages, whether any of them looks ahead or not.
CREATE FUNCTION {schema}.commit_and_fetch(
  _store bigint, _version integer, _cluster bytea, _name bytea,
  _ids bytea[], _tokens bigint[], _numbers bigint[], _confirmed bigint[], _keeps boolean[], _states bytea[], _kinds bytea[],
  _touches boolean[], _fetches boolean[], _own_specs bytea[], _held bytea[], _count_max bigint, _bytes_target bigint,
  _done_of bigint[], _done bytea[], _cancel_of bigint[], _cancel_targets bytea[], _cancel_names bytea[],
  _failed_of bigint[], _failed bytea[], _errors bytea[],
  _sent_of bigint[], _sent bytea[], _targets bytea[], _alarms bytea[], _names bytea[], _bodies bytea[], _dues bigint[], _specs bytea[],
  _cursors bigint[], _returned_of bigint[], _returned bytea[],
  _for_alarms boolean[], _from_times bigint[], _from_ids bytea[], _passed_max bigint, _uncounted_after bigint[]
) RETURNS TABLE (
  m_scope integer, m_id bytea, m_target bytea, m_alarm bytea, m_name bytea, m_body bytea, m_due bigint, m_next_at bigint, m_attempts bigint,
  m_error bytea, m_fetch_token bigint, m_fetch_number bigint,
  _now bigint, _verdicts bigint[], _times bigint[], _has_due boolean[], _with_more bigint[], _unread bigint[], _knocks bigint[],
  _next_cursors bigint[], _next_times bigint[], _next_ids bytea[], _with_found bigint[], _uncounted bigint[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _own bytea[];
  _fetching bytea[];
  _tids tid[];
  _done_tids tid[];
  _missing_of bigint[];
  _missing bytea[];
  _are_deleted boolean;
  _counts bigint[];
  _rows {schema}.durable_messages[];
  _found {schema}.durable_messages[];
BEGIN
  -- Each acknowledged message is looked up once, and commit_states checks only the missing ones.
  IF cardinality(_done) > 0 THEN
    SELECT array_agg(tid), array_agg(of) FILTER (WHERE tid IS NULL), array_agg(id) FILTER (WHERE tid IS NULL)
    INTO _done_tids, _missing_of, _missing FROM (
      SELECT u.*, (SELECT ctid FROM {schema}.durable_messages WHERE id = int4send(_scope) || u.id) AS tid
      FROM unnest(_done_of, _done) u (of, id) OFFSET 0
    ) acknowledged;
  END IF;
  _verdicts := {schema}.commit_states(_scope, _ids, _tokens, _numbers, _confirmed, _keeps, _states, _kinds, _missing_of, _missing);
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
  IF cardinality(_done) > 0 THEN
    -- No lock has protected the rows since their lookup, so the ids are compared too. IS TRUE keeps the planner from joining by them.
    WITH acknowledged AS MATERIALIZED (
      SELECT u.tid, int4send(_scope) || u.id AS id FROM unnest(_done_of, _done, _done_tids) u (of, id, tid) WHERE _verdicts[u.of] = 1
    ), deleted AS (
      DELETE FROM {schema}.durable_messages
      WHERE ctid = ANY (ARRAY(SELECT tid FROM acknowledged)) AND (id IN (SELECT id FROM acknowledged)) IS TRUE RETURNING true
    )
    SELECT count(*) = (SELECT count(*) FROM deleted) INTO _are_deleted FROM acknowledged;
    IF NOT _are_deleted THEN
      -- The node then calls again. That commit finds the message, or is refused.
      RAISE 'an operator has just changed or deleted an acknowledged message' USING ERRCODE = 'serialization_failure';
    END IF;
  END IF;
  IF cardinality(_cancel_of) + cardinality(_failed) > 0 THEN
    PERFORM {schema}.end_messages(
      _scope, _now, _verdicts, '{}', '{}', _cancel_of, _cancel_targets, _cancel_names, _failed_of, _failed, _errors);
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
    IF cardinality(array_remove(_for_alarms, NULL)) > 0 THEN
      SELECT * INTO _found, _with_found, _next_times, _next_ids FROM {schema}.fetch_ahead(
        _scope, _now, _fetching, _for_alarms, _from_times, _from_ids, _times, _cursors, _tokens, _numbers, _held, _count_max, _bytes_target,
        _passed_max);
      _fetching := ARRAY(
        SELECT CASE WHEN u.n <> ALL (_with_found) THEN u.target END FROM unnest(_fetching) WITH ORDINALITY u (target, n) ORDER BY u.n);
    END IF;
    IF true = ANY (_fetches) THEN
      SELECT * INTO _rows, _counts, _uncounted, _with_more FROM {schema}.fetch_due(
        _scope, _now, _fetching, _cursors, _uncounted_after, _tokens, _numbers, _held, _count_max, _bytes_target,
        32768 - coalesce(pg_column_size(_found), 0));
      _with_more := _with_more || _with_found;
      IF _rows IS NULL THEN
        _unread := ARRAY(
          SELECT u.count + count(m.id) FROM unnest(_ids, _counts) WITH ORDINALITY u (id, count, n)
          LEFT JOIN unnest(_found) m ON m.target = u.id GROUP BY u.n, u.count ORDER BY u.n);
      ELSE
        _rows := _rows || _found;
      END IF;
    END IF;
    SELECT * INTO _next_cursors, _times, _has_due, _knocks
    FROM {schema}.renew_wakes(_scope, _now, _own, _tids, _times, _fetches, _own_specs, _cursors);
  END IF;
  RETURN NEXT;
  IF cardinality(_rows) > 0 THEN
    RETURN QUERY SELECT m.*, NULL::bigint, NULL::bigint[], NULL::bigint[], NULL::boolean[], NULL::bigint[], NULL::bigint[],
      NULL::bigint[], NULL::bigint[], NULL::bigint[], NULL::bytea[], NULL::bigint[], NULL::bigint[]
    FROM unnest(_rows) m;
  END IF;
END $$;
