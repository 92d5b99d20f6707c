-- Removing messages, and what operators do to them.

-- addition 2

-- Deletes messages by their whole ids. Returns their number.
CREATE FUNCTION {schema}.remove_messages(_scope integer, _ids bytea[], OUT _count bigint) LANGUAGE plpgsql AS $$
DECLARE
  _targets bytea[] := ARRAY(SELECT DISTINCT target FROM {schema}.durable_messages WHERE id = ANY (_ids));
BEGIN
  PERFORM {schema}.lock_wakes(_scope, _targets, NULL, NULL);
  DELETE FROM {schema}.durable_messages WHERE id = ANY (_ids) AND target = ANY (_targets);
  GET DIAGNOSTICS _count = ROW_COUNT;
  PERFORM {schema}.reset_wakes(_scope, {schema}.clock_micros(), _targets, NULL, NULL);
END $$;

-- The caller has locked the slots of these children, so they set no alarm meanwhile.
CREATE FUNCTION {schema}.cancel_alarms(_scope integer, _targets bytea[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  _ids bytea[] := ARRAY(
    SELECT m.id FROM unnest(_targets) u (target),
    LATERAL (SELECT id FROM {schema}.durable_messages WHERE scope = _scope AND target = u.target AND alarm IS NOT NULL OFFSET 0) m);
BEGIN
  IF cardinality(_ids) > 0 THEN
    PERFORM {schema}.remove_messages(_scope, _ids);
  END IF;
END $$;

-- Returns a page of the messages to _target, or to all children if that is empty. An empty page is one row with only the time.
CREATE FUNCTION {schema}.list_messages(
  _store bigint, _version integer, _cluster bytea, _name bytea, _target bytea, _after_due bigint, _after_id bytea, _count_max bigint,
  _bytes_target bigint
) RETURNS TABLE (
  m_scope integer, m_id bytea, m_target bytea, m_alarm bytea, m_name bytea, m_body bytea, m_due bigint, m_next_at bigint, m_attempts bigint,
  m_error bytea, m_fetch_token bigint, m_fetch_number bigint, _now bigint, _spec bytea
) LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _after bytea := int4send(_scope) || _after_id;
BEGIN
  _now := {schema}.clock_micros();
  RETURN QUERY SELECT scope, id, target, alarm, name, body, due, next_at, attempts, error, fetch_token, fetch_number, _now,
    (SELECT w.spec FROM {schema}.wakes w WHERE w.scope = _scope AND w.target = p.target)
  FROM (
    SELECT *, sum(octet_length(body)) OVER (ORDER BY due, id) - octet_length(body) AS bytes_before FROM (
      (SELECT * FROM {schema}.durable_messages WHERE _target = '' AND scope = _scope AND due >= 0 AND (due, id) > (_after_due, _after)
       ORDER BY due, id LIMIT _count_max)
      UNION ALL
      (SELECT * FROM {schema}.durable_messages
       WHERE scope = _scope AND target = _target AND next_at >= 0 AND (due, id) > (_after_due, _after) ORDER BY due, id LIMIT _count_max)
    ) m
  ) p WHERE bytes_before <= _bytes_target ORDER BY due, id;
  IF NOT FOUND THEN
    RETURN NEXT;
  END IF;
END $$;

CREATE FUNCTION {schema}.retry_messages(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], OUT _count bigint)
LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _targets bytea[];
  _dues bigint[];
BEGIN
  SELECT array_agg(id), array_agg(target), array_agg(due) INTO _ids, _targets, _dues FROM {schema}.durable_messages
  WHERE id = ANY (ARRAY(SELECT int4send(_scope) || u FROM unnest(_ids) u)) AND due <= {schema}.clock_micros();
  PERFORM {schema}.lock_wakes(_scope, _targets, _dues, NULL);
  UPDATE {schema}.durable_messages SET next_at = due WHERE id = ANY (_ids);
  GET DIAGNOSTICS _count = ROW_COUNT;
  IF _count < cardinality(_ids) THEN
    RAISE 'a message has just been acknowledged' USING ERRCODE = 'serialization_failure';
  END IF;
END $$;

CREATE FUNCTION {schema}.delete_messages(_store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[])
RETURNS bigint LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
BEGIN
  RETURN {schema}.remove_messages(_scope, ARRAY(SELECT int4send(_scope) || u FROM unnest(_ids) u));
END $$;

CREATE FUNCTION {schema}.put_messages(
  _store bigint, _version integer, _cluster bytea, _name bytea, _ids bytea[], _targets bytea[], _alarms bytea[], _names bytea[],
  _bodies bytea[], _dues bigint[], _times bigint[], _attempts bigint[], _errors bytea[], _specs bytea[], OUT _count bigint
) LANGUAGE plpgsql {settings} AS $$
DECLARE
  _scope integer := coalesce({schema}.enter(_store, _version, _cluster, _name), {schema}.create_scope(_cluster, _name));
  _added bytea[];
BEGIN
  PERFORM {schema}.lock_wakes(_scope, _targets, NULL, NULL);
  WITH added AS (
    INSERT INTO {schema}.durable_messages
    SELECT _scope, int4send(_scope) || u.id, u.target, u.alarm, u.name, u.body, u.due, u.at, u.attempts, u.error
    FROM unnest(_ids, _targets, _alarms, _names, _bodies, _dues, _times, _attempts, _errors)
      u (id, target, alarm, name, body, due, at, attempts, error)
    ON CONFLICT DO NOTHING RETURNING id
  )
  SELECT array_agg(id), count(*) INTO _added, _count FROM added;
  PERFORM {schema}.lock_wakes(_scope, array_agg(u.target), array_agg(u.at), array_agg(u.spec))
  FROM unnest(_ids, _targets, _times, _specs) u (id, target, at, spec) WHERE int4send(_scope) || u.id = ANY (_added);
  -- The rows that were inserted only to be locked.
  DELETE FROM {schema}.wakes WHERE ctid = ANY (ARRAY(
    SELECT w.ctid FROM unnest(_targets) u (target),
    LATERAL (SELECT ctid, at FROM {schema}.wakes WHERE scope = _scope AND target = u.target LIMIT 1) w WHERE w.at = 9223372036854775807));
END $$;
