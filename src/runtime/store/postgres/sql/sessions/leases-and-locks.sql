-- Sessions and locks.
--
-- A verdict on a child is its token, or: 0 needs a new token, -1 busy, -2 over, -3 superseded, -4 locked by a session.
-- Locks are taken in this order: a new scope, the own session, the counter. Slots and other sessions are never waited for.

-- addition 0

CREATE FUNCTION {schema}.list_sessions(
  _scope integer, OUT _numbers bigint[], OUT _names bytea[], OUT _addrs text[]
) LANGUAGE plpgsql AS $$
BEGIN
  -- Five numbers for each session.
  SELECT ARRAY(SELECT unnest(array_agg(ARRAY[s.id, s.number, s.lease_ms, s.instance, s.is_settled::integer] ORDER BY s.id))),
    coalesce(array_agg(s.name ORDER BY s.id), '{}'), coalesce(array_agg(s.addr ORDER BY s.id), '{}')
  INTO _numbers, _names, _addrs FROM {schema}.sessions s WHERE s.scope = _scope;
END $$;

CREATE FUNCTION {schema}.open_session(
  _store bigint, _version integer, _cluster bytea, _name bytea,
  _floor bigint, _lease_ms bigint, _instance bigint, _node bytea, _addr text, _is_settled boolean,
  OUT _numbers bigint[], OUT _names bytea[], OUT _addrs text[], OUT _id bigint
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := coalesce({schema}.enter(_store, _version, _cluster, _name), {schema}.create_scope(_cluster, _name));
BEGIN
  _id := {schema}.lock_counter(_floor) + 1;
  UPDATE {schema}.counter SET last_token = _id WHERE one;
  INSERT INTO {schema}.sessions VALUES (_scope, _id, 0, _lease_ms, _instance, _node, _addr, _is_settled);
  SELECT * INTO _numbers, _names, _addrs FROM {schema}.list_sessions(_scope);
END $$;

CREATE FUNCTION {schema}.close_session(_store bigint, _version integer, _cluster bytea, _name bytea, _session bigint)
RETURNS void LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  DELETE FROM {schema}.sessions WHERE scope = _scope AND id = _session;
END $$;

-- Replaces each verdict of 0 with a new token, and writes it to the slot. The caller has locked the counter and those slots.
CREATE FUNCTION {schema}.give_tokens(
  _scope integer, _last bigint, _ids bytea[], _verdicts bigint[], _session bigint, _loader bigint, _runs bigint[]
) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
  _count integer := cardinality(array_positions(_verdicts, 0::bigint));
BEGIN
  IF _count = 0 THEN
    RETURN _verdicts;
  END IF;
  UPDATE {schema}.counter SET last_token = _last + _count WHERE one;
  _verdicts := ARRAY(
    SELECT CASE WHEN verdict = 0 THEN _last + count(*) FILTER (WHERE verdict = 0) OVER (ORDER BY n) ELSE verdict END
    FROM unnest(_verdicts) WITH ORDINALITY u (verdict, n) ORDER BY n);
  INSERT INTO {schema}.slots
  SELECT _scope, u.id, u.token, 0, _session, _loader, u.run FROM unnest(_ids, _verdicts, _runs) u (id, token, run) WHERE u.token > _last
  ON CONFLICT (scope, id) DO UPDATE
  SET token = excluded.token, number = 0, session = excluded.session, loader = excluded.loader, loader_run = excluded.loader_run;
  RETURN _verdicts;
END $$;

-- Returns for each child whether the session is now without its lock.
CREATE FUNCTION {schema}.release_locks(_scope integer, _session bigint, _ids bytea[]) RETURNS boolean[] LANGUAGE plpgsql AS $$
DECLARE
  _locked tid[];
  _released boolean[];
BEGIN
  SELECT array_agg(l.ctid) FILTER (WHERE l.ctid IS NOT NULL), array_agg(l.ctid IS NOT NULL OR (
    SELECT session FROM {schema}.slots WHERE scope = _scope AND id = u.id) IS DISTINCT FROM _session ORDER BY u.n)
  INTO _locked, _released FROM unnest(_ids) WITH ORDINALITY u (id, n)
  LEFT JOIN LATERAL (
    SELECT ctid FROM {schema}.slots WHERE scope = _scope AND id = u.id AND session = _session FOR UPDATE SKIP LOCKED
  ) l ON true;
  DELETE FROM {schema}.slots WHERE ctid = ANY (_locked) AND state IS NULL;
  UPDATE {schema}.slots SET session = NULL WHERE ctid = ANY (_locked);
  RETURN _released;
END $$;

CREATE FUNCTION {schema}.acquire_locks(
  _scope integer, _session bigint, _floor bigint, _ids bytea[], _writers bigint[], _serials bigint[],
  OUT _verdicts bigint[], OUT _holders bigint[]
) LANGUAGE plpgsql AS $$
DECLARE
  -- From here on, no other transaction can take a lock or a token.
  _last bigint := {schema}.lock_counter(_floor);
BEGIN
  SELECT array_agg(CASE
    WHEN h.id IS NOT NULL THEN -4
    WHEN (SELECT o.yes FROM {schema}.is_over(_scope, u.id, u.writer, u.serial) o) THEN -2
    WHEN s.token IS NULL THEN 0
    ELSE coalesce((SELECT 0 FROM {schema}.slots WHERE scope = _scope AND id = u.id FOR UPDATE SKIP LOCKED), -1)
  END ORDER BY u.n), array_agg(coalesce(h.id, 0) ORDER BY u.n)
  INTO _verdicts, _holders FROM unnest(_ids, _writers, _serials) WITH ORDINALITY u (id, writer, serial, n)
  LEFT JOIN LATERAL (SELECT token, session FROM {schema}.slots WHERE scope = _scope AND id = u.id LIMIT 1) s ON true
  LEFT JOIN LATERAL (SELECT id FROM {schema}.sessions WHERE scope = _scope AND id = s.session AND id <> _session LIMIT 1) h ON true;
  _verdicts := {schema}.give_tokens(_scope, _last, _ids, _verdicts, _session, NULL, NULL);
END $$;

-- _previous is NULL if the session is gone. If it is not below _number, nothing was changed.
CREATE FUNCTION {schema}.renew_session(
  _store bigint, _version integer, _cluster bytea, _name bytea, _session bigint, _number bigint, _is_settled boolean, _floor bigint,
  _expired_ids bigint[], _expired_numbers bigint[], _release bytea[], _acquire bytea[], _writers bigint[], _serials bigint[],
  OUT _numbers bigint[], OUT _names bytea[], OUT _addrs text[], OUT _previous bigint, OUT _checksum bigint,
  OUT _released boolean[], OUT _verdicts bigint[], OUT _holders bigint[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  SELECT number, '{}', '{}', '{}' INTO _previous, _released, _verdicts, _holders
  FROM {schema}.sessions WHERE scope = _scope AND id = _session FOR NO KEY UPDATE;
  IF NOT FOUND OR _previous >= _number THEN
    RETURN;
  END IF;
  UPDATE {schema}.sessions SET number = _number, is_settled = _is_settled WHERE scope = _scope AND id = _session;
  IF cardinality(_expired_ids) > 0 THEN
    DELETE FROM {schema}.sessions WHERE ctid = ANY (ARRAY(
      SELECT l.ctid FROM unnest(_expired_ids, _expired_numbers) u (id, number), LATERAL (
        SELECT ctid FROM {schema}.sessions WHERE scope = _scope AND id = u.id AND number = u.number AND id <> _session
        FOR UPDATE SKIP LOCKED
      ) l));
  END IF;
  IF cardinality(_release) > 0 THEN
    _released := {schema}.release_locks(_scope, _session, _release);
  END IF;
  IF cardinality(_acquire) > 0 THEN
    SELECT * INTO _verdicts, _holders FROM {schema}.acquire_locks(_scope, _session, _floor, _acquire, _writers, _serials);
  END IF;
  SELECT checksum INTO _checksum FROM {schema}.scopes WHERE id = _scope;
  SELECT * INTO _numbers, _names, _addrs FROM {schema}.list_sessions(_scope);
END $$;

-- addition 1

-- As renew_session, for a renewal that acquires locks. It waits for the counter without holding its session, so that a later renewal of
-- that session gets through meanwhile.
--
-- It never waits for either row while it holds the other. renew_session takes them in the opposite order when it expires this session
-- and then acquires its locks, and that would be a deadlock. Raising HL000 rolls a block back, which releases its locks.
CREATE FUNCTION {schema}.renew_and_acquire(
  _store bigint, _version integer, _cluster bytea, _name bytea, _session bigint, _number bigint, _is_settled boolean, _floor bigint,
  _expired_ids bigint[], _expired_numbers bigint[], _release bytea[], _acquire bytea[], _writers bigint[], _serials bigint[],
  OUT _numbers bigint[], OUT _names bytea[], OUT _addrs text[], OUT _previous bigint, OUT _checksum bigint,
  OUT _released boolean[], OUT _verdicts bigint[], OUT _holders bigint[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _tokens bigint[];
BEGIN
  LOOP
    BEGIN
      PERFORM {schema}.lock_counter(_floor);
      PERFORM FROM {schema}.sessions WHERE scope = _scope AND id = _session AND number < _number FOR NO KEY UPDATE SKIP LOCKED;
      IF NOT FOUND THEN
        RAISE SQLSTATE 'HL000';
      END IF;
      _tokens := ARRAY(
        SELECT (SELECT token FROM {schema}.slots WHERE scope = _scope AND id = u.id)
        FROM unnest(_acquire) WITH ORDINALITY u (id, n) ORDER BY u.n);
      SELECT * INTO _numbers, _names, _addrs, _previous, _checksum, _released, _verdicts, _holders FROM {schema}.renew_session(
        _store, _version, _cluster, _name, _session, _number, _is_settled, _floor,
        _expired_ids, _expired_numbers, _release, _acquire, _writers, _serials);
      IF 0 < ANY (_tokens) THEN
        PERFORM {schema}.carry_kinds(_scope, _acquire, _tokens, _verdicts);
      END IF;
      RETURN;
    EXCEPTION WHEN SQLSTATE 'HL000' THEN
    END;
    BEGIN
      SELECT number INTO _previous FROM {schema}.sessions WHERE scope = _scope AND id = _session FOR NO KEY UPDATE;
      IF NOT FOUND OR _previous >= _number THEN
        RETURN;
      END IF;
      RAISE SQLSTATE 'HL000';
    EXCEPTION WHEN SQLSTATE 'HL000' THEN
    END;
  END LOOP;
END $$;
