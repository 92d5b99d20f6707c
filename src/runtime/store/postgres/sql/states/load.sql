-- Loading saved states. A verdict of -5 means that another kind has saved the state.

-- addition 0

-- A load has either a token and a number, or a run and perhaps a version. Returns the verdicts, the sizes of the states, and the states
-- if they are small together. A large result would keep rows locked for as long as the client does not read it.
CREATE FUNCTION {schema}.load_states(
  _store bigint, _version integer, _cluster bytea, _name bytea, _instance bigint, _floor bigint,
  _ids bytea[], _tokens bigint[], _numbers bigint[], _runs bigint[], _writers bigint[], _serials bigint[],
  OUT _verdicts bigint[], OUT _sizes integer[], OUT _states bytea[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := coalesce({schema}.enter(_store, _version, _cluster, _name), {schema}.create_scope(_cluster, _name));
  _last bigint;
  _total bigint;
BEGIN
  IF array_position(_tokens, NULL) IS NOT NULL THEN
    _last := {schema}.lock_counter(_floor);
  END IF;
  _verdicts := ARRAY(
    SELECT CASE
      WHEN u.token IS NOT NULL AND u.token IS DISTINCT FROM s.token THEN -3
      WHEN u.token IS NOT NULL OR (s.loader = _instance AND s.loader_run = u.run) THEN coalesce((
        SELECT token FROM {schema}.slots WHERE scope = _scope AND id = u.id AND token = s.token FOR NO KEY UPDATE SKIP LOCKED), -1)
      WHEN s.loader = _instance AND s.loader_run > u.run THEN -3
      WHEN s.session IS NOT NULL AND (SELECT true FROM {schema}.sessions WHERE scope = _scope AND id = s.session) THEN -4
      WHEN (SELECT o.yes FROM {schema}.is_over(_scope, u.id, u.writer, u.serial) o) THEN -2
      WHEN s.token IS NULL THEN 0
      ELSE coalesce((SELECT 0 FROM {schema}.slots WHERE scope = _scope AND id = u.id FOR UPDATE SKIP LOCKED), -1)
    END
    FROM unnest(_ids, _tokens, _runs, _writers, _serials) WITH ORDINALITY u (id, token, run, writer, serial, n)
    LEFT JOIN LATERAL (
      SELECT token, session, loader, loader_run FROM {schema}.slots WHERE scope = _scope AND id = u.id LIMIT 1
    ) s ON true ORDER BY u.n);
  -- A repeated load writes too, so that its commit waits for a synchronous standby.
  UPDATE {schema}.slots t SET number = greatest(t.number, u.number) FROM unnest(_ids, _numbers, _verdicts) u (id, number, verdict)
  WHERE u.verdict > 0 AND t.ctid = (SELECT ctid FROM {schema}.slots WHERE scope = _scope AND id = u.id);
  _verdicts := {schema}.give_tokens(_scope, _last, _ids, _verdicts, NULL, _instance, _runs);
  _sizes := ARRAY(
    SELECT (SELECT octet_length(state) FROM {schema}.slots WHERE scope = _scope AND id = u.id AND u.verdict > 0)
    FROM unnest(_ids, _verdicts) WITH ORDINALITY u (id, verdict, n) ORDER BY u.n);
  SELECT sum(size) INTO _total FROM unnest(_sizes) size;
  IF _total <= 32768 THEN
    _states := ARRAY(
      SELECT (SELECT state FROM {schema}.slots WHERE scope = _scope AND id = u.id AND u.verdict > 0)
      FROM unnest(_ids, _verdicts) WITH ORDINALITY u (id, verdict, n) ORDER BY u.n);
  END IF;
END $$;

-- addition 1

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

-- addition 0

-- Returns the token and the state of each child, in order.
CREATE FUNCTION {schema}.read_states(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[])
RETURNS TABLE (token bigint, state bytea) LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT s.token, s.state FROM unnest(_ids) WITH ORDINALITY u (id, n)
  LEFT JOIN LATERAL (SELECT * FROM {schema}.slots s WHERE s.scope = _scope AND s.id = u.id LIMIT 1) s ON true ORDER BY u.n;
END $$;

CREATE FUNCTION {schema}.list_states(
  _store bigint, _version integer, _cluster bytea, _name bytea, _after bytea, _count_max bigint, _bytes_target bigint
) RETURNS TABLE (id bytea, state bytea) LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT p.id, p.state FROM (
    SELECT s.id, s.state, sum(octet_length(s.state)) OVER (ORDER BY s.id) - octet_length(s.state) AS bytes_before
    FROM {schema}.slots s WHERE s.scope = _scope AND s.id > _after AND s.state IS NOT NULL ORDER BY s.id LIMIT _count_max
  ) p WHERE p.bytes_before <= _bytes_target ORDER BY p.id;
END $$;
