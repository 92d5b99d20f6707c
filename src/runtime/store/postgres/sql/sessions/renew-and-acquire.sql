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
