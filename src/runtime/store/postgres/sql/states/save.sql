-- Saving states without messages, and the probe of loads and saves.

-- addition 0

-- Returns for each save 1 if it is done, -1 if its row is busy, or -3 if it is superseded. A repeated save writes again, so that its
-- commit waits for a synchronous standby.
CREATE FUNCTION {schema}.save_states(
  _store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _states bytea[]
) RETURNS bigint[] LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _locked tid[];
BEGIN
  _locked := ARRAY(
    SELECT (
      SELECT ctid FROM {schema}.slots WHERE scope = _scope AND id = u.id AND token = u.token AND number <= u.number
      FOR NO KEY UPDATE SKIP LOCKED
    ) FROM unnest(_ids, _tokens, _numbers) u (id, token, number));
  UPDATE {schema}.slots t SET number = u.number, state = u.state FROM unnest(_locked, _numbers, _states) u (tid, number, state)
  WHERE t.ctid = u.tid;
  IF array_position(_locked, NULL) IS NULL THEN
    RETURN array_fill(1::bigint, ARRAY[cardinality(_ids)]);
  END IF;
  RETURN ARRAY(
    SELECT CASE WHEN u.tid IS NOT NULL THEN 1 ELSE coalesce((
      SELECT -1 FROM {schema}.slots WHERE scope = _scope AND id = u.id AND token = u.token AND number <= u.number), -3) END
    FROM unnest(_ids, _tokens, _numbers, _locked) u (id, token, number, tid));
END $$;

-- addition 1

-- As save_states. _kinds has for each save the kind to record, or NULL.
CREATE FUNCTION {schema}.save_states_with_kinds(
  _store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _states bytea[],
  _kinds bytea[]
) RETURNS bigint[] LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _locked tid[];
BEGIN
  _locked := ARRAY(
    SELECT (
      SELECT ctid FROM {schema}.slots WHERE scope = _scope AND id = u.id AND token = u.token AND number <= u.number
      FOR NO KEY UPDATE SKIP LOCKED
    ) FROM unnest(_ids, _tokens, _numbers) u (id, token, number));
  WITH saved AS (
    UPDATE {schema}.slots t SET number = u.number, state = u.state
    FROM unnest(_locked, _numbers, _states, _kinds) u (tid, number, state, kind) WHERE t.ctid = u.tid RETURNING t.id, t.token, u.kind
  )
  INSERT INTO {schema}.state_kinds AS k SELECT _scope, id, token, kind FROM saved WHERE kind IS NOT NULL
  ON CONFLICT (scope, id) DO UPDATE SET token = excluded.token, kind = excluded.kind
  WHERE k.token <> excluded.token OR k.kind <> excluded.kind;
  IF array_position(_states, NULL) IS NOT NULL THEN
    PERFORM {schema}.delete_kinds(_scope, ARRAY(
      SELECT u.id FROM unnest(_ids, _locked, _states) u (id, tid, state) WHERE u.tid IS NOT NULL AND u.state IS NULL));
  END IF;
  IF array_position(_locked, NULL) IS NULL THEN
    RETURN array_fill(1::bigint, ARRAY[cardinality(_ids)]);
  END IF;
  RETURN ARRAY(
    SELECT CASE WHEN u.tid IS NOT NULL THEN 1 ELSE coalesce((
      SELECT -1 FROM {schema}.slots WHERE scope = _scope AND id = u.id AND token = u.token AND number <= u.number), -3) END
    FROM unnest(_ids, _tokens, _numbers, _locked) u (id, token, number, tid));
END $$;

-- addition 2

CREATE FUNCTION {schema}.save_states_with_alarms(
  _store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _numbers bigint[], _states bytea[],
  _kinds bytea[], OUT _verdicts bigint[]
) LANGUAGE plpgsql {settings} AS $$
BEGIN
  _verdicts := {schema}.save_states_with_kinds(_store, _version, _cluster, _name, _ids, _tokens, _numbers, _states, _kinds);
  PERFORM {schema}.cancel_alarms({schema}.enter(_store, _version, _cluster, _name), ARRAY(
    SELECT u.id FROM unnest(_ids, _states, _verdicts) u (id, state, verdict) WHERE u.verdict = 1 AND u.state IS NULL));
END $$;

-- addition 1

CREATE FUNCTION {schema}.probe(_store bigint, _version integer, _cluster bytea, _name bytea)
RETURNS void LANGUAGE plpgsql {settings} AS $$
BEGIN
-- Loads and saves the empty id, which no child has, and rolls that back, so that the counter is free during the commit.
DECLARE
  -- No scope and no token is negative, and no two probes have the same row.
  _own integer := -pg_backend_pid();
  _taken bigint[];
BEGIN
  PERFORM {schema}.enter(_store, _version, _cluster, _name);
  BEGIN
    SELECT l._verdicts INTO _taken
    FROM {schema}.load_states(_store, _version, _cluster, _name, 1, 0, '{""}', '{NULL}', '{NULL}', '{0}', '{NULL}', '{NULL}') l;
    PERFORM {schema}.save_states(_store, _version, _cluster, _name, '{""}', _taken, '{1}', '{""}');
    RAISE SQLSTATE 'HL000';
  EXCEPTION WHEN SQLSTATE 'HL000' THEN
  END;
  -- This write makes the commit wait for the disk and a synchronous standby.
  INSERT INTO {schema}.slots (scope, id, token, number) VALUES (_own, '', _own, 0);
  DELETE FROM {schema}.slots WHERE scope = _own AND id = '';
END;
-- Loads and saves need this table too.
UPDATE {schema}.state_kinds SET token = token WHERE scope = 0;
INSERT INTO {schema}.state_kinds SELECT * FROM {schema}.state_kinds WHERE scope = 0;
END $$;
