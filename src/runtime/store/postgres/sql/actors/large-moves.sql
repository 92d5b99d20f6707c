
-- Moves of thousands of messages from outside, and the check for new ones. moves-by-kind.sql explains the cursor.

-- Whether a message with a number above this one waits to be moved. It writes nothing, and does not see a sender before its commit.
CREATE FUNCTION {schema}.check_outside(
  _store bigint, _version integer, _cluster bytea, _name bytea, _after bigint, OUT _is_waiting boolean
) LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  _is_waiting := EXISTS (SELECT FROM {schema}.outside_messages WHERE scope = _scope AND number > _after);
END $$;

-- As move_by_kind, but it reads each message once, and locks the wake rows only at the end. It returns receivers instead of messages, each
-- with its earliest due time, and at most _receivers_max of them. _others_due is the earliest due time of the remaining receivers. It lists
-- only the first conflicts. The answer must stay small, because the move keeps its locks until the answer is sent, even to a paused node.
--
-- The sort of the messages by their receiver needs more memory than a move has bytes.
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
