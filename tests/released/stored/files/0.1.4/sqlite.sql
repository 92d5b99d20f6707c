PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE haulout_store (
  id INTEGER NOT NULL,
  version INTEGER NOT NULL,
  last_token INTEGER NOT NULL CHECK (last_token < 9007199254740992)
) STRICT;
INSERT INTO haulout_store VALUES(-9013673431653322511,1,220705153360001);
CREATE TABLE haulout_scopes (
  id INTEGER PRIMARY KEY AUTOINCREMENT,
  cluster BLOB NOT NULL,
  name BLOB NOT NULL,
  top INTEGER NOT NULL DEFAULT 0,
  checksum INTEGER NOT NULL DEFAULT 0,
  UNIQUE (cluster, name)
) STRICT;
INSERT INTO haulout_scopes VALUES(1,X'6861756c6f7574',X'77616c6c657473',1,-2751837321372673268);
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
INSERT INTO haulout_children VALUES(1,X'77616c6c65742f616e6e',385155591149739790,1,1,NULL,NULL,1,NULL,X'0677616c6c65740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64');
CREATE TABLE haulout_seen (
  scope INTEGER NOT NULL,
  writer INTEGER NOT NULL,
  low INTEGER NOT NULL,
  high INTEGER NOT NULL,
  PRIMARY KEY (scope, writer, low)
) STRICT, WITHOUT ROWID;
INSERT INTO haulout_seen VALUES(1,385155591149739790,1,1);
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
INSERT INTO haulout_slots VALUES(1,X'77616c6c65742f616e6e',220705153360001,15,NULL,385155591149739790,1);
INSERT INTO haulout_slots VALUES(1,X'77616c6c65742f6f6c6761',220705153349001,1,NULL,-964692386363887219,1);
CREATE TABLE haulout_states (
  scope INTEGER NOT NULL,
  id BLOB NOT NULL,
  state BLOB NOT NULL CHECK (length(state) <= 16777216),
  PRIMARY KEY (scope, id)
) STRICT;
INSERT INTO haulout_states VALUES(1,X'77616c6c65742f6f6c6761',X'81a56575726f7305');
INSERT INTO haulout_states VALUES(1,X'77616c6c65742f616e6e',X'c100760000000182a563656e7473cd039ba7656e747269657307');
CREATE TABLE haulout_schema_additions (last_addition INTEGER NOT NULL) STRICT;
INSERT INTO haulout_schema_additions VALUES(5);
CREATE TABLE haulout_state_kinds (
  scope INTEGER NOT NULL,
  id BLOB NOT NULL,
  token INTEGER NOT NULL,
  kind BLOB NOT NULL,
  PRIMARY KEY (scope, id)
) STRICT, WITHOUT ROWID;
INSERT INTO haulout_state_kinds VALUES(1,X'77616c6c65742f616e6e',220705153360001,X'77616c6c6574');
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
INSERT INTO haulout_durable_messages VALUES(1,X'0000c8baec442081000000000000000900000000',X'77616c6c65742f616e6e',X'6861756c6f75743a7461736b2d70726f67726573733a6661696c6564',X'636865636b706f696e74207461736b2d3232303730353135333336303030312d31',X'07',253402300797000000,253402300797000000,0,NULL,NULL,NULL);
INSERT INTO haulout_durable_messages VALUES(1,X'0000c8baec442081000000000000000a00000000',X'77616c6c65742f616e6e',X'6861756c6f75743a7461736b2d696e7075743a6c61726765',X'696e707574207461736b2d3232303730353135333336303030312d32',X'83a563656e7473ccc8a774726f75626c65a548616e6773a46e6f7465da02586e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e',253402300797000000,253402300797000000,0,NULL,NULL,NULL);
INSERT INTO haulout_durable_messages VALUES(1,X'0000c8baec442081000000000000000f00000000',X'77616c6c65742f616e6e',X'6861756c6f75743a7461736b2d70726f67726573733a756e66696e6973686564',X'6f7574707574207461736b2d3232303730353135333336303030312d33',X'92cd0190be446f776e2c20636865636b706f696e74204e6f6e652c2030206279746573',253402300797000000,253402300797000000,0,NULL,NULL,NULL);
INSERT INTO haulout_durable_messages VALUES(1,X'0000c8baec442081000000000000000f00000001',X'77616c6c65742f616e6e',X'6861756c6f75743a7461736b3a6661696c6564',X'7061796f7574',X'8aa26964b67461736b2d3232303730353135333336303030312d31a763726561746564cf000663c3ae3fb23ca8617474656d70747302a86661696c7572657301a769735f6f70656ec2a76372617368657300aa6e6f745f6265666f726500a56572726f72b47468652070726f766964657220697320646f776ea86d65746164617461c0a5696e707574c42083a563656e747364a774726f75626c65a94661696c734f6e6365a46e6f7465a0',253402300798000000,253402300798000000,0,NULL,NULL,NULL);
INSERT INTO haulout_durable_messages VALUES(1,X'0000c8baec442081000000000000000f00000002',X'77616c6c65742f616e6e',X'6861756c6f75743a7461736b3a6c61726765',X'7061796f7574',X'8aa26964b67461736b2d3232303730353135333336303030312d32a763726561746564cf000663c3ae3fcf8ea8617474656d70747301a86661696c7572657300a769735f6f70656ec2a76372617368657300aa6e6f745f6265666f726500a56572726f72c0a86d65746164617461c0a5696e707574c0',253402300798000000,253402300798000000,0,NULL,NULL,NULL);
INSERT INTO haulout_durable_messages VALUES(1,X'0000c8baec442081000000000000000f00000003',X'77616c6c65742f616e6e',X'6861756c6f75743a7461736b3a756e66696e6973686564',X'7061796f7574',X'8aa26964b67461736b2d3232303730353135333336303030312d33a763726561746564cf000663c3ae401a55a8617474656d70747301a86661696c7572657300a769735f6f70656ec2a76372617368657300aa6e6f745f6265666f726500a56572726f72c0a86d65746164617461c0a5696e707574c42583a563656e7473cd0190a774726f75626c65ac43616e6e6f7446696e697368a46e6f7465a0',253402300798000000,253402300798000000,0,NULL,NULL,NULL);
CREATE TABLE haulout_wakes (
  scope INTEGER NOT NULL,
  target BLOB NOT NULL CHECK (length(target) BETWEEN 1 AND 255),
  at INTEGER NOT NULL,
  claims INTEGER NOT NULL,
  spec BLOB,
  PRIMARY KEY (scope, target)
) STRICT, WITHOUT ROWID;
INSERT INTO haulout_wakes VALUES(1,X'77616c6c65742f616e6e',253402300797000000,0,X'0677616c6c65740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64');
CREATE TABLE haulout_actor_tables (
  id INTEGER PRIMARY KEY AUTOINCREMENT,
  scope INTEGER NOT NULL,
  owner BLOB,
  name TEXT NOT NULL,
  kind TEXT NOT NULL,
  actor TEXT NOT NULL
) STRICT;
INSERT INTO haulout_actor_tables VALUES(1,1,X'77616c6c65742f616e6e','entries','wallet','ann');
CREATE TABLE haulout_table_rows (
  table_id INTEGER NOT NULL,
  key BLOB NOT NULL,
  table_name TEXT NOT NULL,
  key_json TEXT NOT NULL,
  value TEXT NOT NULL,
  PRIMARY KEY (table_id, key)
) STRICT;
INSERT INTO haulout_table_rows VALUES(1,X'2101','entries','1','{"cents":1000}');
INSERT INTO haulout_table_rows VALUES(1,X'2102','entries','2','{"cents":600}');
INSERT INTO haulout_table_rows VALUES(1,X'2103','entries','3','{"cents":20}');
INSERT INTO haulout_table_rows VALUES(1,X'2104','entries','4','{"cents":3}');
INSERT INTO haulout_table_rows VALUES(1,X'2105','entries','5','{"cents":-100}');
INSERT INTO haulout_table_rows VALUES(1,X'2106','entries','6','{"cents":-200}');
INSERT INTO haulout_table_rows VALUES(1,X'2107','entries','7','{"cents":-400}');
CREATE TABLE haulout_request_keys (
  scope INTEGER NOT NULL,
  target BLOB NOT NULL,
  key BLOB NOT NULL,
  digest INTEGER NOT NULL,
  reply BLOB NOT NULL,
  expires INTEGER NOT NULL,
  PRIMARY KEY (scope, target, key)
) STRICT;
INSERT INTO haulout_request_keys VALUES(1,X'77616c6c65742f616e6e',X'6363616c6c2d31',-926620084804632664,X'cd03e8',4952141953367000);
INSERT INTO haulout_request_keys VALUES(1,X'77616c6c65742f616e6e',X'6363616c6c2d32',-6599029895866682548,X'cd0640',4952141953381000);
INSERT INTO haulout_request_keys VALUES(1,X'77616c6c65742f616e6e',X'6d727573742d31',2604671870013399056,X'6465706f736974',4952141953386000);
INSERT INTO haulout_request_keys VALUES(1,X'77616c6c65742f616e6e',X'6d73716c2d31',1204918410394631914,X'6465706f736974',4952141953399000);
CREATE TABLE haulout_accepted_requests (
  scope INTEGER NOT NULL,
  kind BLOB NOT NULL,
  request BLOB NOT NULL,
  spec BLOB,
  PRIMARY KEY (scope, kind, request)
) STRICT, WITHOUT ROWID;
INSERT INTO haulout_accepted_requests VALUES(1,X'',X'',NULL);
INSERT INTO haulout_accepted_requests VALUES(1,X'77616c6c6574',X'6175646974',X'0677616c6c65740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64');
INSERT INTO haulout_accepted_requests VALUES(1,X'77616c6c6574',X'636f6c6c656374',X'0677616c6c65740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64');
INSERT INTO haulout_accepted_requests VALUES(1,X'77616c6c6574',X'6465706f736974',X'0677616c6c65740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64');
INSERT INTO haulout_accepted_requests VALUES(1,X'77616c6c6574',X'7769746864726177',X'0677616c6c65740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64');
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
INSERT INTO haulout_outside_messages VALUES(1,3,X'77616c6c65742f616e6e',X'0677616c6c65740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64',X'6465706f736974',X'c1006a7b2263656e7473223a20337d',NULL,X'73716c2d31',NULL,NULL,1798541953787000);
INSERT INTO haulout_outside_messages VALUES(1,4,X'77616c6c65742f616e6e',X'0677616c6c65740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64',X'6465706f736974',X'c1006a7b2263656e7473223a2035307d',NULL,X'73716c2d32',NULL,NULL,1798541953797000);
INSERT INTO haulout_outside_messages VALUES(1,5,X'77616c6c65742f616e6e',X'0677616c6c65740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64',X'6465706f736974',X'c1006a7b2263656e7473223a2035307d',NULL,X'73716c2d32',NULL,NULL,1798541953800000);
INSERT INTO haulout_outside_messages VALUES(1,6,X'77616c6c65742f626f62',X'0677616c6c65740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64',X'6465706f736974',X'c1006a7b2263656e7473223a387d',NULL,X'74797065642d31',NULL,NULL,1798541953805000);
INSERT INTO haulout_outside_messages VALUES(1,7,X'77616c6c65742f6361726f6c',X'0677616c6c65740000000500030500010f6861756c6f75743a6f7074696f6e73096f6e2d64656d616e64',X'6465706f736974',X'c1006a7b2263656e7473223a20397d',4000000000000000,NULL,741430963240103650,NULL,1798541953809000);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('haulout_scopes',1);
INSERT INTO sqlite_sequence VALUES('haulout_actor_tables',1);
INSERT INTO sqlite_sequence VALUES('haulout_outside_messages',7);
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
COMMIT;
