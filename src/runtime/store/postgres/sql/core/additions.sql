-- The number of the last addition. Unlike store.version, no node refuses a number that it does not know.
CREATE TABLE {schema}.schema_additions (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  last_addition integer NOT NULL
);
INSERT INTO {schema}.schema_additions (last_addition) VALUES (0);
