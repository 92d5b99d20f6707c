-- The tables of actors. One is dropped by removing its owner, and its rows are swept later. Columns of type TEXT are those of the view.
CREATE TABLE haulout_actor_tables (
  id INTEGER PRIMARY KEY AUTOINCREMENT,
  scope INTEGER NOT NULL,
  owner BLOB,
  name TEXT NOT NULL,
  kind TEXT NOT NULL,
  actor TEXT NOT NULL
) STRICT;
CREATE UNIQUE INDEX haulout_actor_tables_owner ON haulout_actor_tables (scope, owner, name);
CREATE INDEX haulout_actor_tables_actor ON haulout_actor_tables (actor);

-- For the deletes of nodes that do not know this addition.
CREATE TRIGGER haulout_states_deleted AFTER DELETE ON haulout_states BEGIN
  UPDATE haulout_actor_tables SET owner = NULL WHERE scope = old.scope AND owner = old.id;
END;

CREATE TABLE haulout_table_rows (
  table_id INTEGER NOT NULL,
  key BLOB NOT NULL,
  table_name TEXT NOT NULL,
  key_json TEXT NOT NULL,
  value TEXT NOT NULL,
  PRIMARY KEY (table_id, key)
) STRICT;

CREATE VIEW haulout_actor_rows AS
SELECT CAST(s.cluster AS TEXT) AS cluster, CAST(s.name AS TEXT) AS scope, t.kind AS kind, t.actor AS actor, r.table_name AS table_name,
  r.key_json AS key, r.key AS sort_key, r.value AS value
FROM haulout_actor_tables t JOIN haulout_scopes s ON s.id = t.scope JOIN haulout_table_rows r ON r.table_id = t.id AND r.table_name = t.name
WHERE t.owner IS NOT NULL;

-- A key begins with c for a call, and with m for a message. Times are microseconds since 1970.
CREATE TABLE haulout_request_keys (
  scope INTEGER NOT NULL,
  target BLOB NOT NULL,
  key BLOB NOT NULL,
  digest INTEGER NOT NULL,
  reply BLOB NOT NULL,
  expires INTEGER NOT NULL,
  PRIMARY KEY (scope, target, key)
) STRICT;
CREATE INDEX haulout_request_keys_expires ON haulout_request_keys (scope, expires);

-- What nodes have opted in with. A row with two empty names stands for the scope itself.
CREATE TABLE haulout_accepted_requests (
  scope INTEGER NOT NULL,
  kind BLOB NOT NULL,
  request BLOB NOT NULL,
  spec BLOB,
  PRIMARY KEY (scope, kind, request)
) STRICT, WITHOUT ROWID;

CREATE TABLE haulout_outside_messages (
  scope INTEGER NOT NULL,
  number INTEGER PRIMARY KEY AUTOINCREMENT,
  target BLOB NOT NULL CHECK (length(target) BETWEEN 1 AND 255),
  spec BLOB,
  name BLOB NOT NULL,
  body BLOB NOT NULL CHECK (length(body) <= 65536),
  due INTEGER,
  key BLOB,
  digest INTEGER,
  deadline INTEGER,
  sent INTEGER NOT NULL
) STRICT;
CREATE INDEX haulout_outside_messages_scope ON haulout_outside_messages (scope, number);

CREATE VIEW haulout_accepting AS
SELECT s.id AS scope, s.cluster AS cluster, s.name AS name, a.kind AS kind, a.request AS request, a.spec AS spec
FROM haulout_scopes s JOIN haulout_accepted_requests a ON a.scope = s.id;

-- Inserting into this view sends an actor a durable message in the caller's transaction. This is a public interface.
CREATE VIEW haulout_send (scope, kind, actor, request, body, key, due, cluster) AS
SELECT NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL WHERE 0;

CREATE TRIGGER haulout_send_inserted INSTEAD OF INSERT ON haulout_send BEGIN
  SELECT CASE
    WHEN new.scope IS NULL OR new.kind IS NULL OR new.actor IS NULL OR new.request IS NULL
      THEN RAISE(ABORT, 'haulout: nothing was sent, because scope, kind, actor and request must not be NULL')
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
  SELECT scope, CAST(new.kind || '/' || new.actor AS BLOB), spec, request, CAST(x'c1006a' || coalesce(new.body, '{}') AS BLOB),
    max(0, CASE typeof(new.due) WHEN 'text' THEN CAST(round((julianday(new.due) - 2440587.5) * 86400000) AS INTEGER) * 1000
      ELSE CAST(round(new.due * 1000000) AS INTEGER) END),
    CAST(new.key AS BLOB), CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) * 1000
  FROM haulout_accepting WHERE name = CAST(new.scope AS BLOB) AND cluster = coalesce(CAST(new.cluster AS BLOB), cluster)
    AND kind = CAST(new.kind AS BLOB) AND request = CAST(new.request AS BLOB);
END;
