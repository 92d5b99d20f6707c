-- The functions that this release neither calls nor demands. It still creates them, because the previous release does not connect to a
-- schema without them. The next release can delete this file. Do not read it to learn how haulout works.

-- addition 2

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

CREATE FUNCTION {schema}.fetch_messages(
  _scope integer, _now bigint, _targets bytea[], _tokens bigint[], _numbers bigint[], _held bytea[], _count_max bigint,
  _bytes_target bigint, OUT _rows {schema}.durable_messages[], OUT _with_more bigint[]
) LANGUAGE plpgsql AS $$
BEGIN
  WITH found AS MATERIALIZED (
    SELECT u.n, m.tid, m.fits FROM unnest(_targets) WITH ORDINALITY u (target, n), LATERAL (
      SELECT tid, row_number() OVER w = 1
        OR row_number() OVER w <= _count_max AND sum(size) OVER w - size < _bytes_target AND NOT bool_or(is_alone) OVER w AS fits
      FROM (
        SELECT ctid AS tid, octet_length(body) AS size, fetch_token IS NOT NULL AS is_alone FROM {schema}.durable_messages
        WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at <= _now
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

CREATE FUNCTION {schema}.read_fetched(
  _store bigint, _version integer, _cluster bytea, _name bytea, _targets bytea[], _tokens bigint[], _numbers bigint[], _counts bigint[]
) RETURNS SETOF {schema}.durable_messages LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT m.* FROM unnest(_targets, _tokens, _numbers, _counts) u (target, token, number, count), LATERAL (
    SELECT * FROM {schema}.durable_messages
    WHERE scope = _scope AND target = u.target AND next_at >= 0 AND fetch_token = u.token AND fetch_number = u.number
    ORDER BY next_at, id LIMIT u.count
  ) m;
END $$;

CREATE FUNCTION {schema}.commit_messages(
  _store bigint, _version integer, _cluster bytea, _name bytea,
  _ids bytea[], _tokens bigint[], _numbers bigint[], _confirmed bigint[], _keeps boolean[], _states bytea[], _kinds bytea[],
  _touches boolean[], _fetches boolean[], _own_specs bytea[], _held bytea[], _count_max bigint, _bytes_target bigint,
  _done_of bigint[], _done bytea[], _cancel_of bigint[], _cancel_targets bytea[], _cancel_names bytea[],
  _failed_of bigint[], _failed bytea[], _errors bytea[],
  _sent_of bigint[], _sent bytea[], _targets bytea[], _alarms bytea[], _names bytea[], _bodies bytea[], _dues bigint[], _specs bytea[]
) RETURNS TABLE (
  m_scope integer, m_id bytea, m_target bytea, m_alarm bytea, m_name bytea, m_body bytea, m_due bigint, m_next_at bigint, m_attempts bigint,
  m_error bytea, m_fetch_token bigint, m_fetch_number bigint,
  _now bigint, _verdicts bigint[], _times bigint[], _has_due boolean[], _with_more bigint[], _unread bigint[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _own bytea[];
  _fetching bytea[];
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
    FROM unnest(_sent_of, _targets, _dues, _specs) u (of, target, due, spec) WHERE _verdicts[u.of] = 1;
    -- A message whose sender held one of those locks is due now.
    _now := greatest(_now, {schema}.clock_micros());
  END IF;
  IF cardinality(_done) + cardinality(_cancel_of) + cardinality(_failed) > 0 THEN
    PERFORM {schema}.end_messages(
      _scope, _now, _verdicts, _done_of, _done, _cancel_of, _cancel_targets, _cancel_names, _failed_of, _failed, _errors);
  END IF;
  IF cardinality(_sent) > 0 THEN
    INSERT INTO {schema}.durable_messages (scope, id, target, alarm, name, body, due, next_at)
    SELECT _scope, int4send(_scope) || u.id, u.target, u.alarm, u.name, u.body, coalesce(u.due, _now), coalesce(u.due, _now)
    FROM unnest(_sent_of, _sent, _targets, _alarms, _names, _bodies, _dues) u (of, id, target, alarm, name, body, due)
    WHERE _verdicts[u.of] = 1;
  END IF;
  IF true = ANY (_fetches) THEN
    SELECT * INTO _rows, _with_more
    FROM {schema}.fetch_messages(_scope, _now, _fetching, _tokens, _numbers, _held, _count_max, _bytes_target);
  END IF;
  IF _own IS NOT NULL THEN
    SELECT * INTO _times, _has_due FROM {schema}.reset_wakes(_scope, _now, _own, _fetches, _own_specs);
  END IF;
  IF pg_column_size(_rows) > 32768 THEN
    _unread := ARRAY(
      SELECT count(m.id) FROM unnest(_ids) WITH ORDINALITY u (id, n) LEFT JOIN unnest(_rows) m ON m.target = u.id
      GROUP BY u.n ORDER BY u.n);
  END IF;
  RETURN NEXT;
  IF cardinality(_rows) > 0 AND _unread IS NULL THEN
    RETURN QUERY SELECT m.*, NULL::bigint, NULL::bigint[], NULL::bigint[], NULL::boolean[], NULL::bigint[], NULL::bigint[]
    FROM unnest(_rows) m;
  END IF;
END $$;

-- addition 3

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

-- addition 4

CREATE FUNCTION {schema}.read_rows(
  _store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _confirmed bigint[], _tables text[],
  _froms bytea[], _tos bytea[], _reversed boolean[], _counts bigint[], _page_bytes bigint, _answer_bytes bigint
) RETURNS TABLE (_verdict bigint, _keys bytea[], _values text[], _digest bigint, _reply bytea) LANGUAGE plpgsql STABLE {settings}
SET enable_sort = off AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _now bigint := {schema}.clock_micros();
  _read record;
  _bytes bigint;
BEGIN
  FOR _read IN
    SELECT u.low, u.high, u.is_reversed, u.count, s.has_state, k.digest, k.reply, CASE WHEN u.name IS NOT NULL AND s.has_state THEN (
      SELECT id FROM {schema}.actor_tables WHERE scope = _scope AND owner = u.id AND name = u.name
        AND (SELECT * FROM {schema}.table_mark(_scope, u.id))
    ) END AS id
    FROM unnest(_ids, _tokens, _confirmed, _tables, _froms, _tos, _reversed, _counts)
      u (id, token, confirmed, name, low, high, is_reversed, count)
    LEFT JOIN LATERAL (
      SELECT state IS NOT NULL AS has_state FROM {schema}.slots
      WHERE scope = _scope AND id = u.id AND token = u.token AND number >= u.confirmed LIMIT 1
    ) s ON true
    LEFT JOIN LATERAL (
      SELECT digest, reply FROM {schema}.request_keys
      WHERE u.name IS NULL AND scope = _scope AND target = u.id AND key = u.low AND expires - _now >= 0 LIMIT 1
    ) k ON true
  LOOP
    _verdict := CASE WHEN _read.has_state IS NULL THEN -3 WHEN _read.id IS NOT NULL AND _answer_bytes <= 0 THEN -1 ELSE 1 END;
    _digest := _read.digest;
    _reply := _read.reply;
    _keys := NULL;
    _values := NULL;
    IF _verdict = 1 AND _read.id IS NOT NULL THEN
      SELECT array_agg(key), array_agg(value), coalesce(sum(octet_length(value)), 0) INTO _keys, _values, _bytes FROM (
        SELECT key, value, sum(octet_length(value)) OVER (ROWS UNBOUNDED PRECEDING) - octet_length(value) AS bytes_before FROM (
          (SELECT key, value FROM {schema}.table_rows
           WHERE NOT _read.is_reversed AND table_id = _read.id AND key >= _read.low AND key < _read.high ORDER BY key LIMIT _read.count)
          UNION ALL
          (SELECT key, value FROM {schema}.table_rows
           WHERE _read.is_reversed AND table_id = _read.id AND key >= _read.low AND key < _read.high ORDER BY key DESC LIMIT _read.count)
        ) page
      ) sized WHERE bytes_before < _page_bytes;
      _answer_bytes := _answer_bytes - _bytes;
    END IF;
    RETURN NEXT;
  END LOOP;
END $$;

CREATE FUNCTION {schema}.claim_with_outside(
  _store bigint, _version integer, _cluster bytea, _name bytea, _count_max bigint, _bytes_target bigint, _overdue_after bigint,
  _overdue_max bigint, _from_at bigint, _from_target bytea, _groups bytea[], _is_inverted boolean, _scanned_max bigint,
  OUT _now bigint, OUT _next bigint, OUT _overdue bigint, OUT _oldest bigint,
  OUT _targets bytea[], OUT _times bigint[], OUT _claims bigint[], OUT _specs bytea[], OUT _end_at bigint, OUT _end_target bytea,
  OUT _is_open boolean, OUT _has_outside boolean
) LANGUAGE plpgsql {settings} AS $$
BEGIN
  SELECT true, (SELECT true FROM {schema}.outside_messages m WHERE m.scope = a.scope LIMIT 1) INTO _is_open, _has_outside
  FROM {schema}.accepted_requests a WHERE scope_name = _name AND kind = '' AND request = '' AND cluster = _cluster;
  SELECT * INTO _now, _next, _overdue, _oldest, _targets, _times, _claims, _specs, _end_at, _end_target FROM {schema}.claim_wakes_from(
    _store, _version, _cluster, _name, _count_max, _bytes_target, _overdue_after, _overdue_max, _from_at, _from_target, _groups,
    _is_inverted, _scanned_max);
END $$;

CREATE FUNCTION {schema}.move_outside(
  _store bigint, _version integer, _cluster bytea, _name bytea, _retention bigint, _count_max bigint, _bytes_target bigint,
  OUT _repeats bigint, OUT _targets bytea[], OUT _specs bytea[], OUT _dues bigint[], OUT _other_targets bytea[], OUT _other_keys bytea[],
  OUT _now bigint
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _is_free boolean := pg_try_advisory_xact_lock(hashtextextended('haulout move {name}', coalesce(_scope, 0)));
  _numbers bigint[];
  _new bigint[];
BEGIN
  _now := {schema}.clock_micros();
  IF NOT _is_free THEN
    RETURN;
  END IF;
  _repeats := 0;
  _numbers := {schema}.next_outside(_scope, 0, _count_max, _bytes_target);
  IF cardinality(_numbers) = 0 THEN
    RETURN;
  END IF;
  WITH taken AS (
    SELECT m.number, m.target, m.spec, m.name, coalesce(m.due, _now) AS due, m.key, m.digest,
      k.reply IS NULL AND (m.key IS NULL OR row_number() OVER w = 1) AS is_new,
      coalesce(k.reply, first_value(m.name) OVER w) AS first_name, coalesce(k.digest, first_value(m.digest) OVER w) AS first_digest
    FROM unnest(_numbers) u (number)
    CROSS JOIN LATERAL (SELECT * FROM {schema}.outside_messages WHERE scope = _scope AND number = u.number LIMIT 1) m
    LEFT JOIN LATERAL (
      SELECT digest, reply FROM {schema}.request_keys
      WHERE scope = _scope AND target = m.target AND key = 'm'::bytea || m.key AND expires - m.sent >= 0 LIMIT 1
    ) k ON true WINDOW w AS (PARTITION BY m.target, m.key, k.reply IS NULL ORDER BY m.number)
  )
  SELECT array_agg(number) FILTER (WHERE is_new), count(*) FILTER (WHERE NOT is_new), array_agg(target) FILTER (WHERE is_new),
    array_agg(spec) FILTER (WHERE is_new), array_agg(due) FILTER (WHERE is_new),
    array_agg(target) FILTER (WHERE is_other), array_agg(key) FILTER (WHERE is_other)
  INTO _new, _repeats, _targets, _specs, _dues, _other_targets, _other_keys FROM (
    SELECT *, NOT is_new AND (name <> first_name OR digest <> first_digest AND digest & 3 = first_digest & 3) AS is_other
    FROM taken ORDER BY number
  ) t;
  PERFORM {schema}.lock_wakes(_scope, _targets, _dues, _specs);
  WITH taken AS (
    DELETE FROM {schema}.outside_messages WHERE ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM {schema}.outside_messages WHERE scope = _scope AND number = u.number) FROM unnest(_numbers) u (number)))
    RETURNING *
  ), added AS MATERIALIZED (
    SELECT * FROM taken WHERE number = ANY (_new)
  ), keys AS (
    INSERT INTO {schema}.request_keys
    SELECT _scope, target, 'm'::bytea || key, digest, name, least(coalesce(deadline, sent + _retention), 253402300799000000)
    FROM added WHERE key IS NOT NULL
    ON CONFLICT (scope, target, key) DO UPDATE SET digest = excluded.digest, reply = excluded.reply, expires = excluded.expires
  )
  INSERT INTO {schema}.durable_messages (scope, id, target, name, body, due, next_at)
  SELECT _scope, int4send(_scope) || int8send(_now) || int8send(number) || int4send(-1), target, name, body, coalesce(due, _now),
    coalesce(due, _now) FROM added;
END $$;

-- addition 6

CREATE FUNCTION {schema}.open_senders(OUT _sender text, OUT _xid bigint, OUT _is_prepared boolean) RETURNS SETOF record LANGUAGE sql AS $$
  SELECT virtualtransaction, min(transactionid::text::bigint) FILTER (WHERE mode = 'ExclusiveLock' AND granted), bool_or(pid IS NULL)
  FROM pg_catalog.pg_locks WHERE pid IS DISTINCT FROM pg_backend_pid() GROUP BY virtualtransaction
  HAVING bool_or(
    mode = 'RowExclusiveLock' AND relation = '{schema}.outside_messages'::regclass
    AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database()))
$$;

CREATE FUNCTION {schema}.choose_outside(
  _scope integer, _from bigint, _xids bigint[], _sender_floors bigint[], _count_max bigint, _bytes_target bigint, _surveyed_max bigint,
  INOUT _head bigint, INOUT _kinds bytea[], INOUT _floors bigint[], INOUT _lasts bigint[], OUT _numbers bigint[]
) LANGUAGE plpgsql STABLE AS $$
BEGIN
  -- A sender's rows become visible a moment before it gives up its lock.
  SELECT least(_from, min(u.floor)) INTO _from FROM unnest(_xids, _sender_floors) u (xid, floor) WHERE {schema}.has_ended(u.xid);
  WITH surveyed AS (
    SELECT kind, min(number) - 1 AS floor, max(number) AS last, count(*) AS count FROM (
      SELECT {schema}.kind_prefix(target) AS kind, number FROM {schema}.outside_messages
      WHERE scope = _scope AND number > _from AND number <= _head ORDER BY number LIMIT _surveyed_max
    ) page GROUP BY kind
  ), backlogs AS (
    SELECT kind, min(floor) AS floor, max(last) AS last
    FROM (SELECT kind, floor, last FROM surveyed UNION ALL SELECT * FROM unnest(_kinds, _floors, _lasts)) b GROUP BY kind
  )
  SELECT array_agg(kind), array_agg(floor), array_agg(last),
    coalesce((SELECT max(last) FROM surveyed HAVING sum(count) = _surveyed_max), _head)
  INTO _kinds, _floors, _lasts, _head FROM backlogs;
  _count_max := ceil(_count_max::numeric / cardinality(_kinds));
  _bytes_target := ceil(_bytes_target::numeric / cardinality(_kinds));
  WITH shares AS MATERIALIZED (
    SELECT u.kind, least(u.last, _head) AS last, s.numbers, s.floor FROM unnest(_kinds, _floors, _lasts) u (kind, floor, last), LATERAL (
      SELECT array_agg(number) AS numbers, max(number) AS floor FROM (
        SELECT number, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before FROM (
          SELECT number, octet_length(body) AS size FROM {schema}.outside_messages
          WHERE scope = _scope AND number > u.floor AND number <= least(u.last, _head) AND {schema}.kind_prefix(target) = u.kind
          ORDER BY number LIMIT _count_max
        ) page
      ) sized WHERE bytes_before < _bytes_target
    ) s
  )
  SELECT coalesce(array_agg(kind), '{}'), coalesce(array_agg(floor), '{}'), coalesce(array_agg(last), '{}'),
    ARRAY(SELECT unnest(numbers) FROM shares)
  INTO _kinds, _floors, _lasts, _numbers FROM shares WHERE floor < last;
END $$;

CREATE FUNCTION {schema}.move_by_kind(
  _store bigint, _version integer, _cluster bytea, _name bytea, _retention bigint, _count_max bigint, _bytes_target bigint,
  _surveyed_max bigint,
  OUT _repeats bigint, OUT _targets bytea[], OUT _specs bytea[], OUT _dues bigint[], OUT _other_targets bytea[], OUT _other_keys bytea[],
  OUT _now bigint,
  INOUT _head bigint, INOUT _senders text[], INOUT _sender_floors bigint[], INOUT _kinds bytea[], INOUT _floors bigint[],
  INOUT _lasts bigint[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _is_free boolean := pg_try_advisory_xact_lock(hashtextextended('haulout move {name}', coalesce(_scope, 0)));
  _last bigint;
  _from bigint;
  _xids bigint[];
  _numbers bigint[];
  _new bigint[];
BEGIN
  _now := {schema}.clock_micros();
  IF NOT _is_free THEN
    RETURN;
  END IF;
  _repeats := 0;
  -- The order of these three steps matters. Each number up to _last was drawn before the open senders are listed. So its row is visible
  -- to choose_outside, or belongs to one of them.
  _last := {schema}.last_outside_number();
  IF _last < _head OR _head = 0 THEN
    -- After a restore, the sequence may have gone back, or be behind the rows.
    _head := 0;
    _last := greatest(_last, (SELECT max(number) FROM {schema}.outside_messages WHERE scope = _scope));
  END IF;
  _from := _head;
  IF _last > _head OR cardinality(_senders) > 0 THEN
    WITH open AS MATERIALIZED (
      SELECT * FROM {schema}.open_senders()
    ), known AS (
      SELECT * FROM unnest(_senders, _sender_floors) u (sender, floor)
    ), ended AS (
      SELECT least(_head, min(floor)) AS floor FROM known WHERE sender NOT IN (SELECT _sender FROM open)
    )
    -- A new sender has drawn no number up to the head. But a transaction gets another name when it is prepared.
    SELECT coalesce(array_agg(o._sender), '{}'), array_agg(o._xid), (SELECT floor FROM ended),
      coalesce(array_agg(coalesce(k.floor, CASE WHEN o._is_prepared THEN (SELECT floor FROM ended) ELSE _head END)), '{}')
    INTO _senders, _xids, _from, _sender_floors FROM open o LEFT JOIN known k ON k.sender = o._sender;
  END IF;
  SELECT * INTO _head, _kinds, _floors, _lasts, _numbers FROM {schema}.choose_outside(
    _scope, _from, _xids, _sender_floors, _count_max, _bytes_target, _surveyed_max, _last, _kinds, _floors, _lasts);
  IF cardinality(_numbers) = 0 THEN
    RETURN;
  END IF;
  WITH taken AS (
    SELECT m.number, m.target, m.spec, m.name, coalesce(m.due, _now) AS due, m.key, m.digest,
      k.reply IS NULL AND (m.key IS NULL OR row_number() OVER w = 1) AS is_new,
      coalesce(k.reply, first_value(m.name) OVER w) AS first_name, coalesce(k.digest, first_value(m.digest) OVER w) AS first_digest
    FROM unnest(_numbers) u (number)
    CROSS JOIN LATERAL (SELECT * FROM {schema}.outside_messages WHERE scope = _scope AND number = u.number LIMIT 1) m
    LEFT JOIN LATERAL (
      SELECT digest, reply FROM {schema}.request_keys
      WHERE scope = _scope AND target = m.target AND key = 'm'::bytea || m.key AND expires - m.sent >= 0 LIMIT 1
    ) k ON true WINDOW w AS (PARTITION BY m.target, m.key, k.reply IS NULL ORDER BY m.number)
  )
  SELECT array_agg(number) FILTER (WHERE is_new), count(*) FILTER (WHERE NOT is_new), array_agg(target) FILTER (WHERE is_new),
    array_agg(spec) FILTER (WHERE is_new), array_agg(due) FILTER (WHERE is_new),
    array_agg(target) FILTER (WHERE is_other), array_agg(key) FILTER (WHERE is_other)
  INTO _new, _repeats, _targets, _specs, _dues, _other_targets, _other_keys FROM (
    SELECT *, NOT is_new AND (name <> first_name OR {schema}.digests_contradict(digest, first_digest)) AS is_other
    FROM taken ORDER BY number
  ) t;
  PERFORM {schema}.lock_wakes(_scope, _targets, _dues, _specs);
  WITH taken AS (
    DELETE FROM {schema}.outside_messages WHERE ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM {schema}.outside_messages WHERE scope = _scope AND number = u.number) FROM unnest(_numbers) u (number)))
    RETURNING *
  ), added AS MATERIALIZED (
    SELECT *, least(coalesce(deadline, sent + _retention), 253402300799000000) AS expires FROM taken WHERE number IN (SELECT unnest(_new))
  ), keys AS (
    INSERT INTO {schema}.request_keys SELECT _scope, target, 'm'::bytea || key, digest, name, expires FROM added WHERE key IS NOT NULL
    ON CONFLICT (scope, target, key) DO UPDATE SET digest = excluded.digest, reply = excluded.reply, expires = excluded.expires
  )
  INSERT INTO {schema}.durable_messages (scope, id, target, name, body, due, next_at)
  SELECT _scope, int4send(_scope) || int8send(_now) || int8send(number) || {schema}.key_tag(digest, expires), target, name, body,
    coalesce(due, _now), coalesce(due, _now) FROM added;
END $$;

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

-- addition 8

CREATE FUNCTION {schema}.move_many(
  _store bigint, _version integer, _cluster bytea, _name bytea, _retention bigint, _count_max bigint, _bytes_target bigint,
  _surveyed_max bigint, _receivers_max integer,
  OUT _count bigint, OUT _repeats bigint, OUT _targets bytea[], OUT _specs bytea[], OUT _dues bigint[], OUT _others_due bigint,
  OUT _other_targets bytea[], OUT _other_keys bytea[], OUT _conflicts_left_out bigint, OUT _now bigint,
  INOUT _head bigint, INOUT _senders text[], INOUT _sender_floors bigint[], INOUT _kinds bytea[], INOUT _floors bigint[],
  INOUT _lasts bigint[]
) LANGUAGE plpgsql {settings} SET work_mem = '16MB' AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _is_free boolean := pg_try_advisory_xact_lock(hashtextextended('haulout move {name}', coalesce(_scope, 0)));
  _last bigint;
  _from bigint;
  _xids bigint[];
  _numbers bigint[];
  _keys {schema}.request_keys[];
  _left_out integer;
BEGIN
  _now := {schema}.clock_micros();
  IF NOT _is_free THEN
    RETURN;
  END IF;
  _count := 0;
  _repeats := 0;
  -- The order of these three steps matters. Each number up to _last was drawn before the open senders are listed. So its row is visible
  -- to choose_outside, or belongs to one of them.
  _last := {schema}.last_outside_number();
  IF _last < _head OR _head = 0 THEN
    -- After a restore, the sequence may have gone back, or be behind the rows.
    _head := 0;
    _last := greatest(_last, (SELECT max(number) FROM {schema}.outside_messages WHERE scope = _scope));
  END IF;
  _from := _head;
  IF _last > _head OR cardinality(_senders) > 0 THEN
    WITH open AS MATERIALIZED (
      SELECT * FROM {schema}.open_senders()
    ), known AS (
      SELECT * FROM unnest(_senders, _sender_floors) u (sender, floor)
    ), ended AS (
      SELECT least(_head, min(floor)) AS floor FROM known WHERE sender NOT IN (SELECT _sender FROM open)
    )
    -- A new sender has drawn no number up to the head. But a transaction gets another name when it is prepared.
    SELECT coalesce(array_agg(o._sender), '{}'), array_agg(o._xid), (SELECT floor FROM ended),
      coalesce(array_agg(coalesce(k.floor, CASE WHEN o._is_prepared THEN (SELECT floor FROM ended) ELSE _head END)), '{}')
    INTO _senders, _xids, _from, _sender_floors FROM open o LEFT JOIN known k ON k.sender = o._sender;
  END IF;
  SELECT * INTO _head, _kinds, _floors, _lasts, _numbers FROM {schema}.choose_outside(
    _scope, _from, _xids, _sender_floors, _count_max, _bytes_target, _surveyed_max, _last, _kinds, _floors, _lasts);
  IF cardinality(_numbers) = 0 THEN
    RETURN;
  END IF;
  WITH taken AS (
    DELETE FROM {schema}.outside_messages WHERE ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM {schema}.outside_messages WHERE scope = _scope AND number = u.number) FROM unnest(_numbers) u (number)))
    RETURNING *
  ), repeats AS MATERIALIZED (
    SELECT number, target, key, name <> first_name OR {schema}.digests_contradict(digest, first_digest) AS is_other FROM (
      SELECT m.number, m.target, m.key, m.name, m.digest, k.reply IS NULL AND row_number() OVER w = 1 AS is_new,
        coalesce(k.reply, first_value(m.name) OVER w) AS first_name, coalesce(k.digest, first_value(m.digest) OVER w) AS first_digest
      FROM taken m LEFT JOIN LATERAL (
        SELECT digest, reply FROM {schema}.request_keys
        WHERE scope = _scope AND target = m.target AND key = 'm'::bytea || m.key AND expires - m.sent >= 0 LIMIT 1
      ) k ON true WHERE m.key IS NOT NULL WINDOW w AS (PARTITION BY m.target, m.key, k.reply IS NULL ORDER BY m.number)
    ) keyed WHERE NOT is_new
  ), added AS MATERIALIZED (
    -- In this order, the messages of a receiver share pages, so that its fetch and its acknowledgement touch few of them.
    SELECT number, target, spec, name, body, key, digest, coalesce(due, _now) AS due,
      least(coalesce(deadline, sent + _retention), 253402300799000000) AS expires
    FROM taken WHERE number NOT IN (SELECT number FROM repeats) ORDER BY target, number
  ), inserted AS (
    INSERT INTO {schema}.durable_messages (scope, id, target, name, body, due, next_at)
    SELECT _scope, int4send(_scope) || int8send(_now) || int8send(number) || {schema}.key_tag(digest, expires), target, name, body, due, due
    FROM added
  ), receivers AS (
    SELECT target, (array_agg(spec) FILTER (WHERE spec IS NOT NULL))[1] AS spec, min(due) AS due, count(*) AS count
    FROM added GROUP BY target ORDER BY max(number)
  ), conflicts AS (
    SELECT target, key FROM repeats WHERE is_other ORDER BY number LIMIT 100
  )
  SELECT coalesce(sum(count), 0), array_agg(target), array_agg(spec), array_agg(due), (SELECT count(*) FROM repeats),
    ARRAY(SELECT target FROM conflicts), ARRAY(SELECT key FROM conflicts),
    (SELECT count(*) FROM repeats WHERE is_other) - (SELECT count(*) FROM conflicts),
    ARRAY(SELECT (_scope, target, 'm'::bytea || key, digest, name, expires)::{schema}.request_keys FROM added WHERE key IS NOT NULL)
  INTO _count, _targets, _specs, _dues, _repeats, _other_targets, _other_keys, _conflicts_left_out, _keys FROM receivers;
  -- Nobody sees the new messages before the commit, so it suffices to lock the wake rows now. Until then, the receivers can commit. The
  -- keys must follow, because the delete of an actor's keys holds its wake row while it waits for their rows.
  PERFORM {schema}.lock_wakes(_scope, _targets, _dues, _specs);
  IF cardinality(_keys) > 0 THEN
    INSERT INTO {schema}.request_keys SELECT * FROM unnest(_keys)
    ON CONFLICT (scope, target, key) DO UPDATE SET digest = excluded.digest, reply = excluded.reply, expires = excluded.expires;
  END IF;
  -- The receivers of the latest messages stay in the result. Otherwise the backlog of one kind would take all places.
  _left_out := cardinality(_targets) - _receivers_max;
  IF _left_out > 0 THEN
    _others_due := (SELECT min(due) FROM unnest(_dues[:_left_out]) due);
    _targets := _targets[_left_out + 1:];
    _specs := _specs[_left_out + 1:];
    _dues := _dues[_left_out + 1:];
  END IF;
END $$;
