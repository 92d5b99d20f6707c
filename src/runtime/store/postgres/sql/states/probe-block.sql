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
