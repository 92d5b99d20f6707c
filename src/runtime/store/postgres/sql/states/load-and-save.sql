
-- Saved state.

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
