
-- Deleting a range of rows, without reading their values or looking up each key.

-- As read_rows. A read that has false in _with_values returns only the keys of its rows, in ascending order.
CREATE FUNCTION {schema}.read_rows_or_keys(
  _store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _tokens bigint[], _confirmed bigint[], _tables text[],
  _froms bytea[], _tos bytea[], _reversed boolean[], _counts bigint[], _with_values boolean[], _page_bytes bigint, _answer_bytes bigint
) RETURNS TABLE (_verdict bigint, _keys bytea[], _values text[], _digest bigint, _reply bytea) LANGUAGE plpgsql STABLE {settings}
SET enable_sort = off AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _now bigint := {schema}.clock_micros();
  _read record;
  _bytes bigint;
BEGIN
  FOR _read IN
    SELECT u.low, u.high, u.is_reversed, u.count, u.has_values, s.has_state, k.digest, k.reply,
      CASE WHEN u.name IS NOT NULL AND s.has_state THEN (
        SELECT id FROM {schema}.actor_tables WHERE scope = _scope AND owner = u.id AND name = u.name
          AND (SELECT * FROM {schema}.table_mark(_scope, u.id))
      ) END AS id
    FROM unnest(_ids, _tokens, _confirmed, _tables, _froms, _tos, _reversed, _counts, _with_values)
      u (id, token, confirmed, name, low, high, is_reversed, count, has_values)
    LEFT JOIN LATERAL (
      SELECT state IS NOT NULL AS has_state FROM {schema}.slots
      WHERE scope = _scope AND id = u.id AND token = u.token AND number >= u.confirmed LIMIT 1
    ) s ON true
    LEFT JOIN LATERAL (
      SELECT digest, reply FROM {schema}.request_keys
      WHERE u.name IS NULL AND scope = _scope AND target = u.id AND key = u.low AND expires - _now >= 0 LIMIT 1
    ) k ON true
  LOOP
    _verdict := CASE WHEN _read.has_state IS NULL THEN -3 WHEN _read.id IS NOT NULL AND _answer_bytes <= 0 THEN -1 ELSE 1 END;
    _digest := _read.digest;
    _reply := _read.reply;
    _keys := NULL;
    _values := NULL;
    IF _verdict = 1 AND _read.id IS NOT NULL AND NOT _read.has_values THEN
      _keys := ARRAY(
        SELECT key FROM {schema}.table_rows WHERE table_id = _read.id AND key >= _read.low AND key < _read.high
        ORDER BY key LIMIT _read.count);
    ELSIF _verdict = 1 AND _read.id IS NOT NULL THEN
      SELECT array_agg(key), array_agg(value), coalesce(sum(octet_length(value)), 0) INTO _keys, _values, _bytes FROM (
        SELECT key, value, sum(octet_length(value)) OVER (ROWS UNBOUNDED PRECEDING) - octet_length(value) AS bytes_before FROM (
          (SELECT key, value FROM {schema}.table_rows
           WHERE NOT _read.is_reversed AND table_id = _read.id AND key >= _read.low AND key < _read.high ORDER BY key LIMIT _read.count)
          UNION ALL
          (SELECT key, value FROM {schema}.table_rows
           WHERE _read.is_reversed AND table_id = _read.id AND key >= _read.low AND key < _read.high ORDER BY key DESC LIMIT _read.count)
        ) page
      ) sized WHERE bytes_before < _page_bytes;
      _answer_bytes := _answer_bytes - _bytes;
    END IF;
    RETURN NEXT;
  END LOOP;
END $$;

-- Follows a commit function in its statement, with its verdicts, and precedes write_rows. _range_of has the position of each range's commit.
CREATE FUNCTION {schema}.delete_row_ranges(
  _verdicts bigint[], _cluster bytea, _name bytea, _ids bytea[], _range_of bigint[], _table_names text[], _froms bytea[], _tos bytea[]
) RETURNS boolean LANGUAGE plpgsql STRICT {settings} AS $$
DECLARE
  _scope integer := (SELECT id FROM {schema}.scopes WHERE cluster = _cluster AND name = _name);
BEGIN
  FOR _n IN 1..cardinality(_range_of) LOOP
    CONTINUE WHEN _verdicts[_range_of[_n]] <> 1;
    DELETE FROM {schema}.table_rows WHERE key >= _froms[_n] AND key < _tos[_n] AND table_id = (
      SELECT id FROM {schema}.actor_tables WHERE scope = _scope AND owner = _ids[_range_of[_n]] AND name = _table_names[_n]);
  END LOOP;
  RETURN true;
END $$;
