-- The kinds of saved states.

-- addition 1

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
