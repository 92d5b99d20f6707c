PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE haulout_store (
  id INTEGER NOT NULL,
  version INTEGER NOT NULL,
  last_token INTEGER NOT NULL CHECK (last_token < 9007199254740992)
) STRICT;
INSERT INTO haulout_store VALUES(5460108939228809091,1,221680908208001);
CREATE TABLE haulout_scopes (
  id INTEGER PRIMARY KEY AUTOINCREMENT,
  cluster BLOB NOT NULL,
  name BLOB NOT NULL,
  top INTEGER NOT NULL DEFAULT 0,
  checksum INTEGER NOT NULL DEFAULT 0,
  UNIQUE (cluster, name)
) STRICT;
INSERT INTO haulout_scopes VALUES(1,X'73686f70',X'62616e6b',5,-5507200886468348021);
INSERT INTO haulout_scopes VALUES(2,X'73686f70',X'6f7264657273',0,0);
CREATE TABLE haulout_children (
  scope INTEGER NOT NULL,
  id BLOB NOT NULL,
  writer INTEGER NOT NULL,
  serial INTEGER NOT NULL,
  birth INTEGER NOT NULL,
  over_writer INTEGER,
  over_serial INTEGER,
  run INTEGER NOT NULL,
  runner INTEGER,
  spec BLOB NOT NULL,
  PRIMARY KEY (scope, id)
) STRICT;
INSERT INTO haulout_children VALUES(1,X'6163636f756e74',1,1,1,NULL,NULL,2,NULL,X'076163636f756e7404617267730100070003050001047a6f6e650161');
INSERT INTO haulout_children VALUES(1,X'6a6f62',-1,1,1,1,2,2,1,X'076163636f756e740200ff0100070003050001047a6f6e650161');
CREATE TABLE haulout_seen (
  scope INTEGER NOT NULL,
  writer INTEGER NOT NULL,
  low INTEGER NOT NULL,
  high INTEGER NOT NULL,
  PRIMARY KEY (scope, writer, low)
) STRICT, WITHOUT ROWID;
INSERT INTO haulout_seen VALUES(1,-1,1,1);
INSERT INTO haulout_seen VALUES(1,1,1,2);
CREATE TABLE haulout_sessions (
  scope INTEGER NOT NULL,
  id INTEGER NOT NULL,
  number INTEGER NOT NULL,
  lease_ms INTEGER NOT NULL,
  instance INTEGER NOT NULL,
  name BLOB NOT NULL,
  addr TEXT NOT NULL,
  is_settled INTEGER NOT NULL,
  PRIMARY KEY (scope, id)
) STRICT, WITHOUT ROWID;
INSERT INTO haulout_sessions VALUES(1,221680908154001,6,10000,1,X'6e6f6465202700c3a9','[::1]:7946',1);
CREATE TABLE haulout_slots (
  scope INTEGER NOT NULL,
  id BLOB NOT NULL,
  token INTEGER NOT NULL,
  number INTEGER NOT NULL,
  session INTEGER,
  loader INTEGER,
  loader_run INTEGER,
  PRIMARY KEY (scope, id)
) STRICT, WITHOUT ROWID;
INSERT INTO haulout_slots VALUES(1,X'6163636f756e74',221680908158001,3,NULL,1,4);
INSERT INTO haulout_slots VALUES(1,X'6a6f62',221680908167001,0,221680908154001,NULL,NULL);
INSERT INTO haulout_slots VALUES(1,X'73656e646572',221680908184001,1,NULL,1,1);
INSERT INTO haulout_slots VALUES(2,X'6f726465722f31',221680908208001,1,NULL,1,1);
CREATE TABLE haulout_states (
  scope INTEGER NOT NULL,
  id BLOB NOT NULL,
  state BLOB NOT NULL CHECK (length(state) <= 16777216),
  PRIMARY KEY (scope, id)
) STRICT;
INSERT INTO haulout_states VALUES(1,X'6163636f756e74',X'07');
INSERT INTO haulout_states VALUES(1,X'73656e646572',X'7374617465');
INSERT INTO haulout_states VALUES(2,X'6f726465722f31',X'7374617465');
CREATE TABLE haulout_schema_additions (last_addition INTEGER NOT NULL) STRICT;
INSERT INTO haulout_schema_additions VALUES(9);
CREATE TABLE haulout_state_kinds (
  scope INTEGER NOT NULL,
  id BLOB NOT NULL,
  token INTEGER NOT NULL,
  kind BLOB NOT NULL,
  PRIMARY KEY (scope, id)
) STRICT, WITHOUT ROWID;
INSERT INTO haulout_state_kinds VALUES(1,X'6163636f756e74',221680908158001,X'6163636f756e74');
CREATE TABLE haulout_durable_messages (
  scope INTEGER NOT NULL,
  id BLOB NOT NULL CHECK (length(id) = 20),
  target BLOB NOT NULL CHECK (length(target) BETWEEN 1 AND 255),
  alarm BLOB,
  name BLOB NOT NULL,
  body BLOB NOT NULL CHECK (length(body) <= 65536),
  due INTEGER NOT NULL,
  next_at INTEGER NOT NULL,
  attempts INTEGER NOT NULL,
  error BLOB,
  fetch_token INTEGER,
  fetch_number INTEGER,
  PRIMARY KEY (scope, id)
) STRICT;
INSERT INTO haulout_durable_messages VALUES(1,X'0000c99e1bc929c1000000000000000100000000',X'73656e646572',X'696e746572657374',X'637265646974',X'0007',4000000000000000,4000000000000000,0,NULL,NULL,NULL);
INSERT INTO haulout_durable_messages VALUES(1,X'0000c99e1bc929c1000000000000000100000001',X'6163636f756e74',NULL,X'637265646974',X'0007',1,1,0,NULL,NULL,NULL);
INSERT INTO haulout_durable_messages VALUES(2,X'000664a6ddc48ad00000000000000001ac0c8bb6',X'6f726465722f31',NULL,X'70616964',X'c1006a5b325d',1799517708258000,1799517708258000,0,NULL,NULL,NULL);
CREATE TABLE haulout_wakes (
  scope INTEGER NOT NULL,
  target BLOB NOT NULL CHECK (length(target) BETWEEN 1 AND 255),
  at INTEGER NOT NULL,
  claims INTEGER NOT NULL,
  spec BLOB,
  PRIMARY KEY (scope, target)
) STRICT, WITHOUT ROWID;
INSERT INTO haulout_wakes VALUES(1,X'6163636f756e74',1,0,X'076163636f756e7404617267730100070003050001047a6f6e650161');
INSERT INTO haulout_wakes VALUES(1,X'73656e646572',4000000000000000,0,NULL);
INSERT INTO haulout_wakes VALUES(2,X'6f726465722f31',1799517708258000,0,X'056f72646572000100070003050001047a6f6e650161');
CREATE TABLE haulout_actor_tables (
  id INTEGER PRIMARY KEY AUTOINCREMENT,
  scope INTEGER NOT NULL,
  owner BLOB,
  name TEXT NOT NULL,
  kind TEXT NOT NULL,
  actor TEXT NOT NULL
) STRICT;
INSERT INTO haulout_actor_tables VALUES(1,2,X'6f726465722f31','lines','order','1');
CREATE TABLE haulout_table_rows (
  table_id INTEGER NOT NULL,
  key BLOB NOT NULL,
  table_name TEXT NOT NULL,
  key_json TEXT NOT NULL,
  value TEXT NOT NULL,
  PRIMARY KEY (table_id, key)
) STRICT;
INSERT INTO haulout_table_rows VALUES(1,X'2101','lines','1','[1]');
CREATE TABLE haulout_request_keys (
  scope INTEGER NOT NULL,
  target BLOB NOT NULL,
  key BLOB NOT NULL,
  digest INTEGER NOT NULL,
  reply BLOB NOT NULL,
  expires INTEGER NOT NULL,
  PRIMARY KEY (scope, target, key)
) STRICT;
INSERT INTO haulout_request_keys VALUES(2,X'6f726465722f31',X'6d6b',-5229683656969331686,X'70616964',1800122508238000);
CREATE TABLE haulout_accepted_requests (
  scope INTEGER NOT NULL,
  kind BLOB NOT NULL,
  request BLOB NOT NULL,
  spec BLOB,
  PRIMARY KEY (scope, kind, request)
) STRICT, WITHOUT ROWID;
INSERT INTO haulout_accepted_requests VALUES(2,X'',X'',NULL);
INSERT INTO haulout_accepted_requests VALUES(2,X'6f72646572',X'70616964',X'056f72646572000100070003050001047a6f6e650161');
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
INSERT INTO haulout_outside_messages VALUES(2,2,X'6f726465722f31',X'056f72646572000100070003050001047a6f6e650161',X'70616964',X'c1006a5b325d',NULL,X'6b',-5229683656969331686,NULL,1799517708284000);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('haulout_scopes',2);
INSERT INTO sqlite_sequence VALUES('haulout_actor_tables',1);
INSERT INTO sqlite_sequence VALUES('haulout_outside_messages',2);
CREATE INDEX haulout_durable_messages_queue ON haulout_durable_messages (scope, target, next_at, id);
CREATE INDEX haulout_durable_messages_due ON haulout_durable_messages (scope, due, id);
CREATE UNIQUE INDEX haulout_durable_messages_alarm ON haulout_durable_messages (scope, target, alarm) WHERE alarm IS NOT NULL;
CREATE INDEX haulout_wakes_at ON haulout_wakes (scope, at, target);
CREATE UNIQUE INDEX haulout_actor_tables_owner ON haulout_actor_tables (scope, owner, name);
CREATE INDEX haulout_actor_tables_actor ON haulout_actor_tables (actor);
CREATE TRIGGER haulout_states_deleted AFTER DELETE ON haulout_states BEGIN
  UPDATE haulout_actor_tables SET owner = NULL WHERE scope = old.scope AND owner = old.id;
END;
CREATE VIEW haulout_actor_rows AS
SELECT CAST(s.cluster AS TEXT) AS cluster, CAST(s.name AS TEXT) AS scope, t.kind AS kind, t.actor AS actor, r.table_name AS table_name,
  r.key_json AS key, r.key AS sort_key, r.value AS value
FROM haulout_actor_tables t JOIN haulout_scopes s ON s.id = t.scope JOIN haulout_table_rows r ON r.table_id = t.id AND r.table_name = t.name
WHERE t.owner IS NOT NULL;
CREATE INDEX haulout_request_keys_expires ON haulout_request_keys (scope, expires);
CREATE INDEX haulout_outside_messages_scope ON haulout_outside_messages (scope, number);
CREATE VIEW haulout_accepting AS
SELECT s.id AS scope, s.cluster AS cluster, s.name AS name, a.kind AS kind, a.request AS request, a.spec AS spec
FROM haulout_scopes s JOIN haulout_accepted_requests a ON a.scope = s.id;
CREATE VIEW haulout_send (scope, kind, actor, request, body, key, due, cluster) AS
SELECT NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL WHERE 0;
CREATE INDEX haulout_outside_messages_kind ON haulout_outside_messages (scope, substr(target, 1, instr(target, x'2f')), number);
CREATE INDEX haulout_outside_messages_key ON haulout_outside_messages (scope, target, key) WHERE key IS NOT NULL;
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
END
;
CREATE VIEW haulout_send_if_exists (scope, kind, actor, request, body, key, due, cluster) AS
SELECT NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL WHERE 0;
CREATE TRIGGER haulout_send_if_exists_inserted INSTEAD OF INSERT ON haulout_send_if_exists BEGIN
  SELECT RAISE(ABORT, 'haulout: nothing was sent, because the body is not JSON text')
  WHERE NOT json_valid(CAST(coalesce(new.body, '{}') AS TEXT));
  INSERT INTO haulout_send VALUES (
    new.scope, new.kind, new.actor, new.request, printf('%.128c"e", %s%.128c', '[', coalesce(new.body, '{}'), ']'), new.key, new.due,
    new.cluster);
END;
COMMIT;
