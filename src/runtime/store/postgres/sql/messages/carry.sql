
-- Messages that travel in their wake calls.

-- Follows a commit function in its statement, with its time and its verdicts. An array named _of has the position of each row's commit.
--
-- It returns three numbers for each of the sent messages that is unfetched and the only one due for its receiver: its position, and the
-- token and the number of the receiver's slot. The commit has locked the receiver's wake row, so no other transaction changes that.
-- It also counts the attempt of a carried message that has failed, because no fetch has.
CREATE FUNCTION {schema}.carry_messages(
  _now bigint, _verdicts bigint[], _cluster bytea, _name bytea,
  _sent_of bigint[], _sent bytea[], _targets bytea[], _failed_of bigint[], _failed bytea[]
) RETURNS bigint[] LANGUAGE plpgsql STRICT {settings} SET enable_sort = off AS $$
DECLARE
  _scope integer := (SELECT id FROM {schema}.scopes WHERE cluster = _cluster AND name = _name);
BEGIN
  IF cardinality(_failed) > 0 THEN
    UPDATE {schema}.durable_messages SET attempts = 1 WHERE attempts = 0 AND ctid = ANY (ARRAY(
      SELECT (SELECT ctid FROM {schema}.durable_messages WHERE id = int4send(_scope) || u.id)
      FROM unnest(_failed_of, _failed) u (of, id) WHERE _verdicts[u.of] = 1));
  END IF;
  -- The search goes backwards, so that a backlog ends it before it comes to the dead rows.
  RETURN ARRAY(
    SELECT unnest((SELECT ARRAY[u.n, token, number] FROM {schema}.slots WHERE scope = _scope AND id = u.target))
    FROM unnest(_sent_of, _sent, _targets) WITH ORDINALITY u (of, id, target, n)
    WHERE _verdicts[u.of] = 1 AND ARRAY[true] = ARRAY(
      SELECT m.id = int4send(_scope) || u.id AND m.attempts = 0 FROM {schema}.durable_messages m
      WHERE m.scope = _scope AND m.target = u.target AND m.next_at >= 0 AND m.next_at <= _now ORDER BY m.next_at DESC LIMIT 2));
END $$;
