-- Deleting idempotency keys, with their actor or by an operator.

-- addition 6

-- The same as KeyLink::tag.
CREATE FUNCTION {schema}.key_tag(_digest bigint, _expires bigint) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
  SELECT int4send(((((_digest >> 2) # _expires) & 1073741823) - 2147483648)::integer)
$$;

-- Deletes the keys of an actor, except for _kept and for those that guard a retry: the generated ones, and those of its pending
-- messages. _tag or _request leads to the key of one more message. See KeyLink.
CREATE FUNCTION {schema}.delete_unneeded_keys(_scope integer, _target bytea, _tag bytea, _request bytea, _kept bytea[])
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  -- One statement, so that it sees both the key and the message of a move, or neither.
  WITH pending AS MATERIALIZED (
    SELECT substr(id, 21) AS tag, name FROM {schema}.durable_messages WHERE scope = _scope AND target = _target AND next_at >= 0
  )
  DELETE FROM {schema}.request_keys k
  WHERE scope = _scope AND target = _target AND key <> ALL (_kept) AND NOT (substr(key, 1, 1) = 'm' AND (
    octet_length(key) = 18 AND substr(key, 2, 1) = decode('ff', 'hex')
    OR {schema}.key_tag(digest, expires) IN (SELECT tag FROM pending UNION ALL SELECT coalesce(_tag, ''))
    OR reply IN (SELECT name FROM pending WHERE tag = int4send(-1) UNION ALL SELECT _request WHERE _request IS NOT NULL)));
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
    _scope, _ids[u.of], u.tag, u.request, ARRAY(SELECT c.key FROM unnest(_call_of, _call_keys) c (of, key) WHERE c.of = u.of))
  FROM unnest(_of, _tags, _requests) u (of, tag, request) WHERE _verdicts[u.of] = 1;
  RETURN true;
END $$;

-- Deletes these keys of an actor.
CREATE FUNCTION {schema}.delete_keys(
  _store bigint, _version integer, _cluster bytea, _name bytea, _target bytea, _keys bytea[], OUT _count bigint
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  DELETE FROM {schema}.request_keys WHERE ctid = ANY (ARRAY(
    SELECT (SELECT ctid FROM {schema}.request_keys WHERE scope = _scope AND target = _target AND key = u.key) FROM unnest(_keys) u (key)));
  GET DIAGNOSTICS _count = ROW_COUNT;
END $$;

-- As erase_unless_busy, and deletes the keys of the children that it erases.
--
-- The keys go first, because erasing locks the counter, for which all first loads wait. The lock on a slot keeps its run from recording
-- more. The advisory lock keeps a repeated request from waiting for the first.
CREATE FUNCTION {schema}.erase_with_keys(
  _store bigint, _version integer, _cluster bytea, _name bytea, _floor bigint, _ids bytea[], _tokens bigint[], OUT _verdicts bigint[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _ready bigint[];
  _erased bigint[];
BEGIN
  _verdicts := ARRAY(
    SELECT CASE
      WHEN s.token <> u.token THEN s.token
      WHEN NOT pg_try_advisory_xact_lock(hashtextextended('haulout erase {name} ' || encode(u.id, 'hex'), coalesce(_scope, 0))) THEN -1
      WHEN s.token IS NULL THEN 0
      ELSE coalesce((SELECT 0 FROM {schema}.slots WHERE scope = _scope AND id = u.id AND token = u.token FOR UPDATE SKIP LOCKED), -1)
    END FROM unnest(_ids, _tokens) WITH ORDINALITY u (id, token, n)
    LEFT JOIN LATERAL (SELECT token FROM {schema}.slots WHERE scope = _scope AND id = u.id LIMIT 1) s ON true ORDER BY u.n);
  _ready := array_positions(_verdicts, 0::bigint);
  BEGIN
    IF {schema}.has_actor_data(_scope) THEN
      PERFORM {schema}.delete_unneeded_keys(_scope, _ids[n], NULL, NULL, '{}') FROM unnest(_ready) n;
    END IF;
    _erased := {schema}.erase_unless_busy(
      _store, _version, _cluster, _name, _floor, ARRAY(SELECT _ids[n] FROM unnest(_ready) n), ARRAY(SELECT _tokens[n] FROM unnest(_ready) n));
    IF 0 <> ANY (_erased) THEN
      RAISE SQLSTATE 'HL100';
    END IF;
  EXCEPTION WHEN SQLSTATE 'HL100' THEN
    -- One of them was busy after all, or has got a slot. So all keep their keys and their states for now.
    _verdicts := array_replace(_verdicts, 0::bigint, -1::bigint);
  END;
END $$;
