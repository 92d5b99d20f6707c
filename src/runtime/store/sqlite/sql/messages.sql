-- Durable messages and alarms. Times are microseconds since 1970.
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
CREATE INDEX haulout_durable_messages_queue ON haulout_durable_messages (scope, target, next_at, id);
CREATE INDEX haulout_durable_messages_due ON haulout_durable_messages (scope, due, id);
CREATE UNIQUE INDEX haulout_durable_messages_alarm ON haulout_durable_messages (scope, target, alarm) WHERE alarm IS NOT NULL;

-- When each child that has messages is to be woken.
CREATE TABLE haulout_wakes (
  scope INTEGER NOT NULL,
  target BLOB NOT NULL CHECK (length(target) BETWEEN 1 AND 255),
  at INTEGER NOT NULL,
  claims INTEGER NOT NULL,
  spec BLOB,
  PRIMARY KEY (scope, target)
) STRICT, WITHOUT ROWID;
CREATE INDEX haulout_wakes_at ON haulout_wakes (scope, at, target);
