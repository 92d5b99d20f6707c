-- Erasing saved states.

-- addition 0

CREATE FUNCTION {schema}.forget_slots(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[])
RETURNS void LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _locked tid[];
BEGIN
  _locked := ARRAY(
    SELECT l.ctid FROM unnest(_ids, _tokens) u (id, token), LATERAL (
      SELECT ctid FROM {schema}.slots WHERE scope = _scope AND id = u.id AND token = u.token AND session IS NULL AND state IS NULL
      FOR UPDATE SKIP LOCKED
    ) l);
  DELETE FROM {schema}.slots WHERE ctid = ANY (_locked);
END $$;

-- addition 1

CREATE FUNCTION {schema}.erase_states(
  _store bigint, _version integer, _cluster bytea, _name bytea, _floor bigint, _ids bytea[], _tokens bigint[], OUT _verdicts bigint[]
) LANGUAGE plpgsql {settings} AS $$
BEGIN
-- Sets _verdicts for each child to 0 if it is erased, to -1 if its row is busy, or to the other token that its slot has.
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _last bigint := {schema}.lock_counter(_floor);
  _locked tid[];
  _held tid[];
BEGIN
  SELECT coalesce(array_agg(CASE WHEN s.token IS NULL OR l.ctid IS NOT NULL THEN 0 WHEN s.token <> u.token THEN s.token ELSE -1 END
    ORDER BY u.n), '{}'),
    array_agg(l.ctid) FILTER (WHERE l.ctid IS NOT NULL AND h.id IS NULL), array_agg(l.ctid ORDER BY u.n) FILTER (WHERE h.id IS NOT NULL)
  INTO _verdicts, _locked, _held FROM unnest(_ids, _tokens) WITH ORDINALITY u (id, token, n)
  LEFT JOIN LATERAL (SELECT token FROM {schema}.slots WHERE scope = _scope AND id = u.id LIMIT 1) s ON true
  LEFT JOIN LATERAL (
    SELECT ctid, session FROM {schema}.slots WHERE scope = _scope AND id = u.id AND token = u.token FOR UPDATE SKIP LOCKED
  ) l ON true
  LEFT JOIN LATERAL (SELECT id FROM {schema}.sessions WHERE scope = _scope AND id = l.session LIMIT 1) h ON true;
  DELETE FROM {schema}.slots WHERE ctid = ANY (_locked);
  -- A lock stays with its session, because its run may not have ended yet.
  UPDATE {schema}.slots t SET token = _last + u.n, number = 0, loader = NULL, loader_run = NULL, state = NULL
  FROM unnest(_held) WITH ORDINALITY u (tid, n) WHERE t.ctid = u.tid;
  -- This writes even if nothing has changed, so that the commit waits for a synchronous standby.
  UPDATE {schema}.counter SET last_token = coalesce(_last + cardinality(_held), last_token) WHERE one;
END;
PERFORM {schema}.delete_kinds({schema}.enter(_store, _version, _cluster, _name), ARRAY(
  SELECT u.id FROM unnest(_ids, _verdicts) u (id, verdict) WHERE u.verdict = 0));
END $$;

-- addition 2

CREATE FUNCTION {schema}.erase_states_with_alarms(
  _store bigint, _version integer, _cluster bytea, _name bytea, _floor bigint, _ids bytea[], _tokens bigint[], OUT _verdicts bigint[]
) LANGUAGE plpgsql {settings} AS $$
BEGIN
  _verdicts := {schema}.erase_states(_store, _version, _cluster, _name, _floor, _ids, _tokens);
  PERFORM {schema}.cancel_alarms({schema}.enter(_store, _version, _cluster, _name), ARRAY(
    SELECT u.id FROM unnest(_ids, _verdicts) u (id, verdict) WHERE u.verdict = 0));
END $$;

-- addition 3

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
