-- Moves of messages from outside that share their work between kinds, and pass each dead row about once.
--
-- An index by kind can't be added, because that would wait for every open sender and stall all others meanwhile. So each node keeps a
-- cursor, and passes it with every move. It says where the messages with a number up to its head can be:
--
-- - in a backlog: the messages of one kind, above a floor and up to a last number, or
-- - in the transaction of a sender that was still open, above the floor of that sender.
--
-- A cursor stays true whatever other nodes move, and one that is all zero and empty is always true.

-- addition 6

CREATE FUNCTION {schema}.kind_prefix(_target bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
  SELECT substr(_target, 1, position('/'::bytea IN _target))
$$;

-- The same as Digest::contradicts.
CREATE FUNCTION {schema}.digests_contradict(_one bigint, _other bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
  SELECT CASE
    WHEN _one & 3 = 3 AND _other & 3 = 3 THEN ((_one # _other) >> 24) & 1048575 = 0 AND (_one # _other) & 16777215 <> 0
    WHEN (_one & 3, _other & 3) IN ((0, 3), (3, 0)) THEN (_one # _other) >> 44 <> 0
    ELSE _one & 3 = _other & 3 AND _one <> _other
  END
$$;

-- Whether the transaction with this 32-bit id has ended, as seen by the calling statement.
CREATE FUNCTION {schema}.has_ended(_xid bigint) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT pg_visible_in_snapshot((top + ((_xid - top + 2147483648) & 4294967295) - 2147483648)::text::xid8, pg_current_snapshot())
  FROM (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint) s (top)
$$;

-- Returns the highest number that a sender of any scope has drawn. It runs with the rights of its owner, because a service has none on
-- the sequence.
CREATE FUNCTION {schema}.last_outside_number() RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT CASE WHEN is_called THEN last_value ELSE 0 END FROM {schema}.outside_messages_number_seq);
END $$;

-- Counts the first messages that wait, and returns the earliest time of sending and the lowest number among them. It runs with the rights
-- of its owner, so that a node needs none unless it has opted in.
CREATE FUNCTION {schema}.count_outside(_scope integer, _count_max bigint, OUT _count bigint, OUT _oldest bigint, OUT _lowest bigint)
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  SELECT count(*), min(sent), min(number) INTO _count, _oldest, _lowest FROM (
    SELECT sent, number FROM {schema}.outside_messages WHERE scope = _scope ORDER BY number LIMIT _count_max
  ) page;
END $$;

-- addition 8

-- Whether a message with a number above this one waits to be moved. It writes nothing, and does not see a sender before its commit.
CREATE FUNCTION {schema}.check_outside(
  _store bigint, _version integer, _cluster bytea, _name bytea, _after bigint, OUT _is_waiting boolean
) LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  _is_waiting := EXISTS (SELECT FROM {schema}.outside_messages WHERE scope = _scope AND number > _after);
END $$;

-- addition 9

-- Moves the next messages from outside to durable_messages, and drops those whose key is known. One node moves at a time, so messages keep
-- their order, and no two transactions add the same key. _count is NULL if another node is moving.
--
-- move_cursors.rs explains the cursor. The move surveys the messages above _from, and above the floor of each open sender that has ended.
-- It adds them to the backlogs of their kinds, and gives each backlog an equal share. It returns the remaining backlogs, the senders that
-- have ended, and in _reached the number at which the survey has met its limit, if it has. _last is the highest number drawn so far.
--
-- The answer must stay small, because the move keeps its locks until the answer is sent, even to a paused node. So it has at most
-- _receivers_max receivers, each with its earliest due time, and only the first conflicts. _others_due is the earliest due time of the
-- remaining receivers.
--
-- The sort of the messages by their receiver needs more memory than a move has bytes.
CREATE FUNCTION {schema}.move_next(
  _store bigint, _version integer, _cluster bytea, _name bytea, _retention bigint, _count_max bigint, _bytes_target bigint,
  _surveyed_max bigint, _receivers_max integer, _from bigint, _xids bigint[], _sender_floors bigint[],
  INOUT _last bigint, INOUT _kinds bytea[], INOUT _floors bigint[], INOUT _lasts bigint[], OUT _reached bigint, OUT _ended bigint[],
  OUT _count bigint, OUT _repeats bigint, OUT _targets bytea[], OUT _specs bytea[], OUT _dues bigint[], OUT _others_due bigint,
  OUT _other_targets bytea[], OUT _other_keys bytea[], OUT _conflicts_left_out bigint, OUT _now bigint
) LANGUAGE plpgsql {settings} SET work_mem = '16MB' AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _is_free boolean := pg_try_advisory_xact_lock(hashtextextended('haulout move {name}', coalesce(_scope, 0)));
  _last_before bigint := _last;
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
  _last := {schema}.last_outside_number();
  IF _last < _last_before THEN
    -- A restore has set the sequence back, so the cursor is wrong. The node calls again without it.
    RETURN;
  END IF;
  -- One statement has one snapshot. So it never takes a message without the earlier ones of its kind, and sees all messages of the senders
  -- that it finds ended.
  WITH ended AS MATERIALIZED (
    SELECT * FROM unnest(_xids, _sender_floors) u (xid, floor) WHERE {schema}.has_ended(u.xid)
  ), surveyed AS MATERIALIZED (
    SELECT kind, min(number) - 1 AS floor, max(number) AS last, count(*) AS count FROM (
      SELECT {schema}.kind_prefix(target) AS kind, number FROM {schema}.outside_messages
      WHERE scope = _scope AND number > (SELECT least(_from, min(floor)) FROM ended) ORDER BY number LIMIT _surveyed_max
    ) page GROUP BY kind
  ), reached AS MATERIALIZED (
    SELECT max(last) AS number FROM surveyed HAVING sum(count) = _surveyed_max
  ), backlogs AS MATERIALIZED (
    -- Beyond the survey, a backlog may lack messages that an ended sender has added.
    SELECT *, count(*) OVER () AS shares FROM (
      SELECT kind, min(floor) AS floor, least(max(last), (SELECT number FROM reached)) AS last
      FROM (SELECT kind, floor, last FROM surveyed UNION ALL SELECT * FROM unnest(_kinds, _floors, _lasts)) b GROUP BY kind
    ) merged WHERE floor < last
  ), shares AS MATERIALIZED (
    -- The next message of a rare kind may lie behind a huge backlog of another, so a share searches only a range of numbers.
    SELECT b.kind, b.last, s.numbers, CASE WHEN s.is_full THEN s.highest ELSE b.floor + _surveyed_max END AS floor
    FROM backlogs b, LATERAL (
      SELECT array_agg(number) FILTER (WHERE fits) AS numbers, max(number) FILTER (WHERE fits) AS highest,
        count(*) * b.shares >= _count_max OR bool_or(NOT fits) AS is_full
      FROM (
        SELECT number, (sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size) * b.shares < _bytes_target AS fits FROM (
          SELECT number, octet_length(body) AS size FROM {schema}.outside_messages
          WHERE scope = _scope AND number > b.floor AND number <= least(b.last, b.floor + _surveyed_max)
            AND {schema}.kind_prefix(target) = b.kind
          ORDER BY number LIMIT (_count_max + b.shares - 1) / b.shares
        ) page
      ) sized
    ) s
  )
  SELECT coalesce(array_agg(kind), '{}'), coalesce(array_agg(floor), '{}'), coalesce(array_agg(last), '{}'),
    ARRAY(SELECT unnest(numbers) FROM shares), (SELECT number FROM reached), ARRAY(SELECT xid FROM ended)
  INTO _kinds, _floors, _lasts, _numbers, _reached, _ended FROM shares WHERE floor < last;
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
