
-- Moves of messages from outside that share their work between kinds, and pass each dead row about once.
--
-- An index by kind can't be added, because that would wait for every open sender and stall all others meanwhile. So each node keeps a
-- cursor, and passes it with every move. It says where the messages with a number up to its head can be:
--
-- - in a backlog: the messages of one kind, above a floor and up to a last number, or
-- - in the transaction of a sender that was still open, above the floor of that sender.
--
-- A cursor stays true whatever other nodes move, and one that is all zero and empty is always true.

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

-- The same as KeyLink::tag.
CREATE FUNCTION {schema}.key_tag(_digest bigint, _expires bigint) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
  SELECT int4send(((((_digest >> 2) # _expires) & 1073741823) - 2147483648)::integer)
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

-- As claim_with_outside, but it looks for messages only above _head, and not at all if that is NULL. If it counts the overdue messages, it
-- also counts those that wait to be moved.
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

-- Returns the other transactions that may have drawn a number and are still open. A sender locks the table before it draws one, and
-- keeps that lock until its rows are visible. Its xid is NULL until it has written.
CREATE FUNCTION {schema}.open_senders(OUT _sender text, OUT _xid bigint, OUT _is_prepared boolean) RETURNS SETOF record LANGUAGE sql AS $$
  SELECT virtualtransaction, min(transactionid::text::bigint) FILTER (WHERE mode = 'ExclusiveLock' AND granted), bool_or(pid IS NULL)
  FROM pg_catalog.pg_locks WHERE pid IS DISTINCT FROM pg_backend_pid() GROUP BY virtualtransaction
  HAVING bool_or(
    mode = 'RowExclusiveLock' AND relation = '{schema}.outside_messages'::regclass
    AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database()))
$$;

-- Whether the transaction with this 32-bit id has ended, as seen by the calling statement.
CREATE FUNCTION {schema}.has_ended(_xid bigint) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT pg_visible_in_snapshot((top + ((_xid - top + 2147483648) & 4294967295) - 2147483648)::text::xid8, pg_current_snapshot())
  FROM (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint) s (top)
$$;

-- Returns the numbers of the next move, with the head and the backlogs that remain after it. It reads one snapshot, so that it never takes
-- a message without the earlier ones of its kind.
--
-- It surveys the messages above _from and up to _head, and from the floor of each open sender that has just ended.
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

-- As move_outside, from a cursor, which it returns for the next move. The id of each message has the tag of its key.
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

-- As send, but the message is dropped unless the actor has a saved state when it is due. This is a public interface.
--
-- It runs with the rights of its caller, who needs those on send. src/runtime/codec/bodies.rs describes the envelope.
CREATE FUNCTION {schema}.send_if_exists(
  scope text, kind text, actor text, request text, body jsonb DEFAULT '{}', key text DEFAULT NULL, due timestamptz DEFAULT NULL,
  cluster text DEFAULT NULL
) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM {schema}.send(scope, kind, actor, request, (repeat('[', 128) || '"e", ' || body::text || repeat(']', 128))::jsonb, key, due, cluster);
END $$;
