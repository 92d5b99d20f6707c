-- Commits. A verdict of 1 means that a commit is new, and 2 that it is repeated. An array named _of has the position of each row's commit.

-- addition 2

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

-- addition 4

-- Carries out commits that neither change nor fetch messages.
CREATE FUNCTION {schema}.commit_saves(
  _store bigint, _version integer, _cluster bytea, _name bytea,
  _ids bytea[], _tokens bigint[], _numbers bigint[], _confirmed bigint[], _keeps boolean[], _states bytea[], _kinds bytea[],
  OUT _now bigint, OUT _verdicts bigint[]
) LANGUAGE plpgsql {settings} AS $$
BEGIN
  _verdicts := {schema}.commit_states(
    {schema}.enter(_store, _version, _cluster, _name), _ids, _tokens, _numbers, _confirmed, _keeps, _states, _kinds, NULL, NULL);
  _now := {schema}.clock_micros();
END $$;

-- addition 2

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

-- addition 8

-- Carries out commits that change or fetch messages, and takes back the messages that runs give back. _touches says which commits read or
-- change their own messages. A fetch that says what it looks for tries fetch_ahead first.
--
-- The fetched messages are in the result only if they are small together. Otherwise read_left_out returns them, because a large result would
-- keep rows locked for as long as the client does not read it.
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

-- addition 7

-- Follows a commit function in its statement, with its time and its verdicts. An array named _of has the position of each row's commit.
--
-- It returns three numbers for each of the sent messages that is unfetched and the only one due for its receiver: its position, and the
-- token and the number of the receiver's slot. The commit has locked the receiver's wake row, so no other transaction changes that.
-- It also counts the attempt of a carried message that has failed, because no fetch has.
CREATE FUNCTION {schema}.carry_messages(
  _now bigint, _verdicts bigint[], _cluster bytea, _name bytea,
  _sent_of bigint[], _sent bytea[], _targets bytea[], _failed_of bigint[], _failed bytea[]
) RETURNS bigint[] LANGUAGE plpgsql STRICT {settings} SET enable_sort = off AS $$
DECLARE
  _scope integer := (SELECT id FROM {schema}.scopes WHERE cluster = _cluster AND name = _name);
BEGIN
  IF cardinality(_failed) > 0 THEN
    UPDATE {schema}.durable_messages SET attempts = 1 WHERE attempts = 0 AND ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM {schema}.durable_messages WHERE id = int4send(_scope) || u.id)
      FROM unnest(_failed_of, _failed) u (of, id) WHERE _verdicts[u.of] = 1));
  END IF;
  -- The search goes backwards, so that a backlog ends it before it comes to the dead rows.
  RETURN ARRAY(
    SELECT unnest((SELECT ARRAY[u.n, token, number] FROM {schema}.slots WHERE scope = _scope AND id = u.target))
    FROM unnest(_sent_of, _sent, _targets) WITH ORDINALITY u (of, id, target, n)
    WHERE _verdicts[u.of] = 1 AND ARRAY[true] = ARRAY(
      SELECT m.id = int4send(_scope) || u.id AND m.attempts = 0 FROM {schema}.durable_messages m
      WHERE m.scope = _scope AND m.target = u.target AND m.next_at >= 0 AND m.next_at <= _now ORDER BY m.next_at DESC LIMIT 2));
END $$;
