-- What operators list and import.

-- addition 4

CREATE FUNCTION {schema}.list_ids(_store bigint, _version integer, _cluster bytea, _name bytea, _after bytea, _before bytea, _count_max bigint)
RETURNS SETOF bytea LANGUAGE plpgsql STABLE {settings} SET enable_sort = off AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT id FROM {schema}.slots WHERE scope = _scope AND id > _after AND id < _before AND state IS NOT NULL
  ORDER BY id LIMIT _count_max;
END $$;

-- Returns a page of the rows of the actor _of, or of all if that is empty, after a row.
CREATE FUNCTION {schema}.list_rows(
  _store bigint, _version integer, _cluster bytea, _name bytea, _of bytea, _after_owner bytea, _after_table text, _after_key bytea,
  _count_max bigint, _bytes_target bigint
) RETURNS TABLE (_owner bytea, _kind text, _table text, _key bytea, _value text) LANGUAGE plpgsql STABLE {settings} SET enable_sort = off AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _id bigint;
BEGIN
  IF NOT {schema}.has_actor_data(_scope) THEN
    RETURN;
  END IF;
  FOR _id, _owner, _kind, _table IN
    SELECT id, owner, kind, name FROM {schema}.actor_tables t
    WHERE scope = _scope AND owner IS NOT NULL AND (owner, name) >= (_after_owner, _after_table)
      AND owner <= coalesce(nullif(_of, ''), decode(repeat('ff', 255), 'hex')) AND (SELECT * FROM {schema}.table_mark(_scope, t.owner))
      AND (SELECT s.state IS NOT NULL FROM {schema}.slots s WHERE s.scope = _scope AND s.id = t.owner)
    ORDER BY owner, name
  LOOP
    FOR _key, _value IN
      SELECT key, value FROM {schema}.table_rows
      WHERE table_id = _id AND key > CASE WHEN _owner = _after_owner AND _table = _after_table THEN _after_key ELSE '' END ORDER BY key
    LOOP
      RETURN NEXT;
      _count_max := _count_max - 1;
      _bytes_target := _bytes_target - octet_length(_value);
      IF _count_max = 0 OR _bytes_target <= 0 THEN
        RETURN;
      END IF;
    END LOOP;
  END LOOP;
END $$;

CREATE FUNCTION {schema}.list_keys(
  _store bigint, _version integer, _cluster bytea, _name bytea, _after_target bytea, _after_key bytea, _count_max bigint, _bytes_target bigint
) RETURNS SETOF {schema}.request_keys LANGUAGE plpgsql STABLE {settings} SET enable_sort = off AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  IF {schema}.has_actor_data(_scope) THEN
    RETURN QUERY SELECT scope, target, key, digest, reply, expires FROM (
      SELECT *, sum(octet_length(reply)) OVER (ROWS UNBOUNDED PRECEDING) - octet_length(reply) AS bytes_before FROM (
        SELECT * FROM {schema}.request_keys WHERE scope = _scope AND (target, key) > (_after_target, _after_key)
        ORDER BY target, key LIMIT _count_max
      ) page
    ) sized WHERE bytes_before < _bytes_target;
  END IF;
END $$;

CREATE FUNCTION {schema}.put_keys(
  _store bigint, _version integer, _cluster bytea, _name bytea, _targets bytea[], _keys bytea[], _digests bigint[], _replies bytea[],
  _expires bigint[], OUT _count bigint
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := coalesce({schema}.enter(_store, _version, _cluster, _name), {schema}.create_scope(_cluster, _name));
BEGIN
  INSERT INTO {schema}.request_keys SELECT _scope, * FROM unnest(_targets, _keys, _digests, _replies, _expires) ON CONFLICT DO NOTHING;
  GET DIAGNOSTICS _count = ROW_COUNT;
END $$;

-- Returns the numbers of the next messages from outside, up to a count and a size.
CREATE FUNCTION {schema}.next_outside(_scope integer, _after bigint, _count_max bigint, _bytes_target bigint)
RETURNS bigint[] LANGUAGE plpgsql STABLE SET enable_sort = off AS $$
BEGIN
  RETURN ARRAY(
    SELECT number FROM (
      SELECT number, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before FROM (
        SELECT number, octet_length(body) AS size FROM {schema}.outside_messages WHERE scope = _scope AND number > _after
        ORDER BY number LIMIT _count_max
      ) page
    ) sized WHERE bytes_before < _bytes_target);
END $$;

CREATE FUNCTION {schema}.list_outside(
  _store bigint, _version integer, _cluster bytea, _name bytea, _after bigint, _count_max bigint, _bytes_target bigint
) RETURNS SETOF {schema}.outside_messages LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  IF {schema}.has_actor_data(_scope) THEN
    RETURN QUERY SELECT m.* FROM unnest({schema}.next_outside(_scope, _after, _count_max, _bytes_target)) u (number),
    LATERAL (SELECT * FROM {schema}.outside_messages o WHERE o.scope = _scope AND o.number = u.number LIMIT 1) m;
  END IF;
END $$;
