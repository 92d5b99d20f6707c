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
-- Sets _verdicts for each child to 0 if it is erased, to -1 if its row is busy, or to the other token that its slot has.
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
-- Loads and saves the empty id, which no child has, and rolls that back, so that the counter is free during the commit.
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
-- Loads and saves need this table too.
UPDATE "dumped_schema".state_kinds SET token = token WHERE scope = 0;
INSERT INTO "dumped_schema".state_kinds SELECT * FROM "dumped_schema".state_kinds WHERE scope = 0;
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
CREATE TABLE dumped_schema.wakes (
    scope integer NOT NULL,
    target bytea NOT NULL,
    at bigint NOT NULL,
    claims bigint DEFAULT 0 NOT NULL,
    spec bytea
)
WITH (fillfactor='70', autovacuum_vacuum_scale_factor='0.02');
INSERT INTO dumped_schema.children VALUES (1, '\x6163636f756e742f616c696365', 4945260621546382415, 1, 1, NULL, NULL, 1, NULL, -5539476879040692066, '\x076163636f756e740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64');
INSERT INTO dumped_schema.children VALUES (1, '\x6163636f756e742f626f62', 4945260621546382415, 2, 2, NULL, NULL, 1, NULL, 4770847115083452328, '\x076163636f756e740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64');
INSERT INTO dumped_schema.counter VALUES (true, 220595986785844);
INSERT INTO dumped_schema.durable_messages VALUES (1, '\x000000010000c8a1816d6e69000000000000000200000001', '\x61756469746f72', NULL, '\x637265646974', '\x02', 1798432786745825, 1798432786745825, 0, NULL, NULL, NULL);
INSERT INTO dumped_schema.durable_messages VALUES (1, '\x000000010000c8a1816d6e69000000000000000200000002', '\x6163636f756e742f6361726f6c', NULL, '\x637265646974', '\x04', 4000000000000000, 4000000000000000, 0, NULL, NULL, NULL);
INSERT INTO dumped_schema.durable_messages VALUES (1, '\x000000010000c8a1816d6e69000000000000000200000003', '\x6163636f756e742f616c696365', '\x626f6e7573', '\x637265646974', '\x08', 4000000001000000, 4000000001000000, 0, NULL, NULL, NULL);
INSERT INTO dumped_schema.durable_messages VALUES (1, '\x000000010000c8a1816d6e69000000000000000200000004', '\x6163636f756e742f616c696365', '\x696e746572657374', '\x637265646974', '\x01', 1730000000000000, 1798432787790051, 1, '\x7468652062616e6b20697320636c6f736564', NULL, NULL);
INSERT INTO dumped_schema.durable_messages VALUES (1, '\x000000010000c8a1816d6e69000000000000000200000000', '\x6163636f756e742f626f62', NULL, '\x637265646974', '\x1e', 1730000001000000, 1798432787815628, 1, '\x7468652062616e6b20697320636c6f736564', NULL, NULL);
INSERT INTO dumped_schema.schema_additions VALUES (true, 2);
INSERT INTO dumped_schema.scopes OVERRIDING SYSTEM VALUE VALUES (1, '\x6861756c6f7574', '\x62616e6b', 2, -768629763957239738);
INSERT INTO dumped_schema.seen VALUES (1, 4945260621546382415, 1, 2);
INSERT INTO dumped_schema.slots VALUES (1, '\x6163636f756e742f616c696365', 220595986722409, 4, NULL, 4945260621546382415, 1, '\x82a563656e747364a763726564697473816401');
INSERT INTO dumped_schema.state_kinds VALUES (1, '\x6163636f756e742f616c696365', 220595986722409, '\x6163636f756e74');
INSERT INTO dumped_schema.store VALUES (true, -6619881509938069649, 1);
INSERT INTO dumped_schema.wakes VALUES (1, '\x6163636f756e742f6361726f6c', 4000000000000000, 0, '\x076163636f756e740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64');
INSERT INTO dumped_schema.wakes VALUES (1, '\x61756469746f72', 1798432786744549, 0, NULL);
INSERT INTO dumped_schema.wakes VALUES (1, '\x6163636f756e742f616c696365', 1798432787790051, 0, '\x076163636f756e740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64');
INSERT INTO dumped_schema.wakes VALUES (1, '\x6163636f756e742f626f62', 1798432787815628, 0, '\x076163636f756e740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64');
SELECT pg_catalog.setval('dumped_schema.scopes_id_seq', 1, true);
ALTER TABLE ONLY dumped_schema.children
    ADD CONSTRAINT children_pkey PRIMARY KEY (scope, id);
ALTER TABLE ONLY dumped_schema.counter
    ADD CONSTRAINT counter_pkey PRIMARY KEY (one);
ALTER TABLE ONLY dumped_schema.durable_messages
    ADD CONSTRAINT durable_messages_pkey PRIMARY KEY (id);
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
ALTER TABLE ONLY dumped_schema.wakes
    ADD CONSTRAINT wakes_pkey PRIMARY KEY (scope, target);
CREATE UNIQUE INDEX durable_messages_alarm ON dumped_schema.durable_messages USING btree (scope, target, alarm) WHERE (alarm IS NOT NULL);
CREATE INDEX durable_messages_due ON dumped_schema.durable_messages USING btree (scope, due, id) WHERE (due >= 0);
CREATE INDEX durable_messages_queue ON dumped_schema.durable_messages USING btree (scope, target, next_at, id) WHERE (next_at >= 0);
CREATE INDEX wakes_at ON dumped_schema.wakes USING btree (scope, at, target) WHERE (at >= 0);
