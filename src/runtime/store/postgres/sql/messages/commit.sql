
-- Commits. A verdict of 1 means that a commit is new, and 2 that it is repeated. An array named _of has the position of each row's commit.

-- Takes the next due messages of these children, except the held ones. Returns them, and for each child whether there are more. A NULL is
-- skipped.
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

-- Returns the messages that these fetches have taken, up to a count for each. It takes no lock.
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

-- Locks the slots of commits, and saves their states.
CREATE FUNCTION {schema}.commit_states(
  _scope integer, _ids bytea[], _tokens bigint[], _numbers bigint[], _confirmed bigint[], _keeps boolean[], _states bytea[], _kinds bytea[],
  _done_of bigint[], _done bytea[], OUT _verdicts bigint[]
) LANGUAGE plpgsql AS $$
DECLARE
  _locked tid[];
  _of bigint;
BEGIN
  SELECT array_agg(l.ctid), coalesce(array_agg(CASE WHEN l.number < u.number THEN 1 WHEN l.number = u.number THEN 2 ELSE coalesce((
    SELECT -1 FROM {schema}.slots WHERE scope = _scope AND id = u.id AND token = u.token AND number BETWEEN u.confirmed AND u.number
  ), -3) END), '{}') INTO _locked, _verdicts
  FROM unnest(_ids, _tokens, _numbers, _confirmed) u (id, token, number, confirmed) LEFT JOIN LATERAL (
    SELECT ctid, number FROM {schema}.slots
    WHERE scope = _scope AND id = u.id AND token = u.token AND number BETWEEN u.confirmed AND u.number FOR NO KEY UPDATE SKIP LOCKED
  ) l ON true;
  IF cardinality(_done) > 0 THEN
    FOREACH _of IN ARRAY ARRAY(
      SELECT u.of FROM unnest(_done_of, _done) u (of, id)
      WHERE _verdicts[u.of] = 1 AND (SELECT true FROM {schema}.durable_messages WHERE id = int4send(_scope) || u.id) IS NULL
    ) LOOP
      _verdicts[_of] := -3;
    END LOOP;
  END IF;
  UPDATE {schema}.slots t SET number = u.number, state = CASE WHEN u.keeps THEN t.state ELSE u.state END
  FROM unnest(_locked, _verdicts, _numbers, _keeps, _states) u (tid, verdict, number, keeps, state) WHERE u.verdict > 0 AND t.ctid = u.tid;
  IF cardinality(array_remove(_kinds, NULL)) > 0 THEN
    INSERT INTO {schema}.state_kinds AS k SELECT _scope, u.id, u.token, u.kind
    FROM unnest(_ids, _tokens, _kinds, _verdicts) u (id, token, kind, verdict) WHERE u.verdict > 0 AND u.kind IS NOT NULL
    ON CONFLICT (scope, id) DO UPDATE SET token = excluded.token, kind = excluded.kind
    WHERE k.token <> excluded.token OR k.kind <> excluded.kind;
  END IF;
END $$;

-- Acknowledges, cancels and fails the messages of new commits. A cancellation without a name is the deletion of the state.
CREATE FUNCTION {schema}.end_messages(
  _scope integer, _now bigint, _verdicts bigint[], _done_of bigint[], _done bytea[],
  _cancel_of bigint[], _cancel_targets bytea[], _cancel_names bytea[], _failed_of bigint[], _failed bytea[], _errors bytea[]
) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  _found tid[];
BEGIN
  IF cardinality(_done) > 0 THEN
    _found := ARRAY(
      SELECT (SELECT ctid FROM {schema}.durable_messages WHERE id = int4send(_scope) || u.id)
      FROM unnest(_done_of, _done) u (of, id) WHERE _verdicts[u.of] = 1);
    IF array_position(_found, NULL) IS NOT NULL THEN
      -- The node then calls again, and that commit is refused.
      RAISE 'an operator has just deleted an acknowledged message' USING ERRCODE = 'serialization_failure';
    END IF;
    DELETE FROM {schema}.durable_messages WHERE ctid = ANY (_found);
  END IF;
  IF cardinality(_cancel_of) > 0 THEN
    -- No UTF-8 has the byte 255.
    DELETE FROM {schema}.durable_messages WHERE ctid = ANY (ARRAY(
      SELECT m.ctid FROM unnest(_cancel_of, _cancel_targets, _cancel_names) u (of, target, name), LATERAL (
        SELECT ctid FROM {schema}.durable_messages
        WHERE scope = _scope AND target = u.target AND alarm BETWEEN coalesce(u.name, '') AND coalesce(u.name, decode('ff', 'hex')) OFFSET 0
      ) m WHERE _verdicts[u.of] = 1));
  END IF;
  IF array_position(_cancel_names, NULL) IS NOT NULL THEN
    PERFORM {schema}.delete_kinds(_scope, ARRAY(
      SELECT u.target FROM unnest(_cancel_of, _cancel_targets, _cancel_names) u (of, target, name)
      WHERE u.name IS NULL AND _verdicts[u.of] > 0));
  END IF;
  IF cardinality(_failed) > 0 THEN
    UPDATE {schema}.durable_messages t SET error = u.error, fetch_token = NULL, fetch_number = NULL,
      next_at = greatest(t.due, _now + {schema}.backoff_micros(t.attempts - 1, 3600))
    FROM unnest(_failed_of, _failed, _errors) u (of, id, error)
    WHERE _verdicts[u.of] = 1 AND t.ctid = (SELECT ctid FROM {schema}.durable_messages WHERE id = int4send(_scope) || u.id);
  END IF;
END $$;

-- Carries out commits. _touches says which of them read or change their own messages.
--
-- The first row has the results, and the others have the fetched messages if they are small together. Otherwise _unread has their number
-- for each commit, and read_fetched returns them: a large result would keep rows locked for as long as the client does not read it.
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
