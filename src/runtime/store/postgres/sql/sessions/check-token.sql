-- The fence for users' own transactions.

-- addition 0

-- For users' transactions: fails unless the token is current, and keeps it current until the transaction ends. It runs with its owner's
-- rights, so that a caller needs none on the tables.
CREATE FUNCTION {schema}.check_token(child_id bytea, token bigint)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  _slot record;
  _idle interval := '10s';
  _idle_now interval := current_setting('idle_in_transaction_session_timeout');
BEGIN
  SELECT s.scope, s.session, s.loader INTO _slot FROM {schema}.slots s
  WHERE s.id = child_id AND s.token = check_token.token FOR KEY SHARE;
  IF NOT FOUND THEN
    RAISE 'token % of child % is not current', token, quote_nullable(encode(child_id, 'escape'))
    USING ERRCODE = 'HL003', HINT = 'A newer run has started, or this one has ended. Roll back and return from the run.';
  END IF;
  -- A token that no load took comes from a grant.
  IF _slot.loader IS NULL THEN
    SELECT s.lease_ms * interval '1ms' INTO _idle FROM {schema}.sessions s WHERE s.scope = _slot.scope AND s.id = _slot.session;
    IF NOT FOUND THEN
      RAISE 'token % of child % has lost its lock', token, quote_nullable(encode(child_id, 'escape'))
      USING ERRCODE = 'HL003', HINT = 'The lease has expired, or the run has ended. Roll back and return from the run.';
    END IF;
  END IF;
  -- A client that freezes now must not block the child's next run for ever.
  IF _idle_now = '0' OR _idle_now > _idle THEN
    PERFORM set_config('idle_in_transaction_session_timeout', (extract(epoch FROM _idle) * 1000)::bigint::text, true);
  END IF;
END $$;

CREATE FUNCTION {schema}.check_token(child_id text, token bigint) RETURNS void LANGUAGE sql AS $$
  SELECT {schema}.check_token(pg_catalog.convert_to(child_id, 'UTF8'), token)
$$;
