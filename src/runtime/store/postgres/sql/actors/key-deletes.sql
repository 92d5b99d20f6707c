
-- Deleting idempotency keys: with their actor, by an operator, and when they have expired.

-- Deletes the keys of an actor that expire by a time, except for _kept and for those that guard a retry: the generated ones, and those of
-- its pending messages. _tag or _request leads to the key of one more message. See KeyLink.
CREATE FUNCTION {schema}.delete_unneeded_keys(_scope integer, _target bytea, _by bigint, _tag bytea, _request bytea, _kept bytea[])
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
  _count bigint;
BEGIN
  -- One statement, so that it sees both the key and the message of a move, or neither.
  WITH pending AS MATERIALIZED (
    SELECT substr(id, 21) AS tag, name FROM {schema}.durable_messages WHERE scope = _scope AND target = _target AND next_at >= 0
  )
  DELETE FROM {schema}.request_keys k
  WHERE scope = _scope AND target = _target AND expires - _by <= 0 AND key <> ALL (_kept) AND NOT (substr(key, 1, 1) = 'm' AND (
    octet_length(key) = 18 AND substr(key, 2, 1) = decode('ff', 'hex')
    OR {schema}.key_tag(digest, expires) IN (SELECT tag FROM pending UNION ALL SELECT coalesce(_tag, ''))
    OR reply IN (SELECT name FROM pending WHERE tag = int4send(-1) UNION ALL SELECT _request WHERE _request IS NOT NULL)));
  GET DIAGNOSTICS _count = ROW_COUNT;
  RETURN _count;
END $$;

-- Follows a commit function in its statement, like write_rows. _of has the positions of the commits that delete their keys. The calls
-- that those commits record stay, whichever of the two functions runs first.
CREATE FUNCTION {schema}.delete_keys_of_commits(
  _verdicts bigint[], _cluster bytea, _name bytea, _ids bytea[], _of bigint[], _tags bytea[], _requests bytea[], _call_of bigint[],
  _call_keys bytea[]
) RETURNS boolean LANGUAGE plpgsql STRICT {settings} AS $$
DECLARE
  _scope integer := (SELECT id FROM {schema}.scopes WHERE cluster = _cluster AND name = _name);
BEGIN
  PERFORM {schema}.delete_unneeded_keys(
    _scope, _ids[u.of], 253402300799000000, u.tag, u.request, ARRAY(SELECT c.key FROM unnest(_call_of, _call_keys) c (of, key) WHERE c.of = u.of))
  FROM unnest(_of, _tags, _requests) u (of, tag, request) WHERE _verdicts[u.of] = 1;
  RETURN true;
END $$;

-- Deletes the keys of an actor that are named, or if _by is not NULL those that expire by then.
CREATE FUNCTION {schema}.delete_keys(
  _store bigint, _version integer, _cluster bytea, _name bytea, _target bytea, _keys bytea[], _by bigint, OUT _count bigint,
  OUT _last_expiry bigint
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  _count := 0;
  _last_expiry := 0;
  IF NOT {schema}.has_actor_data(_scope) THEN
    RETURN;
  ELSIF _by IS NULL THEN
    DELETE FROM {schema}.request_keys WHERE ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM {schema}.request_keys WHERE scope = _scope AND target = _target AND key = u.key) FROM unnest(_keys) u (key)));
    GET DIAGNOSTICS _count = ROW_COUNT;
  ELSE
    SELECT coalesce(max(expires + 0), 0) INTO _last_expiry FROM {schema}.request_keys WHERE scope = _scope AND target = _target;
    _count := {schema}.delete_unneeded_keys(_scope, _target, _by, NULL, NULL, '{}');
  END IF;
END $$;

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
