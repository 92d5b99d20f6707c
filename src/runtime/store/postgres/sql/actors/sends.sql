-- Sending messages from outside.

-- addition 4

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

-- addition 6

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

-- addition 8

-- As send, for one message to each of the actors. This is a public interface.
--
-- It runs with the rights of its owner. For any argument that it refuses it calls send, so that both give the same reasons.
CREATE FUNCTION {schema}.send_many(
  scope text, kind text, actors text[], request text, bodies jsonb[] DEFAULT NULL, keys text[] DEFAULT NULL,
  dues timestamptz[] DEFAULT NULL, cluster text DEFAULT NULL
) RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  _count integer := coalesce(cardinality(actors), 0);
  _now bigint := {schema}.clock_micros();
  _accepted {schema}.accepted_requests;
  _bad record;
BEGIN
  IF cardinality(bodies) <> _count OR cardinality(keys) <> _count OR cardinality(dues) <> _count THEN
    RAISE 'haulout: nothing was sent, because bodies, keys and dues must each be NULL or have as many items as actors, which has %', _count
    USING ERRCODE = 'invalid_parameter_value';
  END IF;
  SELECT * INTO _accepted FROM {schema}.accepted_requests a
  WHERE a.scope_name = convert_to(send_many.scope, 'UTF8') AND a.kind = convert_to(send_many.kind, 'UTF8') AND a.kind <> ''
    AND a.request = convert_to(send_many.request, 'UTF8') AND a.cluster = coalesce(convert_to(send_many.cluster, 'UTF8'), (
      SELECT (array_agg(s.cluster))[1] FROM {schema}.accepted_requests s
      WHERE s.scope_name = convert_to(send_many.scope, 'UTF8') AND s.kind = '' HAVING count(*) = 1));
  IF NOT FOUND THEN
    PERFORM {schema}.send(scope, kind, '', request, cluster => cluster);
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
    INSERT INTO {schema}.outside_messages (scope, target, spec, name, body, due, key, digest, sent)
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
    PERFORM {schema}.send(
      scope, kind, _bad.actor, request, CASE WHEN bodies IS NULL THEN '{}' ELSE _bad.body END, _bad.key, _bad.due, cluster);
    RAISE 'haulout: nothing was sent, because an argument is invalid' USING ERRCODE = 'invalid_parameter_value';
  EXCEPTION WHEN invalid_parameter_value THEN
    RAISE '% (item % of %, for the actor %)', SQLERRM, _bad.n, _count, quote_nullable(left(_bad.actor, 255))
    USING ERRCODE = 'invalid_parameter_value';
  END;
END $$;

-- The roles that may call send may call send_many, and no others, whatever the default privileges have granted. The role 0 is PUBLIC.
DECLARE
  _change text;
BEGIN
  FOR _change IN
    SELECT format(
      CASE WHEN bool_or(p.proname = 'send') THEN 'GRANT EXECUTE ON FUNCTION %s.send_many TO %s'
      ELSE 'REVOKE EXECUTE ON FUNCTION %s.send_many FROM %s' END,
      '{schema}', CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END)
    FROM pg_catalog.pg_proc p, aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) a
    WHERE p.pronamespace = '{schema}'::regnamespace AND p.proname IN ('send', 'send_many') AND p.proargnames[1] = 'scope'
      AND a.grantee <> (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user)
    GROUP BY a.grantee
  LOOP
    EXECUTE _change;
  END LOOP;
END;

-- addition 4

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
