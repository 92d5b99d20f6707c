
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
