CREATE FUNCTION {schema}.probe(_store bigint, _version integer, _cluster bytea, _name bytea)
RETURNS void LANGUAGE plpgsql {settings} AS $$
BEGIN
{probe}
-- Loads and saves need this table too.
UPDATE {schema}.state_kinds SET token = token WHERE scope = 0;
INSERT INTO {schema}.state_kinds SELECT * FROM {schema}.state_kinds WHERE scope = 0;
END $$;

CREATE FUNCTION {schema}.erase_states(
  _store bigint, _version integer, _cluster bytea, _name bytea, _floor bigint, _ids bytea[], _tokens bigint[], OUT _verdicts bigint[]
) LANGUAGE plpgsql {settings} AS $$
BEGIN
{erase}
PERFORM {schema}.delete_kinds({schema}.enter(_store, _version, _cluster, _name), ARRAY(
  SELECT u.id FROM unnest(_ids, _verdicts) u (id, verdict) WHERE u.verdict = 0));
END $$;
