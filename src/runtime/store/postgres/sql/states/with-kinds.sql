-- The kinds of saved states, and the functions that keep them. A verdict of -5 means that another kind has saved the state.

-- A row counts only while its slot has this token and a state. Only a transaction that has locked the slot may change it.
CREATE TABLE {schema}.state_kinds (
  scope integer NOT NULL,
  id bytea NOT NULL,
  token bigint NOT NULL,
  kind bytea NOT NULL,
  PRIMARY KEY (scope, id)
) WITH (fillfactor = 70);

-- Moves kinds from the previous tokens of their slots to the new ones. The caller has locked those slots in an earlier statement.
CREATE FUNCTION {schema}.carry_kinds(_scope integer, _ids bytea[], _previous bigint[], _verdicts bigint[])
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  UPDATE {schema}.state_kinds t SET token = u.verdict FROM unnest(_ids, _previous, _verdicts) u (id, previous, verdict)
  WHERE u.verdict > u.previous AND (SELECT state IS NOT NULL FROM {schema}.slots WHERE scope = _scope AND id = u.id)
    AND t.ctid = (SELECT ctid FROM {schema}.state_kinds WHERE scope = _scope AND id = u.id AND token = u.previous);
END $$;

CREATE FUNCTION {schema}.delete_kinds(_scope integer, _ids bytea[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  DELETE FROM {schema}.state_kinds WHERE ctid = ANY (ARRAY(
    SELECT k.ctid FROM unnest(_ids) u (id),
    LATERAL (SELECT ctid FROM {schema}.state_kinds WHERE scope = _scope AND id = u.id LIMIT 1) k));
END $$;

-- As read_children. The row about the scope also has the kind of each child's state.
CREATE FUNCTION {schema}.inspect_children(
  _store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _writers bigint[], _serials bigint[]
) RETURNS TABLE (
  id bytea, writer bigint, serial bigint, birth bigint, over_writer bigint, over_serial bigint, run bigint, runner bigint, hash bigint,
  spec bytea, top bigint, is_over boolean, kinds bytea[]
) LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT r.*, CASE WHEN r.id IS NULL THEN ARRAY(
    SELECT (
      SELECT k.kind FROM {schema}.state_kinds k WHERE k.scope = _scope AND k.id = u.id
      AND k.token = (SELECT s.token FROM {schema}.slots s WHERE s.scope = _scope AND s.id = u.id AND s.state IS NOT NULL)
    ) FROM unnest(_ids) WITH ORDINALITY u (id, n) ORDER BY u.n) END
  FROM {schema}.read_children(_store, _version, _cluster, _name, _ids, _writers, _serials, false) r;
END $$;

-- As load_states. _lists has for each load the number of its list of other kinds, or NULL. The two arrays after it hold those lists.
CREATE FUNCTION {schema}.load_states_with_kinds(
  _store bigint, _version integer, _cluster bytea, _name bytea, _instance bigint, _floor bigint,
  _ids bytea[], _tokens bigint[], _numbers bigint[], _runs bigint[], _writers bigint[], _serials bigint[],
  _lists bigint[], _other_lists bigint[], _other_kinds bytea[],
  OUT _verdicts bigint[], OUT _sizes integer[], OUT _states bytea[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := coalesce({schema}.enter(_store, _version, _cluster, _name), {schema}.create_scope(_cluster, _name));
  _last bigint;
  _previous bigint[];
  _total bigint;
BEGIN
  IF array_position(_tokens, NULL) IS NOT NULL THEN
    _last := {schema}.lock_counter(_floor);
  END IF;
  SELECT coalesce(array_agg(verdict), '{}'), array_agg(previous) INTO _verdicts, _previous FROM (
    SELECT s.token AS previous, CASE
      WHEN u.list IS NOT NULL AND s.has_state AND (
        SELECT kind FROM {schema}.state_kinds WHERE scope = _scope AND id = u.id AND token = s.token
      ) IN (SELECT o.kind FROM unnest(_other_lists, _other_kinds) o (list, kind) WHERE o.list = u.list) THEN -5
      WHEN u.token IS NOT NULL AND u.token IS DISTINCT FROM s.token THEN -3
      WHEN u.token IS NOT NULL OR (s.loader = _instance AND s.loader_run = u.run) THEN coalesce((
        SELECT token FROM {schema}.slots WHERE scope = _scope AND id = u.id AND token = s.token FOR NO KEY UPDATE SKIP LOCKED), -1)
      WHEN s.loader = _instance AND s.loader_run > u.run THEN -3
      WHEN s.session IS NOT NULL AND (SELECT true FROM {schema}.sessions WHERE scope = _scope AND id = s.session) THEN -4
      WHEN (SELECT o.yes FROM {schema}.is_over(_scope, u.id, u.writer, u.serial) o) THEN -2
      WHEN s.token IS NULL THEN 0
      ELSE coalesce((SELECT 0 FROM {schema}.slots WHERE scope = _scope AND id = u.id FOR UPDATE SKIP LOCKED), -1)
    END AS verdict
    FROM unnest(_ids, _tokens, _runs, _writers, _serials, _lists) WITH ORDINALITY u (id, token, run, writer, serial, list, n)
    LEFT JOIN LATERAL (
      SELECT token, session, loader, loader_run, state IS NOT NULL AS has_state FROM {schema}.slots
      WHERE scope = _scope AND id = u.id LIMIT 1
    ) s ON true ORDER BY u.n
  ) v;
  -- A repeated load writes too, so that its commit waits for a synchronous standby.
  IF 0 < ANY (_verdicts) THEN
    UPDATE {schema}.slots t SET number = greatest(t.number, u.number) FROM unnest(_ids, _numbers, _verdicts) u (id, number, verdict)
    WHERE u.verdict > 0 AND t.ctid = (SELECT ctid FROM {schema}.slots WHERE scope = _scope AND id = u.id);
  END IF;
  _verdicts := {schema}.give_tokens(_scope, _last, _ids, _verdicts, NULL, _instance, _runs);
  _sizes := ARRAY(
    SELECT (SELECT octet_length(state) FROM {schema}.slots WHERE scope = _scope AND id = u.id AND u.verdict > 0)
    FROM unnest(_ids, _verdicts) WITH ORDINALITY u (id, verdict, n) ORDER BY u.n);
  SELECT sum(size) INTO _total FROM unnest(_sizes) size;
  IF _total IS NULL THEN
    RETURN;
  END IF;
  -- A save may have committed between the snapshot that showed no other kind and the lock of its slot. The node then calls again.
  IF cardinality(_other_kinds) > 0 THEN
    PERFORM FROM unnest(_ids, _previous, _lists, _sizes) u (id, previous, list, size) WHERE u.size IS NOT NULL AND (
      SELECT kind FROM {schema}.state_kinds WHERE scope = _scope AND id = u.id AND token = u.previous
    ) IN (SELECT o.kind FROM unnest(_other_lists, _other_kinds) o (list, kind) WHERE o.list = u.list);
    IF FOUND THEN
      RAISE 'another kind has just saved the state' USING ERRCODE = 'serialization_failure';
    END IF;
  END IF;
  PERFORM {schema}.carry_kinds(_scope, _ids, _previous, _verdicts);
  IF _total <= 32768 THEN
    _states := ARRAY(
      SELECT (SELECT state FROM {schema}.slots WHERE scope = _scope AND id = u.id AND u.verdict > 0)
      FROM unnest(_ids, _verdicts) WITH ORDINALITY u (id, verdict, n) ORDER BY u.n);
  END IF;
END $$;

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
