-- Claims that pass over the backlog of some kinds, and deletes that wait for no wake row.

-- As claim_wakes, after a position. It passes over the rows of _groups, or with _is_inverted over all others. A group is a byte that says
-- whether the row was claimed before, and the beginning of its spec: the length of the kind, in one or two bytes, and the kind.
--
-- _end_at and _end_target are the position at which it has reached a limit, or NULL if it has seen all due rows.
CREATE FUNCTION {schema}.claim_wakes_from(
  _store bigint, _version integer, _cluster bytea, _name bytea, _count_max bigint, _bytes_target bigint, _overdue_after bigint,
  _overdue_max bigint, _from_at bigint, _from_target bytea, _groups bytea[], _is_inverted boolean, _scanned_max bigint,
  OUT _now bigint, OUT _next bigint, OUT _overdue bigint, OUT _oldest bigint,
  OUT _targets bytea[], OUT _times bigint[], OUT _claims bigint[], OUT _specs bytea[], OUT _end_at bigint, OUT _end_target bytea
) LANGUAGE plpgsql {settings} SET enable_sort = off AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _row record;
  _found tid[] := '{}';
  _locked tid[];
  _bytes bigint := 0;
BEGIN
  _now := {schema}.clock_micros();
  -- Counted first, so that no row is locked meanwhile.
  SELECT count(*), coalesce(min(due), _now) INTO _overdue, _oldest FROM (
    SELECT due FROM {schema}.durable_messages WHERE scope = _scope AND due >= 0 AND due <= _now - _overdue_after
    ORDER BY due LIMIT _overdue_max
  ) m;
  IF _count_max = 0 THEN
    _end_at := _from_at;
    _end_target := _from_target;
  END IF;
  FOR _row IN
    SELECT * FROM (
      SELECT *, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS n FROM (
        SELECT ctid AS tid, at, target, octet_length(target) + coalesce(octet_length(spec), 0) AS size,
          (set_byte(' ', 0, sign(claims)::integer) || coalesce(
            substr(spec, 1, CASE WHEN spec <> '' THEN get_byte(spec, 0) + 1 + get_byte(spec, 0) / 128 END), ''
          ) = ANY (_groups)) = _is_inverted AS is_taken
        FROM {schema}.wakes WHERE scope = _scope AND at >= 0 AND at <= _now AND (at, target) > (_from_at, _from_target)
        ORDER BY at, target LIMIT _scanned_max
      ) due
    ) numbered WHERE is_taken OR n = _scanned_max LIMIT _count_max
  LOOP
    IF _row.is_taken THEN
      _found := _found || _row.tid;
      _bytes := _bytes + _row.size;
    END IF;
    IF cardinality(_found) = _count_max OR _bytes >= _bytes_target OR _row.n = _scanned_max THEN
      _end_at := _row.at;
      _end_target := _row.target;
      EXIT;
    END IF;
  END LOOP;
  _locked := ARRAY(
    SELECT w.ctid FROM unnest(_found) u (tid),
    LATERAL (SELECT ctid FROM {schema}.wakes WHERE ctid = u.tid FOR NO KEY UPDATE SKIP LOCKED) w);
  WITH claimed AS (
    UPDATE {schema}.wakes t SET at = _now + {schema}.backoff_micros(t.claims, 30), claims = t.claims + 1
    FROM unnest(_locked) WITH ORDINALITY u (tid, n) WHERE t.ctid = u.tid RETURNING t.*, u.n
  )
  SELECT coalesce(array_agg(target), '{}'), coalesce(array_agg(at), '{}'), coalesce(array_agg(claims), '{}'),
    coalesce(array_agg(spec), '{}')
  INTO _targets, _times, _claims, _specs FROM (SELECT * FROM claimed ORDER BY n) c;
  IF cardinality(_targets) < cardinality(_found) THEN
    _next := _now;
  ELSE
    SELECT at INTO _next FROM {schema}.wakes WHERE scope = _scope AND at >= 0 AND at > _now ORDER BY at LIMIT 1;
  END IF;
END $$;

-- As erase_states_with_alarms. A child with alarms whose wake row is locked is busy, because all first loads would wait for the counter
-- meanwhile.
CREATE FUNCTION {schema}.erase_unless_busy(
  _store bigint, _version integer, _cluster bytea, _name bytea, _floor bigint, _ids bytea[], _tokens bigint[], OUT _verdicts bigint[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _free bigint[];
BEGIN
  PERFORM {schema}.lock_counter(_floor);
  _free := ARRAY(
    SELECT u.n FROM unnest(_ids) WITH ORDINALITY u (id, n) WHERE CASE
      WHEN (SELECT true FROM {schema}.durable_messages WHERE scope = _scope AND target = u.id AND alarm IS NOT NULL LIMIT 1) IS NULL
        OR (SELECT true FROM {schema}.wakes WHERE scope = _scope AND target = u.id) IS NULL THEN true
      ELSE (SELECT true FROM {schema}.wakes WHERE scope = _scope AND target = u.id FOR UPDATE SKIP LOCKED)
    END ORDER BY u.n);
  _verdicts := {schema}.erase_states_with_alarms(
    _store, _version, _cluster, _name, _floor, ARRAY(SELECT _ids[n] FROM unnest(_free) n), ARRAY(SELECT _tokens[n] FROM unnest(_free) n));
  _verdicts := ARRAY(SELECT coalesce(_verdicts[array_position(_free, n)], -1) FROM generate_series(1::bigint, cardinality(_ids)) n);
END $$;
