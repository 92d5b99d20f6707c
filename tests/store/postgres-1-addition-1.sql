SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
CREATE SCHEMA dumped_schema;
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
CREATE FUNCTION dumped_schema.carry_kinds(_scope integer, _ids bytea[], _previous bigint[], _verdicts bigint[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  UPDATE "dumped_schema".state_kinds t SET token = u.verdict FROM unnest(_ids, _previous, _verdicts) u (id, previous, verdict)
  WHERE u.verdict > u.previous AND (SELECT state IS NOT NULL FROM "dumped_schema".slots WHERE scope = _scope AND id = u.id)
    AND t.ctid = (SELECT ctid FROM "dumped_schema".state_kinds WHERE scope = _scope AND id = u.id AND token = u.previous);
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
CREATE FUNCTION dumped_schema.create_scope(_cluster bytea, _name bytea) RETURNS integer
    LANGUAGE plpgsql
    AS $$
BEGIN
  INSERT INTO "dumped_schema".scopes (cluster, name) VALUES (_cluster, _name) ON CONFLICT DO NOTHING;
  RETURN (SELECT id FROM "dumped_schema".scopes WHERE cluster = _cluster AND name = _name);
END $$;
CREATE FUNCTION dumped_schema.delete_kinds(_scope integer, _ids bytea[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  DELETE FROM "dumped_schema".state_kinds WHERE ctid = ANY (ARRAY(
    SELECT k.ctid FROM unnest(_ids) u (id),
    LATERAL (SELECT ctid FROM "dumped_schema".state_kinds WHERE scope = _scope AND id = u.id LIMIT 1) k));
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
INSERT INTO dumped_schema.children VALUES (1, '\x6163636f756e74', 1, 1, 1, NULL, NULL, 2, NULL, -5039092092926805925, '\x076163636f756e7404617267730100070003050001047a6f6e650161');
INSERT INTO dumped_schema.children VALUES (1, '\x6a6f62', -1, 1, 1, 1, 2, 2, 1, -468108793541542096, '\x076163636f756e740200ff0100070003050001047a6f6e650161');
INSERT INTO dumped_schema.counter VALUES (true, 220474801899085);
INSERT INTO dumped_schema.schema_additions VALUES (true, 1);
INSERT INTO dumped_schema.scopes OVERRIDING SYSTEM VALUE VALUES (1, '\x73686f70', '\x62616e6b', 5, -5507200886468348021);
INSERT INTO dumped_schema.seen VALUES (1, 1, 1, 2);
INSERT INTO dumped_schema.seen VALUES (1, -1, 1, 1);
INSERT INTO dumped_schema.sessions VALUES (1, 220474801875480, 6, 10000, 1, '\x6e6f6465202700c3a9', '[::1]:7946', true);
INSERT INTO dumped_schema.slots VALUES (1, '\x6163636f756e74', 220474801887412, 3, NULL, 1, 4, '\x07');
INSERT INTO dumped_schema.slots VALUES (1, '\x6a6f62', 220474801899085, 0, 220474801875480, NULL, NULL, NULL);
INSERT INTO dumped_schema.state_kinds VALUES (1, '\x6163636f756e74', 220474801887412, '\x6163636f756e74');
INSERT INTO dumped_schema.store VALUES (true, 930963720209012287, 1);
SELECT pg_catalog.setval('dumped_schema.scopes_id_seq', 1, true);
ALTER TABLE ONLY dumped_schema.children
    ADD CONSTRAINT children_pkey PRIMARY KEY (scope, id);
ALTER TABLE ONLY dumped_schema.counter
    ADD CONSTRAINT counter_pkey PRIMARY KEY (one);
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
