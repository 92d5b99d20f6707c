-- The number of the last addition. Unlike the version in haulout_store, no node refuses a number that it does not know.
CREATE TABLE haulout_schema_additions (last_addition INTEGER NOT NULL) STRICT;
INSERT INTO haulout_schema_additions VALUES (0);

-- A row counts only while its slot has this token and a state.
CREATE TABLE haulout_state_kinds (
  scope INTEGER NOT NULL,
  id BLOB NOT NULL,
  token INTEGER NOT NULL,
  kind BLOB NOT NULL,
  PRIMARY KEY (scope, id)
) STRICT, WITHOUT ROWID;
