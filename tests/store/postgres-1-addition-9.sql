SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
CREATE SCHEMA dumped_schema;
CREATE FUNCTION dumped_schema.accept_requests(_store bigint, _version integer, _cluster bytea, _name bytea, _kinds bytea[], _requests bytea[], _specs bytea[]) RETURNS void
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := coalesce("dumped_schema".enter(_store, _version, _cluster, _name), "dumped_schema".create_scope(_cluster, _name));
BEGIN
  -- In order, because all nodes do this at once.
  INSERT INTO "dumped_schema".accepted_requests AS a SELECT _name, u.kind, u.request, _cluster, _scope, u.spec
  FROM unnest(_kinds, _requests, _specs) u (kind, request, spec) ORDER BY u.kind, u.request
  ON CONFLICT (scope_name, kind, request, cluster) DO UPDATE SET spec = excluded.spec WHERE a.spec IS DISTINCT FROM excluded.spec;
  -- These only check the rights that moves need.
  DELETE FROM "dumped_schema".outside_messages WHERE scope = 0;
  INSERT INTO "dumped_schema".request_keys SELECT * FROM "dumped_schema".request_keys WHERE scope = 0;
END $$;
CREATE FUNCTION dumped_schema.acquire_locks(_scope integer, _session bigint, _floor bigint, _ids bytea[], _writers bigint[], _serials bigint[], OUT _verdicts bigint[], OUT _holders bigint[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  -- From here on, no other transaction can take a lock or a token.
  _last bigint := "dumped_schema".lock_counter(_floor);
BEGIN
  SELECT array_agg(CASE
    WHEN h.id IS NOT NULL THEN -4
    WHEN (SELECT o.yes FROM "dumped_schema".is_over(_scope, u.id, u.writer, u.serial) o) THEN -2
    WHEN s.token IS NULL THEN 0
    ELSE coalesce((SELECT 0 FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id FOR UPDATE SKIP LOCKED), -1)
  END ORDER BY u.n), array_agg(coalesce(h.id, 0) ORDER BY u.n)
  INTO _verdicts, _holders FROM unnest(_ids, _writers, _serials) WITH ORDINALITY u (id, writer, serial, n)
  LEFT JOIN LATERAL (SELECT token, session FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id LIMIT 1) s ON true
  LEFT JOIN LATERAL (SELECT id FROM "dumped_schema".sessions WHERE scope = _scope AND id = s.session AND id <> _session LIMIT 1) h ON true;
  _verdicts := "dumped_schema".give_tokens(_scope, _last, _ids, _verdicts, _session, NULL, NULL);
END $$;
CREATE FUNCTION dumped_schema.add_seen(_scope integer, _writers bigint[], _serials bigint[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  -- A single command usually extends its writer's last range.
  IF cardinality(_writers) = 1 AND _serials[1] > 0 THEN
    UPDATE "dumped_schema".seen SET high = _serials[1] WHERE high = _serials[1] - 1 AND ctid = (
      SELECT s.ctid FROM "dumped_schema".seen s WHERE s.scope = _scope AND s.writer = _writers[1] ORDER BY s.low DESC LIMIT 1);
    IF FOUND THEN
      RETURN;
    END IF;
  END IF;
  WITH added AS (
    SELECT writer, min(n) AS low, max(n) AS high FROM (
      SELECT writer, n, n::numeric - dense_rank() OVER (PARTITION BY writer ORDER BY n) AS island
      FROM unnest(_writers, _serials) u (writer, n)
    ) d GROUP BY writer, island
  ), pieces AS (
    SELECT writer, low, high, NULL::tid AS tid FROM added
    UNION
    SELECT a.writer, s.low, s.high, s.ctid FROM added a, LATERAL (
      (SELECT ctid, low, high FROM "dumped_schema".seen WHERE scope = _scope AND writer = a.writer AND low < a.low ORDER BY low DESC LIMIT 1)
      UNION ALL
      (SELECT ctid, low, high FROM "dumped_schema".seen
       WHERE scope = _scope AND writer = a.writer AND low BETWEEN a.low AND least(a.high, 9223372036854775806) + 1 OFFSET 0)
    ) s WHERE s.high::numeric + 1 >= a.low
  ), numbered AS (
    SELECT *, count(*) FILTER (WHERE reach IS NULL OR low > reach::numeric + 1) OVER (PARTITION BY writer ORDER BY low) AS island
    FROM (
      SELECT *, max(high) OVER (PARTITION BY writer ORDER BY low ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS reach FROM pieces
    ) p
  ), absorbed AS (
    DELETE FROM "dumped_schema".seen WHERE ctid = ANY (ARRAY(
      SELECT tid FROM (SELECT tid, low, min(low) OVER (PARTITION BY writer, island) AS start FROM numbered) n
      WHERE tid IS NOT NULL AND low > start))
  )
  INSERT INTO "dumped_schema".seen SELECT _scope, writer, min(low), max(high) FROM numbered GROUP BY writer, island
  ON CONFLICT (scope, writer, low) DO UPDATE SET high = excluded.high;
END $$;
CREATE FUNCTION dumped_schema.append_outside(_store bigint, _version integer, _cluster bytea, _name bytea, _needs_opt_in boolean, _kind bytea, _targets bytea[], _specs bytea[], _names bytea[], _bodies bytea[], _dues bigint[], _keys bytea[], _digests bigint[], _deadlines bigint[], _sent bigint[], OUT _now bigint, OUT _verdicts bigint[]) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  _now := "dumped_schema".clock_micros();
  IF NOT _needs_opt_in THEN
    _scope := coalesce(_scope, "dumped_schema".create_scope(_cluster, _name));
  ELSIF NOT EXISTS (SELECT FROM "dumped_schema".accepted_requests WHERE scope_name = _name AND kind = '' AND request = '' AND cluster = _cluster) THEN
    _verdicts := array_fill(-2::bigint, ARRAY[cardinality(_targets)]);
    RETURN;
  END IF;
  WITH judged AS MATERIALIZED (
    SELECT u.*, a.spec AS known_spec,
      CASE WHEN _kind <> '' AND a.scope IS NULL THEN -3 WHEN u.deadline < coalesce(u.sent, _now) THEN -1 ELSE 1 END AS verdict
    FROM unnest(_targets, _specs, _names, _bodies, _dues, _keys, _digests, _deadlines, _sent)
      u (target, spec, name, body, due, key, digest, deadline, sent)
    LEFT JOIN LATERAL (
      SELECT scope, spec FROM "dumped_schema".accepted_requests
      WHERE _kind <> '' AND scope_name = _name AND kind = _kind AND request = u.name AND cluster = _cluster LIMIT 1
    ) a ON true
  ), appended AS (
    INSERT INTO "dumped_schema".outside_messages (scope, target, spec, name, body, due, key, digest, deadline, sent)
    SELECT _scope, target, coalesce(known_spec, spec), name, body, due, key, digest, deadline, coalesce(sent, _now) FROM judged WHERE verdict = 1
  )
  SELECT ARRAY(SELECT verdict FROM judged) INTO _verdicts;
END $$;
CREATE FUNCTION dumped_schema.backoff_micros(_earlier bigint, _secs_max bigint) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT least(1::bigint << least(greatest(_earlier, 0), 20)::integer, _secs_max) * 1000000
$$;
CREATE FUNCTION dumped_schema.cancel_alarms(_scope integer, _targets bytea[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  _ids bytea[] := ARRAY(
    SELECT m.id FROM unnest(_targets) u (target),
    LATERAL (SELECT id FROM "dumped_schema".durable_messages WHERE scope = _scope AND target = u.target AND alarm IS NOT NULL OFFSET 0) m);
BEGIN
  IF cardinality(_ids) > 0 THEN
    PERFORM "dumped_schema".remove_messages(_scope, _ids);
  END IF;
END $$;
CREATE FUNCTION dumped_schema.carry_kinds(_scope integer, _ids bytea[], _previous bigint[], _verdicts bigint[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  UPDATE "dumped_schema".state_kinds t SET token = u.verdict FROM unnest(_ids, _previous, _verdicts) u (id, previous, verdict)
  WHERE u.verdict > u.previous AND (SELECT state IS NOT NULL FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id)
    AND t.ctid = (SELECT ctid FROM "dumped_schema".state_kinds WHERE scope = _scope AND id = u.id AND token = u.previous);
END $$;
CREATE FUNCTION dumped_schema.carry_messages(_now bigint, _verdicts bigint[], _cluster bytea, _name bytea, _sent_of bigint[], _sent bytea[], _targets bytea[], _failed_of bigint[], _failed bytea[]) RETURNS bigint[]
    LANGUAGE plpgsql STRICT
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    SET enable_sort TO 'off'
    AS $$
DECLARE
  _scope integer := (SELECT id FROM "dumped_schema".scopes WHERE cluster = _cluster AND name = _name);
BEGIN
  IF cardinality(_failed) > 0 THEN
    UPDATE "dumped_schema".durable_messages SET attempts = 1 WHERE attempts = 0 AND ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM "dumped_schema".durable_messages WHERE id = int4send(_scope) || u.id)
      FROM unnest(_failed_of, _failed) u (of, id) WHERE _verdicts[u.of] = 1));
  END IF;
  -- The search goes backwards, so that a backlog ends it before it comes to the dead rows.
  RETURN ARRAY(
    SELECT unnest((SELECT ARRAY[u.n, token, number] FROM "dumped_schema".slots WHERE scope = _scope AND id = u.target))
    FROM unnest(_sent_of, _sent, _targets) WITH ORDINALITY u (of, id, target, n)
    WHERE _verdicts[u.of] = 1 AND ARRAY[true] = ARRAY(
      SELECT m.id = int4send(_scope) || u.id AND m.attempts = 0 FROM "dumped_schema".durable_messages m
      WHERE m.scope = _scope AND m.target = u.target AND m.next_at >= 0 AND m.next_at <= _now ORDER BY m.next_at DESC LIMIT 2));
END $$;
CREATE FUNCTION dumped_schema.check_outside(_store bigint, _version integer, _cluster bytea, _name bytea, _after bigint, OUT _is_waiting boolean) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  _is_waiting := EXISTS (SELECT FROM "dumped_schema".outside_messages WHERE scope = _scope AND number > _after);
END $$;
CREATE FUNCTION dumped_schema.check_token(child_id bytea, token bigint) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
  _slot record;
  _idle interval := '10s';
  _idle_now interval := current_setting('idle_in_transaction_session_timeout');
BEGIN
  SELECT s.scope, s.session, s.loader INTO _slot FROM "dumped_schema".slots s
  WHERE s.id = child_id AND s.token = check_token.token FOR KEY SHARE;
  IF NOT FOUND THEN
    RAISE 'token % of child % is not current', token, quote_nullable(encode(child_id, 'escape'))
    USING ERRCODE = 'HL003', HINT = 'A newer run has started, or this one has ended. Roll back and return from the run.';
  END IF;
  -- A token that no load took comes from a grant.
  IF _slot.loader IS NULL THEN
    SELECT s.lease_ms * interval '1ms' INTO _idle FROM "dumped_schema".sessions s WHERE s.scope = _slot.scope AND s.id = _slot.session;
    IF NOT FOUND THEN
      RAISE 'token % of child % has lost its lock', token, quote_nullable(encode(child_id, 'escape'))
      USING ERRCODE = 'HL003', HINT = 'The lease has expired, or the run has ended. Roll back and return from the run.';
    END IF;
  END IF;
  -- A client that freezes now must not block the child's next run for ever.
  IF _idle_now = '0' OR _idle_now > _idle THEN
    PERFORM set_config('idle_in_transaction_session_timeout', (extract(epoch FROM _idle) * 1000)::bigint::text, true);
  END IF;
END $$;
CREATE FUNCTION dumped_schema.check_token(child_id text, token bigint) RETURNS void
    LANGUAGE sql
    AS $$
  SELECT "dumped_schema".check_token(pg_catalog.convert_to(child_id, 'UTF8'), token)
$$;
CREATE FUNCTION dumped_schema.choose_outside(_scope integer, _from bigint, _xids bigint[], _sender_floors bigint[], _count_max bigint, _bytes_target bigint, _surveyed_max bigint, INOUT _head bigint, INOUT _kinds bytea[], INOUT _floors bigint[], INOUT _lasts bigint[], OUT _numbers bigint[]) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  -- A sender's rows become visible a moment before it gives up its lock.
  SELECT least(_from, min(u.floor)) INTO _from FROM unnest(_xids, _sender_floors) u (xid, floor) WHERE "dumped_schema".has_ended(u.xid);
  WITH surveyed AS (
    SELECT kind, min(number) - 1 AS floor, max(number) AS last, count(*) AS count FROM (
      SELECT "dumped_schema".kind_prefix(target) AS kind, number FROM "dumped_schema".outside_messages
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
          SELECT number, octet_length(body) AS size FROM "dumped_schema".outside_messages
          WHERE scope = _scope AND number > u.floor AND number <= least(u.last, _head) AND "dumped_schema".kind_prefix(target) = u.kind
          ORDER BY number LIMIT _count_max
        ) page
      ) sized WHERE bytes_before < _bytes_target
    ) s
  )
  SELECT coalesce(array_agg(kind), '{}'), coalesce(array_agg(floor), '{}'), coalesce(array_agg(last), '{}'),
    ARRAY(SELECT unnest(numbers) FROM shares)
  INTO _kinds, _floors, _lasts, _numbers FROM shares WHERE floor < last;
END $$;
CREATE FUNCTION dumped_schema.claim_wakes(_store bigint, _version integer, _cluster bytea, _name bytea, _count_max bigint, _bytes_target bigint, _overdue_after bigint, _overdue_max bigint, OUT _now bigint, OUT _next bigint, OUT _overdue bigint, OUT _oldest bigint, OUT _targets bytea[], OUT _times bigint[], OUT _claims bigint[], OUT _specs bytea[]) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    SET enable_sort TO 'off'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _locked tid[];
BEGIN
  _now := "dumped_schema".clock_micros();
  -- Counted first, so that no row is locked meanwhile.
  SELECT count(*), coalesce(min(due), _now) INTO _overdue, _oldest FROM (
    SELECT due FROM "dumped_schema".durable_messages WHERE scope = _scope AND due >= 0 AND due <= _now - _overdue_after
    ORDER BY due LIMIT _overdue_max
  ) m;
  _locked := ARRAY(
    SELECT tid FROM (
      SELECT tid, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before FROM (
        SELECT ctid AS tid, octet_length(target) + coalesce(octet_length(spec), 0) AS size FROM "dumped_schema".wakes
        WHERE scope = _scope AND at >= 0 AND at <= _now ORDER BY at, target LIMIT _count_max FOR NO KEY UPDATE SKIP LOCKED
      ) l
    ) s WHERE bytes_before < _bytes_target);
  WITH claimed AS (
    UPDATE "dumped_schema".wakes t SET at = _now + "dumped_schema".backoff_micros(t.claims, 30), claims = t.claims + 1
    FROM unnest(_locked) WITH ORDINALITY u (tid, n) WHERE t.ctid = u.tid RETURNING t.*, u.n
  )
  SELECT coalesce(array_agg(target), '{}'), coalesce(array_agg(at), '{}'), coalesce(array_agg(claims), '{}'),
    coalesce(array_agg(spec), '{}')
  INTO _targets, _times, _claims, _specs FROM (SELECT * FROM claimed ORDER BY n) c;
  SELECT at INTO _next FROM "dumped_schema".wakes WHERE scope = _scope AND at >= 0 ORDER BY at LIMIT 1;
END $$;
CREATE FUNCTION dumped_schema.claim_wakes_from(_store bigint, _version integer, _cluster bytea, _name bytea, _count_max bigint, _bytes_target bigint, _overdue_after bigint, _overdue_max bigint, _from_at bigint, _from_target bytea, _groups bytea[], _is_inverted boolean, _scanned_max bigint, OUT _now bigint, OUT _next bigint, OUT _overdue bigint, OUT _oldest bigint, OUT _targets bytea[], OUT _times bigint[], OUT _claims bigint[], OUT _specs bytea[], OUT _end_at bigint, OUT _end_target bytea) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    SET enable_sort TO 'off'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _row record;
  _found tid[] := '{}';
  _locked tid[];
  _bytes bigint := 0;
BEGIN
  _now := "dumped_schema".clock_micros();
  -- Counted first, so that no row is locked meanwhile.
  SELECT count(*), coalesce(min(due), _now) INTO _overdue, _oldest FROM (
    SELECT due FROM "dumped_schema".durable_messages WHERE scope = _scope AND due >= 0 AND due <= _now - _overdue_after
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
        FROM "dumped_schema".wakes WHERE scope = _scope AND at >= 0 AND at <= _now AND (at, target) > (_from_at, _from_target)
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
    LATERAL (SELECT ctid FROM "dumped_schema".wakes WHERE ctid = u.tid FOR NO KEY UPDATE SKIP LOCKED) w);
  WITH claimed AS (
    UPDATE "dumped_schema".wakes t SET at = _now + "dumped_schema".backoff_micros(t.claims, 30), claims = t.claims + 1
    FROM unnest(_locked) WITH ORDINALITY u (tid, n) WHERE t.ctid = u.tid RETURNING t.*, u.n
  )
  SELECT coalesce(array_agg(target), '{}'), coalesce(array_agg(at), '{}'), coalesce(array_agg(claims), '{}'),
    coalesce(array_agg(spec), '{}')
  INTO _targets, _times, _claims, _specs FROM (SELECT * FROM claimed ORDER BY n) c;
  IF cardinality(_targets) < cardinality(_found) THEN
    _next := _now;
  ELSE
    SELECT at INTO _next FROM "dumped_schema".wakes WHERE scope = _scope AND at >= 0 AND at > _now ORDER BY at LIMIT 1;
  END IF;
END $$;
CREATE FUNCTION dumped_schema.claim_with_cursor(_store bigint, _version integer, _cluster bytea, _name bytea, _count_max bigint, _bytes_target bigint, _overdue_after bigint, _overdue_max bigint, _from_at bigint, _from_target bytea, _groups bytea[], _is_inverted boolean, _scanned_max bigint, _head bigint, OUT _now bigint, OUT _next bigint, OUT _overdue bigint, OUT _oldest bigint, OUT _targets bytea[], OUT _times bigint[], OUT _claims bigint[], OUT _specs bytea[], OUT _end_at bigint, OUT _end_target bytea, OUT _is_open boolean, OUT _has_outside boolean, OUT _unmoved bigint, OUT _oldest_unmoved bigint, OUT _lowest_unmoved bigint) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  IF _head IS NOT NULL THEN
    SELECT true INTO _is_open FROM "dumped_schema".accepted_requests WHERE scope_name = _name AND kind = '' AND request = '' AND cluster = _cluster;
    -- Only a move advances the head. Without one, each poll would pass all that other nodes have moved since.
    IF "dumped_schema".last_outside_number() NOT BETWEEN _head AND _head + 1000 THEN
      _has_outside := true;
    ELSE
      SELECT true INTO _has_outside FROM "dumped_schema".outside_messages WHERE scope = _scope AND number > _head LIMIT 1;
    END IF;
  END IF;
  IF _overdue_max > 0 THEN
    SELECT * INTO _unmoved, _oldest_unmoved, _lowest_unmoved FROM "dumped_schema".count_outside(_scope, _overdue_max);
  END IF;
  SELECT * INTO _now, _next, _overdue, _oldest, _targets, _times, _claims, _specs, _end_at, _end_target FROM "dumped_schema".claim_wakes_from(
    _store, _version, _cluster, _name, _count_max, _bytes_target, _overdue_after, _overdue_max, _from_at, _from_target, _groups,
    _is_inverted, _scanned_max);
END $$;
CREATE FUNCTION dumped_schema.claim_with_outside(_store bigint, _version integer, _cluster bytea, _name bytea, _count_max bigint, _bytes_target bigint, _overdue_after bigint, _overdue_max bigint, _from_at bigint, _from_target bytea, _groups bytea[], _is_inverted boolean, _scanned_max bigint, OUT _now bigint, OUT _next bigint, OUT _overdue bigint, OUT _oldest bigint, OUT _targets bytea[], OUT _times bigint[], OUT _claims bigint[], OUT _specs bytea[], OUT _end_at bigint, OUT _end_target bytea, OUT _is_open boolean, OUT _has_outside boolean) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
BEGIN
  SELECT true, (SELECT true FROM "dumped_schema".outside_messages m WHERE m.scope = a.scope LIMIT 1) INTO _is_open, _has_outside
  FROM "dumped_schema".accepted_requests a WHERE scope_name = _name AND kind = '' AND request = '' AND cluster = _cluster;
  SELECT * INTO _now, _next, _overdue, _oldest, _targets, _times, _claims, _specs, _end_at, _end_target FROM "dumped_schema".claim_wakes_from(
    _store, _version, _cluster, _name, _count_max, _bytes_target, _overdue_after, _overdue_max, _from_at, _from_target, _groups,
    _is_inverted, _scanned_max);
END $$;
CREATE FUNCTION dumped_schema.clock_micros() RETURNS bigint
    LANGUAGE sql
    AS $$
  SELECT (date_part('epoch', clock_timestamp()) * 1000000)::bigint
$$;
CREATE FUNCTION dumped_schema.close_session(_store bigint, _version integer, _cluster bytea, _name bytea, _session bigint) RETURNS void
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  DELETE FROM "dumped_schema".sessions WHERE scope = _scope AND id = _session;
END $$;
CREATE FUNCTION dumped_schema.commit_and_fetch(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _confirmed bigint[], _keeps boolean[], _states bytea[], _kinds bytea[], _touches boolean[], _fetches boolean[], _own_specs bytea[], _held bytea[], _count_max bigint, _bytes_target bigint, _done_of bigint[], _done bytea[], _cancel_of bigint[], _cancel_targets bytea[], _cancel_names bytea[], _failed_of bigint[], _failed bytea[], _errors bytea[], _sent_of bigint[], _sent bytea[], _targets bytea[], _alarms bytea[], _names bytea[], _bodies bytea[], _dues bigint[], _specs bytea[], _cursors bigint[], _returned_of bigint[], _returned bytea[], _for_alarms boolean[], _from_times bigint[], _from_ids bytea[], _passed_max bigint, _uncounted_after bigint[]) RETURNS TABLE(m_scope integer, m_id bytea, m_target bytea, m_alarm bytea, m_name bytea, m_body bytea, m_due bigint, m_next_at bigint, m_attempts bigint, m_error bytea, m_fetch_token bigint, m_fetch_number bigint, _now bigint, _verdicts bigint[], _times bigint[], _has_due boolean[], _with_more bigint[], _unread bigint[], _knocks bigint[], _next_cursors bigint[], _next_times bigint[], _next_ids bytea[], _with_found bigint[], _uncounted bigint[])
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _own bytea[];
  _fetching bytea[];
  _tids tid[];
  _done_tids tid[];
  _missing_of bigint[];
  _missing bytea[];
  _are_deleted boolean;
  _counts bigint[];
  _rows "dumped_schema".durable_messages[];
  _found "dumped_schema".durable_messages[];
BEGIN
  -- Each acknowledged message is looked up once, and commit_states checks only the missing ones.
  IF cardinality(_done) > 0 THEN
    SELECT array_agg(tid), array_agg(of) FILTER (WHERE tid IS NULL), array_agg(id) FILTER (WHERE tid IS NULL)
    INTO _done_tids, _missing_of, _missing FROM (
      SELECT u.*, (SELECT ctid FROM "dumped_schema".durable_messages WHERE id = int4send(_scope) || u.id) AS tid
      FROM unnest(_done_of, _done) u (of, id) OFFSET 0
    ) acknowledged;
  END IF;
  _verdicts := "dumped_schema".commit_states(_scope, _ids, _tokens, _numbers, _confirmed, _keeps, _states, _kinds, _missing_of, _missing);
  _now := "dumped_schema".clock_micros();
  IF true = ANY (_touches) THEN
    SELECT array_agg(CASE WHEN u.verdict = 1 AND u.touches THEN u.id END), array_agg(CASE WHEN u.verdict = 1 AND u.fetches THEN u.id END)
    INTO _own, _fetching FROM unnest(_ids, _verdicts, _touches, _fetches) u (id, verdict, touches, fetches);
  END IF;
  IF _own IS NOT NULL OR cardinality(_sent) > 0 THEN
    PERFORM "dumped_schema".lock_wakes(
      _scope, array_agg(u.target) || array_remove(_own, NULL), array_agg(coalesce(u.due, _now)), array_agg(u.spec))
    FROM unnest(_sent_of, _targets, _dues, _specs) u (of, target, due, spec) WHERE _verdicts[u.of] = 1 AND u.target <> _ids[u.of];
    -- A message whose sender held one of those locks is due now.
    _now := greatest(_now, "dumped_schema".clock_micros());
  END IF;
  IF cardinality(_done) > 0 THEN
    -- No lock has protected the rows since their lookup, so the ids are compared too. IS TRUE keeps the planner from joining by them.
    WITH acknowledged AS MATERIALIZED (
      SELECT u.tid, int4send(_scope) || u.id AS id FROM unnest(_done_of, _done, _done_tids) u (of, id, tid) WHERE _verdicts[u.of] = 1
    ), deleted AS (
      DELETE FROM "dumped_schema".durable_messages
      WHERE ctid = ANY (ARRAY(SELECT tid FROM acknowledged)) AND (id IN (SELECT id FROM acknowledged)) IS TRUE RETURNING true
    )
    SELECT count(*) = (SELECT count(*) FROM deleted) INTO _are_deleted FROM acknowledged;
    IF NOT _are_deleted THEN
      -- The node then calls again. That commit finds the message, or is refused.
      RAISE 'an operator has just changed or deleted an acknowledged message' USING ERRCODE = 'serialization_failure';
    END IF;
  END IF;
  IF cardinality(_cancel_of) + cardinality(_failed) > 0 THEN
    PERFORM "dumped_schema".end_messages(
      _scope, _now, _verdicts, '{}', '{}', _cancel_of, _cancel_targets, _cancel_names, _failed_of, _failed, _errors);
  END IF;
  IF cardinality(_returned) > 0 THEN
    -- A message that an earlier attempt has left without a result is still fetched alone.
    UPDATE "dumped_schema".durable_messages t SET next_at = t.due, attempts = greatest(t.attempts - 1, 0),
      fetch_token = CASE WHEN t.attempts > 1 AND t.error IS NULL THEN t.fetch_token END,
      fetch_number = CASE WHEN t.attempts > 1 AND t.error IS NULL THEN t.fetch_number END
    FROM unnest(_returned_of, _returned) u (of, id) WHERE _verdicts[u.of] = 1
      AND t.ctid = (SELECT ctid FROM "dumped_schema".durable_messages WHERE id = int4send(_scope) || u.id AND fetch_token = _tokens[u.of]);
  END IF;
  IF cardinality(_sent) > 0 THEN
    INSERT INTO "dumped_schema".durable_messages (scope, id, target, alarm, name, body, due, next_at)
    SELECT _scope, int4send(_scope) || u.id, u.target, u.alarm, u.name, u.body, coalesce(u.due, _now), coalesce(u.due, _now)
    FROM unnest(_sent_of, _sent, _targets, _alarms, _names, _bodies, _dues) u (of, id, target, alarm, name, body, due)
    WHERE _verdicts[u.of] = 1;
  END IF;
  IF _own IS NOT NULL THEN
    -- Whatever puts a message behind a cursor lowers the wake time, and only a claim raises that again.
    SELECT array_agg(w.ctid ORDER BY u.n), array_agg(w.at ORDER BY u.n),
      array_agg(least(u.cursor, _now, CASE WHEN w.claims > 0 THEN 0 ELSE w.at END) ORDER BY u.n)
    INTO _tids, _times, _cursors FROM unnest(_own, _cursors) WITH ORDINALITY u (target, cursor, n)
    LEFT JOIN LATERAL (SELECT ctid, at, claims FROM "dumped_schema".wakes WHERE scope = _scope AND target = u.target LIMIT 1) w ON true;
    IF cardinality(array_remove(_for_alarms, NULL)) > 0 THEN
      SELECT * INTO _found, _with_found, _next_times, _next_ids FROM "dumped_schema".fetch_ahead(
        _scope, _now, _fetching, _for_alarms, _from_times, _from_ids, _times, _cursors, _tokens, _numbers, _held, _count_max, _bytes_target,
        _passed_max);
      _fetching := ARRAY(
        SELECT CASE WHEN u.n <> ALL (_with_found) THEN u.target END FROM unnest(_fetching) WITH ORDINALITY u (target, n) ORDER BY u.n);
    END IF;
    IF true = ANY (_fetches) THEN
      SELECT * INTO _rows, _counts, _uncounted, _with_more FROM "dumped_schema".fetch_due(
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
    FROM "dumped_schema".renew_wakes(_scope, _now, _own, _tids, _times, _fetches, _own_specs, _cursors);
  END IF;
  RETURN NEXT;
  IF cardinality(_rows) > 0 THEN
    RETURN QUERY SELECT m.*, NULL::bigint, NULL::bigint[], NULL::bigint[], NULL::boolean[], NULL::bigint[], NULL::bigint[],
      NULL::bigint[], NULL::bigint[], NULL::bigint[], NULL::bytea[], NULL::bigint[], NULL::bigint[]
    FROM unnest(_rows) m;
  END IF;
END $$;
CREATE FUNCTION dumped_schema.commit_from(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _confirmed bigint[], _keeps boolean[], _states bytea[], _kinds bytea[], _touches boolean[], _fetches boolean[], _own_specs bytea[], _held bytea[], _count_max bigint, _bytes_target bigint, _done_of bigint[], _done bytea[], _cancel_of bigint[], _cancel_targets bytea[], _cancel_names bytea[], _failed_of bigint[], _failed bytea[], _errors bytea[], _sent_of bigint[], _sent bytea[], _targets bytea[], _alarms bytea[], _names bytea[], _bodies bytea[], _dues bigint[], _specs bytea[], _cursors bigint[], _returned_of bigint[], _returned bytea[]) RETURNS TABLE(m_scope integer, m_id bytea, m_target bytea, m_alarm bytea, m_name bytea, m_body bytea, m_due bigint, m_next_at bigint, m_attempts bigint, m_error bytea, m_fetch_token bigint, m_fetch_number bigint, _now bigint, _verdicts bigint[], _times bigint[], _has_due boolean[], _with_more bigint[], _unread bigint[], _knocks bigint[], _next_cursors bigint[])
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _own bytea[];
  _fetching bytea[];
  _tids tid[];
  _rows "dumped_schema".durable_messages[];
BEGIN
  _verdicts := "dumped_schema".commit_states(_scope, _ids, _tokens, _numbers, _confirmed, _keeps, _states, _kinds, _done_of, _done);
  _now := "dumped_schema".clock_micros();
  IF true = ANY (_touches) THEN
    SELECT array_agg(CASE WHEN u.verdict = 1 AND u.touches THEN u.id END), array_agg(CASE WHEN u.verdict = 1 AND u.fetches THEN u.id END)
    INTO _own, _fetching FROM unnest(_ids, _verdicts, _touches, _fetches) u (id, verdict, touches, fetches);
  END IF;
  IF _own IS NOT NULL OR cardinality(_sent) > 0 THEN
    PERFORM "dumped_schema".lock_wakes(
      _scope, array_agg(u.target) || array_remove(_own, NULL), array_agg(coalesce(u.due, _now)), array_agg(u.spec))
    FROM unnest(_sent_of, _targets, _dues, _specs) u (of, target, due, spec) WHERE _verdicts[u.of] = 1 AND u.target <> _ids[u.of];
    -- A message whose sender held one of those locks is due now.
    _now := greatest(_now, "dumped_schema".clock_micros());
  END IF;
  IF cardinality(_done) + cardinality(_cancel_of) + cardinality(_failed) > 0 THEN
    PERFORM "dumped_schema".end_messages(
      _scope, _now, _verdicts, _done_of, _done, _cancel_of, _cancel_targets, _cancel_names, _failed_of, _failed, _errors);
  END IF;
  IF cardinality(_returned) > 0 THEN
    -- A message that an earlier attempt has left without a result is still fetched alone.
    UPDATE "dumped_schema".durable_messages t SET next_at = t.due, attempts = greatest(t.attempts - 1, 0),
      fetch_token = CASE WHEN t.attempts > 1 AND t.error IS NULL THEN t.fetch_token END,
      fetch_number = CASE WHEN t.attempts > 1 AND t.error IS NULL THEN t.fetch_number END
    FROM unnest(_returned_of, _returned) u (of, id) WHERE _verdicts[u.of] = 1
      AND t.ctid = (SELECT ctid FROM "dumped_schema".durable_messages WHERE id = int4send(_scope) || u.id AND fetch_token = _tokens[u.of]);
  END IF;
  IF cardinality(_sent) > 0 THEN
    INSERT INTO "dumped_schema".durable_messages (scope, id, target, alarm, name, body, due, next_at)
    SELECT _scope, int4send(_scope) || u.id, u.target, u.alarm, u.name, u.body, coalesce(u.due, _now), coalesce(u.due, _now)
    FROM unnest(_sent_of, _sent, _targets, _alarms, _names, _bodies, _dues) u (of, id, target, alarm, name, body, due)
    WHERE _verdicts[u.of] = 1;
  END IF;
  IF _own IS NOT NULL THEN
    -- Whatever puts a message behind a cursor lowers the wake time, and only a claim raises that again.
    SELECT array_agg(w.ctid ORDER BY u.n), array_agg(w.at ORDER BY u.n),
      array_agg(least(u.cursor, _now, CASE WHEN w.claims > 0 THEN 0 ELSE w.at END) ORDER BY u.n)
    INTO _tids, _times, _cursors FROM unnest(_own, _cursors) WITH ORDINALITY u (target, cursor, n)
    LEFT JOIN LATERAL (SELECT ctid, at, claims FROM "dumped_schema".wakes WHERE scope = _scope AND target = u.target LIMIT 1) w ON true;
    IF true = ANY (_fetches) THEN
      SELECT * INTO _rows, _with_more
      FROM "dumped_schema".fetch_from(_scope, _now, _fetching, _cursors, _tokens, _numbers, _held, _count_max, _bytes_target);
    END IF;
    SELECT * INTO _next_cursors, _times, _has_due, _knocks
    FROM "dumped_schema".renew_wakes(_scope, _now, _own, _tids, _times, _fetches, _own_specs, _cursors);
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
CREATE FUNCTION dumped_schema.commit_looking_ahead(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _confirmed bigint[], _keeps boolean[], _states bytea[], _kinds bytea[], _touches boolean[], _fetches boolean[], _own_specs bytea[], _held bytea[], _count_max bigint, _bytes_target bigint, _done_of bigint[], _done bytea[], _cancel_of bigint[], _cancel_targets bytea[], _cancel_names bytea[], _failed_of bigint[], _failed bytea[], _errors bytea[], _sent_of bigint[], _sent bytea[], _targets bytea[], _alarms bytea[], _names bytea[], _bodies bytea[], _dues bigint[], _specs bytea[], _cursors bigint[], _returned_of bigint[], _returned bytea[], _for_alarms boolean[], _from_times bigint[], _from_ids bytea[], _passed_max bigint) RETURNS TABLE(m_scope integer, m_id bytea, m_target bytea, m_alarm bytea, m_name bytea, m_body bytea, m_due bigint, m_next_at bigint, m_attempts bigint, m_error bytea, m_fetch_token bigint, m_fetch_number bigint, _now bigint, _verdicts bigint[], _times bigint[], _has_due boolean[], _with_more bigint[], _unread bigint[], _knocks bigint[], _next_cursors bigint[], _next_times bigint[], _next_ids bytea[], _with_found bigint[])
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _own bytea[];
  _fetching bytea[];
  _tids tid[];
  _rows "dumped_schema".durable_messages[];
  _found "dumped_schema".durable_messages[];
BEGIN
  _verdicts := "dumped_schema".commit_states(_scope, _ids, _tokens, _numbers, _confirmed, _keeps, _states, _kinds, _done_of, _done);
  _now := "dumped_schema".clock_micros();
  IF true = ANY (_touches) THEN
    SELECT array_agg(CASE WHEN u.verdict = 1 AND u.touches THEN u.id END), array_agg(CASE WHEN u.verdict = 1 AND u.fetches THEN u.id END)
    INTO _own, _fetching FROM unnest(_ids, _verdicts, _touches, _fetches) u (id, verdict, touches, fetches);
  END IF;
  IF _own IS NOT NULL OR cardinality(_sent) > 0 THEN
    PERFORM "dumped_schema".lock_wakes(
      _scope, array_agg(u.target) || array_remove(_own, NULL), array_agg(coalesce(u.due, _now)), array_agg(u.spec))
    FROM unnest(_sent_of, _targets, _dues, _specs) u (of, target, due, spec) WHERE _verdicts[u.of] = 1 AND u.target <> _ids[u.of];
    -- A message whose sender held one of those locks is due now.
    _now := greatest(_now, "dumped_schema".clock_micros());
  END IF;
  IF cardinality(_done) + cardinality(_cancel_of) + cardinality(_failed) > 0 THEN
    PERFORM "dumped_schema".end_messages(
      _scope, _now, _verdicts, _done_of, _done, _cancel_of, _cancel_targets, _cancel_names, _failed_of, _failed, _errors);
  END IF;
  IF cardinality(_returned) > 0 THEN
    -- A message that an earlier attempt has left without a result is still fetched alone.
    UPDATE "dumped_schema".durable_messages t SET next_at = t.due, attempts = greatest(t.attempts - 1, 0),
      fetch_token = CASE WHEN t.attempts > 1 AND t.error IS NULL THEN t.fetch_token END,
      fetch_number = CASE WHEN t.attempts > 1 AND t.error IS NULL THEN t.fetch_number END
    FROM unnest(_returned_of, _returned) u (of, id) WHERE _verdicts[u.of] = 1
      AND t.ctid = (SELECT ctid FROM "dumped_schema".durable_messages WHERE id = int4send(_scope) || u.id AND fetch_token = _tokens[u.of]);
  END IF;
  IF cardinality(_sent) > 0 THEN
    INSERT INTO "dumped_schema".durable_messages (scope, id, target, alarm, name, body, due, next_at)
    SELECT _scope, int4send(_scope) || u.id, u.target, u.alarm, u.name, u.body, coalesce(u.due, _now), coalesce(u.due, _now)
    FROM unnest(_sent_of, _sent, _targets, _alarms, _names, _bodies, _dues) u (of, id, target, alarm, name, body, due)
    WHERE _verdicts[u.of] = 1;
  END IF;
  IF _own IS NOT NULL THEN
    -- Whatever puts a message behind a cursor lowers the wake time, and only a claim raises that again.
    SELECT array_agg(w.ctid ORDER BY u.n), array_agg(w.at ORDER BY u.n),
      array_agg(least(u.cursor, _now, CASE WHEN w.claims > 0 THEN 0 ELSE w.at END) ORDER BY u.n)
    INTO _tids, _times, _cursors FROM unnest(_own, _cursors) WITH ORDINALITY u (target, cursor, n)
    LEFT JOIN LATERAL (SELECT ctid, at, claims FROM "dumped_schema".wakes WHERE scope = _scope AND target = u.target LIMIT 1) w ON true;
    IF true = ANY (_fetches) THEN
      SELECT * INTO _found, _with_found, _next_times, _next_ids FROM "dumped_schema".fetch_ahead(
        _scope, _now, _fetching, _for_alarms, _from_times, _from_ids, _times, _cursors, _tokens, _numbers, _held, _count_max, _bytes_target,
        _passed_max);
      _fetching := ARRAY(
        SELECT CASE WHEN u.n <> ALL (_with_found) THEN u.target END FROM unnest(_fetching) WITH ORDINALITY u (target, n) ORDER BY u.n);
      SELECT * INTO _rows, _with_more
      FROM "dumped_schema".fetch_from(_scope, _now, _fetching, _cursors, _tokens, _numbers, _held, _count_max, _bytes_target);
      _rows := _rows || _found;
      _with_more := _with_more || _with_found;
    END IF;
    SELECT * INTO _next_cursors, _times, _has_due, _knocks
    FROM "dumped_schema".renew_wakes(_scope, _now, _own, _tids, _times, _fetches, _own_specs, _cursors);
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
CREATE FUNCTION dumped_schema.commit_messages(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _confirmed bigint[], _keeps boolean[], _states bytea[], _kinds bytea[], _touches boolean[], _fetches boolean[], _own_specs bytea[], _held bytea[], _count_max bigint, _bytes_target bigint, _done_of bigint[], _done bytea[], _cancel_of bigint[], _cancel_targets bytea[], _cancel_names bytea[], _failed_of bigint[], _failed bytea[], _errors bytea[], _sent_of bigint[], _sent bytea[], _targets bytea[], _alarms bytea[], _names bytea[], _bodies bytea[], _dues bigint[], _specs bytea[]) RETURNS TABLE(m_scope integer, m_id bytea, m_target bytea, m_alarm bytea, m_name bytea, m_body bytea, m_due bigint, m_next_at bigint, m_attempts bigint, m_error bytea, m_fetch_token bigint, m_fetch_number bigint, _now bigint, _verdicts bigint[], _times bigint[], _has_due boolean[], _with_more bigint[], _unread bigint[])
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _own bytea[];
  _fetching bytea[];
  _rows "dumped_schema".durable_messages[];
BEGIN
  _verdicts := "dumped_schema".commit_states(_scope, _ids, _tokens, _numbers, _confirmed, _keeps, _states, _kinds, _done_of, _done);
  _now := "dumped_schema".clock_micros();
  IF true = ANY (_touches) THEN
    SELECT array_agg(CASE WHEN u.verdict = 1 AND u.touches THEN u.id END), array_agg(CASE WHEN u.verdict = 1 AND u.fetches THEN u.id END)
    INTO _own, _fetching FROM unnest(_ids, _verdicts, _touches, _fetches) u (id, verdict, touches, fetches);
  END IF;
  IF _own IS NOT NULL OR cardinality(_sent) > 0 THEN
    PERFORM "dumped_schema".lock_wakes(
      _scope, array_agg(u.target) || array_remove(_own, NULL), array_agg(coalesce(u.due, _now)), array_agg(u.spec))
    FROM unnest(_sent_of, _targets, _dues, _specs) u (of, target, due, spec) WHERE _verdicts[u.of] = 1;
    -- A message whose sender held one of those locks is due now.
    _now := greatest(_now, "dumped_schema".clock_micros());
  END IF;
  IF cardinality(_done) + cardinality(_cancel_of) + cardinality(_failed) > 0 THEN
    PERFORM "dumped_schema".end_messages(
      _scope, _now, _verdicts, _done_of, _done, _cancel_of, _cancel_targets, _cancel_names, _failed_of, _failed, _errors);
  END IF;
  IF cardinality(_sent) > 0 THEN
    INSERT INTO "dumped_schema".durable_messages (scope, id, target, alarm, name, body, due, next_at)
    SELECT _scope, int4send(_scope) || u.id, u.target, u.alarm, u.name, u.body, coalesce(u.due, _now), coalesce(u.due, _now)
    FROM unnest(_sent_of, _sent, _targets, _alarms, _names, _bodies, _dues) u (of, id, target, alarm, name, body, due)
    WHERE _verdicts[u.of] = 1;
  END IF;
  IF true = ANY (_fetches) THEN
    SELECT * INTO _rows, _with_more
    FROM "dumped_schema".fetch_messages(_scope, _now, _fetching, _tokens, _numbers, _held, _count_max, _bytes_target);
  END IF;
  IF _own IS NOT NULL THEN
    SELECT * INTO _times, _has_due FROM "dumped_schema".reset_wakes(_scope, _now, _own, _fetches, _own_specs);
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
CREATE FUNCTION dumped_schema.commit_saves(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _confirmed bigint[], _keeps boolean[], _states bytea[], _kinds bytea[], OUT _now bigint, OUT _verdicts bigint[]) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
BEGIN
  _verdicts := "dumped_schema".commit_states(
    "dumped_schema".enter(_store, _version, _cluster, _name), _ids, _tokens, _numbers, _confirmed, _keeps, _states, _kinds, NULL, NULL);
  _now := "dumped_schema".clock_micros();
END $$;
CREATE FUNCTION dumped_schema.commit_states(_scope integer, _ids bytea[], _tokens bigint[], _numbers bigint[], _confirmed bigint[], _keeps boolean[], _states bytea[], _kinds bytea[], _done_of bigint[], _done bytea[], OUT _verdicts bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql
    AS $$
DECLARE
  _locked tid[];
  _of bigint;
BEGIN
  SELECT array_agg(l.ctid), coalesce(array_agg(CASE WHEN l.number < u.number THEN 1 WHEN l.number = u.number THEN 2 ELSE coalesce((
    SELECT -1 FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND token = u.token AND number BETWEEN u.confirmed AND u.number
  ), -3) END), '{}') INTO _locked, _verdicts
  FROM unnest(_ids, _tokens, _numbers, _confirmed) u (id, token, number, confirmed) LEFT JOIN LATERAL (
    SELECT ctid, number FROM "dumped_schema".slots
    WHERE scope = _scope AND id = u.id AND token = u.token AND number BETWEEN u.confirmed AND u.number FOR NO KEY UPDATE SKIP LOCKED
  ) l ON true;
  IF cardinality(_done) > 0 THEN
    FOREACH _of IN ARRAY ARRAY(
      SELECT u.of FROM unnest(_done_of, _done) u (of, id)
      WHERE _verdicts[u.of] = 1 AND (SELECT true FROM "dumped_schema".durable_messages WHERE id = int4send(_scope) || u.id) IS NULL
    ) LOOP
      _verdicts[_of] := -3;
    END LOOP;
  END IF;
  UPDATE "dumped_schema".slots t SET number = u.number, state = CASE WHEN u.keeps THEN t.state ELSE u.state END
  FROM unnest(_locked, _verdicts, _numbers, _keeps, _states) u (tid, verdict, number, keeps, state) WHERE u.verdict > 0 AND t.ctid = u.tid;
  IF cardinality(array_remove(_kinds, NULL)) > 0 THEN
    INSERT INTO "dumped_schema".state_kinds AS k SELECT _scope, u.id, u.token, u.kind
    FROM unnest(_ids, _tokens, _kinds, _verdicts) u (id, token, kind, verdict) WHERE u.verdict > 0 AND u.kind IS NOT NULL
    ON CONFLICT (scope, id) DO UPDATE SET token = excluded.token, kind = excluded.kind
    WHERE k.token <> excluded.token OR k.kind <> excluded.kind;
  END IF;
END $$;
CREATE FUNCTION dumped_schema.count_outside(_scope integer, _count_max bigint, OUT _count bigint, OUT _oldest bigint, OUT _lowest bigint) RETURNS record
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
  SELECT count(*), min(sent), min(number) INTO _count, _oldest, _lowest FROM (
    SELECT sent, number FROM "dumped_schema".outside_messages WHERE scope = _scope ORDER BY number LIMIT _count_max
  ) page;
END $$;
CREATE FUNCTION dumped_schema.create_scope(_cluster bytea, _name bytea) RETURNS integer
    LANGUAGE plpgsql
    AS $$
BEGIN
  INSERT INTO "dumped_schema".scopes (cluster, name) VALUES (_cluster, _name) ON CONFLICT DO NOTHING;
  RETURN (SELECT id FROM "dumped_schema".scopes WHERE cluster = _cluster AND name = _name);
END $$;
CREATE FUNCTION dumped_schema.delete_keys(_store bigint, _version integer, _cluster bytea, _name bytea, _target bytea, _keys bytea[], OUT _count bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  DELETE FROM "dumped_schema".request_keys WHERE ctid = ANY (ARRAY(
    SELECT (SELECT ctid FROM "dumped_schema".request_keys WHERE scope = _scope AND target = _target AND key = u.key) FROM unnest(_keys) u (key)));
  GET DIAGNOSTICS _count = ROW_COUNT;
END $$;
CREATE FUNCTION dumped_schema.delete_keys_of_commits(_verdicts bigint[], _cluster bytea, _name bytea, _ids bytea[], _of bigint[], _tags bytea[], _requests bytea[], _call_of bigint[], _call_keys bytea[]) RETURNS boolean
    LANGUAGE plpgsql STRICT
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := (SELECT id FROM "dumped_schema".scopes WHERE cluster = _cluster AND name = _name);
BEGIN
  PERFORM "dumped_schema".delete_unneeded_keys(
    _scope, _ids[u.of], u.tag, u.request, ARRAY(SELECT c.key FROM unnest(_call_of, _call_keys) c (of, key) WHERE c.of = u.of))
  FROM unnest(_of, _tags, _requests) u (of, tag, request) WHERE _verdicts[u.of] = 1;
  RETURN true;
END $$;
CREATE FUNCTION dumped_schema.delete_kinds(_scope integer, _ids bytea[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  DELETE FROM "dumped_schema".state_kinds WHERE ctid = ANY (ARRAY(
    SELECT k.ctid FROM unnest(_ids) u (id),
    LATERAL (SELECT ctid FROM "dumped_schema".state_kinds WHERE scope = _scope AND id = u.id LIMIT 1) k));
END $$;
CREATE FUNCTION dumped_schema.delete_messages(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[]) RETURNS bigint
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  RETURN "dumped_schema".remove_messages(_scope, ARRAY(SELECT int4send(_scope) || u FROM unnest(_ids) u));
END $$;
CREATE FUNCTION dumped_schema.delete_row_ranges(_verdicts bigint[], _cluster bytea, _name bytea, _ids bytea[], _range_of bigint[], _table_names text[], _froms bytea[], _tos bytea[]) RETURNS boolean
    LANGUAGE plpgsql STRICT
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := (SELECT id FROM "dumped_schema".scopes WHERE cluster = _cluster AND name = _name);
BEGIN
  FOR _n IN 1..cardinality(_range_of) LOOP
    CONTINUE WHEN _verdicts[_range_of[_n]] <> 1;
    DELETE FROM "dumped_schema".table_rows WHERE key >= _froms[_n] AND key < _tos[_n] AND table_id = (
      SELECT id FROM "dumped_schema".actor_tables WHERE scope = _scope AND owner = _ids[_range_of[_n]] AND name = _table_names[_n]);
  END LOOP;
  RETURN true;
END $$;
CREATE FUNCTION dumped_schema.delete_unneeded_keys(_scope integer, _target bytea, _tag bytea, _request bytea, _kept bytea[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  -- One statement, so that it sees both the key and the message of a move, or neither.
  WITH pending AS MATERIALIZED (
    SELECT substr(id, 21) AS tag, name FROM "dumped_schema".durable_messages WHERE scope = _scope AND target = _target AND next_at >= 0
  )
  DELETE FROM "dumped_schema".request_keys k
  WHERE scope = _scope AND target = _target AND key <> ALL (_kept) AND NOT (substr(key, 1, 1) = 'm' AND (
    octet_length(key) = 18 AND substr(key, 2, 1) = decode('ff', 'hex')
    OR "dumped_schema".key_tag(digest, expires) IN (SELECT tag FROM pending UNION ALL SELECT coalesce(_tag, ''))
    OR reply IN (SELECT name FROM pending WHERE tag = int4send(-1) UNION ALL SELECT _request WHERE _request IS NOT NULL)));
END $$;
CREATE FUNCTION dumped_schema.digests_contradict(_one bigint, _other bigint) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT CASE
    WHEN _one & 3 = 3 AND _other & 3 = 3 THEN ((_one # _other) >> 24) & 1048575 = 0 AND (_one # _other) & 16777215 <> 0
    WHEN (_one & 3, _other & 3) IN ((0, 3), (3, 0)) THEN (_one # _other) >> 44 <> 0
    ELSE _one & 3 = _other & 3 AND _one <> _other
  END
$$;
CREATE FUNCTION dumped_schema.drop_orphans(_scope integer, _count_max bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  _after record;
  _orphans tid[];
  _last_owner bytea;
  _last_name text;
BEGIN
  DELETE FROM "dumped_schema".sweep_cursors WHERE scope = _scope RETURNING owner, name INTO _after;
  WITH page AS MATERIALIZED (
    SELECT ctid AS tid, owner, name FROM "dumped_schema".actor_tables
    WHERE scope = _scope AND owner IS NOT NULL AND (owner, name) > (coalesce(_after.owner, ''), coalesce(_after.name, ''))
    ORDER BY owner, name LIMIT _count_max
  )
  SELECT ARRAY(
    SELECT tid FROM page p WHERE (SELECT * FROM "dumped_schema".table_mark(_scope, p.owner)) IS NULL
      OR (SELECT state IS NOT NULL FROM "dumped_schema".slots WHERE scope = _scope AND id = p.owner) IS NOT TRUE
  ), (SELECT owner FROM page OFFSET _count_max - 1), (SELECT name FROM page OFFSET _count_max - 1) INTO _orphans, _last_owner, _last_name;
  UPDATE "dumped_schema".actor_tables SET owner = NULL
  WHERE ctid = ANY (ARRAY(SELECT ctid FROM "dumped_schema".actor_tables WHERE ctid = ANY (_orphans) FOR UPDATE SKIP LOCKED));
  INSERT INTO "dumped_schema".sweep_cursors SELECT _scope, _last_owner, _last_name WHERE _last_owner IS NOT NULL;
END $$;
CREATE FUNCTION dumped_schema.drop_tables(_scope integer, _owners bytea[], _names text[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  UPDATE "dumped_schema".actor_tables SET owner = NULL WHERE ctid = ANY (ARRAY(
    SELECT t.ctid FROM unnest(_owners, _names) u (owner, name), LATERAL (
      SELECT ctid FROM "dumped_schema".actor_tables WHERE scope = _scope AND owner = u.owner AND (u.name IS NULL OR name = u.name) OFFSET 0
    ) t));
END $$;
CREATE FUNCTION dumped_schema.end_messages(_scope integer, _now bigint, _verdicts bigint[], _done_of bigint[], _done bytea[], _cancel_of bigint[], _cancel_targets bytea[], _cancel_names bytea[], _failed_of bigint[], _failed bytea[], _errors bytea[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  _found tid[];
BEGIN
  IF cardinality(_done) > 0 THEN
    _found := ARRAY(
      SELECT (SELECT ctid FROM "dumped_schema".durable_messages WHERE id = int4send(_scope) || u.id)
      FROM unnest(_done_of, _done) u (of, id) WHERE _verdicts[u.of] = 1);
    IF array_position(_found, NULL) IS NOT NULL THEN
      -- The node then calls again, and that commit is refused.
      RAISE 'an operator has just deleted an acknowledged message' USING ERRCODE = 'serialization_failure';
    END IF;
    DELETE FROM "dumped_schema".durable_messages WHERE ctid = ANY (_found);
  END IF;
  IF cardinality(_cancel_of) > 0 THEN
    -- No UTF-8 has the byte 255.
    DELETE FROM "dumped_schema".durable_messages WHERE ctid = ANY (ARRAY(
      SELECT m.ctid FROM unnest(_cancel_of, _cancel_targets, _cancel_names) u (of, target, name), LATERAL (
        SELECT ctid FROM "dumped_schema".durable_messages
        WHERE scope = _scope AND target = u.target AND alarm BETWEEN coalesce(u.name, '') AND coalesce(u.name, decode('ff', 'hex')) OFFSET 0
      ) m WHERE _verdicts[u.of] = 1));
  END IF;
  IF array_position(_cancel_names, NULL) IS NOT NULL THEN
    PERFORM "dumped_schema".delete_kinds(_scope, ARRAY(
      SELECT u.target FROM unnest(_cancel_of, _cancel_targets, _cancel_names) u (of, target, name)
      WHERE u.name IS NULL AND _verdicts[u.of] > 0));
  END IF;
  IF cardinality(_failed) > 0 THEN
    UPDATE "dumped_schema".durable_messages t SET error = u.error, fetch_token = NULL, fetch_number = NULL,
      next_at = greatest(t.due, _now + "dumped_schema".backoff_micros(t.attempts - 1, 3600))
    FROM unnest(_failed_of, _failed, _errors) u (of, id, error)
    WHERE _verdicts[u.of] = 1 AND t.ctid = (SELECT ctid FROM "dumped_schema".durable_messages WHERE id = int4send(_scope) || u.id);
  END IF;
END $$;
CREATE FUNCTION dumped_schema.enter(_store bigint, _version integer, _cluster bytea, _name bytea) RETURNS integer
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
  _version_found integer;
  _scope integer;
BEGIN
  SELECT version, (SELECT s.id FROM "dumped_schema".scopes s WHERE s.cluster = _cluster AND s.name = _name)
  INTO _version_found, _scope FROM "dumped_schema".store WHERE one AND id = _store;
  IF NOT FOUND THEN
    RAISE 'the store was replaced' USING ERRCODE = 'HL001';
  ELSIF _version_found <> _version THEN
    RAISE '%', _version_found USING ERRCODE = 'HL002';
  ELSIF current_setting('transaction_read_only') = 'on' THEN
    -- Reads fail too, because a standby may be behind.
    RAISE 'the server accepts no writes' USING ERRCODE = 'read_only_sql_transaction';
  ELSIF current_setting('synchronous_commit') = 'off' THEN
    PERFORM set_config('synchronous_commit', 'on', true);
  END IF;
  RETURN _scope;
END $$;
CREATE FUNCTION dumped_schema.erase_states(_store bigint, _version integer, _cluster bytea, _name bytea, _floor bigint, _ids bytea[], _tokens bigint[], OUT _verdicts bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
BEGIN
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _last bigint := "dumped_schema".lock_counter(_floor);
  _locked tid[];
  _held tid[];
BEGIN
  SELECT coalesce(array_agg(CASE WHEN s.token IS NULL OR l.ctid IS NOT NULL THEN 0 WHEN s.token <> u.token THEN s.token ELSE -1 END
    ORDER BY u.n), '{}'),
    array_agg(l.ctid) FILTER (WHERE l.ctid IS NOT NULL AND h.id IS NULL), array_agg(l.ctid ORDER BY u.n) FILTER (WHERE h.id IS NOT NULL)
  INTO _verdicts, _locked, _held FROM unnest(_ids, _tokens) WITH ORDINALITY u (id, token, n)
  LEFT JOIN LATERAL (SELECT token FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id LIMIT 1) s ON true
  LEFT JOIN LATERAL (
    SELECT ctid, session FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND token = u.token FOR UPDATE SKIP LOCKED
  ) l ON true
  LEFT JOIN LATERAL (SELECT id FROM "dumped_schema".sessions WHERE scope = _scope AND id = l.session LIMIT 1) h ON true;
  DELETE FROM "dumped_schema".slots WHERE ctid = ANY (_locked);
  -- A lock stays with its session, because its run may not have ended yet.
  UPDATE "dumped_schema".slots t SET token = _last + u.n, number = 0, loader = NULL, loader_run = NULL, state = NULL
  FROM unnest(_held) WITH ORDINALITY u (tid, n) WHERE t.ctid = u.tid;
  -- This writes even if nothing has changed, so that the commit waits for a synchronous standby.
  UPDATE "dumped_schema".counter SET last_token = coalesce(_last + cardinality(_held), last_token) WHERE one;
END;
PERFORM "dumped_schema".delete_kinds("dumped_schema".enter(_store, _version, _cluster, _name), ARRAY(
  SELECT u.id FROM unnest(_ids, _verdicts) u (id, verdict) WHERE u.verdict = 0));
END $$;
CREATE FUNCTION dumped_schema.erase_states_with_alarms(_store bigint, _version integer, _cluster bytea, _name bytea, _floor bigint, _ids bytea[], _tokens bigint[], OUT _verdicts bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
BEGIN
  _verdicts := "dumped_schema".erase_states(_store, _version, _cluster, _name, _floor, _ids, _tokens);
  PERFORM "dumped_schema".cancel_alarms("dumped_schema".enter(_store, _version, _cluster, _name), ARRAY(
    SELECT u.id FROM unnest(_ids, _verdicts) u (id, verdict) WHERE u.verdict = 0));
END $$;
CREATE FUNCTION dumped_schema.erase_unless_busy(_store bigint, _version integer, _cluster bytea, _name bytea, _floor bigint, _ids bytea[], _tokens bigint[], OUT _verdicts bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _free bigint[];
BEGIN
  PERFORM "dumped_schema".lock_counter(_floor);
  _free := ARRAY(
    SELECT u.n FROM unnest(_ids) WITH ORDINALITY u (id, n) WHERE CASE
      WHEN (SELECT true FROM "dumped_schema".durable_messages WHERE scope = _scope AND target = u.id AND alarm IS NOT NULL LIMIT 1) IS NULL
        OR (SELECT true FROM "dumped_schema".wakes WHERE scope = _scope AND target = u.id) IS NULL THEN true
      ELSE (SELECT true FROM "dumped_schema".wakes WHERE scope = _scope AND target = u.id FOR UPDATE SKIP LOCKED)
    END ORDER BY u.n);
  _verdicts := "dumped_schema".erase_states_with_alarms(
    _store, _version, _cluster, _name, _floor, ARRAY(SELECT _ids[n] FROM unnest(_free) n), ARRAY(SELECT _tokens[n] FROM unnest(_free) n));
  _verdicts := ARRAY(SELECT coalesce(_verdicts[array_position(_free, n)], -1) FROM generate_series(1::bigint, cardinality(_ids)) n);
END $$;
CREATE FUNCTION dumped_schema.erase_with_keys(_store bigint, _version integer, _cluster bytea, _name bytea, _floor bigint, _ids bytea[], _tokens bigint[], OUT _verdicts bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _ready bigint[];
  _erased bigint[];
BEGIN
  _verdicts := ARRAY(
    SELECT CASE
      WHEN s.token <> u.token THEN s.token
      WHEN NOT pg_try_advisory_xact_lock(hashtextextended('haulout erase dumped_schema ' || encode(u.id, 'hex'), coalesce(_scope, 0))) THEN -1
      WHEN s.token IS NULL THEN 0
      ELSE coalesce((SELECT 0 FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND token = u.token FOR UPDATE SKIP LOCKED), -1)
    END FROM unnest(_ids, _tokens) WITH ORDINALITY u (id, token, n)
    LEFT JOIN LATERAL (SELECT token FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id LIMIT 1) s ON true ORDER BY u.n);
  _ready := array_positions(_verdicts, 0::bigint);
  BEGIN
    IF "dumped_schema".has_actor_data(_scope) THEN
      PERFORM "dumped_schema".delete_unneeded_keys(_scope, _ids[n], NULL, NULL, '{}') FROM unnest(_ready) n;
    END IF;
    _erased := "dumped_schema".erase_unless_busy(
      _store, _version, _cluster, _name, _floor, ARRAY(SELECT _ids[n] FROM unnest(_ready) n), ARRAY(SELECT _tokens[n] FROM unnest(_ready) n));
    IF 0 <> ANY (_erased) THEN
      RAISE SQLSTATE 'HL100';
    END IF;
  EXCEPTION WHEN SQLSTATE 'HL100' THEN
    -- One of them was busy after all, or has got a slot. So all keep their keys and their states for now.
    _verdicts := array_replace(_verdicts, 0::bigint, -1::bigint);
  END;
END $$;
CREATE TABLE dumped_schema.durable_messages (
    scope integer NOT NULL,
    id bytea NOT NULL,
    target bytea NOT NULL,
    alarm bytea,
    name bytea NOT NULL,
    body bytea NOT NULL,
    due bigint NOT NULL,
    next_at bigint NOT NULL,
    attempts bigint DEFAULT 0 NOT NULL,
    error bytea,
    fetch_token bigint,
    fetch_number bigint
)
WITH (fillfactor='70', autovacuum_vacuum_scale_factor='0.02');
ALTER TABLE ONLY dumped_schema.durable_messages ALTER COLUMN body SET STORAGE EXTERNAL;
CREATE FUNCTION dumped_schema.fetch_ahead(_scope integer, _now bigint, _targets bytea[], _for_alarms boolean[], _from_times bigint[], _from_ids bytea[], _wake_times bigint[], _cursors bigint[], _tokens bigint[], _numbers bigint[], _held bytea[], _count_max bigint, _bytes_target bigint, _passed_max bigint, OUT _rows dumped_schema.durable_messages[], OUT _with_found bigint[], OUT _next_times bigint[], OUT _next_ids bytea[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  _lowest bytea := int4send(_scope) || decode(repeat('00', 20), 'hex');
BEGIN
  WITH starts AS MATERIALIZED (
    SELECT u.n, u.target, u.for_alarms, u.target IS NOT NULL AND u.for_alarms IS NOT NULL AS looks,
      greatest(least(u.at, u.wake), u.cursor) AS at,
      CASE WHEN u.wake <= u.at OR u.cursor > u.at THEN _lowest ELSE int4send(_scope) || u.id END AS id
    FROM unnest(_targets, _for_alarms, _from_times, _from_ids, _wake_times, _cursors)
      WITH ORDINALITY u (target, for_alarms, at, id, wake, cursor, n)
  ), found AS MATERIALIZED (
    SELECT s.n, m.* FROM starts s, LATERAL (
      SELECT tid, next_at, id, row_number() OVER w = 1 AS is_first, is_wanted AND (
        row_number() OVER w = 1 OR sum(size) OVER w - size < _bytes_target AND NOT bool_or(is_alone) OVER w) AS fits
      FROM (
        -- The row at the limit is kept for its position.
        SELECT * FROM (
          SELECT tid, next_at, id, size, is_alone, row_number() OVER () AS passed,
            is_alarm = s.for_alarms AND id NOT IN (SELECT int4send(_scope) || h FROM unnest(_held) h) AS is_wanted
          FROM (
            SELECT ctid AS tid, next_at, id, octet_length(body) AS size, fetch_token IS NOT NULL AS is_alone, alarm IS NOT NULL AS is_alarm
            FROM "dumped_schema".durable_messages
            WHERE scope = _scope AND target = s.target AND next_at >= 0 AND (next_at, id) >= (s.at, s.id) AND next_at <= _now
            ORDER BY next_at, id LIMIT CASE WHEN s.looks THEN _passed_max ELSE 0 END
          ) due
        ) numbered WHERE is_wanted OR passed = _passed_max LIMIT _count_max
      ) wanted WINDOW w AS (ROWS UNBOUNDED PRECEDING)
    ) m
  ), fetched AS (
    UPDATE "dumped_schema".durable_messages t SET attempts = t.attempts + 1, fetch_token = _tokens[f.n], fetch_number = _numbers[f.n],
      next_at = CASE WHEN t.attempts = 0 THEN t.next_at ELSE _now + "dumped_schema".backoff_micros(t.attempts, 3600) END
    FROM found f WHERE f.fits AND t.ctid = f.tid RETURNING t
  )
  -- A later message may get the present time and a lower id, so no position is beyond the start of that time.
  SELECT ARRAY(SELECT t FROM fetched), ARRAY(SELECT DISTINCT n FROM found WHERE fits),
    array_agg(CASE WHEN s.looks THEN coalesce(f.next_at, _now) END ORDER BY s.n),
    array_agg(CASE WHEN s.looks THEN substr(coalesce(f.id, _lowest), 5) END ORDER BY s.n)
  INTO _rows, _with_found, _next_times, _next_ids
  FROM starts s LEFT JOIN found f ON f.n = s.n AND f.is_first AND f.next_at < _now;
END $$;
CREATE FUNCTION dumped_schema.fetch_due(_scope integer, _now bigint, _targets bytea[], _cursors bigint[], _uncounted_after bigint[], _tokens bigint[], _numbers bigint[], _held bytea[], _count_max bigint, _bytes_target bigint, _result_bytes bigint, OUT _rows dumped_schema.durable_messages[], OUT _counts bigint[], OUT _uncounted bigint[], OUT _with_more bigint[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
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
          FROM "dumped_schema".durable_messages
          WHERE u.target IS NOT NULL AND scope = _scope AND target = u.target AND next_at >= 0 AND next_at >= u.cursor AND next_at <= _now
            AND id NOT IN (SELECT int4send(_scope) || h FROM unnest(_held) h)
          ORDER BY next_at, id LIMIT _count_max + 1
        ) due WINDOW w AS (ROWS UNBOUNDED PRECEDING)
      ) sized
    ) f
  ), counted AS (
    UPDATE "dumped_schema".durable_messages t SET attempts = t.attempts + 1, fetch_token = _tokens[f.n], fetch_number = _numbers[f.n],
      next_at = CASE WHEN t.attempts = 0 THEN t.next_at ELSE _now + "dumped_schema".backoff_micros(t.attempts, 3600) END
    FROM (SELECT n, unnest(tids) AS tid FROM found WHERE NOT is_uncounted) f WHERE t.ctid = f.tid RETURNING t
  )
  SELECT CASE WHEN coalesce(sum(size), 0) <= _result_bytes THEN ARRAY(SELECT t FROM counted) || ARRAY(
      SELECT m FROM "dumped_schema".durable_messages m WHERE ctid = ANY (ARRAY(SELECT unnest(tids) FROM found WHERE is_uncounted))
    ) END,
    array_agg(coalesce(cardinality(tids), 0) ORDER BY n), array_agg(n) FILTER (WHERE is_uncounted), array_agg(n) FILTER (WHERE has_more)
  INTO _rows, _counts, _uncounted, _with_more FROM found;
END $$;
CREATE FUNCTION dumped_schema.fetch_from(_scope integer, _now bigint, _targets bytea[], _cursors bigint[], _tokens bigint[], _numbers bigint[], _held bytea[], _count_max bigint, _bytes_target bigint, OUT _rows dumped_schema.durable_messages[], OUT _with_more bigint[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
  WITH found AS MATERIALIZED (
    SELECT u.n, m.tid, m.fits FROM unnest(_targets, _cursors) WITH ORDINALITY u (target, cursor, n), LATERAL (
      SELECT tid, row_number() OVER w = 1
        OR row_number() OVER w <= _count_max AND sum(size) OVER w - size < _bytes_target AND NOT bool_or(is_alone) OVER w AS fits
      FROM (
        SELECT ctid AS tid, octet_length(body) AS size, fetch_token IS NOT NULL AS is_alone FROM "dumped_schema".durable_messages
        WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at >= u.cursor AND next_at <= _now
          AND id NOT IN (SELECT int4send(_scope) || h FROM unnest(_held) h)
        ORDER BY next_at, id LIMIT _count_max + 1
      ) due WINDOW w AS (ROWS UNBOUNDED PRECEDING)
    ) m WHERE u.target IS NOT NULL
  ), fetched AS (
    UPDATE "dumped_schema".durable_messages t SET attempts = t.attempts + 1, fetch_token = _tokens[f.n], fetch_number = _numbers[f.n],
      next_at = CASE WHEN t.attempts = 0 THEN t.next_at ELSE _now + "dumped_schema".backoff_micros(t.attempts, 3600) END
    FROM found f WHERE f.fits AND t.ctid = f.tid RETURNING t
  )
  SELECT ARRAY(SELECT t FROM fetched), ARRAY(SELECT DISTINCT n FROM found WHERE NOT fits) INTO _rows, _with_more;
END $$;
CREATE FUNCTION dumped_schema.fetch_messages(_scope integer, _now bigint, _targets bytea[], _tokens bigint[], _numbers bigint[], _held bytea[], _count_max bigint, _bytes_target bigint, OUT _rows dumped_schema.durable_messages[], OUT _with_more bigint[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
  WITH found AS MATERIALIZED (
    SELECT u.n, m.tid, m.fits FROM unnest(_targets) WITH ORDINALITY u (target, n), LATERAL (
      SELECT tid, row_number() OVER w = 1
        OR row_number() OVER w <= _count_max AND sum(size) OVER w - size < _bytes_target AND NOT bool_or(is_alone) OVER w AS fits
      FROM (
        SELECT ctid AS tid, octet_length(body) AS size, fetch_token IS NOT NULL AS is_alone FROM "dumped_schema".durable_messages
        WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at <= _now
          AND id NOT IN (SELECT int4send(_scope) || h FROM unnest(_held) h)
        ORDER BY next_at, id LIMIT _count_max + 1
      ) due WINDOW w AS (ROWS UNBOUNDED PRECEDING)
    ) m WHERE u.target IS NOT NULL
  ), fetched AS (
    UPDATE "dumped_schema".durable_messages t SET attempts = t.attempts + 1, fetch_token = _tokens[f.n], fetch_number = _numbers[f.n],
      next_at = CASE WHEN t.attempts = 0 THEN t.next_at ELSE _now + "dumped_schema".backoff_micros(t.attempts, 3600) END
    FROM found f WHERE f.fits AND t.ctid = f.tid RETURNING t
  )
  SELECT ARRAY(SELECT t FROM fetched), ARRAY(SELECT DISTINCT n FROM found WHERE NOT fits) INTO _rows, _with_more;
END $$;
CREATE FUNCTION dumped_schema.forget_slots(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[]) RETURNS void
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _locked tid[];
BEGIN
  _locked := ARRAY(
    SELECT l.ctid FROM unnest(_ids, _tokens) u (id, token), LATERAL (
      SELECT ctid FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND token = u.token AND session IS NULL AND state IS NULL
      FOR UPDATE SKIP LOCKED
    ) l);
  DELETE FROM "dumped_schema".slots WHERE ctid = ANY (_locked);
END $$;
CREATE FUNCTION dumped_schema.give_tokens(_scope integer, _last bigint, _ids bytea[], _verdicts bigint[], _session bigint, _loader bigint, _runs bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql
    AS $$
DECLARE
  _count integer := cardinality(array_positions(_verdicts, 0::bigint));
BEGIN
  IF _count = 0 THEN
    RETURN _verdicts;
  END IF;
  UPDATE "dumped_schema".counter SET last_token = _last + _count WHERE one;
  _verdicts := ARRAY(
    SELECT CASE WHEN verdict = 0 THEN _last + count(*) FILTER (WHERE verdict = 0) OVER (ORDER BY n) ELSE verdict END
    FROM unnest(_verdicts) WITH ORDINALITY u (verdict, n) ORDER BY n);
  INSERT INTO "dumped_schema".slots
  SELECT _scope, u.id, u.token, 0, _session, _loader, u.run FROM unnest(_ids, _verdicts, _runs) u (id, token, run) WHERE u.token > _last
  ON CONFLICT (scope, id) DO UPDATE
  SET token = excluded.token, number = 0, session = excluded.session, loader = excluded.loader, loader_run = excluded.loader_run;
  RETURN _verdicts;
END $$;
CREATE FUNCTION dumped_schema.has_actor_data(_scope integer) RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
  RETURN EXISTS (SELECT FROM "dumped_schema".actor_tables WHERE scope = _scope AND owner IS NOT NULL)
    OR EXISTS (SELECT FROM "dumped_schema".actor_tables WHERE scope = _scope AND owner IS NULL)
    OR EXISTS (SELECT FROM "dumped_schema".request_keys WHERE scope = _scope)
    OR EXISTS (SELECT FROM "dumped_schema".outside_messages WHERE scope = _scope);
END $$;
CREATE FUNCTION dumped_schema.has_ended(_xid bigint) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
  SELECT pg_visible_in_snapshot((top + ((_xid - top + 2147483648) & 4294967295) - 2147483648)::text::xid8, pg_current_snapshot())
  FROM (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint) s (top)
$$;
CREATE FUNCTION dumped_schema.has_seen(_scope integer, _writer bigint, _serial bigint) RETURNS TABLE(yes boolean)
    LANGUAGE sql STABLE
    AS $$
  SELECT coalesce((
    SELECT s.high >= _serial FROM "dumped_schema".seen s
    WHERE s.scope = _scope AND s.writer = _writer AND s.low <= _serial ORDER BY s.low DESC LIMIT 1
  ), false)
$$;
CREATE FUNCTION dumped_schema.inspect_children(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _writers bigint[], _serials bigint[]) RETURNS TABLE(id bytea, writer bigint, serial bigint, birth bigint, over_writer bigint, over_serial bigint, run bigint, runner bigint, hash bigint, spec bytea, top bigint, is_over boolean, kinds bytea[])
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT r.*, CASE WHEN r.id IS NULL THEN ARRAY(
    SELECT (
      SELECT k.kind FROM "dumped_schema".state_kinds k WHERE k.scope = _scope AND k.id = u.id
      AND k.token = (SELECT s.token FROM "dumped_schema".slots s WHERE s.scope = _scope AND s.id = u.id AND s.state IS NOT NULL)
    ) FROM unnest(_ids) WITH ORDINALITY u (id, n) ORDER BY u.n) END
  FROM "dumped_schema".read_children(_store, _version, _cluster, _name, _ids, _writers, _serials, false) r;
END $$;
CREATE FUNCTION dumped_schema.is_over(_scope integer, _id bytea, _writer bigint, _serial bigint) RETURNS TABLE(yes boolean)
    LANGUAGE sql STABLE
    AS $$
  SELECT CASE
    WHEN _writer IS NULL THEN false
    WHEN (SELECT c.writer = _writer AND c.serial = _serial FROM "dumped_schema".children c WHERE c.scope = _scope AND c.id = _id) THEN false
    ELSE (SELECT h.yes FROM "dumped_schema".has_seen(_scope, _writer, _serial) h)
  END
$$;
CREATE FUNCTION dumped_schema.key_tag(_digest bigint, _expires bigint) RETURNS bytea
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT int4send(((((_digest >> 2) # _expires) & 1073741823) - 2147483648)::integer)
$$;
CREATE FUNCTION dumped_schema.kind_prefix(_target bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT substr(_target, 1, position('/'::bytea IN _target))
$$;
CREATE FUNCTION dumped_schema.last_outside_number() RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
  RETURN (SELECT CASE WHEN is_called THEN last_value ELSE 0 END FROM "dumped_schema".outside_messages_number_seq);
END $$;
CREATE FUNCTION dumped_schema.list_ids(_store bigint, _version integer, _cluster bytea, _name bytea, _after bytea, _before bytea, _count_max bigint) RETURNS SETOF bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    SET enable_sort TO 'off'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT id FROM "dumped_schema".slots WHERE scope = _scope AND id > _after AND id < _before AND state IS NOT NULL
  ORDER BY id LIMIT _count_max;
END $$;
CREATE TABLE dumped_schema.request_keys (
    scope integer NOT NULL,
    target bytea NOT NULL,
    key bytea NOT NULL,
    digest bigint NOT NULL,
    reply bytea NOT NULL,
    expires bigint NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02');
CREATE FUNCTION dumped_schema.list_keys(_store bigint, _version integer, _cluster bytea, _name bytea, _after_target bytea, _after_key bytea, _count_max bigint, _bytes_target bigint) RETURNS SETOF dumped_schema.request_keys
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    SET enable_sort TO 'off'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  IF "dumped_schema".has_actor_data(_scope) THEN
    RETURN QUERY SELECT scope, target, key, digest, reply, expires FROM (
      SELECT *, sum(octet_length(reply)) OVER (ROWS UNBOUNDED PRECEDING) - octet_length(reply) AS bytes_before FROM (
        SELECT * FROM "dumped_schema".request_keys WHERE scope = _scope AND (target, key) > (_after_target, _after_key)
        ORDER BY target, key LIMIT _count_max
      ) page
    ) sized WHERE bytes_before < _bytes_target;
  END IF;
END $$;
CREATE FUNCTION dumped_schema.list_messages(_store bigint, _version integer, _cluster bytea, _name bytea, _target bytea, _after_due bigint, _after_id bytea, _count_max bigint, _bytes_target bigint) RETURNS TABLE(m_scope integer, m_id bytea, m_target bytea, m_alarm bytea, m_name bytea, m_body bytea, m_due bigint, m_next_at bigint, m_attempts bigint, m_error bytea, m_fetch_token bigint, m_fetch_number bigint, _now bigint, _spec bytea)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _after bytea := int4send(_scope) || _after_id;
BEGIN
  _now := "dumped_schema".clock_micros();
  RETURN QUERY SELECT scope, id, target, alarm, name, body, due, next_at, attempts, error, fetch_token, fetch_number, _now,
    (SELECT w.spec FROM "dumped_schema".wakes w WHERE w.scope = _scope AND w.target = p.target)
  FROM (
    SELECT *, sum(octet_length(body)) OVER (ORDER BY due, id) - octet_length(body) AS bytes_before FROM (
      (SELECT * FROM "dumped_schema".durable_messages WHERE _target = '' AND scope = _scope AND due >= 0 AND (due, id) > (_after_due, _after)
       ORDER BY due, id LIMIT _count_max)
      UNION ALL
      (SELECT * FROM "dumped_schema".durable_messages
       WHERE scope = _scope AND target = _target AND next_at >= 0 AND (due, id) > (_after_due, _after) ORDER BY due, id LIMIT _count_max)
    ) m
  ) p WHERE bytes_before <= _bytes_target ORDER BY due, id;
  IF NOT FOUND THEN
    RETURN NEXT;
  END IF;
END $$;
CREATE TABLE dumped_schema.outside_messages (
    scope integer NOT NULL,
    number bigint NOT NULL,
    target bytea NOT NULL,
    spec bytea,
    name bytea NOT NULL,
    body bytea NOT NULL,
    due bigint,
    key bytea,
    digest bigint NOT NULL,
    deadline bigint,
    sent bigint NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02');
ALTER TABLE ONLY dumped_schema.outside_messages ALTER COLUMN body SET STORAGE EXTERNAL;
CREATE FUNCTION dumped_schema.list_outside(_store bigint, _version integer, _cluster bytea, _name bytea, _after bigint, _count_max bigint, _bytes_target bigint) RETURNS SETOF dumped_schema.outside_messages
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  IF "dumped_schema".has_actor_data(_scope) THEN
    RETURN QUERY SELECT m.* FROM unnest("dumped_schema".next_outside(_scope, _after, _count_max, _bytes_target)) u (number),
    LATERAL (SELECT * FROM "dumped_schema".outside_messages o WHERE o.scope = _scope AND o.number = u.number LIMIT 1) m;
  END IF;
END $$;
CREATE FUNCTION dumped_schema.list_rows(_store bigint, _version integer, _cluster bytea, _name bytea, _of bytea, _after_owner bytea, _after_table text, _after_key bytea, _count_max bigint, _bytes_target bigint) RETURNS TABLE(_owner bytea, _kind text, _table text, _key bytea, _value text)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    SET enable_sort TO 'off'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _id bigint;
BEGIN
  IF NOT "dumped_schema".has_actor_data(_scope) THEN
    RETURN;
  END IF;
  FOR _id, _owner, _kind, _table IN
    SELECT id, owner, kind, name FROM "dumped_schema".actor_tables t
    WHERE scope = _scope AND owner IS NOT NULL AND (owner, name) >= (_after_owner, _after_table)
      AND owner <= coalesce(nullif(_of, ''), decode(repeat('ff', 255), 'hex')) AND (SELECT * FROM "dumped_schema".table_mark(_scope, t.owner))
      AND (SELECT s.state IS NOT NULL FROM "dumped_schema".slots s WHERE s.scope = _scope AND s.id = t.owner)
    ORDER BY owner, name
  LOOP
    FOR _key, _value IN
      SELECT key, value FROM "dumped_schema".table_rows
      WHERE table_id = _id AND key > CASE WHEN _owner = _after_owner AND _table = _after_table THEN _after_key ELSE '' END ORDER BY key
    LOOP
      RETURN NEXT;
      _count_max := _count_max - 1;
      _bytes_target := _bytes_target - octet_length(_value);
      IF _count_max = 0 OR _bytes_target <= 0 THEN
        RETURN;
      END IF;
    END LOOP;
  END LOOP;
END $$;
CREATE FUNCTION dumped_schema.list_sessions(_scope integer, OUT _numbers bigint[], OUT _names bytea[], OUT _addrs text[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
  -- Five numbers for each session.
  SELECT ARRAY(SELECT unnest(array_agg(ARRAY[s.id, s.number, s.lease_ms, s.instance, s.is_settled::integer] ORDER BY s.id))),
    coalesce(array_agg(s.name ORDER BY s.id), '{}'), coalesce(array_agg(s.addr ORDER BY s.id), '{}')
  INTO _numbers, _names, _addrs FROM "dumped_schema".sessions s WHERE s.scope = _scope;
END $$;
CREATE FUNCTION dumped_schema.list_states(_store bigint, _version integer, _cluster bytea, _name bytea, _after bytea, _count_max bigint, _bytes_target bigint) RETURNS TABLE(id bytea, state bytea)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT p.id, p.state FROM (
    SELECT s.id, s.state, sum(octet_length(s.state)) OVER (ORDER BY s.id) - octet_length(s.state) AS bytes_before
    FROM "dumped_schema".slots s WHERE s.scope = _scope AND s.id > _after AND s.state IS NOT NULL ORDER BY s.id LIMIT _count_max
  ) p WHERE p.bytes_before <= _bytes_target ORDER BY p.id;
END $$;
CREATE FUNCTION dumped_schema.load_states(_store bigint, _version integer, _cluster bytea, _name bytea, _instance bigint, _floor bigint, _ids bytea[], _tokens bigint[], _numbers bigint[], _runs bigint[], _writers bigint[], _serials bigint[], OUT _verdicts bigint[], OUT _sizes integer[], OUT _states bytea[]) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := coalesce("dumped_schema".enter(_store, _version, _cluster, _name), "dumped_schema".create_scope(_cluster, _name));
  _last bigint;
  _total bigint;
BEGIN
  IF array_position(_tokens, NULL) IS NOT NULL THEN
    _last := "dumped_schema".lock_counter(_floor);
  END IF;
  _verdicts := ARRAY(
    SELECT CASE
      WHEN u.token IS NOT NULL AND u.token IS DISTINCT FROM s.token THEN -3
      WHEN u.token IS NOT NULL OR (s.loader = _instance AND s.loader_run = u.run) THEN coalesce((
        SELECT token FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND token = s.token FOR NO KEY UPDATE SKIP LOCKED), -1)
      WHEN s.loader = _instance AND s.loader_run > u.run THEN -3
      WHEN s.session IS NOT NULL AND (SELECT true FROM "dumped_schema".sessions WHERE scope = _scope AND id = s.session) THEN -4
      WHEN (SELECT o.yes FROM "dumped_schema".is_over(_scope, u.id, u.writer, u.serial) o) THEN -2
      WHEN s.token IS NULL THEN 0
      ELSE coalesce((SELECT 0 FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id FOR UPDATE SKIP LOCKED), -1)
    END
    FROM unnest(_ids, _tokens, _runs, _writers, _serials) WITH ORDINALITY u (id, token, run, writer, serial, n)
    LEFT JOIN LATERAL (
      SELECT token, session, loader, loader_run FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id LIMIT 1
    ) s ON true ORDER BY u.n);
  -- A repeated load writes too, so that its commit waits for a synchronous standby.
  UPDATE "dumped_schema".slots t SET number = greatest(t.number, u.number) FROM unnest(_ids, _numbers, _verdicts) u (id, number, verdict)
  WHERE u.verdict > 0 AND t.ctid = (SELECT ctid FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id);
  _verdicts := "dumped_schema".give_tokens(_scope, _last, _ids, _verdicts, NULL, _instance, _runs);
  _sizes := ARRAY(
    SELECT (SELECT octet_length(state) FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND u.verdict > 0)
    FROM unnest(_ids, _verdicts) WITH ORDINALITY u (id, verdict, n) ORDER BY u.n);
  SELECT sum(size) INTO _total FROM unnest(_sizes) size;
  IF _total <= 32768 THEN
    _states := ARRAY(
      SELECT (SELECT state FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND u.verdict > 0)
      FROM unnest(_ids, _verdicts) WITH ORDINALITY u (id, verdict, n) ORDER BY u.n);
  END IF;
END $$;
CREATE FUNCTION dumped_schema.load_states_with_kinds(_store bigint, _version integer, _cluster bytea, _name bytea, _instance bigint, _floor bigint, _ids bytea[], _tokens bigint[], _numbers bigint[], _runs bigint[], _writers bigint[], _serials bigint[], _lists bigint[], _other_lists bigint[], _other_kinds bytea[], OUT _verdicts bigint[], OUT _sizes integer[], OUT _states bytea[]) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := coalesce("dumped_schema".enter(_store, _version, _cluster, _name), "dumped_schema".create_scope(_cluster, _name));
  _last bigint;
  _previous bigint[];
  _total bigint;
BEGIN
  IF array_position(_tokens, NULL) IS NOT NULL THEN
    _last := "dumped_schema".lock_counter(_floor);
  END IF;
  SELECT coalesce(array_agg(verdict), '{}'), array_agg(previous) INTO _verdicts, _previous FROM (
    SELECT s.token AS previous, CASE
      WHEN u.list IS NOT NULL AND s.has_state AND (
        SELECT kind FROM "dumped_schema".state_kinds WHERE scope = _scope AND id = u.id AND token = s.token
      ) IN (SELECT o.kind FROM unnest(_other_lists, _other_kinds) o (list, kind) WHERE o.list = u.list) THEN -5
      WHEN u.token IS NOT NULL AND u.token IS DISTINCT FROM s.token THEN -3
      WHEN u.token IS NOT NULL OR (s.loader = _instance AND s.loader_run = u.run) THEN coalesce((
        SELECT token FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND token = s.token FOR NO KEY UPDATE SKIP LOCKED), -1)
      WHEN s.loader = _instance AND s.loader_run > u.run THEN -3
      WHEN s.session IS NOT NULL AND (SELECT true FROM "dumped_schema".sessions WHERE scope = _scope AND id = s.session) THEN -4
      WHEN (SELECT o.yes FROM "dumped_schema".is_over(_scope, u.id, u.writer, u.serial) o) THEN -2
      WHEN s.token IS NULL THEN 0
      ELSE coalesce((SELECT 0 FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id FOR UPDATE SKIP LOCKED), -1)
    END AS verdict
    FROM unnest(_ids, _tokens, _runs, _writers, _serials, _lists) WITH ORDINALITY u (id, token, run, writer, serial, list, n)
    LEFT JOIN LATERAL (
      SELECT token, session, loader, loader_run, state IS NOT NULL AS has_state FROM "dumped_schema".slots
      WHERE scope = _scope AND id = u.id LIMIT 1
    ) s ON true ORDER BY u.n
  ) v;
  -- A repeated load writes too, so that its commit waits for a synchronous standby.
  IF 0 < ANY (_verdicts) THEN
    UPDATE "dumped_schema".slots t SET number = greatest(t.number, u.number) FROM unnest(_ids, _numbers, _verdicts) u (id, number, verdict)
    WHERE u.verdict > 0 AND t.ctid = (SELECT ctid FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id);
  END IF;
  _verdicts := "dumped_schema".give_tokens(_scope, _last, _ids, _verdicts, NULL, _instance, _runs);
  _sizes := ARRAY(
    SELECT (SELECT octet_length(state) FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND u.verdict > 0)
    FROM unnest(_ids, _verdicts) WITH ORDINALITY u (id, verdict, n) ORDER BY u.n);
  SELECT sum(size) INTO _total FROM unnest(_sizes) size;
  IF _total IS NULL THEN
    RETURN;
  END IF;
  -- A save may have committed between the snapshot that showed no other kind and the lock of its slot. The node then calls again.
  IF cardinality(_other_kinds) > 0 THEN
    PERFORM FROM unnest(_ids, _previous, _lists, _sizes) u (id, previous, list, size) WHERE u.size IS NOT NULL AND (
      SELECT kind FROM "dumped_schema".state_kinds WHERE scope = _scope AND id = u.id AND token = u.previous
    ) IN (SELECT o.kind FROM unnest(_other_lists, _other_kinds) o (list, kind) WHERE o.list = u.list);
    IF FOUND THEN
      RAISE 'another kind has just saved the state' USING ERRCODE = 'serialization_failure';
    END IF;
  END IF;
  PERFORM "dumped_schema".carry_kinds(_scope, _ids, _previous, _verdicts);
  IF _total <= 32768 THEN
    _states := ARRAY(
      SELECT (SELECT state FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND u.verdict > 0)
      FROM unnest(_ids, _verdicts) WITH ORDINALITY u (id, verdict, n) ORDER BY u.n);
  END IF;
END $$;
CREATE FUNCTION dumped_schema.lock_counter(_floor bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
DECLARE
  _last bigint;
BEGIN
  SELECT last_token INTO _last FROM "dumped_schema".counter WHERE one FOR NO KEY UPDATE;
  IF NOT FOUND THEN
    RAISE 'the store was replaced' USING ERRCODE = 'HL001';
  END IF;
  RETURN greatest(_last, _floor, (extract(epoch FROM clock_timestamp() - '2020-01-01 00:00+00') * 1000000)::bigint);
END $$;
CREATE FUNCTION dumped_schema.lock_wakes(_scope integer, _targets bytea[], _times bigint[], _specs bytea[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  INSERT INTO "dumped_schema".wakes AS w (scope, target, at, spec)
  SELECT _scope, u.target, coalesce(min(u.at), 9223372036854775807), (array_agg(u.spec ORDER BY u.n) FILTER (WHERE u.spec IS NOT NULL))[1]
  FROM unnest(_targets, _times, _specs) WITH ORDINALITY u (target, at, spec, n) GROUP BY u.target ORDER BY u.target
  ON CONFLICT (scope, target) DO UPDATE SET at = least(w.at, excluded.at), spec = coalesce(w.spec, excluded.spec)
  WHERE excluded.at < 9223372036854775807;
END $$;
CREATE FUNCTION dumped_schema.move_by_kind(_store bigint, _version integer, _cluster bytea, _name bytea, _retention bigint, _count_max bigint, _bytes_target bigint, _surveyed_max bigint, OUT _repeats bigint, OUT _targets bytea[], OUT _specs bytea[], OUT _dues bigint[], OUT _other_targets bytea[], OUT _other_keys bytea[], OUT _now bigint, INOUT _head bigint, INOUT _senders text[], INOUT _sender_floors bigint[], INOUT _kinds bytea[], INOUT _floors bigint[], INOUT _lasts bigint[]) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _is_free boolean := pg_try_advisory_xact_lock(hashtextextended('haulout move dumped_schema', coalesce(_scope, 0)));
  _last bigint;
  _from bigint;
  _xids bigint[];
  _numbers bigint[];
  _new bigint[];
BEGIN
  _now := "dumped_schema".clock_micros();
  IF NOT _is_free THEN
    RETURN;
  END IF;
  _repeats := 0;
  -- The order of these three steps matters. Each number up to _last was drawn before the open senders are listed. So its row is visible
  -- to choose_outside, or belongs to one of them.
  _last := "dumped_schema".last_outside_number();
  IF _last < _head OR _head = 0 THEN
    -- After a restore, the sequence may have gone back, or be behind the rows.
    _head := 0;
    _last := greatest(_last, (SELECT max(number) FROM "dumped_schema".outside_messages WHERE scope = _scope));
  END IF;
  _from := _head;
  IF _last > _head OR cardinality(_senders) > 0 THEN
    WITH open AS MATERIALIZED (
      SELECT * FROM "dumped_schema".open_senders()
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
  SELECT * INTO _head, _kinds, _floors, _lasts, _numbers FROM "dumped_schema".choose_outside(
    _scope, _from, _xids, _sender_floors, _count_max, _bytes_target, _surveyed_max, _last, _kinds, _floors, _lasts);
  IF cardinality(_numbers) = 0 THEN
    RETURN;
  END IF;
  WITH taken AS (
    SELECT m.number, m.target, m.spec, m.name, coalesce(m.due, _now) AS due, m.key, m.digest,
      k.reply IS NULL AND (m.key IS NULL OR row_number() OVER w = 1) AS is_new,
      coalesce(k.reply, first_value(m.name) OVER w) AS first_name, coalesce(k.digest, first_value(m.digest) OVER w) AS first_digest
    FROM unnest(_numbers) u (number)
    CROSS JOIN LATERAL (SELECT * FROM "dumped_schema".outside_messages WHERE scope = _scope AND number = u.number LIMIT 1) m
    LEFT JOIN LATERAL (
      SELECT digest, reply FROM "dumped_schema".request_keys
      WHERE scope = _scope AND target = m.target AND key = 'm'::bytea || m.key AND expires - m.sent >= 0 LIMIT 1
    ) k ON true WINDOW w AS (PARTITION BY m.target, m.key, k.reply IS NULL ORDER BY m.number)
  )
  SELECT array_agg(number) FILTER (WHERE is_new), count(*) FILTER (WHERE NOT is_new), array_agg(target) FILTER (WHERE is_new),
    array_agg(spec) FILTER (WHERE is_new), array_agg(due) FILTER (WHERE is_new),
    array_agg(target) FILTER (WHERE is_other), array_agg(key) FILTER (WHERE is_other)
  INTO _new, _repeats, _targets, _specs, _dues, _other_targets, _other_keys FROM (
    SELECT *, NOT is_new AND (name <> first_name OR "dumped_schema".digests_contradict(digest, first_digest)) AS is_other
    FROM taken ORDER BY number
  ) t;
  PERFORM "dumped_schema".lock_wakes(_scope, _targets, _dues, _specs);
  WITH taken AS (
    DELETE FROM "dumped_schema".outside_messages WHERE ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM "dumped_schema".outside_messages WHERE scope = _scope AND number = u.number) FROM unnest(_numbers) u (number)))
    RETURNING *
  ), added AS MATERIALIZED (
    SELECT *, least(coalesce(deadline, sent + _retention), 253402300799000000) AS expires FROM taken WHERE number IN (SELECT unnest(_new))
  ), keys AS (
    INSERT INTO "dumped_schema".request_keys SELECT _scope, target, 'm'::bytea || key, digest, name, expires FROM added WHERE key IS NOT NULL
    ON CONFLICT (scope, target, key) DO UPDATE SET digest = excluded.digest, reply = excluded.reply, expires = excluded.expires
  )
  INSERT INTO "dumped_schema".durable_messages (scope, id, target, name, body, due, next_at)
  SELECT _scope, int4send(_scope) || int8send(_now) || int8send(number) || "dumped_schema".key_tag(digest, expires), target, name, body,
    coalesce(due, _now), coalesce(due, _now) FROM added;
END $$;
CREATE FUNCTION dumped_schema.move_many(_store bigint, _version integer, _cluster bytea, _name bytea, _retention bigint, _count_max bigint, _bytes_target bigint, _surveyed_max bigint, _receivers_max integer, OUT _count bigint, OUT _repeats bigint, OUT _targets bytea[], OUT _specs bytea[], OUT _dues bigint[], OUT _others_due bigint, OUT _other_targets bytea[], OUT _other_keys bytea[], OUT _conflicts_left_out bigint, OUT _now bigint, INOUT _head bigint, INOUT _senders text[], INOUT _sender_floors bigint[], INOUT _kinds bytea[], INOUT _floors bigint[], INOUT _lasts bigint[]) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    SET work_mem TO '16MB'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _is_free boolean := pg_try_advisory_xact_lock(hashtextextended('haulout move dumped_schema', coalesce(_scope, 0)));
  _last bigint;
  _from bigint;
  _xids bigint[];
  _numbers bigint[];
  _keys "dumped_schema".request_keys[];
  _left_out integer;
BEGIN
  _now := "dumped_schema".clock_micros();
  IF NOT _is_free THEN
    RETURN;
  END IF;
  _count := 0;
  _repeats := 0;
  -- The order of these three steps matters. Each number up to _last was drawn before the open senders are listed. So its row is visible
  -- to choose_outside, or belongs to one of them.
  _last := "dumped_schema".last_outside_number();
  IF _last < _head OR _head = 0 THEN
    -- After a restore, the sequence may have gone back, or be behind the rows.
    _head := 0;
    _last := greatest(_last, (SELECT max(number) FROM "dumped_schema".outside_messages WHERE scope = _scope));
  END IF;
  _from := _head;
  IF _last > _head OR cardinality(_senders) > 0 THEN
    WITH open AS MATERIALIZED (
      SELECT * FROM "dumped_schema".open_senders()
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
  SELECT * INTO _head, _kinds, _floors, _lasts, _numbers FROM "dumped_schema".choose_outside(
    _scope, _from, _xids, _sender_floors, _count_max, _bytes_target, _surveyed_max, _last, _kinds, _floors, _lasts);
  IF cardinality(_numbers) = 0 THEN
    RETURN;
  END IF;
  WITH taken AS (
    DELETE FROM "dumped_schema".outside_messages WHERE ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM "dumped_schema".outside_messages WHERE scope = _scope AND number = u.number) FROM unnest(_numbers) u (number)))
    RETURNING *
  ), repeats AS MATERIALIZED (
    SELECT number, target, key, name <> first_name OR "dumped_schema".digests_contradict(digest, first_digest) AS is_other FROM (
      SELECT m.number, m.target, m.key, m.name, m.digest, k.reply IS NULL AND row_number() OVER w = 1 AS is_new,
        coalesce(k.reply, first_value(m.name) OVER w) AS first_name, coalesce(k.digest, first_value(m.digest) OVER w) AS first_digest
      FROM taken m LEFT JOIN LATERAL (
        SELECT digest, reply FROM "dumped_schema".request_keys
        WHERE scope = _scope AND target = m.target AND key = 'm'::bytea || m.key AND expires - m.sent >= 0 LIMIT 1
      ) k ON true WHERE m.key IS NOT NULL WINDOW w AS (PARTITION BY m.target, m.key, k.reply IS NULL ORDER BY m.number)
    ) keyed WHERE NOT is_new
  ), added AS MATERIALIZED (
    -- In this order, the messages of a receiver share pages, so that its fetch and its acknowledgement touch few of them.
    SELECT number, target, spec, name, body, key, digest, coalesce(due, _now) AS due,
      least(coalesce(deadline, sent + _retention), 253402300799000000) AS expires
    FROM taken WHERE number NOT IN (SELECT number FROM repeats) ORDER BY target, number
  ), inserted AS (
    INSERT INTO "dumped_schema".durable_messages (scope, id, target, name, body, due, next_at)
    SELECT _scope, int4send(_scope) || int8send(_now) || int8send(number) || "dumped_schema".key_tag(digest, expires), target, name, body, due, due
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
    ARRAY(SELECT (_scope, target, 'm'::bytea || key, digest, name, expires)::"dumped_schema".request_keys FROM added WHERE key IS NOT NULL)
  INTO _count, _targets, _specs, _dues, _repeats, _other_targets, _other_keys, _conflicts_left_out, _keys FROM receivers;
  -- Nobody sees the new messages before the commit, so it suffices to lock the wake rows now. Until then, the receivers can commit. The
  -- keys must follow, because the delete of an actor's keys holds its wake row while it waits for their rows.
  PERFORM "dumped_schema".lock_wakes(_scope, _targets, _dues, _specs);
  IF cardinality(_keys) > 0 THEN
    INSERT INTO "dumped_schema".request_keys SELECT * FROM unnest(_keys)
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
CREATE FUNCTION dumped_schema.move_next(_store bigint, _version integer, _cluster bytea, _name bytea, _retention bigint, _count_max bigint, _bytes_target bigint, _surveyed_max bigint, _receivers_max integer, _from bigint, _xids bigint[], _sender_floors bigint[], INOUT _last bigint, INOUT _kinds bytea[], INOUT _floors bigint[], INOUT _lasts bigint[], OUT _reached bigint, OUT _ended bigint[], OUT _count bigint, OUT _repeats bigint, OUT _targets bytea[], OUT _specs bytea[], OUT _dues bigint[], OUT _others_due bigint, OUT _other_targets bytea[], OUT _other_keys bytea[], OUT _conflicts_left_out bigint, OUT _now bigint) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    SET work_mem TO '16MB'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _is_free boolean := pg_try_advisory_xact_lock(hashtextextended('haulout move dumped_schema', coalesce(_scope, 0)));
  _last_before bigint := _last;
  _numbers bigint[];
  _keys "dumped_schema".request_keys[];
  _left_out integer;
BEGIN
  _now := "dumped_schema".clock_micros();
  IF NOT _is_free THEN
    RETURN;
  END IF;
  _count := 0;
  _repeats := 0;
  _last := "dumped_schema".last_outside_number();
  IF _last < _last_before THEN
    -- A restore has set the sequence back, so the cursor is wrong. The node calls again without it.
    RETURN;
  END IF;
  -- One statement has one snapshot. So it never takes a message without the earlier ones of its kind, and sees all messages of the senders
  -- that it finds ended.
  WITH ended AS MATERIALIZED (
    SELECT * FROM unnest(_xids, _sender_floors) u (xid, floor) WHERE "dumped_schema".has_ended(u.xid)
  ), surveyed AS MATERIALIZED (
    SELECT kind, min(number) - 1 AS floor, max(number) AS last, count(*) AS count FROM (
      SELECT "dumped_schema".kind_prefix(target) AS kind, number FROM "dumped_schema".outside_messages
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
          SELECT number, octet_length(body) AS size FROM "dumped_schema".outside_messages
          WHERE scope = _scope AND number > b.floor AND number <= least(b.last, b.floor + _surveyed_max)
            AND "dumped_schema".kind_prefix(target) = b.kind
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
    DELETE FROM "dumped_schema".outside_messages WHERE ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM "dumped_schema".outside_messages WHERE scope = _scope AND number = u.number) FROM unnest(_numbers) u (number)))
    RETURNING *
  ), repeats AS MATERIALIZED (
    SELECT number, target, key, name <> first_name OR "dumped_schema".digests_contradict(digest, first_digest) AS is_other FROM (
      SELECT m.number, m.target, m.key, m.name, m.digest, k.reply IS NULL AND row_number() OVER w = 1 AS is_new,
        coalesce(k.reply, first_value(m.name) OVER w) AS first_name, coalesce(k.digest, first_value(m.digest) OVER w) AS first_digest
      FROM taken m LEFT JOIN LATERAL (
        SELECT digest, reply FROM "dumped_schema".request_keys
        WHERE scope = _scope AND target = m.target AND key = 'm'::bytea || m.key AND expires - m.sent >= 0 LIMIT 1
      ) k ON true WHERE m.key IS NOT NULL WINDOW w AS (PARTITION BY m.target, m.key, k.reply IS NULL ORDER BY m.number)
    ) keyed WHERE NOT is_new
  ), added AS MATERIALIZED (
    -- In this order, the messages of a receiver share pages, so that its fetch and its acknowledgement touch few of them.
    SELECT number, target, spec, name, body, key, digest, coalesce(due, _now) AS due,
      least(coalesce(deadline, sent + _retention), 253402300799000000) AS expires
    FROM taken WHERE number NOT IN (SELECT number FROM repeats) ORDER BY target, number
  ), inserted AS (
    INSERT INTO "dumped_schema".durable_messages (scope, id, target, name, body, due, next_at)
    SELECT _scope, int4send(_scope) || int8send(_now) || int8send(number) || "dumped_schema".key_tag(digest, expires), target, name, body, due, due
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
    ARRAY(SELECT (_scope, target, 'm'::bytea || key, digest, name, expires)::"dumped_schema".request_keys FROM added WHERE key IS NOT NULL)
  INTO _count, _targets, _specs, _dues, _repeats, _other_targets, _other_keys, _conflicts_left_out, _keys FROM receivers;
  -- Nobody sees the new messages before the commit, so it suffices to lock the wake rows now. Until then, the receivers can commit. The
  -- keys must follow, because the delete of an actor's keys holds its wake row while it waits for their rows.
  PERFORM "dumped_schema".lock_wakes(_scope, _targets, _dues, _specs);
  IF cardinality(_keys) > 0 THEN
    INSERT INTO "dumped_schema".request_keys SELECT * FROM unnest(_keys)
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
CREATE FUNCTION dumped_schema.move_outside(_store bigint, _version integer, _cluster bytea, _name bytea, _retention bigint, _count_max bigint, _bytes_target bigint, OUT _repeats bigint, OUT _targets bytea[], OUT _specs bytea[], OUT _dues bigint[], OUT _other_targets bytea[], OUT _other_keys bytea[], OUT _now bigint) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _is_free boolean := pg_try_advisory_xact_lock(hashtextextended('haulout move dumped_schema', coalesce(_scope, 0)));
  _numbers bigint[];
  _new bigint[];
BEGIN
  _now := "dumped_schema".clock_micros();
  IF NOT _is_free THEN
    RETURN;
  END IF;
  _repeats := 0;
  _numbers := "dumped_schema".next_outside(_scope, 0, _count_max, _bytes_target);
  IF cardinality(_numbers) = 0 THEN
    RETURN;
  END IF;
  WITH taken AS (
    SELECT m.number, m.target, m.spec, m.name, coalesce(m.due, _now) AS due, m.key, m.digest,
      k.reply IS NULL AND (m.key IS NULL OR row_number() OVER w = 1) AS is_new,
      coalesce(k.reply, first_value(m.name) OVER w) AS first_name, coalesce(k.digest, first_value(m.digest) OVER w) AS first_digest
    FROM unnest(_numbers) u (number)
    CROSS JOIN LATERAL (SELECT * FROM "dumped_schema".outside_messages WHERE scope = _scope AND number = u.number LIMIT 1) m
    LEFT JOIN LATERAL (
      SELECT digest, reply FROM "dumped_schema".request_keys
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
  PERFORM "dumped_schema".lock_wakes(_scope, _targets, _dues, _specs);
  WITH taken AS (
    DELETE FROM "dumped_schema".outside_messages WHERE ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM "dumped_schema".outside_messages WHERE scope = _scope AND number = u.number) FROM unnest(_numbers) u (number)))
    RETURNING *
  ), added AS MATERIALIZED (
    SELECT * FROM taken WHERE number = ANY (_new)
  ), keys AS (
    INSERT INTO "dumped_schema".request_keys
    SELECT _scope, target, 'm'::bytea || key, digest, name, least(coalesce(deadline, sent + _retention), 253402300799000000)
    FROM added WHERE key IS NOT NULL
    ON CONFLICT (scope, target, key) DO UPDATE SET digest = excluded.digest, reply = excluded.reply, expires = excluded.expires
  )
  INSERT INTO "dumped_schema".durable_messages (scope, id, target, name, body, due, next_at)
  SELECT _scope, int4send(_scope) || int8send(_now) || int8send(number) || int4send(-1), target, name, body, coalesce(due, _now),
    coalesce(due, _now) FROM added;
END $$;
CREATE FUNCTION dumped_schema.next_outside(_scope integer, _after bigint, _count_max bigint, _bytes_target bigint) RETURNS bigint[]
    LANGUAGE plpgsql STABLE
    SET enable_sort TO 'off'
    AS $$
BEGIN
  RETURN ARRAY(
    SELECT number FROM (
      SELECT number, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before FROM (
        SELECT number, octet_length(body) AS size FROM "dumped_schema".outside_messages WHERE scope = _scope AND number > _after
        ORDER BY number LIMIT _count_max
      ) page
    ) sized WHERE bytes_before < _bytes_target);
END $$;
CREATE FUNCTION dumped_schema.open_senders(OUT _sender text, OUT _xid bigint, OUT _is_prepared boolean) RETURNS SETOF record
    LANGUAGE sql
    AS $$
  SELECT virtualtransaction, min(transactionid::text::bigint) FILTER (WHERE mode = 'ExclusiveLock' AND granted), bool_or(pid IS NULL)
  FROM pg_catalog.pg_locks WHERE pid IS DISTINCT FROM pg_backend_pid() GROUP BY virtualtransaction
  HAVING bool_or(
    mode = 'RowExclusiveLock' AND relation = '"dumped_schema".outside_messages'::regclass
    AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database()))
$$;
CREATE FUNCTION dumped_schema.open_session(_store bigint, _version integer, _cluster bytea, _name bytea, _floor bigint, _lease_ms bigint, _instance bigint, _node bytea, _addr text, _is_settled boolean, OUT _numbers bigint[], OUT _names bytea[], OUT _addrs text[], OUT _id bigint) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := coalesce("dumped_schema".enter(_store, _version, _cluster, _name), "dumped_schema".create_scope(_cluster, _name));
BEGIN
  _id := "dumped_schema".lock_counter(_floor) + 1;
  UPDATE "dumped_schema".counter SET last_token = _id WHERE one;
  INSERT INTO "dumped_schema".sessions VALUES (_scope, _id, 0, _lease_ms, _instance, _node, _addr, _is_settled);
  SELECT * INTO _numbers, _names, _addrs FROM "dumped_schema".list_sessions(_scope);
END $$;
CREATE FUNCTION dumped_schema.probe(_store bigint, _version integer, _cluster bytea, _name bytea) RETURNS void
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
BEGIN
DECLARE
  -- No scope and no token is negative, and no two probes have the same row.
  _own integer := -pg_backend_pid();
  _taken bigint[];
BEGIN
  PERFORM "dumped_schema".enter(_store, _version, _cluster, _name);
  BEGIN
    SELECT l._verdicts INTO _taken
    FROM "dumped_schema".load_states(_store, _version, _cluster, _name, 1, 0, '{""}', '{NULL}', '{NULL}', '{0}', '{NULL}', '{NULL}') l;
    PERFORM "dumped_schema".save_states(_store, _version, _cluster, _name, '{""}', _taken, '{1}', '{""}');
    RAISE SQLSTATE 'HL000';
  EXCEPTION WHEN SQLSTATE 'HL000' THEN
  END;
  -- This write makes the commit wait for the disk and a synchronous standby.
  INSERT INTO "dumped_schema".slots (scope, id, token, number) VALUES (_own, '', _own, 0);
  DELETE FROM "dumped_schema".slots WHERE scope = _own AND id = '';
END;
UPDATE "dumped_schema".state_kinds SET token = token WHERE scope = 0;
INSERT INTO "dumped_schema".state_kinds SELECT * FROM "dumped_schema".state_kinds WHERE scope = 0;
END $$;
CREATE FUNCTION dumped_schema.put_keys(_store bigint, _version integer, _cluster bytea, _name bytea, _targets bytea[], _keys bytea[], _digests bigint[], _replies bytea[], _expires bigint[], OUT _count bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := coalesce("dumped_schema".enter(_store, _version, _cluster, _name), "dumped_schema".create_scope(_cluster, _name));
BEGIN
  INSERT INTO "dumped_schema".request_keys SELECT _scope, * FROM unnest(_targets, _keys, _digests, _replies, _expires) ON CONFLICT DO NOTHING;
  GET DIAGNOSTICS _count = ROW_COUNT;
END $$;
CREATE FUNCTION dumped_schema.put_messages(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _targets bytea[], _alarms bytea[], _names bytea[], _bodies bytea[], _dues bigint[], _times bigint[], _attempts bigint[], _errors bytea[], _specs bytea[], OUT _count bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := coalesce("dumped_schema".enter(_store, _version, _cluster, _name), "dumped_schema".create_scope(_cluster, _name));
  _added bytea[];
BEGIN
  PERFORM "dumped_schema".lock_wakes(_scope, _targets, NULL, NULL);
  WITH added AS (
    INSERT INTO "dumped_schema".durable_messages
    SELECT _scope, int4send(_scope) || u.id, u.target, u.alarm, u.name, u.body, u.due, u.at, u.attempts, u.error
    FROM unnest(_ids, _targets, _alarms, _names, _bodies, _dues, _times, _attempts, _errors)
      u (id, target, alarm, name, body, due, at, attempts, error)
    ON CONFLICT DO NOTHING RETURNING id
  )
  SELECT array_agg(id), count(*) INTO _added, _count FROM added;
  PERFORM "dumped_schema".lock_wakes(_scope, array_agg(u.target), array_agg(u.at), array_agg(u.spec))
  FROM unnest(_ids, _targets, _times, _specs) u (id, target, at, spec) WHERE int4send(_scope) || u.id = ANY (_added);
  -- The rows that were inserted only to be locked.
  DELETE FROM "dumped_schema".wakes WHERE ctid = ANY (ARRAY(
    SELECT w.ctid FROM unnest(_targets) u (target),
    LATERAL (SELECT ctid, at FROM "dumped_schema".wakes WHERE scope = _scope AND target = u.target LIMIT 1) w WHERE w.at = 9223372036854775807));
END $$;
CREATE FUNCTION dumped_schema.read_children(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _writers bigint[], _serials bigint[], _all boolean) RETURNS TABLE(id bytea, writer bigint, serial bigint, birth bigint, over_writer bigint, over_serial bigint, run bigint, runner bigint, hash bigint, spec bytea, top bigint, is_over boolean)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  top := coalesce((SELECT s.top FROM "dumped_schema".scopes s WHERE s.id = _scope), 0);
  RETURN NEXT;
  RETURN QUERY
  SELECT u.id, c.writer, c.serial, c.birth, c.over_writer, c.over_serial, c.run, c.runner, c.hash, c.spec, NULL::bigint,
    (SELECT o.yes FROM "dumped_schema".is_over(_scope, u.id, u.writer, u.serial) o)
  FROM unnest(_ids, _writers, _serials) u (id, writer, serial)
  LEFT JOIN LATERAL (SELECT * FROM "dumped_schema".children c WHERE c.scope = _scope AND c.id = u.id LIMIT 1) c ON true
  WHERE _all OR (c.writer, c.serial) IS DISTINCT FROM (u.writer, u.serial);
END $$;
CREATE FUNCTION dumped_schema.read_fetched(_store bigint, _version integer, _cluster bytea, _name bytea, _targets bytea[], _tokens bigint[], _numbers bigint[], _counts bigint[]) RETURNS SETOF dumped_schema.durable_messages
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT m.* FROM unnest(_targets, _tokens, _numbers, _counts) u (target, token, number, count), LATERAL (
    SELECT * FROM "dumped_schema".durable_messages
    WHERE scope = _scope AND target = u.target AND next_at >= 0 AND fetch_token = u.token AND fetch_number = u.number
    ORDER BY next_at, id LIMIT u.count
  ) m;
END $$;
CREATE FUNCTION dumped_schema.read_fetched_from(_store bigint, _version integer, _cluster bytea, _name bytea, _targets bytea[], _tokens bigint[], _numbers bigint[], _counts bigint[], _cursors bigint[]) RETURNS SETOF dumped_schema.durable_messages
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT m.* FROM unnest(_targets, _tokens, _numbers, _counts, _cursors) u (target, token, number, count, cursor), LATERAL (
    SELECT * FROM "dumped_schema".durable_messages
    WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at >= u.cursor AND fetch_token = u.token
      AND fetch_number = u.number
    ORDER BY next_at, id LIMIT u.count
  ) m;
END $$;
CREATE FUNCTION dumped_schema.read_left_out(_store bigint, _version integer, _cluster bytea, _name bytea, _targets bytea[], _tokens bigint[], _numbers bigint[], _counts bigint[], _cursors bigint[], _uncounted boolean[], _held bytea[], _now bigint) RETURNS SETOF dumped_schema.durable_messages
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT m.*
  FROM unnest(_targets, _tokens, _numbers, _counts, _cursors, _uncounted) u (target, token, number, count, cursor, is_uncounted), LATERAL (
    SELECT * FROM "dumped_schema".durable_messages
    WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at >= u.cursor AND fetch_token = u.token
      AND fetch_number = u.number
    ORDER BY next_at, id LIMIT u.count
  ) m WHERE NOT u.is_uncounted;
  -- The commit has given up its locks. A run that was superseded since gets nothing. A message that was put behind the cursor since has
  -- lowered the wake time, and must not be overtaken.
  RETURN QUERY SELECT m.* FROM (
    SELECT u.target, u.count, least(
      u.cursor, (SELECT CASE WHEN claims > 0 THEN 0 ELSE at END FROM "dumped_schema".wakes WHERE scope = _scope AND target = u.target)) AS cursor
    FROM unnest(_targets, _tokens, _counts, _cursors, _uncounted) u (target, token, count, cursor, is_uncounted)
    WHERE u.is_uncounted AND (SELECT token FROM "dumped_schema".slots WHERE scope = _scope AND id = u.target) = u.token OFFSET 0
  ) u, LATERAL (
    SELECT * FROM "dumped_schema".durable_messages
    WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at >= u.cursor AND next_at <= _now AND attempts = 0
      AND id NOT IN (SELECT int4send(_scope) || h FROM unnest(_held) h)
    ORDER BY next_at, id LIMIT u.count
  ) m;
END $$;
CREATE FUNCTION dumped_schema.read_rows(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _confirmed bigint[], _tables text[], _froms bytea[], _tos bytea[], _reversed boolean[], _counts bigint[], _page_bytes bigint, _answer_bytes bigint) RETURNS TABLE(_verdict bigint, _keys bytea[], _values text[], _digest bigint, _reply bytea)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    SET enable_sort TO 'off'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _now bigint := "dumped_schema".clock_micros();
  _read record;
  _bytes bigint;
BEGIN
  FOR _read IN
    SELECT u.low, u.high, u.is_reversed, u.count, s.has_state, k.digest, k.reply, CASE WHEN u.name IS NOT NULL AND s.has_state THEN (
      SELECT id FROM "dumped_schema".actor_tables WHERE scope = _scope AND owner = u.id AND name = u.name
        AND (SELECT * FROM "dumped_schema".table_mark(_scope, u.id))
    ) END AS id
    FROM unnest(_ids, _tokens, _confirmed, _tables, _froms, _tos, _reversed, _counts)
      u (id, token, confirmed, name, low, high, is_reversed, count)
    LEFT JOIN LATERAL (
      SELECT state IS NOT NULL AS has_state FROM "dumped_schema".slots
      WHERE scope = _scope AND id = u.id AND token = u.token AND number >= u.confirmed LIMIT 1
    ) s ON true
    LEFT JOIN LATERAL (
      SELECT digest, reply FROM "dumped_schema".request_keys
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
          (SELECT key, value FROM "dumped_schema".table_rows
           WHERE NOT _read.is_reversed AND table_id = _read.id AND key >= _read.low AND key < _read.high ORDER BY key LIMIT _read.count)
          UNION ALL
          (SELECT key, value FROM "dumped_schema".table_rows
           WHERE _read.is_reversed AND table_id = _read.id AND key >= _read.low AND key < _read.high ORDER BY key DESC LIMIT _read.count)
        ) page
      ) sized WHERE bytes_before < _page_bytes;
      _answer_bytes := _answer_bytes - _bytes;
    END IF;
    RETURN NEXT;
  END LOOP;
END $$;
CREATE FUNCTION dumped_schema.read_rows_or_keys(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _confirmed bigint[], _tables text[], _froms bytea[], _tos bytea[], _reversed boolean[], _counts bigint[], _with_values boolean[], _page_bytes bigint, _answer_bytes bigint) RETURNS TABLE(_verdict bigint, _keys bytea[], _values text[], _digest bigint, _reply bytea)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    SET enable_sort TO 'off'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _now bigint := "dumped_schema".clock_micros();
  _read record;
  _bytes bigint;
BEGIN
  FOR _read IN
    SELECT u.low, u.high, u.is_reversed, u.count, u.has_values, s.has_state, k.digest, k.reply,
      CASE WHEN u.name IS NOT NULL AND s.has_state THEN (
        SELECT id FROM "dumped_schema".actor_tables WHERE scope = _scope AND owner = u.id AND name = u.name
          AND (SELECT * FROM "dumped_schema".table_mark(_scope, u.id))
      ) END AS id
    FROM unnest(_ids, _tokens, _confirmed, _tables, _froms, _tos, _reversed, _counts, _with_values)
      u (id, token, confirmed, name, low, high, is_reversed, count, has_values)
    LEFT JOIN LATERAL (
      SELECT state IS NOT NULL AS has_state FROM "dumped_schema".slots
      WHERE scope = _scope AND id = u.id AND token = u.token AND number >= u.confirmed LIMIT 1
    ) s ON true
    LEFT JOIN LATERAL (
      SELECT digest, reply FROM "dumped_schema".request_keys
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
        SELECT key FROM "dumped_schema".table_rows WHERE table_id = _read.id AND key >= _read.low AND key < _read.high
        ORDER BY key LIMIT _read.count);
    ELSIF _verdict = 1 AND _read.id IS NOT NULL THEN
      SELECT array_agg(key), array_agg(value), coalesce(sum(octet_length(value)), 0) INTO _keys, _values, _bytes FROM (
        SELECT key, value, sum(octet_length(value)) OVER (ROWS UNBOUNDED PRECEDING) - octet_length(value) AS bytes_before FROM (
          (SELECT key, value FROM "dumped_schema".table_rows
           WHERE NOT _read.is_reversed AND table_id = _read.id AND key >= _read.low AND key < _read.high ORDER BY key LIMIT _read.count)
          UNION ALL
          (SELECT key, value FROM "dumped_schema".table_rows
           WHERE _read.is_reversed AND table_id = _read.id AND key >= _read.low AND key < _read.high ORDER BY key DESC LIMIT _read.count)
        ) page
      ) sized WHERE bytes_before < _page_bytes;
      _answer_bytes := _answer_bytes - _bytes;
    END IF;
    RETURN NEXT;
  END LOOP;
END $$;
CREATE FUNCTION dumped_schema.read_states(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[]) RETURNS TABLE(token bigint, state bytea)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT s.token, s.state FROM unnest(_ids) WITH ORDINALITY u (id, n)
  LEFT JOIN LATERAL (SELECT * FROM "dumped_schema".slots s WHERE s.scope = _scope AND s.id = u.id LIMIT 1) s ON true ORDER BY u.n;
END $$;
CREATE FUNCTION dumped_schema.recount(_store bigint, _version integer, _cluster bytea, _name bytea) RETURNS void
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  PERFORM FROM "dumped_schema".scopes WHERE id = _scope FOR NO KEY UPDATE;
  UPDATE "dumped_schema".scopes SET checksum = "dumped_schema".wrap((SELECT coalesce(sum(hash), 0) FROM "dumped_schema".children WHERE scope = _scope))
  WHERE id = _scope;
END $$;
CREATE FUNCTION dumped_schema.release_locks(_scope integer, _session bigint, _ids bytea[]) RETURNS boolean[]
    LANGUAGE plpgsql
    AS $$
DECLARE
  _locked tid[];
  _released boolean[];
BEGIN
  SELECT array_agg(l.ctid) FILTER (WHERE l.ctid IS NOT NULL), array_agg(l.ctid IS NOT NULL OR (
    SELECT session FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id) IS DISTINCT FROM _session ORDER BY u.n)
  INTO _locked, _released FROM unnest(_ids) WITH ORDINALITY u (id, n)
  LEFT JOIN LATERAL (
    SELECT ctid FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND session = _session FOR UPDATE SKIP LOCKED
  ) l ON true;
  DELETE FROM "dumped_schema".slots WHERE ctid = ANY (_locked) AND state IS NULL;
  UPDATE "dumped_schema".slots SET session = NULL WHERE ctid = ANY (_locked);
  RETURN _released;
END $$;
CREATE FUNCTION dumped_schema.remove_messages(_scope integer, _ids bytea[], OUT _count bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
DECLARE
  _targets bytea[] := ARRAY(SELECT DISTINCT target FROM "dumped_schema".durable_messages WHERE id = ANY (_ids));
BEGIN
  PERFORM "dumped_schema".lock_wakes(_scope, _targets, NULL, NULL);
  DELETE FROM "dumped_schema".durable_messages WHERE id = ANY (_ids) AND target = ANY (_targets);
  GET DIAGNOSTICS _count = ROW_COUNT;
  PERFORM "dumped_schema".reset_wakes(_scope, "dumped_schema".clock_micros(), _targets, NULL, NULL);
END $$;
CREATE FUNCTION dumped_schema.remove_versions(_scope integer, _ids bytea[], _writers bigint[], _serials bigint[]) RETURNS numeric
    LANGUAGE plpgsql
    AS $$
DECLARE
  _sum numeric;
BEGIN
  PERFORM "dumped_schema".add_seen(_scope, _writers, _serials);
  WITH deleted AS (
    DELETE FROM "dumped_schema".children WHERE ctid = ANY (ARRAY(
      SELECT c.ctid FROM unnest(_ids, _writers, _serials) u (id, writer, serial),
      LATERAL (SELECT ctid, writer, serial FROM "dumped_schema".children WHERE scope = _scope AND id = u.id LIMIT 1) c
      WHERE c.writer = u.writer AND c.serial = u.serial))
    RETURNING hash
  ) SELECT coalesce(sum(hash), 0) INTO _sum FROM deleted;
  RETURN _sum;
END $$;
CREATE FUNCTION dumped_schema.renew_and_acquire(_store bigint, _version integer, _cluster bytea, _name bytea, _session bigint, _number bigint, _is_settled boolean, _floor bigint, _expired_ids bigint[], _expired_numbers bigint[], _release bytea[], _acquire bytea[], _writers bigint[], _serials bigint[], OUT _numbers bigint[], OUT _names bytea[], OUT _addrs text[], OUT _previous bigint, OUT _checksum bigint, OUT _released boolean[], OUT _verdicts bigint[], OUT _holders bigint[]) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _tokens bigint[];
BEGIN
  LOOP
    BEGIN
      PERFORM "dumped_schema".lock_counter(_floor);
      PERFORM FROM "dumped_schema".sessions WHERE scope = _scope AND id = _session AND number < _number FOR NO KEY UPDATE SKIP LOCKED;
      IF NOT FOUND THEN
        RAISE SQLSTATE 'HL000';
      END IF;
      _tokens := ARRAY(
        SELECT (SELECT token FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id)
        FROM unnest(_acquire) WITH ORDINALITY u (id, n) ORDER BY u.n);
      SELECT * INTO _numbers, _names, _addrs, _previous, _checksum, _released, _verdicts, _holders FROM "dumped_schema".renew_session(
        _store, _version, _cluster, _name, _session, _number, _is_settled, _floor,
        _expired_ids, _expired_numbers, _release, _acquire, _writers, _serials);
      IF 0 < ANY (_tokens) THEN
        PERFORM "dumped_schema".carry_kinds(_scope, _acquire, _tokens, _verdicts);
      END IF;
      RETURN;
    EXCEPTION WHEN SQLSTATE 'HL000' THEN
    END;
    BEGIN
      SELECT number INTO _previous FROM "dumped_schema".sessions WHERE scope = _scope AND id = _session FOR NO KEY UPDATE;
      IF NOT FOUND OR _previous >= _number THEN
        RETURN;
      END IF;
      RAISE SQLSTATE 'HL000';
    EXCEPTION WHEN SQLSTATE 'HL000' THEN
    END;
  END LOOP;
END $$;
CREATE FUNCTION dumped_schema.renew_session(_store bigint, _version integer, _cluster bytea, _name bytea, _session bigint, _number bigint, _is_settled boolean, _floor bigint, _expired_ids bigint[], _expired_numbers bigint[], _release bytea[], _acquire bytea[], _writers bigint[], _serials bigint[], OUT _numbers bigint[], OUT _names bytea[], OUT _addrs text[], OUT _previous bigint, OUT _checksum bigint, OUT _released boolean[], OUT _verdicts bigint[], OUT _holders bigint[]) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  SELECT number, '{}', '{}', '{}' INTO _previous, _released, _verdicts, _holders
  FROM "dumped_schema".sessions WHERE scope = _scope AND id = _session FOR NO KEY UPDATE;
  IF NOT FOUND OR _previous >= _number THEN
    RETURN;
  END IF;
  UPDATE "dumped_schema".sessions SET number = _number, is_settled = _is_settled WHERE scope = _scope AND id = _session;
  IF cardinality(_expired_ids) > 0 THEN
    DELETE FROM "dumped_schema".sessions WHERE ctid = ANY (ARRAY(
      SELECT l.ctid FROM unnest(_expired_ids, _expired_numbers) u (id, number), LATERAL (
        SELECT ctid FROM "dumped_schema".sessions WHERE scope = _scope AND id = u.id AND number = u.number AND id <> _session
        FOR UPDATE SKIP LOCKED
      ) l));
  END IF;
  IF cardinality(_release) > 0 THEN
    _released := "dumped_schema".release_locks(_scope, _session, _release);
  END IF;
  IF cardinality(_acquire) > 0 THEN
    SELECT * INTO _verdicts, _holders FROM "dumped_schema".acquire_locks(_scope, _session, _floor, _acquire, _writers, _serials);
  END IF;
  SELECT checksum INTO _checksum FROM "dumped_schema".scopes WHERE id = _scope;
  SELECT * INTO _numbers, _names, _addrs FROM "dumped_schema".list_sessions(_scope);
END $$;
CREATE FUNCTION dumped_schema.renew_wakes(_scope integer, _now bigint, _targets bytea[], _tids tid[], _old_times bigint[], _fetches boolean[], _specs bytea[], INOUT _cursors bigint[], OUT _times bigint[], OUT _has_due boolean[], OUT _knocks bigint[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  _soon bigint := _now + 500000;
  _latest bigint := _now + 1000000;
BEGIN
  WITH firsts AS MATERIALIZED (
    -- The cursor is only a hint, so it never decides that nothing is to be done soon.
    SELECT u.*, coalesce(
      (SELECT next_at FROM "dumped_schema".durable_messages
       WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at >= u.cursor AND next_at <= _soon ORDER BY next_at LIMIT 1),
      (SELECT next_at FROM "dumped_schema".durable_messages WHERE scope = _scope AND target = u.target AND next_at >= 0 ORDER BY next_at LIMIT 1)
    ) AS first
    FROM unnest(_targets, _tids, _old_times, _fetches, _specs, _cursors) WITH ORDINALITY u (target, tid, old, fetches, spec, cursor, n)
  ), nexts AS MATERIALIZED (
    SELECT f.*, coalesce(f.first <= _now, false) AS has_due, CASE WHEN f.first <= _now THEN (
      SELECT next_at FROM "dumped_schema".durable_messages WHERE scope = _scope AND target = f.target AND next_at >= 0 AND next_at > _now
      ORDER BY next_at LIMIT 1
    ) ELSE f.first END AS next FROM firsts f
  ), found AS MATERIALIZED (
    SELECT f.*, k.knock, least(CASE WHEN f.next > _soon THEN f.next END, CASE
      WHEN NOT f.has_due AND k.knock IS NULL THEN NULL
      WHEN f.old <= _latest AND (f.has_due AND NOT f.fetches OR f.old >= coalesce(k.knock, _now) + 250000) THEN f.old
      ELSE _latest
    END) AS at FROM nexts f, LATERAL (SELECT CASE WHEN f.next <= _soon THEN f.next END AS knock) k
  ), updated AS (
    UPDATE "dumped_schema".wakes t SET at = f.at, claims = 0, spec = coalesce(f.spec, t.spec) FROM found f
    WHERE t.ctid = f.tid AND f.at IS NOT NULL AND (t.at, t.claims, t.spec) IS DISTINCT FROM (f.at, 0, coalesce(f.spec, t.spec))
  ), deleted AS (
    DELETE FROM "dumped_schema".wakes WHERE ctid = ANY (ARRAY(SELECT tid FROM found WHERE at IS NULL))
  )
  SELECT array_agg(at ORDER BY n), array_agg(has_due ORDER BY n), array_agg(knock ORDER BY n),
    array_agg(CASE WHEN target IS NOT NULL THEN least(first, _now) END ORDER BY n)
  INTO _times, _has_due, _knocks, _cursors FROM found;
END $$;
CREATE FUNCTION dumped_schema.reset_wakes(_scope integer, _now bigint, _targets bytea[], _fetches boolean[], _specs bytea[], OUT _times bigint[], OUT _has_due boolean[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
  WITH found AS MATERIALIZED (
    SELECT u.n, u.spec, w.ctid AS tid, coalesce(f.next_at <= _now, false) AS has_due, CASE WHEN f.next_at <= _now THEN least(
      _now + 1000000, CASE WHEN u.fetches IS NOT TRUE THEN w.at END,
      (SELECT next_at FROM "dumped_schema".durable_messages WHERE scope = _scope AND target = u.target AND next_at >= 0 AND next_at > _now
       ORDER BY next_at LIMIT 1)
    ) ELSE f.next_at END AS at
    FROM unnest(_targets, _fetches, _specs) WITH ORDINALITY u (target, fetches, spec, n)
    LEFT JOIN LATERAL (SELECT ctid, at FROM "dumped_schema".wakes WHERE scope = _scope AND target = u.target LIMIT 1) w ON true
    LEFT JOIN LATERAL (
      SELECT next_at FROM "dumped_schema".durable_messages WHERE scope = _scope AND target = u.target AND next_at >= 0 ORDER BY next_at LIMIT 1
    ) f ON true
  ), updated AS (
    UPDATE "dumped_schema".wakes t SET at = f.at, claims = 0, spec = coalesce(f.spec, t.spec) FROM found f
    WHERE t.ctid = f.tid AND f.at IS NOT NULL
  ), deleted AS (
    DELETE FROM "dumped_schema".wakes WHERE ctid = ANY (ARRAY(SELECT tid FROM found WHERE at IS NULL))
  )
  SELECT array_agg(at ORDER BY n), array_agg(has_due ORDER BY n) INTO _times, _has_due FROM found;
END $$;
CREATE FUNCTION dumped_schema.retry_messages(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], OUT _count bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _targets bytea[];
  _dues bigint[];
BEGIN
  SELECT array_agg(id), array_agg(target), array_agg(due) INTO _ids, _targets, _dues FROM "dumped_schema".durable_messages
  WHERE id = ANY (ARRAY(SELECT int4send(_scope) || u FROM unnest(_ids) u)) AND due <= "dumped_schema".clock_micros();
  PERFORM "dumped_schema".lock_wakes(_scope, _targets, _dues, NULL);
  UPDATE "dumped_schema".durable_messages SET next_at = due WHERE id = ANY (_ids);
  GET DIAGNOSTICS _count = ROW_COUNT;
  IF _count < cardinality(_ids) THEN
    RAISE 'a message has just been acknowledged' USING ERRCODE = 'serialization_failure';
  END IF;
END $$;
CREATE FUNCTION dumped_schema.save_states(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _states bytea[]) RETURNS bigint[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _locked tid[];
BEGIN
  _locked := ARRAY(
    SELECT (
      SELECT ctid FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND token = u.token AND number <= u.number
      FOR NO KEY UPDATE SKIP LOCKED
    ) FROM unnest(_ids, _tokens, _numbers) u (id, token, number));
  UPDATE "dumped_schema".slots t SET number = u.number, state = u.state FROM unnest(_locked, _numbers, _states) u (tid, number, state)
  WHERE t.ctid = u.tid;
  IF array_position(_locked, NULL) IS NULL THEN
    RETURN array_fill(1::bigint, ARRAY[cardinality(_ids)]);
  END IF;
  RETURN ARRAY(
    SELECT CASE WHEN u.tid IS NOT NULL THEN 1 ELSE coalesce((
      SELECT -1 FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND token = u.token AND number <= u.number), -3) END
    FROM unnest(_ids, _tokens, _numbers, _locked) u (id, token, number, tid));
END $$;
CREATE FUNCTION dumped_schema.save_states_with_alarms(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _states bytea[], _kinds bytea[], OUT _verdicts bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
BEGIN
  _verdicts := "dumped_schema".save_states_with_kinds(_store, _version, _cluster, _name, _ids, _tokens, _numbers, _states, _kinds);
  PERFORM "dumped_schema".cancel_alarms("dumped_schema".enter(_store, _version, _cluster, _name), ARRAY(
    SELECT u.id FROM unnest(_ids, _states, _verdicts) u (id, state, verdict) WHERE u.verdict = 1 AND u.state IS NULL));
END $$;
CREATE FUNCTION dumped_schema.save_states_with_kinds(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _states bytea[], _kinds bytea[]) RETURNS bigint[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _locked tid[];
BEGIN
  _locked := ARRAY(
    SELECT (
      SELECT ctid FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND token = u.token AND number <= u.number
      FOR NO KEY UPDATE SKIP LOCKED
    ) FROM unnest(_ids, _tokens, _numbers) u (id, token, number));
  WITH saved AS (
    UPDATE "dumped_schema".slots t SET number = u.number, state = u.state
    FROM unnest(_locked, _numbers, _states, _kinds) u (tid, number, state, kind) WHERE t.ctid = u.tid RETURNING t.id, t.token, u.kind
  )
  INSERT INTO "dumped_schema".state_kinds AS k SELECT _scope, id, token, kind FROM saved WHERE kind IS NOT NULL
  ON CONFLICT (scope, id) DO UPDATE SET token = excluded.token, kind = excluded.kind
  WHERE k.token <> excluded.token OR k.kind <> excluded.kind;
  IF array_position(_states, NULL) IS NOT NULL THEN
    PERFORM "dumped_schema".delete_kinds(_scope, ARRAY(
      SELECT u.id FROM unnest(_ids, _locked, _states) u (id, tid, state) WHERE u.tid IS NOT NULL AND u.state IS NULL));
  END IF;
  IF array_position(_locked, NULL) IS NULL THEN
    RETURN array_fill(1::bigint, ARRAY[cardinality(_ids)]);
  END IF;
  RETURN ARRAY(
    SELECT CASE WHEN u.tid IS NOT NULL THEN 1 ELSE coalesce((
      SELECT -1 FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id AND token = u.token AND number <= u.number), -3) END
    FROM unnest(_ids, _tokens, _numbers, _locked) u (id, token, number, tid));
END $$;
CREATE FUNCTION dumped_schema.send(scope text, kind text, actor text, request text, body jsonb DEFAULT '{}'::jsonb, key text DEFAULT NULL::text, due timestamp with time zone DEFAULT NULL::timestamp with time zone, cluster text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
  _target bytea := convert_to(kind || '/' || actor, 'UTF8');
  _body bytea := decode('c1006a', 'hex') || convert_to(body::text, 'UTF8');
  _key bytea := convert_to(key, 'UTF8');
  _problem text := CASE
    WHEN num_nulls(scope, kind, actor, request, body) > 0 THEN 'scope, kind, actor, request and body must not be NULL'
    WHEN octet_length(_target) > 255 THEN format('the id KIND/actor has %s bytes, and the limit is 255', octet_length(_target))
    WHEN octet_length(_body) > 65536 THEN format('the body has %s bytes, and the limit is 65533', octet_length(_body) - 3)
    WHEN octet_length(_key) NOT BETWEEN 1 AND 255 THEN format('the key has %s bytes, and must have 1 to 255', octet_length(_key))
    WHEN due >= '10000-01-01 00:00+00' THEN 'the due time must be before the year 10000'
  END;
BEGIN
  IF _problem IS NULL THEN
    INSERT INTO "dumped_schema".outside_messages (scope, target, spec, name, body, due, key, digest, sent)
    SELECT a.scope, _target, a.spec, a.request, _body,
      CASE WHEN send.due IS NOT NULL THEN least(ceil(extract(epoch FROM greatest(send.due, 'epoch')) * 1000000), 253402300799000000) END,
      _key, CASE WHEN _key IS NULL THEN 1 ELSE jsonb_hash_extended(send.body, 0) << 2 | 1 END, "dumped_schema".clock_micros()
    FROM "dumped_schema".accepted_requests a
    WHERE a.scope_name = convert_to(send.scope, 'UTF8') AND a.kind = convert_to(send.kind, 'UTF8') AND a.kind <> ''
      AND a.request = convert_to(send.request, 'UTF8') AND a.cluster = coalesce(convert_to(send.cluster, 'UTF8'), (
        SELECT (array_agg(s.cluster))[1] FROM "dumped_schema".accepted_requests s
        WHERE s.scope_name = convert_to(send.scope, 'UTF8') AND s.kind = '' HAVING count(*) = 1));
    IF FOUND THEN
      RETURN;
    END IF;
    SELECT CASE
      WHEN count(*) FILTER (WHERE a.kind = '') = 0 THEN format(
        'the scope %L or its cluster is unknown, or no node has joined it with ScopeBuilder::outside_messages', left(send.scope, 255))
      WHEN count(*) FILTER (WHERE a.kind = '') > 1 THEN format('several clusters have the scope %L: name one with cluster =>', send.scope)
      WHEN NOT bool_or(a.kind <> '' AND a.kind = convert_to(send.kind, 'UTF8')) THEN format('the scope has no actor of the kind %L', send.kind)
      ELSE format('the kind %L has no request %L', send.kind, left(send.request, 255))
    END INTO _problem FROM "dumped_schema".accepted_requests a
    WHERE a.scope_name = convert_to(send.scope, 'UTF8') AND a.cluster = coalesce(convert_to(send.cluster, 'UTF8'), a.cluster);
  END IF;
  RAISE 'haulout: nothing was sent, because %', _problem USING ERRCODE = 'invalid_parameter_value';
END $$;
CREATE FUNCTION dumped_schema.send_if_exists(scope text, kind text, actor text, request text, body jsonb DEFAULT '{}'::jsonb, key text DEFAULT NULL::text, due timestamp with time zone DEFAULT NULL::timestamp with time zone, cluster text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
  PERFORM "dumped_schema".send(scope, kind, actor, request, (repeat('[', 128) || '"e", ' || body::text || repeat(']', 128))::jsonb, key, due, cluster);
END $$;
CREATE FUNCTION dumped_schema.send_many(scope text, kind text, actors text[], request text, bodies jsonb[] DEFAULT NULL::jsonb[], keys text[] DEFAULT NULL::text[], dues timestamp with time zone[] DEFAULT NULL::timestamp with time zone[], cluster text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
  _count integer := coalesce(cardinality(actors), 0);
  _now bigint := "dumped_schema".clock_micros();
  _accepted "dumped_schema".accepted_requests;
  _bad record;
BEGIN
  IF cardinality(bodies) <> _count OR cardinality(keys) <> _count OR cardinality(dues) <> _count THEN
    RAISE 'haulout: nothing was sent, because bodies, keys and dues must each be NULL or have as many items as actors, which has %', _count
    USING ERRCODE = 'invalid_parameter_value';
  END IF;
  SELECT * INTO _accepted FROM "dumped_schema".accepted_requests a
  WHERE a.scope_name = convert_to(send_many.scope, 'UTF8') AND a.kind = convert_to(send_many.kind, 'UTF8') AND a.kind <> ''
    AND a.request = convert_to(send_many.request, 'UTF8') AND a.cluster = coalesce(convert_to(send_many.cluster, 'UTF8'), (
      SELECT (array_agg(s.cluster))[1] FROM "dumped_schema".accepted_requests s
      WHERE s.scope_name = convert_to(send_many.scope, 'UTF8') AND s.kind = '' HAVING count(*) = 1));
  IF NOT FOUND THEN
    PERFORM "dumped_schema".send(scope, kind, '', request, cluster => cluster);
    RAISE 'haulout: nothing was sent, because a node has opted in during the call: try again' USING ERRCODE = 'serialization_failure';
  END IF;
  WITH encoded AS (
    SELECT u.n, u.due, convert_to(send_many.kind || '/' || u.actor, 'UTF8') AS target, convert_to(u.key, 'UTF8') AS key,
      decode('c1006a', 'hex') || convert_to(b.body::text, 'UTF8') AS body,
      CASE WHEN u.key IS NULL THEN 1 ELSE jsonb_hash_extended(b.body, 0) << 2 | 1 END AS digest
    FROM unnest(actors, bodies, keys, dues) WITH ORDINALITY u (actor, body, key, due, n),
      LATERAL (SELECT CASE WHEN bodies IS NULL THEN '{}' ELSE u.body END AS body) b
    OFFSET 0
  ), items AS MATERIALIZED (
    SELECT *, (target IS NULL OR body IS NULL OR octet_length(target) > 255 OR octet_length(body) > 65536
      OR octet_length(key) NOT BETWEEN 1 AND 255 OR due >= '10000-01-01 00:00+00') IS TRUE AS is_bad
    FROM encoded
  ), appended AS (
    INSERT INTO "dumped_schema".outside_messages (scope, target, spec, name, body, due, key, digest, sent)
    SELECT _accepted.scope, target, _accepted.spec, _accepted.request, body,
      CASE WHEN due IS NOT NULL THEN least(ceil(extract(epoch FROM greatest(due, 'epoch')) * 1000000), 253402300799000000) END,
      key, digest, _now
    FROM items WHERE NOT is_bad
  )
  SELECT min(n) AS n INTO _bad FROM items WHERE is_bad;
  IF _bad.n IS NULL THEN
    RETURN;
  END IF;
  SELECT * INTO _bad FROM unnest(actors, bodies, keys, dues) WITH ORDINALITY u (actor, body, key, due, n) WHERE u.n = _bad.n;
  BEGIN
    PERFORM "dumped_schema".send(
      scope, kind, _bad.actor, request, CASE WHEN bodies IS NULL THEN '{}' ELSE _bad.body END, _bad.key, _bad.due, cluster);
    RAISE 'haulout: nothing was sent, because an argument is invalid' USING ERRCODE = 'invalid_parameter_value';
  EXCEPTION WHEN invalid_parameter_value THEN
    RAISE '% (item % of %, for the actor %)', SQLERRM, _bad.n, _count, quote_nullable(left(_bad.actor, 255))
    USING ERRCODE = 'invalid_parameter_value';
  END;
END $$;
CREATE FUNCTION dumped_schema.snapshot(_store bigint, _version integer, _cluster bytea, _name bytea, _unless bigint) RETURNS TABLE(id bytea, writer bigint, serial bigint, birth bigint, over_writer bigint, over_serial bigint, run bigint, runner bigint, hash bigint, spec bytea, top bigint, checksum bigint, seen bigint[])
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
BEGIN
  SELECT coalesce(max(s.top), 0), coalesce(max(s.checksum), 0) INTO top, checksum FROM "dumped_schema".scopes s WHERE s.id = _scope;
  seen := ARRAY(SELECT unnest(ARRAY[s.writer, s.low, s.high]) FROM "dumped_schema".seen s WHERE s.scope = _scope);
  RETURN NEXT;
  IF checksum IS DISTINCT FROM _unless THEN
    RETURN QUERY
    SELECT c.id, c.writer, c.serial, c.birth, c.over_writer, c.over_serial, c.run, c.runner, c.hash, c.spec,
      NULL::bigint, NULL::bigint, NULL::bigint[]
    FROM "dumped_schema".children c WHERE c.scope = _scope;
  END IF;
END $$;
CREATE FUNCTION dumped_schema.sweep(_store bigint, _version integer, _cluster bytea, _name bytea, _scans boolean, _count_max bigint, _margin bigint, OUT _has_more boolean, OUT _is_needed boolean) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    SET enable_sort TO 'off'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _dropped bigint[];
  _horizon bigint := "dumped_schema".clock_micros();
  _count bigint;
BEGIN
  _has_more := false;
  _is_needed := "dumped_schema".has_actor_data(_scope);
  IF NOT _is_needed OR NOT pg_try_advisory_xact_lock(hashtextextended('haulout sweep dumped_schema', _scope)) THEN
    RETURN;
  END IF;
  IF _scans THEN
    PERFORM "dumped_schema".drop_orphans(_scope, _count_max * 2);
  END IF;
  _dropped := ARRAY(SELECT id FROM "dumped_schema".actor_tables WHERE scope = _scope AND owner IS NULL LIMIT _count_max);
  DELETE FROM "dumped_schema".table_rows WHERE ctid = ANY (ARRAY(
    SELECT tid FROM (
      SELECT tid, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before FROM (
        SELECT r.* FROM unnest(_dropped) u (id),
        LATERAL (SELECT ctid AS tid, octet_length(value) AS size FROM "dumped_schema".table_rows WHERE table_id = u.id OFFSET 0) r LIMIT _count_max
      ) page
    ) sized WHERE bytes_before < 33554432));
  DELETE FROM "dumped_schema".actor_tables WHERE id = ANY (ARRAY(
    SELECT id FROM unnest(_dropped) u (id) WHERE (SELECT true FROM "dumped_schema".table_rows WHERE table_id = u.id LIMIT 1) IS NULL));
  _horizon := least(_horizon, (SELECT sent FROM "dumped_schema".outside_messages WHERE scope = _scope ORDER BY number LIMIT 1)) - _margin;
  DELETE FROM "dumped_schema".request_keys WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM "dumped_schema".request_keys WHERE scope = _scope AND expires >= 0 AND expires < _horizon
    ORDER BY expires LIMIT _count_max FOR UPDATE SKIP LOCKED));
  GET DIAGNOSTICS _count = ROW_COUNT;
  _has_more := cardinality(_dropped) > 0 OR _count = _count_max;
END $$;
CREATE FUNCTION dumped_schema.sweep_sparing_repeats(_store bigint, _version integer, _cluster bytea, _name bytea, _scans boolean, _count_max bigint, _margin bigint, OUT _has_more boolean, OUT _is_needed boolean) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    SET enable_sort TO 'off'
    AS $$
DECLARE
  _scope integer := "dumped_schema".enter(_store, _version, _cluster, _name);
  _horizon bigint := "dumped_schema".clock_micros() - _margin;
  _repeated tid[];
  _count bigint;
BEGIN
  -- With this margin it removes no key.
  SELECT * INTO _has_more, _is_needed FROM "dumped_schema".sweep(_store, _version, _cluster, _name, _scans, _count_max, 253402300799000000);
  IF NOT _is_needed OR NOT pg_try_advisory_xact_lock(hashtextextended('haulout sweep dumped_schema', _scope)) THEN
    RETURN;
  END IF;
  PERFORM FROM "dumped_schema".request_keys WHERE scope = _scope AND expires >= 0 AND expires < _horizon ORDER BY expires LIMIT 1;
  IF NOT FOUND THEN
    RETURN;
  END IF;
  _repeated := ARRAY(
    SELECT k.ctid FROM "dumped_schema".outside_messages m, LATERAL (
      SELECT ctid FROM "dumped_schema".request_keys
      WHERE scope = _scope AND target = m.target AND key = 'm'::bytea || m.key AND expires - m.sent >= 0 LIMIT 1
    ) k WHERE m.scope = _scope AND m.key IS NOT NULL AND m.sent < _horizon);
  DELETE FROM "dumped_schema".request_keys WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM "dumped_schema".request_keys
    WHERE scope = _scope AND expires >= 0 AND expires < _horizon AND ctid NOT IN (SELECT unnest(_repeated))
    ORDER BY expires LIMIT _count_max FOR UPDATE SKIP LOCKED));
  GET DIAGNOSTICS _count = ROW_COUNT;
  _has_more := _has_more OR _count = _count_max;
END $$;
CREATE FUNCTION dumped_schema.table_mark(_scope integer, _owner bytea) RETURNS SETOF boolean
    LANGUAGE sql STABLE
    AS $$
  SELECT true FROM "dumped_schema".durable_messages WHERE scope = _scope AND target = _owner AND alarm = decode('fe', 'hex')
$$;
CREATE FUNCTION dumped_schema.update_children(_store bigint, _version integer, _cluster bytea, _name bytea, _top bigint, _removed_ids bytea[], _removed_writers bigint[], _removed_serials bigint[], _ids bytea[], _writers bigint[], _serials bigint[], _births bigint[], _over_writers bigint[], _over_serials bigint[], _runs bigint[], _runners bigint[], _hashes bigint[], _specs bytea[], OUT _new_top bigint, OUT _differing bigint[]) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := coalesce("dumped_schema".enter(_store, _version, _cluster, _name), "dumped_schema".create_scope(_cluster, _name));
  _refused bytea[];
BEGIN
  -- The rows are read after the lock is taken, so that they can't change before the write.
  PERFORM FROM "dumped_schema".scopes WHERE id = _scope FOR NO KEY UPDATE;
  _refused := ARRAY(
    SELECT id FROM (
      SELECT u.id, c.writer, c.serial FROM unnest(_ids, _writers, _serials) u (id, writer, serial),
      LATERAL (SELECT writer, serial FROM "dumped_schema".children WHERE scope = _scope AND id = u.id LIMIT 1) c
      WHERE (c.writer, c.serial) <> (u.writer, u.serial)
      EXCEPT SELECT * FROM unnest(_removed_ids, _removed_writers, _removed_serials)) other);
  IF cardinality(_refused) > 0 THEN
    SELECT coalesce(array_agg(id), '{}'), coalesce(array_agg(writer), '{}'), coalesce(array_agg(serial), '{}')
    INTO _removed_ids, _removed_writers, _removed_serials
    FROM unnest(_removed_ids, _removed_writers, _removed_serials) u (id, writer, serial) WHERE id NOT IN (SELECT unnest(_refused));
  END IF;
  SELECT * INTO _new_top, _differing FROM "dumped_schema".write_children(
    _store, _version, _cluster, _name, _top, _removed_ids, _removed_writers, _removed_serials,
    _ids, _writers, _serials, _births, _over_writers, _over_serials, _runs, _runners, _hashes, _specs);
END $$;
CREATE FUNCTION dumped_schema.wrap(_sum numeric) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT ((_sum % 18446744073709551616 + 27670116110564327424) % 18446744073709551616 - 9223372036854775808)::bigint
$$;
CREATE FUNCTION dumped_schema.write_children(_store bigint, _version integer, _cluster bytea, _name bytea, _top bigint, _removed_ids bytea[], _removed_writers bigint[], _removed_serials bigint[], _ids bytea[], _writers bigint[], _serials bigint[], _births bigint[], _over_writers bigint[], _over_serials bigint[], _runs bigint[], _runners bigint[], _hashes bigint[], _specs bytea[], OUT _new_top bigint, OUT _differing bigint[]) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := coalesce("dumped_schema".enter(_store, _version, _cluster, _name), "dumped_schema".create_scope(_cluster, _name));
  _removed numeric := 0;
  _added numeric;
  _added_writers bigint[];
  _added_serials bigint[];
BEGIN
  PERFORM FROM "dumped_schema".scopes WHERE id = _scope FOR NO KEY UPDATE;
  IF cardinality(_removed_ids) > 0 THEN
    _removed := "dumped_schema".remove_versions(_scope, _removed_ids, _removed_writers, _removed_serials);
  END IF;
  WITH added AS (
    INSERT INTO "dumped_schema".children
    SELECT _scope, u.* FROM unnest(_ids, _writers, _serials, _births, _over_writers, _over_serials, _runs, _runners, _hashes, _specs)
      u (id, writer, serial)
    WHERE u.writer IS NOT NULL AND NOT (SELECT h.yes FROM "dumped_schema".has_seen(_scope, u.writer, u.serial) h)
    ON CONFLICT DO NOTHING RETURNING writer, serial, hash
  ) SELECT coalesce(sum(hash), 0), array_agg(writer), array_agg(serial) INTO _added, _added_writers, _added_serials FROM added;
  IF _added_writers IS NOT NULL THEN
    PERFORM "dumped_schema".add_seen(_scope, _added_writers, _added_serials);
  END IF;
  _differing := '{}';
  IF cardinality(_added_writers) IS DISTINCT FROM cardinality(_ids) THEN
    UPDATE "dumped_schema".children t SET runner = u.runner FROM unnest(_ids, _writers, _serials, _runners) u (id, writer, serial, runner),
    LATERAL (SELECT ctid, writer, serial, runner FROM "dumped_schema".children WHERE scope = _scope AND id = u.id LIMIT 1) c
    WHERE t.ctid = c.ctid AND u.runner IS NOT NULL AND c.runner IS NULL AND c.writer = u.writer AND c.serial = u.serial;
    _differing := ARRAY(
      SELECT u.n FROM unnest(_ids, _writers, _serials, _runners) WITH ORDINALITY u (id, writer, serial, runner, n)
      LEFT JOIN LATERAL (SELECT writer, serial, runner FROM "dumped_schema".children WHERE scope = _scope AND id = u.id LIMIT 1) c ON true
      WHERE (c.writer, c.serial) IS DISTINCT FROM (u.writer, u.serial) OR c.runner <> u.runner ORDER BY u.n);
  END IF;
  -- This writes even if nothing has changed, so that the commit waits for a synchronous standby.
  UPDATE "dumped_schema".scopes SET top = greatest(top, _top), checksum = "dumped_schema".wrap(checksum + _added - _removed)
  WHERE id = _scope RETURNING top INTO _new_top;
END $$;
CREATE FUNCTION dumped_schema.write_rows(_now bigint, _verdicts bigint[], _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _labels text[], _drop_of bigint[], _drop_names text[], _table_of bigint[], _table_names text[], _kinds text[], _actors text[], _row_tables bigint[], _keys bytea[], _json_keys text[], _values text[], _call_of bigint[], _call_keys bytea[], _digests bigint[], _replies bytea[], _retentions bigint[]) RETURNS boolean
    LANGUAGE plpgsql STRICT
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  _scope integer := (SELECT id FROM "dumped_schema".scopes WHERE cluster = _cluster AND name = _name);
  _tables bigint[];
  _unmarked bigint[];
BEGIN
  IF cardinality(_drop_of) > 0 THEN
    PERFORM "dumped_schema".drop_tables(_scope, array_agg(_ids[u.of]), array_agg(u.name))
    FROM unnest(_drop_of, _drop_names) u (of, name) WHERE _verdicts[u.of] = 1;
  END IF;
  WHILE cardinality(_table_of) > 0 LOOP
    -- The id of each table, 0 if its commit is not new, or NULL if it does not exist or does not count.
    _tables := ARRAY(
      SELECT CASE WHEN _verdicts[u.of] <> 1 THEN 0 ELSE (
        SELECT id FROM "dumped_schema".actor_tables WHERE scope = _scope AND owner = _ids[u.of] AND name = u.name
          AND (SELECT * FROM "dumped_schema".table_mark(_scope, _ids[u.of]))
      ) END FROM unnest(_table_of, _table_names) u (of, name));
    EXIT WHEN _unmarked IS NOT NULL OR array_position(_tables, NULL) IS NULL;
    _unmarked := ARRAY(
      SELECT DISTINCT u.of FROM unnest(_table_of, _tables) u (of, id)
      WHERE u.id IS NULL AND (SELECT * FROM "dumped_schema".table_mark(_scope, _ids[u.of])) IS NULL);
    IF cardinality(_unmarked) > 0 THEN
      PERFORM "dumped_schema".drop_tables(_scope, array_agg(_ids[n]), NULL) FROM unnest(_unmarked) n;
      INSERT INTO "dumped_schema".durable_messages (scope, id, target, alarm, name, body, due, next_at)
      SELECT _scope, int4send(_scope) || int8send(_tokens[n]) || int8send(_numbers[n]) || int4send(-2), _ids[n], decode('fe', 'hex'),
        'haulout:tables', '', -2, -2 FROM unnest(_unmarked) n;
    END IF;
    INSERT INTO "dumped_schema".actor_tables (scope, owner, name, cluster, scope_name, kind, actor)
    SELECT _scope, _ids[u.of], u.name, _labels[1], _labels[2], u.kind, u.actor
    FROM unnest(_table_of, _tables, _table_names, _kinds, _actors) u (of, id, name, kind, actor) WHERE u.id IS NULL;
  END LOOP;
  IF array_position(_values, NULL) IS NOT NULL THEN
    DELETE FROM "dumped_schema".table_rows WHERE ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM "dumped_schema".table_rows WHERE table_id = _tables[u.n] AND key = u.key)
      FROM unnest(_row_tables, _keys, _values) u (n, key, value) WHERE u.value IS NULL));
  END IF;
  IF cardinality(_keys) > 0 THEN
    INSERT INTO "dumped_schema".table_rows SELECT _tables[u.n], u.key, _table_names[u.n], u.key_json, u.value
    FROM unnest(_row_tables, _keys, _json_keys, _values) u (n, key, key_json, value) WHERE u.value IS NOT NULL AND _tables[u.n] <> 0
    ON CONFLICT (table_id, key) DO UPDATE SET value = excluded.value;
  END IF;
  IF cardinality(_call_of) > 0 THEN
    INSERT INTO "dumped_schema".request_keys SELECT _scope, _ids[u.of], u.key, u.digest, u.reply, least(_now + u.retention, 253402300799000000)
    FROM unnest(_call_of, _call_keys, _digests, _replies, _retentions) u (of, key, digest, reply, retention) WHERE _verdicts[u.of] = 1
    ON CONFLICT (scope, target, key) DO UPDATE SET digest = excluded.digest, reply = excluded.reply, expires = excluded.expires;
  END IF;
  RETURN true;
END $$;
CREATE TABLE dumped_schema.accepted_requests (
    scope_name bytea NOT NULL,
    kind bytea NOT NULL,
    request bytea NOT NULL,
    cluster bytea NOT NULL,
    scope integer NOT NULL,
    spec bytea
);
CREATE TABLE dumped_schema.actor_tables (
    id bigint NOT NULL,
    scope integer NOT NULL,
    owner bytea,
    name text NOT NULL COLLATE pg_catalog."C",
    cluster text NOT NULL,
    scope_name text NOT NULL,
    kind text NOT NULL,
    actor text NOT NULL
);
CREATE TABLE dumped_schema.slots (
    scope integer NOT NULL,
    id bytea NOT NULL,
    token bigint NOT NULL,
    number bigint NOT NULL,
    session bigint,
    loader bigint,
    loader_run bigint,
    state bytea,
    CONSTRAINT slots_state_check CHECK ((octet_length(state) <= 16777216))
)
WITH (fillfactor='70');
ALTER TABLE ONLY dumped_schema.slots ALTER COLUMN state SET STORAGE EXTERNAL;
CREATE TABLE dumped_schema.table_rows (
    table_id bigint NOT NULL,
    key bytea NOT NULL,
    table_name text NOT NULL COLLATE pg_catalog."C",
    key_json text NOT NULL,
    value text NOT NULL,
    CONSTRAINT table_rows_value_check CHECK (((value)::jsonb IS NOT NULL))
)
WITH (autovacuum_vacuum_scale_factor='0.005', autovacuum_vacuum_threshold='1000');
CREATE VIEW dumped_schema.actor_rows AS
 SELECT t.cluster,
    t.scope_name AS scope,
    t.kind,
    t.actor,
    r.table_name,
    (r.key_json)::jsonb AS key,
    r.key AS sort_key,
    (r.value)::jsonb AS value
   FROM (dumped_schema.actor_tables t
     JOIN dumped_schema.table_rows r ON (((r.table_id = t.id) AND (r.table_name = t.name))))
  WHERE ((t.owner IS NOT NULL) AND (EXISTS ( SELECT
           FROM dumped_schema.durable_messages m
          WHERE ((m.scope = t.scope) AND (m.target = t.owner) AND (m.alarm = decode('fe'::text, 'hex'::text))))) AND (EXISTS ( SELECT
           FROM dumped_schema.slots s
          WHERE ((s.scope = t.scope) AND (s.id = t.owner) AND (s.state IS NOT NULL)))));
ALTER TABLE dumped_schema.actor_tables ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME dumped_schema.actor_tables_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE dumped_schema.children (
    scope integer NOT NULL,
    id bytea NOT NULL,
    writer bigint NOT NULL,
    serial bigint NOT NULL,
    birth bigint NOT NULL,
    over_writer bigint,
    over_serial bigint,
    run bigint NOT NULL,
    runner bigint,
    hash bigint NOT NULL,
    spec bytea NOT NULL
);
CREATE TABLE dumped_schema.counter (
    one boolean DEFAULT true NOT NULL,
    last_token bigint NOT NULL,
    CONSTRAINT counter_last_token_check CHECK ((last_token < '9007199254740992'::bigint)),
    CONSTRAINT counter_one_check CHECK (one)
);
ALTER TABLE dumped_schema.outside_messages ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME dumped_schema.outside_messages_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE dumped_schema.schema_additions (
    one boolean DEFAULT true NOT NULL,
    last_addition integer NOT NULL,
    CONSTRAINT schema_additions_one_check CHECK (one)
);
CREATE TABLE dumped_schema.scopes (
    id integer NOT NULL,
    cluster bytea NOT NULL,
    name bytea NOT NULL,
    top bigint DEFAULT 0 NOT NULL,
    checksum bigint DEFAULT 0 NOT NULL
)
WITH (fillfactor='50');
ALTER TABLE dumped_schema.scopes ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME dumped_schema.scopes_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE dumped_schema.seen (
    scope integer NOT NULL,
    writer bigint NOT NULL,
    low bigint NOT NULL,
    high bigint NOT NULL
)
WITH (fillfactor='70');
CREATE TABLE dumped_schema.sessions (
    scope integer NOT NULL,
    id bigint NOT NULL,
    number bigint NOT NULL,
    lease_ms bigint NOT NULL,
    instance bigint NOT NULL,
    name bytea NOT NULL,
    addr text NOT NULL,
    is_settled boolean NOT NULL
)
WITH (fillfactor='50');
CREATE TABLE dumped_schema.state_kinds (
    scope integer NOT NULL,
    id bytea NOT NULL,
    token bigint NOT NULL,
    kind bytea NOT NULL
)
WITH (fillfactor='70');
CREATE TABLE dumped_schema.store (
    one boolean DEFAULT true NOT NULL,
    id bigint NOT NULL,
    version integer NOT NULL,
    CONSTRAINT store_one_check CHECK (one)
);
CREATE TABLE dumped_schema.sweep_cursors (
    scope integer NOT NULL,
    owner bytea NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C"
);
CREATE TABLE dumped_schema.wakes (
    scope integer NOT NULL,
    target bytea NOT NULL,
    at bigint NOT NULL,
    claims bigint DEFAULT 0 NOT NULL,
    spec bytea
)
WITH (fillfactor='70', autovacuum_vacuum_scale_factor='0.02');
INSERT INTO dumped_schema.accepted_requests VALUES ('\x6f7264657273', '\x', '\x', '\x73686f70', 2, NULL);
INSERT INTO dumped_schema.accepted_requests VALUES ('\x6f7264657273', '\x6f72646572', '\x70616964', '\x73686f70', 2, '\x056f72646572000100070003050001047a6f6e650161');
INSERT INTO dumped_schema.actor_tables OVERRIDING SYSTEM VALUE VALUES (1, 2, '\x6f726465722f31', 'lines', 'shop', 'orders', 'order', '1');
INSERT INTO dumped_schema.children VALUES (1, '\x6163636f756e74', 1, 1, 1, NULL, NULL, 2, NULL, -5039092092926805925, '\x076163636f756e7404617267730100070003050001047a6f6e650161');
INSERT INTO dumped_schema.children VALUES (1, '\x6a6f62', -1, 1, 1, 1, 2, 2, 1, -468108793541542096, '\x076163636f756e740200ff0100070003050001047a6f6e650161');
INSERT INTO dumped_schema.counter VALUES (true, 221680910038950);
INSERT INTO dumped_schema.durable_messages VALUES (1, '\x000000010000c99e1be3cc81000000000000000100000000', '\x73656e646572', '\x696e746572657374', '\x637265646974', '\x0007', 4000000000000000, 4000000000000000, 0, NULL, NULL, NULL);
INSERT INTO dumped_schema.durable_messages VALUES (1, '\x000000010000c99e1be3cc81000000000000000100000001', '\x6163636f756e74', NULL, '\x637265646974', '\x0007', 1, 1, 0, NULL, NULL, NULL);
INSERT INTO dumped_schema.durable_messages VALUES (2, '\x000000020000c99e1be577a60000000000000001fffffffe', '\x6f726465722f31', '\xfe', '\x6861756c6f75743a7461626c6573', '\x', -2, -2, 0, NULL, NULL, NULL);
INSERT INTO dumped_schema.durable_messages VALUES (2, '\x00000002000664a6dde082ca0000000000000001ac68b99e', '\x6f726465722f31', NULL, '\x70616964', '\xc1006a5b325d', 1799517710090954, 1799517710090954, 0, NULL, NULL, NULL);
INSERT INTO dumped_schema.outside_messages OVERRIDING SYSTEM VALUE VALUES (2, 2, '\x6f726465722f31', '\x056f72646572000100070003050001047a6f6e650161', '\x70616964', '\xc1006a5b325d', NULL, '\x6b', -5229683656969331686, NULL, 1799517710123001);
INSERT INTO dumped_schema.request_keys VALUES (2, '\x6f726465722f31', '\x6d6b', -5229683656969331686, '\x70616964', 1800122510077592);
INSERT INTO dumped_schema.schema_additions VALUES (true, 9);
INSERT INTO dumped_schema.scopes OVERRIDING SYSTEM VALUE VALUES (1, '\x73686f70', '\x62616e6b', 5, -5507200886468348021);
INSERT INTO dumped_schema.scopes OVERRIDING SYSTEM VALUE VALUES (2, '\x73686f70', '\x6f7264657273', 0, 0);
INSERT INTO dumped_schema.seen VALUES (1, 1, 1, 2);
INSERT INTO dumped_schema.seen VALUES (1, -1, 1, 1);
INSERT INTO dumped_schema.sessions VALUES (1, 221680909821581, 6, 10000, 1, '\x6e6f6465202700c3a9', '[::1]:7946', true);
INSERT INTO dumped_schema.slots VALUES (1, '\x6163636f756e74', 221680909835961, 3, NULL, 1, 4, '\x07');
INSERT INTO dumped_schema.slots VALUES (1, '\x6a6f62', 221680909904074, 0, 221680909821581, NULL, NULL, NULL);
INSERT INTO dumped_schema.slots VALUES (1, '\x73656e646572', 221680909929601, 1, NULL, 1, 1, '\x7374617465');
INSERT INTO dumped_schema.slots VALUES (2, '\x6f726465722f31', 221680910038950, 1, NULL, 1, 1, '\x7374617465');
INSERT INTO dumped_schema.state_kinds VALUES (1, '\x6163636f756e74', 221680909835961, '\x6163636f756e74');
INSERT INTO dumped_schema.store VALUES (true, 3477497810835745931, 1);
INSERT INTO dumped_schema.table_rows VALUES (1, '\x2101', 'lines', '1', '[1]');
INSERT INTO dumped_schema.wakes VALUES (1, '\x6163636f756e74', 1, 0, '\x076163636f756e7404617267730100070003050001047a6f6e650161');
INSERT INTO dumped_schema.wakes VALUES (1, '\x73656e646572', 4000000000000000, 0, NULL);
INSERT INTO dumped_schema.wakes VALUES (2, '\x6f726465722f31', 1799517710090954, 0, '\x056f72646572000100070003050001047a6f6e650161');
SELECT pg_catalog.setval('dumped_schema.actor_tables_id_seq', 1, true);
SELECT pg_catalog.setval('dumped_schema.outside_messages_number_seq', 2, true);
SELECT pg_catalog.setval('dumped_schema.scopes_id_seq', 2, true);
ALTER TABLE ONLY dumped_schema.accepted_requests
    ADD CONSTRAINT accepted_requests_pkey PRIMARY KEY (scope_name, kind, request, cluster);
ALTER TABLE ONLY dumped_schema.actor_tables
    ADD CONSTRAINT actor_tables_pkey PRIMARY KEY (id);
ALTER TABLE ONLY dumped_schema.children
    ADD CONSTRAINT children_pkey PRIMARY KEY (scope, id);
ALTER TABLE ONLY dumped_schema.counter
    ADD CONSTRAINT counter_pkey PRIMARY KEY (one);
ALTER TABLE ONLY dumped_schema.durable_messages
    ADD CONSTRAINT durable_messages_pkey PRIMARY KEY (id);
ALTER TABLE ONLY dumped_schema.outside_messages
    ADD CONSTRAINT outside_messages_pkey PRIMARY KEY (scope, number);
ALTER TABLE ONLY dumped_schema.request_keys
    ADD CONSTRAINT request_keys_pkey PRIMARY KEY (scope, target, key);
ALTER TABLE ONLY dumped_schema.schema_additions
    ADD CONSTRAINT schema_additions_pkey PRIMARY KEY (one);
ALTER TABLE ONLY dumped_schema.scopes
    ADD CONSTRAINT scopes_id_key UNIQUE (id);
ALTER TABLE ONLY dumped_schema.scopes
    ADD CONSTRAINT scopes_pkey PRIMARY KEY (cluster, name);
ALTER TABLE ONLY dumped_schema.seen
    ADD CONSTRAINT seen_pkey PRIMARY KEY (scope, writer, low);
ALTER TABLE ONLY dumped_schema.sessions
    ADD CONSTRAINT sessions_pkey PRIMARY KEY (scope, id);
ALTER TABLE ONLY dumped_schema.slots
    ADD CONSTRAINT slots_id_token_key UNIQUE (id, token);
ALTER TABLE ONLY dumped_schema.slots
    ADD CONSTRAINT slots_pkey PRIMARY KEY (scope, id);
ALTER TABLE ONLY dumped_schema.state_kinds
    ADD CONSTRAINT state_kinds_pkey PRIMARY KEY (scope, id);
ALTER TABLE ONLY dumped_schema.store
    ADD CONSTRAINT store_pkey PRIMARY KEY (one);
ALTER TABLE ONLY dumped_schema.sweep_cursors
    ADD CONSTRAINT sweep_cursors_pkey PRIMARY KEY (scope);
ALTER TABLE ONLY dumped_schema.table_rows
    ADD CONSTRAINT table_rows_pkey PRIMARY KEY (table_id, key);
ALTER TABLE ONLY dumped_schema.wakes
    ADD CONSTRAINT wakes_pkey PRIMARY KEY (scope, target);
CREATE INDEX actor_tables_actor ON dumped_schema.actor_tables USING btree (actor);
CREATE INDEX actor_tables_dropped ON dumped_schema.actor_tables USING btree (scope) WHERE (owner IS NULL);
CREATE UNIQUE INDEX actor_tables_owner ON dumped_schema.actor_tables USING btree (scope, owner, name) WHERE (owner IS NOT NULL);
CREATE UNIQUE INDEX durable_messages_alarm ON dumped_schema.durable_messages USING btree (scope, target, alarm) WHERE (alarm IS NOT NULL);
CREATE INDEX durable_messages_due ON dumped_schema.durable_messages USING btree (scope, due, id) WHERE (due >= 0);
CREATE INDEX durable_messages_queue ON dumped_schema.durable_messages USING btree (scope, target, next_at, id) WHERE (next_at >= 0);
CREATE INDEX request_keys_expires ON dumped_schema.request_keys USING btree (scope, expires) WHERE (expires >= 0);
CREATE INDEX wakes_at ON dumped_schema.wakes USING btree (scope, at, target) WHERE (at >= 0);
REVOKE ALL ON FUNCTION dumped_schema.send(scope text, kind text, actor text, request text, body jsonb, key text, due timestamp with time zone, cluster text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dumped_schema.send_many(scope text, kind text, actors text[], request text, bodies jsonb[], keys text[], dues timestamp with time zone[], cluster text) FROM PUBLIC;
