-- Like write_children, but ignores the removals of a child whose row keeps its new version out. The store would otherwise know that a version
-- is over without holding its successor, which is how a terminated child looks.
CREATE FUNCTION {schema}.update_children(
  _store bigint, _version integer, _cluster bytea, _name bytea, _top bigint,
  _removed_ids bytea[], _removed_writers bigint[], _removed_serials bigint[],
  _ids bytea[], _writers bigint[], _serials bigint[], _births bigint[], _over_writers bigint[], _over_serials bigint[], _runs bigint[],
  _runners bigint[], _hashes bigint[], _specs bytea[],
  OUT _new_top bigint, OUT _differing bigint[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := coalesce({schema}.enter(_store, _version, _cluster, _name), {schema}.create_scope(_cluster, _name));
  _refused bytea[];
BEGIN
  -- The rows are read after the lock is taken, so that they can't change before the write.
  PERFORM FROM {schema}.scopes WHERE id = _scope FOR NO KEY UPDATE;
  _refused := ARRAY(
    SELECT id FROM (
      SELECT u.id, c.writer, c.serial FROM unnest(_ids, _writers, _serials) u (id, writer, serial),
      LATERAL (SELECT writer, serial FROM {schema}.children WHERE scope = _scope AND id = u.id LIMIT 1) c
      WHERE (c.writer, c.serial) <> (u.writer, u.serial)
      EXCEPT SELECT * FROM unnest(_removed_ids, _removed_writers, _removed_serials)) other);
  IF cardinality(_refused) > 0 THEN
    SELECT coalesce(array_agg(id), '{}'), coalesce(array_agg(writer), '{}'), coalesce(array_agg(serial), '{}')
    INTO _removed_ids, _removed_writers, _removed_serials
    FROM unnest(_removed_ids, _removed_writers, _removed_serials) u (id, writer, serial) WHERE id NOT IN (SELECT unnest(_refused));
  END IF;
  SELECT * INTO _new_top, _differing FROM {schema}.write_children(
    _store, _version, _cluster, _name, _top, _removed_ids, _removed_writers, _removed_serials,
    _ids, _writers, _serials, _births, _over_writers, _over_serials, _runs, _runners, _hashes, _specs);
END $$;
