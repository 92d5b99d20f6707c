-- Committing, reading and sweeping the rows of actors and the keys of calls.

-- addition 4

-- Returns a row if an actor has the mark without which its tables do not count.
CREATE FUNCTION {schema}.table_mark(_scope integer, _owner bytea) RETURNS SETOF boolean LANGUAGE sql STABLE AS $$
  SELECT true FROM {schema}.durable_messages WHERE scope = _scope AND target = _owner AND alarm = decode('fe', 'hex')
$$;

-- Drops the named tables of these actors, or with NULL all. The caller has locked their slots.
CREATE FUNCTION {schema}.drop_tables(_scope integer, _owners bytea[], _names text[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  UPDATE {schema}.actor_tables SET owner = NULL WHERE ctid = ANY (ARRAY(
    SELECT t.ctid FROM unnest(_owners, _names) u (owner, name), LATERAL (
      SELECT ctid FROM {schema}.actor_tables WHERE scope = _scope AND owner = u.owner AND (u.name IS NULL OR name = u.name) OFFSET 0
    ) t));
END $$;

-- Follows a commit function in its statement, with its time and its verdicts. An array named _of has the position of each row's commit,
-- and _row_tables that of each row's table. _labels has the names of the cluster and the scope.
CREATE FUNCTION {schema}.write_rows(
  _now bigint, _verdicts bigint[], _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _labels text[],
  _drop_of bigint[], _drop_names text[], _table_of bigint[], _table_names text[], _kinds text[], _actors text[],
  _row_tables bigint[], _keys bytea[], _json_keys text[], _values text[],
  _call_of bigint[], _call_keys bytea[], _digests bigint[], _replies bytea[], _retentions bigint[]
) RETURNS boolean LANGUAGE plpgsql STRICT {settings} AS $$
DECLARE
  _scope integer := (SELECT id FROM {schema}.scopes WHERE cluster = _cluster AND name = _name);
  _tables bigint[];
  _unmarked bigint[];
BEGIN
  IF cardinality(_drop_of) > 0 THEN
    PERFORM {schema}.drop_tables(_scope, array_agg(_ids[u.of]), array_agg(u.name))
    FROM unnest(_drop_of, _drop_names) u (of, name) WHERE _verdicts[u.of] = 1;
  END IF;
  WHILE cardinality(_table_of) > 0 LOOP
    -- The id of each table, 0 if its commit is not new, or NULL if it does not exist or does not count.
    _tables := ARRAY(
      SELECT CASE WHEN _verdicts[u.of] <> 1 THEN 0 ELSE (
        SELECT id FROM {schema}.actor_tables WHERE scope = _scope AND owner = _ids[u.of] AND name = u.name
          AND (SELECT * FROM {schema}.table_mark(_scope, _ids[u.of]))
      ) END FROM unnest(_table_of, _table_names) u (of, name));
    EXIT WHEN _unmarked IS NOT NULL OR array_position(_tables, NULL) IS NULL;
    _unmarked := ARRAY(
      SELECT DISTINCT u.of FROM unnest(_table_of, _tables) u (of, id)
      WHERE u.id IS NULL AND (SELECT * FROM {schema}.table_mark(_scope, _ids[u.of])) IS NULL);
    IF cardinality(_unmarked) > 0 THEN
      PERFORM {schema}.drop_tables(_scope, array_agg(_ids[n]), NULL) FROM unnest(_unmarked) n;
      INSERT INTO {schema}.durable_messages (scope, id, target, alarm, name, body, due, next_at)
      SELECT _scope, int4send(_scope) || int8send(_tokens[n]) || int8send(_numbers[n]) || int4send(-2), _ids[n], decode('fe', 'hex'),
        'haulout:tables', '', -2, -2 FROM unnest(_unmarked) n;
    END IF;
    INSERT INTO {schema}.actor_tables (scope, owner, name, cluster, scope_name, kind, actor)
    SELECT _scope, _ids[u.of], u.name, _labels[1], _labels[2], u.kind, u.actor
    FROM unnest(_table_of, _tables, _table_names, _kinds, _actors) u (of, id, name, kind, actor) WHERE u.id IS NULL;
  END LOOP;
  IF array_position(_values, NULL) IS NOT NULL THEN
    DELETE FROM {schema}.table_rows WHERE ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM {schema}.table_rows WHERE table_id = _tables[u.n] AND key = u.key)
      FROM unnest(_row_tables, _keys, _values) u (n, key, value) WHERE u.value IS NULL));
  END IF;
  IF cardinality(_keys) > 0 THEN
    INSERT INTO {schema}.table_rows SELECT _tables[u.n], u.key, _table_names[u.n], u.key_json, u.value
    FROM unnest(_row_tables, _keys, _json_keys, _values) u (n, key, key_json, value) WHERE u.value IS NOT NULL AND _tables[u.n] <> 0
    ON CONFLICT (table_id, key) DO UPDATE SET value = excluded.value;
  END IF;
  IF cardinality(_call_of) > 0 THEN
    INSERT INTO {schema}.request_keys SELECT _scope, _ids[u.of], u.key, u.digest, u.reply, least(_now + u.retention, 253402300799000000)
    FROM unnest(_call_of, _call_keys, _digests, _replies, _retentions) u (of, key, digest, reply, retention) WHERE _verdicts[u.of] = 1
    ON CONFLICT (scope, target, key) DO UPDATE SET digest = excluded.digest, reply = excluded.reply, expires = excluded.expires;
  END IF;
  RETURN true;
END $$;

-- addition 8

-- Follows a commit function in its statement, with its verdicts, and precedes write_rows. _range_of has the position of each range's commit.
CREATE FUNCTION {schema}.delete_row_ranges(
  _verdicts bigint[], _cluster bytea, _name bytea, _ids bytea[], _range_of bigint[], _table_names text[], _froms bytea[], _tos bytea[]
) RETURNS boolean LANGUAGE plpgsql STRICT {settings} AS $$
DECLARE
  _scope integer := (SELECT id FROM {schema}.scopes WHERE cluster = _cluster AND name = _name);
BEGIN
  FOR _n IN 1..cardinality(_range_of) LOOP
    CONTINUE WHEN _verdicts[_range_of[_n]] <> 1;
    DELETE FROM {schema}.table_rows WHERE key >= _froms[_n] AND key < _tos[_n] AND table_id = (
      SELECT id FROM {schema}.actor_tables WHERE scope = _scope AND owner = _ids[_range_of[_n]] AND name = _table_names[_n]);
  END LOOP;
  RETURN true;
END $$;

-- Returns a row for each read, all from one snapshot. A read without a table asks for the call whose key is in _froms. A read that has
-- false in _with_values returns only the keys of its rows, in ascending order.
--
-- A verdict of 1 means that the read is answered, -1 that the answer has no room for it, and -3 that its run is superseded.
CREATE FUNCTION {schema}.read_rows_or_keys(
  _store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _confirmed bigint[], _tables text[],
  _froms bytea[], _tos bytea[], _reversed boolean[], _counts bigint[], _with_values boolean[], _page_bytes bigint, _answer_bytes bigint
) RETURNS TABLE (_verdict bigint, _keys bytea[], _values text[], _digest bigint, _reply bytea) LANGUAGE plpgsql STABLE {settings}
SET enable_sort = off AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _now bigint := {schema}.clock_micros();
  _read record;
  _bytes bigint;
BEGIN
  FOR _read IN
    SELECT u.low, u.high, u.is_reversed, u.count, u.has_values, s.has_state, k.digest, k.reply,
      CASE WHEN u.name IS NOT NULL AND s.has_state THEN (
        SELECT id FROM {schema}.actor_tables WHERE scope = _scope AND owner = u.id AND name = u.name
          AND (SELECT * FROM {schema}.table_mark(_scope, u.id))
      ) END AS id
    FROM unnest(_ids, _tokens, _confirmed, _tables, _froms, _tos, _reversed, _counts, _with_values)
      u (id, token, confirmed, name, low, high, is_reversed, count, has_values)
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
    IF _verdict = 1 AND _read.id IS NOT NULL AND NOT _read.has_values THEN
      _keys := ARRAY(
        SELECT key FROM {schema}.table_rows WHERE table_id = _read.id AND key >= _read.low AND key < _read.high
        ORDER BY key LIMIT _read.count);
    ELSIF _verdict = 1 AND _read.id IS NOT NULL THEN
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

-- addition 4

-- Drops the next tables that no longer count, from where the last call has ended.
CREATE FUNCTION {schema}.drop_orphans(_scope integer, _count_max bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  _after record;
  _orphans tid[];
  _last_owner bytea;
  _last_name text;
BEGIN
  DELETE FROM {schema}.sweep_cursors WHERE scope = _scope RETURNING owner, name INTO _after;
  WITH page AS MATERIALIZED (
    SELECT ctid AS tid, owner, name FROM {schema}.actor_tables
    WHERE scope = _scope AND owner IS NOT NULL AND (owner, name) > (coalesce(_after.owner, ''), coalesce(_after.name, ''))
    ORDER BY owner, name LIMIT _count_max
  )
  SELECT ARRAY(
    SELECT tid FROM page p WHERE (SELECT * FROM {schema}.table_mark(_scope, p.owner)) IS NULL
      OR (SELECT state IS NOT NULL FROM {schema}.slots WHERE scope = _scope AND id = p.owner) IS NOT TRUE
  ), (SELECT owner FROM page OFFSET _count_max - 1), (SELECT name FROM page OFFSET _count_max - 1) INTO _orphans, _last_owner, _last_name;
  UPDATE {schema}.actor_tables SET owner = NULL
  WHERE ctid = ANY (ARRAY(SELECT ctid FROM {schema}.actor_tables WHERE ctid = ANY (_orphans) FOR UPDATE SKIP LOCKED));
  INSERT INTO {schema}.sweep_cursors SELECT _scope, _last_owner, _last_name WHERE _last_owner IS NOT NULL;
END $$;

-- One step of removing the rows of dropped tables and the expired keys. One node sweeps at a time, and it waits for no row.
CREATE FUNCTION {schema}.sweep(
  _store bigint, _version integer, _cluster bytea, _name bytea, _scans boolean, _count_max bigint, _margin bigint,
  OUT _has_more boolean, OUT _is_needed boolean
) LANGUAGE plpgsql {settings} SET enable_sort = off AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _dropped bigint[];
  _horizon bigint := {schema}.clock_micros();
  _count bigint;
BEGIN
  _has_more := false;
  _is_needed := {schema}.has_actor_data(_scope);
  IF NOT _is_needed OR NOT pg_try_advisory_xact_lock(hashtextextended('haulout sweep {name}', _scope)) THEN
    RETURN;
  END IF;
  IF _scans THEN
    PERFORM {schema}.drop_orphans(_scope, _count_max * 2);
  END IF;
  _dropped := ARRAY(SELECT id FROM {schema}.actor_tables WHERE scope = _scope AND owner IS NULL LIMIT _count_max);
  DELETE FROM {schema}.table_rows WHERE ctid = ANY (ARRAY(
    SELECT tid FROM (
      SELECT tid, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before FROM (
        SELECT r.* FROM unnest(_dropped) u (id),
        LATERAL (SELECT ctid AS tid, octet_length(value) AS size FROM {schema}.table_rows WHERE table_id = u.id OFFSET 0) r LIMIT _count_max
      ) page
    ) sized WHERE bytes_before < 33554432));
  DELETE FROM {schema}.actor_tables WHERE id = ANY (ARRAY(
    SELECT id FROM unnest(_dropped) u (id) WHERE (SELECT true FROM {schema}.table_rows WHERE table_id = u.id LIMIT 1) IS NULL));
  _horizon := least(_horizon, (SELECT sent FROM {schema}.outside_messages WHERE scope = _scope ORDER BY number LIMIT 1)) - _margin;
  DELETE FROM {schema}.request_keys WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM {schema}.request_keys WHERE scope = _scope AND expires >= 0 AND expires < _horizon
    ORDER BY expires LIMIT _count_max FOR UPDATE SKIP LOCKED));
  GET DIAGNOSTICS _count = ROW_COUNT;
  _has_more := cardinality(_dropped) > 0 OR _count = _count_max;
END $$;

-- addition 6

-- As sweep, but a message that waits to be moved keeps only the key that it repeats.
CREATE FUNCTION {schema}.sweep_sparing_repeats(
  _store bigint, _version integer, _cluster bytea, _name bytea, _scans boolean, _count_max bigint, _margin bigint,
  OUT _has_more boolean, OUT _is_needed boolean
) LANGUAGE plpgsql {settings} SET enable_sort = off AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _horizon bigint := {schema}.clock_micros() - _margin;
  _repeated tid[];
  _count bigint;
BEGIN
  -- With this margin it removes no key.
  SELECT * INTO _has_more, _is_needed FROM {schema}.sweep(_store, _version, _cluster, _name, _scans, _count_max, 253402300799000000);
  IF NOT _is_needed OR NOT pg_try_advisory_xact_lock(hashtextextended('haulout sweep {name}', _scope)) THEN
    RETURN;
  END IF;
  PERFORM FROM {schema}.request_keys WHERE scope = _scope AND expires >= 0 AND expires < _horizon ORDER BY expires LIMIT 1;
  IF NOT FOUND THEN
    RETURN;
  END IF;
  _repeated := ARRAY(
    SELECT k.ctid FROM {schema}.outside_messages m, LATERAL (
      SELECT ctid FROM {schema}.request_keys
      WHERE scope = _scope AND target = m.target AND key = 'm'::bytea || m.key AND expires - m.sent >= 0 LIMIT 1
    ) k WHERE m.scope = _scope AND m.key IS NOT NULL AND m.sent < _horizon);
  DELETE FROM {schema}.request_keys WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM {schema}.request_keys
    WHERE scope = _scope AND expires >= 0 AND expires < _horizon AND ctid NOT IN (SELECT unnest(_repeated))
    ORDER BY expires LIMIT _count_max FOR UPDATE SKIP LOCKED));
  GET DIAGNOSTICS _count = ROW_COUNT;
  _has_more := _has_more OR _count = _count_max;
END $$;
