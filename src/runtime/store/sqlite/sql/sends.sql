-- For moves, which take the oldest messages of each kind, and for sweeps, which keep the keys that waiting messages repeat.
CREATE INDEX haulout_outside_messages_kind ON haulout_outside_messages (scope, substr(target, 1, instr(target, x'2f')), number);
CREATE INDEX haulout_outside_messages_key ON haulout_outside_messages (scope, target, key) WHERE key IS NOT NULL;

-- Drivers bind a number as a REAL and a UUID as a blob. A whole REAL counts as its integer, and a blob that is not text is no actor's key.
DROP TRIGGER haulout_send_inserted;
CREATE TRIGGER haulout_send_inserted INSTEAD OF INSERT ON haulout_send BEGIN
  SELECT CASE
    WHEN new.scope IS NULL OR new.kind IS NULL OR new.actor IS NULL OR new.request IS NULL
      THEN RAISE(ABORT, 'haulout: nothing was sent, because scope, kind, actor and request must not be NULL')
    WHEN typeof(new.actor) = 'blob' AND NOT EXISTS (
      -- Each step takes one character of UTF-8 from the front.
      WITH RECURSIVE rests (rest) AS (
        SELECT hex(substr(new.actor, 1, 259))
        UNION ALL
        SELECT substr(rest, CASE
          WHEN rest GLOB '[0-7]?*' THEN 3
          WHEN rest GLOB 'C[2-9A-F][89AB]?*' OR rest GLOB 'D?[89AB]?*' THEN 5
          WHEN rest GLOB 'E0[AB]?[89AB]?*' OR rest GLOB 'E[1-9ABCEF][89AB]?[89AB]?*' OR rest GLOB 'ED[89]?[89AB]?*' THEN 7
          WHEN rest GLOB 'F0[9AB]?[89AB]?[89AB]?*' OR rest GLOB 'F[123][89AB]?[89AB]?[89AB]?*' OR rest GLOB 'F48?[89AB]?[89AB]?*' THEN 9
        END) FROM rests WHERE rest <> ''
      )
      SELECT 1 FROM rests WHERE rest = ''
    ) THEN RAISE(ABORT, 'haulout: nothing was sent, because the actor is a blob that is not UTF-8: pass a UUID as text')
    WHEN typeof(new.actor) = 'real' AND abs(new.actor) >= 9223372036854775808.0
      THEN RAISE(ABORT, 'haulout: nothing was sent, because the actor is a REAL that is too large for an integer: pass it as text')
    WHEN length(CAST(new.kind || '/' || new.actor AS BLOB)) > 255
      THEN RAISE(ABORT, 'haulout: nothing was sent, because the id KIND/actor has more than 255 bytes')
    WHEN length(CAST(new.body AS BLOB)) > 65533 THEN RAISE(ABORT, 'haulout: nothing was sent, because the body has more than 65533 bytes')
    WHEN NOT json_valid(CAST(coalesce(new.body, '{}') AS TEXT))
      THEN RAISE(ABORT, 'haulout: nothing was sent, because the body is not JSON text')
    WHEN length(CAST(new.key AS BLOB)) NOT BETWEEN 1 AND 255
      THEN RAISE(ABORT, 'haulout: nothing was sent, because the key must have 1 to 255 bytes')
    WHEN CASE typeof(new.due) WHEN 'null' THEN 0 WHEN 'text' THEN julianday(new.due) IS NULL OR instr(new.due, '-') < 2
      ELSE new.due >= 253402300800 END
      THEN RAISE(ABORT, 'haulout: nothing was sent, because the due time is neither a date nor seconds since 1970, before the year 10000')
    WHEN scopes = 0
      THEN RAISE(ABORT, 'haulout: nothing was sent, because the scope or its cluster is unknown, or no node has joined it with ScopeBuilder::outside_messages')
    WHEN scopes > 1 THEN RAISE(ABORT, 'haulout: nothing was sent, because several clusters have the scope: name one in the column cluster')
    WHEN kinds = 0 THEN RAISE(ABORT, 'haulout: nothing was sent, because the scope has no actor of that kind')
    WHEN requests = 0 THEN RAISE(ABORT, 'haulout: nothing was sent, because the kind has no request with that name')
  END FROM (
    SELECT total(kind = x'') AS scopes, total(kind <> x'' AND kind = CAST(new.kind AS BLOB)) AS kinds,
      total(kind = CAST(new.kind AS BLOB) AND request = CAST(new.request AS BLOB)) AS requests
    FROM haulout_accepting WHERE name = CAST(new.scope AS BLOB) AND cluster = coalesce(CAST(new.cluster AS BLOB), cluster)
  );
  INSERT INTO haulout_outside_messages (scope, target, spec, name, body, due, key, sent)
  SELECT scope, sent.target, spec, request, CAST(x'c1006a' || coalesce(new.body, '{}') AS BLOB),
    max(0, CASE typeof(new.due) WHEN 'text' THEN CAST(round((julianday(new.due) - 2440587.5) * 86400000) AS INTEGER) * 1000
      ELSE CAST(round(new.due * 1000000) AS INTEGER) END),
    CASE WHEN typeof(new.key) <> 'real' OR new.key <> CAST(new.key AS INTEGER)
      -- 0.1.4 has stored such a key with its '.0', and a repeat must still match it.
      OR EXISTS (
        SELECT 1 FROM haulout_request_keys k WHERE k.scope = a.scope AND k.target = sent.target AND k.key = CAST('m' || new.key AS BLOB)
          AND k.expires >= sent.at)
      OR EXISTS (
        SELECT 1 FROM haulout_outside_messages m WHERE m.scope = a.scope AND m.target = sent.target AND m.key = CAST(new.key AS BLOB))
    THEN CAST(new.key AS BLOB) ELSE CAST(CAST(new.key AS INTEGER) AS BLOB) END,
    sent.at
  FROM haulout_accepting a, (
    SELECT CAST(new.kind || '/' || iif(typeof(new.actor) = 'real' AND new.actor = CAST(new.actor AS INTEGER), CAST(new.actor AS INTEGER), new.actor)
      AS BLOB) AS target, CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) * 1000 AS at
  ) sent WHERE name = CAST(new.scope AS BLOB) AND cluster = coalesce(CAST(new.cluster AS BLOB), cluster)
    AND kind = CAST(new.kind AS BLOB) AND request = CAST(new.request AS BLOB);
END;

-- As haulout_send, but the message is dropped unless the actor has a saved state when it is due. This is a public interface.
-- src/runtime/codec/bodies.rs describes the envelope.
CREATE VIEW haulout_send_if_exists (scope, kind, actor, request, body, key, due, cluster) AS
SELECT NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL WHERE 0;

CREATE TRIGGER haulout_send_if_exists_inserted INSTEAD OF INSERT ON haulout_send_if_exists BEGIN
  SELECT RAISE(ABORT, 'haulout: nothing was sent, because the body is not JSON text')
  WHERE NOT json_valid(CAST(coalesce(new.body, '{}') AS TEXT));
  INSERT INTO haulout_send VALUES (
    new.scope, new.kind, new.actor, new.request, printf('%.128c"e", %s%.128c', '[', coalesce(new.body, '{}'), ']'), new.key, new.due,
    new.cluster);
END;
