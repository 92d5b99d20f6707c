-- Sets _verdicts for each child to 0 if it is erased, to -1 if its row is busy, or to the other token that its slot has.
DECLARE
  _scope integer := {schema}.enter(_store, _version, _cluster, _name);
  _last bigint := {schema}.lock_counter(_floor);
  _locked tid[];
  _held tid[];
BEGIN
  SELECT coalesce(array_agg(CASE WHEN s.token IS NULL OR l.ctid IS NOT NULL THEN 0 WHEN s.token <> u.token THEN s.token ELSE -1 END
    ORDER BY u.n), '{}'),
    array_agg(l.ctid) FILTER (WHERE l.ctid IS NOT NULL AND h.id IS NULL), array_agg(l.ctid ORDER BY u.n) FILTER (WHERE h.id IS NOT NULL)
  INTO _verdicts, _locked, _held FROM unnest(_ids, _tokens) WITH ORDINALITY u (id, token, n)
  LEFT JOIN LATERAL (SELECT token FROM {schema}.slots WHERE scope = _scope AND id = u.id LIMIT 1) s ON true
  LEFT JOIN LATERAL (
    SELECT ctid, session FROM {schema}.slots WHERE scope = _scope AND id = u.id AND token = u.token FOR UPDATE SKIP LOCKED
  ) l ON true
  LEFT JOIN LATERAL (SELECT id FROM {schema}.sessions WHERE scope = _scope AND id = l.session LIMIT 1) h ON true;
  DELETE FROM {schema}.slots WHERE ctid = ANY (_locked);
  -- A lock stays with its session, because its run may not have ended yet.
  UPDATE {schema}.slots t SET token = _last + u.n, number = 0, loader = NULL, loader_run = NULL, state = NULL
  FROM unnest(_held) WITH ORDINALITY u (tid, n) WHERE t.ctid = u.tid;
  -- This writes even if nothing has changed, so that the commit waits for a synchronous standby.
  UPDATE {schema}.counter SET last_token = coalesce(_last + cardinality(_held), last_token) WHERE one;
END;
