
-- Messages from outside.

-- Sends an actor a durable message in the caller's transaction. This is a public interface.
--
-- It runs with the rights of its owner, so a role that may call it can do nothing else.
CREATE FUNCTION {schema}.send(
  scope text, kind text, actor text, request text, body jsonb DEFAULT '{}', key text DEFAULT NULL, due timestamptz DEFAULT NULL,
  cluster text DEFAULT NULL
) RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan AS $$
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
    INSERT INTO {schema}.outside_messages (scope, target, spec, name, body, due, key, digest, sent)
    SELECT a.scope, _target, a.spec, a.request, _body,
      CASE WHEN send.due IS NOT NULL THEN least(ceil(extract(epoch FROM greatest(send.due, 'epoch')) * 1000000), 253402300799000000) END,
      _key, CASE WHEN _key IS NULL THEN 1 ELSE jsonb_hash_extended(send.body, 0) << 2 | 1 END, {schema}.clock_micros()
    FROM {schema}.accepted_requests a
    WHERE a.scope_name = convert_to(send.scope, 'UTF8') AND a.kind = convert_to(send.kind, 'UTF8') AND a.kind <> ''
      AND a.request = convert_to(send.request, 'UTF8') AND a.cluster = coalesce(convert_to(send.cluster, 'UTF8'), (
        SELECT (array_agg(s.cluster))[1] FROM {schema}.accepted_requests s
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
    END INTO _problem FROM {schema}.accepted_requests a
    WHERE a.scope_name = convert_to(send.scope, 'UTF8') AND a.cluster = coalesce(convert_to(send.cluster, 'UTF8'), a.cluster);
  END IF;
  RAISE 'haulout: nothing was sent, because %', _problem USING ERRCODE = 'invalid_parameter_value';
END $$;
REVOKE EXECUTE ON FUNCTION {schema}.send FROM PUBLIC;

CREATE FUNCTION {schema}.accept_requests(
  _store bigint, _version integer, _cluster bytea, _name bytea, _kinds bytea[], _requests bytea[], _specs bytea[]
) RETURNS void LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := coalesce({schema}.enter(_store, _version, _cluster, _name), {schema}.create_scope(_cluster, _name));
BEGIN
  -- In order, because all nodes do this at once.
  INSERT INTO {schema}.accepted_requests AS a SELECT _name, u.kind, u.request, _cluster, _scope, u.spec
  FROM unnest(_kinds, _requests, _specs) u (kind, request, spec) ORDER BY u.kind, u.request
  ON CONFLICT (scope_name, kind, request, cluster) DO UPDATE SET spec = excluded.spec WHERE a.spec IS DISTINCT FROM excluded.spec;
  -- These only check the rights that moves need.
  DELETE FROM {schema}.outside_messages WHERE scope = 0;
  INSERT INTO {schema}.request_keys SELECT * FROM {schema}.request_keys WHERE scope = 0;
END $$;

-- Appends messages for a node or an operator. With _kind, each needs an accepted request, and gets its spec.
--
-- A verdict of 1 means that a message is stored, -1 that it is late, -2 that nobody has opted in, and -3 that its request is unknown.
CREATE FUNCTION {schema}.append_outside(
  _store bigint, _version integer, _cluster bytea, _name bytea, _needs_opt_in boolean, _kind bytea, _targets bytea[], _specs bytea[],
  _names bytea[], _bodies bytea[], _dues bigint[], _keys bytea[], _digests bigint[], _deadlines bigint[], _sent bigint[],
  OUT _now bigint, OUT _verdicts bigint[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  _now := {schema}.clock_micros();
  IF NOT _needs_opt_in THEN
    _scope := coalesce(_scope, {schema}.create_scope(_cluster, _name));
  ELSIF NOT EXISTS (SELECT FROM {schema}.accepted_requests WHERE scope_name = _name AND kind = '' AND request = '' AND cluster = _cluster) THEN
    _verdicts := array_fill(-2::bigint, ARRAY[cardinality(_targets)]);
    RETURN;
  END IF;
  WITH judged AS MATERIALIZED (
    SELECT u.*, a.spec AS known_spec,
      CASE WHEN _kind <> '' AND a.scope IS NULL THEN -3 WHEN u.deadline < coalesce(u.sent, _now) THEN -1 ELSE 1 END AS verdict
    FROM unnest(_targets, _specs, _names, _bodies, _dues, _keys, _digests, _deadlines, _sent)
      u (target, spec, name, body, due, key, digest, deadline, sent)
    LEFT JOIN LATERAL (
      SELECT scope, spec FROM {schema}.accepted_requests
      WHERE _kind <> '' AND scope_name = _name AND kind = _kind AND request = u.name AND cluster = _cluster LIMIT 1
    ) a ON true
  ), appended AS (
    INSERT INTO {schema}.outside_messages (scope, target, spec, name, body, due, key, digest, deadline, sent)
    SELECT _scope, target, coalesce(known_spec, spec), name, body, due, key, digest, deadline, coalesce(sent, _now) FROM judged WHERE verdict = 1
  )
  SELECT ARRAY(SELECT verdict FROM judged) INTO _verdicts;
END $$;

-- As claim_wakes_from. It also says whether any node has opted in to messages from outside, and whether some wait.
CREATE FUNCTION {schema}.claim_with_outside(
  _store bigint, _version integer, _cluster bytea, _name bytea, _count_max bigint, _bytes_target bigint, _overdue_after bigint,
  _overdue_max bigint, _from_at bigint, _from_target bytea, _groups bytea[], _is_inverted boolean, _scanned_max bigint,
  OUT _now bigint, OUT _next bigint, OUT _overdue bigint, OUT _oldest bigint,
  OUT _targets bytea[], OUT _times bigint[], OUT _claims bigint[], OUT _specs bytea[], OUT _end_at bigint, OUT _end_target bytea,
  OUT _is_open boolean, OUT _has_outside boolean
) LANGUAGE plpgsql {settings} AS $$
BEGIN
  SELECT true, (SELECT true FROM {schema}.outside_messages m WHERE m.scope = a.scope LIMIT 1) INTO _is_open, _has_outside
  FROM {schema}.accepted_requests a WHERE scope_name = _name AND kind = '' AND request = '' AND cluster = _cluster;
  SELECT * INTO _now, _next, _overdue, _oldest, _targets, _times, _claims, _specs, _end_at, _end_target FROM {schema}.claim_wakes_from(
    _store, _version, _cluster, _name, _count_max, _bytes_target, _overdue_after, _overdue_max, _from_at, _from_target, _groups,
    _is_inverted, _scanned_max);
END $$;

-- Returns the numbers of the next messages from outside, up to a count and a size.
CREATE FUNCTION {schema}.next_outside(_scope integer, _after bigint, _count_max bigint, _bytes_target bigint)
RETURNS bigint[] LANGUAGE plpgsql STABLE SET enable_sort = off AS $$
BEGIN
  RETURN ARRAY(
    SELECT number FROM (
      SELECT number, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before FROM (
        SELECT number, octet_length(body) AS size FROM {schema}.outside_messages WHERE scope = _scope AND number > _after
        ORDER BY number LIMIT _count_max
      ) page
    ) sized WHERE bytes_before < _bytes_target);
END $$;

-- Moves the oldest messages from outside to durable_messages, and drops those whose key is known. Returns the new ones, the number of
-- the others, and those of them that had another request. The first result is NULL if another node is moving.
--
-- One node moves at a time, so messages keep their order, and no two transactions add the same key.
CREATE FUNCTION {schema}.move_outside(
  _store bigint, _version integer, _cluster bytea, _name bytea, _retention bigint, _count_max bigint, _bytes_target bigint,
  OUT _repeats bigint, OUT _targets bytea[], OUT _specs bytea[], OUT _dues bigint[], OUT _other_targets bytea[], OUT _other_keys bytea[],
  OUT _now bigint
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _is_free boolean := pg_try_advisory_xact_lock(hashtextextended('haulout move {name}', coalesce(_scope, 0)));
  _numbers bigint[];
  _new bigint[];
BEGIN
  _now := {schema}.clock_micros();
  IF NOT _is_free THEN
    RETURN;
  END IF;
  _repeats := 0;
  _numbers := {schema}.next_outside(_scope, 0, _count_max, _bytes_target);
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
    SELECT *, NOT is_new AND (name <> first_name OR digest <> first_digest AND digest & 3 = first_digest & 3) AS is_other
    FROM taken ORDER BY number
  ) t;
  PERFORM {schema}.lock_wakes(_scope, _targets, _dues, _specs);
  WITH taken AS (
    DELETE FROM {schema}.outside_messages WHERE ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM {schema}.outside_messages WHERE scope = _scope AND number = u.number) FROM unnest(_numbers) u (number)))
    RETURNING *
  ), added AS MATERIALIZED (
    SELECT * FROM taken WHERE number = ANY (_new)
  ), keys AS (
    INSERT INTO {schema}.request_keys
    SELECT _scope, target, 'm'::bytea || key, digest, name, least(coalesce(deadline, sent + _retention), 253402300799000000)
    FROM added WHERE key IS NOT NULL
    ON CONFLICT (scope, target, key) DO UPDATE SET digest = excluded.digest, reply = excluded.reply, expires = excluded.expires
  )
  INSERT INTO {schema}.durable_messages (scope, id, target, name, body, due, next_at)
  SELECT _scope, int4send(_scope) || int8send(_now) || int8send(number) || int4send(-1), target, name, body, coalesce(due, _now),
    coalesce(due, _now) FROM added;
END $$;
