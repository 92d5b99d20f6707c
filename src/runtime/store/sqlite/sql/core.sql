-- The tables have a prefix, so that the file can hold other tables too. Names are blobs, because a dump cuts text at NUL.
CREATE TABLE haulout_store (
  id INTEGER NOT NULL,
  version INTEGER NOT NULL,
  last_token INTEGER NOT NULL CHECK (last_token < 9007199254740992)
) STRICT;
INSERT INTO haulout_store VALUES (random() | 1, 0, 0);

CREATE TABLE haulout_scopes (
  id INTEGER PRIMARY KEY AUTOINCREMENT,
  cluster BLOB NOT NULL,
  name BLOB NOT NULL,
  top INTEGER NOT NULL DEFAULT 0,
  checksum INTEGER NOT NULL DEFAULT 0,
  UNIQUE (cluster, name)
) STRICT;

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

CREATE TABLE haulout_seen (
  scope INTEGER NOT NULL,
  writer INTEGER NOT NULL,
  low INTEGER NOT NULL,
  high INTEGER NOT NULL,
  PRIMARY KEY (scope, writer, low)
) STRICT, WITHOUT ROWID;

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

-- Apart from the slots, because SQLite rewrites a whole row when one column changes.
CREATE TABLE haulout_states (
  scope INTEGER NOT NULL,
  id BLOB NOT NULL,
  state BLOB NOT NULL CHECK (length(state) <= 16777216),
  PRIMARY KEY (scope, id)
) STRICT;
