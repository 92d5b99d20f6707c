-- As erase_with_keys. It also deletes the messages that the erased children have sent to themselves, and leaves the key _mark for those
-- that had keys of calls. It is no function of the schema, so that it needs no further addition.
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _called bytea[] := '{}';
  _erased bytea[];
  _own bytea[];
  _senders bytea[];
  _now bigint;
BEGIN
  -- A scope without any keys needs no rights on their table.
  IF {schema}.has_actor_data(_scope) THEN
    _called := ARRAY(
      SELECT u.id FROM unnest(_ids) u (id)
      WHERE (SELECT true FROM {schema}.request_keys WHERE scope = _scope AND target = u.id AND key < 'm' LIMIT 1));
  END IF;
  _verdicts := {schema}.erase_with_keys(_store, _version, _cluster, _name, _floor, _ids, _tokens);
  _erased := ARRAY(SELECT DISTINCT u.id FROM unnest(_ids, _verdicts) u (id, verdict) WHERE u.verdict = 0);

  SELECT array_agg(m.id), array_agg(DISTINCT u.id) INTO _own, _senders FROM unnest(_erased) u (id), LATERAL (
    SELECT id FROM {schema}.durable_messages
    WHERE scope = _scope AND target = u.id AND next_at >= 0 AND alarm IS NULL AND get_byte(id, 20) >> 6 = 1 OFFSET 0
  ) m;
  IF _own IS NOT NULL THEN
    -- The counter is locked by now, and all first loads would wait with this transaction.
    PERFORM FROM unnest(_senders) u (id)
    WHERE (SELECT true FROM {schema}.wakes WHERE scope = _scope AND target = u.id)
      AND (SELECT true FROM {schema}.wakes WHERE scope = _scope AND target = u.id FOR UPDATE SKIP LOCKED) IS NULL;
    IF FOUND THEN
      RAISE SQLSTATE 'HL100';
    END IF;
    PERFORM {schema}.remove_messages(_scope, _own);
  END IF;

  IF _called && _erased THEN
    _now := {schema}.clock_micros();
    INSERT INTO {schema}.request_keys
    SELECT _scope, u.id, _mark, _now, '', _now + _retention FROM unnest(_erased) u (id) WHERE u.id = ANY (_called)
    ON CONFLICT (scope, target, key) DO UPDATE SET digest = excluded.digest, expires = excluded.expires;
  END IF;
EXCEPTION WHEN SQLSTATE 'HL100' THEN
  -- Everything is undone, and the node tries again.
  _verdicts := array_replace(_verdicts, 0::bigint, -1::bigint);
END;
