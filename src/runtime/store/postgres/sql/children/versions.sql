-- Durable children.

-- addition 0

-- This function and the next return a table, so that the planner inlines them.
CREATE FUNCTION {schema}.has_seen(_scope integer, _writer bigint, _serial bigint)
RETURNS TABLE (yes boolean) LANGUAGE sql STABLE AS $$
  SELECT coalesce((
    SELECT s.high >= _serial FROM {schema}.seen s
    WHERE s.scope = _scope AND s.writer = _writer AND s.low <= _serial ORDER BY s.low DESC LIMIT 1
  ), false)
$$;

-- Whether a version was seen and is not held.
CREATE FUNCTION {schema}.is_over(_scope integer, _id bytea, _writer bigint, _serial bigint)
RETURNS TABLE (yes boolean) LANGUAGE sql STABLE AS $$
  SELECT CASE
    WHEN _writer IS NULL THEN false
    WHEN (SELECT c.writer = _writer AND c.serial = _serial FROM {schema}.children c WHERE c.scope = _scope AND c.id = _id) THEN false
    ELSE (SELECT h.yes FROM {schema}.has_seen(_scope, _writer, _serial) h)
  END
$$;

-- Reduces a sum to a bigint, as wrapping addition would.
CREATE FUNCTION {schema}.wrap(_sum numeric) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
  SELECT ((_sum % 18446744073709551616 + 27670116110564327424) % 18446744073709551616 - 9223372036854775808)::bigint
$$;

CREATE FUNCTION {schema}.add_seen(_scope integer, _writers bigint[], _serials bigint[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  -- A single command usually extends its writer's last range.
  IF cardinality(_writers) = 1 AND _serials[1] > 0 THEN
    UPDATE {schema}.seen SET high = _serials[1] WHERE high = _serials[1] - 1 AND ctid = (
      SELECT s.ctid FROM {schema}.seen s WHERE s.scope = _scope AND s.writer = _writers[1] ORDER BY s.low DESC LIMIT 1);
    IF FOUND THEN
      RETURN;
    END IF;
  END IF;
  WITH added AS (
    SELECT writer, min(n) AS low, max(n) AS high FROM (
      SELECT writer, n, n::numeric - dense_rank() OVER (PARTITION BY writer ORDER BY n) AS island
      FROM unnest(_writers, _serials) u (writer, n)
    ) d GROUP BY writer, island
  ), pieces AS (
    SELECT writer, low, high, NULL::tid AS tid FROM added
    UNION
    SELECT a.writer, s.low, s.high, s.ctid FROM added a, LATERAL (
      (SELECT ctid, low, high FROM {schema}.seen WHERE scope = _scope AND writer = a.writer AND low < a.low ORDER BY low DESC LIMIT 1)
      UNION ALL
      (SELECT ctid, low, high FROM {schema}.seen
       WHERE scope = _scope AND writer = a.writer AND low BETWEEN a.low AND least(a.high, 9223372036854775806) + 1 OFFSET 0)
    ) s WHERE s.high::numeric + 1 >= a.low
  ), numbered AS (
    SELECT *, count(*) FILTER (WHERE reach IS NULL OR low > reach::numeric + 1) OVER (PARTITION BY writer ORDER BY low) AS island
    FROM (
      SELECT *, max(high) OVER (PARTITION BY writer ORDER BY low ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS reach FROM pieces
    ) p
  ), absorbed AS (
    DELETE FROM {schema}.seen WHERE ctid = ANY (ARRAY(
      SELECT tid FROM (SELECT tid, low, min(low) OVER (PARTITION BY writer, island) AS start FROM numbered) n
      WHERE tid IS NOT NULL AND low > start))
  )
  INSERT INTO {schema}.seen SELECT _scope, writer, min(low), max(high) FROM numbered GROUP BY writer, island
  ON CONFLICT (scope, writer, low) DO UPDATE SET high = excluded.high;
END $$;

-- Returns a row with the scope's top, and one for each child whose version is not the one named, or with _all for each child.
CREATE FUNCTION {schema}.read_children(
  _store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _writers bigint[], _serials bigint[], _all boolean
) RETURNS TABLE (
  id bytea, writer bigint, serial bigint, birth bigint, over_writer bigint, over_serial bigint, run bigint, runner bigint, hash bigint,
  spec bytea, top bigint, is_over boolean
) LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  top := coalesce((SELECT s.top FROM {schema}.scopes s WHERE s.id = _scope), 0);
  RETURN NEXT;
  RETURN QUERY
  SELECT u.id, c.writer, c.serial, c.birth, c.over_writer, c.over_serial, c.run, c.runner, c.hash, c.spec, NULL::bigint,
    (SELECT o.yes FROM {schema}.is_over(_scope, u.id, u.writer, u.serial) o)
  FROM unnest(_ids, _writers, _serials) u (id, writer, serial)
  LEFT JOIN LATERAL (SELECT * FROM {schema}.children c WHERE c.scope = _scope AND c.id = u.id LIMIT 1) c ON true
  WHERE _all OR (c.writer, c.serial) IS DISTINCT FROM (u.writer, u.serial);
END $$;

-- addition 1

-- As read_children. The row about the scope also has the kind of each child's state.
CREATE FUNCTION {schema}.inspect_children(
  _store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _writers bigint[], _serials bigint[]
) RETURNS TABLE (
  id bytea, writer bigint, serial bigint, birth bigint, over_writer bigint, over_serial bigint, run bigint, runner bigint, hash bigint,
  spec bytea, top bigint, is_over boolean, kinds bytea[]
) LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  RETURN QUERY SELECT r.*, CASE WHEN r.id IS NULL THEN ARRAY(
    SELECT (
      SELECT k.kind FROM {schema}.state_kinds k WHERE k.scope = _scope AND k.id = u.id
      AND k.token = (SELECT s.token FROM {schema}.slots s WHERE s.scope = _scope AND s.id = u.id AND s.state IS NOT NULL)
    ) FROM unnest(_ids) WITH ORDINALITY u (id, n) ORDER BY u.n) END
  FROM {schema}.read_children(_store, _version, _cluster, _name, _ids, _writers, _serials, false) r;
END $$;

-- addition 0

-- Returns a row with the scope's top, checksum and seen ranges, and unless the checksum is _unless one for each child. A stable function
-- reads everything from one snapshot.
CREATE FUNCTION {schema}.snapshot(_store bigint, _version integer, _cluster bytea, _name bytea, _unless bigint)
RETURNS TABLE (
  id bytea, writer bigint, serial bigint, birth bigint, over_writer bigint, over_serial bigint, run bigint, runner bigint, hash bigint,
  spec bytea, top bigint, checksum bigint, seen bigint[]
) LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  SELECT coalesce(max(s.top), 0), coalesce(max(s.checksum), 0) INTO top, checksum FROM {schema}.scopes s WHERE s.id = _scope;
  seen := ARRAY(SELECT unnest(ARRAY[s.writer, s.low, s.high]) FROM {schema}.seen s WHERE s.scope = _scope);
  RETURN NEXT;
  IF checksum IS DISTINCT FROM _unless THEN
    RETURN QUERY
    SELECT c.id, c.writer, c.serial, c.birth, c.over_writer, c.over_serial, c.run, c.runner, c.hash, c.spec,
      NULL::bigint, NULL::bigint, NULL::bigint[]
    FROM {schema}.children c WHERE c.scope = _scope;
  END IF;
END $$;

-- Corrects the checksum after an operator has deleted rows.
CREATE FUNCTION {schema}.recount(_store bigint, _version integer, _cluster bytea, _name bytea)
RETURNS void LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  PERFORM FROM {schema}.scopes WHERE id = _scope FOR NO KEY UPDATE;
  UPDATE {schema}.scopes SET checksum = {schema}.wrap((SELECT coalesce(sum(hash), 0) FROM {schema}.children WHERE scope = _scope))
  WHERE id = _scope;
END $$;

-- Marks versions as seen and deletes their rows. Returns the sum of the hashes of those rows.
CREATE FUNCTION {schema}.remove_versions(_scope integer, _ids bytea[], _writers bigint[], _serials bigint[])
RETURNS numeric LANGUAGE plpgsql AS $$
DECLARE
  _sum numeric;
BEGIN
  PERFORM {schema}.add_seen(_scope, _writers, _serials);
  WITH deleted AS (
    DELETE FROM {schema}.children WHERE ctid = ANY (ARRAY(
      SELECT c.ctid FROM unnest(_ids, _writers, _serials) u (id, writer, serial),
      LATERAL (SELECT ctid, writer, serial FROM {schema}.children WHERE scope = _scope AND id = u.id LIMIT 1) c
      WHERE c.writer = u.writer AND c.serial = u.serial))
    RETURNING hash
  ) SELECT coalesce(sum(hash), 0) INTO _sum FROM deleted;
  RETURN _sum;
END $$;

-- Removes versions and stores new ones. Returns only the positions of the children that differ afterwards: a large result would keep the
-- scope locked for as long as the client does not read it.
CREATE FUNCTION {schema}.write_children(
  _store bigint, _version integer, _cluster bytea, _name bytea, _top bigint,
  _removed_ids bytea[], _removed_writers bigint[], _removed_serials bigint[],
  _ids bytea[], _writers bigint[], _serials bigint[], _births bigint[], _over_writers bigint[], _over_serials bigint[], _runs bigint[],
  _runners bigint[], _hashes bigint[], _specs bytea[],
  OUT _new_top bigint, OUT _differing bigint[]
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := coalesce({schema}.enter(_store, _version, _cluster, _name), {schema}.create_scope(_cluster, _name));
  _removed numeric := 0;
  _added numeric;
  _added_writers bigint[];
  _added_serials bigint[];
BEGIN
  PERFORM FROM {schema}.scopes WHERE id = _scope FOR NO KEY UPDATE;
  IF cardinality(_removed_ids) > 0 THEN
    _removed := {schema}.remove_versions(_scope, _removed_ids, _removed_writers, _removed_serials);
  END IF;
  WITH added AS (
    INSERT INTO {schema}.children
    SELECT _scope, u.* FROM unnest(_ids, _writers, _serials, _births, _over_writers, _over_serials, _runs, _runners, _hashes, _specs)
      u (id, writer, serial)
    WHERE u.writer IS NOT NULL AND NOT (SELECT h.yes FROM {schema}.has_seen(_scope, u.writer, u.serial) h)
    ON CONFLICT DO NOTHING RETURNING writer, serial, hash
  ) SELECT coalesce(sum(hash), 0), array_agg(writer), array_agg(serial) INTO _added, _added_writers, _added_serials FROM added;
  IF _added_writers IS NOT NULL THEN
    PERFORM {schema}.add_seen(_scope, _added_writers, _added_serials);
  END IF;
  _differing := '{}';
  IF cardinality(_added_writers) IS DISTINCT FROM cardinality(_ids) THEN
    UPDATE {schema}.children t SET runner = u.runner FROM unnest(_ids, _writers, _serials, _runners) u (id, writer, serial, runner),
    LATERAL (SELECT ctid, writer, serial, runner FROM {schema}.children WHERE scope = _scope AND id = u.id LIMIT 1) c
    WHERE t.ctid = c.ctid AND u.runner IS NOT NULL AND c.runner IS NULL AND c.writer = u.writer AND c.serial = u.serial;
    _differing := ARRAY(
      SELECT u.n FROM unnest(_ids, _writers, _serials, _runners) WITH ORDINALITY u (id, writer, serial, runner, n)
      LEFT JOIN LATERAL (SELECT writer, serial, runner FROM {schema}.children WHERE scope = _scope AND id = u.id LIMIT 1) c ON true
      WHERE (c.writer, c.serial) IS DISTINCT FROM (u.writer, u.serial) OR c.runner <> u.runner ORDER BY u.n);
  END IF;
  -- This writes even if nothing has changed, so that the commit waits for a synchronous standby.
  UPDATE {schema}.scopes SET top = greatest(top, _top), checksum = {schema}.wrap(checksum + _added - _removed)
  WHERE id = _scope RETURNING top INTO _new_top;
END $$;

-- addition 5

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
